//! Runs a broker's uploads, verifications, sweeps and audits. They take turns on a fixed number of slots.
//!
//! A task consists of *parts*, such as the chunks of an upload. A part keeps its slot from its first step to its last.
//! A task ends with its leadership, and the results of its steps are then dropped. An audit needs no leadership.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use bytes::Bytes;

use super::Cx;
use super::check::{check_deletion, check_upload};
use super::client::{Client, Owner};
use super::repeats::Repeats;
use super::rounds::Rounds;
use super::step::{Done, Failure, Step};
use super::sweep::{Scope, Sweep};
use super::upload::Upload;
use super::verify::Verification;
use crate::commit_point::CommitPoint;
use crate::compute::Job;
use crate::controller::tiering::TieringCommand;
use crate::coverage;
use crate::event::Event;
use crate::id::{FileId, Index, Offset, RaftGroupId, Term, TopicId};
use crate::log::{Log, ReadError, SnapshotReadId, TierChange, TierOperation, UPLOAD_READS};
use crate::mutants::Mutant;
use crate::object_store::names::Object;
use crate::object_store::{StoreCommand, StoreError};
use crate::partition::entry::{EntryHead, EntryKind};
use crate::replica::Bucket;
use crate::requests::Waiter;
use crate::time::{Duration, Instant};

const SLOTS: usize = 8;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum TaskId {
    Upload(RaftGroupId),
    Verification(RaftGroupId),
    Sweep(RaftGroupId),
    Purge(TopicId),
    Audit(RaftGroupId),
}

impl TaskId {
    pub(super) fn group(self) -> Option<RaftGroupId> {
        match self {
            Self::Upload(group) | Self::Verification(group) | Self::Sweep(group) | Self::Audit(group) => Some(group),
            Self::Purge(_) => None,
        }
    }
}

#[derive(Debug)]
pub(super) enum Work {
    Upload(Upload),
    Verification(Verification),
    Sweep(Sweep),
    /// The task waits until its proposal is applied. A proposal can be lost, so it ends at `Task::paused_until`.
    Proposed,
}

#[derive(Debug)]
pub(super) struct Task {
    pub(super) work: Work,
    /// The start of the names of its objects.
    prefix: String,
    /// The generation and the leader's term, unless this is a purge.
    pub(super) generation: Index,
    term: Term,
    /// The round of the counter for which it waits.
    round: u64,
    /// Distinguishes it from earlier tasks with its id.
    serial: u64,
    failures: u32,
    paused_until: Instant,
    is_queued: bool,
}

/// A part that holds a slot.
#[derive(Clone, Copy, Debug)]
struct Slot {
    task: TaskId,
    serial: u64,
    part: usize,
    /// A log that is replaced or removed does not complete its reads.
    is_reading: bool,
}

#[derive(Default, Debug)]
pub(super) struct Tasks {
    tasks: BTreeMap<TaskId, Task>,
    /// The tasks that may have a part to begin. They move to `throttled` while they must wait for their rate.
    ready: VecDeque<TaskId>,
    throttled: VecDeque<TaskId>,
    throttle: Bucket,
    /// Each chunk is read back once, so the rate of uploads suffices, and consumers keep theirs.
    reread_throttle: Bucket,
    pub(super) repeats: Repeats,
    slots: BTreeMap<u64, Slot>,
    /// Failures halve the number of slots in use, because requests that share a slow link can all time out.
    withheld_slots: usize,
    last_number: u64,
    pub(super) rounds: Rounds,
    /// A partition that must be uploaded again from this offset.
    pub(super) incomplete: Option<(RaftGroupId, Offset)>,
    /// The result of an audit.
    pub(super) audited: Option<(RaftGroupId, Vec<(Object, bool)>)>,
}

impl Tasks {
    pub(super) fn get(&self, id: TaskId) -> Option<&Task> {
        self.tasks.get(&id)
    }

    /// Starts a task in place of any other with its id.
    pub(super) fn start(&mut self, id: TaskId, work: Work, prefix: String, generation: Index, term: Term) {
        self.last_number += 1;
        let serial = self.last_number;
        let paused_until = Instant::default();
        // An upload adds to any history without harm, and is counted afterwards.
        let round = if matches!(id, TaskId::Upload(_) | TaskId::Audit(_)) { 0 } else { self.rounds.request() };
        self.end(id);
        let task = Task { work, prefix, generation, term, round, serial, failures: 0, paused_until, is_queued: true };
        self.tasks.insert(id, task);
        self.ready.push_back(id);
    }

    pub(super) fn end(&mut self, id: TaskId) {
        if let Some(task) = self.tasks.remove(&id) {
            self.slots.retain(|_, slot| slot.task != id || !slot.is_reading);
            if task.is_queued {
                self.ready.retain(|other| *other != id);
                self.throttled.retain(|other| *other != id);
            }
        }
    }

    /// Ends a partition's tasks that wait for an entry, because one was applied.
    pub(super) fn applied(&mut self, id: TaskId) {
        if self.get(id).is_some_and(|task| matches!(task.work, Work::Proposed)) {
            self.end(id);
        }
    }

    /// Ends the tasks that are outdated or that `is_unwanted` selects, and queues those whose pause is over.
    pub(super) fn review(&mut self, cx: &Cx<'_>, is_unwanted: impl Fn(TaskId, &Task) -> bool) {
        let mut ended = Vec::new();
        for (id, task) in &mut self.tasks {
            let is_due = task.paused_until <= cx.now;
            if !task.is_current(*id, cx) || is_unwanted(*id, task) || (is_due && matches!(task.work, Work::Proposed)) {
                ended.push(*id);
            } else if is_due && !std::mem::replace(&mut task.is_queued, true) {
                self.ready.push_back(*id);
            }
        }
        ended.into_iter().for_each(|id| self.end(id));
    }

    pub(super) fn tick(&mut self, copy_rate: Option<u64>, elapsed: Duration) {
        self.throttle.refill(copy_rate, elapsed);
        self.reread_throttle.refill(copy_rate, elapsed);
        if self.throttle.is_open() || self.reread_throttle.is_open() {
            self.throttled.append(&mut self.ready);
            self.ready = std::mem::take(&mut self.throttled);
        }
    }

    /// Begins parts while slots are free. Without `is_store_usable`, only audits run.
    pub(super) fn run(&mut self, is_store_usable: bool, client: &mut Client, cx: &mut Cx<'_>) {
        while self.slots.len() + self.withheld_slots < SLOTS
            && let Some(id) = self.ready.pop_front()
        {
            let task = self.tasks.get_mut(&id).expect("a queued task exists");
            let is_throttled = match &task.work {
                Work::Upload(_) => !self.throttle.is_open(),
                Work::Verification(verification) => verification.reads_chunks() && !self.reread_throttle.is_open(),
                Work::Sweep(_) | Work::Proposed => false,
            };
            if is_throttled {
                self.throttled.push_back(id);
                continue;
            }
            task.is_queued = false;
            if !task.is_current(id, cx) {
                self.end(id);
                continue;
            }
            let Rounds { counted, compared, .. } = self.rounds;
            let may_run = match id {
                TaskId::Audit(_) => true,
                TaskId::Sweep(_) | TaskId::Purge(_) => is_store_usable && task.round <= counted.max(compared),
                TaskId::Upload(_) | TaskId::Verification(_) => is_store_usable && task.round <= counted,
            };
            let next = match &mut task.work {
                _ if !may_run || cx.now < task.paused_until => None,
                Work::Upload(upload) => upload.next(),
                Work::Verification(verification) => verification.next(&task.prefix),
                Work::Sweep(sweep) => sweep.next(&task.prefix),
                Work::Proposed => None,
            };
            if let Some((part, step)) = next {
                self.perform(id, part, step, client, cx);
            }
        }
    }

    /// Handles the result of a step. Returns the store's error, if it has failed.
    pub(super) fn done(&mut self, number: u64, done: Done, client: &mut Client, cx: &mut Cx<'_>) -> Option<StoreError> {
        let Slot { task: id, serial, part, .. } = self.slots.remove(&number)?;
        match &done {
            Done::Store(Ok(_)) => self.withheld_slots = self.withheld_slots.saturating_sub(1),
            Done::Store(Err(_)) => self.withheld_slots = SLOTS - (SLOTS - self.withheld_slots).div_ceil(2),
            Done::Read(_) | Done::Digest(..) => {}
        }
        let task = self.tasks.get_mut(&id).filter(|task| task.serial == serial)?;
        if !task.is_current(id, cx) {
            cx.out.event(Event::Sometimes(coverage::STORE_TASK_OUTDATED));
            self.end(id);
            return None;
        }
        let mutants = cx.config.mutants;
        let is_store = matches!(done, Done::Store(_));
        let result = match &mut task.work {
            Work::Upload(upload) => {
                let log = &cx.replicas.get(id.group()?)?.machine.log;
                upload.resume(part, done, &task.prefix, log, mutants)
            }
            Work::Verification(verification) => verification.resume(part, done, &task.prefix, mutants),
            Work::Sweep(sweep) => sweep.resume(part, done, &task.prefix, mutants),
            Work::Proposed => return None,
        };
        match result {
            Ok(step) => {
                if is_store {
                    task.failures = 0;
                }
                self.perform(id, part, step, client, cx);
                None
            }
            Err(failure) => {
                task.failures = task.failures.saturating_add(1);
                task.paused_until = cx.now + cx.settings().backoff(task.failures);
                if matches!(failure, Failure::Void(_)) {
                    task.work = Work::Proposed;
                }
                self.perform(id, part, Step::Continue, client, cx);
                match failure {
                    Failure::Store(error) | Failure::Void(error) => Some(error),
                    Failure::Disk => None,
                }
            }
        }
    }

    /// Ends a verification that has found `object` missing or damaged, and has its segment uploaded again.
    fn upload_again(&mut self, id: TaskId, group: RaftGroupId, offsets: Range<Offset>, object: &str, cx: &mut Cx<'_>) {
        // Since the verification began, retention or the end of tiering may have deleted the segment's objects.
        let generation = self.tasks[&id].generation;
        let is_listed = cx.replicas.get(group).is_none_or(|replica| {
            let log = &replica.machine.log;
            offsets.end > log.log_start() && log.remote.generation() == Some(generation)
        });
        let tiering = cx.replicas.image().and_then(|image| image.tiering().topic(image.partition_of(group)?.0.id));
        if !is_listed || tiering.is_some_and(|tiering| generation < tiering.ended_below) {
            return self.end(id);
        }
        self.repeats.record(group, offsets.start, object, cx);
        if self.rounds.is_enabled {
            // No leader then verifies the segment before its upload has succeeded and has been counted.
            propose(group, TierOperation { generation, change: TierChange::Unlist(offsets.end) }, cx);
        } else {
            self.incomplete = Some((group, offsets.start));
        }
        self.end(id);
    }

    fn perform(&mut self, id: TaskId, part: usize, step: Step, client: &mut Client, cx: &mut Cx<'_>) {
        let task = self.tasks.get_mut(&id).expect("a step belongs to a task");
        if !std::mem::replace(&mut task.is_queued, true) {
            self.ready.push_back(id);
        }
        self.last_number += 1;
        let number = self.last_number;
        if step.takes_slot() {
            self.slots.insert(number, Slot { task: id, serial: task.serial, part, is_reading: step.is_read() });
            assert!(self.slots.len() <= SLOTS, "a part begins in a free slot, and keeps it for all its steps");
        }
        let group = id.group().unwrap_or(RaftGroupId::CONTROLLER);
        test_check!(cx.replicas.checks, check_step(id, task, &step, cx));
        let read = SnapshotReadId(UPLOAD_READS | number);
        match (step, &task.work) {
            (Step::Continue, _) => {}
            (Step::Digest { bytes, block_bytes }, _) => cx.jobs.push((number, Job::Digest { bytes, block_bytes })),
            (Step::Store(command), work) => {
                if matches!((&command, work), (StoreCommand::List { .. }, Work::Verification(_))) {
                    cx.out.event(Event::Committing(CommitPoint::Verification));
                }
                client.begin(Owner::Task(number), command, cx);
                if let Work::Upload(upload) = work
                    && cx.config.mutants.planted(Mutant::UploadedBeforeSummary)
                    && let Some(proposal) = upload.premature_proposal()
                {
                    self.perform(id, part, proposal, client, cx);
                }
            }
            (Step::Reread { name, len }, _) => {
                self.reread_throttle.charge(u32::try_from(len).unwrap_or(u32::MAX));
                client.reread(Owner::Task(number), name, len, cx);
            }
            (Step::Propose(change), _) => {
                cx.out.event(Event::Committing(CommitPoint::TierChange));
                propose(group, TierOperation { generation: task.generation, change }, cx);
                task.work = Work::Proposed;
                task.paused_until = cx.now + cx.config.settings.request_timeout;
            }
            (Step::UploadAgain { offsets, object }, _) => self.upload_again(id, group, offsets, &object, cx),
            (Step::Audited(segments), _) => {
                self.audited = Some((group, segments));
                self.end(id);
            }
            (Step::Repeat, _) => task.paused_until = cx.now + cx.settings().backoff(u32::MAX),
            (Step::Rest { stayed_empty }, Work::Sweep(sweep)) => {
                let is_purge = matches!(id, TaskId::Purge(_));
                task.paused_until =
                    cx.now + if is_purge { cx.settings().purge_delay } else { cx.settings().sweep_every };
                if let (TaskId::Purge(topic), Scope::Ended(ended_below), true) = (id, sweep.scope, stayed_empty) {
                    cx.commands.push(TieringCommand::FinishPurge { topic, ended_below });
                }
            }
            (Step::ReportDamage, Work::Upload(upload)) => {
                report_damage(group, upload.segment.file, cx);
                self.end(id);
            }
            (Step::ReadChunk(Range { start, end }), Work::Upload(upload)) => {
                self.throttle.charge(u32::try_from(end - start).unwrap_or(u32::MAX));
                log_of(group, cx).read_sealed(read, &upload.segment, start, end - start);
            }
            (Step::ReadIndex, Work::Upload(upload)) => {
                if let Some(index) = log_of(group, cx).read_remote_index(read, &upload.segment) {
                    self.done(number, Done::Read(Some(index)), client, cx);
                }
            }
            _ => unreachable!("only an upload reads the log, and only a sweep rests"),
        }
    }
}

fn report_damage(group: RaftGroupId, file: FileId, cx: &mut Cx<'_>) {
    cx.out.event(Event::Sometimes(coverage::UPLOAD_FOUND_DAMAGE));
    let what = "checksum or length mismatch".to_owned();
    log_of(group, cx).record_damage(file, &ReadError::Damaged { file, what });
}

impl Task {
    /// Returns whether the task's leadership lasts, and the segment that it uploads is still in the log and in the
    /// current history.
    fn is_current(&self, id: TaskId, cx: &Cx<'_>) -> bool {
        let Some(group) = id.group() else { return true };
        let Some(replica) = cx.replicas.get(group) else { return false };
        if !matches!(id, TaskId::Audit(_)) && replica.raft.serves_in() != Some(self.term) {
            return false;
        }
        let log = &replica.machine.log;
        let takeovers = cx.replicas.image().map(|image| image.tiering().counter.takeovers());
        let has_segment = |upload: &Upload| {
            log.sealed_segment(upload.segment.base) == Some(upload.segment)
                && Some(upload.folder.takeovers()) == takeovers
        };
        log.remote.accepts(self.generation)
            && if let Work::Upload(upload) = &self.work { has_segment(upload) } else { true }
    }
}

pub(super) fn propose(group: RaftGroupId, operation: TierOperation, cx: &mut Cx<'_>) {
    let head = EntryHead { kind: EntryKind::Tier(Box::new(operation)), stamp: cx.stamp, rolls: None };
    if let Some(replica) = cx.replicas.touch(group) {
        replica.measure_active_segment();
        replica.raft.propose(Waiter::NOTHING.into(), head.encode(), Bytes::new());
    }
}

fn log_of<'a>(group: RaftGroupId, cx: &'a mut Cx<'_>) -> &'a mut Log {
    &mut cx.replicas.read(group).expect("a current task has a replica").machine.log
}

/// Asserts that the partition's state allows a step, whatever it was when the task started.
fn check_step(id: TaskId, task: &Task, step: &Step, cx: &Cx<'_>) {
    assert!(task.is_current(id, cx), "only a leader changes the objects of its generation");
    let Some(replica) = id.group().and_then(|group| cx.replicas.get(group)) else { return };
    if let Work::Upload(upload) = &task.work {
        check_upload(upload, &replica.machine);
    }
    if let Step::Store(StoreCommand::Delete { name }) = step {
        assert!(name.starts_with(&task.prefix), "the log start offset of a partition applies only to its own objects");
        check_deletion(&name[task.prefix.len()..], &replica.machine);
    }
}
