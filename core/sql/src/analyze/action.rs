//! The actions that the host must take for a statement.

use bytes::Bytes;
use tidelog_schemas::client::Submission;

use crate::catalog::Edit;
use crate::error::{Result, SqlError};
use crate::plan::Plan;
use crate::syntax::Command;

/// The result of [`analyze`](super::analyze).
#[derive(Clone, Debug)]
pub struct Analysis {
    /// The action that the host must take.
    pub action: Action,
    /// Sentences for the user.
    pub warnings: Vec<String>,
}

/// The kinds of work.
#[derive(Clone, Debug)]
pub enum Action {
    /// Change the catalog.
    Change(Change),
    /// Produce a record.
    Insert(NewRecord),
    /// Run a push or pull query.
    Query(Box<Plan>),
    /// Show a plan, and the id of its query if that exists.
    Explain(Box<Plan>, Option<String>),
    /// Pass the statement to [`Session::apply`](crate::Session::apply).
    Session,
    /// Run a command.
    Command(Command),
}

/// A change to the catalog. The host performs the parts in the order of the fields, and writes all edits at once,
/// unless the catalog has changed since the analysis. A statement without effect has no edits.
#[derive(Clone, Debug, Default)]
pub struct Change {
    /// A topic that must exist.
    pub topic: Option<TopicSpec>,
    /// The schemas to register.
    pub schemas: Vec<Submission>,
    /// The edits.
    pub edits: Vec<Edit>,
    /// A topic to delete.
    pub deleted_topic: Option<String>,
    /// The subjects to delete with it.
    pub deleted_subjects: Vec<String>,
    /// The message to report once the change is complete.
    pub message: String,
    /// The query that is created or replaced.
    pub query_id: Option<String>,
}

impl Change {
    pub(super) fn new(message: impl Into<String>, edits: Vec<Edit>) -> Self {
        Self { message: message.into(), edits, ..Self::default() }
    }
}

/// The topic of a stream or table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TopicSpec {
    /// The name.
    pub name: String,
    /// The number of partitions.
    pub partitions: Partitions,
    /// Takes the place of the number that [`Partitions::Like`] gives.
    pub(super) default_partitions: Option<i32>,
    /// The replication factor, if it is not the broker's default.
    pub replicas: Option<i16>,
    /// The configs with which it is created.
    pub configs: Vec<(&'static str, String)>,
}

/// The number of partitions of a topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Partitions {
    /// Any number, and the topic is not created.
    Existing,
    /// `PARTITIONS`.
    Exactly(i32),
    /// Any number, and the topic is created with as many as this topic has.
    Like(String),
}

impl TopicSpec {
    /// Returns the number of partitions to create the topic with, or `None` if it exists. `partitions` returns that
    /// number for this topic and for that of [`Partitions::Like`], if they exist.
    pub fn partitions_to_create(&self, partitions: impl Fn(&str) -> Option<i32>) -> Result<Option<i32>> {
        let missing = |topic: &str| SqlError::new(format!("The topic {topic} does not exist"));
        match (&self.partitions, partitions(&self.name)) {
            (Partitions::Exactly(wanted), Some(found)) if *wanted != found => {
                let message = format!("The topic {} has {found} partitions, and not {wanted}", self.name);
                Err(SqlError::new(message).hint("Remove PARTITIONS, or choose another KAFKA_TOPIC."))
            }
            (_, Some(_)) => Ok(None),
            (Partitions::Exactly(wanted), None) => Ok(Some(*wanted)),
            (Partitions::Like(_), None) if self.default_partitions.is_some() => Ok(self.default_partitions),
            (Partitions::Like(other), None) => {
                partitions(other).map(Some).ok_or_else(|| missing(other).hint("Create it first."))
            }
            (Partitions::Existing, None) => {
                Err(missing(&self.name).hint("Check the name, or add PARTITIONS to the WITH clause to create it."))
            }
        }
    }
}

/// The record of an `INSERT VALUES`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NewRecord {
    /// The topic.
    pub topic: String,
    /// The key.
    pub key: Option<Bytes>,
    /// The value.
    pub value: Option<Bytes>,
    /// Milliseconds since 1970.
    pub timestamp: i64,
}
