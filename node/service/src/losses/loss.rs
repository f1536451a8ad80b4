//! The kinds of loss, and their descriptions.

use std::fmt;

use crate::state_topics::Owner;

/// Something that a change loses. It displays as a clause without a capital letter or a period.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Loss {
    /// A service, running or not, keeps its state in the topic.
    State { topic: String, owner: Owner },
    /// A connector or a query reads or writes the topic. `user` names it, as in "connector a".
    Use { topic: String, user: String },
    /// New configs delete records that the topic has now. `cause` is the config, as in `retention.ms=1000`.
    Records { topic: String, cause: String },
    /// The configs that decide about this could not be read.
    Unknown { why: String },
}

impl Loss {
    /// Returns the topic that it concerns.
    pub fn topic(&self) -> Option<&str> {
        match self {
            Self::State { topic, .. } | Self::Use { topic, .. } | Self::Records { topic, .. } => Some(topic),
            Self::Unknown { .. } => None,
        }
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::State { topic, owner } => write!(f, "topic {topic} holds the state of {owner}: {}", owner.loss()),
            Self::Use { topic, user } => write!(f, "{user} uses topic {topic}"),
            Self::Records { topic, cause } => write!(f, "{cause} can delete records of topic {topic} at once"),
            Self::Unknown { why } => write!(f, "records may be deleted, but the configs could not be read: {why}"),
        }
    }
}
