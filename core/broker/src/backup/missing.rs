//! What a new backup lacks because the cluster could not provide it.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

use crate::controller::image::Image;
use crate::id::{Offset, RaftGroupId};

/// A partition, or a segment of one, that could not be copied.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Missing {
    /// The partition's Raft group.
    pub group: RaftGroupId,
    /// The name of its topic.
    pub topic: String,
    /// Its number in the topic.
    pub partition: i32,
    /// The offsets of the segment, or `None` for the whole partition.
    pub offsets: Option<Range<Offset>>,
    /// Why it could not be copied.
    pub reason: String,
}

/// Identifies a [`Missing`] from one cut to the next, in which a segment may have grown.
pub(super) type MissingKey = (RaftGroupId, Option<Offset>);

pub(super) type AllMissing = BTreeMap<MissingKey, Missing>;

impl Missing {
    /// Returns `None` for the controller, without which there is no backup.
    pub(super) fn new(image: &Image, group: RaftGroupId, offsets: Option<Range<Offset>>, reason: &str) -> Option<Self> {
        let (topic, partition, _) = image.partition_of(group)?;
        Some(Self { group, topic: topic.name.clone(), partition, offsets, reason: reason.to_owned() })
    }

    pub(super) fn key(&self) -> MissingKey {
        (self.group, self.offsets.as_ref().map(|offsets| offsets.start))
    }

    /// Returns what a partition of an internal topic holds, which its name does not tell an operator.
    fn content(&self) -> &'static str {
        match self.topic.as_str() {
            "__consumer_offsets" => ", with the committed offsets of some groups",
            "__transaction_state" => ", with the outcome of some transactions",
            "__share_group_state" => ", with the progress of some share groups",
            "_schemas" => ", with the schemas that records refer to",
            _ => "",
        }
    }
}

impl fmt::Display for Missing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(offsets) = &self.offsets {
            write!(f, "offsets {} to {} of ", offsets.start.0, offsets.end.0.saturating_sub(1))?;
        }
        write!(f, "{}-{}{} ({})", self.topic, self.partition, self.content(), self.reason)
    }
}

/// Names all that is missing.
pub(super) fn list(missing: &AllMissing) -> String {
    let names: Vec<String> = missing.values().map(Missing::to_string).collect();
    names.join("; ")
}
