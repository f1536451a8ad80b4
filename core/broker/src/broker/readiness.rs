//! Decides whether the broker is ready, and reports the partitions that will never be.

use super::{Broker, Phase};
use crate::effect::Effects;
use crate::event::Event;
use crate::id::RaftGroupId;
use crate::raft::RaftGroup;
use crate::replica::Replica;

/// The number of partitions that a warning names.
const NAMED_PARTITIONS_MAX: usize = 10;
pub(super) const RECOVERY_HINT: &str =
    "if all nodes are running and this lasts, stop them and run `tidelog cluster recover`";

impl Broker {
    /// Returns why the broker is not ready, as a phrase that follows "waiting for", or an empty string if it is.
    pub(super) fn waits_for(&self) -> String {
        let level = self.cluster.level();
        if let Some(reason) = self.cluster.older_peers.waits_for(level, self.replicas.image(), self.now.mono) {
            return reason;
        }
        if !matches!(self.phase, Phase::Running) {
            if self.storage.full.is_some() {
                return format!("disk space: {} bytes are needed to start", self.storage.bytes_needed);
            }
            if self.replicas.suspended.contains(RaftGroupId::CONTROLLER) {
                return format!("a majority of the controller, because the journal was damaged; {RECOVERY_HINT}");
            }
            return self.cluster.waits_for().unwrap_or_else(|| "recovery from the disk".into());
        }
        let view = self.view();
        if let Some(problem) = self.cluster.outdated.problem(self.config.node, |group| view.public_name(group)) {
            return format!("an operator: {problem}");
        }
        if self.cluster.calls.is_rechecking() {
            return "another cluster to call, which counted this node as a member before its restart".into();
        }
        if self.replicas.get(RaftGroupId::CONTROLLER).is_some_and(|controller| controller.first_hole().is_some()) {
            return format!("a broker that has the damaged entries of the controller; {RECOVERY_HINT}");
        }
        if self.replicas.get(RaftGroupId::CONTROLLER).is_some_and(Replica::is_state_lost) {
            return "a copy of the controller's state, whose file is damaged; if no node has an intact one, restore a backup".into();
        }
        if self.replicas.image().is_none() {
            return "the controller".into();
        }
        // An operator may move the next node once this one is ready, so its own address must be committed.
        let has_new_address = !self.caught_up && self.unregistered_profile().is_some();
        if !self.registered() || self.unregistered_listeners().is_some() || has_new_address {
            return "this broker's registration".into();
        }
        if self.clock.is_awaited() {
            return "the clocks of the other members".into();
        }
        let name_of = |group| view.public_name(group);
        if self.replicas.suspended.has_unknown_groups() {
            return "new replica ids, because the journal was damaged".into();
        }
        if let Some(group) = self.replicas.suspended.awaiting_renewal().next() {
            return format!(
                "an in-sync majority of {} on other brokers, because the journal was damaged",
                name_of(group)
            );
        }
        if !self.caught_up && self.replicas.unreconciled {
            return "its replicas to start".into();
        }
        let here = |group: &RaftGroupId| self.replicas.should_vote(*group, self.config.node) && !self.is_lost(*group);
        // Until this replica is a voter, the quorum still depends on the replica that it replaces.
        let outside = self.replicas.iter().find(|(group, replica)| !replica.raft.votes() && here(group));
        if let Some((group, _)) = outside {
            return format!("promotion to voter of {}", name_of(group));
        }
        // Only Raft groups with a local replica matter. Clients can find the other leaders through other brokers.
        if let Some((group, _)) = self.replicas.iter().find(|(group, _)| self.route(*group).is_none() && here(group)) {
            return format!("a leader of {}", name_of(group));
        }
        if self.caught_up {
            return String::new();
        }
        // Catching up is required only once. A replica that starts later does not make the broker unready again.
        // The quorum also depends on a voter that a move has just added, or has yet to remove.
        let is_moving = |group| self.replicas.image().is_some_and(|image| image.move_of(group).is_some());
        let votes = |group, raft: &RaftGroup| raft.votes() && !raft.is_stopped() && is_moving(group);
        let is_needed = |group, raft| here(&group) || (votes(group, raft) && !self.is_lost(group));
        let behind = self.replicas.iter().filter(|(group, it)| !it.has_caught_up() && is_needed(*group, &it.raft));
        let mut behind = behind.map(|(group, _)| name_of(group));
        match (behind.next(), behind.count()) {
            (None, _) => String::new(),
            (Some(group), 0) => format!("{group} to catch up with its leader"),
            (Some(group), more) => format!("{group} and {more} more to catch up with their leaders"),
        }
    }

    /// Returns whether a partition with a local replica can never elect a leader, because a majority of its voters was
    /// lost with their disks. Readiness ignores such a partition, or the broker would stay unready forever.
    fn is_lost(&self, group: RaftGroupId) -> bool {
        let Some(image) = self.replicas.image() else { return false };
        let Some(((.., partition), replica)) = image.partition_of(group).zip(self.replicas.get(group)) else {
            return false;
        };
        if image.lost_replicas(partition).next().is_some() {
            return true;
        }
        let voters = &replica.raft.conf().voters;
        let remaining =
            voters.iter().filter(|voter| image.listed_replicas(partition).any(|(_, id)| id == **voter)).count();
        // The local configuration may be older than the replacements. It is trusted only if there is no leader although
        // every broker of the partition is up, and they have had time to announce one.
        let (peers, timeout) = (&self.cluster.peers, self.config.settings.broker_session_timeout);
        remaining * 2 <= voters.len()
            && self.route(group).is_none()
            && peers.has_listened_for(timeout)
            && image.listed_replicas(partition).all(|(node, _)| node == self.config.node || peers.is_up(node, timeout))
    }

    /// Logs the local partitions that can never elect a leader, if there are any.
    pub(super) fn warn_of_lost_partitions(&self, out: &mut Effects) {
        let mut lost = self.replicas.iter().map(|(group, _)| group).filter(|group| self.is_lost(*group));
        let named: Vec<String> =
            lost.by_ref().take(NAMED_PARTITIONS_MAX).map(|group| self.replicas.name_of(group)).collect();
        if named.is_empty() {
            return;
        }
        let more = match lost.count() {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        out.event(Event::Note(format!(
            "these partitions are offline, because too many of their replicas were lost with a replaced disk: {}{more}; \
             run `tidelog partition recover`, or delete and recreate their topics",
            named.join(", ")
        )));
    }
}
