//! The `uniform` assignor.
//!
//! If all members have the same subscription, their partition counts differ by at most one, and no balanced assignment
//! moves fewer partitions. Otherwise partitions move until no member could pass one to a subscriber that has at least
//! two fewer, or until [`PASSES_MAX`] is reached.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::GroupSpec;
use crate::collections::{CollectTree, SharedSort};
use crate::coordinator::groups::partitions::Partitions;

/// How often all topics are balanced at most.
const PASSES_MAX: usize = 16;

/// For each topic and partition, the index of its member.
type Owners = Vec<Vec<Option<usize>>>;

pub(super) fn assign(spec: &GroupSpec) -> Vec<Partitions> {
    let Some(first) = spec.members.first() else { return Vec::new() };
    let mut owners = previous_owners(spec);
    if spec.members.iter().all(|member| Arc::ptr_eq(&member.topics, &first.topics) || member.topics == first.topics) {
        fill_quotas(&mut owners, &first.topics, spec.members.len());
    } else {
        balance(spec, &mut owners);
    }
    let mut targets = vec![Partitions::new(); spec.members.len()];
    for (topic, owners) in spec.topics.iter().zip(owners) {
        for (index, owner) in (0..).zip(owners) {
            if let Some(owner) = owner {
                targets[owner].insert((topic.id, index));
            }
        }
    }
    targets
}

/// The previous target, without the partitions that their members cannot keep.
fn previous_owners(spec: &GroupSpec) -> Owners {
    let mut owners: Owners = spec.topics.iter().map(|it| vec![None; it.partitions.unsigned_abs() as usize]).collect();
    for (at, member) in spec.members.iter().enumerate() {
        for (id, index) in member.current.iter() {
            if let Ok(topic) = spec.topics.binary_search_by_key(id, |topic| topic.id)
                && member.topics.binary_search(&topic).is_ok()
                && let Some(owner) = usize::try_from(*index).ok().and_then(|index| owners[topic].get_mut(index))
            {
                owner.get_or_insert(at);
            }
        }
    }
    owners
}

/// The number of partitions of each member.
fn loads(owners: &Owners, members: usize) -> Vec<usize> {
    let mut loads = vec![0; members];
    owners.iter().flatten().flatten().for_each(|owner| loads[*owner] += 1);
    loads
}

/// Assigns `topics`, to which all members subscribe.
fn fill_quotas(owners: &mut Owners, topics: &[usize], members: usize) {
    let total: usize = topics.iter().map(|topic| owners[*topic].len()).sum();
    let least = total / members;
    // The larger quota goes to the members that already have that many, and to the last ones if those are too few.
    let mut larger = total % members;
    let quota = |(at, load): (usize, usize)| {
        let is_larger = larger > 0 && (load > least || members - at <= larger);
        larger -= usize::from(is_larger);
        least + usize::from(is_larger)
    };
    let mut vacancies: Vec<usize> = loads(owners, members).into_iter().enumerate().map(quota).collect();
    let mut unassigned = Vec::new();
    let mut surplus = Vec::new();
    for &topic in topics {
        for (index, owner) in owners[topic].iter().enumerate() {
            match *owner {
                Some(owner) if vacancies[owner] > 0 => vacancies[owner] -= 1,
                Some(owner) => surplus.push((owner, topic, index)),
                None => unassigned.push((topic, index)),
            }
        }
    }
    surplus.shared_sort();
    let free = unassigned.into_iter().chain(surplus.into_iter().map(|(_, topic, index)| (topic, index)));
    let takers = vacancies.into_iter().enumerate().flat_map(|(member, count)| std::iter::repeat_n(member, count));
    for ((topic, index), member) in free.zip(takers) {
        owners[topic][index] = Some(member);
    }
}

/// Assigns topics that have different subscribers.
fn balance(spec: &GroupSpec, owners: &mut Owners) {
    let mut subscribers = vec![Vec::new(); spec.topics.len()];
    for (at, member) in spec.members.iter().enumerate() {
        member.topics.iter().for_each(|topic| subscribers[*topic].push(at));
    }
    // The topics with the most partitions for each subscriber come first, because they leave the least choice.
    let mut order: Vec<usize> = (0..owners.len()).filter(|topic| !subscribers[*topic].is_empty()).collect();
    order.shared_sort_by(|&a, &b| {
        let weight = |topic: usize, other: usize| owners[topic].len() as u64 * subscribers[other].len() as u64;
        weight(b, a).cmp(&weight(a, b)).then(subscribers[a].len().cmp(&subscribers[b].len()))
    });
    let mut loads = loads(owners, spec.members.len());
    for &topic in &order {
        assign_free(&mut owners[topic], &subscribers[topic], &mut loads);
    }
    for _ in 0..PASSES_MAX {
        let moved = order.iter().map(|&topic| level(&mut owners[topic], &subscribers[topic], &mut loads));
        if moved.sum::<usize>() == 0 {
            break;
        }
    }
}

/// Gives each unassigned partition of one topic to the subscriber with the fewest partitions.
fn assign_free(owners: &mut [Option<usize>], subscribers: &[usize], loads: &mut [usize]) {
    if owners.iter().all(Option::is_some) {
        return;
    }
    let mut by_load = subscribers.iter().map(|member| (loads[*member], *member)).collect_set();
    for owner in owners.iter_mut().filter(|owner| owner.is_none()) {
        let (_, member) = by_load.pop_first().expect("the topic has a subscriber");
        *owner = Some(member);
        loads[member] += 1;
        by_load.insert((loads[member], member));
    }
}

/// Moves partitions of one topic from its busiest owners to its least busy subscribers. Returns how many moved.
fn level(owners: &mut [Option<usize>], subscribers: &[usize], loads: &mut [usize]) -> usize {
    let least = subscribers.iter().map(|member| loads[*member]).min().unwrap_or(0);
    let mut spare: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    for (index, owner) in owners.iter().enumerate() {
        if let Some(owner) = owner.filter(|owner| loads[*owner] > least + 1) {
            spare.entry(owner).or_default().push(index);
        }
    }
    if spare.is_empty() {
        return 0;
    }
    let mut givers = spare.keys().map(|member| (loads[*member], *member)).collect_set();
    let mut takers = subscribers.iter().map(|member| (loads[*member], *member)).collect_set();
    let mut moved = 0;
    while let Some(((most, giver), &(fewest, taker))) = givers.pop_last().zip(takers.first()) {
        if most <= fewest + 1 {
            break;
        }
        let Some(index) = spare.get_mut(&giver).and_then(Vec::pop) else { continue };
        owners[index] = Some(taker);
        moved += 1;
        takers.pop_first();
        takers.remove(&(most, giver));
        loads[giver] -= 1;
        loads[taker] += 1;
        takers.extend([(loads[giver], giver), (loads[taker], taker)]);
        givers.insert((loads[giver], giver));
        if givers.remove(&(fewest, taker)) {
            givers.insert((loads[taker], taker));
        }
    }
    moved
}
