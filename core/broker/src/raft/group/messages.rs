//! Receiving and sending Raft messages.
//!
//! A message reaches raft-rs only if its sender matches the node known for that replica, and it passes the checks in
//! `adapter`.

use raft::StateRole;
use raft::eraftpb::{Message, MessageType};

use super::disk::is_hole;
use super::{RaftGroup, memory};
use crate::id::{Index, NodeId, RaftGroupId, ReplicaId};
use crate::mutants::Mutant;
use crate::peer_protocol::{GroupMessage, MessageKind, RaftMessage};
use crate::raft::adapter::{self, Refused};
use crate::raft::types::{Output, Setup};

impl RaftGroup {
    /// Handles a Raft message from broker `node`.
    ///
    /// # Errors
    /// Fails if the sender, the addressee or the contents are invalid.
    pub fn receive(&mut self, node: NodeId, message: GroupMessage) -> Result<(), Refused> {
        let GroupMessage { group, from, to, raft } = message;
        self.validate_sender(node, group, from, to)?;
        self.learn_address(node, from);
        // A snapshot is about to replace the state that a frozen replica's response would describe.
        if self.frozen || self.stopped {
            return Ok(());
        }
        if raft.kind == MessageKind::AppendResponse && !raft.reject {
            memory::verify_before_commit(self);
        } else if (raft.kind == MessageKind::Append || raft.commit > self.commit()) && !self.own.is_dropping() {
            memory::verify_own(self);
        }
        // A response could acknowledge an entry that is about to be dropped.
        if self.own.is_dropping() {
            return Ok(());
        }
        let leading = self.is_elected().then(|| self.term());
        let (kind, index) = (raft.kind, raft.index);
        let is_replaced_candidate = matches!(kind, MessageKind::PreVote | MessageKind::Vote)
            && self.predates_recovery(raft.log_term, raft.term);
        let mut message = adapter::inbound(raft, from, to, self.last(), leading)?;
        // The recovery of the controller has replaced that log, so it must never win an election.
        if is_replaced_candidate {
            return Ok(());
        }
        let late = match message.get_msg_type() {
            MessageType::MsgRequestVoteResponse => self.setup.mutants.planted(Mutant::LateVoteCounts),
            MessageType::MsgAppend => self.setup.mutants.planted(Mutant::LateAppendCounts),
            _ => false,
        };
        if late {
            message.term = self.raw.raft.term;
        }
        let is_response = matches!(kind, MessageKind::AppendResponse | MessageKind::HeartbeatResponse);
        // A delayed response from an earlier term does not show that its sender follows this leader.
        if is_response && leading.is_some_and(|term| term.0 == message.term) {
            self.follower_responded(from);
        }
        // Ignore a rejection at or below the match index. It is a delayed response to an earlier probe, and would make
        // raft-rs search entries that have been released.
        let matched = self.raw.raft.prs().get(from.0).map_or(0, |progress| progress.matched);
        if leading.is_some()
            && message.get_msg_type() == MessageType::MsgAppendResponse
            && message.reject
            && message.index <= matched
        {
            return Ok(());
        }
        // Vote requests are sent only once the log is durable, so an earlier grant cannot be genuine. raft-rs asserts
        // that the winner's log is persisted.
        let log = &self.raw.raft.raft_log;
        let votes_requested = self.raw.raft.state != StateRole::Candidate || log.persisted == log.last_index();
        if message.get_msg_type() == MessageType::MsgRequestVoteResponse && !message.reject && !votes_requested {
            return Ok(());
        }
        if message.get_msg_type() == MessageType::MsgTimeoutNow {
            // A sole voter would win at once, and raft-rs asserts that the winner's log is persisted.
            if self.sole_voter() {
                return Err(Refused::Malformed);
            }
            self.campaigns += 1;
            self.is_transferee = true;
        }
        if self.setup.mutants.planted(Mutant::DuplicateAppendTruncates) {
            self.truncate_after_append(&message);
        }
        let term = message.term;
        let end = Index(message.index + message.entries.len() as u64);
        // An error means that raft-rs ignored the message.
        let _ = self.raw.step(message);
        self.set_timeout();
        if kind == MessageKind::Append {
            self.own.received(end, self.last());
        }
        // The commit index of a deposed leader is outdated, and would let this replica count as caught up too early.
        if term == self.raw.raft.term {
            self.on_heartbeat(kind, index);
        }
        Ok(())
    }

    /// Checks that a message is addressed to this replica and comes from a known replica on `node`.
    ///
    /// # Errors
    /// Returns [`Refused::Stranger`] otherwise.
    pub fn validate_sender(
        &self,
        node: NodeId,
        group: RaftGroupId,
        from: ReplicaId,
        to: ReplicaId,
    ) -> Result<(), Refused> {
        // A replica that is not a member yet accepts unknown senders, because its configuration may be out of date.
        let joining = || !self.conf.contains(self.setup.replica);
        // Partitions learn of new replicas from the metadata image. The controller's replica cannot: if it missed an
        // admission, the admitted broker may be the leader that has to send it. Replica ids only grow.
        let admitted = || group == RaftGroupId::CONTROLLER && self.conf.nodes.iter().all(|(_, member)| *member < from);
        let member = self.addresses.get(&from).map_or_else(|| joining() || admitted(), |address| *address == node);
        // A message for an earlier replica on this broker relies on that replica's log and votes, which this one lacks.
        let ours = group == self.setup.group && to == self.setup.replica && from != to;
        if ours && member { Ok(()) } else { Err(Refused::Stranger) }
    }

    /// Records the node of an unknown sender. Replaces the node's previous unconfirmed replica, if any.
    pub(super) fn learn_address(&mut self, node: NodeId, replica: ReplicaId) {
        if self.addresses.contains_key(&replica) {
            return;
        }
        if let Some(before) = self.unconfirmed.insert(node, replica)
            && !self.conf.contains(before)
        {
            self.addresses.remove(&before);
        }
        self.addresses.insert(replica, node);
    }

    /// Planted bug: truncates the log after the entries of an append, even if they are all duplicates.
    fn truncate_after_append(&mut self, message: &Message) {
        let current = message.term == self.raw.raft.term;
        let log = &mut self.raw.raft.raft_log;
        let Some(first) = message.entries.first() else { return };
        if message.get_msg_type() == MessageType::MsgAppend
            && current
            && first.index > log.committed
            && first.index <= log.last_index()
            && log.match_term(message.index, message.log_term)
        {
            log.append(&message.entries);
            log.persisted = log.persisted.min(first.index - 1);
        }
    }

    pub(super) fn send_messages(&mut self, messages: Vec<Message>, output: &mut Output) {
        for message in messages {
            if message.get_msg_type() == MessageType::MsgSnapshot {
                // Not sent. The owner transfers the checkpoint's files instead.
                let to = ReplicaId(message.to);
                // An offer carries the current term, in which the leader of an earlier term may be only a follower.
                if message.term == self.raw.raft.term {
                    output.snapshots.extend(self.addresses.get(&to).map(|node| (*node, to)));
                }
                continue;
            }
            // A follower would take a hole for the entry.
            if message.entries.iter().any(is_hole) {
                continue;
            }
            let Some((to, mut raft)) = adapter::outbound(message) else {
                continue;
            };
            if !raft.entries.is_empty() && !memory::verify_append(self, to, &raft, output) {
                continue;
            }
            if raft.kind == MessageKind::Heartbeat {
                raft.index = self.heartbeat_commit();
            } else if raft.kind == MessageKind::Append && self.raw.store().term_at(raft.index) == Some(raft.log_term) {
                // The entry may have been replaced while the message waited, hence the check of its term. The digest of
                // another entry would look like a contradiction, and stop the follower.
                raft.reject_hint = self.digest_at(raft.index);
            }
            test_check!(self.checks, super::check::check_message(self, &raft));
            if let Some(&node) = self.addresses.get(&to) {
                output.messages.push((node, self.addressed(to, raft)));
            }
        }
    }

    fn addressed(&self, to: ReplicaId, raft: RaftMessage) -> GroupMessage {
        let Setup { group, replica, .. } = self.setup;
        GroupMessage { group, from: replica, to, raft }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::Term;
    use crate::mutants::Mutants;
    use crate::peer_protocol::MessageKind;
    use crate::raft::types::Recovered;

    #[test]
    fn only_one_unconfirmed_replica_is_kept_per_node() {
        let (group, replica) = (RaftGroupId(3), ReplicaId(9));
        let members = (1..=3).map(|node| (NodeId(node), ReplicaId(node.into()), true)).collect();
        let setup = Setup {
            group,
            replica,
            members,
            seed: 1,
            election_ticks_min: 10,
            election_ticks_max: 20,
            heartbeat_ticks: 2,
            append_bytes: 1024 * 1024,
            limits: Default::default(),
            mutants: Mutants::default(),
        };
        // This replica is not a member yet, and knows only the initial members.
        let mut newcomer = RaftGroup::new(setup, Recovered::default());
        for from in (4..1_000).filter(|id| *id != replica.0) {
            let raft = RaftMessage { kind: MessageKind::Heartbeat, term: Term(from), ..RaftMessage::default() };
            let message = GroupMessage { group, from: ReplicaId(from), to: replica, raft };
            newcomer.receive(NodeId(2), message).expect("a joining replica accepts unknown senders");
        }
        assert_eq!(newcomer.addresses.len(), 4);
        assert_eq!(newcomer.leader(), Some((NodeId(2), ReplicaId(999))));
        let registered = (NodeId(2), ReplicaId(999));
        newcomer.set_addresses([registered]);
        newcomer.learn_address(NodeId(2), ReplicaId(1_000));
        assert!(newcomer.addresses.contains_key(&registered.1), "a registered address must not be evicted");
    }
}
