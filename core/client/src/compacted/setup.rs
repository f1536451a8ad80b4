//! Creates a table's topic if it is missing, checks its settings, and notices when it is deleted or replaced.

use tidelog_protocol::id::TopicId;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::restored::RestoredCluster;
use tidelog_protocol::time::{Duration, Instant};

use super::notice::{Notice, Notices, Problem, RETRY};
use super::topic::{TableError, TopicSpec};
use crate::link::Link;
use crate::{CallId, Client, ConfigEntry, Failure, Operation, Outcome, Topic};

const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// How long a topic must be absent from the metadata to count as deleted, unless its leader confirms that.
const ABSENCE_MAX: Duration = Duration::from_secs(30);
const DEFAULT_REPLICAS: i16 = 3;
/// Kafka's default for `delete.retention.ms`.
const DEFAULT_TOMBSTONE_RETENTION: u64 = 24 * 60 * 60 * 1_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Step {
    Describe,
    Create,
    ReadConfigs,
}

#[derive(Debug)]
pub(super) struct Setup {
    pub(super) topic: TopicSpec,
    replicas: i16,
    step: Step,
    call: Option<CallId>,
    next_at: Instant,
    pub(super) id: TopicId,
    partitions: usize,
    /// The topic's `delete.retention.ms`, once its configs have been checked.
    pub(super) tombstone_retention: Option<Duration>,
    pub(super) problem: Problem,
    /// Whether the last problem is an error that a retry alone does not end.
    pub(super) is_refused: bool,
    absent_since: Option<Instant>,
    pub(super) is_deleted: bool,
    pub(super) restored: Option<RestoredCluster>,
}

impl Setup {
    pub(super) fn new(topic: TopicSpec) -> Self {
        Self {
            replicas: topic.replicas.unwrap_or(DEFAULT_REPLICAS),
            topic,
            step: Step::Describe,
            call: None,
            next_at: Instant(0),
            id: TopicId::ZERO,
            partitions: 0,
            tombstone_retention: None,
            problem: Problem::default(),
            is_refused: false,
            absent_since: None,
            is_deleted: false,
            restored: None,
        }
    }

    /// Returns the number of partitions, or 0 until the topic has been checked.
    pub(super) fn partitions(&self) -> usize {
        self.tombstone_retention.map_or(0, |_| self.partitions)
    }

    pub(super) fn owns(&self, call: CallId) -> bool {
        self.call == Some(call)
    }

    pub(super) fn drive(&mut self, now: Instant, link: &mut Link) {
        if self.call.is_some() || now < self.next_at {
            return;
        }
        let name = self.topic.name.clone();
        self.call = Some(link.call(match self.step {
            Step::Describe => Operation::Describe { topics: Some(vec![name]) },
            Step::ReadConfigs => Operation::DescribeTopicConfigs { name },
            Step::Create => {
                let (partitions, configs) = (self.topic.partitions, self.topic.configs.clone());
                Operation::CreateTopic { name, partitions, replication_factor: self.replicas, configs }
            }
        }));
    }

    /// Handles the result of the call. Fails if the topic cannot be used.
    pub(super) fn on_completed(
        &mut self,
        now: Instant,
        result: Result<Outcome, Failure>,
        out: &mut dyn Notices,
    ) -> Result<(), TableError> {
        use ErrorCode::{InvalidConfig, InvalidPartitions, InvalidReplicationFactor, InvalidTopicException};
        (self.call, self.next_at) = (None, now);
        match (std::mem::replace(&mut self.step, Step::Describe), result) {
            (_, Ok(Outcome::Cluster { cluster_id, topics, .. })) => {
                self.restored = cluster_id.as_deref().and_then(RestoredCluster::parse);
                self.on_described(now, topics.first(), out)?;
            }
            (_, Ok(Outcome::TopicConfigs { entries, .. })) => {
                self.check_configs(&entries)?;
                self.problem.clear();
                self.next_at = now + CHECK_INTERVAL;
            }
            (_, Ok(_)) => out.notify(Notice::Created(self.topic.name.clone())),
            (_, Err(Failure::Definite { error: ErrorCode::TopicAlreadyExists, .. })) => self.next_at = now + RETRY,
            (Step::Create, Err(Failure::Definite { error: InvalidReplicationFactor, .. }))
                if self.topic.replicas.is_none() && self.replicas == DEFAULT_REPLICAS =>
            {
                (self.step, self.replicas) = (Step::Create, -1);
            }
            (
                Step::Create,
                Err(Failure::Definite { error: InvalidConfig | InvalidPartitions | InvalidTopicException, message }),
            ) => {
                return Err(TableError::CannotCreate(message));
            }
            (step, Err(failure)) => {
                let action = if step == Step::Create { "create" } else { "describe" };
                self.problem.report(format!("cannot {action} topic {}: {failure}", self.topic.name), out);
                self.is_refused = is_refusal(&failure);
                self.next_at = now + RETRY;
            }
        }
        Ok(())
    }

    fn on_described(&mut self, now: Instant, topic: Option<&Topic>, out: &mut dyn Notices) -> Result<(), TableError> {
        let error = topic.map_or(ErrorCode::UnknownTopicOrPartition, |topic| topic.error);
        match topic.filter(|topic| error == ErrorCode::None && !topic.partitions.is_empty()) {
            Some(topic) => {
                self.check_id(topic.id)?;
                // A broker with old metadata may report fewer partitions.
                (self.step, self.partitions) = (Step::ReadConfigs, self.partitions.max(topic.partitions.len()));
            }
            // A topic that has disappeared is not created again, because its contents would be lost unnoticed.
            None if error == ErrorCode::UnknownTopicOrPartition && self.partitions == 0 => self.step = Step::Create,
            None => {
                self.problem.report(format!("cannot describe topic {}: {}", self.topic.name, error.name()), out);
                self.is_refused = error == ErrorCode::TopicAuthorizationFailed;
                self.next_at = now + RETRY;
            }
        }
        Ok(())
    }

    /// Looks for a deletion in the metadata of a client that has read the topic. A failing fetch refreshes that.
    pub(super) fn watch(&mut self, now: Instant, client: &Client) -> Result<(), TableError> {
        let name = &self.topic.name;
        if client.metadata.topic_error(name) != ErrorCode::UnknownTopicOrPartition {
            (self.absent_since, self.is_deleted) = (None, false);
            return client.metadata.topic_id(name).map_or(Ok(()), |id| self.check_id(id));
        }
        // The metadata alone may be that of a broker which has not learned of the topic yet.
        let since = *self.absent_since.get_or_insert(now);
        let is_confirmed = client.consumer.retriable_errors().any(|it| it.error == ErrorCode::UnknownTopicId);
        self.is_deleted |= is_confirmed || since + ABSENCE_MAX <= now;
        Ok(())
    }

    /// Checks that the topic is still the same one.
    pub(super) fn check_id(&mut self, id: TopicId) -> Result<(), TableError> {
        if self.id == TopicId::ZERO {
            self.id = id;
        }
        if id == self.id || id == TopicId::ZERO {
            return Ok(());
        }
        Err(TableError::Recreated)
    }

    fn check_configs(&mut self, entries: &[ConfigEntry]) -> Result<(), TableError> {
        let value = |name: &str| entries.iter().find(|entry| entry.name == name)?.value.as_deref();
        if let Some(policy) =
            value("cleanup.policy").filter(|policy| policy.split(',').any(|it| it.trim() != "compact"))
        {
            return Err(TableError::NotCompacted(policy.to_owned()));
        }
        let retention = value("delete.retention.ms").and_then(|millis| millis.parse().ok());
        let retention = retention.unwrap_or(u64::MAX).min(DEFAULT_TOMBSTONE_RETENTION);
        self.tombstone_retention = Some(Duration::from_millis(retention));
        Ok(())
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.call.is_none().then_some(self.next_at)
    }
}

/// Returns whether the call will fail again until an operator changes something.
pub(super) fn is_refusal(failure: &Failure) -> bool {
    matches!(failure, Failure::Definite { error, .. } if !error.is_retriable() && *error != ErrorCode::UnknownServerError)
}
