//! The replicated state of internal topics. These are `__consumer_offsets` and `__transaction_state`.
//!
//! The in-memory state is the source of truth. Every replica holds it, includes it in checkpoints, and changes it only
//! when applying an entry. The records appended to the topic are an export in Apache Kafka's formats, for clients that
//! read the topic.

pub(crate) mod groups;
pub(crate) mod sequence;
pub(crate) mod transactions;

use std::collections::BTreeMap;

use crate::controller::command::TopicKind;
use groups::table::Groups;
use transactions::table::Transactions;

/// Statistics on the consumer groups that a broker coordinates. The counters start at zero when the broker starts.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ConsumerGroups {
    /// The number of groups in each state, keyed by Kafka's state name.
    pub states: BTreeMap<&'static str, u64>,
    /// The total number of members.
    pub members: u64,
    /// The number of generations started.
    pub rebalances: u64,
    /// The number of partition offsets committed.
    pub commits: u64,
    /// The number of committed offsets removed because their retention expired or their topic was deleted.
    pub expired: u64,
}

/// Statistics on the transactions that a broker coordinates. The counters start at zero when the broker starts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct TransactionMetrics {
    /// The number of transactional ids.
    pub ids: u64,
    /// The number of transactions that have begun and are not complete.
    pub open: u64,
    /// The age of the oldest of them in milliseconds, or zero if there is none.
    pub oldest_age_ms: u64,
    /// The number of transactions that were committed.
    pub commits: u64,
    /// The number of transactions that were aborted for any reason.
    pub aborts: u64,
    /// The number of those that were aborted because they timed out.
    pub timeouts: u64,
}

/// The replicated state of a partition of an internal topic. The topic's kind fixes the variant at creation.
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum Coordinator {
    Groups(Groups),
    Transactions(Transactions),
}

impl Coordinator {
    /// The empty state for a topic of this kind, or `None` for ordinary topics.
    pub(crate) fn new(kind: TopicKind) -> Option<Self> {
        match kind {
            TopicKind::Records => None,
            TopicKind::Offsets => Some(Self::Groups(Groups::default())),
            TopicKind::Transactions => Some(Self::Transactions(Transactions::default())),
        }
    }
}

/// The name of the internal topic of this kind, or `None` for ordinary topics.
pub(crate) fn topic(kind: TopicKind) -> Option<&'static str> {
    match kind {
        TopicKind::Records => None,
        TopicKind::Offsets => Some("__consumer_offsets"),
        TopicKind::Transactions => Some("__transaction_state"),
    }
}

/// Maps a coordinator key to a partition as Kafka does: the absolute value of Java's `String.hashCode` (over UTF-16),
/// modulo the partition count.
pub(crate) fn partition_of(key: &str, partitions: usize) -> usize {
    let hash = key.encode_utf16().fold(0_i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(unit.into()));
    // Java's `Math.abs(Integer.MIN_VALUE)` is negative, so Kafka uses zero.
    let hash = if hash == i32::MIN { 0 } else { hash.unsigned_abs() };
    hash as usize % partitions.max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected values are Java's `Utils.abs(group.hashCode()) % 50`.
    #[test]
    fn groups_map_to_the_same_partitions_as_in_kafka() {
        // "polygenelubricants" hashes to `Integer.MIN_VALUE`. The musical clef is two UTF-16 code units.
        for (group, partition) in [("", 0), ("a", 47), ("console-consumer", 40), ("polygenelubricants", 0), ("𝄞", 44)]
        {
            assert_eq!(partition_of(group, 50), partition, "{group}");
        }
    }
}
