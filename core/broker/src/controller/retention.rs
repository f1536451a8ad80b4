//! The cluster's defaults for retention, compaction and expiry.
//!
//! A leader's decision to delete applies to all replicas, so it must not depend on which broker leads. From feature
//! level 17 on, each broker therefore registers the [settings](super::configs::retention::NAMES) that it was started
//! with, and the image stores one value of each for the whole cluster:
//!
//! - A new or upgraded cluster adopts the values that keep most, once all brokers have registered theirs. It deletes
//!   nothing until then.
//! - A stored value changes only when all brokers state the same new one. A broker without a value inherits it.
//! - No join, removal or restore makes a value keep less. Only a restart with an edited setting does.

use super::command::AlterBrokerConfigs;
use super::configs::dynamic::RESTORE_PAUSED;
use super::configs::retention::{
    NAMES, POLICY, are_equal, are_valid, assignment, broker_name, built_in, keeping_both, keeps_all,
};
use super::configs::{Overrides, definition};
use super::image::{Image, Rejection};
use super::restore;
use crate::collections::sorted_distinct;
use crate::id::NodeId;
use crate::kafka::errors::ErrorCode;
use crate::level::FeatureLevel;
use crate::time::Timestamp;

/// Returns the members that lead partitions, including those that have not registered yet.
fn brokers(image: &Image) -> Vec<NodeId> {
    let members = image.controllers.keys().chain(image.brokers.keys());
    sorted_distinct(members.copied().filter(|node| image.role(*node).is_broker()))
}

/// Applies the settings in a member's registration.
pub(super) fn register(image: &mut Image, node: NodeId, stated: Overrides) {
    // A snapshot with invalid values could not be decoded.
    if image.level < FeatureLevel::LAST_COPY || !are_valid(&stated) {
        return;
    }
    let former = if image.is_broker(node) { image.retention.stated.get(&node) } else { None };
    let is_edited = |name: &&str| former.is_some_and(|former| former.get(*name) != stated.get(*name));
    let edited: Vec<&str> = NAMES.into_iter().filter(is_edited).collect();
    image.retention.stated.insert(node, stated);
    review(image, &edited);
}

/// Updates the stored values after the members or their settings have changed. `edited` names the settings that a
/// broker has just changed.
pub(super) fn review(image: &mut Image, edited: &[&str]) {
    let brokers = brokers(image);
    let is_paused = restore::is_paused(image);
    let state = &mut image.retention;
    state.stated.retain(|node, _| image.brokers.contains_key(node));
    let all: Vec<&Overrides> = brokers.iter().filter_map(|node| state.stated.get(node)).collect();
    // The missing broker may be the one that keeps most.
    if all.is_empty() || all.len() < brokers.len() {
        return;
    }
    let Some(values) = &mut state.values else {
        state.values = Some(adopt(&all));
        state.is_guessed = is_paused;
        return;
    };
    for name in NAMES {
        let stored = values.get(name).map_or(built_in(name), String::as_str);
        let is_edited = edited.contains(&name);
        if let Some(value) = unanimous(&all, name) {
            // A join or a restore with a default settings file must not shorten the retention.
            if is_edited || keeps_all(name, value, stored) {
                values.insert(name.to_owned(), value.to_owned());
            }
        } else if is_edited && all.iter().all(|it| !it.contains_key(name)) && keeps_all(name, built_in(name), stored) {
            // A short retention must not outlive its setting. A long one does, because the setting may only be lost.
            values.remove(name);
        }
    }
}

/// Returns the value that all brokers state for a setting, if they agree.
fn unanimous<'a>(all: &[&'a Overrides], name: &str) -> Option<&'a str> {
    let first = all.first()?.get(name)?.as_str();
    all.iter().all(|stated| stated.get(name).is_some_and(|value| are_equal(name, value, first))).then_some(first)
}

/// Returns the values that keep everything that any of the brokers would keep.
fn adopt(all: &[&Overrides]) -> Overrides {
    let mut values = Overrides::new();
    for name in NAMES {
        let each = all.iter().map(|stated| stated.get(name).map_or(built_in(name), String::as_str));
        let Some(most) = each.reduce(|left, right| keeping_both(name, left, right)) else { continue };
        if unanimous(all, name).is_some() || !are_equal(name, most, built_in(name)) {
            values.insert(name.to_owned(), most.to_owned());
        }
    }
    values
}

/// Records that a command with the timestamp `now` has ended the pause after a restore.
pub(crate) fn resumed(image: &mut Image, now: Timestamp) {
    if image.level >= FeatureLevel::LAST_COPY {
        image.retention.resumed_at = now;
        image.retention.is_guessed = false;
    }
}

/// Fails if `alter` resumes a cluster whose backup lacks the original's defaults, and the built-in retention would
/// take their place. `startup` has the receiving broker's defaults.
pub(super) fn validate_resume(image: &Image, alter: &AlterBrokerConfigs, startup: &Overrides) -> Result<(), Rejection> {
    let state = &image.retention;
    if alter.broker.is_some() || !restore::is_paused(image) || (state.values.is_some() && !state.is_guessed) {
        return Ok(());
    }
    // The command reports its own errors.
    let Ok(after) = image.altered_broker_configs(alter) else { return Ok(()) };
    let name = "retention.ms";
    let stays_paused = after.get(RESTORE_PAUSED).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
    if stays_paused || after.contains_key(broker_name(name)) || state.values().unwrap_or(startup).contains_key(name) {
        return Ok(());
    }
    let mut inheriting = image.topics.values().filter(|topic| !topic.configs.contains_key(name));
    let Some(topic) = inheriting.find(|topic| topic.config(&Overrides::new()).deletes) else { return Ok(()) };
    let message = format!(
        "The backup does not record the retention of its brokers, and topic '{}' has none of its own. Set the \
         original's first, for example with `tidelog cluster config set log.retention.ms=-1`, and likewise its \
         log.cleanup.policy.",
        topic.name
    );
    Err(Rejection::new(ErrorCode::PolicyViolation, message))
}

/// Returns whether deletions must wait, because some broker has yet to register its settings.
pub(crate) fn is_undecided(image: &Image) -> bool {
    image.level >= FeatureLevel::LAST_COPY && image.retention.values.is_none()
}

/// Returns the default that all leaders apply for a setting. The dynamic configs of single brokers can make it keep
/// less only if all brokers have one.
fn applied<'a>(image: &'a Image, values: &'a Overrides, brokers: &[NodeId], name: &str) -> &'a str {
    let stored = values.get(name).map_or(built_in(name), String::as_str);
    let each = brokers.iter().map(|node| image.dynamic_value(Some(*node), broker_name(name)).unwrap_or(stored));
    each.reduce(|left, right| keeping_both(name, left, right)).unwrap_or(stored)
}

/// Replaces a broker's `defaults` for topic configs by those that all leaders apply.
pub(crate) fn apply_to_defaults(image: &Image, defaults: &mut Overrides) {
    if let Some(values) = image.retention.values()
        && image.broker_configs.keys().any(Option::is_some)
    {
        let brokers = brokers(image);
        for name in NAMES.into_iter().filter(|name| definition(name).is_some()) {
            defaults.insert(name.to_owned(), applied(image, values, &brokers, name).to_owned());
        }
    }
}

/// Returns a message for the operator about each setting of a member that is not in effect.
pub(crate) fn warnings(image: &Image, node: NodeId, is_running: bool) -> Vec<String> {
    let mut warnings = Vec::new();
    if image.level < FeatureLevel::LAST_COPY || !image.role(node).is_broker() {
        return warnings;
    }
    let stated = image.retention.stated.get(&node);
    let Some(values) = image.retention.values() else {
        if stated.is_none() {
            // A running broker registers by itself, a moment after the upgrade.
            let remedy = if is_running { "" } else { ": start or remove it" };
            warnings.push(format!("nothing expires until broker {node} has registered its settings{remedy}"));
        }
        return warnings;
    };
    let brokers = brokers(image);
    for name in NAMES {
        let dynamic = |scope: Option<NodeId>| image.broker_configs.get(&scope)?.get(broker_name(name));
        let startup = if dynamic(None).is_none() { stated.and_then(|stated| stated.get(name)) } else { None };
        let applied = applied(image, values, &brokers, name);
        let wanted = match dynamic(Some(node)).or(startup) {
            Some(value) => value.as_str(),
            // The brokers' policies contradicted each other, and no operator has chosen one since.
            None if name == POLICY && applied.is_empty() && dynamic(None).is_none() => built_in(name),
            None => continue,
        };
        if !are_equal(name, wanted, applied) {
            let is_unanimous = brokers.iter().all(|other| {
                image
                    .retention
                    .stated
                    .get(other)
                    .and_then(|it| it.get(name))
                    .is_some_and(|it| are_equal(name, it, wanted))
            });
            let remedy = if is_unanimous {
                "no join, removal or restore shortens it, so restart a broker without the setting and again with it"
            } else {
                "give all brokers the same value"
            };
            let wanted = assignment(name, wanted);
            let applied = assignment(name, applied);
            let command = if definition(name).is_some() { ", or use `tidelog cluster config set`" } else { "" };
            warnings.push(format!("broker {node} has {wanted}, but the cluster uses {applied}: {remedy}{command}"));
        }
    }
    warnings
}
