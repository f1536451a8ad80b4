//! Follows a forced recovery, in which a survivor applies its whole log and continues as the only voter under a new id.
//!
//! Its log then skips many indexes. The checker numbers the entries without that gap, and treats the survivor's new
//! checkpoint as one committed entry. The survivor must have every committed entry, unless the operator has accepted a
//! loss. The checker then starts a new history at that checkpoint, and ignores what replicas still do with the old one.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use tidelog_broker::event::{Event, PlacementEvent};
use tidelog_protocol::id::{Index, NodeId, Offset, ReplicaId, Term};

use super::{Applied, At, Finding, Group};
use crate::whitebox::config::Config;
use crate::whitebox::replica::Replica;
use crate::{Details, Subject};

/// The forced recoveries of one Raft group.
#[derive(Debug, Default)]
pub(super) struct Forced {
    /// The survivor's broker, old id and last index, until it has become the new voter.
    survivor: Option<(NodeId, ReplicaId, Index)>,
    /// The index of the checkpoint of each recovery or restore, and the index that the checker gives it.
    pub(super) checkpoints: BTreeMap<Index, Index>,
    pub(super) accepts_loss: bool,
    /// The brokers that have suspended replicas, and have not opened this one since.
    pub(super) suspended: BTreeSet<NodeId>,
    /// The index and term at which the history starts, if a recovery has replaced an earlier one.
    pub(super) base: Option<(Index, Term)>,
    /// Whether no replica has reported the state at `base` yet.
    is_base_unknown: bool,
}

impl Forced {
    pub(super) fn is_applying(&self, node: NodeId) -> bool {
        self.survivor.is_some_and(|(survivor, ..)| survivor == node)
    }

    fn is_replaced(&self, index: Index) -> bool {
        self.base.is_some_and(|(base, _)| index < base)
    }

    /// Whether the checker's entry at `index` stands for a recovery, which replaces the voters in one step.
    pub(super) fn is_checkpoint(&self, index: Index) -> bool {
        self.checkpoints.values().any(|checkpoint| *checkpoint == index)
    }

    pub(super) fn renumber(&self, index: Index) -> Index {
        let checkpoint = self.checkpoints.range(..=index).next_back();
        let earlier = if self.base.is_some() { Index(0) } else { index };
        checkpoint.map_or(earlier, |(real, own)| Index(own.0 + (index.0 - real.0)))
    }

    /// Returns `event` with the checker's indexes, or `None` if it belongs to a history that was replaced.
    fn translate<'a>(&self, event: &'a Event) -> Option<Cow<'a, Event>> {
        if self.checkpoints.is_empty() {
            return Some(Cow::Borrowed(event));
        }
        let (first_index, first_term) = self.base.unwrap_or_default();
        let mut event = event.clone();
        match &mut event {
            Event::Recovered { commit, applied, last, .. } => {
                [commit, applied, last].into_iter().for_each(|index| *index = self.renumber(*index));
            }
            Event::Appended { index, .. }
            | Event::Truncated { last: index, .. }
            | Event::Persisted { index, .. }
            | Event::Applied { index, .. }
            | Event::Configured { index, .. }
            | Event::Checkpointed { applied: index, .. }
            | Event::Installing { index, .. }
            | Event::Installed { index, .. }
            | Event::Healed { index, .. } => {
                if *index < first_index {
                    return None;
                }
                *index = self.renumber(*index);
            }
            Event::Elected { term, .. } | Event::Serving { term, .. } | Event::Deposed { term, .. }
                if *term < first_term =>
            {
                return None;
            }
            _ => {}
        }
        Some(Cow::Owned(event))
    }
}

impl Group {
    /// Handles the events of a recovery. Returns the event to check, if there is one.
    pub(super) fn follow_recovery<'a>(
        &mut self,
        at: At,
        event: &'a Event,
        findings: &mut Vec<Finding>,
    ) -> Option<Cow<'a, Event>> {
        match *event {
            Event::Placement(PlacementEvent::Forcing { survivor, last, .. }) => {
                self.forced.survivor = Some((at.node, survivor, self.forced.renumber(last)));
            }
            // The survivor's log may contradict the committed one.
            Event::Applied { index, .. } if self.forced.accepts_loss && self.forced.is_applying(at.node) => {
                let index = self.forced.renumber(index);
                let survivor = self.replicas.get_mut(self.current.get(&at.node)?)?;
                survivor.applied = index;
                survivor.applied_ever = survivor.applied_ever.max(index);
                return None;
            }
            // A broker whose image is behind carries out a recovery that a later one has replaced.
            Event::Placement(PlacementEvent::Restarted { index, .. }) if self.forced.is_replaced(index) => {
                self.forced.survivor.take_if(|(node, ..)| *node == at.node);
            }
            Event::Placement(PlacementEvent::Restarted { replica, index, term, .. }) => {
                self.restart(at, replica, (index, term), findings);
                self.current.insert(at.node, replica);
                let restarted = self.replicas.get_mut(&replica)?;
                (restarted.alive, restarted.started) = (true, true);
            }
            // A leader of the replaced history, whose election was ignored, learns of the new one.
            Event::Deposed { .. } => {
                let replica = self.current.get(&at.node).and_then(|id| self.replicas.get(id));
                let first_term = self.forced.base.unwrap_or_default().1;
                if replica.is_some_and(|it| it.leads.is_none() && it.hard.0 < first_term) {
                    return None;
                }
            }
            // The checkpoint became durable just before a crash, or in an offline recovery.
            Event::Recovered { replica, applied, term, .. }
                if applied > Index(0)
                    && !self.forced.is_replaced(applied)
                    && (self.forced.is_applying(at.node) || self.forced.accepts_loss)
                    && !self.replicas.contains_key(&replica) =>
            {
                self.restart(at, replica, (applied, term), findings);
            }
            Event::Installed { index, digest, next_offset, log_start, .. }
            | Event::Healed { index, digest, next_offset, log_start, .. }
                if self.forced.is_base_unknown && self.forced.renumber(index) == Index(1) =>
            {
                self.applied[0] = Applied { digest, next_offset, log_start, ..self.applied[0] };
                self.forced.is_base_unknown = false;
            }
            _ => {}
        }
        self.forced.translate(event)
    }

    fn restart(&mut self, at: At, id: ReplicaId, (index, term): (Index, Term), findings: &mut Vec<Finding>) {
        if let Some((_, survivor, last)) = self.forced.survivor.take() {
            let applied = self.replica(survivor).applied_ever;
            let committed = Index(self.applied.len() as u64);
            let required = if self.forced.accepts_loss { last } else { last.max(committed) };
            if applied < required {
                let message = format!("was recovered up to entry {applied}, but the log ended at entry {required}.");
                let details =
                    Details::new(format!("a log up to entry {required}"), format!("one up to entry {applied}"));
                findings.push(("committed-dropped", message, details.about([Subject::Entry(required)])));
            }
            self.replica(survivor).crash();
        }
        self.current.remove(&at.node);
        if self.forced.accepts_loss {
            self.forget_history((index, term));
        }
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

    /// Empties the logs. The replicas keep their terms and votes.
    fn forget_history(&mut self, base: (Index, Term)) {
        let Self { replicas, current, latest, .. } = std::mem::replace(self, Self::new(self.id));
        self.replicas = replicas;
        self.current = current;
        self.latest = latest;
        self.forced = Forced { accepts_loss: true, base: Some(base), is_base_unknown: true, ..Forced::default() };
        for replica in self.replicas.values_mut() {
            replica.install(&[]);
            replica.applied_ever = Index(0);
            replica.leads = None;
        }
    }
}
