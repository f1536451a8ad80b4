//! Message handling and timers of the formation protocol, which the parent module describes.

use super::{
    Applicant, BootstrapRecord, BootstrapVote, Formation, InitialVoter, Message, PeerHello, Record, Report, Role, Task,
};
use crate::coverage;
use crate::id::{ClusterId, DirectoryId, NodeId, ReplicaId};
use crate::level::FeatureLevel;
use crate::limits::UNCONFIRMED_BROKERS_MAX;
use crate::mutants::Mutant;
use crate::rng::{Rng, mix};
use crate::time::{Duration, Instant};

/// The random stream from which cluster ids are drawn.
const CLUSTER_STREAM: u64 = 0x666f_726d;

impl Formation {
    pub(super) fn bootstrap_node(&self) -> NodeId {
        *self.setup.voters.first().expect("the voter list is not empty")
    }

    pub(super) fn is_bootstrap_node(&self) -> bool {
        self.bootstrap_node() == self.setup.node && !self.joining.joins
    }

    pub(super) fn other_voters(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.setup.voters.iter().copied().filter(|node| *node != self.setup.node)
    }

    pub(super) fn has_voted(&self, node: NodeId) -> bool {
        self.votes.get(&node).is_some_and(|peer| peer.vote == Some(self.setup.directory))
    }

    /// Resends messages and starts pending writes that are due. Does nothing until the formation files have been read.
    pub fn tick(&mut self, now: Instant) {
        if self.is_waiting() && now >= self.next_send {
            let first = self.next_send == Instant::default();
            self.next_send = now + self.setup.every;
            if first && self.setup.mutants.planted(Mutant::FormsLate) {
                self.next_send = now + Duration::from_secs(6);
                return;
            }
            self.try_bootstrap();
            self.broadcast();
        }
        // Rate-limited, so that a write that failed on a full disk is not retried in a tight loop.
        if self.needs_update()
            && now >= self.next_update
            && let Some(record) = self.record.clone()
        {
            self.next_update = now + self.setup.every;
            self.task = self.to_write(record);
        }
    }

    /// Returns the time at which [`Formation::tick`] is next due, if any.
    pub fn next_wake(&self) -> Option<Instant> {
        let waiting = self.is_waiting() && !matches!(self.task, Task::Stopped);
        if self.needs_update() { Some(self.next_update) } else { waiting.then_some(self.next_send) }
    }

    /// Whether this broker periodically sends `Hello` or `Join` messages.
    fn is_waiting(&self) -> bool {
        self.loaded && (self.member_record().is_none() || self.renews > 0)
    }

    /// Handles a message from another broker. `newest` is the highest feature level that the sender supports.
    pub fn receive(&mut self, from: NodeId, newest: FeatureLevel, message: Message) {
        if !self.loaded || matches!(self.task, Task::Stopped) || from == self.setup.node {
            return;
        }
        match message {
            Message::Hello { directory, voters, pledge: vote, nonce, echo } => {
                let peer = PeerHello { directory, vote, newest };
                self.on_hello(from, voters, peer, (nonce, echo));
            }
            Message::Formed { directory, charter: bootstrap } => self.on_formed(from, directory, bootstrap),
            Message::Join { directory, cluster, host, port, renews } => {
                self.on_join(from, cluster, Applicant { directory, host, port, renews });
            }
            Message::Admitted { directory: _, cluster, admitted, replica, renews } => {
                self.on_admitted((cluster, admitted, renews), replica);
            }
            Message::ApplicationWanted { .. } => self.on_application_wanted(from),
            Message::Apply { directory, cluster, application } if cluster == self.cluster() => {
                self.on_application(from, directory, application);
            }
            Message::Apply { .. } => {}
            Message::Refused { refused, reason, .. } => self.on_refusal(refused, reason),
            Message::Removed { removed, .. } => self.on_removal(removed),
        }
    }

    fn on_hello(&mut self, from: NodeId, voters: Vec<NodeId>, peer: PeerHello, (nonce, echo): (u64, u64)) {
        if self.member_record().is_some() {
            return self.send_bootstrap_record(from);
        }
        if matches!(self.record, Some(Record::Charter(..))) || self.joining.joins {
            return;
        }
        if !self.check_voter_list(from, voters) {
            // The periodic `Hello` goes only to our own voters. Respond, so that the sender also detects the mismatch.
            if !self.setup.voters.contains(&from) {
                self.send_hello(from);
            }
            return;
        }
        if !self.setup.voters.contains(&from) {
            return;
        }
        self.echoes.insert(from, nonce);
        let fresh = echo == self.nonce();
        let accepted = fresh || self.setup.mutants.planted(Mutant::StalePledge);
        if self.is_bootstrap_node() {
            if accepted && peer.vote == Some(self.setup.directory) {
                self.votes.insert(from, peer);
                self.try_bootstrap();
            } else {
                if fresh {
                    self.votes.remove(&from);
                }
                self.send_hello(from);
            }
        } else if from == self.bootstrap_node() && self.setup.voters.contains(&self.setup.node) {
            self.cast_vote(from, peer.directory, fresh);
        }
    }

    /// Handles a `Hello` from the bootstrap node. A new vote is persisted first, and sent once it is durable.
    fn cast_vote(&mut self, from: NodeId, founder: DirectoryId, fresh: bool) {
        let before = match &self.record {
            Some(Record::Pledge(vote)) => Some(vote.founder),
            Some(Record::Charter(..)) | None => None,
        };
        if before == Some(founder) || (before.is_some() && !fresh) {
            return self.send_hello(from);
        }
        if before.is_some() {
            self.reports.push(Report::Sometimes(coverage::PLEDGED_AGAIN));
        }
        self.write(Record::Pledge(BootstrapVote { founder }));
    }

    /// Changes with every incarnation and every record written.
    fn nonce(&self) -> u64 {
        mix(self.setup.seed ^ self.write_count.rotate_left(32)) | 1
    }

    /// On the bootstrap node, writes the bootstrap record once every other voter has voted for this data directory.
    pub(super) fn try_bootstrap(&mut self) {
        let not_formed = !matches!(self.record, Some(Record::Charter(..)));
        let all = self.other_voters().all(|node| self.has_voted(node));
        if !(self.idle() && not_formed && self.is_bootstrap_node() && all) || self.joining.hold.is_some() {
            return;
        }
        let setup = &self.setup;
        let directory = |node: NodeId| match self.votes.get(&node) {
            Some(peer) if node != setup.node => peer.directory,
            _ => setup.directory,
        };
        let voter = |(node, replica): (&NodeId, u64)| InitialVoter {
            node: *node,
            directory: directory(*node),
            replica: ReplicaId(replica),
        };
        let members: Vec<InitialVoter> = setup.voters.iter().zip(1..).map(voter).collect();
        let level = self.other_voters().filter_map(|node| self.votes.get(&node)).map(|peer| peer.newest);
        let level = level.fold(setup.newest, FeatureLevel::min);
        let bootstrap = BootstrapRecord { cluster: self.new_cluster_id(), founder: setup.directory, members, level };
        let own = bootstrap
            .members
            .iter()
            .find(|voter| voter.node == setup.node)
            .expect("the bootstrap node is a voter")
            .replica;
        self.write(Record::Charter(bootstrap, Role::Member(own)));
    }

    /// Derives a cluster id from the directory id and the seed, so that it is unique and differs between incarnations.
    fn new_cluster_id(&self) -> ClusterId {
        let mut rng = Rng::stream(self.setup.seed, &[CLUSTER_STREAM]);
        let mut id = self.setup.directory.0;
        id.iter_mut().for_each(|byte| *byte ^= rng.next_u64() as u8);
        if id == [0; 16] { ClusterId([1; 16]) } else { ClusterId(id) }
    }

    /// Handles a bootstrap record sent by a member.
    fn on_formed(&mut self, from: NodeId, directory: DirectoryId, bootstrap: BootstrapRecord) {
        if let Some(own) = self.member_record() {
            let (own, other) = (own.cluster, bootstrap.cluster);
            if own != other {
                self.warn_once(from, |from| {
                    format!("broker {from} belongs to cluster {other}, but this broker belongs to cluster {own}")
                });
            }
            return;
        }
        if !(self.joining.joins || self.check_voter_list(from, bootstrap.voters().collect())) || !self.idle() {
            return;
        }
        let any_disk = self.setup.mutants.planted(Mutant::WipedKeepsIdentity);
        let own = |voter: &&InitialVoter| {
            voter.node == self.setup.node && (any_disk || voter.directory == self.setup.directory)
        };
        let role = bootstrap.members.iter().find(own).map_or(Role::Observer, |voter| Role::Member(voter.replica));
        match role {
            Role::Member(_) => {
                // A record that comes directly from its author is accepted only if we voted for the author's directory.
                // Otherwise it may be a delayed message from a wiped directory, which no other broker ever accepted. A
                // relayed record is safe: only members relay, so at least one other broker has accepted it.
                let relayed = bootstrap.founder != directory;
                let voted = matches!(&self.record, Some(Record::Pledge(own)) if own.founder == bootstrap.founder);
                if !relayed && !voted {
                    return;
                }
                if relayed {
                    self.reports.push(Report::Sometimes(coverage::CHARTER_PASSED_ON));
                }
            }
            Role::Observer => {
                if self.cluster() == bootstrap.cluster {
                    return;
                }
                self.reports.push(Report::Sometimes(coverage::BECAME_OBSERVER));
            }
        }
        self.write(Record::Charter(bootstrap, role));
    }

    fn on_join(&mut self, from: NodeId, cluster: ClusterId, applicant: Applicant) {
        let Some(bootstrap) = self.member_record() else { return };
        if bootstrap.cluster != cluster {
            return self.send_bootstrap_record(from);
        }
        // Only the metadata image shows whether any other node is new. It repeats its request.
        let is_founder = bootstrap.voters().any(|voter| voter == from);
        if !is_founder && self.level >= FeatureLevel::SCALING && !self.joining.knows_members() {
            return;
        }
        self.join_requests.insert(from);
        if self.applicants.len() >= UNCONFIRMED_BROKERS_MAX {
            self.applicants.retain(|node, _| !self.joining.is_newcomer(*node));
        }
        let known = self.applicants.get(&from) == Some(&applicant);
        if known || (self.applicants.len() >= UNCONFIRMED_BROKERS_MAX && !self.applicants.contains_key(&from)) {
            return;
        }
        let Applicant { directory, renews, .. } = applicant;
        self.applicants.insert(from, applicant);
        // A new node needs no operator, and neither does a member.
        if self.joining.is_newcomer(from) || (renews == 0 && self.joining.has_joined(from, directory)) {
            return;
        }
        self.note(match renews {
            0 => format!(
                "broker {from} requests admission: the cluster was formed without its data directory ({directory})"
            ),
            _ => format!("broker {from} requests a new controller replica id: its journal was damaged"),
        });
    }

    /// Accepts the replica id granted in response to this broker's join request. No other directory has used that id.
    /// For a renewal, the boot counter must match: an earlier incarnation may have used an id granted to it.
    fn on_admitted(&mut self, grant: (ClusterId, DirectoryId, u64), replica: ReplicaId) {
        let Some(Record::Charter(bootstrap, role)) = &self.record else { return };
        let is_initial_id = bootstrap.members.iter().any(|voter| voter.replica == replica);
        let waiting = *role == Role::Observer || self.renews > 0;
        if waiting && grant == (bootstrap.cluster, self.setup.directory, self.renews) && !is_initial_id && self.idle() {
            let bootstrap = bootstrap.clone();
            self.reports.push(Report::Sometimes(match self.renews {
                0 => coverage::ADMITTED,
                _ => coverage::CONTROLLER_RENEWED,
            }));
            self.write(Record::Charter(bootstrap, Role::Member(replica)));
        }
    }

    /// Notifies an applicant that it has been admitted. Does nothing unless this broker is a member.
    pub fn send_admitted(&mut self, node: NodeId, admitted: DirectoryId, renews: u64, replica: ReplicaId) {
        if let Some(bootstrap) = self.member_record() {
            let (directory, cluster) = (self.setup.directory, bootstrap.cluster);
            self.sends.push((node, Message::Admitted { directory, cluster, admitted, replica, renews }));
        }
    }

    fn send_bootstrap_record(&mut self, to: NodeId) {
        if let Some(bootstrap) = self.member_record() {
            let message = Message::Formed { directory: self.setup.directory, charter: bootstrap.clone() };
            self.sends.push((to, message));
        }
    }

    /// Notifies the brokers that wait for the record that just became durable, ahead of the next periodic send.
    pub(super) fn announce_record(&mut self) {
        match &self.record {
            Some(Record::Pledge(_)) => self.send_hello(self.bootstrap_node()),
            Some(Record::Charter(_, Role::Member(_))) if self.is_bootstrap_node() => {
                let others: Vec<NodeId> = self.other_voters().collect();
                others.into_iter().for_each(|node| self.send_bootstrap_record(node));
            }
            Some(Record::Charter(_, Role::Observer)) => self.broadcast(),
            Some(Record::Charter(_, Role::Member(_))) | None => {}
        }
    }

    /// Sends `Hello` or `Join`, depending on the current record, to all other voters and contacts.
    fn broadcast(&mut self) {
        let others = self.recipients();
        match &self.record {
            Some(Record::Charter(_, Role::Member(_))) if self.renews == 0 => {}
            Some(Record::Pledge(_)) | None if !self.joining.joins => {
                others.into_iter().for_each(|node| self.send_hello(node));
            }
            Some(Record::Charter(..) | Record::Pledge(_)) | None => self.send_join(),
        }
    }

    /// Sends `Join` to all other voters and contacts. Their responses change nothing for a member, unless it was removed.
    pub(crate) fn send_join(&mut self) {
        let join = Message::Join {
            directory: self.setup.directory,
            cluster: self.cluster(),
            host: self.setup.host.clone(),
            port: self.setup.port,
            renews: self.renews,
        };
        let others = self.recipients();
        self.sends.extend(others.into_iter().map(|node| (node, join.clone())));
    }

    fn send_hello(&mut self, to: NodeId) {
        let vote = match &self.record {
            Some(Record::Pledge(vote)) => Some(vote.founder),
            Some(Record::Charter(..)) | None => None,
        };
        let hello = Message::Hello {
            directory: self.setup.directory,
            voters: self.setup.voters.clone(),
            pledge: vote,
            nonce: self.nonce(),
            echo: self.echoes.get(&to).copied().unwrap_or(0),
        };
        self.sends.push((to, hello));
    }

    fn write(&mut self, record: Record) {
        assert!(self.is_waiting(), "a member's record changes only during a renewal");
        if self.idle() {
            self.task = self.to_write(record);
        }
    }

    /// Returns whether `from` has the same voter list as this broker. Logs a mismatch once per change of that list.
    fn check_voter_list(&mut self, from: NodeId, voters: Vec<NodeId>) -> bool {
        let any = self.setup.mutants.planted(Mutant::AnyListHeard);
        if voters == self.setup.voters || any {
            self.mismatched.remove(&from);
            return true;
        }
        self.votes.remove(&from);
        let has_capacity = self.mismatched.len() < UNCONFIRMED_BROKERS_MAX || self.mismatched.contains_key(&from);
        if has_capacity && self.mismatched.insert(from, voters.clone()).as_ref() != Some(&voters) {
            let text = self.describe_peer_mismatch();
            self.note(format!("waiting for {text}"));
        }
        false
    }

    /// Logs at most one message per broker.
    fn warn_once(&mut self, node: NodeId, text: impl FnOnce(NodeId) -> String) {
        if self.warned.len() < UNCONFIRMED_BROKERS_MAX && self.warned.insert(node) {
            self.note(text(node));
        }
    }
}
