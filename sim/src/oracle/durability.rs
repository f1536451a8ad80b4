//! Checks that a broker reports an entry as durable only after a journal write that was issued after the append has
//! completed. Only the order of the writes is tracked, not their contents.

use std::collections::BTreeMap;

use tidelog_core::event::Event;
use tidelog_core::id::{Index, NodeId, OpId, RaftGroupId, Term};

/// The journal writes and unpersisted entries of one incarnation, ordered by a logical clock.
#[derive(Debug, Default)]
struct Incarnation {
    clock: u64,
    issued: BTreeMap<OpId, u64>,
    /// The latest issue time of any completed write.
    done: u64,
    appended: BTreeMap<(RaftGroupId, Index), (Term, u64)>,
}

/// The journal writes of all running brokers.
#[derive(Debug, Default)]
pub(super) struct Writes {
    incarnations: BTreeMap<NodeId, Incarnation>,
}

impl Writes {
    /// Records that a journal write was issued.
    pub(super) fn issued(&mut self, node: NodeId, op: OpId) {
        let incarnation = self.incarnations.entry(node).or_default();
        incarnation.clock += 1;
        incarnation.issued.insert(op, incarnation.clock);
    }

    /// Records a successful disk operation. Ignores operations other than journal writes.
    pub(super) fn done(&mut self, node: NodeId, op: OpId) {
        let incarnation = self.incarnations.entry(node).or_default();
        let issued = incarnation.issued.remove(&op).unwrap_or_default();
        incarnation.done = incarnation.done.max(issued);
    }

    pub(super) fn exited(&mut self, node: NodeId) {
        self.incarnations.remove(&node);
    }

    /// Tracks appends, and describes an entry that is reported as durable too early.
    pub(super) fn event(&mut self, node: NodeId, event: &Event) -> Option<String> {
        match event {
            Event::Appended { group, index, term, .. } => {
                let incarnation = self.incarnations.entry(node).or_default();
                incarnation.clock += 1;
                incarnation.appended.insert((*group, *index), (*term, incarnation.clock));
                None
            }
            Event::Persisted { group, index, term } => {
                let incarnation = self.incarnations.entry(node).or_default();
                let known = incarnation.appended.get(&(*group, *index)).copied();
                let early = known.is_some_and(|(of, at)| of == *term && at > incarnation.done);
                let passed: Vec<_> =
                    incarnation.appended.range((*group, Index(0))..=(*group, *index)).map(|(key, _)| *key).collect();
                passed.into_iter().for_each(|key| {
                    incarnation.appended.remove(&key);
                });
                early.then(|| {
                    format!(
                        "broker {node} reported entry {index} of Raft group {group} as durable before any \
                             journal write issued after the append had completed"
                    )
                })
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId(1);

    fn appended(index: u64, term: u64) -> Event {
        Event::Appended { group: RaftGroupId(1), index: Index(index), term: Term(term), digest: 0 }
    }

    fn persisted(index: u64, term: u64) -> Event {
        Event::Persisted { group: RaftGroupId(1), index: Index(index), term: Term(term) }
    }

    #[test]
    fn write_issued_before_the_append_does_not_make_it_durable() {
        let mut writes = Writes::default();
        assert_eq!(writes.event(NODE, &appended(5, 1)), None);
        writes.issued(NODE, OpId(1));
        assert_eq!(writes.event(NODE, &appended(5, 2)), None);
        writes.done(NODE, OpId(1));
        assert!(writes.event(NODE, &persisted(5, 2)).is_some());
    }

    #[test]
    fn write_issued_after_the_append_makes_it_durable() {
        let mut writes = Writes::default();
        assert_eq!(writes.event(NODE, &appended(5, 1)), None);
        writes.issued(NODE, OpId(1));
        writes.done(NODE, OpId(1));
        assert_eq!(writes.event(NODE, &persisted(5, 1)), None);
    }
}
