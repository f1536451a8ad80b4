//! Detects that this broker or another one has outdated state, and keeps it from acknowledging anything.
//!
//! Each broker compares the reports of the others with its metadata image, and responds with what the image knows. The
//! receiver draws the conclusion itself, so a delayed message cannot stop a healthy broker.

use super::Broker;
use super::storage::Owner;
use crate::cluster_view::outdated::{Cause, clone_problem};
use crate::controller::members::MembersRequest;
use crate::disk::DiskCommand;
use crate::effect::Effects;
use crate::event::Event;
use crate::id::{FileId, NodeId, RaftGroupId, Term};
use crate::level::FeatureLevel;
use crate::membership::Start;
use crate::peer_protocol::Envelope;
use crate::peer_protocol::members::MembersStatus;
use crate::raft::Conflict;
use crate::replica::Replica;
use crate::rng::mix;

impl Broker {
    pub(super) fn nonce(&self) -> u64 {
        mix(self.boot.seed ^ mix(self.boot.counter))
    }

    /// Acts on the evidence of outdated state in an envelope. Returns `false` if the rest of it must be ignored.
    pub(super) fn screen_envelope(&mut self, from: NodeId, envelope: &Envelope, out: &mut Effects) -> bool {
        let members = envelope.status.as_ref().map(|status| &status.members);
        let sender = members.and_then(|members| members.sender.as_ref());
        let response = self.knowledge_of(from, envelope);
        let is_ignored = response.retired.is_some() || sender.is_some_and(|sender| sender.is_outdated);
        if response != MembersStatus::default()
            && let Some(status) = self.members_status(from)
        {
            *status = MembersStatus { sender: status.sender.take(), ..response };
        }
        if let Some(sender) = sender
            && self.cluster.peers.reported(from, sender.clone(), self.config.settings.broker_session_timeout)
        {
            out.event(Event::Note(clone_problem(from)));
        }
        if is_ignored {
            self.cluster.members.unlisted_envelopes += 1;
            return false;
        }
        if let Some(members) = members {
            self.accept_knowledge(from, members, out);
        }
        for message in &envelope.messages {
            match self.replicas.get(message.group).and_then(|replica| replica.raft.conflict(from, message)) {
                Some(Conflict::Forgotten) => self.stop_replicas(Cause::OlderCopy, out),
                Some(Conflict::Contradicted) => {
                    self.replicas.stop(message.group);
                    self.cluster.outdated.contradicted.insert(message.group);
                    self.report_problem(out);
                }
                Some(Conflict::FollowerAhead) => {
                    let name = self.replicas.name_of(message.group);
                    out.event(Event::Note(format!(
                        "stepping down as leader of {name}: node {from} has committed more"
                    )));
                    self.replicas.touch(message.group).into_iter().for_each(|replica| replica.raft.step_down());
                }
                None => {}
            }
        }
        true
    }

    /// Returns what the image knows and the sender of an envelope may not.
    fn knowledge_of(&self, from: NodeId, envelope: &Envelope) -> MembersStatus {
        let mut known = MembersStatus::default();
        let Some(image) = self.replicas.image() else { return known };
        let status = envelope.status.as_ref();
        if let Some(sender) = status.and_then(|status| status.members.sender.as_ref()) {
            // The image does not list an initial voter's directory that was replaced before it had registered.
            let is_retired = image.brokers().get(&from).is_some_and(|broker| {
                broker.has_retired(sender.directory)
                    || broker.directory != sender.directory && self.cluster.was_formed_with(sender.directory)
            });
            known.retired = is_retired.then_some(sender.directory);
            known.start = image.start_of(from).filter(|start| start.nonce != sender.nonce && !sender.is_outdated);
        } else if status.is_some_and(|status| status.lists_all_leaders) {
            // Its directory is from before feature level 12.
            known.start = image.start_of(from);
        }
        for (group, term) in &envelope.leading {
            known
                .terms_min
                .extend(image.last_recovery(*group).filter(|it| it.term > *term).map(|it| (*group, it.term)));
        }
        known
    }

    fn accept_knowledge(&mut self, from: NodeId, known: &MembersStatus, out: &mut Effects) {
        if known.retired == Some(self.config.directory) {
            self.stop_replicas(Cause::Retired, out);
        }
        if known.start.is_some_and(|start| self.cluster.outdated.is_older_than(start, self.nonce())) {
            self.stop_replicas(Cause::OlderCopy, out);
        }
        for (group, term) in &known.terms_min {
            let is_local = *group != RaftGroupId::CONTROLLER && self.replicas.get(*group).is_some();
            if is_local && self.cluster.outdated.require_term(*group, *term, self.now.mono) {
                self.requests.changed = true;
                let reason = match *term {
                    Term(u64::MAX) => "it has committed other entries: see `tidelog cluster status`",
                    _ => "a forced recovery has replaced the replica on this broker",
                };
                let name = self.replicas.name_of(*group);
                out.event(Event::Note(format!(
                    "refusing the clients of {name}, because node {from} reports that {reason}"
                )));
            }
        }
    }

    /// Compares this broker with its own image, and reports its start. Runs in each gossip round.
    pub(super) fn review_outdated(&mut self, out: &mut Effects) {
        let node = self.config.node;
        let replicas = &self.replicas;
        self.cluster.outdated.contradicted.retain(|group| replicas.get(*group).is_some_and(|it| it.raft.is_stopped()));
        let Some((image, controller)) = replicas.image().zip(replicas.get(RaftGroupId::CONTROLLER)) else { return };
        let raft = &controller.raft;
        // Without a controller, a broker cannot learn of a recovery from its own image.
        if raft.leader().is_some() {
            self.cluster.outdated.expire_terms(self.now.mono, self.config.settings.broker_session_timeout);
        }
        // A directory that was admitted later belongs to the cluster that has called, whatever its image shows so far.
        if let Some(caller) = self.cluster.calls.second_cluster(image, self.registered())
            && self.cluster.was_formed_with(self.config.directory)
        {
            return self.stop_replicas(Cause::SecondCluster(caller), out);
        }
        if self.cluster.outdated.cause.is_none() && self.cluster.calls.take_marker() {
            return self.disk(Owner::Cleanup, DiskCommand::Remove { file: FileId::SECOND_CLUSTER }, out);
        }
        let stored = image.start_of(node);
        let own = image.brokers().get(&node).filter(|own| own.directory == self.config.directory);
        if own.is_some_and(|own| own.boot > self.boot.counter)
            || stored.is_some_and(|start| self.cluster.outdated.is_older_than(start, self.nonce()))
        {
            return self.stop_replicas(Cause::OlderCopy, out);
        }
        if image.level() >= FeatureLevel::LINKS {
            let marked = stored.filter(|start| start.nonce == self.nonce()).map(|start| start.entry.1);
            self.cluster.outdated.marks.update(
                self.now.mono,
                marked,
                raft.last(),
                self.config.settings.broker_session_timeout,
            );
        }
        if let Some(start) = self.unreported_start().filter(|start| raft.persisted() >= start.entry.1) {
            self.send_members_command(MembersRequest::Start { node, boot: self.boot.counter, start });
        }
    }

    /// Returns this incarnation's start, if it has registered, and the image lacks it or a mark is due.
    pub(super) fn unreported_start(&self) -> Option<Start> {
        let (node, nonce) = (self.config.node, self.nonce());
        let image = self.replicas.image().filter(|image| image.level() >= FeatureLevel::MEMBER_GOSSIP)?;
        let Replica { raft, machine, .. } = self.replicas.get(RaftGroupId::CONTROLLER)?;
        // No directory is older than a node's first incarnation, and only another member can notice one.
        let has_predecessor = self.boot.counter > 1 || !image.brokers().get(&node)?.retired.is_empty();
        let is_missing = has_predecessor && image.start_of(node).is_none_or(|start| start.nonce != nonce);
        let is_useful = image.controllers().len() > 1 && !raft.is_stopped();
        let is_due = (is_missing || self.cluster.outdated.marks.is_due()) && is_useful && self.registered();
        is_due.then(|| Start { nonce, replica: raft.replica(), entry: (machine.applied_term, machine.applied) })
    }

    pub(super) fn stop_replicas(&mut self, cause: Cause, out: &mut Effects) {
        if self.cluster.outdated.cause.is_some() {
            return;
        }
        // The broker that has the evidence may restart before this one does.
        let marker = match cause {
            Cause::OlderCopy => Some(FileId::OLDER_COPY),
            Cause::SecondCluster(_) => Some(FileId::SECOND_CLUSTER),
            Cause::Retired => None,
        };
        if let Some(file) = marker {
            self.disk(Owner::Cleanup, DiskCommand::Allocate { file, len: 0 }, out);
        }
        self.cluster.outdated.cause = Some(cause);
        let groups: Vec<RaftGroupId> = self.replicas.iter().map(|(group, _)| group).collect();
        groups.into_iter().for_each(|group| self.replicas.stop(group));
        self.report_problem(out);
    }

    fn report_problem(&mut self, out: &mut Effects) {
        self.requests.changed = true;
        if let Some(problem) = self.cluster.outdated.problem(self.config.node, |group| self.replicas.name_of(group)) {
            out.event(Event::Note(problem));
        }
    }
}
