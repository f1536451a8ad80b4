//! Assigns the replicas of new partitions to brokers.
//!
//! Preferred leaders and replicas are spread evenly over the brokers, and the partitions led by one broker have their
//! followers on different brokers. Placement ignores racks, disk usage and existing partitions.

use crate::id::NodeId;
use crate::rng::mix;

/// Returns the brokers of each partition, preferred leader first.
///
/// `seed` selects the first broker of the round-robin, so that small topics do not all start on the same one.
///
/// # Panics
/// If `replication_factor` is 0 or exceeds the number of brokers.
pub fn place(brokers: &[NodeId], partitions: u32, replication_factor: usize, seed: u64) -> Vec<Vec<NodeId>> {
    assert!(replication_factor >= 1, "a partition has a replica");
    assert!(replication_factor <= brokers.len(), "a broker holds at most one replica of a partition");
    let count = brokers.len() as u64;
    let start = mix(seed) % count;
    (0..u64::from(partitions))
        .map(|partition| {
            let leader = (start + partition) % count;
            // Each round over the brokers shifts the followers by one more position from their leader.
            let round = partition / count;
            (0..replication_factor as u64)
                .map(|replica| {
                    let distance = if replica == 0 { 0 } else { 1 + (round + replica - 1) % (count - 1) };
                    brokers[((leader + distance) % count) as usize]
                })
                .collect()
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use proptest::prelude::*;

    use super::*;

    fn nodes(count: u32) -> Vec<NodeId> {
        (1..=count).map(NodeId).collect()
    }

    proptest! {
        #[test]
        fn replicas_are_distinct_and_spread(count in 1u32..12, partitions in 1u32..200, factor in 1usize..6, seed: u64) {
            let factor = factor.min(count as usize);
            let placed = place(&nodes(count), partitions, factor, seed);
            prop_assert_eq!(placed.len(), partitions as usize);
            let mut leads: BTreeMap<NodeId, u32> = BTreeMap::new();
            let mut holds: BTreeMap<NodeId, u32> = BTreeMap::new();
            for replicas in &placed {
                prop_assert_eq!(replicas.len(), factor);
                prop_assert_eq!(replicas.iter().collect::<BTreeSet<_>>().len(), factor);
                *leads.entry(replicas[0]).or_default() += 1;
                for node in replicas {
                    *holds.entry(*node).or_default() += 1;
                }
            }
            let at_most = |held: &BTreeMap<NodeId, u32>, most: u32| held.values().all(|n| *n <= most);
            prop_assert!(at_most(&leads, partitions.div_ceil(count)));
            // A full round puts each replica position on every broker once, so only the last round can be uneven.
            prop_assert!(at_most(&holds, (partitions.div_ceil(count)) * factor as u32));
        }
    }

    #[test]
    fn followers_of_one_leader_differ_between_rounds() {
        let placed = place(&nodes(4), 12, 2, 7);
        let leader = placed[0][0];
        let followers: BTreeSet<NodeId> = placed.iter().filter(|r| r[0] == leader).map(|r| r[1]).collect();
        assert_eq!(followers.len(), 3);
    }

    #[test]
    fn topics_of_one_partition_begin_at_different_brokers() {
        let leaders: BTreeSet<NodeId> = (1..40).map(|index| place(&nodes(3), 1, 1, index)[0][0]).collect();
        assert_eq!(leaders.len(), 3);
    }
}
