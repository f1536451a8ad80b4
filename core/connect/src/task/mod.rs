//! One task of a connector: it launches attempts of the connector's code, one after the other, and moves records between that and the log.
//!
//! An attempt has a Kafka client of its own, and both end together: nothing that is left of one can be taken for the next. Promises that an attempt
//! which fails is followed by another, later and later, unless nothing but a person can help. Does not know other tasks, nor where positions are kept.

mod restarts;
mod sink;
mod source;
mod stage;
mod topics;

use std::collections::{BTreeMap, BTreeSet};

use tidelog_spi::contract::{Class, FromConnector, ToConnector};

use super::builtin::Builtin;
use super::{Errors, Format, HeaderFormat, NewTopics, Overrides, Positions, SourceOffset, SourcePartition, TaskId};
use crate::client::{self, CallId, Client, Failure, Operation, Outcome};
use crate::mutants::Mutant;
use crate::time::{Duration, Instant, Now};
use restarts::Restarts;
use sink::Sink;
use source::Source;

/// Connections of one attempt bear numbers below this in its client.
const ATTEMPTS_APART: u64 = 1 << 32;

/// How often it is looked whether an attempt can go on. What is in its way twice in a row people are told.
const LOOK: Duration = Duration::from_secs(5);
/// The same once they were told.
const LOOK_TOLD: Duration = Duration::from_secs(1);

/// What a task is, for ever.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TaskSpec {
    /// Its name.
    pub id: TaskId,
    /// What it does.
    pub builtin: Builtin,
    /// The topics that a sink reads.
    pub topics: Vec<String>,
    /// Or a pattern that their names match.
    pub pattern: Option<String>,
    /// What topics are like that a source makes.
    pub new_topics: NewTopics,
    /// What a sink is called in its group: nobody else may be.
    pub member: String,
    /// What becomes of records that cannot be converted.
    pub errors: Errors,
    /// How keys are written into records.
    pub key: Format,
    /// How values are.
    pub value: Format,
    /// How headers are.
    pub headers: HeaderFormat,
    /// The settings of its transforms, and of their predicates.
    pub transforms: BTreeMap<String, String>,
    /// How its Kafka clients behave.
    pub client: client::Config,
    /// What somebody wants of them, also as members of a group.
    pub overrides: Overrides,
    /// How often positions are made durable.
    pub flush_every: Duration,
    /// How long it has to end by itself.
    pub grace: Duration,
    /// The longest pause before another attempt.
    pub restart_pause_max: Duration,
}

/// What a worker tells a task.
#[derive(Clone, PartialEq, Debug)]
pub enum ToTask {
    /// Begin, from there on. Comes first, once.
    Start(Positions),
    /// The positions that it gave are durable.
    Saved {
        /// Those of this attempt.
        attempt: u32,
        /// Of the records before this one.
        through: u64,
    },
    /// Finish what is under way, and then do nothing until told otherwise.
    Pause,
    /// Go on.
    Resume,
    /// End, as soon as what is under way is done.
    Stop {
        /// Whether nobody will come back under its name: then others need not wait for it.
        leaves: bool,
    },
}

/// What a task tells its worker.
#[derive(Clone, PartialEq, Debug)]
pub enum FromTask {
    /// How it is, when that has changed.
    Is(State),
    /// These positions are to be remembered.
    Save {
        /// To be told when they are.
        attempt: u32,
        /// To be told when they are.
        through: u64,
        /// They cover records that are in the log.
        positions: Positions,
    },
    /// Something people may want to know.
    Note(String),
    /// It has ended as it was told, and says nothing more.
    Stopped,
}

/// How a task is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum State {
    /// It works.
    Running,
    /// It cannot go on for now, and does as soon as it can.
    Waiting {
        /// Why.
        why: String,
    },
    /// It does nothing, as it was told.
    Paused,
    /// Its last attempt failed, and another follows.
    Restarting {
        /// Why it failed.
        why: String,
        /// After how long the next begins.
        pause: Duration,
    },
    /// It is not tried again until the worker is started anew.
    Failed {
        /// Why.
        why: String,
    },
}

/// What happens to a task.
#[derive(Clone, Debug)]
pub enum TaskInput {
    /// The moment of [`TaskEffect::WakeAt`] has come. Early, late and extra wakes are harmless.
    Wake,
    /// Its worker tells it something.
    Worker(ToTask),
    /// Something has happened on its connections to brokers.
    Net(client::Input),
    /// A connector says something.
    Connector {
        /// In which attempt.
        attempt: u32,
        /// What, in its order.
        said: Vec<FromConnector>,
    },
}

/// What a task wants done, in order.
#[derive(Clone, PartialEq, Debug)]
pub enum TaskEffect {
    /// Say [`TaskInput::Wake`] at this moment. Replaces the moment asked for before.
    WakeAt(Instant),
    /// Tell its worker.
    Worker(FromTask),
    /// Connect, transmit or disconnect.
    Net(client::Effect),
    /// Begin to run the connector's code.
    Launch {
        /// The number of the attempt, ascending.
        attempt: u32,
    },
    /// Tell the connector.
    Connector {
        /// In which attempt.
        attempt: u32,
        /// What.
        message: ToConnector,
    },
    /// End the connector's code, whatever it does. What it still says is not wanted.
    Kill {
        /// Which attempt.
        attempt: u32,
    },
}

/// Why an attempt ends.
#[derive(Clone, PartialEq, Eq, Debug)]
enum End {
    /// It failed.
    Failed(Class, String),
    /// Another has taken its name in its group.
    Replaced(String),
}

/// What an attempt wants done by its client, its connector and the worker.
#[derive(Debug, Default)]
struct Wishes {
    calls: Vec<(CallId, Operation)>,
    connector: Vec<ToConnector>,
    worker: Vec<FromTask>,
}

#[derive(Debug)]
enum Flow {
    Source(Box<Source>),
    Sink(Box<Sink>),
}

#[derive(Debug)]
struct Attempt {
    number: u32,
    began: Instant,
    client: Client,
    conns: BTreeSet<u64>,
    alarm: Option<Instant>,
    /// When it is looked next whether it can go on.
    look_at: Instant,
    standstill: Standstill,
    /// How far it was then.
    progress: u64,
    flow: Flow,
}

/// Whether an attempt can go on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Standstill {
    /// As far as anybody knows.
    No,
    /// Something was in its way.
    Once,
    /// Something is, and people know.
    Told,
}

#[derive(Debug)]
enum Stage {
    /// It was not told to start, or it has ended.
    Idle,
    Working(Box<Attempt>),
    /// The next attempt begins then.
    Waits(Instant),
    Failed,
}

/// What a task is to do.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Goal {
    Works,
    Rests,
    Stops,
}

/// See the module.
#[derive(Debug)]
pub struct Task {
    spec: TaskSpec,
    stage: Stage,
    attempts: u32,
    restarts: Restarts,
    /// What is remembered of the outside, by the JSON of its parts.
    offsets: BTreeMap<String, (SourcePartition, SourceOffset)>,
    /// What it is to do once the attempt has ended that is being ended, and when it has to have.
    goal: Goal,
    ends: Option<Instant>,
    alarm: Option<Instant>,
}

impl Attempt {
    /// Steps the client, and takes what ended by it.
    fn step(
        &mut self,
        now: Now,
        input: client::Input,
        wishes: &mut Wishes,
        out: &mut Vec<TaskEffect>,
    ) -> Result<(), End> {
        let outer = |conn: u64| u64::from(self.number) * ATTEMPTS_APART + conn;
        let mut effects = Vec::new();
        self.client.step(now, input, &mut effects);
        for effect in effects {
            match effect {
                client::Effect::WakeAt(at) => self.alarm = Some(at),
                client::Effect::Completed { call, result } => self.flow.ended(now.mono, call, result, wishes)?,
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

    /// Takes what has happened on a connection, if it is one of this attempt.
    fn hear(
        &mut self,
        now: Now,
        input: client::Input,
        wishes: &mut Wishes,
        out: &mut Vec<TaskEffect>,
    ) -> Result<(), End> {
        let inner = |conn: u64| (conn / ATTEMPTS_APART == u64::from(self.number)).then_some(conn % ATTEMPTS_APART);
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
        input.map_or(Ok(()), |input| self.step(now, input, wishes, out))
    }

    /// Does everything that can be done now.
    fn drive(&mut self, now: Now, wishes: &mut Wishes, out: &mut Vec<TaskEffect>) -> Result<(), End> {
        loop {
            self.flow.drive(now.mono, wishes)?;
            let rings = self.alarm.take_if(|at| *at <= now.mono).is_some();
            let input = match std::mem::take(&mut wishes.calls) {
                calls if !calls.is_empty() => client::Input::Calls(calls),
                _ if rings => client::Input::Wake,
                _ => return Ok(()),
            };
            self.step(now, input, wishes, out)?;
        }
    }

    /// Says why nothing goes on, if that lasts, and when it does again.
    fn tell(&mut self, now: Instant, wishes: &mut Wishes) {
        if now < self.look_at {
            return;
        }
        let progress = std::mem::replace(&mut self.progress, self.flow.progress());
        let trouble = || self.client.standstill().map(|it| format!("its brokers do not serve it ({it}): see to them"));
        let obstacle = self.flow.obstacle().or_else(trouble).filter(|_| progress == self.progress);
        self.standstill = match (obstacle, self.standstill) {
            (None, Standstill::Told) => {
                wishes.worker.push(FromTask::Is(State::Running));
                Standstill::No
            }
            (None, _) => Standstill::No,
            (Some(_), Standstill::No) => Standstill::Once,
            (Some(why), Standstill::Once) => {
                wishes.worker.push(FromTask::Is(State::Waiting { why }));
                Standstill::Told
            }
            (Some(_), Standstill::Told) => Standstill::Told,
        };
        self.look_at = now + if self.standstill == Standstill::Told { LOOK_TOLD } else { LOOK };
    }
}

impl Flow {
    fn ended(
        &mut self,
        now: Instant,
        call: CallId,
        result: Result<Outcome, Failure>,
        wishes: &mut Wishes,
    ) -> Result<(), End> {
        match self {
            Self::Source(source) => source.ended(now, call, result, wishes),
            Self::Sink(sink) => sink.ended(now, call, result, wishes),
        }
    }

    fn said(&mut self, said: FromConnector, wishes: &mut Wishes) -> Result<(), End> {
        match said {
            FromConnector::Note(text) => {
                wishes.worker.push(FromTask::Note(text));
                Ok(())
            }
            FromConnector::Failed { class, why } => match self {
                Self::Source(source) => {
                    source.fails(End::Failed(class, why));
                    Ok(())
                }
                Self::Sink(_) => Err(End::Failed(class, why)),
            },
            said => match self {
                Self::Source(source) => source.said(said, wishes),
                Self::Sink(sink) => sink.said(said, wishes),
            },
        }
    }

    fn drive(&mut self, now: Instant, wishes: &mut Wishes) -> Result<(), End> {
        match self {
            Self::Source(source) => source.drive(now, wishes),
            Self::Sink(sink) => sink.drive(now, wishes),
        }
    }

    /// From now on it only finishes what is under way.
    fn close(&mut self, wishes: &mut Wishes) {
        match self {
            Self::Source(source) => source.close(wishes),
            Self::Sink(sink) => sink.close(),
        }
    }

    /// Whether it was closed, and everything is finished.
    fn is_over(&self) -> bool {
        match self {
            Self::Source(source) => source.is_over(),
            Self::Sink(sink) => sink.is_over(),
        }
    }

    /// What keeps it from going on, if it is no broker.
    fn obstacle(&self) -> Option<String> {
        match self {
            Self::Source(source) => source.obstacle(),
            Self::Sink(sink) => sink.obstacle(),
        }
    }

    /// How far it is: more each time it gets farther.
    fn progress(&self) -> u64 {
        match self {
            Self::Source(source) => source.progress(),
            Self::Sink(sink) => sink.progress(),
        }
    }

    /// Whether something was done for good.
    fn has_moved(&self) -> bool {
        match self {
            Self::Source(source) => source.has_moved(),
            Self::Sink(sink) => sink.has_moved(),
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
    /// A task that has not begun. Its first input is [`ToTask::Start`].
    pub fn new(spec: TaskSpec) -> Self {
        let restarts = Restarts::new(spec.client.seed, spec.restart_pause_max);
        Self {
            spec,
            stage: Stage::Idle,
            attempts: 0,
            restarts,
            offsets: BTreeMap::new(),
            goal: Goal::Works,
            ends: None,
            alarm: None,
        }
    }

    /// Takes one input and appends what is to be done about it, in order.
    pub fn step(&mut self, now: Now, input: TaskInput, out: &mut Vec<TaskEffect>) {
        let mut wishes = Wishes::default();
        let mut result = Ok(());
        match input {
            TaskInput::Wake => {}
            TaskInput::Worker(ToTask::Start(positions)) => {
                self.remember(positions);
                self.launch(now, out);
            }
            TaskInput::Worker(ToTask::Stop { leaves }) => {
                if let Stage::Working(attempt) = &mut self.stage
                    && let Flow::Sink(sink) = &mut attempt.flow
                {
                    sink.leaves = leaves;
                }
                self.aim(now, Goal::Stops, &mut wishes);
            }
            TaskInput::Worker(ToTask::Pause) => self.aim(now, Goal::Rests, &mut wishes),
            TaskInput::Worker(ToTask::Resume) => self.aim(now, Goal::Works, &mut wishes),
            TaskInput::Worker(ToTask::Saved { attempt, through }) => {
                if let Some(Flow::Source(source)) = self.attempt(attempt).map(|attempt| &mut attempt.flow) {
                    let saved = source.saved(through, &mut wishes);
                    self.remember(saved);
                }
            }
            TaskInput::Net(input) => {
                if let Stage::Working(attempt) = &mut self.stage {
                    result = attempt.hear(now, input, &mut wishes, out);
                }
            }
            TaskInput::Connector { attempt, said } => {
                if let Some(attempt) = self.attempt(attempt) {
                    result = said.into_iter().try_for_each(|said| attempt.flow.said(said, &mut wishes));
                }
            }
        }
        if matches!(self.stage, Stage::Waits(at) if at <= now.mono) && self.ends.is_none() {
            self.launch(now, out);
        }
        if let Stage::Working(attempt) = &mut self.stage {
            let result = result.and_then(|()| attempt.drive(now, &mut wishes, out));
            attempt.tell(now.mono, &mut wishes);
            let number = attempt.number;
            let tell = |message| TaskEffect::Connector { attempt: number, message };
            out.extend(wishes.connector.into_iter().map(tell));
            out.extend(wishes.worker.into_iter().map(TaskEffect::Worker));
            if let Err(end) = result {
                self.fail(now, end, out);
            }
        }
        self.finish(now, out);
        self.ask_wake(now, out);
    }

    /// The attempt of this number, if it has not ended.
    fn attempt(&mut self, number: u32) -> Option<&mut Attempt> {
        let trusts = self.spec.client.mutants.planted(Mutant::AttemptNotChecked);
        match &mut self.stage {
            Stage::Working(attempt) if attempt.number == number || trusts => Some(attempt),
            _ => None,
        }
    }

    fn remember(&mut self, positions: Positions) {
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
        // A topic may take smaller batches than others: what was refused comes in smaller ones, and at last all but small records come alone.
        let batch_bytes = (spec.client.batch_bytes >> self.restarts.refused().saturating_mul(5).min(31)).max(1);
        let flow = if spec.builtin.is_sink() {
            Flow::Sink(Box::new(Sink::new(spec)))
        } else {
            Flow::Source(Box::new(Source::new(spec, number, batch_bytes)))
        };
        let client = Client::new(client::Config { seed, batch_bytes, ..spec.client.clone() });
        let attempt = Attempt {
            number,
            began: now.mono,
            client,
            conns: BTreeSet::new(),
            alarm: None,
            look_at: now.mono + LOOK,
            standstill: Standstill::No,
            progress: 0,
            flow,
        };
        self.stage = Stage::Working(Box::new(attempt));
        let offsets = if spec.builtin.is_sink() { Vec::new() } else { self.offsets.values().cloned().collect() };
        out.push(TaskEffect::Launch { attempt: number });
        out.push(TaskEffect::Connector { attempt: number, message: ToConnector::Open { offsets } });
        out.push(TaskEffect::Worker(FromTask::Is(State::Running)));
    }

    /// An attempt has failed.
    fn fail(&mut self, now: Now, end: End, out: &mut Vec<TaskEffect>) {
        let Stage::Working(attempt) = &self.stage else { return };
        let moved = attempt.flow.has_moved();
        let lived = self.end(now, out).unwrap_or_default();
        let (pause, why) = match end {
            End::Failed(class, why) => (self.restarts.pause(class, moved, lived), why),
            End::Replaced(why) => (self.restarts.replaced(lived), why),
        };
        let none = self.spec.client.mutants.planted(Mutant::NoBackoff);
        let pause = pause.map(|pause| if none { Duration::ZERO } else { pause });
        let (stage, state) = match pause {
            Some(pause) => (Stage::Waits(now.mono + pause), State::Restarting { why, pause }),
            None => (Stage::Failed, State::Failed { why }),
        };
        self.stage = stage;
        out.push(TaskEffect::Worker(FromTask::Is(state)));
    }

    /// Ends the attempt, if there is one. Gives how long it lived.
    fn end(&mut self, now: Now, out: &mut Vec<TaskEffect>) -> Option<Duration> {
        let Stage::Working(attempt) = std::mem::replace(&mut self.stage, Stage::Idle) else { return None };
        let number = attempt.number;
        out.push(TaskEffect::Kill { attempt: number });
        out.extend(attempt.conns.iter().map(|conn| {
            TaskEffect::Net(client::Effect::Disconnect { conn: u64::from(number) * ATTEMPTS_APART + conn })
        }));
        Some(now.mono.since(attempt.began))
    }

    /// It is to do something else: what is under way is finished first.
    fn aim(&mut self, now: Now, goal: Goal, wishes: &mut Wishes) {
        let before = std::mem::replace(&mut self.goal, goal);
        if before != goal && self.ends.is_none() {
            self.ends = Some(now.mono + self.spec.grace);
            if let Stage::Working(attempt) = &mut self.stage {
                attempt.flow.close(wishes);
            }
        }
    }

    /// Does what it is to do instead, once everything is finished, or has to be.
    fn finish(&mut self, now: Now, out: &mut Vec<TaskEffect>) {
        let Some(until) = self.ends else { return };
        let over = match &self.stage {
            Stage::Working(attempt) => attempt.flow.is_over() || until <= now.mono,
            Stage::Idle | Stage::Waits(_) | Stage::Failed => true,
        };
        if !over {
            return;
        }
        self.end(now, out);
        (self.stage, self.ends) = (Stage::Idle, None);
        match self.goal {
            Goal::Works => self.launch(now, out),
            Goal::Rests => out.push(TaskEffect::Worker(FromTask::Is(State::Paused))),
            Goal::Stops => out.push(TaskEffect::Worker(FromTask::Stopped)),
        }
    }

    fn ask_wake(&mut self, now: Now, out: &mut Vec<TaskEffect>) {
        let (alarm, deadline) = match &self.stage {
            Stage::Working(attempt) => {
                let look = Some(attempt.look_at).filter(|_| attempt.standstill != Standstill::No);
                (attempt.alarm.into_iter().chain(look).min(), attempt.flow.deadline())
            }
            Stage::Waits(at) => (Some(*at), None),
            Stage::Idle | Stage::Failed => (None, None),
        };
        let next = [alarm, deadline, self.ends].into_iter().flatten().min();
        if let Some(at) = next
            && self.alarm.is_none_or(|asked| asked != at || asked <= now.mono)
        {
            self.alarm = Some(at);
            out.push(TaskEffect::WakeAt(at));
        }
    }
}
