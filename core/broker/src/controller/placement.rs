//! Assigns the replicas of new partitions to brokers.
//!
//! Preferred leaders and replicas are spread evenly over the brokers, and the partitions led by one broker have their
//! followers on different brokers. Placement ignores disk usage and existing partitions.
//!
//! Every broker computes the placement when it applies a command, so the algorithm of a feature level must never
//! change. [`place`] serves the levels below 5, and ignores racks and fencing.

use super::members::BrokenLinks;
use crate::id::NodeId;
use crate::rng::mix;

/// A broker that may receive replicas.
#[derive(Clone, Copy, Debug)]
pub struct Candidate<'a> {
    /// The broker's id.
    pub id: NodeId,
    /// The broker's rack. Brokers without one count as one rack.
    pub rack: Option<&'a str>,
    /// Whether the controller considers the broker down.
    pub is_fenced: bool,
}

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

/// Returns the brokers of each partition, preferred leader first. The other arguments are those of [`place`].
///
/// Preferred leaders go round-robin over the unfenced brokers. Followers are chosen by these criteria, in order: an
/// unfenced broker, no broken link to the other replicas, a rack with the fewest replicas of the partition, and a
/// broker with the fewest of the new replicas. If the unfenced brokers suffice, share one rack and reach each other,
/// the result is that of [`place`], which spreads exactly evenly.
pub(super) fn place_across_racks(
    brokers: &[Candidate<'_>],
    broken_links: &BrokenLinks,
    partitions: u32,
    replication_factor: usize,
    seed: u64,
) -> Vec<Vec<NodeId>> {
    assert!((1..=brokers.len()).contains(&replication_factor), "each replica needs a broker of its own");
    let count = brokers.len();
    let all_fenced = brokers.iter().all(|broker| broker.is_fenced);
    let leaders: Vec<usize> = (0..count).filter(|at| all_fenced || !brokers[*at].is_fenced).collect();
    let nodes: Vec<NodeId> = leaders.iter().map(|at| brokers[*at].id).collect();
    let is_apart = |at: usize, others: &[NodeId]| broken_links.separates(brokers[at].id, others.iter().copied());
    let is_alike = |at: &usize| brokers[*at].rack == brokers[leaders[0]].rack && !is_apart(*at, &nodes);
    if replication_factor <= leaders.len() && leaders.iter().all(is_alike) {
        return place(&nodes, partitions, replication_factor, seed);
    }
    let start = (mix(seed) % leaders.len() as u64) as usize;
    let leader_of = |partition: usize| leaders[(start + partition) % leaders.len()];
    // A rack is identified by the position of its first broker.
    let rack_of = |broker: &Candidate<'_>| brokers.iter().take_while(|other| other.rack != broker.rack).count();
    let racks: Vec<usize> = brokers.iter().map(rack_of).collect();
    let mut load = vec![0_u32; count];
    (0..partitions as usize).for_each(|partition| load[leader_of(partition)] += 1);
    let place_partition = |partition: usize| {
        let leader = leader_of(partition);
        // Break ties by the distance from the leader, shifted in each round, so that a leader's followers vary.
        let first = leader + 1 + (partition / leaders.len()) % (count - 1).max(1);
        let (mut taken, mut in_rack) = (vec![false; count], vec![0_u32; count]);
        let mut replicas = Vec::with_capacity(replication_factor);
        let mut next = leader;
        loop {
            taken[next] = true;
            in_rack[racks[next]] += 1;
            replicas.push(brokers[next].id);
            if replicas.len() == replication_factor {
                return replicas;
            }
            let free = (first..first + count).map(|at| at % count).filter(|at| !taken[*at]);
            let cost = |at: &usize| (brokers[*at].is_fenced, is_apart(*at, &replicas), in_rack[racks[*at]], load[*at]);
            next = free.min_by_key(cost).expect("a broker is free");
            load[next] += 1;
        }
    };
    (0..partitions as usize).map(place_partition).collect()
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

    /// Returns one candidate for each rack number and fenced flag. Rack 0 means no rack.
    fn candidates(brokers: &[(usize, bool)]) -> Vec<Candidate<'static>> {
        let racks = [None, Some("a"), Some("b"), Some("c")];
        let candidate = |(node, (rack, fenced)): (u32, &(usize, bool))| Candidate {
            id: NodeId(node),
            rack: racks[*rack],
            is_fenced: *fenced,
        };
        (1..).zip(brokers).map(candidate).collect()
    }

    proptest! {
        #[test]
        fn replicas_prefer_unfenced_brokers_and_then_distinct_racks(
            brokers in prop::collection::vec((0usize..4, prop::bool::weighted(0.3)), 1..10),
            partitions in 1u32..40,
            factor in 1usize..6,
            seed: u64,
        ) {
            let (brokers, factor) = (candidates(&brokers), factor.min(brokers.len()));
            let unfenced: Vec<_> = brokers.iter().filter(|broker| !broker.is_fenced).collect();
            let racks: BTreeSet<_> = unfenced.iter().map(|broker| broker.rack).collect();
            for replicas in place_across_racks(&brokers, &BrokenLinks::default(), partitions, factor, seed) {
                prop_assert_eq!(replicas.iter().collect::<BTreeSet<_>>().len(), factor);
                let chosen: Vec<_> = replicas.iter().map(|node| brokers[node.0 as usize - 1]).collect();
                let live: Vec<_> = chosen.iter().take_while(|broker| !broker.is_fenced).collect();
                prop_assert_eq!(live.len(), factor.min(unfenced.len()));
                let used: BTreeSet<_> = live.iter().map(|broker| broker.rack).collect();
                prop_assert_eq!(used.len(), factor.min(racks.len()));
            }
        }

        #[test]
        fn equal_racks_get_an_even_share(racks in 1usize..4, size in 1usize..4, rounds in 1u32..9, factor in 1usize..4, seed: u64) {
            let brokers = candidates(&(0..racks * size).map(|at| (at / size, false)).collect::<Vec<_>>());
            let factor = factor.min(brokers.len());
            let partitions = rounds * brokers.len() as u32;
            let placed = place_across_racks(&brokers, &BrokenLinks::default(), partitions, factor, seed);
            for broker in &brokers {
                prop_assert_eq!(placed.iter().filter(|replicas| replicas[0] == broker.id).count(), rounds as usize);
                let held = placed.iter().filter(|replicas| replicas.contains(&broker.id)).count();
                prop_assert!(held.abs_diff(rounds as usize * factor) <= 2, "{} holds {}", broker.id, held);
            }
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
