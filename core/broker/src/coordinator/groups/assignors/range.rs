//! The `range` assignor. It splits each topic into consecutive ranges, and the first members get the longer ones.

use super::{GroupSpec, SubscribedTopic};
use crate::collections::SharedSort;
use crate::coordinator::groups::partitions::Partitions;

pub(super) fn assign(spec: &GroupSpec) -> Vec<Partitions> {
    let mut waiting = vec![0_i32; spec.topics.len()];
    for topic in spec.members.iter().flat_map(|member| member.topics.iter()) {
        waiting[*topic] += 1;
    }
    // Static members come first, by instance id, so that they keep their ranges when their member ids change.
    let mut order: Vec<_> = spec.members.iter().enumerate().collect();
    order.shared_sort_by_key(|(_, member)| (member.instance.is_none(), member.instance.as_ref().unwrap_or(&member.id)));
    let mut next = vec![0_i32; spec.topics.len()];
    let mut targets = vec![Partitions::new(); spec.members.len()];
    for (at, member) in order {
        for &topic in member.topics.iter() {
            let SubscribedTopic { id, partitions: count, .. } = spec.topics[topic];
            let length = (count - next[topic] + waiting[topic] - 1) / waiting[topic];
            targets[at].extend((next[topic]..next[topic] + length).map(|index| (id, index)));
            next[topic] += length;
            waiting[topic] -= 1;
        }
    }
    targets
}
