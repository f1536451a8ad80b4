//! What a backup or a restored cluster lacks.

use std::fmt;
use std::ops::Range;

use super::extents::NOT_COPIED;
use crate::controller::command::TopicKind;
use crate::controller::image::Image;
use crate::id::{Offset, RaftGroupId};

/// Something that a partition lacks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Loss {
    /// The partition's Raft group.
    pub group: RaftGroupId,
    /// Its topic.
    pub topic: String,
    /// Its index in the topic.
    pub partition: i32,
    /// The offsets. They are empty if the backup does not know them.
    pub offsets: Range<Offset>,
    /// The kind and the cause of the loss.
    pub kind: LossKind,
    topic_kind: TopicKind,
}

/// The extent and the cause of a [`Loss`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LossKind {
    /// The whole partition, because the operator has excluded its topic. Only this kind needs no consent.
    Excluded,
    /// The whole partition, because it could not be backed up.
    Omitted,
    /// The whole partition, because its state blob has this problem.
    State(String),
    /// The records at the offsets, because of this problem.
    Records(String),
    /// A transaction within the offsets, which is aborted because its coordinator is lost.
    Transaction,
}

impl Loss {
    /// `group` must be a partition of `image`.
    pub(super) fn new(image: &Image, group: RaftGroupId, offsets: Range<Offset>, kind: LossKind) -> Self {
        let (topic, partition, _) = image.partition_of(group).expect("a restore fails without the controller's state");
        Self { group, topic: topic.name.clone(), partition, offsets, kind, topic_kind: topic.kind }
    }

    /// Returns the cause.
    pub fn cause(&self) -> &str {
        match &self.kind {
            LossKind::Excluded => "its topic is excluded",
            LossKind::Omitted => NOT_COPIED,
            LossKind::State(problem) | LossKind::Records(problem) => problem,
            LossKind::Transaction => "it is aborted, because the state of its coordinator is lost",
        }
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = format!("{}-{}", self.topic, self.partition);
        let first = self.offsets.start;
        let offsets = format!("offsets {first} to {}", self.offsets.end.0.saturating_sub(1));
        match (&self.kind, self.topic_kind) {
            (LossKind::Records(_), _) => write!(f, "{offsets} of {name}"),
            (LossKind::Transaction, _) => write!(f, "the open transaction from offset {first} of {name}"),
            (_, TopicKind::Offsets) => write!(f, "all of {name}, with its consumer groups and their offsets"),
            (_, TopicKind::Transactions) => write!(f, "all of {name}, with its transactional ids"),
            (_, TopicKind::Records) if self.offsets.is_empty() => write!(f, "all of {name}"),
            (_, TopicKind::Records) => write!(f, "all of {name}, with {offsets}"),
        }?;
        write!(f, ": {}", self.cause())
    }
}
