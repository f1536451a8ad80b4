//! Judges a broker that says it is ready: it must have all that was committed when it started.
//!
//! In a rolling restart, the operator waits for each broker to be ready. If it says so too early, the next restart takes away a
//! majority. A leader that was deposed without knowing may take a broker to be level with it, so that only brokers that follow the
//! newest term are judged.

use std::collections::BTreeMap;

use tidelog_core::broker::GroupStatus;
use tidelog_core::id::{Index, NodeId, RaftGroupId, ReplicaId, Term};

/// What is committed, and what of it each broker has to have before it is ready.
#[derive(Debug, Default)]
pub(super) struct Ready {
    committed: BTreeMap<RaftGroupId, Index>,
    newest: BTreeMap<RaftGroupId, Term>,
    owed: BTreeMap<NodeId, BTreeMap<RaftGroupId, Index>>,
}

impl Ready {
    /// A broker applied an entry, which is committed.
    pub(super) fn applied(&mut self, group: RaftGroupId, index: Index) {
        let most = self.committed.entry(group).or_default();
        *most = index.max(*most);
    }

    /// A broker was elected.
    pub(super) fn elected(&mut self, group: RaftGroupId, term: Term) {
        let newest = self.newest.entry(group).or_default();
        *newest = term.max(*newest);
    }

    /// A broker starts.
    pub(super) fn started(&mut self, node: NodeId) {
        self.owed.insert(node, self.committed.clone());
    }

    /// A broker hears what was said before it started. No connection carries that over, but this network does: what was committed
    /// then may be taken for what is committed now.
    pub(super) fn misled(&mut self, node: NodeId) {
        self.owed.remove(&node);
    }

    /// A broker says for the first time since its start that it is ready: what it has. Gives what it lacks.
    pub(super) fn said(&mut self, node: NodeId, groups: &[GroupStatus]) -> Option<String> {
        let owed = self.owed.remove(&node)?;
        let behind =
            groups.iter().filter(|group| group.votes && group.leader != ReplicaId::default()).find(|group| {
                let newest = self.newest.get(&group.group);
                newest == Some(&group.term) && owed.get(&group.group).is_some_and(|committed| group.last < *committed)
            })?;
        Some(format!(
            "Broker {node} says that it is ready, and its replica of group {} ends at entry {}: {} was committed when it started.",
            behind.group, behind.last, owed[&behind.group]
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GROUP: RaftGroupId = RaftGroupId(3);
    const NODE: NodeId = NodeId(2);

    fn holds(last: u64) -> GroupStatus {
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
            log_start: tidelog_core::id::Offset(0),
            next_offset: tidelog_core::id::Offset(0),
            digest: 0,
        }
    }

    fn started() -> Ready {
        let mut ready = Ready::default();
        ready.elected(GROUP, Term(4));
        ready.applied(GROUP, Index(9));
        ready.started(NODE);
        ready.applied(GROUP, Index(12));
        ready
    }

    #[test]
    fn it_owes_what_was_committed_at_its_start() {
        assert_eq!(started().said(NODE, &[holds(9)]), None);
        let told = started().said(NODE, &[holds(8)]).expect("it lacks an entry");
        assert!(told.contains("ends at entry 8: 9 was committed"), "{told}");
    }

    #[test]
    fn it_is_judged_once_a_life_and_by_the_newest_leader() {
        let mut ready = started();
        ready.elected(GROUP, Term(5));
        assert_eq!(ready.said(NODE, &[holds(8)]), None);
        let mut ready = started();
        assert_eq!(ready.said(NODE, &[holds(9)]), None);
        assert_eq!(ready.said(NODE, &[holds(8)]), None);
    }
}
