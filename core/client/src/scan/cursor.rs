//! The position of a scan, in a form that fits into a URL.

use std::collections::BTreeMap;
use std::fmt;

use tidelog_protocol::collections::CollectTree;
use tidelog_protocol::id::TopicId;

/// The most partitions that one scan reads.
pub const PARTITIONS_MAX: i32 = 256;

/// A position between two records in each partition of one topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Cursor {
    pub(super) topic_id: TopicId,
    /// The offset that follows the position. A partition is missing if it has not been readable yet.
    pub(super) offsets: BTreeMap<i32, i64>,
}

impl Cursor {
    /// Parses the text that [`fmt::Display`] writes.
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split('_');
        let topic_id = TopicId(u128::from_str_radix(parts.next()?, 16).ok()?.to_be_bytes());
        let offsets = parts.by_ref().take(PARTITIONS_MAX as usize).map(|part| {
            let (partition, offset) = part.split_once('.')?;
            Some((partition.parse().ok()?, offset.parse().ok().filter(|offset| *offset >= 0)?))
        });
        let offsets = offsets.collect::<Option<Vec<_>>>()?.into_iter().collect_map();
        parts.next().is_none().then_some(Self { topic_id, offsets })
    }

    /// Returns the id of the topic.
    pub fn topic_id(&self) -> TopicId {
        self.topic_id
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.topic_id)?;
        self.offsets.iter().try_for_each(|(partition, offset)| write!(f, "_{partition}.{offset}"))
    }
}
