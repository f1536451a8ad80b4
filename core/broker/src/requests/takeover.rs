//! Validates the order to take over the object store, which tidelog's tools send as an action of UnregisterBroker.

use super::Cx;
use crate::controller::image::Rejection;
use crate::controller::tiering::counter::Takeover;
use crate::kafka::ErrorCode;
use crate::level::FeatureLevel;
use crate::object_store::{AuditState, StoreHealth, Verdict};

/// Returns whether the takeover would change anything, or why it cannot begin.
pub(super) fn validate(cx: &Cx<'_>, takeover: Takeover) -> Result<bool, Rejection> {
    let refuse = |message: String| Err(Rejection::new(ErrorCode::InvalidRequest, message));
    let image = cx.view.image().ok_or(Rejection::new(ErrorCode::NotController, "The broker is starting."))?;
    if image.level() < FeatureLevel::STORE_COUNTER {
        let message = image.level().too_low_for("Takeovers of the object store", FeatureLevel::STORE_COUNTER);
        return Err(Rejection::new(ErrorCode::UnsupportedVersion, message));
    }
    let brokers = image.brokers().keys().filter(|node| image.role(**node).is_broker());
    let stores = brokers.filter_map(|node| Some((*node, cx.view.store(*node, cx.now.mono)?)));
    let stores: Vec<_> = stores.filter(|(_, store)| store.health != StoreHealth::Absent).collect();
    let Some((first_node, first)) = stores.first() else {
        return refuse("No running broker has an object store.".to_owned());
    };
    for (node, store) in &stores {
        let health = store.health.name();
        if store.verdict == Verdict::Unknown {
            return refuse(format!("The store of broker {node} is {health}. See `tidelog cluster status`."));
        }
        if store.verdict != first.verdict {
            return refuse(format!(
                "The store of broker {first_node} is {}, but that of broker {node} is {health}. Give all brokers the \
                 same store first.",
                first.health.name()
            ));
        }
    }
    if takeover.accepts_loss {
        return Ok(true);
    }
    if let Some((node, _)) = stores.iter().find(|(_, store)| store.audit == AuditState::Lacking) {
        return refuse(format!(
            "The store lacks records, which `tidelog cluster status` names for broker {node}. Copy their objects to \
             it, or give them up with --accept-data-loss."
        ));
    }
    if first.verdict == Verdict::Current {
        return Ok(false);
    }
    // Clients retry this error.
    match stores.iter().find(|(_, store)| store.audit < AuditState::Leaderless) {
        Some((node, _)) => Err(Rejection::new(
            ErrorCode::KafkaStorageError,
            format!("Broker {node} is still checking whether the store lacks records. Try again later."),
        )),
        None => Ok(true),
    }
}
