//! The history of a test run: the operations that clients invoked and their outcomes. [`crate::client`] checks it.
//!
//! Events are ordered by the calls to [`History`], each of which takes constant time. Inconsistent events, such as a
//! completion without an invocation or a time that goes backwards, are kept and later reported as `unexplained`. A
//! history knows nothing about brokers.

mod json;

use serde::{Deserialize, Serialize};

use crate::Fact;

pub use json::ReadError;

/// Identifies an operation by its position in invocation order, starting at 0.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct OpId(pub u64);

/// Identifies a client. A client observes its results in the order in which they complete.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Process(pub u64);

/// A write of one record to a partition.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Send {
    /// Identifies the producer.
    pub producer: u64,
    /// Groups the sends of a producer that the protocol keeps in order. For an idempotent producer it identifies the
    /// producer id and epoch, and for acks=0 the connection. Otherwise it is ignored.
    pub session: u64,
    /// Whether the producer is idempotent (KIP-98).
    pub idempotent: bool,
    /// The `acks` of the request: 0, 1 or -1.
    pub acks: i8,
    /// The topic name. If a topic is deleted and recreated, each incarnation needs its own label, `name#incarnation`. A
    /// send with the bare name may then have reached any incarnation.
    pub topic: String,
    /// The partition index.
    pub partition: i32,
    /// Identifies the record. Must be unique in the history.
    pub value: u64,
    /// A hash of the key, if the client chose the partition from the key.
    pub key_hash: Option<u64>,
    /// A digest of the key, value, headers and timestamp that consumers must receive.
    pub digest: u64,
}

/// A read of one partition by one consumer.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Poll {
    /// Identifies the consumer. Its polls must not overlap.
    pub consumer: u64,
    /// The topic, as in [`Send::topic`].
    pub topic: String,
    /// The partition index.
    pub partition: i32,
    /// The fetch offset.
    pub from_offset: i64,
    /// Whether the poll is part of the final read, which reads every partition from start to end after all faults are
    /// healed.
    #[serde(rename = "final")]
    pub is_final: bool,
}

/// A record that a consumer received.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Seen {
    /// The record's offset.
    pub offset: i64,
    /// The record's [`Send::value`], or `None` if it could not be decoded.
    pub value: Option<u64>,
    /// A digest of the key, value, headers and timestamp.
    pub digest: u64,
    /// The record's timestamp, in milliseconds since the Unix epoch.
    pub timestamp: i64,
}

/// The offset that a ListOffsets call looks up.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Which {
    /// The log start offset.
    Earliest,
    /// The high watermark.
    Latest,
    /// The first record at or after this timestamp, in milliseconds since the Unix epoch.
    Time(i64),
}

/// An operation that a client invokes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Op {
    /// Produce one record.
    Send(Send),
    /// Fetch from one partition.
    Poll(Poll),
    /// Assign a partition to a consumer. Its next poll sets the position. Takes effect on invocation.
    Assign {
        /// The consumer.
        consumer: u64,
        /// The topic.
        topic: String,
        /// The partition index.
        partition: i32,
    },
    /// Move a consumer's position, explicitly or after `OFFSET_OUT_OF_RANGE`. Takes effect on invocation.
    Seek {
        /// The consumer.
        consumer: u64,
        /// The topic.
        topic: String,
        /// The partition index.
        partition: i32,
        /// The new position. If negative, the broker resolves it and the next poll sets the position.
        offset: i64,
    },
    /// Look up an offset (ListOffsets).
    Offsets {
        /// The topic.
        topic: String,
        /// The partition index.
        partition: i32,
        /// The offset to look up.
        which: Which,
    },
    /// Create a topic (CreateTopics).
    CreateTopic {
        /// The topic.
        topic: String,
        /// The number of partitions.
        partitions: i32,
        /// Whether retention may delete old records.
        retention: bool,
    },
    /// Delete a topic (DeleteTopics).
    DeleteTopic {
        /// The incarnation's label if the topic is deleted by id. A bare name may delete any incarnation.
        topic: String,
    },
    /// Delete the records below an offset (DeleteRecords).
    DeleteRecords {
        /// The topic.
        topic: String,
        /// The partition index.
        partition: i32,
        /// The first offset to keep.
        before: i64,
    },
}

impl Op {
    /// Returns the name or label of the topic.
    pub(crate) fn topic(&self) -> &str {
        match self {
            Op::Send(Send { topic, .. })
            | Op::Poll(Poll { topic, .. })
            | Op::Assign { topic, .. }
            | Op::Seek { topic, .. }
            | Op::Offsets { topic, .. }
            | Op::CreateTopic { topic, .. }
            | Op::DeleteTopic { topic }
            | Op::DeleteRecords { topic, .. } => topic,
        }
    }
}

/// The result of an operation, as far as the client can know it.
///
/// Use [`Unknown`](Self::Unknown) for a timeout, a disconnect, and any retriable error (including
/// `NOT_LEADER_OR_FOLLOWER`) once the request may have been sent. Use [`Failed`](Self::Failed) only for a rejection
/// before the append: unknown topic, record too large, invalid, not authorised, or fenced.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// A send was acknowledged or, with acks=0, written to the connection.
    Sent {
        /// The record's offset, if the broker returned one.
        offset: Option<i64>,
    },
    /// A poll succeeded, possibly without records.
    Polled {
        /// The records, as returned.
        records: Vec<Seen>,
        /// The consumer's position after the poll.
        next: i64,
    },
    /// A ListOffsets call succeeded.
    Offsets {
        /// The offset, or `None` if no record is at or after the requested timestamp.
        offset: Option<i64>,
        /// The timestamp of the record, for a lookup by timestamp.
        timestamp: Option<i64>,
    },
    /// An admin operation, assignment or seek succeeded.
    Done,
    /// The operation did not take effect and never will.
    Failed {
        /// The error.
        error: String,
    },
    /// The operation may have taken effect, or may still do so.
    Unknown {
        /// The error.
        error: String,
    },
}

/// Returns the topic name in a label of the form `name#incarnation`. A bare name is returned unchanged.
pub fn name_of(label: &str) -> &str {
    label.split_once('#').map_or(label, |(name, _)| name)
}

/// The position and time of an event.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Moment {
    /// The position among all events of the history. This, not `time`, defines the order of events.
    pub seq: u64,
    /// Microseconds since the start of the run.
    pub time: u64,
}

/// An operation and its outcome.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Record {
    /// The client that invoked the operation.
    pub process: Process,
    /// When the operation was invoked.
    pub invoked: Moment,
    /// The operation.
    pub op: Op,
    /// The number of retries after attempts with an unknown outcome.
    pub retries: u32,
    /// The completion. `None` is treated as an unknown outcome.
    pub completed: Option<(Moment, Outcome)>,
}

/// One event, which is one line of a history file.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Line {
    Invoke { id: OpId, process: Process, time: u64, op: Op },
    Retry { id: OpId, time: u64 },
    Complete { id: OpId, time: u64, outcome: Outcome },
}

/// A sequence of client operations and their outcomes. See the [module documentation](self).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct History {
    records: Vec<Record>,
    /// The order of events, which is needed to serialize `records` as lines.
    order: Vec<Step>,
    anomalies: Vec<Fact>,
    now: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Step {
    Invoked(OpId),
    Retried(OpId, u64),
    Completed(OpId),
}

impl History {
    /// Creates an empty history.
    pub fn new() -> Self {
        Self::default()
    }

    /// Records that `process` invoked `op` at `time`, in microseconds.
    pub fn invoke(&mut self, process: Process, time: u64, op: Op) -> OpId {
        let id = OpId(self.records.len() as u64);
        let invoked = self.moment(time);
        self.order.push(Step::Invoked(id));
        self.records.push(Record { process, invoked, op, retries: 0, completed: None });
        id
    }

    /// Records that the client retried `id` after an attempt with an unknown outcome.
    pub fn retry(&mut self, id: OpId, time: u64) {
        self.moment(time);
        match self.slot(id) {
            Some(at) if self.records[at].completed.is_none() => {
                self.records[at].retries = self.records[at].retries.saturating_add(1);
                self.order.push(Step::Retried(id, time));
            }
            Some(_) => self.anomaly(format!("Operation {} was retried after it completed", id.0)),
            None => self.anomaly(format!("Operation {} was retried but never invoked", id.0)),
        }
    }

    /// Records the outcome of `id`. An operation that never completes has an unknown outcome.
    pub fn complete(&mut self, id: OpId, time: u64, outcome: Outcome) {
        let moment = self.moment(time);
        match self.slot(id) {
            Some(at) if self.records[at].completed.is_none() => {
                self.records[at].completed = Some((moment, outcome));
                self.order.push(Step::Completed(id));
            }
            Some(_) => self.anomaly(format!("Operation {} completed twice", id.0)),
            None => self.anomaly(format!("Operation {} completed but was never invoked", id.0)),
        }
    }

    /// Replaces the bare topic name of a send or topic creation with `label`, once its incarnation is known.
    pub fn relabel(&mut self, id: OpId, label: &str) {
        let at = self.slot(id);
        let topic = match at.map(|at| &mut self.records[at].op) {
            Some(Op::Send(send)) => &mut send.topic,
            Some(Op::CreateTopic { topic, .. }) => topic,
            Some(_) | None => {
                self.anomaly(format!(
                    "Operation {} cannot be relabelled as {label}: it is not a send or a topic creation",
                    id.0
                ));
                return;
            }
        };
        if name_of(label) == topic.as_str() {
            label.clone_into(topic);
        } else {
            let text = format!("Operation {} cannot be relabelled as {label}: its topic is {topic}", id.0);
            self.anomaly(text);
        }
    }

    /// Turns final reads into ordinary reads. Use this if the final read did not reach the end of every partition.
    #[must_use]
    pub fn without_end(mut self) -> Self {
        for record in &mut self.records {
            if let Op::Poll(poll) = &mut record.op {
                poll.is_final = false;
            }
        }
        self
    }

    /// Returns all operations in invocation order, indexed by [`OpId`].
    pub fn records(&self) -> &[Record] {
        &self.records
    }

    /// Returns the operation with this id.
    pub fn record(&self, id: OpId) -> Option<&Record> {
        self.records.get(self.slot(id)?)
    }

    /// Returns a description of each inconsistent event.
    pub(crate) fn anomalies(&self) -> &[Fact] {
        &self.anomalies
    }

    fn anomaly(&mut self, text: String) {
        self.anomalies.push(Fact::new(self.now, text));
    }

    fn slot(&self, id: OpId) -> Option<usize> {
        usize::try_from(id.0).ok().filter(|&at| at < self.records.len())
    }

    fn moment(&mut self, time: u64) -> Moment {
        if time < self.now {
            self.anomaly(format!("Time went back from {} to {time} microseconds", self.now));
        }
        self.now = self.now.max(time);
        Moment { seq: self.order.len() as u64, time }
    }
}
