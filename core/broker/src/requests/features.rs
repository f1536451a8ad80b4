//! The cluster's feature level: reported by ApiVersions and raised by UpdateFeatures (KIP-584).
//!
//! Every broker reports the highest level that it supports. The controller leader proposes a new level only if all
//! registered brokers support it. A level can never be lowered.

use super::handler::Handler;
use super::pending::{Key, Table, Wait};
use super::{Action, Caller, Cx, Kind, Outcome, Waiter, members};
use crate::collections::sorted_distinct;
use crate::controller::command::{Command, RaiseLevel};
use crate::controller::image::{Image, Rejection};
use crate::id::NodeId;
use crate::kafka::ErrorCode;
use crate::kafka::messages::{
    ApiVersionsResponse, FeatureUpdateKey, FinalizedFeatureKey, SupportedFeatureKey, UpdatableFeatureResult,
    UpdateFeaturesRequest, UpdateFeaturesResponse,
};
use crate::level::{FEATURE, FeatureLevel};
use crate::security::PEER_TLS_HINT;
use crate::time::Instant;

/// Kafka's `upgrade_type` for raising a level.
const UPGRADE: i8 = 1;
/// The most features that a response has a result for. Kafka has fewer.
const RESULTS_MAX: usize = 32;
/// Tools read Kafka's `metadata.version` to decide what to offer. This is 4.0-IV3, from the first release with
/// `transaction.version` 2 and `group.version` 1. A later one would be unknown to more tools.
const METADATA_VERSION: i16 = 25;
/// Kafka's features, each with its supported versions and the level that provides the highest. Clients learn from them
/// that they may use KIP-890, KIP-848 and share groups. They cannot be changed on their own.
const KAFKA_FEATURES: [(&str, (i16, i16), FeatureLevel); 5] = [
    ("transaction.version", (1, 2), FeatureLevel::TRANSACTIONS),
    ("group.version", (1, 1), FeatureLevel::CONSUMER_GROUPS),
    ("share.version", (1, 1), FeatureLevel::SHARE_GROUPS),
    ("share.version", (1, 2), FeatureLevel::DEAD_LETTERS),
    ("metadata.version", (METADATA_VERSION, METADATA_VERSION), FeatureLevel::FIRST),
];

/// Returns the last row of each of Kafka's features that `level` provides.
fn provided_at(level: FeatureLevel) -> impl Iterator<Item = (&'static str, (i16, i16), FeatureLevel)> {
    let rows = move || KAFKA_FEATURES.into_iter().filter(move |(.., first)| level >= *first);
    rows().filter(move |(name, _, first)| rows().all(|(other, _, since)| other != *name || since <= *first))
}

/// Adds the cluster's finalized level and this broker's highest supported level to an ApiVersions response.
pub(super) fn describe(cx: &Cx<'_>, response: &mut ApiVersionsResponse) {
    let wire = |level: FeatureLevel| i16::try_from(level.0).unwrap_or(i16::MAX);
    let newest = cx.config.newest_level;
    if newest == FeatureLevel::FIRST {
        return;
    }
    // Kafka's clients treat level 0 as an absent feature, so the range starts at 1.
    let supported = SupportedFeatureKey { name: FEATURE.into(), min_version: 1, max_version: wire(newest) };
    response.supported_features.push(supported);
    for (name, (min_version, max_version), _) in provided_at(newest) {
        response.supported_features.push(SupportedFeatureKey { name: name.into(), min_version, max_version });
    }
    let Some(image) = cx.view.image() else { return };
    response.finalized_features_epoch = i64::try_from(image.applied().0).unwrap_or(i64::MAX);
    if image.level() > FeatureLevel::FIRST {
        let level = wire(image.level());
        let finalized =
            FinalizedFeatureKey { name: FEATURE.into(), max_version_level: level, min_version_level: level };
        response.finalized_features.push(finalized);
    }
    for (name, (_, version), _) in provided_at(image.level()) {
        let finalized =
            FinalizedFeatureKey { name: name.into(), max_version_level: version, min_version_level: version };
        response.finalized_features.push(finalized);
    }
}

/// The handler for UpdateFeatures.
#[derive(Debug, Default)]
pub(super) struct Upgrades {
    requests: Table<Caller>,
}

impl Upgrades {
    pub(super) fn start(&mut self, cx: &mut Cx<'_>, key: Key, caller: Caller, request: &UpdateFeaturesRequest) {
        let Some(image) = cx.view.image() else {
            return cx.close_as_starting(&caller);
        };
        let updates = request.feature_updates.iter().take(RESULTS_MAX);
        let mut features: Vec<&str> = updates.map(|update| update.feature.as_str()).collect();
        if features.is_empty() {
            features.push(FEATURE);
        }
        let level = match validate_update(cx, image, request) {
            Ok(level) if level == image.level() || request.validate_only => {
                return respond(cx, &caller, &features, Ok(()));
            }
            Ok(level) => level,
            Err(rejection) => return respond(cx, &caller, &features, Err(rejection)),
        };
        let deadline = cx.deadline(request.timeout_ms);
        self.requests.insert(key, caller, deadline);
        let command = Command::RaiseLevel(RaiseLevel { origin: cx.ids.next_origin(), level });
        cx.actions.push(Action::Command { waiter: Waiter::new(Kind::Upgrade, key, 0), command, deadline });
    }
}

impl Handler for Upgrades {
    fn resume(&mut self, cx: &mut Cx<'_>, waiter: Waiter, outcome: Outcome) {
        // A command that timed out is left to `expire`, because the request has the same deadline.
        let Outcome::CommandApplied(result) = outcome else { return };
        if let Some(caller) = self.requests.remove(waiter.key) {
            respond(cx, &caller, &[FEATURE], result.map(drop));
        }
    }

    #[inline]
    fn first_deadline(&self) -> Option<(Instant, Key)> {
        self.requests.first_deadline()
    }

    fn expire(&mut self, cx: &mut Cx<'_>, key: Key) {
        if let Some(caller) = self.requests.remove(key) {
            let message = "Timed out waiting for the controller.";
            respond(cx, &caller, &[FEATURE], Err(Rejection::new(ErrorCode::RequestTimedOut, message)));
        }
    }

    fn waits(&self, now: Instant, all: &mut Vec<Wait>) {
        let wait = |_: &Caller, key| vec![Wait::Command(Waiter::new(Kind::Upgrade, key, 0))];
        self.requests.check(now, wait, all);
    }
}

/// Returns the requested level, if the cluster can move to it.
fn validate_update(cx: &Cx<'_>, image: &Image, request: &UpdateFeaturesRequest) -> Result<FeatureLevel, Rejection> {
    let reject = |message: String| Err(Rejection::new(ErrorCode::InvalidUpdateVersion, message));
    if !members::acts_as_controller(cx) {
        return Err(Rejection::new(ErrorCode::NotController, "This broker is not the controller leader."));
    }
    let [update] = &request.feature_updates[..] else {
        let message = format!("The request must update exactly one feature, {FEATURE}. Run `tidelog cluster upgrade`.");
        return Err(Rejection::new(ErrorCode::InvalidRequest, message));
    };
    let FeatureUpdateKey { feature, max_version_level, upgrade_type, allow_downgrade } = update;
    if KAFKA_FEATURES.iter().any(|(name, ..)| name == feature) {
        if provided_at(image.level()).any(|(name, (_, version), _)| name == feature && version == *max_version_level) {
            return Ok(image.level());
        }
        return reject(format!(
            "Cannot set {feature} to {max_version_level}: it follows {FEATURE}, which `tidelog cluster upgrade` raises."
        ));
    }
    if feature != FEATURE {
        return reject(format!("Unknown feature {feature}. The only supported feature is {FEATURE}."));
    }
    let level = u32::try_from(*max_version_level).map(FeatureLevel).unwrap_or_default();
    if *max_version_level < 0 || level < image.level() || *upgrade_type != UPGRADE || *allow_downgrade {
        let message = format!("The cluster is at feature level {}, and downgrades are not supported.", image.level());
        return reject(message);
    }
    if cx.config.offered_level() < level && level <= cx.config.newest_level {
        let node = cx.config.node;
        return reject(format!(
            "Broker {node} secures its clients, but not its peer port. Restart each broker with a choice: \
             {PEER_TLS_HINT}."
        ));
    }
    // Include the controller's members: any of them, even the leader, may not have registered yet.
    let brokers = sorted_distinct(image.brokers().keys().chain(image.controllers().keys()));
    for node in brokers {
        let newest = if *node == cx.config.node { Some(cx.config.newest_level) } else { cx.view.newest_level(*node) };
        match newest {
            None => return reject(unreachable_message(*node)),
            // The envelopes of this level cannot tell the two causes apart.
            Some(newest @ FeatureLevel::LAST_WITHOUT_PEER_TLS_CHOICE) if newest < level => {
                return reject(format!(
                    "Broker {node} supports feature levels only up to {newest}. Restart it with a newer version of \
                     tidelog first, and with tidelog.peer.tls if it has TLS, SASL or ACLs."
                ));
            }
            Some(newest) if newest < level => {
                return reject(format!(
                    "Broker {node} supports feature levels only up to {newest}. Restart it with a newer \
                         version of tidelog first."
                ));
            }
            Some(_) => {}
        }
    }
    Ok(level)
}

fn unreachable_message(node: NodeId) -> String {
    format!(
        "Broker {node} is unreachable, and every broker must confirm that it supports the new level. Start it \
             first."
    )
}

fn respond(cx: &mut Cx<'_>, caller: &Caller, features: &[&str], result: Result<(), Rejection>) {
    let (error, message) = match result {
        Ok(()) => (ErrorCode::None, None),
        Err(rejection) => (rejection.error, Some(rejection.message)),
    };
    // Up to version 1, errors are reported per feature. Only NOT_CONTROLLER goes at the top level, where clients retry
    // it.
    let per_feature = caller.header.api_version < 2 && error != ErrorCode::NotController;
    let result = |feature: &&str| UpdatableFeatureResult {
        feature: (*feature).to_owned(),
        error_code: error.code(),
        error_message: message.clone(),
    };
    let response = match per_feature {
        true => UpdateFeaturesResponse { results: features.iter().map(result).collect(), ..Default::default() },
        false => UpdateFeaturesResponse {
            error_code: error.code(),
            error_message: message,
            ..UpdateFeaturesResponse::default()
        },
    };
    cx.respond(caller, response);
}
