//! Writes error records to the processing log.
//!
//! It takes no part in a query's transactions, and drops the entries that it cannot write. A log that is missing, slow
//! or forbidden therefore never stops a query.

use tidelog_client::{ErrorCode, Failure, Operation, Outcome, Record};
use tidelog_protocol::time::{Duration, Instant, Now};
use tidelog_sql::ProcessingLog;
use tidelog_sql::catalog::Catalog;
use tidelog_sql::engine::ErrorRecord;
use tidelog_sql::plan::Plan;

const QUEUE_BYTES_MAX: usize = 16 * 1024 * 1024;
/// How long it drops entries after a failure.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// The settings `ksql.logging.processing.*`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogSettings {
    /// The names and the content.
    pub log: ProcessingLog,
    /// Whether the server creates the topic: at its start, never, or with `None` once that is needed.
    pub creates_topic: Option<bool>,
    /// Whether listings have the stream.
    pub lists_stream: bool,
    /// The number of partitions of a new topic.
    pub partitions: i32,
    /// Its replication factor, or -1 for the brokers' default.
    pub replicas: i16,
}

impl LogSettings {
    /// Returns the defaults.
    pub fn new(log: ProcessingLog) -> Self {
        Self { log, creates_topic: None, lists_stream: false, partitions: 1, replicas: -1 }
    }

    /// Returns the operation that creates the topic, unless the settings forbid it.
    pub fn creation(&self) -> Option<Operation> {
        (self.creates_topic != Some(false)).then(|| Operation::CreateTopic {
            name: self.log.topic.clone(),
            partitions: self.partitions,
            replication_factor: self.replicas,
            configs: Vec::new(),
        })
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Stage {
    /// The next round starts with a lookup, because the topic may have been deleted since the last one.
    #[default]
    Idle,
    Describing,
    Creating,
    Producing,
}

/// The entries that have yet to be written.
#[derive(Debug)]
pub struct LogWriter {
    settings: LogSettings,
    stage: Stage,
    queue: Vec<Operation>,
    queue_bytes: usize,
    retry_at: Instant,
    /// The first failure, until it is taken.
    warning: Option<String>,
    has_failed: bool,
}

impl LogWriter {
    /// Creates a writer.
    pub fn new(settings: LogSettings) -> Self {
        let (stage, queue, queue_bytes, retry_at, warning, has_failed) = Default::default();
        Self { settings, stage, queue, queue_bytes, retry_at, warning, has_failed }
    }

    /// Queues the errors of a query's step.
    pub fn add(&mut self, now: Now, (id, plan): (&str, &Plan), errors: &[ErrorRecord], catalog: &Catalog) {
        let log = &self.settings.log;
        if errors.is_empty() || now.mono < self.retry_at || log.feeds(plan, catalog) {
            return;
        }
        for error in errors {
            if self.queue_bytes >= QUEUE_BYTES_MAX {
                return self.warn("the brokers do not keep up");
            }
            let entry = log.entry(id, plan, error, now.wall.0);
            self.queue_bytes += entry.len() + size_of::<Operation>();
            let record = Record { value: Some(entry.into()), ..Record::default() };
            self.queue.push(Operation::Produce { topic: log.topic.clone(), partition: None, record });
        }
    }

    /// Takes the results of the last operations, and returns the next ones. If there are none, call it again without
    /// results after [`Self::add`].
    pub fn next(&mut self, now: Instant, results: Vec<Result<Outcome, Failure>>) -> Vec<Operation> {
        let is_missing = matches!(&results[..], [Ok(Outcome::Cluster { topics, .. })]
            if topics.iter().any(|topic| topic.error == ErrorCode::UnknownTopicOrPartition));
        let mut failures = results.into_iter().filter_map(Result::err);
        let failure = failures.find(|it| !matches!(it, Failure::Definite { error: ErrorCode::TopicAlreadyExists, .. }));
        failure.iter().for_each(|failure| self.warn(&failure.to_string()));
        let creation = self.settings.creation();
        if failure.is_some() || is_missing && creation.is_none() {
            self.retry_at = now + RETRY_DELAY;
            self.queue.clear();
            self.queue_bytes = 0;
        }
        let operations;
        (self.stage, operations) = match self.stage {
            _ if self.queue.is_empty() => (Stage::Idle, Vec::new()),
            Stage::Idle => {
                (Stage::Describing, vec![Operation::Describe { topics: Some(vec![self.settings.log.topic.clone()]) }])
            }
            Stage::Describing if is_missing => (Stage::Creating, Vec::from_iter(creation)),
            Stage::Describing | Stage::Creating | Stage::Producing => {
                self.queue_bytes = 0;
                (Stage::Producing, std::mem::take(&mut self.queue))
            }
        };
        operations
    }

    fn warn(&mut self, reason: &str) {
        if !std::mem::replace(&mut self.has_failed, true) {
            self.warning = Some(format!("the processing log {} lacks entries: {reason}", self.settings.log.topic));
        }
    }

    /// Returns the first failure once.
    pub fn take_warning(&mut self) -> Option<String> {
        self.warning.take()
    }
}
