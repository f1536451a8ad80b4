//! A broker's knowledge of the cluster beyond its own replicas: the cluster's identity, the leader of each Raft group,
//! the state of the other brokers, pending controller commands, and outgoing messages to other brokers.
//!
//! This module is independent of client requests. The caller that submits a command handles its outcome.

mod balancer;
pub(crate) mod calls;
pub(crate) mod clock;
pub(crate) mod commands;
pub(crate) mod fencing;
pub(crate) mod handover;
pub(crate) mod leaders;
pub(crate) mod members;
#[cfg(test)]
mod model_tests;
pub(crate) mod moves;
mod older_peers;
pub(crate) mod outdated;
pub(crate) mod peers;
pub(crate) mod preferred_leaders;
mod reachability;
mod voters;

use std::collections::BTreeSet;

use crate::collections::VecMap;
use crate::config::{Boot, Config};
use crate::controller::command::TopicKind;
use crate::controller::image::Image;
use crate::coordinator;
use crate::disk::DiskCommand;
use crate::formation::{BootstrapRecord, Formation, Joining, Membership, Role, Setup};
use crate::id::{ClusterId, DirectoryId, FileId, FileIds, NodeId, RaftGroupId, ReplicaId};
use crate::level::FeatureLevel;
use crate::limits::UNCONFIRMED_BROKERS_MAX;
use crate::membership::Application;
use crate::mutants::Mutant;
use crate::peer_protocol::{BrokerStatus, Envelope, EnvelopeFormat, Watermarks};
use crate::replica::{Replica, Replicas};
use crate::time::Instant;
use commands::Commands;
use fencing::Fencing;
use leaders::Leaders;
use members::MemberTracker;
use peers::Peers;
use preferred_leaders::PreferredLeaders;

/// The cluster-level state of one broker.
#[derive(Default, Debug)]
pub(crate) struct Cluster {
    formation: Option<Formation>,
    /// The cluster's bootstrap record and this broker's role. Set once they are durable.
    bootstrap: Option<(BootstrapRecord, Role)>,
    pub(crate) leaders: Leaders,
    pub(crate) peers: Peers,
    pub(crate) reachability: reachability::Reachability,
    pub(crate) fencing: Fencing,
    pub(crate) members: MemberTracker,
    pub(crate) outdated: outdated::Outdated,
    pub(crate) older_peers: older_peers::OlderPeers,
    pub(crate) calls: calls::Calls,
    pub(crate) commands: Commands,
    pub(crate) preferred: PreferredLeaders,
    pub(crate) moves: moves::Moves,
    outbox: Vec<Envelope>,
    /// The newest feature level that each live broker supports.
    newest: VecMap<NodeId, FeatureLevel>,
    /// The brokers that have acted as members since their last formation message.
    active_members: BTreeSet<NodeId>,
    /// The number of dropped envelopes. `reported_strays` holds the senders that have already been logged.
    pub(crate) strays: u64,
    reported_strays: BTreeSet<NodeId>,
}

impl Cluster {
    /// Starts cluster formation from the disk listing. `files` are the formation files, and `others` is whether the
    /// disk holds files of any other kind.
    pub(crate) fn begin(&mut self, config: &Config, boot: &Boot, files: Vec<(FileId, u64)>, others: bool) {
        let setup = Setup {
            node: config.node,
            directory: config.directory,
            voters: config.voters.clone(),
            host: config.host.clone(),
            port: config.port,
            seed: boot.seed,
            every: config.settings.gossip_every,
            newest: config.newest_level,
            mutants: config.mutants,
        };
        let application = Application {
            profile: config.settings.membership.profile(),
            listeners: config.settings.listeners.iter().map(|endpoint| endpoint.listener.clone()).collect(),
            authorizer: config.settings.security.authorizer || config.settings.security.allow_without_authorizer,
            replica: None,
        };
        let joining = Joining::new(config.settings.membership.joins, self.calls.hold(), application);
        self.formation = Some(Formation::open_with(setup, joining, files, others));
    }

    /// Returns the formation state machine. Panics until the disk has been listed.
    pub(crate) fn formation(&mut self) -> &mut Formation {
        self.formation.as_mut().expect("formation starts when the disk is listed")
    }

    /// Records that `from` counts this node as a member of `cluster`.
    pub(crate) fn called(&mut self, from: NodeId, cluster: ClusterId) {
        let own = self.id();
        self.calls.receive(from, cluster, own);
    }

    /// Returns whether clients must be sent away, because this node is or may be a second cluster.
    pub(crate) fn refuses_clients(&self) -> bool {
        self.calls.is_rechecking() || matches!(self.outdated.cause, Some(outdated::Cause::SecondCluster(_)))
    }

    /// Returns whether the cluster was formed with this data directory.
    pub(crate) fn was_formed_with(&self, directory: DirectoryId) -> bool {
        self.bootstrap.iter().flat_map(|(record, _)| &record.members).any(|voter| voter.directory == directory)
    }

    pub(crate) fn is_listed(&self) -> bool {
        self.formation.is_some()
    }

    /// Returns what formation is waiting for, as a short phrase.
    pub(crate) fn waits_for(&self) -> Option<String> {
        self.formation.as_ref().map(Formation::waits_for).filter(|detail| !detail.is_empty())
    }

    pub(crate) fn next_wake(&self) -> Option<Instant> {
        self.formation.as_ref().and_then(Formation::next_wake)
    }

    pub(crate) fn membership(&self) -> Membership {
        self.formation.as_ref().map_or(Membership::Starting, Formation::membership)
    }

    /// Takes formation's pending disk commands.
    pub(crate) fn disk_commands(&mut self, files: &mut FileIds) -> Vec<(u64, DiskCommand)> {
        let mut commands = Vec::new();
        if let Some(formation) = &mut self.formation {
            formation.commands(files, &mut commands);
        }
        commands
    }

    /// Returns the brokers with an empty disk that have requested admission through this one.
    pub(crate) fn applicants(&self) -> Vec<(NodeId, DirectoryId)> {
        let applicants = self.formation.iter().flat_map(Formation::applicants);
        // A delayed request of a former disk must not be admitted in place of the disk that runs.
        let observers = applicants.filter(|(node, it)| it.renews == 0 && !self.active_members.contains(node));
        observers.map(|(node, applicant)| (*node, applicant.directory)).collect()
    }

    /// Returns whether a member has requested a new replica id in the controller since the incarnation `renewed`.
    pub(crate) fn awaits_renewal(&self, node: NodeId, renewed: u64) -> bool {
        let applicant = self.formation.as_ref().and_then(|formation| formation.applicants().get(&node));
        applicant.is_some_and(|applicant| applicant.renews > renewed)
    }

    /// Records the bootstrap record and this broker's role, which are now durable.
    pub(crate) fn bootstrapped(&mut self, bootstrap: BootstrapRecord, role: Role) {
        self.bootstrap = Some((bootstrap, role));
    }

    /// Returns the bootstrap record. Panics until the broker has joined a cluster.
    pub(crate) fn bootstrap(&self) -> &BootstrapRecord {
        &self.bootstrap.as_ref().expect("a broker that has joined a cluster has a bootstrap record").0
    }

    pub(crate) fn id(&self) -> ClusterId {
        self.bootstrap.as_ref().map_or(ClusterId::ZERO, |(bootstrap, _)| bootstrap.cluster)
    }

    /// Returns this broker's replica id in the controller's Raft group, or `None` if it is not a member.
    pub(crate) fn controller_replica_id(&self) -> Option<ReplicaId> {
        match self.bootstrap {
            Some((_, Role::Member(replica))) => Some(replica),
            Some((_, Role::Observer)) | None => None,
        }
    }

    /// Returns whether the other voters are too few to form a majority, and so could not readmit this broker.
    pub(crate) fn is_needed_for_majority(&self) -> bool {
        self.formation.as_ref().is_some_and(Formation::is_needed_for_majority)
    }

    /// Passes the members to formation, and forgets the state of the nodes that have left.
    pub(crate) fn follow_members(&mut self, node: NodeId, directory: DirectoryId, image: &Image) {
        let members = image.controllers();
        for (removed, _) in image.removed().iter().filter(|(removed, _)| !members.contains_key(removed)) {
            self.peers.forget(*removed);
        }
        self.formation().set_members(members.iter().map(|(node, member)| (*node, member.directory)).collect());
        if let Some(own) = members.get(&node).filter(|member| member.directory == directory) {
            self.formation().set_needed_for_majority(own.voter && image.voters().len() < 3);
        }
    }

    /// Adds a node through which this broker may join, or get a new replica id.
    pub(crate) fn discovered(&mut self, node: NodeId) {
        if let Some(formation) = &mut self.formation {
            formation.add_contact(node);
        }
    }

    /// For checks: the number of envelopes that were dropped in whole or in part.
    pub(crate) fn dropped_envelopes(&self) -> u64 {
        self.strays.saturating_add(self.members.unlisted_envelopes)
    }

    /// Returns whether the caller should process an envelope: it is addressed to this broker and comes from a member of
    /// its cluster. Formation messages are consumed here. The error is a warning for the log, returned once per
    /// rejected sender. `is_current` is whether this broker has caught up since it started.
    pub(crate) fn accept_envelope(
        &mut self,
        node: NodeId,
        from: NodeId,
        envelope: &mut Envelope,
        image: Option<&Image>,
        is_current: bool,
    ) -> Result<bool, String> {
        let addressed = from != node && envelope.from == from && envelope.to == node;
        // Reject a broker that does not support the current feature level. It would misread our messages, store them,
        // and later halt on that data.
        let mut accepted = addressed && envelope.newest >= self.level();
        if accepted {
            self.older_peers.remove(from);
        }
        if accepted && envelope.cluster == ClusterId::ZERO {
            if let (Some(formation), Some(message)) = (&mut self.formation, envelope.formation.take()) {
                self.active_members.remove(&from);
                formation.receive(from, envelope.newest, message);
            }
            return Ok(false);
        }
        // Without an image, this broker may need the help of members that it does not know.
        if accepted && image.is_none() && [ClusterId::ZERO, envelope.cluster].contains(&self.id()) {
            self.discovered(from);
        }
        match (&self.bootstrap, image) {
            (Some((bootstrap, _)), _) if envelope.cluster != bootstrap.cluster => accepted = false,
            (Some(_), Some(image)) if image.controllers().contains_key(&from) => {}
            (Some(_), Some(image)) => match accepted.then(|| self.accept_unlisted(envelope, image, is_current)) {
                Some(Some(is_accepted)) => return Ok(is_accepted),
                Some(None) | None => accepted = false,
            },
            // Do not warn: the sender may have received the bootstrap record before this broker.
            (None, _) if accepted => return Ok(false),
            (Some(_), None) | (None, _) => {}
        }
        if !accepted {
            self.strays = self.strays.saturating_add(1);
            if self.reported_strays.len() < UNCONFIRMED_BROKERS_MAX && self.reported_strays.insert(from) {
                return Err(self.describe_stray(node, from, envelope));
            }
        } else {
            self.newest.insert(from, envelope.newest);
            self.active_members.insert(from);
        }
        Ok(accepted)
    }

    /// Handles an envelope of this cluster from a node that the image does not list. Returns whether to process what is
    /// left of it, or `None` if neither a join nor a removal is likely to explain it.
    fn accept_unlisted(&mut self, envelope: &mut Envelope, image: &Image, is_current: bool) -> Option<bool> {
        let removed = image.removed().iter().rfind(|(node, _)| *node == envelope.from);
        if let Some((node, directory)) = removed
            && envelope.status.is_some()
        {
            self.formation().send_removal(*node, *directory);
        }
        if image.was_controller_recovered() && envelope.status.is_some() {
            self.formation().request_application(envelope.from);
        }
        let is_accepted = members::keep_newer_controller_messages(envelope, image);
        if !is_accepted && is_current && removed.is_none() {
            return None;
        }
        self.members.unlisted_envelopes += 1;
        Some(is_accepted)
    }

    /// Returns the cluster's current feature level, as far as this broker knows.
    pub(crate) fn level(&self) -> FeatureLevel {
        self.formation.as_ref().map_or(FeatureLevel::FIRST, Formation::level)
    }

    /// Returns the highest feature level that a peer supports, or `None` if it is unknown or the peer is down.
    pub(crate) fn newest_of(&self, node: NodeId) -> Option<FeatureLevel> {
        self.newest.get(&node).copied()
    }

    /// Handles the hint that another broker is down.
    pub(crate) fn broker_lost(&mut self, node: NodeId) {
        self.leaders.broker_lost(node);
        self.peers.lost(node);
        // It may restart with a different version.
        self.newest.remove(&node);
    }

    fn describe_stray(&self, node: NodeId, from: NodeId, envelope: &Envelope) -> String {
        let reason = match &self.bootstrap {
            _ if (envelope.from, envelope.to) != (from, node) || from == node => {
                format!(
                    "an envelope is addressed from broker {} to broker {}; check the node ids and peer addresses",
                    envelope.from, envelope.to
                )
            }
            _ if envelope.newest < self.level() => {
                let (level, newest) = (self.level(), envelope.newest);
                format!(
                    "it supports feature level {newest}, but the cluster is at level {level}; restart it with \
                         a newer version"
                )
            }
            Some((bootstrap, _)) if envelope.cluster != bootstrap.cluster => {
                let (local, theirs) = (bootstrap.cluster, envelope.cluster);
                format!(
                    "it belongs to cluster {theirs} and this broker to cluster {local}; one of them is using \
                         another cluster's data directory, or was restored without the first node's --token"
                )
            }
            Some(_) | None => "it is not a member of this cluster, or has only just joined".to_owned(),
        };
        format!("broker {node} is dropping messages from broker {from}: {reason}")
    }

    /// Returns the envelope that will be sent to `to` at the end of this step.
    pub(crate) fn envelope(&mut self, config: &Config, to: NodeId) -> &mut Envelope {
        let at = self.outbox.binary_search_by_key(&to, |envelope| envelope.to).unwrap_or_else(|at| {
            let cluster = self.bootstrap().cluster;
            let empty = self.empty_envelope(config, to);
            self.outbox.insert(at, Envelope { cluster, ..empty });
            at
        });
        &mut self.outbox[at]
    }

    /// Returns an empty envelope with no cluster id.
    pub(crate) fn empty_envelope(&self, config: &Config, to: NodeId) -> Envelope {
        let format = self.envelope_format(config);
        Envelope { from: config.node, to, format, newest: config.offered_level(), ..Envelope::default() }
    }

    fn envelope_format(&self, config: &Config) -> EnvelopeFormat {
        let is_ungated = config.mutants.planted(Mutant::EnvelopeUngated);
        EnvelopeFormat::at(if is_ungated { config.newest_level } else { self.level() })
    }

    pub(crate) fn take_outbox(&mut self, config: &Config) -> impl Iterator<Item = Envelope> + use<'_> {
        // The level may have risen since an envelope was started, and its later messages may need the new format.
        let format = self.envelope_format(config);
        self.outbox.drain(..).map(move |envelope| Envelope { format, ..envelope })
    }

    /// Returns the other brokers of the cluster, in ascending order.
    pub(crate) fn others(&self, node: NodeId, image: Option<&Image>) -> Vec<NodeId> {
        match image {
            Some(image) => image.controllers().keys().copied().filter(|other| *other != node).collect(),
            None => self.bootstrap().voters().filter(|voter| *voter != node).collect(),
        }
    }

    /// Sends each broker the list of quiescent Raft groups that this broker leads. The list serves as their heartbeat.
    pub(crate) fn list_quiescent(&mut self, replicas: &mut Replicas, config: &Config) {
        for other in self.others(config.node, replicas.image()) {
            if let Some(list) = replicas.list_for(other) {
                self.envelope(config, other).quiescent = Some(list);
            }
        }
    }

    /// Returns the latest watermarks of a partition that this broker knows, from its own replica or from a leader.
    pub(crate) fn watermarks(&self, replicas: &Replicas, group: RaftGroupId) -> Option<Watermarks> {
        replicas.get(group).map(watermarks_of).max(self.peers.watermarks(group))
    }

    /// Adds [`BrokerStatus::watermarks`] to the statuses of this gossip round, if the cluster has consumer groups.
    pub(crate) fn report_watermarks(&mut self, replicas: &Replicas, config: &Config) {
        let offsets_topic = replicas.image().zip(coordinator::topic(TopicKind::Offsets));
        if offsets_topic.and_then(|(image, name)| image.topic_named(name)).is_none() {
            return;
        }
        let mut lists: Vec<_> =
            self.others(config.node, replicas.image()).into_iter().map(|to| (to, Vec::new())).collect();
        if lists.is_empty() {
            return;
        }
        for (group, replica) in replicas.iter().filter(|(_, replica)| replica.raft.serving()) {
            let watermarks = watermarks_of(replica).at(self.level());
            for (to, list) in &mut lists {
                if watermarks.high.0 > 0 && replica.raft.in_sync_followers().all(|(node, _)| node != *to) {
                    list.push((group, watermarks));
                }
            }
        }
        for (to, list) in lists {
            if let Some(status) = &mut self.envelope(config, to).status {
                status.watermarks = Some(list);
            }
        }
    }

    /// Adds [`BrokerStatus::deleted_below`] to the statuses of this gossip round.
    pub(crate) fn report_deletions(&mut self, replicas: &Replicas, config: &Config) {
        for to in self.peers.with_full_disk().collect::<Vec<_>>() {
            if let Some(status) = &mut self.envelope(config, to).status {
                status.deleted_below = replicas.deleted_below(to);
            }
        }
    }

    /// Announces to all other brokers that this one leads `group`, or, for `None`, every Raft group that it leads.
    /// From feature level 5 on, it also sends `status` with the ISR of those Raft groups.
    pub(crate) fn announce(
        &mut self,
        group: Option<RaftGroupId>,
        status: &BrokerStatus,
        replicas: &Replicas,
        config: &Config,
    ) {
        let others = self.others(config.node, replicas.image());
        if others.is_empty() {
            return;
        }
        let (mut leading, mut out_of_sync) = (Vec::new(), Vec::new());
        let mut add = |(group, replica): (RaftGroupId, &Replica)| {
            if let Some(term) = leaders::announced_term(replica, config) {
                leading.push((group, term));
                out_of_sync.extend(replica.raft.out_of_sync_brokers().map(|node| (group, node)));
            }
        };
        match group {
            Some(group) => replicas.get(group).into_iter().for_each(|replica| add((group, replica))),
            None if config.mutants.planted(Mutant::LeadsToldOnce) => {}
            None => replicas.iter().for_each(add),
        }
        let sends_status = self.level() >= FeatureLevel::BROKER_STATE;
        if leading.is_empty() && !sends_status {
            return;
        }
        for other in others {
            let envelope = self.envelope(config, other);
            envelope.leading.extend(&leading);
            if sends_status {
                let sent = envelope.status.get_or_insert_default();
                sent.store.clone_from(&status.store);
                sent.clock = status.clock;
                sent.state = status.state;
                sent.disk_full = status.disk_full;
                sent.stopping = status.stopping;
                sent.lists_all_leaders |= group.is_none() && !config.mutants.planted(Mutant::LeadsToldOnce);
                sent.out_of_sync.extend(&out_of_sync);
                sent.controller_log_ends.clone_from(&status.controller_log_ends);
            }
        }
    }
}

fn watermarks_of(replica: &Replica) -> Watermarks {
    Watermarks { high: replica.machine.log.next_offset(), low: replica.machine.log.log_start() }
}
