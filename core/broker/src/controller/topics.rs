//! Turns CreateTopics and DeleteTopics requests into controller commands, and their results into responses.
//!
//! Each requested topic gets one result, in request order. A topic that is listed twice gets a single error. Errors
//! that do not depend on the metadata image are returned without proposing a command. Whether a topic exists is checked
//! when the command is applied, because the local image may be stale. The caller proposes the commands.

use super::apply::TopicShape;
use super::command::{Assigned, Command, CreateTopic, Defaults, DeleteTopic, Origin, TopicKind, TopicRef};
use super::configs::{Overrides, tiered, unavailable, validate_all};
use super::image::{Applied, Image, Rejection};
use super::responses::{METADATA_LOG, is_internal};
use super::{COMMAND_BYTES_MAX, apply, describe, names};
use crate::collections::{CollectTree, count_each};
use crate::id::TopicId;
use crate::kafka::Shared;
use crate::kafka::errors::ErrorCode;
use crate::kafka::messages::{
    CreatableTopic, CreatableTopicConfigs, CreatableTopicResult, CreateTopicsRequest, DeletableTopicResult,
    DeleteTopicsRequest,
};
use crate::limits::TOPIC_PARTITIONS_MAX;

/// The next step for one topic of a CreateTopics request.
#[derive(Clone, PartialEq, Debug)]
pub enum CreateStep {
    /// Respond with this result without proposing a command.
    Answer(CreatableTopicResult),
    /// Propose this command, and respond with [`create_result`] once it is applied.
    Propose(CreateTopic),
}

impl CreateStep {
    fn result(&self) -> Option<&CreatableTopicResult> {
        match self {
            Self::Answer(result) => Some(result),
            Self::Propose(_) => None,
        }
    }
}

/// The next step for one topic of a DeleteTopics request.
#[derive(Clone, PartialEq, Debug)]
pub enum DeleteStep {
    /// Respond with this result without proposing a command.
    Answer(DeletableTopicResult),
    /// Propose this command, and respond with [`delete_result`] once it is applied.
    Propose(DeleteTopic),
}

/// Returns one step per distinct topic of a CreateTopics request.
///
/// `defaults` and `broker` are this broker's defaults for topic sizes and topic configs. `next_origin` must return a
/// unique origin on each call.
pub fn create_steps(
    image: &Image,
    (defaults, broker): (Defaults, &Overrides),
    request: &CreateTopicsRequest,
    next_origin: impl FnMut() -> Origin,
) -> Vec<CreateStep> {
    create_steps_within(image, (defaults, broker), true, &|_| {}, request, next_origin)
}

/// Like [`create_steps`], on a broker that may lack an object store, and can `limit` a command to the free memory.
pub(crate) fn create_steps_within(
    image: &Image,
    (defaults, broker): (Defaults, &Overrides),
    has_store: bool,
    limit: &dyn Fn(&mut CreateTopic),
    request: &CreateTopicsRequest,
    mut next_origin: impl FnMut() -> Origin,
) -> Vec<CreateStep> {
    let partitions = request.topics.iter().map(|topic| {
        if topic.assignments.is_empty() {
            i64::from(topic.num_partitions.max(1))
        } else {
            topic.assignments.len() as i64
        }
    });
    let excessive = partitions.sum::<i64>() > i64::from(TOPIC_PARTITIONS_MAX);
    let mut requested = count_each(request.topics.iter().map(|topic| topic.name.as_str()));
    let mut steps = Vec::new();
    for topic in &request.topics {
        // Only the first occurrence of a duplicate name gets a result.
        let Some(occurrences) = requested.take_count(&topic.name.as_str()) else {
            continue;
        };
        let reject = |rejection: Rejection| CreateStep::Answer(create_error(topic.name.clone(), &rejection));
        if occurrences > 1 {
            steps.push(reject(Rejection::new(ErrorCode::InvalidRequest, "Duplicate topic name.")));
        } else if excessive {
            steps.push(reject(Rejection::new(ErrorCode::PolicyViolation, apply::EXCESSIVE)));
        } else {
            let step = create_step(
                image,
                (defaults, broker),
                has_store,
                limit,
                topic,
                request.validate_only,
                &mut next_origin,
            );
            let mut step = step.unwrap_or_else(reject);
            if let CreateStep::Answer(result) = &mut step {
                describe::share_created_configs(result, &mut steps.iter().rev().map(CreateStep::result));
            }
            steps.push(step);
        }
    }
    steps
}

fn create_step(
    image: &Image,
    (defaults, broker): (Defaults, &Overrides),
    has_store: bool,
    limit: &dyn Fn(&mut CreateTopic),
    topic: &CreatableTopic,
    validate_only: bool,
    next_origin: &mut impl FnMut() -> Origin,
) -> Result<CreateStep, Rejection> {
    names::validate(&topic.name)
        .map_err(|error| Rejection::new(ErrorCode::InvalidTopicException, error.to_string()))?;
    if topic.name == METADATA_LOG {
        let message = "This name is reserved for the controller's log. Choose another name.";
        return Err(Rejection::new(ErrorCode::InvalidRequest, message));
    }
    if is_internal(&topic.name) {
        let message =
            "This name is reserved for an internal topic, which the brokers create on demand. Choose another name.";
        return Err(Rejection::new(ErrorCode::InvalidTopicException, message));
    }
    if let Some(config) = topic.configs.iter().find(|config| config.value.is_none()) {
        let name: String = config.name.chars().take(super::CONFIG_VALUE_BYTES_MAX).collect();
        let message = format!("Null value not supported for topic configs: {name}");
        return Err(Rejection::new(ErrorCode::InvalidConfig, message));
    }
    let configs = topic.configs.iter().filter_map(|config| Some((config.name.clone(), config.value.clone()?)));
    let mut create = CreateTopic {
        origin: next_origin(),
        name: topic.name.clone(),
        partitions: topic.num_partitions,
        replication_factor: topic.replication_factor,
        assignment: topic
            .assignments
            .iter()
            .map(|item| Assigned { partition: item.partition_index, brokers: item.broker_ids.clone() })
            .collect(),
        configs: configs.collect_map(),
        defaults,
        heirs: true,
        kind: image.encodable_kind(TopicKind::Records),
        partitions_max: None,
    };
    let on_broker = || {
        validate_all(&create.configs, image.level()).ok()?;
        let defaults = image.topic_defaults(create.origin.node, broker);
        tiered::validate_on_broker(false, &create.configs, defaults, has_store).err().map(|error| error.to_string())
    };
    if let Some(message) = unavailable(create.configs.iter(), image.level()).or_else(on_broker) {
        // Kafka checks the name before the configs, and the partitions and replicas after them.
        let is_about_name = [ErrorCode::TopicAlreadyExists, ErrorCode::InvalidTopicException];
        let earlier = image.validate_create(&create).err().filter(|it| is_about_name.contains(&it.error));
        return Err(earlier.unwrap_or_else(|| Rejection::new(ErrorCode::InvalidConfig, message)));
    }
    if validate_only {
        limit(&mut create);
        let shape = image.validate_create(&create)?;
        let defaults = image.topic_defaults(create.origin.node, broker);
        let configs = describe::created_configs(&create.configs, defaults, image.level());
        return Ok(CreateStep::Answer(created(create.name, TopicId::ZERO, shape, configs)));
    }
    if Command::CreateTopic(create.clone()).encode().len() > COMMAND_BYTES_MAX {
        // An oversized command is usually invalid as well, and the validation error is more useful.
        image.validate_create(&create)?;
        return Err(Rejection::new(
            ErrorCode::PolicyViolation,
            format!("The topic's replica assignment and configs exceed the limit of {COMMAND_BYTES_MAX} bytes."),
        ));
    }
    Ok(CreateStep::Propose(create))
}

/// Builds the response entry for a CreateTopic command that was just applied to `image`.
pub fn create_result(
    image: &Image,
    broker: &Overrides,
    name: &str,
    applied: &Result<Applied, Rejection>,
) -> CreatableTopicResult {
    match applied {
        Err(rejection) => create_error(name.to_owned(), rejection),
        Ok(Applied::TopicCreated { id, .. }) => match image.topic(*id) {
            Some(topic) => {
                let shape =
                    TopicShape { partitions: topic.partition_count(), replication_factor: topic.replication_factor() };
                let defaults = image.topic_defaults(topic.origin.node, broker);
                let configs = describe::created_configs(&topic.configs, defaults, image.level());
                created(topic.name.clone(), topic.id, shape, configs)
            }
            // The topic was created and has since been deleted.
            None => create_error(name.to_owned(), &apply::unknown_topic_name()),
        },
        Ok(other) => panic!("unexpected result for CreateTopic: {other:?}"),
    }
}

fn created(
    name: String,
    topic_id: TopicId,
    shape: TopicShape,
    configs: Shared<Vec<Shared<CreatableTopicConfigs>>>,
) -> CreatableTopicResult {
    CreatableTopicResult {
        name,
        topic_id,
        error_code: ErrorCode::None.code(),
        error_message: None,
        num_partitions: shape.partitions,
        replication_factor: shape.replication_factor,
        configs: Some(configs),
        topic_config_error_code: ErrorCode::None.code(),
    }
}

fn create_error(name: String, rejection: &Rejection) -> CreatableTopicResult {
    CreatableTopicResult {
        name,
        topic_id: TopicId::ZERO,
        error_code: rejection.error.code(),
        error_message: Some(rejection.message.clone()),
        num_partitions: -1,
        replication_factor: -1,
        // Kafka clients interpret null as "not authorized to describe the configs".
        configs: Some(Shared::default()),
        topic_config_error_code: ErrorCode::None.code(),
    }
}

/// Returns one step per distinct topic of a DeleteTopics request of any version. `next_origin` must return a unique
/// origin on each call.
pub fn delete_steps(request: &DeleteTopicsRequest, mut next_origin: impl FnMut() -> Origin) -> Vec<DeleteStep> {
    let by_name = request.topic_names.iter().map(|name| (Some(name), TopicId::ZERO));
    let by_either = request.topics.iter().map(|topic| (topic.name.as_ref(), topic.topic_id));
    let requested: Vec<(Option<&String>, TopicId)> = by_name.chain(by_either).collect();
    let mut occurrences = count_each(requested.iter().copied());
    let mut steps = Vec::new();
    for (name, id) in requested {
        let Some(occurrences) = occurrences.take_count(&(name, id)) else {
            continue;
        };
        let reject = |message: &str| {
            let rejection = Rejection::new(ErrorCode::InvalidRequest, message);
            DeleteStep::Answer(delete_error(name.cloned(), id, &rejection))
        };
        steps.push(match (name, id) {
            (None, TopicId::ZERO) => reject("Neither topic name nor id were specified."),
            (Some(_), id) if id != TopicId::ZERO => reject("You may not specify both topic name and topic id."),
            (Some(_), _) if occurrences > 1 => reject("Duplicate topic name."),
            (None, _) if occurrences > 1 => reject("Duplicate topic id."),
            // No topic can have an invalid name, so no command is needed.
            (Some(name), _) if names::validate(name).is_err() => {
                let name = Some(name.clone());
                DeleteStep::Answer(delete_error(name, id, &apply::unknown_topic_name()))
            }
            (Some(name), _) => {
                DeleteStep::Propose(DeleteTopic { origin: next_origin(), topic: TopicRef::Name(name.clone()) })
            }
            (None, id) => DeleteStep::Propose(DeleteTopic { origin: next_origin(), topic: TopicRef::Id(id) }),
        });
    }
    steps
}

/// Builds the response entry for a DeleteTopic command that was just applied.
pub fn delete_result(topic: &TopicRef, applied: &Result<Applied, Rejection>) -> DeletableTopicResult {
    match applied {
        Err(rejection) => match topic {
            TopicRef::Name(name) => delete_error(Some(name.clone()), TopicId::ZERO, rejection),
            TopicRef::Id(id) => delete_error(None, *id, rejection),
        },
        Ok(Applied::TopicDeleted { id, name, .. }) => DeletableTopicResult {
            name: Some(name.clone()),
            topic_id: *id,
            error_code: ErrorCode::None.code(),
            error_message: None,
        },
        Ok(other) => panic!("unexpected result for DeleteTopic: {other:?}"),
    }
}

fn delete_error(name: Option<String>, topic_id: TopicId, rejection: &Rejection) -> DeletableTopicResult {
    let error_message = Some(rejection.message.clone());
    DeletableTopicResult { name, topic_id, error_code: rejection.error.code(), error_message }
}

#[cfg(test)]
#[path = "topics_tests.rs"]
mod tests;
