//! Checks that a broker reports an entry as durable only after a journal write that was issued after the append has
//! completed. Only the order of the writes is tracked, not their contents.

use std::collections::BTreeMap;

use tidelog_broker::event::Event;
use tidelog_properties::{Details, Fact, ReplicaField, Subject};
use tidelog_protocol::id::{Index, NodeId, OpId, RaftGroupId, Term};

/// The journal writes and unpersisted entries of one incarnation, ordered by a logical clock.
#[derive(Debug, Default)]
struct Incarnation {
    clock: u64,
    /// The logical and the virtual time of each write in flight.
    issued: BTreeMap<OpId, (u64, u64)>,
    /// The latest issue time of any completed write.
    done: u64,
    /// The virtual times at which the last completed write was issued and completed.
    last_write: Option<(u64, u64)>,
    appended: BTreeMap<(RaftGroupId, Index), Append>,
}

#[derive(Clone, Copy, Debug)]
struct Append {
    term: Term,
    clock: u64,
    at: u64,
    /// The term and time of the unpersisted entry that this one replaced.
    replaced: Option<(Term, u64)>,
}

impl Incarnation {
    /// Describes an entry that is reported as durable at `now`, although no write has covered its append.
    fn describe(&self, now: u64, node: NodeId, (group, index): (RaftGroupId, Index), append: Append) -> Details {
        let appends = append.replaced.into_iter().chain([(append.term, append.at)]);
        let write = self.last_write.filter(|(_, done)| *done >= append.at).into_iter().flat_map(|(issued, done)| {
            [
                (issued, "starts a journal write"),
                (done, "completes the journal write that it started before the append"),
            ]
        });
        let pending = self
            .issued
            .values()
            .find(|(clock, _)| *clock > append.clock)
            .map(|(_, at)| (*at, "starts a journal write, which has not completed yet"));
        Details::new(
            format!("entry {index} of term {} is durable only after its journal write", append.term),
            "it counts as durable before that write has completed",
        )
        .about([Subject::RaftGroup(group), Subject::Entry(index)])
        .field(ReplicaField::Durable)
        .facts(appends.map(|(term, at)| {
            Fact::broker(at, node, format!("appends entry {index} of term {term} to Raft group {group}"))
        }))
        .facts(write.chain(pending).map(|(at, action)| Fact::broker(at, node, action)))
        .fact(Fact::broker(now, node, format!("reports entry {index} of term {} as durable", append.term)))
    }
}

/// The journal writes of all running brokers.
#[derive(Debug, Default)]
pub(super) struct Writes {
    incarnations: BTreeMap<NodeId, Incarnation>,
}

impl Writes {
    /// Records that a journal write was issued.
    pub(super) fn issued(&mut self, now: u64, node: NodeId, op: OpId) {
        let incarnation = self.incarnations.entry(node).or_default();
        incarnation.clock += 1;
        incarnation.issued.insert(op, (incarnation.clock, now));
    }

    /// Records a successful disk operation. Ignores operations other than journal writes.
    pub(super) fn done(&mut self, now: u64, node: NodeId, op: OpId) {
        let incarnation = self.incarnations.entry(node).or_default();
        let Some((issued, at)) = incarnation.issued.remove(&op) else { return };
        incarnation.last_write = Some((at, now));
        incarnation.done = incarnation.done.max(issued);
    }

    pub(super) fn exited(&mut self, node: NodeId) {
        self.incarnations.remove(&node);
    }

    /// Tracks appends, and describes an entry that is reported as durable too early.
    pub(super) fn event(&mut self, now: u64, node: NodeId, event: &Event) -> Option<(String, Details)> {
        match event {
            Event::Appended { group, index, term, .. } => {
                let incarnation = self.incarnations.entry(node).or_default();
                incarnation.clock += 1;
                let append = Append { term: *term, clock: incarnation.clock, at: now, replaced: None };
                incarnation
                    .appended
                    .entry((*group, *index))
                    .and_modify(|old| *old = Append { replaced: Some((old.term, old.at)), ..append })
                    .or_insert(append);
                None
            }
            Event::Persisted { group, index, term } => {
                let incarnation = self.incarnations.entry(node).or_default();
                let known = incarnation.appended.get(&(*group, *index)).copied();
                let early = known.filter(|append| append.term == *term && append.clock > incarnation.done);
                let passed: Vec<_> =
                    incarnation.appended.range((*group, Index(0))..=(*group, *index)).map(|(key, _)| *key).collect();
                passed.into_iter().for_each(|key| {
                    incarnation.appended.remove(&key);
                });
                early.map(|append| {
                    let message = format!(
                        "Broker {node} reported entry {index} of Raft group {group} as durable before any \
                             journal write issued after the append had completed."
                    );
                    (message, incarnation.describe(now, node, (*group, *index), append))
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
        assert_eq!(writes.event(0, NODE, &appended(5, 1)), None);
        writes.issued(0, NODE, OpId(1));
        assert_eq!(writes.event(0, NODE, &appended(5, 2)), None);
        writes.done(0, NODE, OpId(1));
        assert!(writes.event(0, NODE, &persisted(5, 2)).is_some());
    }

    #[test]
    fn write_issued_after_the_append_makes_it_durable() {
        let mut writes = Writes::default();
        assert_eq!(writes.event(0, NODE, &appended(5, 1)), None);
        writes.issued(0, NODE, OpId(1));
        writes.done(0, NODE, OpId(1));
        assert_eq!(writes.event(0, NODE, &persisted(5, 1)), None);
    }
}
