//! Commits the source offsets of a worker's at-least-once tasks, and the offsets that users alter.
//!
//! One transaction serves all tasks. Its transactional id belongs to one membership of this worker, and the leader
//! fences it before it reassigns that member's tasks. After each initialization the committer reads the config topic,
//! and it writes offsets only for assignments that it still holds. A former owner therefore cannot move an offset.

use std::collections::{BTreeMap, VecDeque};

use super::links::Links;
use super::records::worker_transactional_id;
use crate::TaskId;
use crate::api::WorkerEffect;
use crate::client::compacted::{End, Problem, RETRY, Table, Ticket, is_fencing};
use crate::client::coverage::Reached;
use crate::client::{CallId, Failure, Operation, Outcome, Record, TransactionConfig};
use crate::collections::SharedSort;
use crate::coverage;
use crate::kafka::ErrorCode;
use crate::link::Link;
use crate::time::{Duration, Instant};

const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a commit steps aside after a connector's own offsets topic has failed it, so that the others can succeed.
const OWN_TOPIC_RETRY: Duration = Duration::from_secs(30);

/// The party that waits for a commit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Waiter {
    /// An attempt of the task, with the number of records that the offsets cover.
    Task {
        attempt: u32,
        through: u64,
    },
    Request,
}

/// Offsets to commit under one assignment.
#[derive(Debug)]
pub(super) struct Commit {
    pub(super) task: TaskId,
    pub(super) epoch: i64,
    pub(super) waiter: Waiter,
    /// The first topic is the one that all connectors share.
    topics: Vec<String>,
    records: Vec<Record>,
    not_before: Instant,
}

impl Commit {
    pub(super) fn new((task, epoch): (TaskId, i64), waiter: Waiter, topics: Vec<String>, records: Vec<Record>) -> Self {
        Self { task, epoch, waiter, topics, records, not_before: Instant(0) }
    }
}

#[derive(Debug)]
enum Phase {
    /// The producer must be initialized, though not before this time.
    Uninitialized(Instant),
    Initializing(CallId),
    Confirming(Ticket),
    Ready,
    /// The commit call, and for each record's call the index of its commit and of its topic.
    Committing(CallId, BTreeMap<CallId, (usize, usize)>),
}

#[derive(Debug)]
pub(super) struct Committer {
    pub(super) link: Link,
    group: String,
    member: Option<String>,
    phase: Phase,
    /// The first `in_flight` of them are in the current transaction.
    queue: VecDeque<Commit>,
    in_flight: usize,
    problem: Problem,
    pub(super) reached: Reached,
}

/// The commits that have ended. An error means that the brokers do not accept the offsets.
pub(super) type Finished = Vec<(Commit, Result<(), String>)>;

impl Committer {
    pub(super) fn new(group: &str, links: &mut Links) -> Self {
        let (link, group, phase) = (links.open("offsets-writer"), group.to_owned(), Phase::Uninitialized(Instant(0)));
        Self {
            link,
            group,
            member: None,
            phase,
            queue: VecDeque::new(),
            in_flight: 0,
            problem: Problem::default(),
            reached: Reached::new(),
        }
    }

    /// Queues a commit. A source must have no other, because commits may change their order.
    pub(super) fn submit(&mut self, commit: Commit) {
        self.queue.push_back(commit);
    }

    /// Returns whether offsets of this task may still be committed.
    pub(super) fn is_pending(&self, task: &TaskId) -> bool {
        self.queue.iter().any(|commit| commit.task == *task)
    }

    /// Returns the number of commits that have not ended.
    pub(super) fn pending(&self) -> usize {
        self.queue.len()
    }

    /// Switches to the transactional id of a new membership, and drops the commits of the old one.
    pub(super) fn set_member(&mut self, member: Option<&str>, links: &mut Links, out: &mut Vec<WorkerEffect>) {
        if self.member.as_deref() != member {
            self.link.close(&mut |effect| out.push(WorkerEffect::Net(effect)));
            *self = Self { member: member.map(str::to_owned), ..Self::new(&self.group, links) };
        }
    }

    /// Advances the commits. `holds` tells whether this worker holds an assignment.
    pub(super) fn drive(
        &mut self,
        now: Instant,
        configs: &mut Table,
        holds: impl Fn(&TaskId, i64) -> bool,
        out: &mut Vec<WorkerEffect>,
    ) -> Finished {
        let mut finished = Finished::new();
        for (call, result) in self.link.take_completed() {
            match (&self.phase, result) {
                (Phase::Initializing(own), Ok(_)) if *own == call => {
                    self.phase = Phase::Confirming(configs.read_to(End::Stable))
                }
                (Phase::Committing(own, _), Ok(_)) if *own == call => {
                    finished.extend(self.queue.drain(..std::mem::take(&mut self.in_flight)).map(|it| (it, Ok(()))));
                    self.phase = Phase::Ready;
                    self.problem.clear();
                }
                (_, result) => self.on_other_result(now, call, result, &mut finished, out),
            }
        }
        if matches!(self.phase, Phase::Confirming(ticket) if configs.has_reached(ticket)) {
            self.phase = Phase::Ready;
        }
        if self.deadline().is_some_and(|at| at <= now) {
            let queued = self.queue.len();
            self.queue.retain(|commit| holds(&commit.task, commit.epoch));
            if self.queue.len() < queued {
                self.reached.insert(coverage::OFFSETS_OF_FORMER_OWNER);
            }
            match (&self.phase, &self.member) {
                (Phase::Ready, _) => self.commit(now),
                (_, Some(member)) => {
                    let mut config = TransactionConfig::new(worker_transactional_id(&self.group, member));
                    config.timeout = TRANSACTION_TIMEOUT;
                    self.phase = Phase::Initializing(self.link.call(Operation::InitTransactions { config }));
                }
                (_, None) => self.queue.clear(),
            }
        }
        finished
    }

    fn commit(&mut self, now: Instant) {
        self.queue.make_contiguous().shared_sort_by_key(|commit| now < commit.not_before);
        self.in_flight = self.queue.iter().take_while(|commit| commit.not_before <= now).count();
        if self.in_flight == 0 {
            return;
        }
        self.link.call(Operation::BeginTransaction);
        let mut calls = BTreeMap::new();
        for (nth, commit) in self.queue.iter().take(self.in_flight).enumerate() {
            for (topic_index, topic) in commit.topics.iter().enumerate() {
                for record in &commit.records {
                    let produce = Operation::Produce { topic: topic.clone(), partition: None, record: record.clone() };
                    calls.insert(self.link.call(produce), (nth, topic_index));
                }
            }
        }
        self.phase = Phase::Committing(self.link.call(Operation::CommitTransaction), calls);
    }

    fn on_other_result(
        &mut self,
        now: Instant,
        call: CallId,
        result: Result<Outcome, Failure>,
        finished: &mut Finished,
        out: &mut Vec<WorkerEffect>,
    ) {
        let Err(failure) = result else { return };
        let error = if let Failure::Definite { error, .. } = failure { error } else { ErrorCode::RequestTimedOut };
        match &self.phase {
            Phase::Initializing(own) if *own == call => {}
            Phase::Committing(own, _) if *own == call => {}
            Phase::Committing(_, calls) => {
                let Some(&(nth, topic_index)) = calls.get(&call) else { return };
                if matches!(error, ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge) {
                    finished.extend(self.queue.remove(nth).map(|commit| (commit, Err(failure.to_string()))));
                } else if topic_index > 0 && !is_fencing(error) {
                    self.queue[nth].not_before = now + OWN_TOPIC_RETRY;
                }
            }
            _ => return,
        }
        self.reached.insert(coverage::OFFSETS_COMMIT_FAILED);
        // An idle transactional id expires, which is no problem.
        if !is_fencing(error) && error != ErrorCode::InvalidProducerIdMapping {
            self.problem.report(format!("cannot commit source offsets: {failure}"), out);
        }
        // The next initialization ends this transaction. Its offsets are written again, which is harmless.
        (self.phase, self.in_flight) = (Phase::Uninitialized(now + RETRY), 0);
    }

    /// Returns when the next request is due.
    pub(super) fn deadline(&self) -> Option<Instant> {
        match self.phase {
            Phase::Uninitialized(at) => (!self.queue.is_empty()).then_some(at),
            Phase::Ready => self.queue.iter().map(|commit| commit.not_before).min(),
            _ => None,
        }
    }
}
