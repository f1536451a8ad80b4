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

use std::collections::BTreeMap;

use super::command::AlterBrokerConfigs;
use super::configs::dynamic::RESTORE_PAUSED;
use super::configs::retention::{
    NAMES, OFFSETS_MS, POLICY, TRANSACTIONAL_IDS_MS, are_equal, are_valid, assignment, broker_name, built_in,
    keeping_both, keeps_all, limit,
};
use super::configs::{Overrides, definition};
use super::image::{Image, Rejection};
use super::restore;
use crate::collections::{CollectTree, sorted_distinct};
use crate::config::{Config, GroupSettings, Options, TransactionSettings};
use crate::id::NodeId;
use crate::kafka::errors::ErrorCode;
use crate::level::FeatureLevel;
use crate::mutants::Mutant;
use crate::time::{Duration, Timestamp};

/// The part of the image that decides when data expires, apart from dynamic configs and topic configs.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct RetentionState {
    /// The values that replace the built-in ones, or `None` until the cluster has adopted them.
    values: Option<Overrides>,
    /// The settings that each member was last started with.
    stated: BTreeMap<NodeId, Overrides>,
    /// Whether the values were adopted after a restore, and so may not be those of the original cluster.
    is_guessed: bool,
    /// When the cluster was last resumed after a restore. Nothing is older than this for retention and expiry.
    pub(crate) resumed_at: Timestamp,
}

impl RetentionState {
    pub(crate) fn values(&self) -> Option<&Overrides> {
        self.values.as_ref()
    }

    /// Forgets the settings of the members, for a restore on other nodes.
    pub(super) fn forget_members(&mut self) {
        self.stated.clear();
    }
}

/// Returns the members that lead partitions, including those that have not registered yet.
fn brokers(image: &Image) -> Vec<NodeId> {
    let members = image.controllers.keys().chain(image.brokers.keys());
    sorted_distinct(members.copied().filter(|node| image.role(*node).is_broker()))
}

/// Applies the settings in a member's registration.
pub(super) fn register(image: &mut Image, node: NodeId, stated: Overrides) {
    if image.level < FeatureLevel::LAST_COPY {
        return;
    }
    let former = image.retention.stated.get(&node).filter(|_| image.is_broker(node));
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
            // A broker that joins or is restored with a stock settings file shows no wish to keep less.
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

fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}

/// Returns the value that this broker was started with for one of the settings that are no topic configs.
fn own_millis(name: &str, config: &Config, options: &Options) -> Option<i64> {
    let (value, default) = match name {
        OFFSETS_MS => (config.settings.groups.offsets_retention, GroupSettings::default().offsets_retention),
        _ => (options.transactions.id_expiration, TransactionSettings::default().id_expiration),
    };
    (value != default || options.startup_settings.contains_key(broker_name(name))).then(|| millis(value))
}

/// Returns the settings that this broker registers.
pub(crate) fn own_settings(config: &Config, options: &Options) -> Overrides {
    let value = |name: &str| match definition(name) {
        Some(_) => config.settings.topics.get(name).cloned(),
        None => Some(own_millis(name, config, options)?.to_string()),
    };
    NAMES.into_iter().filter_map(|name| Some((name.to_owned(), value(name)?))).collect_map()
}

/// Returns whether the image has this broker's current settings, or cannot store them.
pub(crate) fn is_registered(image: &Image, config: &Config, options: &Options) -> bool {
    image.level < FeatureLevel::LAST_COPY
        || image.retention.stated.get(&config.node) == Some(&own_settings(config, options))
}

fn stored_millis(name: &str, image: &Image, config: &Config, options: &Options) -> Option<i64> {
    match image.retention.values() {
        Some(values) => values.get(name).map(|value| limit(value)),
        None => own_millis(name, config, options),
    }
}

/// Returns the cluster's `offsets.retention.minutes` in milliseconds, if an operator has set it.
pub(crate) fn offsets_retention_ms(image: &Image, config: &Config, options: &Options) -> Option<i64> {
    stored_millis(OFFSETS_MS, image, config, options)
}

/// Returns the cluster's `transactional.id.expiration.ms`.
pub(crate) fn id_expiration_ms(image: &Image, config: &Config, options: &Options) -> i64 {
    let stored = stored_millis(TRANSACTIONAL_IDS_MS, image, config, options);
    stored.unwrap_or(millis(TransactionSettings::default().id_expiration))
}

/// Returns the default that all leaders apply for a setting. The dynamic configs of single brokers can make it keep
/// less only if all brokers have one.
fn applied<'a>(image: &'a Image, values: &'a Overrides, brokers: &[NodeId], name: &str) -> &'a str {
    let stored = values.get(name).map_or(built_in(name), String::as_str);
    let each = brokers.iter().map(|node| image.dynamic_value(Some(*node), broker_name(name)).unwrap_or(stored));
    each.reduce(|left, right| keeping_both(name, left, right)).unwrap_or(stored)
}

/// Returns the defaults for topic configs with which this broker runs its replicas, keyed by topic config name.
pub(crate) fn replica_defaults(image: &Image, config: &Config) -> Overrides {
    let mut defaults = image.topic_defaults(config.node, &config.settings.topics).merged();
    if config.mutants.planted(Mutant::OwnRetentionDefaults) {
        defaults.extend(config.settings.topics.clone());
    } else if let Some(values) = image.retention.values()
        && image.broker_configs.keys().any(Option::is_some)
    {
        let brokers = brokers(image);
        for name in NAMES.into_iter().filter(|name| definition(name).is_some()) {
            defaults.insert(name.to_owned(), applied(image, values, &brokers, name).to_owned());
        }
    }
    defaults
}

/// Returns a message for the operator about each setting of a member that is not in effect.
pub(crate) fn warnings(image: &Image, node: NodeId) -> Vec<String> {
    let mut warnings = Vec::new();
    if image.level < FeatureLevel::LAST_COPY || !image.role(node).is_broker() {
        return warnings;
    }
    let stated = image.retention.stated.get(&node);
    let Some(values) = image.retention.values() else {
        if stated.is_none() {
            warnings
                .push(format!("nothing expires until broker {node} has registered its settings: start or remove it"));
        }
        return warnings;
    };
    let brokers = brokers(image);
    for name in NAMES {
        let dynamic = |scope: Option<NodeId>| image.broker_configs.get(&scope)?.get(broker_name(name));
        let startup = stated.and_then(|stated| stated.get(name)).filter(|_| dynamic(None).is_none());
        let applied = applied(image, values, &brokers, name);
        let wanted = match dynamic(Some(node)).or(startup) {
            Some(value) => value.as_str(),
            // The brokers' policies contradicted each other, and no operator has chosen one since.
            None if name == POLICY && applied.is_empty() && dynamic(None).is_none() => built_in(name),
            None => continue,
        };
        if !are_equal(name, wanted, applied) {
            let wanted = assignment(name, wanted);
            let applied = assignment(name, applied);
            let command = if definition(name).is_some() { ", or use `tidelog cluster config set`" } else { "" };
            warnings.push(format!(
                "broker {node} has {wanted}, but the cluster uses {applied}: give all brokers the same value{command}"
            ));
        }
    }
    warnings
}

/// The encoding of a set of values.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct ValuesRecord {
    #[prost(btree_map = "string, string", tag = "1")]
    values: Overrides,
}

impl ValuesRecord {
    pub(super) fn new(values: &Overrides) -> Self {
        Self { values: values.clone() }
    }

    pub(super) fn parse(self) -> Option<Overrides> {
        are_valid(&self.values).then_some(self.values)
    }
}

/// The encoding of a [`RetentionState`] in the image.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct StateRecord {
    #[prost(message, optional, tag = "1")]
    values: Option<ValuesRecord>,
    #[prost(btree_map = "uint32, message", tag = "2")]
    stated: BTreeMap<u32, ValuesRecord>,
    #[prost(bool, tag = "3")]
    is_guessed: bool,
    #[prost(int64, tag = "4")]
    resumed_at: i64,
}

impl StateRecord {
    /// Returns `None` for the initial state, which is the only one below feature level 17.
    pub(super) fn new(state: &RetentionState) -> Option<Self> {
        (*state != RetentionState::default()).then(|| Self {
            values: state.values().map(ValuesRecord::new),
            stated: state.stated.iter().map(|(node, stated)| (node.0, ValuesRecord::new(stated))).collect_map(),
            is_guessed: state.is_guessed,
            resumed_at: state.resumed_at.0,
        })
    }

    pub(super) fn parse(self) -> Option<RetentionState> {
        let mut state = RetentionState {
            is_guessed: self.is_guessed,
            resumed_at: Timestamp(self.resumed_at),
            ..Default::default()
        };
        if let Some(record) = self.values {
            state.values = Some(record.parse()?);
        }
        for (node, record) in self.stated {
            state.stated.insert(NodeId(node), record.parse()?);
        }
        (state != RetentionState::default()).then_some(state)
    }
}
