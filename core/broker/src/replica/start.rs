//! How replicas come to be: from what the journal gave back, or empty, once the metadata image gives them to this broker.
//!
//! A group that the journal knows and the image does not (yet) is kept, never dropped: only a tombstone of its topic ends it.

use std::collections::BTreeSet;

use super::mark::MarkBody;
use super::{Cx, Recovering, Replica, Replicas};
use crate::config::Config;
use crate::controller::command::TopicKind;
use crate::controller::configs::TopicConfig;
use crate::controller::image::{Controller, Image};
use crate::formation::Charter;
use crate::halt::Halt;
use crate::id::{FileId, Index, NodeId, ProducerId, RaftGroupId, ReplicaId, Term};
use crate::journal::{self, RecoveredGroup};
use crate::log::{self, Log};
use crate::partition::producers::Producers;
use crate::partition::state_machine::{Fold, Machine, producers};
use crate::raft::Setup;

/// A replica that this broker is given.
#[derive(Debug)]
pub(crate) struct Assignment {
    pub(crate) group: RaftGroupId,
    pub(crate) replica: ReplicaId,
    /// Those that the group was founded with.
    pub(crate) members: Vec<(NodeId, ReplicaId, bool)>,
    pub(crate) config: TopicConfig,
    pub(crate) kind: TopicKind,
    /// Producers with an id below this may begin anywhere.
    pub(crate) heirs_below: ProducerId,
}

fn log_settings(config: &Config) -> log::Settings {
    let settings = &config.settings;
    log::Settings {
        segment_bytes: settings.segment_bytes(&TopicConfig::default()),
        index_interval_bytes: settings.index_interval_bytes,
        allocate_first: settings.segment_allocate_bytes_first,
        allocate_step: settings.segment_allocate_bytes,
        write_threshold: settings.segment_write_bytes,
        compaction_keys: usize::try_from(settings.compaction_keys_max).unwrap_or(usize::MAX),
        compaction_bytes: settings.compaction_bytes,
    }
}

/// A state machine that nothing was applied to.
fn blank(group: RaftGroupId, config: &Config, charter: &Charter) -> Machine {
    let bounds = config.settings.producers();
    let fold = if group == RaftGroupId::CONTROLLER {
        let founding = charter.members.iter().map(|seat| {
            (seat.node, Controller { replica: seat.replica, directory: seat.directory, voter: true, renewed: 0 })
        });
        Fold::Controller(Box::new(Image::new(charter.cluster).founded_by(charter.level, founding)))
    } else {
        Fold::Partition(producers(Producers::default(), bounds, config.mutants).into())
    };
    Machine::new(Log::new(log_settings(config)), fold, bounds, config.newest_level, config.mutants)
}

impl Recovering {
    fn of(machine: Machine, recovered: RecoveredGroup) -> Self {
        let RecoveredGroup { hard, entries, .. } = recovered;
        let base = (Index(0), Term(0));
        Self { hard, base, entries, machine, conf: None, restoring: false, lost: None, rewriting: None }
    }
}

impl Replicas {
    /// Takes what the journal gave back of a group; its state is read next.
    ///
    /// # Errors
    ///
    /// Why the broker has to end: its mark cannot be read.
    pub(crate) fn recover(
        &mut self,
        group: RaftGroupId,
        mut recovered: RecoveredGroup,
        config: &Config,
        charter: &Charter,
    ) -> Result<(), Halt> {
        let mark = recovered.mark.take();
        let mut recovering = Recovering::of(blank(group, config, charter), recovered);
        if let Some(mark) = mark {
            let body = MarkBody::decode(mark.body, config.newest_level);
            let body = body.map_err(|bad| bad.halt(format_args!("the mark of group {group}")))?;
            let machine = &mut recovering.machine;
            machine.log = Log::restore(log_settings(config), body.manifest);
            machine.log.plant(config.mutants);
            (machine.applied, machine.applied_term) = (mark.applied, mark.applied_term);
            recovering.base = (mark.applied, mark.applied_term);
            recovering.conf = Some(body.conf);
            recovering.restoring = true;
            self.disk_pending.insert(group);
        }
        self.recovering.insert(group, recovering);
        Ok(())
    }

    /// The state of a recovering group was read.
    ///
    /// # Errors
    ///
    /// Why the broker has to end.
    pub(crate) fn restored(&mut self, group: RaftGroupId, state: bytes::Bytes) -> Result<(), Halt> {
        let recovering = self.recovering.get_mut(&group).expect("a state is read for a recovering group");
        let (applied, term) = (recovering.machine.applied, recovering.machine.applied_term);
        let loaded =
            recovering.machine.read(state).map_err(|bad| bad.halt(format_args!("the state of group {group}")))?;
        recovering.machine.load(applied, term, loaded);
        recovering.machine.log.compare(&self.listed);
        recovering.restoring = false;
        Ok(())
    }

    /// The state of a recovering group cannot be read: another replica has it. `own` is this broker's replica of the controller.
    ///
    /// # Errors
    ///
    /// If it is the controller's, and there is no other.
    pub(crate) fn state_lost(
        &mut self,
        group: RaftGroupId,
        what: String,
        own: ReplicaId,
        config: &Config,
        charter: &Charter,
    ) -> Result<(), String> {
        let mut machine = blank(group, config, charter);
        let recovering = self.recovering.get_mut(&group).expect("a state is read for a recovering group");
        if group == RaftGroupId::CONTROLLER && recovering.conf.as_ref().is_none_or(|conf| conf.is_alone(own)) {
            return Err(format!("the state of the controller: {what}"));
        }
        (machine.applied, machine.applied_term) = (recovering.machine.applied, recovering.machine.applied_term);
        recovering.machine = machine;
        (recovering.restoring, recovering.lost) = (false, Some(what));
        Ok(())
    }

    /// Whether the state of a group is still being read.
    pub(crate) fn is_restoring(&self) -> bool {
        self.recovering.values().any(|recovering| recovering.restoring)
    }

    /// Begins a replica that this broker is given, with what came back from the disk of it, if anything did. Gives whether something had.
    pub(crate) fn start(&mut self, assignment: Assignment, charter: &Charter, cx: &mut Cx<'_>) -> bool {
        let Assignment { group, replica, members, config, kind, heirs_below } = assignment;
        let found = self.recovering.remove(&group);
        let known = found.is_some();
        let mut recovering = found.unwrap_or_else(|| {
            let nothing = RecoveredGroup { hard: journal::HardState::default(), mark: None, entries: Vec::new() };
            Recovering::of(blank(group, cx.config, charter), nothing)
        });
        recovering.machine.inherit(heirs_below);
        recovering.machine.take_kind(kind);
        let settings = &cx.config.settings;
        let setup = Setup {
            group,
            replica,
            members,
            seed: cx.seed,
            election_ticks_min: settings.election_ticks_min,
            election_ticks_max: settings.election_ticks_max,
            heartbeat_ticks: settings.heartbeat_ticks,
            append_bytes: settings.append_bytes,
            mutants: cx.config.mutants,
        };
        let segment_bytes = settings.segment_bytes(&config);
        let mut replica = Replica::start(setup, recovering, config, cx.out);
        replica.machine.log.set_segment_bytes(segment_bytes);
        // A sole voter need not wait for others to keep silent.
        replica.raft.tick_if_alone();
        self.window_bytes += replica.raft.window_bytes();
        self.newer = replica.unknown.map(|entry| (group, Some(entry))).or(self.newer);
        self.running.insert(group, Box::new(replica));
        self.dirty.insert(group);
        self.disk_pending.insert(group);
        self.set_addresses(group);
        self.scrub(group);
        known
    }

    /// Whether files that no mark names may be all that is left of something: of a group whose marks, or whose state, are lost.
    pub(crate) fn keeps_unnamed(&self) -> bool {
        self.recovering.values().any(|recovering| recovering.lost.is_some())
            || self.iter().any(|(_, replica)| replica.is_lost())
            || self.suspended.may_own_files()
    }

    /// Files that were there at the start and that nothing names: left by a crash between their making and the mark that would have named
    /// them, or by what was lost and is whole again, or gone. Once.
    pub(crate) fn take_orphans(&mut self) -> Vec<FileId> {
        if self.listed.is_empty() || self.keeps_unnamed() {
            return Vec::new();
        }
        let named = self.files();
        let listed = std::mem::take(&mut self.listed);
        listed.into_keys().filter(|file| !named.contains(file)).collect()
    }

    /// Every file that a group may still need, or is about to remove.
    pub(crate) fn files(&self) -> BTreeSet<FileId> {
        let recovering = self.recovering.values().flat_map(|recovering| recovering.machine.log.files());
        let running = |(_, replica): (RaftGroupId, &Replica)| {
            replica.machine.log.files().chain(replica.transfer.files()).collect::<Vec<_>>()
        };
        let retiring = self.retiring.values().flat_map(|retiring| retiring.files.iter().copied());
        recovering.chain(self.iter().flat_map(running)).chain(retiring).collect()
    }
}
