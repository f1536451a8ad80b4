//! What partitions of the brokers' own topics hold beside their records: today the consumer groups of `__consumer_offsets`.
//!
//! The **fold** is the truth: it is in every replica, in its checkpoints, and changes only when an entry is applied. The records that are
//! appended at the same time are its export, in the formats that Apache Kafka writes, for those who read the topic.

pub(crate) mod groups;

use std::collections::BTreeMap;

use crate::controller::command::TopicKind;
use groups::table::Groups;

/// The consumer groups that a broker coordinates, and what it did for them in this life.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ConsumerGroups {
    /// How many are in each state, by Kafka's names.
    pub states: BTreeMap<&'static str, u64>,
    /// The members of all.
    pub members: u64,
    /// Generations that began.
    pub rebalances: u64,
    /// Positions that were committed.
    pub commits: u64,
    /// Positions that were removed because nobody came for them, or their topic was gone.
    pub expired: u64,
}

/// What a partition coordinates: its topic's kind says what, from the beginning.
#[derive(Debug)]
pub(crate) enum Coordinator {
    Groups(Groups),
}

/// The topic whose partitions coordinate, by what they are for.
pub(crate) fn topic(kind: TopicKind) -> Option<&'static str> {
    match kind {
        TopicKind::Records => None,
        TopicKind::Offsets => Some("__consumer_offsets"),
    }
}

/// Which of so many partitions coordinates what has this key: Java's `String.hashCode`, over UTF-16, without its sign.
pub(crate) fn partition_of(key: &str, partitions: usize) -> usize {
    let hash = key.encode_utf16().fold(0_i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(unit.into()));
    // Java's `Math.abs` of the least number is that number; Kafka takes zero.
    let hash = if hash == i32::MIN { 0 } else { hash.unsigned_abs() };
    hash as usize % partitions.max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What `Utils.abs(group.hashCode()) % 50` gives in Java.
    #[test]
    fn groups_are_where_kafka_has_them() {
        // "polygenelubricants" has the least hash there is; the musical clef is two units.
        for (group, partition) in [("", 0), ("a", 47), ("console-consumer", 40), ("polygenelubricants", 0), ("𝄞", 44)]
        {
            assert_eq!(partition_of(group, 50), partition, "{group}");
        }
    }
}
