//! The description of a table's topic, and the reasons why a topic cannot be used.

use std::fmt;

use bytes::Bytes;

/// The topic of a table, and the settings to create it with.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TopicSpec {
    /// The topic name.
    pub name: String,
    /// The setting in which the user has named the topic.
    pub setting: String,
    /// The number of partitions, or -1 for the broker's default.
    pub partitions: i32,
    /// The replication factor. `None` means 3, or the broker's default in a smaller cluster.
    pub replicas: Option<i16>,
    /// The topic configs, which must include `cleanup.policy=compact`.
    pub configs: Vec<(String, String)>,
    /// The name of a header that identifies the writer of a record, and the value that the caller's service gives it.
    pub writer_header: Option<(String, Bytes)>,
}

impl TopicSpec {
    /// Names the topic and its setting, for the start of a message.
    pub fn label(&self) -> String {
        format!("topic {} ({})", self.name, self.setting)
    }
}

/// Why a table has stopped. Its text continues a sentence that starts with the topic's [`label`](TopicSpec::label).
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TableError {
    /// The brokers reject the topic's name or settings, with this message.
    CannotCreate(String),
    /// The topic has this `cleanup.policy`, under which retention deletes records.
    NotCompacted(String),
    /// The reader's position is outside the log.
    Truncated,
    /// The topic has a new id.
    Recreated,
    /// The topic of a store has this many partitions.
    TooManyPartitions(usize),
    /// The caller has rejected the contents, for this reason.
    Contents(String),
}

impl fmt::Display for TableError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::CannotCreate(message) => write!(f, "cannot be created: {message}"),
            Self::NotCompacted(policy) => write!(f, "has cleanup.policy={policy}"),
            Self::Truncated => f.write_str("was truncated or created again"),
            Self::Recreated => f.write_str("was deleted and created again"),
            Self::TooManyPartitions(count) => write!(f, "has {count} partitions, but must have exactly one"),
            Self::Contents(why) => f.write_str(why),
        }
    }
}

impl std::error::Error for TableError {}
