//! Partition assignors, and the encoding of Kafka's `ConsumerProtocolSubscription` and `ConsumerProtocolAssignment`.
//!
//! Each partition of a subscribed topic is assigned to exactly one of its subscribers. The exception is
//! [`Assignor::CooperativeSticky`], which leaves a moving partition unassigned until its previous owner has revoked it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::api::Assignor;
use super::producer::TopicPartition;
use tidelog_protocol::collections::{CollectTree, group_by_key};
use tidelog_protocol::id::TopicId;
use tidelog_protocol::kafka::wire::{Reader, Writer};
use tidelog_protocol::mutants::{Mutant, Mutants};

/// The metadata that a consumer sends to the group leader in JoinGroup.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Subscription {
    /// The subscribed topics.
    pub topics: Vec<String>,
    /// The partitions that the consumer currently owns.
    pub owned: BTreeSet<(String, i32)>,
    /// The generation in which it was assigned those partitions, or -1.
    pub generation: i32,
}

/// The first subscription version with a generation field.
const VERSION_WITH_GENERATION: i16 = 2;
const VERSION_WITH_OWNED: i16 = 1;

fn put_partitions(w: &mut Writer, tps: &BTreeSet<TopicPartition>) {
    let topics = group_by_key(tps.iter().map(|(topic, partition)| (topic, *partition)));
    w.put(&i32::try_from(topics.len()).expect("the topic count fits an i32"));
    for (topic, partitions) in topics {
        w.put(topic);
        w.put(&partitions);
    }
}

fn get_partitions(r: &mut Reader) -> Option<BTreeSet<TopicPartition>> {
    let count: i32 = r.get().ok()?;
    let mut tps = BTreeSet::new();
    for _ in 0..count {
        let topic: String = r.get().ok()?;
        let partitions: Vec<i32> = r.get().ok()?;
        tps.extend(partitions.into_iter().map(|partition| (topic.clone(), partition)));
    }
    Some(tps)
}

impl Subscription {
    pub(super) fn encode(&self) -> Bytes {
        let mut w = Writer::new(0, false);
        w.put(&VERSION_WITH_GENERATION);
        w.put(&self.topics);
        // No user data.
        w.put(&-1_i32);
        put_partitions(&mut w, &self.owned);
        w.put(&self.generation);
        w.into_bytes()
    }

    /// Decodes a member's metadata. Malformed bytes yield an empty subscription.
    pub fn decode(bytes: &Bytes) -> Self {
        let mut r = Reader::new(bytes.clone(), 0, false);
        let mut read = || {
            let version: i16 = r.get().ok()?;
            let topics = r.get().ok()?;
            let mut read = Self { topics, generation: -1, ..Self::default() };
            if version >= VERSION_WITH_OWNED {
                let _data: Option<Bytes> = nullable(&mut r)?;
                read.owned = get_partitions(&mut r)?;
            }
            if version >= VERSION_WITH_GENERATION {
                read.generation = r.get().ok()?;
            }
            Some(read)
        };
        read().unwrap_or_default()
    }
}

fn nullable(r: &mut Reader) -> Option<Option<Bytes>> {
    let length: i32 = r.get().ok()?;
    match usize::try_from(length) {
        Err(_) => Some(None),
        Ok(length) => r.slice(length).ok().map(Some),
    }
}

/// The id and partition count of each topic at the time of an assignment.
pub(super) type TopicLayouts = BTreeMap<String, (TopicId, i32)>;

/// Encodes a member's assignment.
///
/// The leader appends `layouts` to its own assignment. A static leader that restarts gets that assignment back without
/// a rebalance, and needs them to detect topic changes. They follow the last field, where other readers ignore them,
/// because a coordinator does not upgrade a group to the protocol of KIP-848 if an assignment has user data.
pub(super) fn encode_assignment(tps: &BTreeSet<TopicPartition>, layouts: Option<&TopicLayouts>) -> Bytes {
    let mut w = Writer::new(0, false);
    w.put(&0_i16);
    put_partitions(&mut w, tps);
    // No user data.
    w.put(&-1_i32);
    for (topic, (id, count)) in layouts.into_iter().flatten() {
        w.put(topic);
        w.put(id);
        w.put(count);
    }
    w.into_bytes()
}

/// Decodes the topic layouts from a leader's assignment, if it has any.
pub(super) fn decode_layouts(bytes: &Bytes) -> Option<TopicLayouts> {
    let mut r = Reader::new(bytes.clone(), 0, false);
    let _version: i16 = r.get().ok()?;
    get_partitions(&mut r)?;
    // Release 0.2.0 wrote the layouts as user data.
    if let Some(user_data) = nullable(&mut r)? {
        r = Reader::new(user_data, 0, false);
    }
    let mut layouts = TopicLayouts::new();
    while let Ok(topic) = r.get::<String>() {
        layouts.insert(topic, (r.get().ok()?, r.get().ok()?));
    }
    (!layouts.is_empty()).then_some(layouts)
}

/// Decodes the partitions of an assignment. Empty or malformed bytes yield an empty set.
pub fn decode_assignment(bytes: &Bytes) -> BTreeSet<(String, i32)> {
    let mut r = Reader::new(bytes.clone(), 0, false);
    let version: Option<i16> = r.get().ok();
    version.and_then(|_| get_partitions(&mut r)).unwrap_or_default()
}

/// Assigns partitions to members, keyed by member id. `counts` holds the partition count of each topic.
pub(super) fn assign(
    assignor: Assignor,
    members: &BTreeMap<String, Subscription>,
    counts: &BTreeMap<String, i32>,
    mutants: Mutants,
) -> BTreeMap<String, BTreeSet<TopicPartition>> {
    let mut assignments: BTreeMap<String, BTreeSet<TopicPartition>> =
        members.keys().map(|id| (id.clone(), BTreeSet::new())).collect_map();
    let mut give = |id: &String, tp: TopicPartition| {
        assignments.get_mut(id).expect("every member has an assignment").insert(tp);
    };
    match assignor {
        Assignor::Range => {
            for (topic, count) in counts {
                let subscribers = members.iter().filter(|(_, member)| member.topics.contains(topic));
                let subscribers: Vec<&String> = subscribers.map(|(id, _)| id).collect();
                let (each, more) = (*count / subscribers.len().max(1) as i32, *count % subscribers.len().max(1) as i32);
                for (nth, id) in (0..).zip(subscribers) {
                    // The first `more` members get one extra partition.
                    let from = nth * each + nth.min(more);
                    let to = from + each + i32::from(nth < more);
                    (from..to).for_each(|partition| give(id, (topic.clone(), partition)));
                }
            }
        }
        Assignor::RoundRobin => {
            let mut turn = 0;
            let ids: Vec<&String> = members.keys().collect();
            for (topic, partition) in all_partitions(counts) {
                if let Some(ahead) =
                    (0..ids.len()).find(|it| members[ids[(turn + it) % ids.len()]].topics.contains(&topic))
                {
                    turn = (turn + ahead) % ids.len();
                    give(ids[turn], (topic, partition));
                    turn = (turn + 1) % ids.len();
                }
            }
        }
        Assignor::CooperativeSticky => return assign_sticky(members, counts, mutants),
    }
    assignments
}

fn all_partitions(counts: &BTreeMap<String, i32>) -> impl Iterator<Item = TopicPartition> + '_ {
    counts.iter().flat_map(|(topic, count)| (0..*count).map(move |partition| (topic.clone(), partition)))
}

/// Leaves partitions with their current owners as far as balance allows.
fn assign_sticky(
    members: &BTreeMap<String, Subscription>,
    counts: &BTreeMap<String, i32>,
    mutants: Mutants,
) -> BTreeMap<String, BTreeSet<TopicPartition>> {
    let subscribes = |id: &String, tp: &TopicPartition| members[id].topics.contains(&tp.0);
    // A member that missed a rebalance may claim a partition that has been reassigned. The latest generation wins.
    let mut owners: BTreeMap<TopicPartition, (i32, Option<&String>)> = BTreeMap::new();
    for (id, member) in members {
        for tp in &member.owned {
            let owner = owners.entry(tp.clone()).or_insert((i32::MIN, None));
            if member.generation > owner.0 {
                *owner = (member.generation, Some(id));
            } else if member.generation == owner.0 {
                owner.1 = None;
            }
        }
    }
    let owner = |tp: &TopicPartition| owners.get(tp).and_then(|owner| owner.1).filter(|id| subscribes(id, tp));
    let mut assignments: BTreeMap<&String, BTreeSet<TopicPartition>> =
        members.keys().map(|id| (id, BTreeSet::new())).collect_map();
    let (kept, free): (Vec<TopicPartition>, Vec<TopicPartition>) =
        all_partitions(counts).partition(|tp| owner(tp).is_some());
    for tp in kept {
        let id = owner(&tp).expect("kept partitions have an owner");
        assignments.get_mut(id).expect("every member has an assignment").insert(tp);
    }
    for tp in free {
        let least =
            assignments.iter().filter(|(id, _)| subscribes(id, &tp)).min_by_key(|(_, assignment)| assignment.len());
        if let Some(id) = least.map(|(id, _)| *id) {
            assignments.get_mut(id).expect("every member has an assignment").insert(tp);
        }
    }
    while let Some((from, to, tp)) = find_move(&assignments, subscribes) {
        assignments.get_mut(from).expect("every member has an assignment").remove(&tp);
        assignments.get_mut(to).expect("every member has an assignment").insert(tp);
    }
    for (id, assignment) in &mut assignments {
        if mutants.planted(Mutant::StaleOwner) {
            break;
        }
        assignment.retain(|tp| owner(tp).is_none_or(|owner| owner == *id));
    }
    assignments.into_iter().map(|(id, assignment)| (id.clone(), assignment)).collect_map()
}

/// Finds a partition that can move to a subscriber with at least two partitions fewer than its owner.
fn find_move<'a>(
    assignments: &BTreeMap<&'a String, BTreeSet<TopicPartition>>,
    subscribes: impl Fn(&String, &TopicPartition) -> bool,
) -> Option<(&'a String, &'a String, TopicPartition)> {
    assignments.iter().find_map(|(from, assignment)| {
        assignments.iter().filter(|(_, other)| other.len() + 1 < assignment.len()).find_map(|(to, _)| {
            let tp = assignment.iter().rev().find(|tp| subscribes(to, tp))?;
            Some((*from, *to, tp.clone()))
        })
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn range_assignor_matches_kafka() {
        let topics = vec!["t".to_owned()];
        let member = Subscription { topics, ..Subscription::default() };
        let members = ["a", "b", "c"].map(|id| (id.to_owned(), member.clone())).into();
        let assignments = assign(Assignor::Range, &members, &[("t".to_owned(), 7)].into(), Mutants::NONE);
        let of = |id: &str| assignments[id].iter().map(|(_, partition)| *partition).collect::<Vec<_>>();
        assert_eq!([of("a"), of("b"), of("c")], [vec![0, 1, 2], vec![3, 4], vec![5, 6]]);
    }

    proptest! {
        /// While members join, leave and miss generations, no partition is assigned twice, and all are eventually
        /// assigned.
        #[test]
        fn every_partition_has_one_owner(
            counts in proptest::collection::btree_map("[a-c]", 0..9_i32, 1..4),
            rounds in proptest::collection::vec(proptest::collection::btree_map("[m-r]", proptest::collection::btree_set("[a-c]", 1..4), 1..6), 1..4),
            which in 0_u8..3,
        ) {
            let assignor = [Assignor::Range, Assignor::RoundRobin, Assignor::CooperativeSticky][usize::from(which)];
            let mut owned: BTreeMap<String, (BTreeSet<TopicPartition>, i32)> = BTreeMap::new();
            let mut generation = 0;
            for (round, members) in rounds.iter().enumerate() {
                // A revoked partition is reassigned in the next generation, which can trigger another revocation.
                for settled in [false, false, false, true] {
                    generation += 1;
                    let members: BTreeMap<String, Subscription> = members.iter().map(|(id, topics)| {
                        let (owned, generation) = owned.get(id).cloned().unwrap_or_default();
                        let subscription = Subscription { topics: topics.iter().cloned().collect(), owned, generation };
                        (id.clone(), Subscription::decode(&subscription.encode()))
                    }).collect();
                    let assignments = assign(assignor, &members, &counts, Mutants::NONE);
                    let given: Vec<&TopicPartition> = assignments.values().flatten().collect();
                    let once: BTreeSet<&TopicPartition> = given.iter().copied().collect();
                    prop_assert_eq!(given.len(), once.len(), "no partition is assigned twice");
                    let wanted = all_partitions(&counts).filter(|tp| members.values().any(|it| it.topics.contains(&tp.0)));
                    let wanted: BTreeSet<TopicPartition> = wanted.collect();
                    prop_assert!(!settled || once.iter().copied().eq(&wanted), "round {}: {:?}", round, assignments);
                    for (id, assignment) in assignments {
                        prop_assert!(assignment.iter().all(|tp| members[&id].topics.contains(&tp.0)));
                        let layouts = counts.iter().map(|(topic, count)| (topic.clone(), (TopicId::ZERO, *count)));
                        let layouts: TopicLayouts = layouts.collect();
                        let encoded = encode_assignment(&assignment, Some(&layouts));
                        prop_assert_eq!(&decode_assignment(&encoded), &assignment);
                        prop_assert_eq!(decode_layouts(&encoded), Some(layouts));
                        prop_assert_eq!(decode_layouts(&encode_assignment(&assignment, None)), None);
                        owned.insert(id, (assignment, generation));
                    }
                }
            }
        }

        #[test]
        fn arbitrary_bytes_decode_without_panic(bytes: Vec<u8>) {
            let bytes = Bytes::from(bytes);
            let _ = (Subscription::decode(&bytes), decode_assignment(&bytes));
        }
    }
}
