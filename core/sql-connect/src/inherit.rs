//! What a new topic takes over from an existing one: a query's output from its first input, and its own topics from its
//! output.

use tidelog_client::call::{self, Output as _};
use tidelog_client::{ConfigEntry, Failure, Moves, Operation, Outcome, Topic};

use crate::service::Service;

const MESSAGE_BYTES: &str = "max.message.bytes";
const DEFAULT_MESSAGE_BYTES: i64 = 1_048_588;
const MIN_IN_SYNC: &str = "min.insync.replicas";

/// An existing topic that new ones take their properties from.
#[derive(Clone, Debug)]
pub struct Template {
    /// The replication factor.
    pub replicas: i16,
    /// Whether that factor may rise as the cluster grows.
    may_grow: bool,
    /// The configs, or why the server cannot read them.
    pub configs: Result<Vec<ConfigEntry>, Failure>,
}

impl Template {
    /// Returns the operations whose results [`Self::new`] takes.
    pub fn lookups(topic: &Topic) -> Vec<Operation> {
        vec![Operation::DescribeTopicConfigs { name: topic.name.clone() }, call::list_moves().into_operation()]
    }

    /// While a partition moves, its metadata lists both the old and the new replicas. The target of the move counts, or
    /// if the server may not list moves, at most as many replicas as the service's own topics have.
    pub fn new(service: &Service, topic: &Topic, results: Vec<Result<Outcome, Failure>>) -> Self {
        let mut results = results.into_iter();
        let configs = results.next().map_or(Ok(Vec::new()), |it| Ok(call::TopicConfigs::from_result(it)?.entries));
        let moves = results.next().and_then(|result| Moves::from_result(result).ok());
        let moving = moves.iter().flat_map(|moves| &moves.running).find(|it| it.topic == topic.name);
        let listed = topic.partitions.iter().map(|partition| partition.replicas.len()).min();
        let replicas = moving.map(|it| it.target.len()).or(listed).unwrap_or(1).max(1) as i16;
        match &moves {
            Some(moves) => Self { replicas, may_grow: moves.growing_topics.contains(&topic.name), configs },
            // The default is never less than one replica.
            None => Self { replicas: replicas.min(service.replicas_max()), may_grow: replicas == 1, configs },
        }
    }

    /// Returns the replication factor to create a topic with. Only the default, -1, follows the cluster's growth.
    pub fn requested_replicas(&self) -> i16 {
        if self.may_grow { -1 } else { self.replicas }
    }

    fn entry(&self, name: &str) -> Option<&ConfigEntry> {
        self.configs.iter().flatten().find(|entry| entry.name == name)
    }

    pub(crate) fn value(&self, name: &str) -> Option<&str> {
        self.entry(name)?.value.as_deref()
    }

    /// Returns a numeric config, unless it has the default, which a new topic gets anyway.
    pub fn number(&self, name: &str) -> Option<i64> {
        self.entry(name).filter(|entry| !entry.is_default)?.value.as_ref()?.parse().ok()
    }

    /// Returns the config with which a new topic accepts records as large as this one does, and at least `least` bytes.
    pub fn message_bytes(&self, least: i64) -> Option<(String, String)> {
        let bytes = self.number(MESSAGE_BYTES).unwrap_or_default().max(least);
        (bytes > DEFAULT_MESSAGE_BYTES).then(|| (MESSAGE_BYTES.to_owned(), bytes.to_string()))
    }

    /// Returns the config that goes with [`Self::replicas`].
    pub fn min_in_sync(&self) -> Option<(String, String)> {
        Some((MIN_IN_SYNC.to_owned(), self.number(MIN_IN_SYNC)?.min(self.replicas.into()).to_string()))
    }
}
