//! Membership: the replication progress of members, configuration changes, and leadership transfer.
//!
//! A leader proposes one change at a time, always from a committed configuration, and steps down when it is no longer a
//! voter. [`Change`] computes the steps.

use raft::eraftpb::{Entry, EntryType, Message, MessageType};
use raft::{Progress, StateRole};

use super::RaftGroup;
use crate::effect::Effects;
use crate::id::{Index, NodeId, ReplicaId};
use crate::raft::change::{Change, Member};
use crate::raft::conf::Conf;

/// The maximum lag behind the commit index, in entries, for a member to be promoted or to be eligible as leader.
const CAUGHT_UP_WITHIN: u64 = 64;

impl RaftGroup {
    /// The active configuration.
    pub fn conf(&self) -> &Conf {
        &self.conf
    }

    /// Returns how many voters have durably stored the entry at `index`. Meaningful only on a leader.
    pub fn holders(&self, index: Index) -> usize {
        let voter = |id: u64| self.conf.voters.contains(&ReplicaId(id));
        self.raw.raft.prs().iter().filter(|(id, progress)| voter(**id) && progress.matched >= index.0).count()
    }

    /// Returns the last index that `replica` is known to have stored durably. A follower knows this only for itself.
    pub fn matched(&self, replica: ReplicaId) -> Option<Index> {
        if replica == self.setup.replica {
            return Some(self.persisted);
        }
        let progress = self.raw.raft.prs().get(replica.0).filter(|_| self.leading())?;
        Some(Index(progress.matched))
    }

    /// Returns whether `member` is known to have durably stored all entries up to `index`. Meaningful only on a leader.
    pub fn has_matched(&self, member: ReplicaId, index: Index) -> bool {
        self.raw.raft.prs().get(member.0).is_some_and(|progress| progress.matched >= index.0)
    }

    /// Returns the number of voters. For a joint configuration, this is the size of the larger half.
    pub fn voters(&self) -> usize {
        self.conf.voters.len().max(self.conf.outgoing.len())
    }

    /// Returns whether this replica is a voter and the configuration is not joint.
    pub fn votes(&self) -> bool {
        self.conf.voters.contains(&self.setup.replica) && self.conf.outgoing.is_empty()
    }

    pub(crate) fn sole_voter(&self) -> bool {
        let own = self.setup.replica;
        self.conf.voters == [own] && self.conf.outgoing.iter().all(|replica| *replica == own)
    }

    /// Starts a leadership transfer (Ongaro's dissertation, section 3.10) to the most up-to-date voter that is recently
    /// active and not in `excluded`. Proposals are rejected until the transfer completes or times out.
    ///
    /// Returns false if this replica is not the leader or is the only voter. Returns true otherwise, even if no voter
    /// is eligible at the moment, because a later call may find one.
    pub fn transfer_leadership(&mut self, excluded: &[ReplicaId]) -> bool {
        if !self.leading() {
            return false;
        }
        // Another transferee would restart the transfer, and proposals would be rejected for longer.
        if self.is_transferring_leadership() {
            return true;
        }
        let progress = self.raw.raft.prs();
        let eligible = |(id, progress): &(&u64, &Progress)| {
            let (own, id) = (self.setup.replica, ReplicaId(**id));
            // In a joint configuration only the incoming voters are eligible, because the others are about to leave.
            id != own && self.conf.voters.contains(&id) && progress.recent_active && !excluded.contains(&id)
        };
        let transferee = progress.iter().filter(eligible).max_by_key(|(id, progress)| (progress.matched, **id));
        let Some(transferee) = transferee.map(|(id, _)| *id) else {
            // This may be temporary: each quorum check clears `recent_active` until the members respond again.
            return !self.conf.is_alone(self.setup.replica);
        };
        self.raw.transfer_leader(transferee);
        self.set_timeout();
        true
    }

    /// Returns whether this leader has started a leadership transfer that has neither completed nor timed out.
    pub fn is_transferring_leadership(&self) -> bool {
        self.leading() && self.raw.raft.lead_transferee.is_some()
    }

    /// Returns whether this serving leader could transfer leadership to `replica`: another voter that is recently
    /// active and has nearly all committed entries. Always false in a joint configuration.
    pub fn could_lead(&self, replica: ReplicaId) -> bool {
        let voters = self.conf.outgoing.is_empty() && self.conf.voters.contains(&replica);
        let progress = self.raw.raft.prs().get(replica.0);
        let eligible = |member: &Progress| member.recent_active && self.is_within_lag(member);
        self.serving() && voters && replica != self.setup.replica && progress.is_some_and(eligible)
    }

    /// Starts a leadership transfer to `replica`. Returns false if that replica is [not eligible](Self::could_lead), or
    /// if another transfer or a configuration change is pending.
    pub fn transfer_leadership_to(&mut self, replica: ReplicaId) -> bool {
        // A pending configuration change could remove the transferee by the time it is elected.
        if !self.could_lead(replica) || self.is_transferring_leadership() || self.raw.raft.has_pending_conf() {
            return false;
        }
        self.raw.transfer_leader(replica.0);
        self.set_timeout();
        self.is_transferring_leadership()
    }

    pub(super) fn is_within_lag(&self, member: &Progress) -> bool {
        // In a log that is shorter than the limit, a member that has never responded would otherwise count as caught
        // up.
        member.matched > 0 && member.matched.saturating_add(CAUGHT_UP_WITHIN) >= self.commit().0
    }

    /// Registers the nodes of future and recent members. A leader's messages can arrive before the entry that made it a
    /// member.
    pub fn set_addresses(&mut self, members: impl IntoIterator<Item = (NodeId, ReplicaId)>) {
        for (node, replica) in members {
            self.addresses.insert(replica, node);
            self.unconfirmed.retain(|_, unconfirmed| *unconfirmed != replica);
        }
    }

    /// Returns whether the active configuration matches `target` and is not joint.
    pub fn matches_target(&self, target: &[Member]) -> bool {
        Change::is_complete(&self.conf, target)
    }

    /// On a serving leader, proposes the next configuration change towards `target`, if one is possible now.
    /// `controller_index` is the controller log index that `target` is based on; it prevents a stale target from
    /// undoing a newer one.
    pub fn reconfigure(&mut self, target: &[Member], controller_index: Index) {
        // raft-rs silently replaces a change that it rejects with an empty entry, so check its conditions first.
        if !self.serving() || self.raw.raft.has_pending_conf() || self.raw.raft.lead_transferee.is_some() {
            return;
        }
        let progress = self.raw.raft.prs();
        let caught_up = |replica: ReplicaId| progress.get(replica.0).is_some_and(|member| self.is_within_lag(member));
        let is_active = |replica: ReplicaId| progress.get(replica.0).is_some_and(|member| member.recent_active);
        if let Some(change) = Change::towards(&self.conf, (target, controller_index), self.setup.replica, caught_up)
            && change.keeps_majority(&self.conf, &|replica| replica == self.setup.replica || is_active(replica))
        {
            self.propose_change(&change);
        }
    }

    pub(super) fn propose_change(&mut self, change: &Change) {
        test_check!(self.checks, super::check::check_change(self, change));
        let mut entry = Entry::default();
        entry.set_entry_type(EntryType::EntryConfChangeV2);
        entry.data = change.encode();
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgPropose);
        message.from = self.setup.replica.0;
        message.entries = vec![entry].into();
        // Fails only at the limit on uncommitted bytes. The caller retries.
        let _ = self.raw.step(message);
        self.set_timeout();
    }

    /// Emits an event with the active configuration.
    pub fn emit_configured(&self, events: &mut Effects) {
        self.conf.emit_configured(self.setup.group, self.conf_index, events);
    }

    /// Applies a committed configuration change.
    pub(super) fn apply_conf_change(&mut self, entry: &Entry) {
        let change = Change::decode(entry.data.clone()).expect("configuration changes in the log have been validated");
        self.addresses.extend(change.nodes.iter().map(|(node, replica)| (*replica, *node)));
        let is_confirmation = change.learning.is_empty()
            && change.removed.is_empty()
            && matches!(change.promoted[..], [voter] if self.conf.voters.contains(&voter));
        // A confirmation proves only that the changes before it are known to be committed, so a later one voids it.
        self.confirmed_at = if is_confirmation { change.asked } else { Index(0) };
        // An inapplicable change is ignored. That is safe, because every replica ignores it.
        if let Ok(state) = self.raw.apply_conf_change(&change.to_raft()) {
            // The change that leaves a joint configuration has no controller index, and must not let stale targets
            // pass.
            let asked = self.conf.asked.max(change.asked);
            self.conf = Conf::from_raft(&state, asked, |replica| self.addresses.get(&replica).copied());
            self.raw.mut_store().set_conf(state);
        }
        test_assert!(
            self.checks,
            Index(entry.index) > self.conf_index,
            "a change is relative to the one before, so each applies once and in order"
        );
        self.conf_index = Index(entry.index);
        self.update_followers();
        let own = self.setup.replica;
        let votes = self.conf.voters.contains(&own) || self.conf.outgoing.contains(&own);
        if self.raw.raft.state == StateRole::Leader && !votes {
            // This leader is no longer a voter. raft-rs would keep it as leader, and panic on the next persistence
            // notification.
            let term = self.raw.raft.term;
            self.raw.raft.become_follower(term, 0);
        }
        self.set_timeout();
    }
}
