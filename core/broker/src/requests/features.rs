//! The feature level of the cluster: what ApiVersions says of it, and UpdateFeatures (KIP-584), which raises it.
//!
//! The leader of the controller hears from every broker which level its version knows, and has the controller raise the level only once all
//! registered brokers know the new one. From then on nothing lowers it.

use std::collections::BTreeSet;

use super::pending::{Key, Table, Wait};
use super::{Ask, Caller, Cx, Kind, Outcome, Waiter};
use crate::controller::command::{Command, RaiseLevel};
use crate::controller::image::{Image, Rejection};
use crate::id::NodeId;
use crate::kafka::ErrorCode;
use crate::kafka::messages::{
    ApiVersionsResponse, FeatureUpdateKey, FinalizedFeatureKey, SupportedFeatureKey, UpdatableFeatureResult,
    UpdateFeaturesRequest, UpdateFeaturesResponse,
};
use crate::level::{FEATURE, FeatureLevel};
use crate::time::Instant;

/// What Kafka calls an update that raises a level.
const UPGRADE: i8 = 1;

/// Adds the feature level that is in force, and the newest that this broker knows.
pub(super) fn describe(cx: &Cx<'_>, response: &mut ApiVersionsResponse) {
    let wire = |level: FeatureLevel| i16::try_from(level.0).unwrap_or(i16::MAX);
    let newest = cx.config.newest_level;
    if newest == FeatureLevel::FIRST {
        return;
    }
    // Kafka's clients know no level 0: that is a feature that is not there.
    let supported = SupportedFeatureKey { name: FEATURE.into(), min_version: 1, max_version: wire(newest) };
    response.supported_features.push(supported);
    let Some(image) = cx.view.image() else { return };
    response.finalized_features_epoch = i64::try_from(image.applied().0).unwrap_or(i64::MAX);
    if image.level() > FeatureLevel::FIRST {
        let level = wire(image.level());
        let finalized =
            FinalizedFeatureKey { name: FEATURE.into(), max_version_level: level, min_version_level: level };
        response.finalized_features.push(finalized);
    }
}

/// The UpdateFeatures requests under way.
#[derive(Debug, Default)]
pub(super) struct Upgrades {
    pub(super) requests: Table<Caller>,
}

impl Upgrades {
    pub(super) fn check(&self, now: Instant, waits: &mut Vec<Wait>) {
        let wait = |_: &Caller, key| vec![Wait::Command(Waiter::new(Kind::Upgrade, key, 0))];
        self.requests.check(now, wait, waits);
    }

    pub(super) fn start(&mut self, cx: &mut Cx<'_>, key: Key, caller: Caller, request: &UpdateFeaturesRequest) {
        let Some(image) = cx.view.image() else {
            return cx.close_as_starting(&caller);
        };
        let level = match raised(cx, image, request) {
            Ok(level) if level == image.level() || request.validate_only => return answer(cx, &caller, Ok(())),
            Ok(level) => level,
            Err(rejection) => return answer(cx, &caller, Err(rejection)),
        };
        let deadline = cx.deadline(request.timeout_ms);
        self.requests.insert(key, caller, deadline);
        let command = Command::RaiseLevel(RaiseLevel { origin: cx.numbers.origin(), level });
        cx.asks.push(Ask::Command { waiter: Waiter::new(Kind::Upgrade, key, 0), command, deadline });
    }

    /// The command was applied or refused.
    pub(super) fn resume(&mut self, cx: &mut Cx<'_>, waiter: Waiter, outcome: Outcome) {
        // One that was not seen applied in time is answered at the deadline of the request, which is the same.
        let Outcome::Commanded(result) = outcome else { return };
        if let Some(caller) = self.requests.remove(waiter.key) {
            answer(cx, &caller, result.map(drop));
        }
    }

    pub(super) fn expire(&mut self, cx: &mut Cx<'_>, key: Key) {
        if let Some(caller) = self.requests.remove(key) {
            let message = "The controller did not answer in time.";
            answer(cx, &caller, Err(Rejection::new(ErrorCode::RequestTimedOut, message)));
        }
    }
}

/// The level that a request asks for, if it can be in force.
fn raised(cx: &Cx<'_>, image: &Image, request: &UpdateFeaturesRequest) -> Result<FeatureLevel, Rejection> {
    let refuse = |message: String| Err(Rejection::new(ErrorCode::InvalidUpdateVersion, message));
    if cx.view.controller().is_none_or(|controller| !controller.serving) {
        return Err(Rejection::new(ErrorCode::NotController, "This broker does not lead the controller."));
    }
    let [update] = &request.feature_updates[..] else {
        let message = format!("{FEATURE} is the one feature that can be updated.");
        return Err(Rejection::new(ErrorCode::InvalidRequest, message));
    };
    let FeatureUpdateKey { feature, max_version_level, upgrade_type, allow_downgrade } = update;
    if feature != FEATURE {
        return refuse(format!("This cluster has no feature {feature}, only {FEATURE}."));
    }
    let level = u32::try_from(*max_version_level).map(FeatureLevel).unwrap_or_default();
    if *max_version_level < 0 || level < image.level() || *upgrade_type != UPGRADE || *allow_downgrade {
        let message = format!("The cluster is at level {}, and nothing lowers that.", image.level());
        return refuse(message);
    }
    // A member of the controller may not have registered yet, even its leader.
    let brokers: BTreeSet<&NodeId> = image.brokers().keys().chain(image.controllers().keys()).collect();
    for node in brokers {
        let newest = if *node == cx.config.node { Some(cx.config.newest_level) } else { cx.view.newest_level(*node) };
        match newest {
            None => return refuse(missing(*node)),
            Some(newest) if newest < level => {
                return refuse(format!(
                    "Broker {node} runs a version that knows levels up to {newest}: start it with a newer one first."
                ));
            }
            Some(_) => {}
        }
    }
    Ok(level)
}

fn missing(node: NodeId) -> String {
    format!(
        "Broker {node} does not answer, and every broker has to say that its version knows the level: start it first."
    )
}

fn answer(cx: &mut Cx<'_>, caller: &Caller, result: Result<(), Rejection>) {
    let (error, message) = match result {
        Ok(()) => (ErrorCode::None, None),
        Err(rejection) => (rejection.error, Some(rejection.message)),
    };
    // Up to version 1 each feature has an answer of its own; errors of the whole request are those that clients try again.
    let of_feature = caller.header.api_version < 2 && error != ErrorCode::NotController;
    let result =
        UpdatableFeatureResult { feature: FEATURE.into(), error_code: error.code(), error_message: message.clone() };
    let response = match of_feature {
        true => UpdateFeaturesResponse { results: vec![result], ..UpdateFeaturesResponse::default() },
        false => UpdateFeaturesResponse {
            error_code: error.code(),
            error_message: message,
            ..UpdateFeaturesResponse::default()
        },
    };
    cx.answer(caller, response);
}
