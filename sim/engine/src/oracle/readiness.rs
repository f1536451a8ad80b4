//! Checks that a broker reports ready only when it has every entry that was committed when it started.
//!
//! During a rolling restart the operator waits for each broker to be ready. If a broker reports ready too early, the
//! next restart takes away a majority. A stale leader may tell a follower that it has caught up, so only replicas in
//! the newest term are checked.

use std::collections::BTreeMap;

use tidelog_broker::broker::GroupStatus;
use tidelog_broker::event::Event;
use tidelog_properties::{Details, Fact, ReplicaField, Subject};
use tidelog_protocol::id::{Index, NodeId, RaftGroupId, ReplicaId, Term};

use super::hooks::{Context, Emitted, Oracle};
use crate::scenario::Scenario;

/// The commit index of each Raft group, now and at the start of each broker that is not ready yet.
#[derive(Debug, Default)]
pub(super) struct Readiness {
    committed: BTreeMap<RaftGroupId, Index>,
    newest: BTreeMap<RaftGroupId, Term>,
    required: BTreeMap<NodeId, (u64, BTreeMap<RaftGroupId, Index>)>,
}

impl Oracle for Readiness {
    fn rules() -> &'static str {
        "ready-early"
    }

    fn new(_: &Scenario) -> Self {
        Self::default()
    }

    fn on_start(&mut self, cx: &mut Context<'_>) {
        self.started(cx.node, cx.now);
    }

    fn on_ready(&mut self, cx: &mut Context<'_>, replicas: &[GroupStatus]) {
        if let Some((message, details)) = self.check(cx.node, replicas) {
            cx.findings.invariant("ready-early", cx.node, message, details.fact(cx.fact("reports that it is ready")));
        }
    }

    fn on_event(&mut self, _: &mut Context<'_>, emitted: &Emitted<'_>) {
        match emitted.event {
            Event::Elected { group, term } => self.elected(*group, *term),
            Event::Applied { group, index, .. } => self.applied(*group, *index),
            _ => {}
        }
    }

    /// Exempts the broker. TCP cannot deliver a message from before its start, but the simulated network can, and the
    /// broker may then take an old commit index for the current one.
    fn on_stale_envelope(&mut self, cx: &mut Context<'_>) {
        self.required.remove(&cx.node);
    }
}

impl Readiness {
    fn applied(&mut self, group: RaftGroupId, index: Index) {
        let highest = self.committed.entry(group).or_default();
        *highest = index.max(*highest);
    }

    fn elected(&mut self, group: RaftGroupId, term: Term) {
        let newest = self.newest.entry(group).or_default();
        *newest = term.max(*newest);
    }

    fn started(&mut self, node: NodeId, now: u64) {
        self.required.insert(node, (now, self.committed.clone()));
    }

    /// Checks the first ready report of an incarnation. Describes a replica that is behind, if there is one.
    fn check(&mut self, node: NodeId, groups: &[GroupStatus]) -> Option<(String, Details)> {
        let (started, required) = self.required.remove(&node)?;
        let behind =
            groups.iter().filter(|group| group.votes && group.leader != ReplicaId::default()).find(|group| {
                let newest = self.newest.get(&group.group);
                newest == Some(&group.term)
                    && required.get(&group.group).is_some_and(|committed| group.last < *committed)
            })?;
        let (group, last, committed) = (behind.group, behind.last, required[&behind.group]);
        let message = format!(
            "Broker {node} reported ready, but its replica of Raft group {group} ends at entry \
             {last} and entry {committed} was committed before it started."
        );
        let details = Details::new(format!("a log up to entry {committed}"), format!("a log up to entry {last}"))
            .about([Subject::RaftGroup(group), Subject::Entry(committed)])
            .field(ReplicaField::LogEnd)
            .fact(Fact::broker(
                started,
                node,
                format!("starts while Raft group {group} has committed entry {committed}"),
            ));
        Some((message, details))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GROUP: RaftGroupId = RaftGroupId(3);
    const NODE: NodeId = NodeId(2);

    fn replica_at(last: u64) -> GroupStatus {
        let (zero, term) = (Index(0), Term(4));
        GroupStatus {
            group: GROUP,
            replica: ReplicaId(1),
            serving: false,
            leading: false,
            votes: true,
            leader: ReplicaId(2),
            term,
            commit: zero,
            applied: zero,
            persisted: zero,
            first: zero,
            last: Index(last),
            checkpoint: zero,
            log_start: tidelog_protocol::id::Offset(0),
            next_offset: tidelog_protocol::id::Offset(0),
            digest: 0,
        }
    }

    fn started() -> Readiness {
        let mut ready = Readiness::default();
        ready.elected(GROUP, Term(4));
        ready.applied(GROUP, Index(9));
        ready.started(NODE, 0);
        ready.applied(GROUP, Index(12));
        ready
    }

    #[test]
    fn broker_needs_only_entries_committed_before_its_start() {
        assert_eq!(started().check(NODE, &[replica_at(9)]), None);
        let (message, _) = started().check(NODE, &[replica_at(8)]).expect("entry 9 is missing");
        assert!(message.contains("ends at entry 8 and entry 9 was committed"), "{message}");
    }

    #[test]
    fn checks_once_per_incarnation_and_only_in_the_newest_term() {
        let mut ready = started();
        ready.elected(GROUP, Term(5));
        assert_eq!(ready.check(NODE, &[replica_at(8)]), None);
        let mut ready = started();
        assert_eq!(ready.check(NODE, &[replica_at(9)]), None);
        assert_eq!(ready.check(NODE, &[replica_at(8)]), None);
    }
}
