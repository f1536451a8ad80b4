//! Broker startup: list the disk, recover the journal, load the checkpoints, apply committed entries, and start the
//! replicas.
//!
//! Recovery uses ordinary disk effects and inputs, so the simulator tests it like any other code.

use super::storage::Owner;
use super::{Broker, Phase};
use crate::controller::command::TopicKind;
use crate::controller::command::{Command, RenewController};
use crate::controller::configs::TopicConfig;
use crate::coverage;
use crate::disk::{DiskCommand, DiskOutput, DiskResult};
use crate::effect::{Effect, Effects};
use crate::event::Event;
use crate::formation::{BootstrapRecord, Report, Role};
use crate::halt::Halt;
use crate::id::{FileKind, ProducerId, RaftGroupId, ReplicaId};
use crate::journal;
use crate::mutants::Mutant;
use crate::peer::Envelope;
use crate::replica::Assignment;

impl Broker {
    pub(super) fn listed(&mut self, result: DiskResult, out: &mut Effects) {
        let files = match result {
            Ok(DiskOutput::Listed(files)) => files,
            Ok(_) => unreachable!("a List command returns a listing"),
            Err(error) => {
                return self.halt(Halt::DiskFailed(format!("cannot list the data directory: {error:?}")), out);
            }
        };
        let mut formation = Vec::new();
        for (file, len) in files {
            match file.kind() {
                FileKind::Formation => formation.push((file, len)),
                FileKind::Journal => self.storage.journals.push((file, len)),
                FileKind::Segment | FileKind::SegmentIndex | FileKind::State => {
                    self.replicas.listed.insert(file, len);
                }
            }
        }
        let others = !self.storage.journals.is_empty() || !self.replicas.listed.is_empty();
        self.cluster.begin(&self.config, &self.boot, formation, others);
    }

    /// Advances cluster formation: handles join requests, sends formation messages, and acts on formation's reports.
    pub(super) fn step_formation(&mut self, out: &mut Effects) {
        if !self.cluster.is_listed() {
            return;
        }
        for (node, directory, renews) in self.cluster.formation().take_join_requests() {
            let member = self.replicas.image().and_then(|image| image.controllers().get(&node)).copied();
            let Some(member) = member.filter(|member| member.directory == directory) else { continue };
            if renews > member.renewed {
                let command = RenewController { node, directory, boot: renews };
                self.send_command(Command::RenewController(command).encode());
            } else if renews == member.renewed || renews == 0 {
                self.cluster.formation().send_admitted(node, directory, renews, member.replica);
            }
        }
        let formation = self.cluster.formation();
        formation.raise_level(self.replicas.level());
        if let Some(journal) = &self.storage.journal {
            formation.journal_opened(journal.opened());
        }
        formation.tick(self.now.mono);
        let (reports, sends) = (formation.reports(), formation.sends());
        for (to, message) in sends {
            let envelope = Envelope { formation: Some(message), ..self.cluster.empty_envelope(&self.config, to) };
            out.push(Effect::Send { to, envelope });
        }
        for report in reports {
            match report {
                Report::Chartered(bootstrap, role) => self.bootstrapped(bootstrap, role, out),
                Report::Note(detail) => out.event(Event::Note(detail)),
                Report::NoRoom { needed } => self.note_disk_full(needed, out),
                Report::Sometimes(mark) => out.event(Event::Sometimes(mark)),
                Report::Opened if matches!(self.phase, Phase::Recovering) => self.start_if_restored(out),
                Report::Opened => {}
                Report::Stop(reason) => return self.halt(reason, out),
            }
        }
    }

    fn bootstrapped(&mut self, bootstrap: BootstrapRecord, role: Role, out: &mut Effects) {
        let replica = match role {
            Role::Member(replica) => replica,
            Role::Observer => ReplicaId(0),
        };
        out.event(Event::Chartered {
            cluster: bootstrap.cluster,
            directory: self.config.directory,
            replica,
            members: bootstrap.members.iter().map(|voter| (voter.node, voter.directory, voter.replica)).collect(),
            level: self.cluster.level(),
        });
        let cluster = bootstrap.cluster;
        self.cluster.bootstrapped(bootstrap, role);
        match (role, &mut self.storage.journal) {
            (Role::Member(_), Some(journal)) => {
                // This broker now has a new replica id in the controller's Raft group.
                self.replicas.suspended.controller_renewed(journal);
                self.start_if_restored(out);
            }
            (Role::Member(_), None) => {
                let opened = self.cluster.formation().journal_was_opened();
                self.storage.open_journal(cluster, self.boot.counter, opened, &self.config);
            }
            (Role::Observer, _) => {}
        }
    }

    pub(super) fn journal_done(&mut self, tag: u64, result: DiskResult, out: &mut Effects) {
        for done in self.storage.journal().done(tag, result) {
            match done {
                journal::Done::Durable(ticket) => self.durable(ticket, out),
                journal::Done::Recovered(recovered) => self.recovered(*recovered, out),
                journal::Done::Corrupt(damage) => {
                    if self.cluster.is_needed_for_majority() {
                        return self.halt(Halt::Corrupt(format!("{damage}: acknowledged data may be lost")), out);
                    }
                    let node = self.config.node;
                    out.event(Event::Note(format!(
                        "broker {node}: {damage}: the affected replicas are suspended until they can be \
                             rebuilt from other brokers"
                    )));
                }
                journal::Done::Foreign(detail) => return self.halt(Halt::Foreign(detail), out),
                journal::Done::Newer(detail) => return self.halt(Halt::Newer(detail), out),
                journal::Done::Failed(detail) => return self.halt(Halt::DiskFailed(detail), out),
                journal::Done::Full { needed } => {
                    self.storage.journal_full = true;
                    let starting = !matches!(self.phase, Phase::Running);
                    if starting {
                        self.next_tick = self.now.mono + self.config.settings.tick;
                    }
                    // Once the first journal file exists, a full disk does not block startup. It is reported when the
                    // broker is running.
                    if !starting || !self.storage.journal().has_begun() {
                        self.note_disk_full(needed, out);
                    }
                }
            }
        }
    }

    fn recovered(&mut self, recovered: journal::Recovered, out: &mut Effects) {
        let damaged = recovered.all_suspended || !recovered.suspended.is_empty();
        if damaged && self.cluster.is_needed_for_majority() {
            return self.halt(Halt::Corrupt("the journal was found damaged on an earlier start".into()), out);
        }
        if recovered.cut.is_some() {
            out.event(Event::Sometimes(coverage::JOURNAL_CUT));
        }
        self.replicas.suspend(&recovered, self.storage.journal(), self.config.mutants, out);
        if self.replicas.suspended.contains(RaftGroupId::CONTROLLER) {
            let boot = self.boot.counter;
            self.cluster.formation().renew(boot);
        }
        let bootstrap = self.cluster.bootstrap();
        for (group, recovered) in recovered.groups {
            if let Err(reason) = self.replicas.recover(group, recovered, &self.config, bootstrap) {
                return self.halt(reason, out);
            }
        }
    }

    pub(super) fn restored(&mut self, group: RaftGroupId, state: bytes::Bytes, out: &mut Effects) {
        match self.replicas.restored(group, state) {
            Ok(()) => self.start_if_restored(out),
            Err(reason) => self.halt(reason, out),
        }
    }

    pub(super) fn state_lost(&mut self, group: RaftGroupId, detail: String, out: &mut Effects) {
        let own = self.cluster.controller_replica_id().expect("a broker with a journal is a member");
        let bootstrap = self.cluster.bootstrap();
        match self.replicas.state_lost(group, detail, own, &self.config, bootstrap) {
            Ok(()) => self.start_if_restored(out),
            Err(detail) => self.halt(Halt::Corrupt(detail), out),
        }
    }

    /// Starts the broker once every checkpoint is loaded and the journal watermark record is durable. The record must
    /// precede the first vote, so that the loss of the journal can be detected.
    pub(super) fn start_if_restored(&mut self, out: &mut Effects) {
        let opened = self.storage.journal().opened();
        let lost = self.replicas.suspended.contains(RaftGroupId::CONTROLLER);
        if opened == 0 || lost || self.replicas.is_restoring() {
            return;
        }
        // Remove orphans first, because the watermark record may need the space that this frees.
        self.remove_orphans(out);
        if self.cluster.formation().journal_was_opened() < opened {
            return;
        }
        let assignment = Assignment {
            group: RaftGroupId::CONTROLLER,
            replica: self.cluster.controller_replica_id().expect("an observer has no journal"),
            members: self.cluster.bootstrap().members.iter().map(|voter| (voter.node, voter.replica, true)).collect(),
            config: TopicConfig::default(),
            kind: TopicKind::Records,
            heirs_below: ProducerId(0),
        };
        self.start_replica(assignment, out);
        if matches!(self.phase, Phase::Halted) {
            return;
        }
        self.phase = Phase::Running;
        // If the disk is still full, the running broker reports it again.
        self.storage.full = None;
        self.next_tick = self.now.mono + self.config.settings.tick;
        self.next_journal_check = self.now.mono + self.config.settings.journal_look_every;
        self.reconcile(out);
        out.event(Event::Started);
    }

    fn start_replica(&mut self, assignment: Assignment, out: &mut Effects) -> bool {
        let bootstrap = self.cluster.bootstrap().clone();
        self.with_replicas(out, |replicas, cx| replicas.start(assignment, &bootstrap, cx))
    }

    /// Removes files that existed at startup but that no replica references.
    pub(super) fn remove_orphans(&mut self, out: &mut Effects) {
        for file in self.replicas.take_orphans() {
            self.disk(Owner::Cleanup, DiskCommand::Remove { file }, out);
        }
    }

    /// Starts, reconfigures and removes local replicas to match the metadata image.
    pub(super) fn reconcile(&mut self, out: &mut Effects) {
        let node = self.config.node;
        let Some(image) = self.replicas.image() else { return };
        // Replica ids are bound to a data directory. The same node on another disk must not act as the replica that it
        // replaces.
        if let Some(broker) = image.brokers().get(&node)
            && broker.directory != self.config.directory
        {
            if broker.has_retired(self.config.directory) {
                let detail = format!(
                    "broker {node} was admitted on another data directory, which replaced this one: wipe this \
                         directory or stop using it"
                );
                return self.halt(Halt::Foreign(detail), out);
            }
            // The image has not yet reached the entry that admitted this directory.
            return;
        }
        // Likewise, wait until the image has this broker's current controller replica id. Until then its partition
        // assignments are out of date.
        if image.controllers().get(&node).map(|member| member.replica) != self.cluster.controller_replica_id() {
            return;
        }
        let mutants = self.config.mutants;
        let (mut wanted, mut configured) = (Vec::new(), Vec::new());
        let defaults = image.topic_defaults(node, &self.config.settings.topics).merged();
        for topic in image.topics().values() {
            let config = topic.config(&defaults);
            for (at, info) in topic.partitions.iter().enumerate() {
                let own = info.replicas.iter().find(|replica| replica.0 == node);
                if self.replicas.get(info.group).is_some_and(|replica| replica.config != config) {
                    configured.push((info.group, config));
                }
                if let Some((_, replica)) = own
                    && self.replicas.get(info.group).is_none()
                    && !self.replicas.suspended.contains(info.group)
                {
                    let assignment = Assignment {
                        group: info.group,
                        replica: *replica,
                        members: info.founding.iter().map(|(node, replica)| (*node, *replica, true)).collect(),
                        config,
                        kind: topic.kind,
                        heirs_below: match mutants.planted(Mutant::BeginsByAge) {
                            true => topic.producers_older_than_topic(),
                            false => topic.inherited_producers_below(),
                        },
                    };
                    wanted.push((assignment, (topic.name.clone(), at)));
                }
            }
        }
        let here = |group: RaftGroupId| self.replicas.knows(group) || self.replicas.suspended.is_listed(group);
        let mut deleted = Vec::new();
        for tombstone in image.tombstones().values() {
            let groups = tombstone.groups.iter().enumerate().filter(|(_, group)| here(**group));
            deleted.extend(groups.map(|(at, group)| (*group, (tombstone.name.clone(), at))));
        }
        for (group, config) in configured {
            self.replicas.configure(group, config, self.config.settings.segment_bytes(&config));
        }
        for (group, name) in deleted {
            self.with_replicas(out, |replicas, cx| replicas.keep_by_name(group, name, cx));
            self.remove_group(group, out);
            self.with_replicas(out, |replicas, cx| replicas.suspended.removed(group, cx.journal));
        }
        for (mut assignment, name) in wanted {
            let group = assignment.group;
            if mutants.planted(Mutant::FloorLostAtRestart) && self.replicas.knows(group) {
                assignment.heirs_below = ProducerId(0);
            }
            if !self.start_replica(assignment, out) {
                self.replicas.restore_by_name(group, &name);
            }
        }
    }
}
