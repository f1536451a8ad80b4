//! Rewrites the controller's replica in an offline recovery, after the majority of its voters was lost.

use super::forced::before_first_hole;
use super::{Cx, Repair, Replicas, committed};
use crate::collections::CollectTree;
use crate::config::Config;
use crate::effect::Effects;
use crate::event::{CommandOutcome, Event};
use crate::halt::Halt;
use crate::id::{Index, RaftGroupId, ReplicaId, Term};
use crate::journal::HardState;
use crate::membership::RecoveryReport;
use crate::partition::state_machine::{Outcome, ReplicatedState};
use crate::raft::{CONTROLLER_TERMS_SKIPPED, Conf, RaftGroup, Recovered, Setup};

/// How far the log index advances. Topic ids, Raft group ids and producer ids derive from it, and must not repeat those
/// of the lost entries. Every other member is then too far behind for entries, and replaces its image by a snapshot.
const INDEXES_SKIPPED: u64 = 1 << 24;

impl Replicas {
    /// Applies the rest of the controller's log in memory, up to any hole, whether or not it is known to be committed.
    /// Configuration changes have no effect.
    pub(crate) fn apply_whole_controller_log(
        &mut self,
        config: &Config,
        out: &mut Effects,
    ) -> Result<RecoveryReport, Halt> {
        let damaged = || Halt::Corrupt("the controller's state file is damaged".to_owned());
        let replica = self.running.get_mut(&RaftGroupId::CONTROLLER).filter(|it| !it.repair.is_state_file_lost());
        let replica = replica.ok_or_else(damaged)?;
        replica.repair = Repair::default();
        let unapplied = replica.raft.entries_after(replica.machine.applied);
        for entry in before_first_hole(&unapplied) {
            let index = entry.index;
            let newer = |_| Halt::Newer(format!("entry {index} of the controller was written by a newer version"));
            let outcome = replica.machine.apply(&committed(entry), None).map_err(newer)?;
            if let Outcome::Command(Some(origin), result) = outcome {
                out.event(Event::Commanded { index, origin, ruling: CommandOutcome::of(&result) });
            }
        }
        let (last_index, last_term) = (replica.machine.applied, replica.machine.applied_term);
        let own = replica.raft.replica();
        let term = replica.raft.term();
        let conf = replica.raft.conf().clone();
        self.restart_controller(own, term, conf);
        let image = self.image().ok_or_else(damaged)?;
        if image.controllers().get(&config.node).is_none_or(|member| member.directory != config.directory) {
            return Err(Halt::Foreign("its copy of the metadata does not list this data directory as a member".into()));
        }
        Ok(RecoveryReport {
            cluster: image.cluster(),
            last_term,
            last_index,
            members: image.controllers().iter().map(|(node, member)| (*node, member.voter)).collect_map(),
            topics: image.topics_by_name().map(|topic| topic.name.clone()).collect(),
        })
    }

    /// Starts the checkpoint in which this node is the only voter. Returns its index and the node's new replica id.
    pub(crate) fn force_controller(&mut self, cx: &mut Cx<'_>) -> Option<(Index, ReplicaId)> {
        let group = RaftGroupId::CONTROLLER;
        let replica = self.running.get_mut(&group)?;
        let ReplicatedState::Controller(image) = &mut replica.machine.replicated else { return None };
        let index = Index(replica.machine.applied.0 + INDEXES_SKIPPED);
        let term = Term(replica.raft.term().0 + CONTROLLER_TERMS_SKIPPED);
        let own = image.force_sole_voter(cx.config.node, index);
        let level = image.level();
        (replica.machine.applied, replica.machine.applied_term) = (index, term);
        cx.journal.hard_state(group, HardState { term, vote: ReplicaId(0), commit: replica.checkpoint_index }, false);
        self.restart_controller(own, term, Conf::of(&[(cx.config.node, own, true)]));
        self.running.get_mut(&group)?.begin_checkpoint(level);
        self.disk_pending.insert(group);
        Some((index, own))
    }

    /// Replaces the controller's Raft state by an empty log that starts after the applied index.
    fn restart_controller(&mut self, own: ReplicaId, term: Term, conf: Conf) {
        let Some(replica) = self.running.get_mut(&RaftGroupId::CONTROLLER) else { return };
        let applied = replica.machine.applied;
        let recovered = Recovered {
            hard: HardState { term, vote: ReplicaId(0), commit: applied },
            applied,
            base: (applied, replica.machine.applied_term),
            entries: Vec::new(),
            conf: Some(conf),
        };
        self.window_bytes -= replica.raft.window_bytes();
        replica.raft = RaftGroup::new(Setup { replica: own, ..replica.raft.setup().clone() }, recovered);
        replica.raft.checks = self.checks;
    }
}
