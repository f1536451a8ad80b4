//! Starts replicas once the metadata image assigns them to this broker, either from recovered state or empty.
//!
//! A Raft group that is in the journal but not yet in the image is kept. Only its topic's tombstone or a finished
//! move removes it.

use std::collections::BTreeSet;

use super::checkpoint_body::CheckpointBody;
use super::{Cx, Recovering, Replica, Replicas};
use crate::collections::CollectTree;
use crate::config::Config;
use crate::controller::command::TopicKind;
use crate::controller::configs::TopicConfig;
use crate::controller::image::{Controller, Image};
use crate::controller::move_queries::Owner;
use crate::formation::BootstrapRecord;
use crate::halt::Halt;
use crate::id::{FileId, Index, NodeId, ProducerId, RaftGroupId, ReplicaId, Term};
use crate::journal::{self, Mark, RecoveredGroup};
use crate::log::{self, Log};
use crate::partition::producers::Producers;
use crate::partition::state_machine::{Machine, ReplicatedState, producers};
use crate::raft::Setup;

/// A replica that the metadata image assigns to this broker.
#[derive(Debug)]
pub(crate) struct Assignment {
    pub(crate) group: RaftGroupId,
    pub(crate) replica: ReplicaId,
    /// The Raft group's initial members.
    pub(crate) members: Vec<(NodeId, ReplicaId, bool)>,
    pub(crate) config: TopicConfig,
    pub(crate) kind: TopicKind,
    /// Producers with an id below this may start at any sequence number.
    pub(crate) heirs_below: ProducerId,
    pub(crate) owner: Owner,
    /// The replica takes no part in Raft if its applied index is below this one.
    pub(crate) stopped_below: Index,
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

/// Returns a state machine with no entries applied.
fn empty_machine(group: RaftGroupId, config: &Config, bootstrap: &BootstrapRecord, replicas: &Replicas) -> Machine {
    let bounds = config.settings.producers();
    let fold = if group == RaftGroupId::CONTROLLER {
        let founding = bootstrap.members.iter().map(|voter| {
            (voter.node, Controller { replica: voter.replica, directory: voter.directory, voter: true, renewed: 0 })
        });
        ReplicatedState::Controller(Box::new(
            Image::new(bootstrap.cluster).with_initial_members(bootstrap.level, founding),
        ))
    } else {
        ReplicatedState::Partition(producers(Producers::default(), bounds, config.mutants).into())
    };
    let mut log = Log::new(log_settings(config));
    log.checks = replicas.checks;
    let mut machine = Machine::new(log, fold, bounds, config.newest_level, config.mutants);
    machine.placer = replicas.placer;
    machine
}

impl Replicas {
    /// Registers a Raft group recovered from the journal, and starts reading its state file. `deferred_last` is the
    /// index of its last entry if the journal delivers its entries later. A suspended group counts as having holes.
    ///
    /// # Errors
    ///
    /// Returns a halt reason if the checkpoint record cannot be decoded.
    pub(crate) fn recover(
        &mut self,
        group: RaftGroupId,
        mut recovered: RecoveredGroup,
        deferred_last: Option<Index>,
        has_holes: bool,
        config: &Config,
        bootstrap: &BootstrapRecord,
    ) -> Result<(), Halt> {
        let mark = recovered.mark.take();
        let mut recovering = Recovering::new(empty_machine(group, config, bootstrap, self), recovered);
        recovering.deferred_last = deferred_last;
        recovering.has_holes = has_holes;
        let decoded = mark.as_ref().map(|mark| CheckpointBody::decode(mark.body.clone(), config.newest_level));
        let (owner, body) = (decoded.transpose())
            .map_err(|bad| bad.halt(format_args!("the checkpoint record of Raft group {group}")))?
            .unwrap_or_default();
        recovering.owner = owner;
        if let Some((mark, body)) = mark.zip(body) {
            let machine = &mut recovering.machine;
            machine.log = Log::restore(log_settings(config), body.manifest);
            machine.log.plant(config.mutants);
            machine.log.checks = self.checks;
            (machine.applied, machine.applied_term) = (mark.applied, mark.applied_term);
            recovering.checkpoint = (mark.applied, mark.applied_term);
            recovering.base = recovering.checkpoint;
            recovering.conf = Some(body.conf);
            recovering.restoring = true;
            self.disk_pending.insert(group);
        }
        self.recovering.insert(group, recovering);
        Ok(())
    }

    /// Loads the state file of a recovering replica.
    ///
    /// # Errors
    ///
    /// Returns a halt reason if the state cannot be decoded.
    pub(crate) fn restored(&mut self, group: RaftGroupId, state: bytes::Bytes) -> Result<(), Halt> {
        let recovering = self.recovering.get_mut(&group).expect("only a recovering replica reads its state file");
        let (applied, term) = (recovering.machine.applied, recovering.machine.applied_term);
        let loaded = recovering
            .machine
            .read(state)
            .map_err(|bad| bad.halt(format_args!("the state file of Raft group {group}")))?;
        recovering.machine.load(applied, term, loaded);
        recovering.machine.log.compare(&self.listed);
        recovering.restoring = false;
        Ok(())
    }

    /// Marks a recovering replica's state file as damaged, to be repaired from another replica. `own` is this broker's
    /// controller replica id.
    ///
    /// # Errors
    ///
    /// Fails if the state is the controller's and there is no other replica.
    pub(crate) fn state_lost(
        &mut self,
        group: RaftGroupId,
        detail: String,
        own: ReplicaId,
        config: &Config,
        bootstrap: &BootstrapRecord,
    ) -> Result<(), String> {
        let mut machine = empty_machine(group, config, bootstrap, self);
        let recovering = self.recovering.get_mut(&group).expect("only a recovering replica reads its state file");
        if group == RaftGroupId::CONTROLLER && recovering.conf.as_ref().is_none_or(|conf| conf.is_alone(own)) {
            return Err(format!("the state file of the controller: {detail}"));
        }
        (machine.applied, machine.applied_term) = (recovering.machine.applied, recovering.machine.applied_term);
        recovering.machine = machine;
        (recovering.restoring, recovering.lost) = (false, Some(detail));
        Ok(())
    }

    /// Returns whether any state file is still being read.
    pub(crate) fn is_restoring(&self) -> bool {
        self.recovering.values().any(|recovering| recovering.restoring)
    }

    /// Starts an assigned replica, from its recovered state if there is any. Returns whether there was.
    pub(crate) fn start(&mut self, assignment: Assignment, bootstrap: &BootstrapRecord, cx: &mut Cx<'_>) -> bool {
        let group = assignment.group;
        test_assert!(
            self.checks,
            !self.running.contains_key(&group),
            "the journal keeps one state for each Raft group"
        );
        test_assert!(
            self.checks,
            !self.is_retiring(group),
            "disk results are routed by Raft group, so a removed replica ends before the next starts"
        );
        test_assert!(
            self.checks,
            !self.suspended.contains(group) || assignment.stopped_below == Index(u64::MAX),
            "a replica that may have forgotten a vote never takes part in Raft again"
        );
        let mut found = self.recovering.remove(&group);
        if self.suspended.contains(group)
            && let Some(remains) = &mut found
        {
            self.suspended.remove(group);
            remains.reconcile_terms();
        }
        let known = found.is_some();
        let mut recovering = found.unwrap_or_else(|| {
            let empty = RecoveredGroup { hard: journal::HardState::default(), mark: None, entries: Vec::new() };
            Recovering::new(empty_machine(group, cx.config, bootstrap, self), empty)
        });
        recovering.owner = assignment.owner;
        // A partition can move away and back. Only the stored id tells a later start which replica this state belongs
        // to.
        if !known && let Some(replica) = assignment.owner.0 {
            let body = CheckpointBody::encode_first(replica);
            cx.journal.mark(group, Mark { applied: Index(0), applied_term: Term(0), body });
        }
        recovering.assign(&assignment, cx.out);
        recovering.apply_committed(group, cx.journal, cx.out);
        let Assignment { replica, members, config, stopped_below, .. } = assignment;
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
            limits: settings.limits.clone(),
            mutants: cx.config.mutants,
        };
        let segment_bytes = settings.segment_bytes(&config);
        let mut replica = Replica::start(setup, recovering, config, cx.out);
        replica.machine.log.set_segment_bytes(segment_bytes);
        // This precedes the first tick, in which a sole voter that has been replaced would elect itself.
        if replica.machine.applied < stopped_below {
            replica.raft.stop();
        }
        // A sole voter need not wait for an election timeout.
        replica.raft.tick_if_alone();
        self.window_bytes += replica.raft.window_bytes();
        self.newer = replica.unknown.map(|entry| (group, Some(entry))).or(self.newer);
        self.table_sizes.add(&mut replica);
        self.running.insert(group, Box::new(replica));
        self.dirty.insert(group);
        self.disk_pending.insert(group);
        self.set_addresses(group);
        self.scrub(group);
        known
    }

    /// Returns whether unreferenced files must be kept. They may be the only remaining data of a replica whose
    /// checkpoint records or state file were lost.
    pub(crate) fn keeps_unreferenced_files(&self) -> bool {
        self.recovering.values().any(|recovering| recovering.lost.is_some())
            || self.iter().any(|(_, replica)| replica.is_state_lost())
            || !self.suspended.is_empty()
            || !self.kept_files.markers.is_empty()
    }

    /// Takes the files that existed at startup but that no replica references. They were left by a crash before their
    /// checkpoint record was written, or by a lost replica that has since been repaired or removed. Each is returned
    /// once.
    pub(crate) fn take_orphans(&mut self) -> Vec<FileId> {
        if self.listed.is_empty() || self.keeps_unreferenced_files() || super::kept_files::reads_unclaimed(self) {
            return Vec::new();
        }
        let named = self.files();
        let listed = std::mem::take(&mut self.listed);
        listed.into_keys().filter(|file| !named.contains(file)).collect()
    }

    /// Returns every file that a replica may still need or is about to remove.
    pub(crate) fn files(&self) -> BTreeSet<FileId> {
        let recovering = self.recovering.values().flat_map(|recovering| recovering.machine.log.files());
        let running = |(_, replica): (RaftGroupId, &Replica)| {
            replica.machine.log.files().chain(replica.transfer.files()).collect::<Vec<_>>()
        };
        let retiring = self.retiring.values().chain(self.deleted_logs.values().map(|deleted| &deleted.retiring));
        let retiring = retiring.flat_map(|retiring| retiring.files.iter().copied());
        recovering.chain(self.iter().flat_map(running)).chain(retiring).collect_set()
    }
}
