//! What a broker knows of the cluster beyond its own replicas: which cluster it is in, the leader of each group, its commands
//! for the controller, and messages to be sent to other brokers.
//!
//! Does not know requests: the caller that gave a command handles its outcome.

pub(crate) mod commands;
pub(crate) mod leaders;
pub(crate) mod preferred_leaders;

use std::collections::{BTreeMap, BTreeSet};

use crate::config::{Boot, Config};
use crate::controller::image::Image;
use crate::disk::DiskCommand;
use crate::formation::{Charter, Formation, Membership, Role, Setup};
use crate::id::{ClusterId, DirectoryId, FileId, FileIds, NodeId, RaftGroupId, ReplicaId};
use crate::level::FeatureLevel;
use crate::limits::UNCONFIRMED_BROKERS_MAX;
use crate::mutants::Mutant;
use crate::peer::Envelope;
use crate::replica::Replicas;
use crate::time::Instant;
use commands::Commands;
use leaders::Leaders;
use preferred_leaders::PreferredLeaders;

/// See the module.
#[derive(Default, Debug)]
pub(crate) struct Cluster {
    formation: Option<Formation>,
    /// The cluster, and what this broker is in it; from the moment on that it is durable.
    charter: Option<(Charter, Role)>,
    pub(crate) leaders: Leaders,
    pub(crate) commands: Commands,
    pub(crate) preferred: PreferredLeaders,
    outbox: Vec<Envelope>,
    /// The newest feature level that each broker knows, of those that are not lost.
    newest: BTreeMap<NodeId, FeatureLevel>,
    /// Envelopes that were not for this broker, and the senders that were reported for it.
    pub(crate) strays: u64,
    reported_strays: BTreeSet<NodeId>,
}

impl Cluster {
    /// The disk was listed: `files` say of which cluster it is, if of any; `others` is whether there are files of other kinds.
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
        self.formation = Some(Formation::open(setup, files, others));
    }

    /// How the cluster is formed. Panics before the disk was listed.
    pub(crate) fn formation(&mut self) -> &mut Formation {
        self.formation.as_mut().expect("a disk that was listed is read")
    }

    pub(crate) fn is_listed(&self) -> bool {
        self.formation.is_some()
    }

    /// What formation waits for, in a few words.
    pub(crate) fn waits_for(&self) -> Option<String> {
        self.formation.as_ref().map(Formation::waits_for).filter(|what| !what.is_empty())
    }

    pub(crate) fn next_wake(&self) -> Option<Instant> {
        self.formation.as_ref().and_then(Formation::next_wake)
    }

    pub(crate) fn membership(&self) -> Membership {
        self.formation.as_ref().map_or(Membership::Starting, Formation::membership)
    }

    /// What formation wants of the disk.
    pub(crate) fn disk_commands(&mut self, files: &mut FileIds) -> Vec<(u64, DiskCommand)> {
        let mut commands = Vec::new();
        if let Some(formation) = &mut self.formation {
            formation.commands(files, &mut commands);
        }
        commands
    }

    /// Brokers with an empty disk that asked this one to be admitted.
    pub(crate) fn applicants(&self) -> Vec<(NodeId, DirectoryId)> {
        let applicants = self.formation.iter().flat_map(Formation::applicants);
        let observers = applicants.filter(|(_, applicant)| applicant.renews == 0);
        observers.map(|(node, applicant)| (*node, applicant.directory)).collect()
    }

    /// It is durable which cluster this is, and what this broker is in it.
    pub(crate) fn chartered(&mut self, charter: Charter, role: Role) {
        self.charter = Some((charter, role));
    }

    /// Panics before the broker takes part.
    pub(crate) fn charter(&self) -> &Charter {
        &self.charter.as_ref().expect("a broker that takes part has a charter").0
    }

    pub(crate) fn id(&self) -> ClusterId {
        self.charter.as_ref().map_or(ClusterId::ZERO, |(charter, _)| charter.cluster)
    }

    /// Which replica of the controller this broker is, if it is one.
    pub(crate) fn own_controller(&self) -> Option<ReplicaId> {
        match self.charter {
            Some((_, Role::Member(replica))) => Some(replica),
            Some((_, Role::Observer)) | None => None,
        }
    }

    /// Whether the other brokers are no majority of the cluster: none of them could take this one in again.
    pub(crate) fn needs_this_broker(&self) -> bool {
        self.charter().members.len() < 3
    }

    /// Whether an envelope is for this broker and of its cluster. Messages of cluster formation are handled here. The error is
    /// a note for operators, once for each unknown sender.
    pub(crate) fn is_ours(
        &mut self,
        node: NodeId,
        from: NodeId,
        envelope: &mut Envelope,
        image: Option<&Image>,
    ) -> Result<bool, String> {
        let meant = from != node && envelope.from == from && envelope.to == node;
        // A broker of an older version would misread what it is told, and be told so by its own disk.
        let mut ours = meant && envelope.newest >= self.level();
        if ours && envelope.cluster == ClusterId::ZERO {
            if let (Some(formation), Some(message)) = (&mut self.formation, envelope.formation.take()) {
                formation.receive(from, envelope.newest, message);
            }
            return Ok(false);
        }
        match &self.charter {
            Some((charter, _)) => {
                let admitted = image.is_some_and(|image| image.controllers().contains_key(&from));
                let member = admitted || charter.voters().any(|voter| voter == from);
                ours &= envelope.cluster == charter.cluster && member;
            }
            // The others may know of the charter before this broker does.
            None if ours => return Ok(false),
            None => {}
        }
        if !ours {
            self.strays = self.strays.saturating_add(1);
            if self.reported_strays.len() < UNCONFIRMED_BROKERS_MAX && self.reported_strays.insert(from) {
                return Err(self.why_stray(node, from, envelope));
            }
        } else {
            self.newest.insert(from, envelope.newest);
        }
        Ok(ours)
    }

    /// The feature level in force, as far as this broker knows.
    pub(crate) fn level(&self) -> FeatureLevel {
        self.formation.as_ref().map_or(FeatureLevel::FIRST, Formation::level)
    }

    /// The newest feature level that another broker knows, if it was heard and not lost since.
    pub(crate) fn newest_of(&self, node: NodeId) -> Option<FeatureLevel> {
        self.newest.get(&node).copied()
    }

    /// A broker is most likely down.
    pub(crate) fn broker_lost(&mut self, node: NodeId) {
        self.leaders.broker_lost(node);
        // Perhaps another version of it comes back.
        self.newest.remove(&node);
    }

    fn why_stray(&self, node: NodeId, from: NodeId, envelope: &Envelope) -> String {
        let why = match &self.charter {
            _ if (envelope.from, envelope.to) != (from, node) || from == node => {
                format!("an envelope says it is from {} to {}", envelope.from, envelope.to)
            }
            _ if envelope.newest < self.level() => {
                let (level, newest) = (self.level(), envelope.newest);
                format!(
                    "its version knows feature level {newest}, and the cluster is at {level}: start it with a newer one"
                )
            }
            Some((charter, _)) if envelope.cluster != charter.cluster => {
                let (ours, theirs) = (charter.cluster, envelope.cluster);
                format!(
                    "it is of cluster {theirs} and this broker of {ours}: one of them has another cluster's data directory"
                )
            }
            Some(_) | None => "it is none of the brokers of this cluster".to_owned(),
        };
        format!("broker {node} drops what broker {from} says: {why}")
    }

    /// What is sent to a broker at the end of the step.
    pub(crate) fn envelope(&mut self, config: &Config, to: NodeId) -> &mut Envelope {
        let at = self.outbox.binary_search_by_key(&to, |envelope| envelope.to).unwrap_or_else(|at| {
            let cluster = self.charter().cluster;
            let blank = self.blank(config, to);
            self.outbox.insert(at, Envelope { cluster, ..blank });
            at
        });
        &mut self.outbox[at]
    }

    /// An envelope that says nothing yet, of no cluster.
    pub(crate) fn blank(&self, config: &Config, to: NodeId) -> Envelope {
        let newest = config.newest_level;
        let level = if config.mutants.planted(Mutant::EnvelopeUngated) { newest } else { self.level() };
        Envelope { from: config.node, to, level, newest, ..Envelope::default() }
    }

    pub(crate) fn take_outbox(&mut self) -> impl Iterator<Item = Envelope> {
        self.outbox.drain(..)
    }

    /// The other brokers of the cluster.
    pub(crate) fn others(&self, node: NodeId, image: Option<&Image>) -> Vec<NodeId> {
        let admitted = image.into_iter().flat_map(|image| image.controllers().keys().copied());
        let mut others: Vec<NodeId> = admitted.filter(|other| *other != node).collect();
        for voter in self.charter().voters().filter(|voter| *voter != node) {
            if let Err(at) = others.binary_search(&voter) {
                others.insert(at, voter);
            }
        }
        others
    }

    /// Lists the quiescent groups that this broker leads: a heartbeat to all their followers.
    pub(crate) fn list_quiescent(&mut self, replicas: &mut Replicas, config: &Config) {
        for other in self.others(config.node, replicas.image()) {
            if let Some(list) = replicas.list_for(other) {
                self.envelope(config, other).quiescent = Some(list);
            }
        }
    }

    /// Tells the other brokers that this one leads: a group, or whatever it leads.
    pub(crate) fn announce(&mut self, group: Option<RaftGroupId>, replicas: &Replicas, config: &Config) {
        let others = self.others(config.node, replicas.image());
        if others.is_empty() || (group.is_none() && config.mutants.planted(Mutant::LeadsToldOnce)) {
            return;
        }
        let told = |(group, replica)| Some((group, leaders::term_told(replica, config)?));
        let leading: Vec<_> = match group {
            Some(group) => replicas.get(group).and_then(|replica| told((group, replica))).into_iter().collect(),
            None => replicas.iter().filter_map(told).collect(),
        };
        if leading.is_empty() {
            return;
        }
        for other in others {
            self.envelope(config, other).leading.extend(&leading);
        }
    }
}
