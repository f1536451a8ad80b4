//! Turns AlterConfigs, IncrementalAlterConfigs and CreatePartitions requests into controller commands, and their
//! results into responses.
//!
//! Each requested resource gets one result, in request order. Errors that do not depend on the metadata image are
//! returned without proposing a command. The changes to one resource are atomic.

use std::collections::BTreeMap;

use super::command::{
    AlterBrokerConfigs, AlterConfigs, AlterGroupConfigs, Change, Command, CreatePartitions, Origin, TopicKind,
};
use super::configs::{Overrides, tiered, unsupported};
use super::describe::{BROKER, BROKER_LOGGER, GROUP, TOPIC, validate_broker_name};
use super::group_configs::{self, GroupProtocolSettings};
use super::image::{Image, Rejection};
use super::loggers::Loggers;
use super::{COMMAND_BYTES_MAX, apply, configs, names, retention};
use crate::collections::{CollectTree, count_each};
use crate::kafka::errors::ErrorCode;
use crate::kafka::messages::{
    AlterConfigsRequest, AlterConfigsResourceResponse, CreatePartitionsRequest, CreatePartitionsTopic,
    CreatePartitionsTopicResult, IncrementalAlterConfigsRequest,
};
use crate::level::FeatureLevel;
use crate::limits::TOPIC_PARTITIONS_MAX;

/// The next step for one resource of a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// Respond with this result without proposing a command.
    Answer(Result<(), Rejection>),
    /// Propose this command and respond with its result.
    Propose(Command),
}

/// The settings of the broker that has received a request. Brokers can differ in them, so they cannot be checked when a
/// command is applied.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LocalSettings<'a> {
    pub(crate) groups: &'a GroupProtocolSettings,
    /// The startup defaults for topic configs.
    pub(crate) topics: &'a Overrides,
    pub(crate) has_store: bool,
    pub(crate) loggers: Loggers<'a>,
}

impl<'a> LocalSettings<'a> {
    fn unknown(groups: &'a GroupProtocolSettings) -> Self {
        static NONE: Overrides = Overrides::new();
        Self { groups, topics: &NONE, has_store: true, loggers: Loggers::NONE }
    }
}

/// The changes requested for one resource, in a form common to AlterConfigs and IncrementalAlterConfigs.
struct ResourceChanges<'a> {
    kind: i8,
    name: &'a str,
    changes: Vec<(&'a str, Result<Change, Rejection>)>,
    replaces: bool,
}

fn invalid(message: impl Into<String>) -> Rejection {
    Rejection::new(ErrorCode::InvalidRequest, message)
}

/// Returns one step per resource of an AlterConfigs request. `next_origin` must return a unique origin on each call.
pub fn alter_steps(image: &Image, request: &AlterConfigsRequest, next_origin: impl FnMut() -> Origin) -> Vec<Step> {
    alter_steps_within(image, LocalSettings::unknown(&GroupProtocolSettings::default()), request, next_origin)
}

/// Like [`alter_steps`], on a broker with these settings.
pub(crate) fn alter_steps_within(
    image: &Image,
    broker: LocalSettings<'_>,
    request: &AlterConfigsRequest,
    next_origin: impl FnMut() -> Origin,
) -> Vec<Step> {
    let requested = request.resources.iter().map(|resource| {
        let changes = resource.configs.iter().map(|config| {
            let value = config.value.clone().map(Change::Set);
            (config.name.as_str(), value.ok_or_else(|| null_value(&config.name)))
        });
        let name = &resource.resource_name;
        ResourceChanges { kind: resource.resource_type, name, changes: changes.collect(), replaces: true }
    });
    steps(image, broker, requested.collect(), request.validate_only, next_origin)
}

/// Like [`incremental_steps`], on a broker with these settings.
pub(crate) fn incremental_steps_within(
    image: &Image,
    broker: LocalSettings<'_>,
    request: &IncrementalAlterConfigsRequest,
    next_origin: impl FnMut() -> Origin,
) -> Vec<Step> {
    let requested = request.resources.iter().map(|resource| {
        let changes = resource.configs.iter().map(|config| {
            let value = || config.value.clone().ok_or_else(|| null_value(&config.name));
            let change = match config.config_operation {
                0 => value().map(Change::Set),
                1 => Ok(Change::Delete),
                2 => value().map(Change::Append),
                3 => value().map(Change::Subtract),
                other => Err(invalid(format!("Unknown operation type {other}"))),
            };
            (config.name.as_str(), change)
        });
        let name = &resource.resource_name;
        ResourceChanges { kind: resource.resource_type, name, changes: changes.collect(), replaces: false }
    });
    steps(image, broker, requested.collect(), request.validate_only, next_origin)
}

fn null_value(name: &str) -> Rejection {
    let name: String = name.chars().take(super::CONFIG_VALUE_BYTES_MAX).collect();
    invalid(format!("Null value not supported for : {name}"))
}

fn steps(
    image: &Image,
    broker: LocalSettings<'_>,
    requested: Vec<ResourceChanges<'_>>,
    validate_only: bool,
    mut next_origin: impl FnMut() -> Origin,
) -> Vec<Step> {
    let occurrences = count_each(requested.iter().map(|item| (item.kind, item.name)));
    let step = |item: ResourceChanges<'_>| {
        if occurrences[&(item.kind, item.name)] > 1 {
            return Err(invalid("Each resource must appear at most once."));
        }
        step(image, broker, item, validate_only, &mut next_origin)
    };
    requested.into_iter().map(step).map(|step| step.unwrap_or_else(|rejection| Step::Answer(Err(rejection)))).collect()
}

fn step(
    image: &Image,
    broker: LocalSettings<'_>,
    requested: ResourceChanges<'_>,
    validate_only: bool,
    next_origin: &mut impl FnMut() -> Origin,
) -> Result<Step, Rejection> {
    let ResourceChanges { kind, name, changes, replaces } = requested;
    let command = match kind {
        TOPIC => {
            names::validate(name)
                .map_err(|error| Rejection::new(ErrorCode::InvalidTopicException, error.to_string()))?;
            let changes = by_name(changes)?;
            check_feature_level(image, name)?;
            check_changes_at_level(image, name, &changes)?;
            let alter = AlterConfigs { origin: next_origin(), topic: name.to_owned(), changes, replaces };
            check_tiering(image, broker, &alter)?;
            Command::AlterConfigs(alter)
        }
        BROKER => {
            let (changes, origin) = (by_name(changes)?, next_origin());
            let node = (!name.is_empty()).then(|| validate_broker_name(name, origin.node).map(|()| origin.node));
            let alter = AlterBrokerConfigs::new(origin, node.transpose()?, changes, replaces);
            // Older versions cannot decode this command, so it must not reach the log below its feature level.
            image.validate_broker_configs_level()?;
            image.validate_dynamic_configs_available(&alter)?;
            retention::validate_resume(image, &alter, broker.topics)?;
            Command::AlterBrokerConfigs(alter)
        }
        GROUP => {
            let alter = AlterGroupConfigs {
                origin: next_origin(),
                group: name.to_owned(),
                changes: by_name(changes)?,
                replaces,
            };
            check_group_configs_supported(&alter.changes)?;
            group_configs::validate_bounds(&image.altered_group_configs(&alter)?, broker.groups)?;
            Command::AlterGroupConfigs(alter)
        }
        BROKER_LOGGER if replaces => return Err(invalid("Log levels change only with IncrementalAlterConfigs.")),
        BROKER_LOGGER => {
            validate_broker_name(name, next_origin().node)?;
            // The levels are not part of the image, so the caller applies them.
            return Ok(Step::Answer(broker.loggers.validate(&by_name(changes)?)));
        }
        other => return Err(invalid(format!("Unsupported resource type: {other}"))),
    };
    let validate = || match &command {
        Command::AlterConfigs(alter) => image.altered_configs(alter).map(drop),
        Command::AlterBrokerConfigs(alter) => image.altered_broker_configs(alter).map(drop),
        Command::AlterGroupConfigs(_) => Ok(()),
        other => unreachable!("{other:?} alters no configs"),
    };
    if validate_only {
        return Ok(Step::Answer(validate()));
    }
    if command.encode().len() > COMMAND_BYTES_MAX {
        // An oversized command is usually invalid as well, and the validation error is more useful.
        validate()?;
        return Err(Rejection::new(
            ErrorCode::PolicyViolation,
            format!(
                "The config changes exceed the limit of {COMMAND_BYTES_MAX} bytes. Send fewer changes per request."
            ),
        ));
    }
    Ok(Step::Propose(command))
}

fn by_name(changes: Vec<(&str, Result<Change, Rejection>)>) -> Result<BTreeMap<String, Change>, Rejection> {
    let distinct = changes.iter().map(|(name, _)| *name).collect_set();
    if distinct.len() < changes.len() {
        return Err(invalid("Error due to duplicate config keys"));
    }
    let mut by_name = BTreeMap::new();
    for (name, change) in changes {
        by_name.insert(name.to_owned(), change?);
    }
    Ok(by_name)
}

/// Fails with the reason if a change sets a group config that only Kafka has.
fn check_group_configs_supported(changes: &BTreeMap<String, Change>) -> Result<(), Rejection> {
    let mut set = changes.iter().filter(|(_, change)| **change != Change::Delete);
    let message = set.find_map(|(name, _)| Some(unsupported::message(name, unsupported::group_reason(name)?)));
    message.map_or(Ok(()), |message| Err(Rejection::new(ErrorCode::InvalidConfig, message)))
}

/// Fails with the reason or the upgrade if these changes to an existing topic are not supported at the feature level.
fn check_changes_at_level(image: &Image, topic: &str, changes: &BTreeMap<String, Change>) -> Result<(), Rejection> {
    let (level, needed) = (image.level(), FeatureLevel::BROKER_STATE);
    let Some(topic) = image.topic_named(topic) else { return Ok(()) };
    if level < needed && topic.kind != TopicKind::Records {
        return Err(invalid(level.too_low_for("Changes to internal topics", needed)));
    }
    let added = changes.iter().filter_map(|(name, change)| match change {
        Change::Set(value) | Change::Append(value) => Some((name, value)),
        Change::Delete | Change::Subtract(_) => None,
    });
    let message = configs::unavailable(added, level);
    message.map_or(Ok(()), |message| Err(Rejection::new(ErrorCode::InvalidConfig, message)))
}

/// Fails if the topic would be tiered, and this broker's store or defaults do not allow that. Other errors are left to
/// the command, because the image may be stale.
fn check_tiering(image: &Image, broker: LocalSettings<'_>, alter: &AlterConfigs) -> Result<(), Rejection> {
    let Ok((id, after)) = image.altered_configs(alter) else { return Ok(()) };
    let defaults = image.topic_defaults(alter.origin.node, broker.topics);
    tiered::validate_on_broker(image.tiering().is_enabled(id), &after, defaults, broker.has_store)
        .map_err(|error| Rejection::new(ErrorCode::InvalidConfig, error.to_string()))
}

/// Fails if the cluster's feature level does not allow altering topics.
fn check_feature_level(image: &Image, topic: &str) -> Result<(), Rejection> {
    let (level, needed) = (image.level(), FeatureLevel::RETENTION);
    if level >= needed {
        return Ok(());
    }
    image.topic_named(topic).ok_or_else(apply::unknown_topic_name)?;
    Err(Rejection::new(ErrorCode::UnsupportedVersion, level.too_low_for("Changes to topics", needed)))
}

/// Builds the response entry for one resource.
pub fn alter_result(kind: i8, name: &str, result: &Result<(), Rejection>) -> AlterConfigsResourceResponse {
    let rejection = result.as_ref().err();
    AlterConfigsResourceResponse {
        error_code: rejection.map_or(ErrorCode::None, |rejection| rejection.error).code(),
        error_message: rejection.map(|rejection| rejection.message.clone()),
        resource_type: kind,
        resource_name: name.to_owned(),
    }
}

/// Returns one step per topic of a CreatePartitions request. `next_origin` must return a unique origin on each call.
pub fn partition_steps(
    image: &Image,
    request: &CreatePartitionsRequest,
    next_origin: impl FnMut() -> Origin,
) -> Vec<Step> {
    partition_steps_within(image, &|_| {}, request, next_origin)
}

/// Like [`partition_steps`], on a broker that can `limit` a command to the free memory.
pub(crate) fn partition_steps_within(
    image: &Image,
    limit: &dyn Fn(&mut CreatePartitions),
    request: &CreatePartitionsRequest,
    mut next_origin: impl FnMut() -> Origin,
) -> Vec<Step> {
    let occurrences = count_each(request.topics.iter().map(|topic| topic.name.as_str()));
    let added = |topic: &CreatePartitionsTopic| {
        let existing = image.topic_named(&topic.name).map_or(0, |topic| topic.partitions.len() as i64);
        (i64::from(topic.count) - existing).max(0)
    };
    let excessive = request.topics.iter().map(added).sum::<i64>();
    let mut step = |topic: &CreatePartitionsTopic| {
        if occurrences[&topic.name.as_str()] > 1 {
            return Err(invalid("Duplicate topic name."));
        }
        names::validate(&topic.name).map_err(|_| apply::unknown_topic_name())?;
        check_feature_level(image, &topic.name)?;
        if excessive > i64::from(TOPIC_PARTITIONS_MAX) {
            return Err(Rejection::new(ErrorCode::PolicyViolation, apply::EXCESSIVE));
        }
        let assignment = topic.assignments.iter().flatten().map(|item| item.broker_ids.clone()).collect();
        let mut create = CreatePartitions {
            origin: next_origin(),
            topic: topic.name.clone(),
            count: topic.count,
            assignment,
            partitions_max: None,
        };
        if request.validate_only {
            limit(&mut create);
        }
        let empty = topic.assignments.as_ref().is_some_and(Vec::is_empty);
        if request.validate_only
            || empty
            || Command::CreatePartitions(create.clone()).encode().len() > COMMAND_BYTES_MAX
        {
            image.added_partitions(&create)?;
            return match (empty, request.validate_only) {
                (true, _) => Err(Rejection::new(
                    ErrorCode::InvalidReplicaAssignment,
                    "The manual partition assignment is empty. List the replicas of each new partition, or \
                         omit the assignment.",
                )),
                (false, true) => Ok(Step::Answer(Ok(()))),
                (false, false) => Err(Rejection::new(
                    ErrorCode::PolicyViolation,
                    format!(
                        "The manual partition assignment exceeds the limit of {COMMAND_BYTES_MAX} bytes. Add fewer \
                     partitions per request."
                    ),
                )),
            };
        }
        Ok(Step::Propose(Command::CreatePartitions(create)))
    };
    let steps = request.topics.iter().map(|topic| step(topic).unwrap_or_else(|rejection| Step::Answer(Err(rejection))));
    steps.collect()
}

/// Builds the CreatePartitions response entry for one topic.
pub fn partition_result(name: &str, result: &Result<(), Rejection>) -> CreatePartitionsTopicResult {
    let rejection = result.as_ref().err();
    CreatePartitionsTopicResult {
        name: name.to_owned(),
        error_code: rejection.map_or(ErrorCode::None, |rejection| rejection.error).code(),
        error_message: rejection.map(|rejection| rejection.message.clone()),
    }
}
