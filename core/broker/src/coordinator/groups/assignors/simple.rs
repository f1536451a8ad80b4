//! The `simple` assignor of share groups (KIP-932).
//!
//! Every member gets at least one partition. All partitions get the same number of members, the lowest that allows
//! this. If the subscriptions are equal, that holds for the whole group, and the members' numbers of partitions differ
//! by at most one. Otherwise it holds for each topic. Members keep what they can of their previous targets.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::GroupSpec;
use crate::collections::{SharedSort, VecMap};
use crate::coordinator::groups::partitions::{Partition, Partitions};

/// Returns the partitions of each member. `ready` holds the partitions to assign, for each of [`GroupSpec::topics`].
pub(crate) fn assign(spec: &GroupSpec, ready: &[Vec<Partition>]) -> Vec<Partitions> {
    let mut targets = vec![Partitions::new(); spec.members.len()];
    let Some(first) = spec.members.first() else { return targets };
    if spec.members.iter().all(|member| member.topics == first.topics) {
        let partitions: Vec<Partition> = first.topics.iter().flat_map(|topic| &ready[*topic]).copied().collect();
        share_out(spec, &partitions, (0..spec.members.len()).collect(), &mut targets);
        return targets;
    }
    let mut subscribers = vec![Vec::new(); ready.len()];
    for (index, member) in spec.members.iter().enumerate() {
        member.topics.iter().for_each(|topic| subscribers[*topic].push(index));
    }
    for (partitions, members) in ready.iter().zip(subscribers) {
        share_out(spec, partitions, members, &mut targets);
    }
    targets
}

/// Adds `partitions`, which are in order, to the targets of `members`.
fn share_out(spec: &GroupSpec, partitions: &[Partition], mut members: Vec<usize>, targets: &mut [Partitions]) {
    let Some((first, last)) = partitions.first().zip(partitions.last()) else { return };
    if members.is_empty() {
        return;
    }
    let sharing = members.len().div_ceil(partitions.len());
    let places = sharing * partitions.len();
    let mut vacancies: VecMap<Partition, usize> = partitions.iter().map(|partition| (*partition, sharing)).collect();
    let previous = |member: usize| spec.members[member].current.range(first..=last);
    // The members that may keep one partition more are those that have the most.
    members.shared_sort_by_cached_key(|member| Reverse(previous(*member).count()));
    // Each member by its number of these partitions, and then by that of the topics before.
    let mut loads = BTreeSet::new();
    for (rank, &member) in members.iter().enumerate() {
        let quota = places / members.len() + usize::from(rank < places % members.len());
        let earlier = targets[member].len();
        let mut kept = 0;
        for partition in previous(member) {
            if kept < quota
                && let Some(vacant @ 1..) = vacancies.get_mut(partition)
            {
                *vacant -= 1;
                kept += 1;
                targets[member].insert(*partition);
            }
        }
        loads.insert((kept, earlier, member));
    }
    for (partition, vacant) in vacancies {
        for _ in 0..vacant {
            let least = loads.iter().find(|(.., member)| !targets[*member].contains(&partition));
            let (count, earlier, member) = *least.expect("a partition has no more places than there are members");
            loads.remove(&(count, earlier, member));
            loads.insert((count + 1, earlier, member));
            targets[member].insert(partition);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use super::super::{MemberSpec, SubscribedTopic};
    use super::*;
    use crate::id::TopicId;

    fn run(counts: &[i32], subscriptions: &[&[usize]], previous: &[Partitions]) -> Vec<Partitions> {
        let topics: Vec<_> = counts.iter().zip(1..).map(|(count, id)| (TopicId([id; 16]), *count)).collect();
        let ready: Vec<Vec<_>> = topics.iter().map(|(id, count)| (0..*count).map(|it| (*id, it)).collect()).collect();
        let members = subscriptions.iter().enumerate().map(|(index, topics)| MemberSpec {
            id: format!("{index:03}"),
            topics: Arc::from(*topics),
            current: Arc::new(previous.get(index).cloned().unwrap_or_default()),
            ..MemberSpec::default()
        });
        let topics = topics.into_iter().map(|(id, count)| SubscribedTopic::unnamed(id, count)).collect();
        assign(&GroupSpec { topics, members: members.collect() }, &ready)
    }

    #[test]
    fn members_and_partitions_stay_balanced_as_a_group_grows_and_shrinks() {
        for count in 1..=9 {
            let mut targets = Vec::new();
            for members in (1..=25).chain((1..25).rev()) {
                let subscriptions = vec![&[0, 1][..]; members];
                targets = run(&[count, 1], &subscriptions, &targets);
                let sizes: BTreeSet<usize> = targets.iter().map(Partitions::len).collect();
                let least = *sizes.first().unwrap();
                assert!(least >= 1 && sizes.iter().all(|size| *size <= least + 1), "{count} {members} {sizes:?}");
                let mut readers: BTreeMap<&Partition, usize> = BTreeMap::new();
                targets.iter().flatten().for_each(|partition| *readers.entry(partition).or_default() += 1);
                let partitions = count as usize + 1;
                assert_eq!(readers.into_values().collect::<Vec<_>>(), vec![members.div_ceil(partitions); partitions]);
                assert_eq!(run(&[count, 1], &subscriptions, &targets), targets, "an unchanged group keeps its targets");
            }
        }
    }

    #[test]
    fn members_get_only_their_own_topics() {
        let targets = run(&[1, 4], &[&[0], &[0, 1], &[1]], &[]);
        let of_topic = |id| targets.iter().map(move |it| it.iter().filter(|it| it.0 == TopicId([id; 16])).count());
        assert_eq!(of_topic(1).collect::<Vec<_>>(), [1, 1, 0]);
        assert_eq!(of_topic(2).collect::<Vec<_>>(), [0, 2, 2]);
    }
}
