//! Follows a forced recovery, in which a survivor applies its whole log and continues as the only voter under a new id.
//!
//! Its log then skips many indexes. The checker numbers the entries without that gap, and treats the survivor's new
//! checkpoint as one committed entry. The survivor must have every committed entry: the checker cannot follow a
//! recovery that loses some, and reports it.

use std::collections::BTreeMap;

use tidelog_core::event::{Event, PlacementEvent};
use tidelog_core::id::{Index, NodeId, Offset, ReplicaId, Term};

use super::{Applied, At, Finding, Group};
use crate::whitebox::config::Config;
use crate::whitebox::replica::Replica;
use crate::{Details, Subject};

/// The forced recoveries of one Raft group.
#[derive(Debug, Default)]
pub(super) struct Forced {
    /// The survivor's broker, old id and last index, until it has become the new voter.
    survivor: Option<(NodeId, ReplicaId, Index)>,
    /// The index of each recovery's checkpoint, and the index that the checker gives it.
    checkpoints: BTreeMap<Index, Index>,
}

impl Forced {
    pub(super) fn is_applying(&self, node: NodeId) -> bool {
        self.survivor.is_some_and(|(survivor, ..)| survivor == node)
    }

    /// Whether the checker's entry at `index` stands for a recovery, which replaces the voters in one step.
    pub(super) fn is_checkpoint(&self, index: Index) -> bool {
        self.checkpoints.values().any(|checkpoint| *checkpoint == index)
    }

    pub(super) fn renumber(&self, index: Index) -> Index {
        let checkpoint = self.checkpoints.range(..=index).next_back();
        checkpoint.map_or(index, |(real, own)| Index(own.0 + (index.0 - real.0)))
    }
}

impl Group {
    /// Handles the events of a recovery. Returns a copy of `event` with the checker's indexes, if they may differ.
    pub(super) fn follow_recovery(&mut self, at: At, event: &Event, findings: &mut Vec<Finding>) -> Option<Event> {
        match *event {
            Event::Placement(PlacementEvent::Forcing { survivor, last, .. }) => {
                self.forced.survivor = Some((at.node, survivor, self.forced.renumber(last)));
            }
            Event::Placement(PlacementEvent::Restarted { replica, index, term, .. }) => {
                self.restart(at, replica, (index, term), findings);
                self.current.insert(at.node, replica);
                let restarted = self.replicas.get_mut(&replica)?;
                (restarted.alive, restarted.started) = (true, true);
            }
            // The checkpoint became durable just before a crash.
            Event::Recovered { replica, applied, term, .. }
                if applied > Index(0) && self.forced.is_applying(at.node) && !self.replicas.contains_key(&replica) =>
            {
                self.restart(at, replica, (applied, term), findings);
            }
            _ => {}
        }
        if self.forced.checkpoints.is_empty() {
            return None;
        }
        let mut event = event.clone();
        let indexes = match &mut event {
            Event::Recovered { commit, applied, last, .. } => vec![commit, applied, last],
            Event::Appended { index, .. }
            | Event::Persisted { index, .. }
            | Event::Applied { index, .. }
            | Event::Configured { index, .. }
            | Event::Checkpointed { applied: index, .. }
            | Event::Installing { index, .. }
            | Event::Installed { index, .. }
            | Event::Healed { index, .. } => vec![index],
            _ => Vec::new(),
        };
        indexes.into_iter().for_each(|index| *index = self.forced.renumber(*index));
        Some(event)
    }

    fn restart(&mut self, at: At, id: ReplicaId, (index, term): (Index, Term), findings: &mut Vec<Finding>) {
        let Some((_, survivor, last)) = self.forced.survivor.take() else { return };
        let applied = self.replica(survivor).applied_ever;
        let committed = Index(self.applied.len() as u64).max(last);
        if applied < committed {
            let message = format!("was recovered up to entry {applied}, but the log ended at entry {committed}.");
            let details = Details::new(format!("a log up to entry {committed}"), format!("one up to entry {applied}"));
            findings.push(("committed-dropped", message, details.about([Subject::Entry(committed)])));
        }
        self.replica(survivor).crash();
        self.current.remove(&at.node);
        let empty = Applied { term, digest: 0, next_offset: Offset(0), log_start: Offset(0), at };
        let before = self.applied.last().copied().unwrap_or(empty);
        self.applied.push(Applied { term, at, ..before });
        let own = Index(self.applied.len() as u64);
        self.forced.checkpoints.insert(index, own);
        self.configs.insert(own, Config::new(&[(at.node, id)], &[]));
        let mut replica = Replica::new(at.node);
        replica.install(&self.committed_to(own));
        self.replicas.insert(id, replica);
    }
}
