//! How a broker comes back: list the disk, recover the journal, read the states, apply what is committed, take part.
//!
//! Recovery is ordinary disk effects and inputs, so it is simulated like everything else.

use super::storage::Owner;
use super::{Broker, Phase};
use crate::controller::command::TopicKind;
use crate::controller::command::{Command, RenewController};
use crate::controller::configs::TopicConfig;
use crate::coverage;
use crate::disk::{DiskCommand, DiskOutput, DiskResult};
use crate::effect::{Effect, Effects};
use crate::event::Event;
use crate::formation::{Charter, Report, Role};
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
            Ok(_) => unreachable!("a listing gives a listing"),
            Err(error) => return self.halt(Halt::DiskFailed(format!("the disk can not be listed: {error:?}")), out),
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

    /// Hears what formation has to say, and lets it say the rest to others.
    pub(super) fn form(&mut self, out: &mut Effects) {
        if !self.cluster.is_listed() {
            return;
        }
        for (node, directory, renews) in self.cluster.formation().asked() {
            let member = self.replicas.image().and_then(|image| image.controllers().get(&node)).copied();
            let Some(member) = member.filter(|member| member.directory == directory) else { continue };
            if renews > member.renewed {
                let command = RenewController { node, directory, boot: renews };
                self.send_command(Command::RenewController(command).encode());
            } else if renews == member.renewed || renews == 0 {
                self.cluster.formation().welcome(node, directory, renews, member.replica);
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
            let envelope = Envelope { formation: Some(message), ..self.cluster.blank(&self.config, to) };
            out.push(Effect::Send { to, envelope });
        }
        for report in reports {
            match report {
                Report::Chartered(charter, role) => self.chartered(charter, role, out),
                Report::Note(what) => out.event(Event::Note(what)),
                Report::NoRoom { needed } => self.no_room(needed, out),
                Report::Sometimes(mark) => out.event(Event::Sometimes(mark)),
                Report::Opened if matches!(self.phase, Phase::Recovering) => self.start_if_restored(out),
                Report::Opened => {}
                Report::Stop(why) => return self.halt(why, out),
            }
        }
    }

    fn chartered(&mut self, charter: Charter, role: Role, out: &mut Effects) {
        let replica = match role {
            Role::Member(replica) => replica,
            Role::Observer => ReplicaId(0),
        };
        out.event(Event::Chartered {
            cluster: charter.cluster,
            directory: self.config.directory,
            replica,
            members: charter.members.iter().map(|seat| (seat.node, seat.directory, seat.replica)).collect(),
            level: self.cluster.level(),
        });
        let cluster = charter.cluster;
        self.cluster.chartered(charter, role);
        match (role, &mut self.storage.journal) {
            (Role::Member(_), Some(journal)) => {
                // This broker is another replica of the controller now.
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
                    if self.cluster.needs_this_broker() {
                        return self.halt(Halt::Corrupt(format!("{damage}: what was acknowledged may be lost")), out);
                    }
                    let node = self.config.node;
                    out.event(Event::Note(format!(
                        "broker {node}: {damage}: its part in what stood there is given up"
                    )));
                }
                journal::Done::Foreign(what) => return self.halt(Halt::Foreign(what), out),
                journal::Done::Newer(what) => return self.halt(Halt::Newer(what), out),
                journal::Done::Failed(what) => return self.halt(Halt::DiskFailed(what), out),
                journal::Done::Full { needed } => {
                    self.storage.journal_full = true;
                    let starting = !matches!(self.phase, Phase::Running);
                    if starting {
                        self.next_tick = self.now.mono + self.config.settings.tick;
                    }
                    // A start that has its first file is not kept by it: what is lacking is told once it runs.
                    if !starting || !self.storage.journal().has_begun() {
                        self.no_room(needed, out);
                    }
                }
            }
        }
    }

    fn recovered(&mut self, recovered: journal::Recovered, out: &mut Effects) {
        let damaged = recovered.all_suspended || !recovered.suspended.is_empty();
        if damaged && self.cluster.needs_this_broker() {
            return self.halt(Halt::Corrupt("an earlier life found the journal damaged".into()), out);
        }
        if recovered.cut.is_some() {
            out.event(Event::Sometimes(coverage::JOURNAL_CUT));
        }
        self.replicas.suspend(&recovered, self.storage.journal(), self.config.mutants, out);
        if self.replicas.suspended.holds(RaftGroupId::CONTROLLER) {
            let boot = self.boot.counter;
            self.cluster.formation().renew(boot);
        }
        let charter = self.cluster.charter();
        for (group, recovered) in recovered.groups {
            if let Err(why) = self.replicas.recover(group, recovered, &self.config, charter) {
                return self.halt(why, out);
            }
        }
    }

    pub(super) fn restored(&mut self, group: RaftGroupId, state: bytes::Bytes, out: &mut Effects) {
        match self.replicas.restored(group, state) {
            Ok(()) => self.start_if_restored(out),
            Err(why) => self.halt(why, out),
        }
    }

    pub(super) fn state_lost(&mut self, group: RaftGroupId, what: String, out: &mut Effects) {
        let own = self.cluster.own_controller().expect("a broker with a journal is a member");
        let charter = self.cluster.charter();
        match self.replicas.state_lost(group, what, own, &self.config, charter) {
            Ok(()) => self.start_if_restored(out),
            Err(what) => self.halt(Halt::Corrupt(what), out),
        }
    }

    /// Takes part once every state is read, and it is written down that there was a journal: before the first vote.
    pub(super) fn start_if_restored(&mut self, out: &mut Effects) {
        let opened = self.storage.journal().opened();
        let lost = self.replicas.suspended.holds(RaftGroupId::CONTROLLER);
        if opened == 0 || lost || self.replicas.is_restoring() {
            return;
        }
        // First: the word beside the charter may lack just the room that this makes.
        self.remove_orphans(out);
        if self.cluster.formation().journal_was_opened() < opened {
            return;
        }
        let assignment = Assignment {
            group: RaftGroupId::CONTROLLER,
            replica: self.cluster.own_controller().expect("an observer opens no journal"),
            members: self.cluster.charter().members.iter().map(|seat| (seat.node, seat.replica, true)).collect(),
            config: TopicConfig::default(),
            kind: TopicKind::Records,
            heirs_below: ProducerId(0),
        };
        self.start_replica(assignment, out);
        if matches!(self.phase, Phase::Halted) {
            return;
        }
        self.phase = Phase::Running;
        // A broker that runs on a full disk says so anew.
        self.storage.full = None;
        self.next_tick = self.now.mono + self.config.settings.tick;
        self.next_look = self.now.mono + self.config.settings.journal_look_every;
        self.reconcile(out);
        out.event(Event::Started);
    }

    fn start_replica(&mut self, assignment: Assignment, out: &mut Effects) -> bool {
        let charter = self.cluster.charter().clone();
        self.with_replicas(out, |replicas, cx| replicas.start(assignment, &charter, cx))
    }

    /// Removes files that were there at the start and that nothing names.
    pub(super) fn remove_orphans(&mut self, out: &mut Effects) {
        for file in self.replicas.take_orphans() {
            self.disk(Owner::Cleanup, DiskCommand::Remove { file }, out);
        }
    }

    /// Makes this broker's replicas those that the image gives it.
    pub(super) fn reconcile(&mut self, out: &mut Effects) {
        let node = self.config.node;
        let Some(image) = self.replicas.image() else { return };
        // Replica ids are bound to a directory: another disk of the same node is not the replica it replaces.
        if let Some(broker) = image.brokers().get(&node)
            && broker.directory != self.config.directory
        {
            if broker.has_retired(self.config.directory) {
                let what =
                    format!("broker {node} was admitted on another data directory: wipe this one, or leave it out");
                return self.halt(Halt::Foreign(what), out);
            }
            // The image is on its way to where this directory was admitted.
            return;
        }
        // Or to where this broker became another replica: what it has been given or has given up since is not said before.
        if image.controllers().get(&node).map(|member| member.replica) != self.cluster.own_controller() {
            return;
        }
        let mutants = self.config.mutants;
        let (mut wanted, mut configured) = (Vec::new(), Vec::new());
        for topic in image.topics().values() {
            let config = topic.config(&self.config.settings.topics);
            for (at, info) in topic.partitions.iter().enumerate() {
                let own = info.replicas.iter().find(|replica| replica.0 == node);
                if self.replicas.get(info.group).is_some_and(|replica| replica.config != config) {
                    configured.push((info.group, config));
                }
                if let Some((_, replica)) = own
                    && self.replicas.get(info.group).is_none()
                    && !self.replicas.suspended.holds(info.group)
                {
                    let assignment = Assignment {
                        group: info.group,
                        replica: *replica,
                        members: info.founding.iter().map(|(node, replica)| (*node, *replica, true)).collect(),
                        config,
                        kind: topic.kind,
                        heirs_below: match mutants.planted(Mutant::BeginsByAge) {
                            true => topic.older_below(),
                            false => topic.heirs_below(),
                        },
                    };
                    wanted.push((assignment, (topic.name.clone(), at)));
                }
            }
        }
        let here = |group: RaftGroupId| self.replicas.knows(group) || self.replicas.suspended.names(group);
        let mut gone = Vec::new();
        for tombstone in image.tombstones().values() {
            let groups = tombstone.groups.iter().enumerate().filter(|(_, group)| here(**group));
            gone.extend(groups.map(|(at, group)| (*group, (tombstone.name.clone(), at))));
        }
        for (group, config) in configured {
            self.replicas.configure(group, config, self.config.settings.segment_bytes(&config));
        }
        for (group, name) in gone {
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
