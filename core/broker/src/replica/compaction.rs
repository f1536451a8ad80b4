//! Schedules log compaction. The leader proposes a compaction target through Raft, and every replica then compacts its
//! own log up to that target. The target never passes the last stable offset, because the records of an open
//! transaction may yet be aborted. A broker compacts one log at a time.
//!
//! The coordinator topics, `__consumer_offsets` and `__transaction_state`, have many partitions that hold little live
//! data, so they do not wait for full segments or for the periodic check. Their segments grow with the log, and a
//! partition is checked whenever one is rolled.
//!
//! A tombstone is kept for `delete.retention.ms` after the last replica has removed the record that it deletes (KIP-58,
//! KIP-534). A consumer that read the record from any replica therefore sees the tombstone if it keeps up within that
//! time. To enforce this, the leader polls the other replicas for their compaction progress and starts the timer once
//! all have passed an offset.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;

use super::transfer::message;
use super::{Cx, Replica, Replicas};
use crate::collections::VecMap;
use crate::compute::{Job, Output};
use crate::coverage;
use crate::effect::Effects;
use crate::event::Event;
use crate::id::{Index, NodeId, Offset, RaftGroupId, ReplicaId};
use crate::log::{Compacted, CompactionNotStarted};
use crate::mutants::Mutant;
use crate::partition::compaction::{Goal, due};
use crate::partition::entry::{EntryHead, EntryKind};
use crate::peer_protocol::{SnapshotBody, SnapshotMessage};
use crate::requests::Waiter;
use crate::rng::mix;
use crate::time::{Duration, Instant, Timestamp};

/// The size at which a segment of an almost empty coordinator partition is rolled.
const OFFSETS_SEGMENT_BYTES_FIRST: u64 = 512 * 1024;

/// Identifies a compaction job. The number distinguishes the replica that started it from a later replica of the same
/// Raft group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct LogJob {
    group: RaftGroupId,
    number: u64,
}

impl LogJob {
    pub(crate) fn group(self) -> RaftGroupId {
        self.group
    }
}

/// The broker's compaction queue.
#[derive(Default, Debug)]
pub(super) struct Compactions {
    /// The Raft groups whose logs need compaction.
    waiting: BTreeSet<RaftGroupId>,
    /// The Raft group that was picked last, for round-robin scheduling.
    last: RaftGroupId,
    /// The Raft group being compacted, with its compacted offset at the start.
    current: Option<(RaftGroupId, Offset)>,
    /// The base offset of the active segment when each coordinator partition was last checked.
    checked_at: BTreeMap<RaftGroupId, Offset>,
    jobs: Vec<(LogJob, Job)>,
    next_job: u64,
}

/// Leader state that tracks since when all replicas have been compacted up to each offset. It determines which
/// tombstones may be removed.
#[derive(Default, Debug)]
pub(super) struct Horizon {
    /// The compacted offset that each other replica reported to this leader.
    reported: VecMap<ReplicaId, Offset>,
    /// Offsets that all replicas have been compacted up to, each with the time when that was first observed. Both
    /// ascend.
    since: VecDeque<(Offset, Instant)>,
    /// Planted bug: the timer restarts whenever compaction advances on all replicas.
    restarts: bool,
}

impl Horizon {
    pub(super) fn reported(&mut self, replica: ReplicaId, to: Offset) {
        self.reported.insert(replica, to);
    }

    /// Discards a member's report, because it may install a snapshot that is less compacted.
    pub(super) fn forget(&mut self, replica: ReplicaId) {
        self.reported.remove(&replica);
    }

    /// Updates the horizon from this replica's compacted offset `own` and the reports of `others`. Returns the offset
    /// below which tombstones have been kept for `retention`, and the lagging replicas to poll.
    fn advance(
        &mut self,
        own: Offset,
        others: &[ReplicaId],
        retention: Duration,
        now: Instant,
    ) -> (Offset, Vec<ReplicaId>) {
        self.reported.retain(|replica, _| others.contains(replica));
        // A member that has not reported may still have every record that a tombstone deletes.
        let reported = |replica: &ReplicaId| self.reported.get(replica).copied().unwrap_or(Offset(0));
        let all = others.iter().map(reported).fold(own, Offset::min);
        let lagging = others.iter().copied().filter(|replica| reported(replica) < own).collect();
        // The minimum can move backwards: a new member starts empty and may receive an old checkpoint.
        self.since.retain(|(to, _)| *to <= all);
        if self.since.back().is_none_or(|(to, _)| *to < all) {
            if self.restarts {
                self.since.clear();
            }
            self.since.push_back((all, now));
        }
        let is_due = |(_, since): &(Offset, Instant)| now.since(*since) >= retention;
        while self.since.get(1).is_some_and(is_due) {
            self.since.pop_front();
        }
        (self.since.front().filter(|first| is_due(first)).map_or(Offset(0), |(to, _)| *to), lagging)
    }
}

impl Replica {
    /// Returns whether the log is compacted. A coordinator topic always is, regardless of its config, because only the
    /// latest state matters.
    fn compacts(&self) -> bool {
        self.config.compacts || self.machine.is_coordinator()
    }

    /// Returns whether an active segment of this size is too large.
    ///
    /// A segment of a coordinator topic is also limited to half the size of the sealed ones. The partition then takes
    /// a small multiple of its live data, and still has few files if compaction falls behind.
    pub(super) fn exceeds_segment(&self, bytes: u64) -> bool {
        let log = &self.machine.log;
        let outgrows_log = || bytes > log.total_bytes().saturating_sub(log.active_bytes()) / 2;
        bytes > log.segment_bytes()
            || (self.machine.is_coordinator() && bytes > OFFSETS_SEGMENT_BYTES_FIRST && outgrows_log())
    }

    /// Returns the offset below which tombstones may be removed, and the members to poll for their compaction progress.
    fn tombstone_horizon(&mut self, now: Instant) -> (Offset, Vec<(NodeId, ReplicaId)>) {
        // Only the leader knows of the snapshot transfers that void a report, so a follower discards its reports.
        if !self.compacts() || !self.raft.serving() {
            self.horizon = Horizon::default();
            return (Offset(0), Vec::new());
        }
        let own = self.raft.replica();
        let members: Vec<_> = self.raft.conf().nodes.iter().copied().filter(|(_, replica)| *replica != own).collect();
        let others: Vec<_> = match self.mutants.planted(Mutant::TombstoneUncoordinated) {
            true => Vec::new(),
            false => members.iter().map(|(_, replica)| *replica).collect(),
        };
        let retention = match self.mutants.planted(Mutant::TombstoneEarly) {
            true => Duration::from_millis(0),
            false => Duration::from_millis(self.config.delete_retention_ms.unsigned_abs()),
        };
        let has_lease = |replica: &ReplicaId| {
            if self.mutants.planted(Mutant::LentLevelForgotten) {
                return false;
            }
            self.transfer.lease_of(*replica).is_some()
        };
        for (_, replica) in members.iter().filter(|(_, replica)| has_lease(replica)) {
            self.horizon.forget(*replica);
        }
        self.horizon.restarts = self.mutants.planted(Mutant::HorizonRestarts);
        // A crash undoes a compaction that no checkpoint has recorded, and brings the deleted records back.
        let compacted = self.machine.log.recorded_compaction().to;
        let (due, lagging) = self.horizon.advance(compacted, &others, retention, now);
        (due, members.into_iter().filter(|(_, replica)| lagging.contains(replica)).collect())
    }

    /// Proposes a new compaction target if one is due. Returns whether it did.
    fn propose_compaction(&mut self, tombstones_to: Offset, now: Option<Timestamp>, stamp: Timestamp) -> bool {
        let log = &self.machine.log;
        if !self.compacts() || !self.raft.serving() || !log.is_usable() || log.remote.generation().is_some() {
            return false;
        }
        // `due` leaves out the last segment, so the first one with unstable records takes that place.
        let mut extents: Vec<_> = log.extents().collect();
        let last_stable = self.machine.last_stable();
        extents.truncate(extents.partition_point(|extent| extent.end <= last_stable) + 1);
        let from = self.machine.goal().compacted.to;
        let Some(to) = due(&extents, from, &self.cleanup_config(), now) else { return false };
        test_check!(self.checks, check_goal(self, Compacted { to, tombstones_to }));
        let compacted = Compacted { to, tombstones_to };
        let goal = Goal { compacted, segment_bytes: log.segment_bytes() };
        let head = EntryHead { kind: EntryKind::Compact(goal), stamp, rolls: None };
        self.raft.propose(Waiter::NOTHING.into(), head.encode(), bytes::Bytes::new());
        true
    }

    /// Returns whether the log has yet to reach the committed compaction target.
    pub(crate) fn is_compaction_behind(&self) -> bool {
        self.machine.goal().compacted.to > self.machine.log.compacted().to
    }
}

impl Replicas {
    /// Proposes a compaction target if one is due, queues the local log if it is behind the target, and polls lagging
    /// members.
    pub(super) fn schedule_compaction(
        &mut self,
        group: RaftGroupId,
        now: Option<Timestamp>,
        stamp: Timestamp,
        cx: &Cx<'_>,
    ) {
        let Some(replica) = self.running.get_mut(&group) else { return };
        let (tombstones_to, lagging) = replica.tombstone_horizon(cx.now.mono);
        // Compaction needs extra disk space before it frees any.
        let full = cx.journal.is_full() || replica.machine.log.is_full();
        if !full && replica.propose_compaction(tombstones_to, now, stamp) {
            self.dirty.insert(group);
        }
        if replica.is_compaction_behind() {
            self.compactions.waiting.insert(group);
        }
        let index = replica.machine.applied;
        let requests =
            lagging.into_iter().map(|(node, to)| (node, message(replica, to, index, SnapshotBody::HowCompacted)));
        for (node, message) in requests.collect::<Vec<_>>() {
            self.send_snapshot_message(node, message);
        }
    }

    /// Runs on each tick. Checks the coordinator partitions that have rolled a segment, and queues those that
    /// are behind their target. Idle partitions are not visited.
    pub(super) fn schedule_offsets_compaction(&mut self, now: Option<Timestamp>, stamp: Timestamp, cx: &Cx<'_>) {
        if !self.tick_round.is_new() {
            return;
        }
        let mut rolled = Vec::new();
        for group in &self.ticking {
            let Some(replica) = self.running.get(group).filter(|it| it.machine.is_coordinator()) else { continue };
            let base = replica.machine.log.active_base().unwrap_or_default();
            if base > Offset(0) && self.compactions.checked_at.insert(*group, base) != Some(base) {
                rolled.push(*group);
            }
            if replica.is_compaction_behind() {
                self.compactions.waiting.insert(*group);
            }
        }
        rolled.into_iter().for_each(|group| self.schedule_compaction(group, now, stamp, cx));
    }

    /// Responds to a leader's poll with the compacted offset of the last checkpoint, which would survive a crash.
    pub(super) fn report_compacted_offset(&mut self, group: RaftGroupId, node: NodeId, to: ReplicaId, index: Index) {
        let Some(replica) = self.running.get(&group) else { return };
        // A snapshot that is about to replace the log may be less compacted.
        let settled = replica.transfer.replaces_nothing() || replica.mutants.planted(Mutant::LentLevelForgotten);
        if replica.mutants.planted(Mutant::LevelNeverReported) {
            return;
        }
        let compacted = if settled { replica.machine.log.recorded_compaction().to } else { Offset(0) };
        let message = message(replica, to, index, SnapshotBody::Compacted(compacted));
        self.send_snapshot_message(node, message);
    }

    /// For checks: whether any log has yet to reach its compaction target.
    pub(crate) fn is_compaction_behind(&self) -> bool {
        self.running.values().any(|replica| replica.is_compaction_behind())
    }

    /// Runs on each tick. Starts compacting the next queued log, unless a compaction is in progress.
    pub(super) fn compaction_tick(&mut self, out: &mut Effects) {
        let compactions = &mut self.compactions;
        if let Some((group, before)) = compactions.current
            && let Some(Replica { machine, .. }) = self.running.get(&group).map(Box::as_ref)
        {
            if machine.log.is_compacting() {
                return;
            }
            if machine.log.compacted().to > before {
                out.event(Event::Sometimes(coverage::COMPACTED));
            }
        }
        compactions.current = None;
        let after = (Bound::Excluded(compactions.last), Bound::Unbounded);
        while let Some(group) = compactions.waiting.range(after).next().or(compactions.waiting.first()).copied() {
            compactions.waiting.remove(&group);
            compactions.last = group;
            // Skip a log with a snapshot transfer in flight, because compaction would replace the files being copied.
            let Some(replica) = self.running.get_mut(&group).filter(|it| it.transfer.is_idle()) else { continue };
            let (goal, before) = (replica.machine.goal(), replica.machine.log.compacted().to);
            test_assert!(
                self.checks,
                goal.compacted.to <= replica.machine.last_stable(),
                "compaction takes every transaction without an abort marker as committed"
            );
            match replica.machine.log.compact(goal.compacted, goal.segment_bytes, mix(group.0)) {
                Ok(()) => {
                    compactions.current = Some((group, before));
                    self.disk_pending.insert(group);
                    return;
                }
                // Retention has deleted the segments already, and a checkpoint must record that the goal is reached.
                Err(CompactionNotStarted::Done) if replica.machine.log.wants_checkpoint() => {
                    self.ticking.insert(group);
                }
                // The next retention pass queues the log again if necessary.
                Err(CompactionNotStarted::Done | CompactionNotStarted::NotReady) => {}
            }
        }
    }

    /// Queues the log's pending compaction job, if it has one.
    pub(super) fn queue_job(&mut self, group: RaftGroupId) {
        let Some(replica) = self.running.get_mut(&group) else { return };
        if let Some(job) = replica.machine.log.take_job() {
            self.compactions.next_job += 1;
            let number = self.compactions.next_job;
            replica.job_number = number;
            self.compactions.jobs.push((LogJob { group, number }, job));
        }
    }

    /// Takes the queued jobs for the host to run.
    pub(crate) fn take_jobs(&mut self) -> Vec<(LogJob, Job)> {
        std::mem::take(&mut self.compactions.jobs)
    }

    /// Delivers a job's result to its log, unless the replica has since been replaced.
    pub(crate) fn computed(&mut self, job: LogJob, output: Output) {
        if let Some(replica) = self.running.get_mut(&job.group).filter(|replica| replica.job_number == job.number) {
            replica.machine.log.computed(output);
            self.disk_pending.insert(job.group);
        }
    }
}

impl Horizon {
    pub(super) fn check(&self) {
        assert!(self.since.iter().is_sorted_by(|a, b| a.0 < b.0 && a.1 <= b.1), "horizon offsets and times ascend");
    }
}

impl Replicas {
    /// Asserts after a retention pass that a replica behind its target is queued, and that a leader has recorded or
    /// polled every member's progress.
    pub(crate) fn check_horizon(&self, replica: &Replica, now: Instant, sent: &[&SnapshotMessage], here: NodeId) {
        let (raft, Horizon { reported, since, .. }) = (&replica.raft, &replica.horizon);
        assert!(
            !replica.is_compaction_behind() || self.compactions.waiting.contains(&raft.id()),
            "a log behind its compaction target is queued"
        );
        if !replica.compacts() {
            assert!(since.is_empty(), "an uncompacted log has no tombstone horizon");
        } else if raft.serving() && replica.transfer.is_idle() {
            let own = replica.machine.log.recorded_compaction().to;
            let mut all = own;
            for (node, member) in raft.conf().nodes.iter().filter(|(_, member)| *member != raft.replica()) {
                let to = reported.get(member).copied().unwrap_or(Offset(0));
                let requests = sent
                    .iter()
                    .any(|it| (it.group, it.to, &it.body) == (raft.id(), *member, &SnapshotBody::HowCompacted));
                assert_eq!(requests, to < own && *node != here, "exactly the lagging members are polled");
                all = all.min(to);
            }
            assert_eq!(since.back().map(|(to, _)| *to), Some(all), "the horizon ends at the minimum compacted offset");
            let retention = Duration::from_millis(replica.config.delete_retention_ms.unsigned_abs());
            assert!(
                since.iter().skip(1).all(|(_, at)| now.since(*at) < retention),
                "only the latest expired horizon entry is kept"
            );
        }
    }

    pub(super) fn check_compactions(&self) {
        let Compactions { current, last, next_job, .. } = self.compactions;
        assert!(current.is_none_or(|(group, _)| group == last), "the log being compacted is the one picked last");
        for (group, replica) in self.iter() {
            let turn = current.is_some() && group == last;
            assert!(turn || !replica.machine.log.is_compacting(), "only one log is compacted at a time");
            assert!(replica.job_number <= next_job, "job numbers come from the counter");
        }
    }
}

/// Asserts that a leader may propose a compaction goal.
fn check_goal(replica: &Replica, goal: Compacted) {
    let Replica { raft, machine, horizon, .. } = replica;
    assert!(goal.to > machine.goal().compacted.to, "replicas ignore a goal that is not higher");
    assert!(goal.to <= machine.last_stable(), "replicas ignore a goal beyond the last stable offset");
    assert!(goal.to < machine.log.next_offset(), "a record follows every gap, so the last segment is not compacted");
    for (_, member) in &raft.conf().nodes {
        let compacted = if *member == raft.replica() {
            machine.log.recorded_compaction().to
        } else {
            horizon.reported.get(member).copied().unwrap_or(Offset(0))
        };
        assert!(goal.tombstones_to <= compacted, "a tombstone stays while any replica has the record that it deletes");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OTHERS: [ReplicaId; 2] = [ReplicaId(2), ReplicaId(3)];

    fn due(horizon: &mut Horizon, own: i64, second: u64) -> i64 {
        let now = Instant(0) + Duration::from_secs(second);
        horizon.advance(Offset(own), &OTHERS, Duration::from_secs(10), now).0.0
    }

    #[test]
    fn tombstones_are_due_when_all_logs_have_been_compacted_for_long_enough() {
        let mut horizon = Horizon::default();
        horizon.reported(OTHERS[0], Offset(70));
        assert_eq!(due(&mut horizon, 80, 0), 0, "one replica has not reported");
        horizon.reported(OTHERS[1], Offset(50));
        assert_eq!(due(&mut horizon, 80, 5), 0);
        assert_eq!(due(&mut horizon, 80, 14), 0);
        horizon.reported(OTHERS[1], Offset(90));
        assert_eq!(due(&mut horizon, 80, 16), 50, "further compaction does not restart the timer");
        assert_eq!(due(&mut horizon, 80, 25), 50);
        assert_eq!(due(&mut horizon, 80, 26), 70);
        horizon.forget(OTHERS[1]);
        assert_eq!(due(&mut horizon, 80, 27), 0, "the replica may install a less compacted snapshot");
    }
}
