//! The set of all replicas on a broker, and the work queues that select which of them need attention.
//!
//! A replica is in one of three states:
//!
//! - **Recovering**: read from disk, but not yet assigned by the metadata image.
//! - **Running**: participating in its Raft group.
//! - **Retiring**: removed by [`Replicas::remove`]. Its files are deleted once the journal has dropped the group and no
//!   disk operation on them is in flight. If its topic was deleted, that waits for the pins of backups.
//!
//! Messages for other brokers are queued until the broker calls [`Replicas::take_messages`].

use std::collections::{BTreeMap, BTreeSet};

use super::backup::DeletedLog;
use super::batch_cache::{self, BatchCache};
use super::compaction::Compactions;
use super::erasure::Eraser;
use super::follower_lag::FollowerLag;
use super::kept_files::KeptFiles;
use super::moves::LocalMoves;
use super::quiescence::Quiescence;
use super::reclaim::Reclaimer;
use super::recovering::ReplayBacklog;
use super::retiring::Retiring;
use super::route_digests::{self, RouteDigests};
use super::scrub::Scrubber;
use super::suspended::Suspended;
use super::table_sizes::TableSizes;
use super::tick_round::TickRound;
use super::transfer::{Pulls, Throttles};
use super::work_set::WorkSet;
use super::{Checkpoint, Cx, Recovering, Replica, Tokens};
use crate::config::Config;
use crate::controller::image::Image;
use crate::controller::placement_policy::Placer;
use crate::coverage;
use crate::disk::DiskCommand;
use crate::effect::Effects;
use crate::event::Event;
use crate::id::{FileId, FileIds, NodeId, RaftGroupId};
use crate::journal::Ticket;
use crate::level::FeatureLevel;
use crate::limits::RELEASE_SHARE;
use crate::log::Log;
use crate::mutants::Mutant;
use crate::partition::producers::Producers;
use crate::partition::state_machine::{ReplicatedState, Unknown};
use crate::peer_protocol::{GroupMessage, SnapshotMessage};
use crate::raft::RaftGroup;
use crate::time::Instant;
use crate::work_limits::WorkLimit;

/// An outgoing message for another broker.
#[derive(Debug)]
pub(crate) enum Message {
    Raft(GroupMessage),
    Snapshot(SnapshotMessage),
}

/// The component of a replica that issued a disk command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Part {
    Log,
    /// A snapshot being downloaded from the leader.
    Download,
}

/// A replica's disk command, with the issuing component and that component's tag.
pub(crate) type GroupCommand = (RaftGroupId, Part, u64, DiskCommand);

/// One replica's write backlog.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
struct Load {
    unwritten_bytes: u64,
    full: bool,
    checkpointing: bool,
}

/// The write backlog of all replicas, which drives backpressure.
#[derive(Default, Debug)]
pub(crate) struct Loads {
    /// The replicas that have a backlog.
    groups: BTreeMap<RaftGroupId, Load>,
    pub(crate) unwritten_bytes: u64,
    pub(crate) full: u64,
    pub(crate) checkpointing: u64,
}

/// Delayed writes may take this fraction of the size at which producers are muted.
const DELAYED_SHARE: u64 = 4;

impl Loads {
    /// Returns whether logs should collect the batches of several ticks, because each would write only a few.
    pub(super) fn may_delay_writes(&self, cx: &Cx<'_>) -> bool {
        cx.config.settings.limits.is_exceeded(WorkLimit::FlushedLogs, self.groups.len())
            && self.unwritten_bytes < cx.config.settings.unwritten_bytes_max / DELAYED_SHARE
    }

    /// Updates the totals from a replica's current state. `None` means that it was removed.
    fn update(&mut self, group: RaftGroupId, replica: Option<&Replica>) {
        let now = replica.map_or(Load::default(), |replica| Load {
            unwritten_bytes: replica.machine.log.unwritten_bytes(),
            full: replica.machine.log.is_full(),
            checkpointing: replica.is_checkpointing(),
        });
        let before = if now == Load::default() { self.groups.remove(&group) } else { self.groups.insert(group, now) };
        let before = before.unwrap_or_default();
        self.unwritten_bytes = self.unwritten_bytes - before.unwritten_bytes + now.unwritten_bytes;
        self.full = self.full - u64::from(before.full) + u64::from(now.full);
        self.checkpointing = self.checkpointing - u64::from(before.checkpointing) + u64::from(now.checkpointing);
    }
}

/// All replicas of a broker.
#[derive(Default, Debug)]
pub(crate) struct Replicas {
    /// Boxed because a replica takes several kilobytes and B-tree nodes are often half empty.
    pub(super) running: BTreeMap<RaftGroupId, Box<Replica>>,
    pub(super) recovering: BTreeMap<RaftGroupId, Recovering>,
    pub(super) replay_backlog: ReplayBacklog,
    /// Whether replicas have yet to be started or removed to match the metadata image.
    pub(crate) unreconciled: bool,
    /// Whether entries were dropped since the last tick, because they were larger than the free space.
    pub(crate) dropped_for_space: bool,
    pub(super) retiring: BTreeMap<RaftGroupId, Retiring>,
    pub(super) deleted_logs: BTreeMap<RaftGroupId, DeletedLog>,
    pub(crate) suspended: Suspended,
    pub(crate) kept_files: KeptFiles,
    /// The replicas that need ticks. The others are idle.
    pub(super) ticking: BTreeSet<RaftGroupId>,
    pub(super) tick_round: TickRound,
    /// The replica that retention checked last.
    pub(super) retention_cursor: RaftGroupId,
    pub(super) compactions: Compactions,
    pub(super) quiescence: Quiescence,
    /// The replicas that must be settled in this step.
    pub(super) dirty: WorkSet,
    /// The replicas that may have disk commands to emit.
    pub(super) disk_pending: WorkSet,
    /// The replicas whose Raft configuration may differ from the metadata image. Only leaders act on this.
    pub(super) reconfiguring: BTreeSet<RaftGroupId>,
    /// The replicas that wait for a journal write to become durable.
    pub(super) awaiting_journal: BTreeSet<RaftGroupId>,
    /// The replicas queued for a scrub. They are scrubbed one at a time.
    pub(super) scrubs: BTreeSet<RaftGroupId>,
    pub(crate) scrubber: Scrubber,
    /// The replicas that are downloading or installing a snapshot. Those that have finished are removed lazily.
    pub(super) downloading: BTreeSet<RaftGroupId>,
    pub(super) pulls: Pulls,
    pub(crate) hold: super::backup::Hold,
    pub(super) throttles: Throttles,
    pub(crate) moves: LocalMoves,
    pub(crate) loads: Loads,
    pub(crate) table_sizes: TableSizes,
    pub(super) route_digests: RouteDigests,
    pub(crate) reclaimer: Reclaimer,
    pub(super) eraser: Eraser,
    pub(crate) follower_lag: FollowerLag,
    /// The total size of all replicas' in-memory Raft entries.
    pub(crate) window_bytes: u64,
    pub(crate) batch_cache: BatchCache,
    /// The value of `window_bytes` above which entries are trimmed next.
    pub(super) window_full_at: u64,
    /// The number of journal files in use when [`Self::release_journal`] last ran.
    pub(crate) released_at: u64,
    /// The number of journal files in use when relocation was last skipped because there were too many entries.
    not_rewritten_at: Option<u64>,
    /// The files found at startup with their lengths, kept until the unreferenced ones have been removed.
    pub(crate) listed: BTreeMap<FileId, u64>,
    messages: Vec<(NodeId, Message)>,
    /// A Raft group in which a newer version wrote an entry, or, if no entry is given, a downloaded snapshot.
    pub(super) newer: Option<(RaftGroupId, Option<Unknown>)>,
    /// Obsolete files that are waiting to be removed.
    pub(super) unneeded: Vec<FileId>,
    /// Whether the assertions for tests are on.
    pub(crate) checks: bool,
    pub(crate) placer: Placer,
    /// Planted bug: the producer tables of deleted topics, by topic name and partition. Otherwise empty.
    by_name: BTreeMap<(String, usize), Producers>,
}

/// For simulations: returns a replica's Raft state without marking the replica, because no step would do the work.
pub(crate) fn raft_between_steps(replicas: &mut Replicas, group: RaftGroupId) -> Option<&mut RaftGroup> {
    Some(&mut replicas.running.get_mut(&group)?.raft)
}

impl Replicas {
    pub(crate) fn get(&self, group: RaftGroupId) -> Option<&Replica> {
        self.running.get(&group).map(Box::as_ref)
    }

    /// Returns a replica for modification, and marks it to be settled in this step.
    pub(crate) fn touch(&mut self, group: RaftGroupId) -> Option<&mut Replica> {
        let replica = self.running.get_mut(&group)?;
        self.dirty.insert(group);
        Some(replica)
    }

    /// Returns a replica for reading its log, and marks it as having possible disk commands.
    pub(crate) fn read(&mut self, group: RaftGroupId) -> Option<&mut Replica> {
        let replica = self.running.get_mut(&group)?;
        self.disk_pending.insert(group);
        Some(replica)
    }

    /// Returns the log of a running or recovering replica, or of a deleted one that is still pinned.
    pub(super) fn log_mut(&mut self, group: RaftGroupId) -> Option<&mut Log> {
        if let Some(replica) = self.running.get_mut(&group) {
            return Some(&mut replica.machine.log);
        }
        match self.recovering.get_mut(&group) {
            Some(recovering) => Some(&mut recovering.machine.log),
            None => self.deleted_logs.get_mut(&group).map(|deleted| &mut deleted.log),
        }
    }

    /// Iterates over the logs of the running and the recovering replicas.
    pub(crate) fn logs(&self) -> impl Iterator<Item = (RaftGroupId, &Log)> {
        let recovering = self.recovering.iter().map(|(group, recovering)| (*group, &recovering.machine.log));
        self.iter().map(|(group, replica)| (group, &replica.machine.log)).chain(recovering)
    }

    /// Iterates over the running replicas in ascending order of Raft group.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (RaftGroupId, &Replica)> {
        self.running.iter().map(|(group, replica)| (*group, replica.as_ref()))
    }

    /// Returns whether the Raft group has a running or recovering replica.
    pub(crate) fn knows(&self, group: RaftGroupId) -> bool {
        self.running.contains_key(&group) || self.recovering.contains_key(&group)
    }

    /// Returns the metadata image, or `None` until the controller's state is available on this broker.
    pub(crate) fn image(&self) -> Option<&Image> {
        let replica = self.running.get(&RaftGroupId::CONTROLLER)?;
        match &replica.machine.replicated {
            // This is only an empty placeholder for the lost state.
            ReplicatedState::Controller(_) if replica.is_state_lost() => None,
            ReplicatedState::Controller(image) => Some(image),
            ReplicatedState::Partition(_) => None,
        }
    }

    /// Returns the current feature level according to the metadata image.
    pub(crate) fn level(&self) -> FeatureLevel {
        self.image().map_or(FeatureLevel::FIRST, Image::level)
    }

    /// Returns a Raft group's name for log messages, such as `orders-0`.
    pub(crate) fn name_of(&self, group: RaftGroupId) -> String {
        let named = self.image().and_then(|image| image.partition_of(group));
        match named {
            Some((topic, partition, _)) => format!("{}-{partition}", topic.name),
            None if group == RaftGroupId::CONTROLLER => "the controller".into(),
            None => format!("Raft group {group}"),
        }
    }

    pub(super) fn send(&mut self, node: NodeId, message: GroupMessage) {
        self.messages.push((node, Message::Raft(message)));
    }

    pub(super) fn send_snapshot_message(&mut self, node: NodeId, message: SnapshotMessage) {
        self.messages.push((node, Message::Snapshot(message)));
    }

    /// Takes the outgoing messages, in order.
    pub(crate) fn take_messages(&mut self) -> impl Iterator<Item = (NodeId, Message)> {
        self.messages.drain(..)
    }

    /// Returns the halt reason if a replica has found data written by a newer version.
    pub(crate) fn take_version_error(&mut self) -> Option<String> {
        let (group, entry) = self.newer.take()?;
        let name = self.name_of(group);
        Some(match entry {
            Some(Unknown(index)) => format!("entry {index} of {name} was written by a newer version of tidelog"),
            None => format!("the snapshot of {name} from its leader was written by a newer version of tidelog"),
        })
    }

    /// Removes a replica that was deleted or moved away, and schedules the deletion of its files. `outstanding` is the
    /// number of its disk operations in flight. Returns the tokens of its pending proposals and reads, or `None` if there
    /// is no such replica.
    pub(crate) fn remove(&mut self, group: RaftGroupId, outstanding: u64, cx: &mut Cx<'_>) -> Option<Tokens> {
        let mut pinned = None;
        let (files, tokens): (BTreeSet<FileId>, _) = if let Some(mut replica) = self.running.remove(&group) {
            // A partition that has moved may return, and a backup can pin it again on its new broker.
            if self.image().is_some_and(|image| image.partition_of(group).is_none()) {
                pinned = DeletedLog::take_pins(&mut replica);
            }
            self.reclaimer.remove_log(&mut replica.machine.log);
            self.window_bytes -= replica.raft.window_bytes();
            self.table_sizes.remove(&replica);
            self.route_digests.remove(&replica);
            let files = replica.machine.log.files().chain(replica.transfer.files()).collect();
            (files, Tokens::of(replica.raft.abandon()))
        } else {
            let mut recovering = self.recovering.remove(&group)?;
            self.reclaimer.remove_log(&mut recovering.machine.log);
            (recovering.machine.log.files().collect(), Tokens::default())
        };
        self.dirty.remove(group);
        self.disk_pending.remove(group);
        for groups in [&mut self.awaiting_journal, &mut self.ticking, &mut self.reconfiguring, &mut self.scrubs] {
            groups.remove(&group);
        }
        self.loads.update(group, None);
        self.follower_lag.remove(group);
        self.quiescence.wake(group);
        self.pulls.forget(group);
        let forgotten = cx.journal.forget(group);
        cx.out.event(Event::Sometimes(coverage::REPLICA_DROPPED));
        let retiring = Retiring { forgotten, files, outstanding };
        if let Some((pins, log)) = pinned {
            self.deleted_logs.insert(group, DeletedLog { log, pins, retiring });
            self.disk_pending.insert(group);
        } else {
            self.retiring.insert(group, retiring);
        }
        Some(tokens)
    }

    /// Ends a suspension, after [`Self::remove`] has removed what was left of the replica. Its files stay on the disk.
    pub(crate) fn remove_suspended(&mut self, group: RaftGroupId, cx: &mut Cx<'_>) {
        if !self.suspended.remove(group) {
            return;
        }
        match self.retiring.get_mut(&group) {
            Some(retiring) => retiring.files.clear(),
            None => _ = cx.journal.forget(group),
        }
    }

    /// Starts a checkpoint of every replica that has applied entries since its last one.
    pub(crate) fn checkpoint_all(&mut self) {
        let level = self.level();
        for (group, replica) in &mut self.running {
            if replica.can_release() && !replica.raft.is_stopped() {
                replica.begin_checkpoint(level);
                self.disk_pending.insert(*group);
            }
        }
    }

    /// Records the start of a Raft group's disk operation.
    pub(crate) fn disk_begins(&mut self, group: RaftGroupId) {
        if let Some(retiring) = self.retiring.get_mut(&group) {
            retiring.outstanding += 1;
        } else if let Some(deleted) = self.deleted_logs.get_mut(&group) {
            deleted.retiring.outstanding += 1;
        }
    }

    /// Records the end of a Raft group's disk operation. Returns whether a removed replica has issued it, in which case
    /// the result is discarded.
    pub(crate) fn disk_ended(&mut self, group: RaftGroupId, part: Part, tag: u64) -> bool {
        if let Some(deleted) = self.deleted_logs.get_mut(&group) {
            deleted.retiring.outstanding -= 1;
            return !deleted.has_issued(part, tag);
        }
        let Some(retiring) = self.retiring.get_mut(&group) else { return false };
        retiring.outstanding -= 1;
        true
    }

    /// Takes the files that can be deleted now, given that the journal is durable up to `durable`.
    pub(crate) fn take_retired(&mut self, durable: Ticket) -> Vec<FileId> {
        // Until the journal has durably dropped the group, a crash would bring the replica back without its files.
        let removable = |retiring: &Retiring| retiring.outstanding == 0 && retiring.forgotten <= durable;
        if !self.retiring.values().any(removable) {
            return std::mem::take(&mut self.unneeded);
        }
        let (retired, rest) =
            std::mem::take(&mut self.retiring).into_iter().partition(|(_, retiring)| removable(retiring));
        self.retiring = rest;
        let retired: BTreeMap<RaftGroupId, Retiring> = retired;
        let unneeded = std::mem::take(&mut self.unneeded).into_iter();
        let files: Vec<FileId> = unneeded.chain(retired.into_values().flat_map(|retiring| retiring.files)).collect();
        test_check!(self.checks, super::check::check_unreferenced(self, &files));
        files
    }

    /// Collects the pending disk commands of all replicas.
    pub(crate) fn disk_commands(
        &mut self,
        now: Instant,
        config: &Config,
        free_space: Option<u64>,
        files: &mut FileIds,
        out: &mut Effects,
    ) -> Vec<GroupCommand> {
        let mut commands = Vec::new();
        let mut wanted = Vec::new();
        while let Some(group) = self.disk_pending.pop_first() {
            let (log, cache_bytes) = if let Some(replica) = self.running.get_mut(&group) {
                self.ticking.insert(group);
                replica.transfer.commands(files, &mut wanted);
                commands.extend(wanted.drain(..).map(|(tag, command)| (group, Part::Download, tag, command)));
                replica.machine.log.expect_readers(replica.has_readers());
                (&mut replica.machine.log, replica.cache_bytes)
            } else if let Some(recovering) = self.recovering.get_mut(&group) {
                (&mut recovering.machine.log, 0)
            } else if let Some(deleted) = self.deleted_logs.get_mut(&group) {
                (&mut deleted.log, 0)
            } else {
                continue;
            };
            log.set_free_space(free_space.unwrap_or(u64::MAX));
            log.commands(files, &mut wanted);
            while let Some(point) = log.reached.pop_first() {
                out.event(Event::Sometimes(point));
            }
            // Do this after `commands`, which discards the unwritten data of expired segments.
            log.evict_tail(cache_bytes);
            self.reclaimer.add_candidates(log.take_freed_bulk_files(), false);
            self.queue_job(group);
            self.loads.update(group, self.running.get(&group).map(Box::as_ref));
            commands.extend(wanted.drain(..).map(|(tag, command)| (group, Part::Log, tag, command)));
        }
        self.batch_cache.evict(&mut self.running, config.settings.tail_bytes, now);
        commands
    }

    /// Makes the replicas that pin the oldest journal files release them. Runs on each tick, and whenever the number of
    /// files in use changes.
    ///
    /// Only a few replicas checkpoint at a time. Thousands of simultaneous checkpoints would delay journal writes for
    /// longer than an election timeout.
    pub(crate) fn release_journal(&mut self, cx: &mut Cx<'_>) {
        let (mut stalled, level) = (Vec::new(), self.level());
        let needed = cx.journal.files_needed();
        self.released_at = needed;
        let pinning = cx.journal.groups_pinning_oldest();
        let limits = &cx.config.settings.limits;
        let share = pinning.len() as u64 / RELEASE_SHARE;
        let mut encoded = 0;
        for group in pinning {
            if let Some(replica) = self.running.get_mut(&group) {
                let busy = self.loads.checkpointing;
                let has_many = || busy >= share && limits.is_reached(WorkLimit::ReleasingGroups, busy as usize);
                if replica.can_release() && (has_many() || limits.is_reached(WorkLimit::ReleasedState, encoded)) {
                    continue;
                }
                let idle = replica.checkpoint == Checkpoint::Idle;
                if replica.release(cx.journal, level) {
                    stalled.push(group);
                }
                if idle && replica.checkpoint != Checkpoint::Idle {
                    encoded += replica.machine.state_size();
                    self.loads.update(group, Some(replica));
                    self.disk_pending.insert(group);
                }
            } else if let Some(recovering) = self.recovering.get_mut(&group)
                && recovering.rewriting.is_none_or(|ticket| ticket <= cx.journal.durable())
                && !cx.journal.is_full()
            {
                // An unassigned replica cannot checkpoint, but all its live entries are in memory, so relocate them.
                recovering.rewriting = Some(cx.journal.rewrite(group, recovering.entries.clone()));
            }
        }
        if stalled.is_empty() || self.not_rewritten_at == Some(needed) {
            return;
        }
        // If the relocated entries would fill the files that relocation is meant to free, it would repeat forever. In
        // that case let the journal grow until the entries commit.
        let settings = &cx.config.settings;
        let capacity = match cx.journal.is_quiet() {
            true => settings.journal_rest_bytes / 2,
            false => {
                settings.journal_file_bytes.saturating_mul(u64::from(settings.journal_files_target.saturating_sub(1)))
            }
        };
        let bytes: u64 = stalled.iter().map(|group| self.running[group].rewritten_bytes()).sum();
        self.not_rewritten_at = (bytes > capacity / 2).then_some(needed);
        // Relocation needs extra disk space before it frees any.
        if self.not_rewritten_at.is_none() && cx.journal.can_accept(bytes) {
            for group in stalled {
                self.running.get_mut(&group).expect("a stalled replica is running").rewrite(cx.journal, cx.out);
            }
        }
    }

    /// Planted bug: saves a deleted topic's producer table under its partition name.
    pub(crate) fn keep_by_name(&mut self, group: RaftGroupId, name: (String, usize), cx: &Cx<'_>) {
        let fold = self.running.get(&group).map(|replica| &replica.machine.replicated);
        if let (true, Some(ReplicatedState::Partition(partition))) =
            (cx.config.mutants.planted(Mutant::NameNotId), fold)
        {
            self.by_name.insert(name, partition.producers.clone());
        }
    }

    /// Planted bug: gives the saved producer table to a new topic with the same name.
    pub(crate) fn restore_by_name(&mut self, group: RaftGroupId, name: &(String, usize)) {
        if let Some(found) = self.by_name.remove(name)
            && let Some(replica) = self.running.get_mut(&group)
        {
            replica.machine.replicated = ReplicatedState::Partition(found.into());
        }
    }

    /// Returns the number of snapshot messages rejected as invalid since the broker started.
    pub(crate) fn rejected_messages(&self) -> u64 {
        self.pulls.refused
    }

    /// Returns whether any replica must be settled.
    pub(crate) fn is_dirty(&self) -> bool {
        !self.dirty.is_empty()
    }

    /// For checks: whether any replica is still queued for a scrub.
    pub(crate) fn scrubs(&self) -> bool {
        !self.scrubs.is_empty()
    }

    /// Asserts the invariants of all replicas and of their totals.
    pub(crate) fn check(&self) {
        for replica in self.running.values() {
            replica.check();
        }
        let window_bytes: u64 = self.running.values().map(|replica| replica.raft.window_bytes()).sum();
        assert_eq!(window_bytes, self.window_bytes, "the total size of in-memory entries is correct");
        let table_bytes: u64 = self.running.values().map(|replica| replica.table_bytes).sum();
        assert_eq!(table_bytes, self.table_sizes.bytes, "the total size of the tables is correct");
        route_digests::check(self);
        let unwritten: u64 = self.loads.groups.values().map(|load| load.unwritten_bytes).sum();
        assert_eq!(unwritten, self.loads.unwritten_bytes, "the total of unwritten bytes matches the per-replica loads");
        assert!(self.messages.is_empty(), "no outgoing message is left queued");
    }

    /// Asserts between steps that the cached batches fit their budget.
    pub(crate) fn check_tails(&self, tail_bytes: u64) {
        batch_cache::check(&self.running, tail_bytes);
    }

    /// Asserts between steps that all pending work is in a queue that will complete it.
    pub(crate) fn check_waits(&self) {
        for (group, replica) in &self.running {
            let waits =
                replica.raft.waits_for_disk() || replica.is_recording_checkpoint() || replica.transfer.is_installing();
            assert!(
                !waits || self.awaiting_journal.contains(group),
                "Raft group {group} is registered as waiting for the journal"
            );
        }
        assert!(!self.pulls.is_stalled(), "requested snapshot pieces are being read");
        self.quiescence.check(&self.running);
        assert!(self.dirty.is_empty(), "every replica is settled");
        let waits =
            |group: &RaftGroupId| self.running[group].raft.leading() && self.running[group].raft.waits_for_disk();
        let forgotten = self.running.keys().find(|group| !self.ticking.contains(group) && waits(group));
        assert_eq!(forgotten, None, "a leader with a write in flight is ticked");
    }
}

impl Replicas {
    pub(super) fn check_loads(&self) {
        let sum = |of: fn(&Replica) -> u64| self.iter().map(|(_, replica)| of(replica)).sum::<u64>();
        let Loads { groups, unwritten_bytes, full, checkpointing } = &self.loads;
        assert_eq!(
            *unwritten_bytes,
            sum(|it| it.machine.log.unwritten_bytes()),
            "the total of unwritten bytes is correct"
        );
        assert_eq!(*full, sum(|it| it.machine.log.is_full().into()), "the count of logs without disk space is correct");
        assert_eq!(
            *checkpointing,
            sum(|it| (it.checkpoint != Checkpoint::Idle).into()),
            "the count of checkpoints in flight is correct"
        );
        assert!(groups.values().all(|load| *load != Load::default()), "only replicas with a backlog have a load entry");
    }

    pub(super) fn check_retiring(&self, durable: Ticket, out: impl Fn(RaftGroupId) -> usize) {
        for (group, retiring) in &self.retiring {
            assert_eq!(
                retiring.outstanding,
                out(*group) as u64,
                "a retiring replica's count of disk operations is correct"
            );
            assert!(
                retiring.outstanding > 0 || retiring.forgotten > durable,
                "a retiring replica's files are removed as soon as possible"
            );
        }
    }
}
