//! The structured part of a violation: what it is about, what the checker expected, and which events it compared.
//!
//! A failure report uses these details to select the events that explain a violation.

use std::fmt;

use tidelog_protocol::id::{ConnId, FileId, Index, NodeId, RaftGroupId, RequestId, Term};

/// Something that a violation or an event is about.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[non_exhaustive]
pub enum Subject {
    /// A broker.
    Broker(NodeId),
    /// A client, by its process id in the history.
    Client(u64),
    /// A request that a broker received.
    Request(NodeId, ConnId, RequestId),
    /// A topic.
    Topic(String),
    /// A partition, by its topic's name and its index.
    Partition(String, i32),
    /// The Raft group of a partition or of the metadata log.
    RaftGroup(RaftGroupId),
    /// A Raft term of the partition or Raft group that precedes it in the list of subjects.
    Term(Term),
    /// A log entry of the partition or Raft group that precedes it in the list of subjects.
    Entry(Index),
    /// An offset in the partition or Raft group that precedes it in the list of subjects.
    Offset(i64),
    /// A file on a broker's disk.
    File(FileId),
    /// A producer id.
    Producer(i64),
    /// A transactional id.
    TransactionalId(String),
    /// A consumer group.
    ConsumerGroup(String),
    /// A member id of a consumer group, or of a group of Connect workers.
    Member(String),
    /// The Connect workers.
    Connect,
    /// A connector.
    Connector(String),
    /// A subject of the schema registry.
    Schemas(String),
}

/// A part of a replica's state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum ReplicaField {
    /// Whether the replica leads or follows.
    Role,
    /// The current term.
    Term,
    /// The vote in the current term.
    Vote,
    /// The index of the last log entry.
    LogEnd,
    /// The index of the last durable entry.
    Durable,
    /// The commit index.
    Commit,
    /// The log start offset.
    LogStart,
    /// The high watermark.
    HighWatermark,
}

/// An event that a checker compared with others.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Fact {
    /// The time of the event, in microseconds.
    pub at: u64,
    /// The broker or client at which it happened, if the checker knows.
    pub actor: Option<Subject>,
    /// A sentence in the present tense, such as "Broker 1 syncs its vote for replica 1 in term 1".
    pub text: String,
}

impl Fact {
    /// Creates a fact without a known actor.
    pub fn new(at: u64, text: impl Into<String>) -> Self {
        Self { at, actor: None, text: text.into() }
    }

    /// Creates a fact about a broker. `action` completes the sentence "Broker 1 ...".
    pub fn broker(at: u64, node: NodeId, action: impl fmt::Display) -> Self {
        Self::new(at, format!("Broker {node} {action}")).by(Subject::Broker(node))
    }

    /// Sets the broker or client at which the event happened.
    #[must_use]
    pub fn by(self, actor: impl Into<Option<Subject>>) -> Self {
        Self { actor: actor.into(), ..self }
    }
}

/// Formats the fact as a line of evidence.
impl fmt::Display for Fact {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:06}s {}", self.at / 1_000_000, self.at % 1_000_000, self.text)
    }
}

/// The time and actor of an event. A checker keeps stamps, and turns them into [`Fact`]s only if it finds a violation.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Stamp {
    pub(crate) at: u64,
    actor: Option<Actor>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Actor {
    Broker(NodeId),
    Client(u64),
}

impl Stamp {
    /// An event on a broker at the time `at`, in microseconds.
    pub fn broker(at: u64, node: NodeId) -> Self {
        Self { at, actor: Some(Actor::Broker(node)) }
    }

    /// An event on a client at the time `at`, in microseconds.
    pub fn client(at: u64, process: u64) -> Self {
        Self { at, actor: Some(Actor::Client(process)) }
    }

    /// Describes the event.
    pub fn fact(self, text: impl Into<String>) -> Fact {
        Fact::new(self.at, text).by(self.actor.map(|actor| match actor {
            Actor::Broker(node) => Subject::Broker(node),
            Actor::Client(process) => Subject::Client(process),
        }))
    }
}

/// An event without a known actor, at a time in microseconds.
impl From<u64> for Stamp {
    fn from(at: u64) -> Self {
        Self { at, actor: None }
    }
}

/// The structured description of a violation.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
#[non_exhaustive]
pub struct Details {
    /// The subjects of the violation. The first broker is the one that violated the property.
    pub subjects: Vec<Subject>,
    /// The result that the property requires, with values.
    pub expected: String,
    /// The actual result, with values.
    pub observed: String,
    /// The events that the checker compared, oldest first. The last one completes the violation.
    pub facts: Vec<Fact>,
    /// The part of the first broker's replica that is wrong, if any.
    pub field: Option<ReplicaField>,
}

impl Details {
    /// Creates details without subjects or facts.
    pub fn new(expected: impl Into<String>, observed: impl Into<String>) -> Self {
        Self { expected: expected.into(), observed: observed.into(), ..Self::default() }
    }

    /// Appends subjects.
    #[must_use]
    pub fn about(mut self, subjects: impl IntoIterator<Item = Subject>) -> Self {
        self.subjects.extend(subjects);
        self
    }

    /// Adds a fact after all facts that are not later, unless it is there already.
    #[must_use]
    pub fn fact(mut self, fact: Fact) -> Self {
        if !self.facts.contains(&fact) {
            self.facts.insert(self.facts.partition_point(|other| other.at <= fact.at), fact);
        }
        self
    }

    /// Adds each of `facts`, as [`Details::fact`] does.
    #[must_use]
    pub fn facts(self, facts: impl IntoIterator<Item = Fact>) -> Self {
        facts.into_iter().fold(self, Self::fact)
    }

    /// Sets the part of the replica's state that is wrong.
    #[must_use]
    pub fn field(self, field: ReplicaField) -> Self {
        Self { field: Some(field), ..self }
    }
}

/// Lists items for a reader: "1, 2, 3", or "none".
pub(crate) fn list<T: fmt::Display>(items: impl IntoIterator<Item = T>) -> String {
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    if items.is_empty() { "none".to_owned() } else { items.join(", ") }
}
