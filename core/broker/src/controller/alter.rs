//! AlterConfigs, IncrementalAlterConfigs and CreatePartitions: from requests to commands, and from what came of those to answers.
//!
//! Promises one result for each resource asked for, in the order of the request. What is wrong whatever the image says is answered at once, and
//! nothing of a resource is changed unless all of what was asked for it can be. Only topics can be changed: a broker has what it was started with.

use std::collections::{BTreeMap, BTreeSet};

use super::command::{AlterConfigs, Change, Command, CreatePartitions, Origin};
use super::describe::{BROKER, TOPIC};
use super::image::{Image, Rejection};
use super::{COMMAND_BYTES_MAX, apply, names};
use crate::kafka::errors::ErrorCode;
use crate::kafka::messages::{
    AlterConfigsRequest, AlterConfigsResourceResponse, CreatePartitionsRequest, CreatePartitionsTopic,
    CreatePartitionsTopicResult, IncrementalAlterConfigsRequest,
};
use crate::level::FeatureLevel;
use crate::limits::TOPIC_PARTITIONS_MAX;

/// What to do for one part of a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// Nothing: this came of it.
    Answer(Result<(), Rejection>),
    /// Propose this, and answer with what comes of it.
    Propose(Command),
}

/// What a request wants for one resource, whichever of the two APIs it uses.
struct Asked<'a> {
    kind: i8,
    name: &'a str,
    changes: Vec<(&'a str, Result<Change, Rejection>)>,
    replaces: bool,
}

fn invalid(message: impl Into<String>) -> Rejection {
    Rejection::new(ErrorCode::InvalidRequest, message)
}

/// What to do for an AlterConfigs request. `mint` gives each command an origin of its own.
pub fn alter_steps(image: &Image, request: &AlterConfigsRequest, mint: impl FnMut() -> Origin) -> Vec<Step> {
    let asked = request.resources.iter().map(|resource| {
        let changes = resource.configs.iter().map(|config| {
            let value = config.value.clone().map(Change::Set);
            (config.name.as_str(), value.ok_or_else(|| null_value(&config.name)))
        });
        let name = &resource.resource_name;
        Asked { kind: resource.resource_type, name, changes: changes.collect(), replaces: true }
    });
    steps(image, asked.collect(), request.validate_only, mint)
}

/// What to do for an IncrementalAlterConfigs request (KIP-339). `mint` gives each command an origin of its own.
pub fn incremental_steps(
    image: &Image,
    request: &IncrementalAlterConfigsRequest,
    mint: impl FnMut() -> Origin,
) -> Vec<Step> {
    let asked = request.resources.iter().map(|resource| {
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
        Asked { kind: resource.resource_type, name, changes: changes.collect(), replaces: false }
    });
    steps(image, asked.collect(), request.validate_only, mint)
}

fn null_value(name: &str) -> Rejection {
    let name: String = name.chars().take(super::CONFIG_VALUE_BYTES_MAX).collect();
    invalid(format!("Null value not supported for : {name}"))
}

fn steps(image: &Image, asked: Vec<Asked<'_>>, validate_only: bool, mut mint: impl FnMut() -> Origin) -> Vec<Step> {
    let mut times: BTreeMap<(i8, &str), u32> = BTreeMap::new();
    for one in &asked {
        *times.entry((one.kind, one.name)).or_default() += 1;
    }
    let step = |one: Asked<'_>| {
        if times[&(one.kind, one.name)] > 1 {
            return Err(invalid("Each resource must appear at most once."));
        }
        step(image, one, validate_only, &mut mint)
    };
    asked.into_iter().map(step).map(|step| step.unwrap_or_else(|rejection| Step::Answer(Err(rejection)))).collect()
}

fn step(
    image: &Image,
    asked: Asked<'_>,
    validate_only: bool,
    mint: &mut impl FnMut() -> Origin,
) -> Result<Step, Rejection> {
    match asked.kind {
        TOPIC => {}
        BROKER => {
            return Err(invalid(
                "A broker has the settings that it was started with: change them there, and start it again.",
            ));
        }
        other => return Err(invalid(format!("Unsupported resource type: {other}"))),
    }
    names::validate(asked.name).map_err(|error| Rejection::new(ErrorCode::InvalidTopicException, error.to_string()))?;
    let distinct: BTreeSet<&str> = asked.changes.iter().map(|(name, _)| *name).collect();
    if distinct.len() < asked.changes.len() {
        return Err(invalid("Error due to duplicate config keys"));
    }
    let changes = asked.changes.into_iter().map(|(name, change)| Ok((name.to_owned(), change?)));
    let changes = changes.collect::<Result<_, Rejection>>()?;
    can_change(image, asked.name)?;
    let alter = AlterConfigs { origin: mint(), topic: asked.name.to_owned(), changes, replaces: asked.replaces };
    if validate_only {
        return Ok(Step::Answer(image.altered_configs(&alter).map(drop)));
    }
    let command = Command::AlterConfigs(alter.clone());
    if command.encode().len() > COMMAND_BYTES_MAX {
        // Mostly nonsense, and then it is better to say what is wrong with it.
        image.altered_configs(&alter)?;
        return Err(Rejection::new(ErrorCode::PolicyViolation, "The configuration is too large."));
    }
    Ok(Step::Propose(command))
}

/// Whether a topic can be changed at the feature level in force.
fn can_change(image: &Image, topic: &str) -> Result<(), Rejection> {
    let (level, needed) = (image.level(), FeatureLevel::RETENTION);
    if level >= needed {
        return Ok(());
    }
    image.topic_named(topic).ok_or_else(apply::unknown_topic_name)?;
    Err(Rejection::new(ErrorCode::UnsupportedVersion, level.too_low_for("Changes to topics", needed)))
}

/// The answer for one resource.
pub fn alter_result(kind: i8, name: &str, result: &Result<(), Rejection>) -> AlterConfigsResourceResponse {
    let rejection = result.as_ref().err();
    AlterConfigsResourceResponse {
        error_code: rejection.map_or(ErrorCode::None, |rejection| rejection.error).code(),
        error_message: rejection.map(|rejection| rejection.message.clone()),
        resource_type: kind,
        resource_name: name.to_owned(),
    }
}

/// What to do for a CreatePartitions request. `mint` gives each command an origin of its own.
pub fn partition_steps(
    image: &Image,
    request: &CreatePartitionsRequest,
    mut mint: impl FnMut() -> Origin,
) -> Vec<Step> {
    let mut times: BTreeMap<&str, u32> = BTreeMap::new();
    for topic in &request.topics {
        *times.entry(&topic.name).or_default() += 1;
    }
    let added = |topic: &CreatePartitionsTopic| {
        let there = image.topic_named(&topic.name).map_or(0, |topic| topic.partitions.len() as i64);
        (i64::from(topic.count) - there).max(0)
    };
    let excessive = request.topics.iter().map(added).sum::<i64>();
    let mut step = |topic: &CreatePartitionsTopic| {
        if times[topic.name.as_str()] > 1 {
            return Err(invalid("Duplicate topic name."));
        }
        names::validate(&topic.name).map_err(|_| apply::unknown_topic_name())?;
        can_change(image, &topic.name)?;
        if excessive > i64::from(TOPIC_PARTITIONS_MAX) {
            return Err(Rejection::new(ErrorCode::PolicyViolation, apply::EXCESSIVE));
        }
        let assignment = topic.assignments.iter().flatten().map(|one| one.broker_ids.clone()).collect();
        let create = CreatePartitions { origin: mint(), topic: topic.name.clone(), count: topic.count, assignment };
        let empty = topic.assignments.as_ref().is_some_and(Vec::is_empty);
        if request.validate_only
            || empty
            || Command::CreatePartitions(create.clone()).encode().len() > COMMAND_BYTES_MAX
        {
            image.added_partitions(&create)?;
            return match (empty, request.validate_only) {
                (true, _) => Err(Rejection::new(
                    ErrorCode::InvalidReplicaAssignment,
                    "The manual partition assignment names no partition.",
                )),
                (false, true) => Ok(Step::Answer(Ok(()))),
                (false, false) => Err(Rejection::new(ErrorCode::PolicyViolation, "The assignment is too large.")),
            };
        }
        Ok(Step::Propose(Command::CreatePartitions(create)))
    };
    let steps = request.topics.iter().map(|topic| step(topic).unwrap_or_else(|why| Step::Answer(Err(why))));
    steps.collect()
}

/// The answer for one topic.
pub fn partition_result(name: &str, result: &Result<(), Rejection>) -> CreatePartitionsTopicResult {
    let rejection = result.as_ref().err();
    CreatePartitionsTopicResult {
        name: name.to_owned(),
        error_code: rejection.map_or(ErrorCode::None, |rejection| rejection.error).code(),
        error_message: rejection.map(|rejection| rejection.message.clone()),
    }
}
