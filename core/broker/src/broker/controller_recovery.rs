//! Offline recovery of a controller that has lost the majority of its voters.
//!
//! The broker recovers its disk as usual, but never starts running. It writes one checkpoint in which it is the only
//! voter, then stores its new replica id in its formation record, and halts. If it is interrupted in between, its old
//! replica id is not in the configuration, so it can do no harm until the recovery is repeated.

use super::Broker;
use crate::effect::Effects;
use crate::formation::Membership;
use crate::halt::Halt;
use crate::id::RaftGroupId;
use crate::membership::{ControllerRecovery, RecoveryReport};

impl Broker {
    /// Returns what the controller's log held, once a [`ControllerRecovery`] has read it.
    pub fn recovery_report(&self) -> Option<&RecoveryReport> {
        self.cluster.members.report.as_ref()
    }

    /// Reads the controller's log, and starts the checkpoint if the recovery is forced. Later calls do nothing.
    pub(super) fn begin_controller_recovery(&mut self, step: ControllerRecovery, out: &mut Effects) {
        if self.cluster.members.report.is_some() {
            return;
        }
        match self.replicas.apply_whole_controller_log(&self.config, out) {
            Ok(report) => self.cluster.members.report = Some(report),
            Err(reason) => return self.halt(reason, out),
        }
        match step {
            ControllerRecovery::Inspect => self.halt(Halt::Stopped, out),
            ControllerRecovery::Force => {
                self.cluster.members.forced = self.with_replicas(out, |replicas, cx| replicas.force_controller(cx));
            }
        }
    }

    /// Halts if this data directory cannot be recovered, and writes the formation record once the checkpoint is durable.
    pub(super) fn continue_controller_recovery(&mut self, out: &mut Effects) {
        if matches!(self.cluster.membership(), Membership::Forming | Membership::Observer) {
            return self.halt(Halt::Foreign("this node has never been a member of a cluster".to_owned()), out);
        }
        let group = RaftGroupId::CONTROLLER;
        if self.replicas.suspended.contains(group) && !self.replicas.knows(group) {
            return self.halt(Halt::Corrupt("no part of the controller's log is readable".to_owned()), out);
        }
        if let Some((index, replica)) = self.cluster.members.forced
            && self.replicas.get(RaftGroupId::CONTROLLER).is_some_and(|it| it.checkpoint_index >= index)
        {
            self.cluster.formation().replace_replica(replica);
        }
    }
}
