//! Topics are made, grow, and are deleted.

use std::collections::BTreeSet;

use tidelog_core::id::TopicId;
use tidelog_core::kafka::ErrorCode;
use tidelog_core::kafka::messages::*;

use super::configs::{self, Set};
use super::{CHANGES_FROM, Log, Model, OFFSETS_TOPIC, Topic, Turn, code, distinct, is_legal, refuse, several, words};

/// The most partitions of a topic, and that one request makes.
const PARTITIONS_MAX: i64 = 10_000;

/// Partitions to be made.
struct Shape {
    partitions: usize,
    factor: usize,
    /// Their brokers, if the client chose them.
    assigned: Vec<Vec<i32>>,
}

pub(super) fn is_internal(name: &str) -> bool {
    [OFFSETS_TOPIC, "__transaction_state", "__share_group_state"].contains(&name)
}

/// The topics of which an answer says that they have no leader yet.
pub(super) fn being_made(answer: &MetadataResponse) -> impl Iterator<Item = &String> {
    let topics = answer.topics.iter().filter(|topic| topic.error_code == ErrorCode::LeaderNotAvailable.code());
    topics.filter_map(|topic| topic.name.as_ref())
}

impl Model {
    /// Metadata, which makes the topics that are missing if both sides want that. Before version 4 a client always does.
    pub(super) fn metadata(
        &mut self,
        turn: &mut Turn<'_>,
        asked: &MetadataRequest,
        told: &MetadataResponse,
    ) -> MetadataResponse {
        let mut answer = self.cluster.metadata(turn, asked);
        let creates = self.cluster.auto_create && (asked.allow_auto_topic_creation || turn.version < 4);
        for topic in answer.topics.iter_mut().filter(|it| it.error_code == ErrorCode::UnknownTopicOrPartition.code()) {
            let name = topic.name.clone().unwrap_or_default();
            let usual = CreatableTopic { name, num_partitions: -1, replication_factor: -1, ..Default::default() };
            if creates && let (Ok(configs), Ok(shape)) = (self.admits(&usual), self.shape(&usual)) {
                self.topics.insert(usual.name.clone(), Topic { configs, logs: Vec::new() });
                self.grow(turn, &usual.name, &shape);
            }
            if self.topics.contains_key(&usual.name) {
                topic.error_code = ErrorCode::LeaderNotAvailable.code();
            }
        }
        // Which topics there are is no hearsay, and asking again would hide it.
        let made = |name: &String| turn.after.topics.contains_key(name);
        turn.hearsay = being_made(told).eq(being_made(&answer)) && being_made(told).all(made);
        answer
    }

    pub(super) fn create_topics(&mut self, turn: &mut Turn<'_>, asked: &CreateTopicsRequest) -> CreateTopicsResponse {
        let size = |topic: &CreatableTopic| match topic.assignments.len() {
            0 => i64::from(topic.num_partitions).max(1),
            assigned => assigned as i64,
        };
        let too_many = asked.topics.iter().map(size).sum::<i64>() > PARTITIONS_MAX;
        let mut topics = Vec::new();
        for topic in distinct(&asked.topics, |one, other| one.name == other.name) {
            let name = &topic.name;
            let result = refuse(several(&asked.topics, |other| other.name == *name), ErrorCode::InvalidRequest)
                .and(refuse(too_many, ErrorCode::PolicyViolation))
                .and_then(|()| Ok((self.admits(topic)?, self.shape(topic)?)));
            let mut answer = CreatableTopicResult {
                name: name.clone(),
                error_code: code(&result),
                error_message: words(&result),
                configs: Some(Vec::new()),
                ..Default::default()
            };
            if let Ok((configs, shape)) = result {
                (answer.num_partitions, answer.replication_factor) = (shape.partitions as i32, shape.factor as i16);
                answer.configs = Some(configs::created(&configs, self.cluster.level));
                if !asked.validate_only {
                    answer.topic_id = turn.after.topics.get(name).map_or(TopicId::ZERO, |(id, _)| *id);
                    self.topics.insert(name.clone(), Topic { configs, logs: Vec::new() });
                    self.grow(turn, name, &shape);
                }
            }
            topics.push(answer);
        }
        CreateTopicsResponse { throttle_time_ms: 0, topics }
    }

    /// The configs of a new topic, if it may have them and its name.
    fn admits(&self, topic: &CreatableTopic) -> Result<Set, ErrorCode> {
        // Kafka lets clients make its internal topics.
        refuse(!is_legal(&topic.name) || is_internal(&topic.name), ErrorCode::InvalidTopicException)?;
        let set: Option<Set> = topic.configs.iter().map(|it| Some((it.name.clone(), it.value.clone()?))).collect();
        let set = set.ok_or(ErrorCode::InvalidConfig)?;
        refuse(self.topics.contains_key(&topic.name), ErrorCode::TopicAlreadyExists)?;
        let collides = |other: &String| other.split(['.', '_']).eq(topic.name.split(['.', '_']));
        refuse(self.topics.keys().any(collides), ErrorCode::InvalidTopicException)?;
        configs::allowed(set, self.cluster.level)
    }

    fn shape(&self, topic: &CreatableTopic) -> Result<Shape, ErrorCode> {
        let (partitions, factor) = (topic.num_partitions, topic.replication_factor);
        if let Some(first) = topic.assignments.first() {
            refuse((partitions, factor) != (-1, -1), ErrorCode::InvalidRequest)?;
            let of = |index| topic.assignments.iter().find(|it| it.partition_index == index);
            let assigned = (0..topic.assignments.len() as i32).filter_map(of).map(|it| it.broker_ids.clone());
            return self.assign(topic.assignments.len(), first.broker_ids.len(), assigned.collect());
        }
        refuse(factor < 1 && factor != -1, ErrorCode::InvalidReplicationFactor)?;
        refuse(partitions < 1 && partitions != -1, ErrorCode::InvalidPartitions)?;
        let brokers = self.cluster.clocks.len();
        let factor = usize::try_from(factor).unwrap_or(brokers.min(3));
        refuse(factor > brokers, ErrorCode::InvalidReplicationFactor)?;
        Ok(Shape { partitions: usize::try_from(partitions).unwrap_or(1), factor, assigned: Vec::new() })
    }

    /// Whether these are so many different brokers.
    fn are_brokers(&self, nodes: &[i32], count: usize) -> bool {
        nodes.len() == count && self.cluster.clocks.keys().filter(|node| nodes.contains(node)).count() == count
    }

    fn assign(&self, partitions: usize, factor: usize, assigned: Vec<Vec<i32>>) -> Result<Shape, ErrorCode> {
        let fits = assigned.len() == partitions && assigned.iter().all(|nodes| self.are_brokers(nodes, factor));
        refuse(factor == 0 || !fits, ErrorCode::InvalidReplicaAssignment)?;
        Ok(Shape { partitions, factor, assigned })
    }

    /// Adds partitions to a topic, and judges where the cluster put them.
    fn grow(&mut self, turn: &mut Turn<'_>, name: &str, shape: &Shape) {
        let logs = &mut self.topics.get_mut(name).expect("it was found or made").logs;
        let placed = turn.after.topics.get(name).into_iter().flat_map(|(_, partitions)| partitions).skip(logs.len());
        let placed: Vec<Vec<i32>> = placed.map(|it| it.replicas.clone()).collect();
        logs.resize_with(logs.len() + shape.partitions, Log::default);
        if !shape.assigned.is_empty() {
            return turn.demand(placed == shape.assigned, "partitions are where they were assigned");
        }
        turn.demand(placed.iter().all(|nodes| self.are_brokers(nodes, shape.factor)), "each has its replicas");
        let brokers = self.cluster.clocks.len();
        for round in placed.chunks(brokers) {
            let spread = |nth| round.iter().map(|nodes| nodes.get(nth)).collect::<BTreeSet<_>>().len() == round.len();
            turn.demand((0..shape.factor).all(spread), "leaders and followers are spread evenly");
        }
        let varied = placed.iter().zip(placed.iter().skip(brokers)).all(|(one, next)| one != next);
        turn.demand(varied || brokers < 3 || shape.factor < 2, "the partitions of a leader have different followers");
    }

    pub(super) fn create_partitions(
        &mut self,
        turn: &mut Turn<'_>,
        asked: &CreatePartitionsRequest,
    ) -> CreatePartitionsResponse {
        let mut results = Vec::new();
        for topic in &asked.topics {
            let result = self.added(asked, topic);
            if let (Ok(shape), false) = (&result, asked.validate_only) {
                self.grow(turn, &topic.name, shape);
            }
            let (name, error_code, error_message) = (topic.name.clone(), code(&result), words(&result));
            results.push(CreatePartitionsTopicResult { name, error_code, error_message });
        }
        CreatePartitionsResponse { throttle_time_ms: 0, results }
    }

    fn added(&self, asked: &CreatePartitionsRequest, topic: &CreatePartitionsTopic) -> Result<Shape, ErrorCode> {
        let more = |topic: &CreatePartitionsTopic| {
            let there = self.cluster.topics.get(&topic.name).map_or(0, |(_, partitions)| partitions.len());
            (i64::from(topic.count) - there as i64).max(0)
        };
        refuse(several(&asked.topics, |other| other.name == topic.name), ErrorCode::InvalidRequest)?;
        refuse(!is_legal(&topic.name), ErrorCode::UnknownTopicOrPartition)?;
        let first = self.cluster.placed(&topic.name, 0).ok_or(ErrorCode::UnknownTopicOrPartition);
        if self.cluster.level < CHANGES_FROM {
            return first.and(Err(ErrorCode::UnsupportedVersion));
        }
        refuse(asked.topics.iter().map(more).sum::<i64>() > PARTITIONS_MAX, ErrorCode::PolicyViolation)?;
        let (partitions, factor) = (more(topic) as usize, first?.replicas.len());
        refuse(is_internal(&topic.name), ErrorCode::InvalidTopicException)?;
        refuse(partitions == 0, ErrorCode::InvalidPartitions)?;
        refuse(i64::from(topic.count) > PARTITIONS_MAX, ErrorCode::PolicyViolation)?;
        match &topic.assignments {
            None => Ok(Shape { partitions, factor, assigned: Vec::new() }),
            Some(all) => self.assign(partitions, factor, all.iter().map(|it| it.broker_ids.clone()).collect()),
        }
    }

    pub(super) fn delete_topics(&mut self, asked: &DeleteTopicsRequest) -> DeleteTopicsResponse {
        let named = |name: &String| DeleteTopicState { name: Some(name.clone()), topic_id: TopicId::ZERO };
        let all: Vec<_> = asked.topic_names.iter().map(named).chain(asked.topics.iter().cloned()).collect();
        let mut responses = Vec::new();
        for topic in distinct(&all, PartialEq::eq) {
            let DeleteTopicState { mut name, mut topic_id } = topic.clone();
            let unclear = name.is_some() == (topic_id != TopicId::ZERO) || several(&all, |other| other == topic);
            let result = refuse(unclear, ErrorCode::InvalidRequest)
                .and(self.cluster.named(name.as_deref().unwrap_or_default(), topic_id))
                .and_then(|name| refuse(is_internal(&name), ErrorCode::InvalidTopicException).map(|()| name));
            if let Ok(found) = &result {
                self.topics.remove(found);
                (name, topic_id) = (Some(found.clone()), self.cluster.topics[found].0);
            }
            let (error_code, error_message) = (code(&result), words(&result));
            responses.push(DeletableTopicResult { name, topic_id, error_code, error_message });
        }
        DeleteTopicsResponse { throttle_time_ms: 0, responses }
    }
}
