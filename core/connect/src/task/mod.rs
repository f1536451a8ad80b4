//! The state machine of one connector task. It runs the connector in successive attempts and moves records between the
//! connector and Kafka.
//!
//! Each attempt has its own Kafka client, which is dropped with it, so late responses cannot affect the next attempt. A
//! failed attempt is restarted with exponential backoff, unless the failure needs an operator. Tasks are independent of
//! each other and leave the storage of source offsets to the worker, unless they deliver exactly once.
//!
//! A distributed worker's task runs only while it has a lease. Without one it is suspended: it defers all input, so it
//! neither produces nor commits, and it terminates a sink's connector that has records to write.

mod api;
mod attempt;
mod backlog;
mod bad_records;
mod credit_window;
mod destinations;
mod file_copy;
mod metrics;
mod pending_offsets;
mod pipeline;
mod probation;
mod registry;
mod rejections;
mod restarts;
mod sink;
mod source;
mod source_letters;
mod source_topics;
mod table_routes;
mod topics;
mod transactions;
mod truncates;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidelog_spi::contract::{Class, ToConnector};

use super::{SourceOffset, SourceOffsets, SourcePartition};
use crate::client::coverage::Reached;
use crate::client::{CallId, Operation};
use crate::coverage;
use crate::mutants::Mutant;
use crate::offsets::topic::StoredOffsets;
use crate::time::{Duration, Instant, Now};
pub(crate) use api::ExactlyOnce;
pub use api::{FromTask, Ownership, State, TaskEffect, TaskInput, TaskSpec, ToTask};
use attempt::{Attempt, Flow};
pub use metrics::{TaskMetrics, TaskStatus};
use restarts::Restarts;
pub(crate) use sink::history_key;

/// How long an attempt outlasts its lease. Ending it frees what the connector holds in the external system.
const SUSPENSION_MAX: Duration = Duration::from_secs(30);
/// The pause before a source whose transactions were refused starts without them.
const FALLBACK_DELAY: Duration = Duration::from_millis(1);

/// The reason why an attempt ends prematurely.
#[derive(Clone, PartialEq, Eq, Debug)]
enum End {
    Failed(Class, String),
    /// Another consumer with the same `group.instance.id` has fenced it.
    Replaced(String),
    /// Its transactional producer was fenced, or does not know the outcome of a request.
    Fenced(String),
    /// The brokers refuse its transactions or its offsets topic.
    Refused(String),
}

/// The client calls and messages that an attempt produces during one step.
#[derive(Debug, Default)]
struct Actions {
    calls: Vec<(CallId, Operation)>,
    connector: Vec<ToConnector>,
    worker: Vec<FromTask>,
    metrics: TaskMetrics,
    topics: BTreeSet<Arc<str>>,
}

impl Actions {
    /// Records that a record came from this topic or went to it.
    fn use_topic(&mut self, topic: &Arc<str>) {
        if !self.topics.contains(topic) {
            self.topics.insert(Arc::clone(topic));
        }
    }
}

#[derive(Debug)]
enum Phase {
    /// Not started, paused or stopped.
    Idle,
    Active(Box<Attempt>),
    /// The next attempt starts at this time.
    Backoff(Instant),
    Failed,
}

/// The state that the worker has requested.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Goal {
    Run,
    Pause,
    Stop,
}

/// The permission to run, for a task of a distributed worker.
#[derive(Debug)]
struct Lease {
    until: Instant,
    buffer_bytes: u64,
    /// When the task noticed that the lease had expired, and the inputs that it has deferred since.
    suspended_at: Option<Instant>,
    deferred: Vec<TaskInput>,
}

/// The state machine of one connector task. The host drives it with [`Task::step`].
#[derive(Debug)]
pub struct Task {
    spec: TaskSpec,
    phase: Phase,
    attempts: u32,
    restarts: Restarts,
    /// The source offsets that were saved last before the previous failure.
    failed_at: SourceOffsets,
    /// The error of a source's last bad record, which names that record.
    bad_record: Option<String>,
    /// Whether a topic has accepted a record of an attempt that has ended.
    has_produced: bool,
    /// `None` on a standalone worker.
    lease: Option<Lease>,
    /// `None` if the attempts need no confirmation.
    ownership: Option<Ownership>,
    /// Why a source that could deliver exactly once does not.
    caveat: Option<String>,
    /// The durable source offsets or a sink's history, keyed by the JSON of the source partition.
    offsets: BTreeMap<String, (SourcePartition, SourceOffset)>,
    /// The state to enter once the current attempt has closed, and the deadline for closing it.
    goal: Goal,
    stop_deadline: Option<Instant>,
    alarm: Option<Instant>,
    reached: Reached,
}

impl Task {
    /// Creates an idle task. Its first input must be [`ToTask::Start`], or a message that takes its place.
    pub fn new(spec: TaskSpec) -> Self {
        let restarts = Restarts::new(spec.client.seed, spec.restart_pause_max);
        Self {
            spec,
            phase: Phase::Idle,
            attempts: 0,
            restarts,
            bad_record: None,
            has_produced: false,
            failed_at: SourceOffsets::new(),
            lease: None,
            ownership: None,
            caveat: None,
            offsets: BTreeMap::new(),
            goal: Goal::Run,
            stop_deadline: None,
            alarm: None,
            reached: Reached::new(),
        }
    }

    /// Moves the defensive branches that the task and its client have reached to `reached`.
    pub fn take_reached(&mut self, reached: &mut Reached) {
        reached.append(&mut self.reached);
        if let Phase::Active(attempt) = &mut self.phase {
            attempt.link.client.take_reached(reached);
        }
    }

    /// Handles one input and appends the resulting effects to `out`, in order.
    pub fn step(&mut self, now: Now, input: TaskInput, out: &mut Vec<TaskEffect>) {
        let input = match (input, &mut self.lease) {
            (TaskInput::Worker(ToTask::StartAssigned(ownership)), _) => {
                let (until, deferred) = (Instant(0), Vec::new());
                self.lease = Some(Lease { until, buffer_bytes: 0, suspended_at: None, deferred });
                self.ownership = Some(*ownership);
                self.phase = Phase::Backoff(now.mono);
                TaskInput::Wake
            }
            (TaskInput::Worker(ToTask::Lease { until, buffer_bytes }), Some(lease)) => {
                (lease.until, lease.buffer_bytes) = (until, buffer_bytes);
                TaskInput::Wake
            }
            (TaskInput::Worker(ToTask::StartExactlyOnce(ownership, offsets)), _) => {
                self.ownership = Some(*ownership);
                TaskInput::Worker(ToTask::Start(offsets))
            }
            (input, _) => input,
        };
        if let Some(lease) = &mut self.lease {
            let ignores_expiry =
                self.spec.client.mutants.planted(Mutant::TaskOutlivesLease) && lease.until > Instant(0);
            if lease.until <= now.mono && !ignores_expiry {
                return self.suspend(now, input, out);
            }
            if lease.suspended_at.take().is_some() {
                self.reached.extend(lease.deferred.first().map(|_| coverage::SUSPENDED_TASK_CONTINUED));
                std::mem::take(&mut lease.deferred).into_iter().for_each(|input| self.handle(now, input, out));
            }
        }
        self.handle(now, input, out);
    }

    /// Handles an input while the lease is expired.
    fn suspend(&mut self, now: Now, input: TaskInput, out: &mut Vec<TaskEffect>) {
        let Some(lease) = &mut self.lease else { return };
        if self.goal == Goal::Stop && self.stop_deadline.is_none() {
            return;
        }
        if self.goal == Goal::Stop || matches!(input, TaskInput::Worker(ToTask::Stop { .. })) {
            lease.deferred.clear();
            self.reached.insert(coverage::SUSPENDED_TASK_STOPPED);
            (self.goal, self.stop_deadline) = (Goal::Stop, Some(now.mono));
            return self.finish(now, out);
        }
        let end_at = *lease.suspended_at.get_or_insert(now.mono) + SUSPENSION_MAX;
        lease.deferred.extend(Some(input).filter(|input| !matches!(input, TaskInput::Wake)));
        let Phase::Active(attempt) = &self.phase else { return };
        if attempt.has_unflushed_records() || end_at <= now.mono {
            self.reached.insert(coverage::SUSPENDED_SINK_ENDED);
            self.end(now, out);
            self.phase = Phase::Backoff(now.mono);
        } else {
            self.wake_at(now, Some(end_at), out);
        }
    }

    fn handle(&mut self, now: Now, input: TaskInput, out: &mut Vec<TaskEffect>) {
        let mut actions = Actions::default();
        let mut result = Ok(());
        if let Phase::Active(attempt) = &mut self.phase {
            attempt.flow.registry_mut().advance(now.mono);
        }
        match input {
            TaskInput::Registry { attempt, id, result } => {
                if let Some(attempt) = self.attempt(attempt) {
                    attempt.flow.registry_mut().on_response(id, result, &mut actions.worker);
                }
            }
            TaskInput::Wake => {}
            TaskInput::Worker(ToTask::StartAssigned(_) | ToTask::StartExactlyOnce(..) | ToTask::Lease { .. }) => {}
            TaskInput::Worker(ToTask::Confirmed { attempt, offsets }) => self.on_confirmed(attempt, *offsets, out),
            TaskInput::Worker(ToTask::Refused { attempt, why }) => {
                result = if self.attempt(attempt).is_some() { Err(End::Refused(why)) } else { Ok(()) };
            }
            TaskInput::Worker(ToTask::OffsetsLost { attempt, why }) => {
                result = if self.attempt(attempt).is_some() { Err(End::Failed(Class::Data, why)) } else { Ok(()) };
            }
            TaskInput::Worker(ToTask::Start(positions)) => {
                self.store_offsets(positions);
                self.launch(now, out);
            }
            TaskInput::Worker(ToTask::Stop { leaves }) => self.stop(now, leaves, &mut actions),
            TaskInput::Worker(ToTask::Pause) => self.set_goal(now, Goal::Pause, &mut actions),
            TaskInput::Worker(ToTask::Resume) => self.set_goal(now, Goal::Run, &mut actions),
            TaskInput::Worker(ToTask::Saved { attempt, through }) => {
                if let Some(Flow::Source(source)) = self.attempt(attempt).map(|attempt| &mut attempt.flow) {
                    let saved = source.saved(through, &mut actions);
                    self.store_offsets(saved);
                }
            }
            TaskInput::Net(input) => {
                if let Phase::Active(attempt) = &mut self.phase {
                    attempt.on_net(now, &input, out);
                }
            }
            TaskInput::Connector { attempt, said } => {
                if self.attempt(attempt).is_some()
                    && let Phase::Active(active) = &mut self.phase
                {
                    let spec = &self.spec;
                    result =
                        said.into_iter().try_for_each(|message| active.on_message(now, message, spec, &mut actions));
                }
            }
        }
        if matches!(self.phase, Phase::Backoff(at) if at <= now.mono) && self.stop_deadline.is_none() {
            self.launch(now, out);
        }
        if let Phase::Active(attempt) = &mut self.phase {
            if let (Flow::Source(source), Some(lease)) = (&mut attempt.flow, &self.lease) {
                source.limit_buffer(lease.buffer_bytes);
            }
            if let Err(end) = attempt.drive(now, result, actions, out) {
                self.fail(now, end, out);
            }
        }
        self.finish(now, out);
        self.schedule_wake(now, out);
    }

    fn on_confirmed(&mut self, attempt: u32, offsets: StoredOffsets, out: &mut Vec<TaskEffect>) {
        let Some(attempt) = self.attempt(attempt) else { return };
        let current = offsets.to_vec();
        attempt.on_confirmed(offsets, out);
        if let Some(Ownership { exactly_once: Some(exactly_once @ ExactlyOnce { copies_to_file: true, .. }) }) =
            &mut self.ownership
        {
            exactly_once.is_untried = false;
            self.store_offsets(current);
        }
    }

    /// Continues without transactions if the task may. Otherwise returns the error.
    fn fall_back(&mut self, now: Now, why: &str, out: &mut Vec<TaskEffect>) -> Option<String> {
        let Some(Ownership { exactly_once: Some(ExactlyOnce { is_optional: true, grants, .. }) }) = &self.ownership
        else {
            return Some(why.to_owned());
        };
        let caveat = format!(
            "delivering at least once. For exactly once, the brokers must support transactions and grant {grants}; then \
             restart the task. Cause: {why}"
        );
        out.push(TaskEffect::Worker(FromTask::Warning(caveat.clone())));
        self.caveat = Some(caveat);
        self.ownership = self.lease.as_ref().map(|_| Ownership { exactly_once: None });
        self.phase = Phase::Backoff(now.mono + FALLBACK_DELAY);
        None
    }

    /// Returns the current attempt if it has this number.
    fn attempt(&mut self, number: u32) -> Option<&mut Attempt> {
        let skips_check = self.spec.client.mutants.planted(Mutant::AttemptNotChecked);
        match &mut self.phase {
            Phase::Active(attempt) if attempt.number == number || skips_check => Some(attempt),
            _ => {
                self.reached.insert(coverage::ATTEMPT_OUTDATED);
                None
            }
        }
    }

    fn store_offsets(&mut self, positions: SourceOffsets) {
        for (partition, offset) in positions {
            let key = serde_json::to_string(&partition).unwrap_or_default();
            self.offsets.insert(key, (partition, offset));
        }
    }

    fn launch(&mut self, now: Now, out: &mut Vec<TaskEffect>) {
        self.attempts += 1;
        let offsets = self.offsets.values().cloned().collect();
        let mut attempt = Attempt::new((now.mono, self.attempts), &self.spec, self.ownership.as_ref(), offsets, out);
        if let Some(caveat) = &self.caveat {
            attempt.show_caveat(caveat);
        }
        if let Flow::Source(source) = &mut attempt.flow {
            source.probation.is_over = self.has_produced;
        }
        self.phase = Phase::Active(Box::new(attempt));
    }

    /// Ends the current attempt and schedules a restart if the policy allows one.
    fn fail(&mut self, now: Now, end: End, out: &mut Vec<TaskEffect>) {
        let Phase::Active(attempt) = &self.phase else { return };
        let mut committed = attempt.flow.has_committed();
        // A source that repeats a snapshot saves the same offsets each time, which is no progress.
        if let Flow::Source(source) = &attempt.flow
            && !source.last_saved.is_empty()
        {
            committed = std::mem::replace(&mut self.failed_at, source.last_saved.clone()) != self.failed_at;
        }
        // Neither is progress in other source partitions, if the same record fails again.
        if let (Flow::Source(_), End::Failed(Class::Data, why)) = (&attempt.flow, &end) {
            committed &= self.bad_record.replace(why.clone()) != self.bad_record;
        }
        let uptime = self.end(now, out).unwrap_or_default();
        let (pause, why) = match end {
            End::Failed(class, why) => (self.restarts.pause(class, committed, uptime), why),
            End::Replaced(why) if self.lease.is_none() => (self.restarts.replaced(uptime), why),
            // The next attempt runs only if the task is still assigned here, so two owners cannot keep fencing each other.
            End::Replaced(_) => {
                self.reached.insert(coverage::SINK_REPLACED);
                (Some(self.restarts.fenced()), "another worker has joined the consumer group as this task".to_owned())
            }
            End::Fenced(why) => {
                self.reached.insert(coverage::TASK_FENCED);
                (Some(self.restarts.fenced()), why)
            }
            End::Refused(why) => {
                let Some(why) = self.fall_back(now, &why, out) else { return };
                (self.restarts.pause(Class::Config, committed, uptime), why)
            }
        };
        let no_backoff = self.spec.client.mutants.planted(Mutant::NoBackoff);
        let pause = pause.map(|pause| if no_backoff { Duration::ZERO } else { pause });
        let (phase, state) = match pause {
            Some(pause) => (Phase::Backoff(now.mono + pause), State::Restarting { why, pause }),
            None => (Phase::Failed, State::Failed { why }),
        };
        self.phase = phase;
        out.push(TaskEffect::Worker(FromTask::Is(state)));
    }

    /// Ends the current attempt, if any, and returns how long it ran.
    fn end(&mut self, now: Now, out: &mut Vec<TaskEffect>) -> Option<Duration> {
        let Phase::Active(mut attempt) = std::mem::replace(&mut self.phase, Phase::Idle) else { return None };
        attempt.link.client.take_reached(&mut self.reached);
        attempt.end(out);
        if let Flow::Sink(sink) = &attempt.flow {
            self.store_offsets(sink.continuity.history.to_vec());
        }
        self.has_produced |= matches!(&attempt.flow, Flow::Source(source) if source.probation.is_over);
        Some(now.mono.since(attempt.started_at))
    }

    fn stop(&mut self, now: Now, leaves: bool, actions: &mut Actions) {
        if let Phase::Active(attempt) = &mut self.phase
            && let Flow::Sink(sink) = &mut attempt.flow
        {
            sink.leaves = leaves;
        }
        self.set_goal(now, Goal::Stop, actions);
    }

    /// Changes the goal and starts closing the current attempt.
    fn set_goal(&mut self, now: Now, goal: Goal, actions: &mut Actions) {
        let before = std::mem::replace(&mut self.goal, goal);
        if before != goal && self.stop_deadline.is_none() {
            self.stop_deadline = Some(now.mono + self.spec.grace);
            if let Phase::Active(attempt) = &mut self.phase {
                if goal == Goal::Pause && self.spec.builtin.connector().wants_pause_notice() {
                    attempt.announce_pause(actions);
                }
                attempt.close(actions);
            }
        }
    }

    /// Enters the goal state once the attempt has closed or the graceful shutdown timeout has expired.
    fn finish(&mut self, now: Now, out: &mut Vec<TaskEffect>) {
        let Some(until) = self.stop_deadline else { return };
        let over = match &self.phase {
            Phase::Active(attempt) => attempt.is_finished() || until <= now.mono,
            Phase::Idle | Phase::Backoff(_) | Phase::Failed => true,
        };
        if !over {
            return;
        }
        if matches!(&self.phase, Phase::Active(attempt) if !attempt.is_finished()) {
            self.reached.insert(coverage::GRACE_EXPIRED);
        }
        self.end(now, out);
        (self.phase, self.stop_deadline) = (Phase::Idle, None);
        match self.goal {
            // Neither a connector nor a lease would give such an attempt the input on which it begins.
            Goal::Run if self.ownership.is_some() && self.lease.is_none() => self.phase = Phase::Backoff(now.mono),
            Goal::Run => self.launch(now, out),
            Goal::Pause => out.push(TaskEffect::Worker(FromTask::Is(State::Paused))),
            Goal::Stop => out.push(TaskEffect::Worker(FromTask::Stopped)),
        }
    }

    fn schedule_wake(&mut self, now: Now, out: &mut Vec<TaskEffect>) {
        let (deadline, expiry) = match &self.phase {
            Phase::Active(attempt) => (attempt.deadline(), self.lease.as_ref().map(|lease| lease.until)),
            Phase::Backoff(at) => (Some(*at), None),
            Phase::Idle | Phase::Failed => (None, None),
        };
        let expiry = expiry.filter(|at| now.mono < *at);
        self.wake_at(now, [deadline, expiry, self.stop_deadline].into_iter().flatten().min(), out);
    }

    fn wake_at(&mut self, now: Now, next: Option<Instant>, out: &mut Vec<TaskEffect>) {
        if let Some(at) = next
            && self.alarm.is_none_or(|scheduled| scheduled != at || scheduled <= now.mono)
        {
            self.alarm = Some(at);
            out.push(TaskEffect::WakeAt(at));
        }
    }
}
