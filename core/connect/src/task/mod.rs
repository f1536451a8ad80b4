//! The state machine of one connector task. It runs the connector in successive attempts and moves records between the
//! connector and Kafka.
//!
//! Each attempt has its own Kafka client, which is dropped with it, so late responses cannot affect the next attempt. A
//! failed attempt is restarted with exponential backoff, unless the failure needs an operator. Tasks are independent of
//! each other and leave the storage of source offsets to the worker.

mod bad_records;
mod metrics;
mod pipeline;
mod restarts;
mod sink;
mod source;
mod topics;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidelog_spi::contract::{Class, FromConnector, ToConnector};

use super::builtin::Builtin;
use super::{Errors, Format, HeaderFormat, NewTopics, Overrides, SourceOffset, SourceOffsets, SourcePartition, TaskId};
use crate::client::{self, CallId, Client, Failure, Operation, Outcome};
use crate::kafka::ErrorCode;
use crate::mutants::Mutant;
use crate::time::{Duration, Instant, Now};
pub use metrics::{TaskMetrics, TaskStatus};
use restarts::Restarts;
use sink::Sink;
use source::Source;

/// The size of each attempt's range of connection ids, which keeps the ids unique across attempts.
const CONN_IDS_PER_ATTEMPT: u64 = 1 << 32;

/// The interval between stall checks. A stall is reported when two consecutive checks find it.
const STALL_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The interval between checks after a stall has been reported.
const RECOVERY_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The immutable configuration of a task.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TaskSpec {
    /// The task id.
    pub id: TaskId,
    /// The connector class and its own settings.
    pub builtin: Builtin,
    /// The topics that a sink consumes.
    pub topics: Vec<String>,
    /// The pattern that a sink subscribes to instead of `topics`.
    pub pattern: Option<String>,
    /// The settings for topics that a source creates.
    pub new_topics: NewTopics,
    /// A sink's `group.instance.id`, which must be unique in its consumer group.
    pub member: String,
    /// The handling of records that fail.
    pub errors: Errors,
    /// The key converter.
    pub key: Format,
    /// The value converter.
    pub value: Format,
    /// The header converter.
    pub headers: HeaderFormat,
    /// The settings of the transforms and predicates.
    pub transforms: BTreeMap<String, String>,
    /// The configuration of each attempt's Kafka client.
    pub client: client::Config,
    /// The producer and consumer overrides, including the consumer group settings.
    pub overrides: Overrides,
    /// The interval between offset commits.
    pub flush_every: Duration,
    /// How long the task may take to stop gracefully.
    pub grace: Duration,
    /// The maximum backoff between attempts.
    pub restart_pause_max: Duration,
}

/// A message from the worker to a task.
#[derive(Clone, PartialEq, Debug)]
pub enum ToTask {
    /// Starts the task from these source offsets. Always the first message, and sent only once.
    Start(SourceOffsets),
    /// The offsets of a [`FromTask::Save`] are durable.
    Saved {
        /// The attempt that submitted them.
        attempt: u32,
        /// They cover all records before this number.
        through: u64,
    },
    /// Finishes in-flight work, then idles until [`ToTask::Resume`].
    Pause,
    /// Resumes a paused task.
    Resume,
    /// Finishes in-flight work, then stops the task.
    Stop {
        /// Whether a sink leaves its consumer group, so that the other members need not wait for its session to expire.
        leaves: bool,
    },
}

/// A message from a task to the worker.
#[derive(Clone, PartialEq, Debug)]
pub enum FromTask {
    /// The task's state has changed.
    Is(State),
    /// Requests that source offsets be stored.
    Save {
        /// The current attempt, echoed in [`ToTask::Saved`].
        attempt: u32,
        /// The offsets cover all records before this number. Echoed in [`ToTask::Saved`].
        through: u64,
        /// The offsets. The brokers have acknowledged all records that they cover.
        positions: SourceOffsets,
    },
    /// A message for the worker's log.
    Note(String),
    /// The task has stopped in response to [`ToTask::Stop`]. This is its last message.
    Stopped,
    /// A message for the worker's log that needs an operator's attention.
    Warning(String),
    /// What the task has done since its last such message.
    Activity {
        /// The increase of each counter, and the current lag.
        metrics: TaskMetrics,
        /// The topics that records came from or went to.
        topics: BTreeSet<Arc<str>>,
    },
}

/// The state of a task.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum State {
    /// The task is running.
    Running,
    /// The task is stalled, for example by unavailable brokers, and continues as soon as it can.
    Waiting {
        /// The cause of the stall.
        why: String,
    },
    /// The task is paused.
    Paused,
    /// The last attempt failed, and another is scheduled.
    Restarting {
        /// The error of the last attempt.
        why: String,
        /// The backoff before the next attempt.
        pause: Duration,
    },
    /// The task has failed and stays in this state until it is restarted.
    Failed {
        /// The error of the last attempt.
        why: String,
    },
}

/// An input to a task.
#[derive(Clone, Debug)]
pub enum TaskInput {
    /// The time requested by [`TaskEffect::WakeAt`] has been reached. Early, late and spurious wakes are harmless.
    Wake,
    /// A message from the worker.
    Worker(ToTask),
    /// A network event on one of the task's broker connections.
    Net(client::Input),
    /// Messages from the connector.
    Connector {
        /// The attempt that sent them.
        attempt: u32,
        /// The messages, in order.
        said: Vec<FromConnector>,
    },
}

/// An action that the host must perform for a task, in order.
#[derive(Clone, PartialEq, Debug)]
pub enum TaskEffect {
    /// Deliver [`TaskInput::Wake`] at this time. Replaces any earlier request.
    WakeAt(Instant),
    /// Send a message to the worker.
    Worker(FromTask),
    /// Connect, transmit or disconnect.
    Net(client::Effect),
    /// Start a new instance of the connector.
    Launch {
        /// The attempt number, which increases with each launch.
        attempt: u32,
    },
    /// Send a message to the connector.
    Connector {
        /// The attempt to send it to.
        attempt: u32,
        /// The message.
        message: ToConnector,
    },
    /// Terminate the connector instance and discard any further messages from it.
    Kill {
        /// The attempt to terminate.
        attempt: u32,
    },
}

/// The reason why an attempt ends prematurely.
#[derive(Clone, PartialEq, Eq, Debug)]
enum End {
    Failed(Class, String),
    /// Another consumer with the same `group.instance.id` has fenced it.
    Replaced(String),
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
enum Flow {
    Source(Box<Source>),
    Sink(Box<Sink>),
}

#[derive(Debug)]
struct Attempt {
    number: u32,
    started_at: Instant,
    client: Client,
    conns: BTreeSet<u64>,
    alarm: Option<Instant>,
    /// The time of the next stall check.
    check_at: Instant,
    standstill: Stall,
    /// The progress counter at the last stall check.
    progress: u64,
    /// The last lag that was reported to the worker.
    lag: Option<u64>,
    flow: Flow,
}

/// The result of the recent stall checks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stall {
    No,
    /// One check has found a stall.
    Suspected,
    /// The stall has been reported to the worker.
    Reported,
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

/// The state machine of one connector task. The host drives it with [`Task::step`].
#[derive(Debug)]
pub struct Task {
    spec: TaskSpec,
    phase: Phase,
    attempts: u32,
    restarts: Restarts,
    /// The durable source offsets, keyed by the JSON of the source partition.
    offsets: BTreeMap<String, (SourcePartition, SourceOffset)>,
    /// The state to enter once the current attempt has closed, and the deadline for closing it.
    goal: Goal,
    stop_deadline: Option<Instant>,
    alarm: Option<Instant>,
}

impl Attempt {
    /// Steps the client and handles the calls that it completes.
    fn step(
        &mut self,
        now: Now,
        input: client::Input,
        actions: &mut Actions,
        out: &mut Vec<TaskEffect>,
    ) -> Result<(), End> {
        let outer = |conn: u64| u64::from(self.number) * CONN_IDS_PER_ATTEMPT + conn;
        let mut effects = Vec::new();
        self.client.step(now, input, &mut effects);
        for effect in effects {
            match effect {
                client::Effect::WakeAt(at) => self.alarm = Some(at),
                client::Effect::Completed { call, result } => {
                    self.flow.on_completed(now.mono, call, result, actions)?
                }
                client::Effect::Connect { conn, host, port } => {
                    self.conns.insert(conn);
                    out.push(TaskEffect::Net(client::Effect::Connect { conn: outer(conn), host, port }));
                }
                client::Effect::Transmit { conn, bytes } => {
                    out.push(TaskEffect::Net(client::Effect::Transmit { conn: outer(conn), bytes }));
                }
                client::Effect::Disconnect { conn } => {
                    self.conns.remove(&conn);
                    out.push(TaskEffect::Net(client::Effect::Disconnect { conn: outer(conn) }));
                }
            }
        }
        Ok(())
    }

    /// Handles a network event, unless it belongs to a connection of an earlier attempt.
    fn on_net(
        &mut self,
        now: Now,
        input: client::Input,
        actions: &mut Actions,
        out: &mut Vec<TaskEffect>,
    ) -> Result<(), End> {
        let inner =
            |conn: u64| (conn / CONN_IDS_PER_ATTEMPT == u64::from(self.number)).then_some(conn % CONN_IDS_PER_ATTEMPT);
        let input = match input {
            client::Input::Connected { conn } => inner(conn).map(|conn| client::Input::Connected { conn }),
            client::Input::Received { conn, bytes } => inner(conn).map(|conn| client::Input::Received { conn, bytes }),
            client::Input::Disconnected { conn } => {
                if let Some(conn) = inner(conn) {
                    self.conns.remove(&conn);
                }
                inner(conn).map(|conn| client::Input::Disconnected { conn })
            }
            client::Input::Wake | client::Input::Call { .. } | client::Input::Calls(_) => None,
        };
        input.map_or(Ok(()), |input| self.step(now, input, actions, out))
    }

    /// Steps the flow and the client until neither has more work.
    fn drive(&mut self, now: Now, actions: &mut Actions, out: &mut Vec<TaskEffect>) -> Result<(), End> {
        loop {
            self.flow.drive(now.mono, actions)?;
            let alarm_due = self.alarm.take_if(|at| *at <= now.mono).is_some();
            let input = match std::mem::take(&mut actions.calls) {
                calls if !calls.is_empty() => client::Input::Calls(calls),
                _ if alarm_due => client::Input::Wake,
                _ => return Ok(()),
            };
            self.step(now, input, actions, out)?;
        }
    }

    /// Reports the metrics and the active topics to the worker if they have changed.
    fn report_activity(&mut self, actions: &mut Actions) {
        let Some(lag) = self.flow.lag() else { return };
        if self.lag.replace(lag) != Some(lag) || actions.metrics != TaskMetrics::default() || !actions.topics.is_empty()
        {
            let metrics = TaskMetrics { lag, ..actions.metrics };
            actions.worker.push(FromTask::Activity { metrics, topics: std::mem::take(&mut actions.topics) });
        }
    }

    /// Reports a persistent stall to the worker, and later the recovery from it.
    fn check_stall(&mut self, now: Instant, actions: &mut Actions) {
        if now < self.check_at {
            return;
        }
        let progress = std::mem::replace(&mut self.progress, self.flow.progress());
        let broker_error = || {
            self.client.blocking_error().map(|it| {
                let hint = match it.error {
                    ErrorCode::CoordinatorNotAvailable => {
                        "; if it is below feature level 3, consumer groups need `tidelog cluster upgrade`"
                    }
                    _ => "",
                };
                format!("the brokers are not serving its requests ({it}): check the cluster{hint}")
            })
        };
        let stall_reason = self.flow.stall_reason().or_else(broker_error).filter(|_| progress == self.progress);
        self.standstill = match (stall_reason, self.standstill) {
            (None, Stall::Reported) => {
                actions.worker.push(FromTask::Is(State::Running));
                Stall::No
            }
            (None, _) => Stall::No,
            (Some(_), Stall::No) => Stall::Suspected,
            (Some(why), Stall::Suspected) => {
                actions.worker.push(FromTask::Is(State::Waiting { why }));
                Stall::Reported
            }
            (Some(_), Stall::Reported) => Stall::Reported,
        };
        self.check_at =
            now + if self.standstill == Stall::Reported { RECOVERY_CHECK_INTERVAL } else { STALL_CHECK_INTERVAL };
    }
}

impl Flow {
    fn on_completed(
        &mut self,
        now: Instant,
        call: CallId,
        result: Result<Outcome, Failure>,
        actions: &mut Actions,
    ) -> Result<(), End> {
        match self {
            Self::Source(source) => source.on_completed(now, call, result, actions),
            Self::Sink(sink) => sink.on_completed(now, call, result, actions),
        }
    }

    fn on_message(&mut self, now: Now, message: FromConnector, actions: &mut Actions) -> Result<(), End> {
        match message {
            FromConnector::Warning(text) => {
                actions.worker.push(FromTask::Warning(text));
                Ok(())
            }
            FromConnector::Note(text) => {
                actions.worker.push(FromTask::Note(text));
                Ok(())
            }
            FromConnector::Failed { class, why } => match self {
                Self::Source(source) => {
                    source.on_connector_failed(End::Failed(class, why));
                    Ok(())
                }
                Self::Sink(_) => Err(End::Failed(class, why)),
            },
            message => match self {
                Self::Source(source) => source.on_message(now.wall, message, actions),
                Self::Sink(sink) => sink.on_message(message, actions),
            },
        }
    }

    fn drive(&mut self, now: Instant, actions: &mut Actions) -> Result<(), End> {
        match self {
            Self::Source(source) => source.drive(now, actions),
            Self::Sink(sink) => sink.drive(now, actions),
        }
    }

    /// Stops taking new records and finishes those in flight.
    fn close(&mut self, actions: &mut Actions) {
        match self {
            Self::Source(source) => source.close(actions),
            Self::Sink(sink) => sink.close(),
        }
    }

    /// Returns whether closing has completed.
    fn is_finished(&self) -> bool {
        match self {
            Self::Source(source) => source.is_finished(),
            Self::Sink(sink) => sink.is_finished(),
        }
    }

    /// Returns the cause of a stall, other than unavailable brokers.
    fn stall_reason(&self) -> Option<String> {
        match self {
            Self::Source(source) => source.stall_reason(),
            Self::Sink(sink) => sink.stall_reason(),
        }
    }

    /// Returns a counter that increases as records are processed.
    fn progress(&self) -> u64 {
        match self {
            Self::Source(source) => source.progress(),
            Self::Sink(sink) => sink.progress(),
        }
    }

    /// Returns the number of records that the attempt knows of and has not delivered yet, or `None` before a
    /// sink has polled.
    fn lag(&self) -> Option<u64> {
        match self {
            Self::Source(source) => Some(source.lag()),
            Self::Sink(sink) => sink.lag(),
        }
    }

    /// Returns whether this attempt has committed any offsets.
    fn has_committed(&self) -> bool {
        match self {
            Self::Source(source) => source.has_committed(),
            Self::Sink(sink) => sink.has_committed(),
        }
    }

    fn deadline(&self) -> Option<Instant> {
        match self {
            Self::Source(source) => source.deadline(),
            Self::Sink(sink) => sink.deadline(),
        }
    }
}

impl Task {
    /// Creates an idle task. Its first input must be [`ToTask::Start`].
    pub fn new(spec: TaskSpec) -> Self {
        let restarts = Restarts::new(spec.client.seed, spec.restart_pause_max);
        Self {
            spec,
            phase: Phase::Idle,
            attempts: 0,
            restarts,
            offsets: BTreeMap::new(),
            goal: Goal::Run,
            stop_deadline: None,
            alarm: None,
        }
    }

    /// Handles one input and appends the resulting effects to `out`, in order.
    pub fn step(&mut self, now: Now, input: TaskInput, out: &mut Vec<TaskEffect>) {
        let mut actions = Actions::default();
        let mut result = Ok(());
        match input {
            TaskInput::Wake => {}
            TaskInput::Worker(ToTask::Start(positions)) => {
                self.store_offsets(positions);
                self.launch(now, out);
            }
            TaskInput::Worker(ToTask::Stop { leaves }) => {
                if let Phase::Active(attempt) = &mut self.phase
                    && let Flow::Sink(sink) = &mut attempt.flow
                {
                    sink.leaves = leaves;
                }
                self.set_goal(now, Goal::Stop, &mut actions);
            }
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
                    result = attempt.on_net(now, input, &mut actions, out);
                }
            }
            TaskInput::Connector { attempt, said } => {
                if let Some(attempt) = self.attempt(attempt) {
                    result =
                        said.into_iter().try_for_each(|message| attempt.flow.on_message(now, message, &mut actions));
                }
            }
        }
        if matches!(self.phase, Phase::Backoff(at) if at <= now.mono) && self.stop_deadline.is_none() {
            self.launch(now, out);
        }
        if let Phase::Active(attempt) = &mut self.phase {
            let result = result.and_then(|()| attempt.drive(now, &mut actions, out));
            attempt.check_stall(now.mono, &mut actions);
            attempt.report_activity(&mut actions);
            let number = attempt.number;
            let to_connector = |message| TaskEffect::Connector { attempt: number, message };
            out.extend(actions.connector.into_iter().map(to_connector));
            out.extend(actions.worker.into_iter().map(TaskEffect::Worker));
            if let Err(end) = result {
                self.fail(now, end, out);
            }
        }
        self.finish(now, out);
        self.schedule_wake(now, out);
    }

    /// Returns the current attempt if it has this number.
    fn attempt(&mut self, number: u32) -> Option<&mut Attempt> {
        let skips_check = self.spec.client.mutants.planted(Mutant::AttemptNotChecked);
        match &mut self.phase {
            Phase::Active(attempt) if attempt.number == number || skips_check => Some(attempt),
            _ => None,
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
        let number = self.attempts;
        let spec = &self.spec;
        let seed = spec.client.seed.wrapping_add(number.into());
        let flow = if spec.builtin.is_sink() {
            Flow::Sink(Box::new(Sink::new(spec)))
        } else {
            Flow::Source(Box::new(Source::new(spec, number)))
        };
        let mut client = Client::new(client::Config { seed, ..spec.client.clone() });
        client.set_compressor(spec.overrides.compressor());
        let attempt = Attempt {
            number,
            started_at: now.mono,
            client,
            conns: BTreeSet::new(),
            alarm: None,
            check_at: now.mono + STALL_CHECK_INTERVAL,
            standstill: Stall::No,
            progress: 0,
            lag: None,
            flow,
        };
        self.phase = Phase::Active(Box::new(attempt));
        let offsets = if spec.builtin.is_sink() { Vec::new() } else { self.offsets.values().cloned().collect() };
        out.push(TaskEffect::Launch { attempt: number });
        out.push(TaskEffect::Connector { attempt: number, message: ToConnector::Open { offsets } });
        out.push(TaskEffect::Worker(FromTask::Is(State::Running)));
    }

    /// Ends the current attempt and schedules a restart if the policy allows one.
    fn fail(&mut self, now: Now, end: End, out: &mut Vec<TaskEffect>) {
        let Phase::Active(attempt) = &self.phase else { return };
        let committed = attempt.flow.has_committed();
        let uptime = self.end(now, out).unwrap_or_default();
        let (pause, why) = match end {
            End::Failed(class, why) => (self.restarts.pause(class, committed, uptime), why),
            End::Replaced(why) => (self.restarts.replaced(uptime), why),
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
        let Phase::Active(attempt) = std::mem::replace(&mut self.phase, Phase::Idle) else { return None };
        let number = attempt.number;
        out.push(TaskEffect::Kill { attempt: number });
        out.extend(attempt.conns.iter().map(|conn| {
            TaskEffect::Net(client::Effect::Disconnect { conn: u64::from(number) * CONN_IDS_PER_ATTEMPT + conn })
        }));
        Some(now.mono.since(attempt.started_at))
    }

    /// Changes the goal and starts closing the current attempt.
    fn set_goal(&mut self, now: Now, goal: Goal, actions: &mut Actions) {
        let before = std::mem::replace(&mut self.goal, goal);
        if before != goal && self.stop_deadline.is_none() {
            self.stop_deadline = Some(now.mono + self.spec.grace);
            if let Phase::Active(attempt) = &mut self.phase {
                attempt.flow.close(actions);
            }
        }
    }

    /// Enters the goal state once the attempt has closed or the graceful shutdown timeout has expired.
    fn finish(&mut self, now: Now, out: &mut Vec<TaskEffect>) {
        let Some(until) = self.stop_deadline else { return };
        let over = match &self.phase {
            Phase::Active(attempt) => attempt.flow.is_finished() || until <= now.mono,
            Phase::Idle | Phase::Backoff(_) | Phase::Failed => true,
        };
        if !over {
            return;
        }
        self.end(now, out);
        (self.phase, self.stop_deadline) = (Phase::Idle, None);
        match self.goal {
            Goal::Run => self.launch(now, out),
            Goal::Pause => out.push(TaskEffect::Worker(FromTask::Is(State::Paused))),
            Goal::Stop => out.push(TaskEffect::Worker(FromTask::Stopped)),
        }
    }

    fn schedule_wake(&mut self, now: Now, out: &mut Vec<TaskEffect>) {
        let (alarm, deadline) = match &self.phase {
            Phase::Active(attempt) => {
                let check = Some(attempt.check_at).filter(|_| attempt.standstill != Stall::No);
                (attempt.alarm.into_iter().chain(check).min(), attempt.flow.deadline())
            }
            Phase::Backoff(at) => (Some(*at), None),
            Phase::Idle | Phase::Failed => (None, None),
        };
        let next = [alarm, deadline, self.stop_deadline].into_iter().flatten().min();
        if let Some(at) = next
            && self.alarm.is_none_or(|scheduled| scheduled != at || scheduled <= now.mono)
        {
            self.alarm = Some(at);
            out.push(TaskEffect::WakeAt(at));
        }
    }
}
