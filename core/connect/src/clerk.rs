//! Tells people where sinks stand, and has connectors stand where people want them to.
//!
//! Sources stand in the worker's file, sinks in their consumer groups: for these the worker has a Kafka client of its own, which does nothing else.
//! Promises that nothing is changed while a task of the connector may still run, and an answer within 90 seconds. Does not know what positions mean.

use std::collections::VecDeque;

use serde_json::{Value as Json, json};

use super::api::{RestAnswer, WorkerEffect};
use super::connectors::{Connectors, TargetState};
use super::offsets::Saver;
use super::{SourceOffset, SourcePartition};
use crate::client::{self, CallId, Client, Failure, Operation, Outcome};
use crate::id::Offset;
use crate::kafka::ErrorCode;
use crate::time::{Duration, Instant, Now};

/// The longest time until an answer, as Kafka's worker has it.
const PATIENCE: Duration = Duration::from_secs(90);

/// Tasks that were killed, or ended as they began, are members of their group until its session is over: so long they are waited for, and so often.
const MEMBERS_MAX: Duration = Duration::from_secs(20);
const MEMBERS_EVERY: Duration = Duration::from_secs(1);

/// What somebody wants. What is to stand nowhere begins anew; without a list that is everything.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum Wish {
    /// To know where a sink stands.
    Sink,
    /// To set a source.
    SetSource(Option<Vec<(SourcePartition, Option<SourceOffset>)>>),
    /// To set a sink: in these topics and partitions.
    SetSink(Option<Vec<(String, i32, Option<Offset>)>>),
}

/// A wish on its way.
#[derive(Debug)]
struct Errand {
    /// The host's number of the question.
    id: u64,
    connector: String,
    wish: Wish,
    until: Instant,
    /// What its group is to be told yet, once it has begun, and from when on; and the call of the first, if it is under way.
    steps: VecDeque<Operation>,
    begun: Option<Instant>,
    next_at: Instant,
    call: Option<CallId>,
}

/// See the module.
#[derive(Debug)]
pub(super) struct Clerk {
    client: Client,
    alarm: Option<Instant>,
    errands: Vec<Errand>,
    last_call: u64,
}

/// Why a connector cannot be told where to stand.
pub(super) fn not_stopped(connector: &str) -> RestAnswer {
    let why = "Connectors must be in the STOPPED state before their offsets can be modified";
    let path = format!("/connectors/{connector}/stop");
    RestAnswer::error(
        400,
        format!(
            "{why}. This can be done for the specified connector by issuing a 'PUT' request to the '{path}' endpoint"
        ),
    )
}

impl Errand {
    /// The answer to a wish that has come true.
    fn done(&self) -> RestAnswer {
        let what = match self.wish {
            Wish::SetSource(None) | Wish::SetSink(None) => "reset",
            _ => "altered",
        };
        RestAnswer::new(
            200,
            json!({ "message": format!("The offsets for this connector have been {what} successfully") }),
        )
    }

    /// What its group is to be told.
    fn operations(&self) -> VecDeque<Operation> {
        let group = format!("connect-{}", self.connector);
        let Wish::SetSink(places) = &self.wish else { return [Operation::GroupPositions { group }].into() };
        let Some(places) = places else { return [Operation::DeleteGroup { group }].into() };
        let set = places.iter().filter_map(|(topic, partition, at)| Some((topic.clone(), *partition, (*at)?)));
        let none =
            places.iter().filter(|(.., at)| at.is_none()).map(|(topic, partition, _)| (topic.clone(), *partition));
        let (positions, places): (Vec<_>, Vec<_>) = (set.collect(), none.collect());
        let set = (!positions.is_empty()).then(|| Operation::SetGroupPositions { group: group.clone(), positions });
        set.into_iter().chain((!places.is_empty()).then(|| Operation::ForgetGroupPositions { group, places })).collect()
    }

    /// The answer to what came of an operation, unless more are to follow.
    fn ended(&mut self, now: Instant, result: Result<Outcome, Failure>) -> Option<RestAnswer> {
        self.call = None;
        match result {
            Ok(Outcome::Positions { positions }) => Some(RestAnswer::new(200, shown(positions))),
            // Who stands nowhere has no group.
            Ok(_) | Err(Failure::Definite { error: ErrorCode::GroupIdNotFound, .. }) => {
                self.steps.pop_front();
                self.steps.is_empty().then(|| self.done())
            }
            Err(Failure::Definite {
                error: ErrorCode::UnknownMemberId | ErrorCode::NonEmptyGroup | ErrorCode::GroupSubscribedToTopic,
                ..
            }) => {
                self.next_at = now + MEMBERS_EVERY;
                let why =
                    format!("group connect-{} has members: stop this connector on other workers, too", self.connector);
                let is_late = self.begun.is_some_and(|begun| begun + MEMBERS_MAX <= now);
                is_late.then(|| RestAnswer::error(500, why))
            }
            Err(failure) => {
                let group = format!("group connect-{}", self.connector);
                Some(RestAnswer::error(500, format!("the offsets of {group} cannot be read or changed: {failure}")))
            }
        }
    }

    /// Whether its group is to be told something, from [`Self::next_at`] on.
    fn is_ready(&self) -> bool {
        self.call.is_none() && !self.steps.is_empty()
    }
}

impl Clerk {
    /// `client` is how the Kafka clients of tasks behave.
    pub(super) fn new(client: &client::Config) -> Self {
        let client_id = "connect-worker".to_owned();
        let client = Client::new(client::Config { client_id, delivery_timeout: PATIENCE, ..client.clone() });
        Self { client, alarm: None, errands: Vec::new(), last_call: 0 }
    }

    /// Takes a wish, which is answered later.
    pub(super) fn take(&mut self, now: Instant, id: u64, connector: String, wish: Wish) {
        let (steps, until) = (VecDeque::new(), now + PATIENCE);
        self.errands.push(Errand { id, connector, wish, until, steps, begun: None, next_at: now, call: None });
    }

    /// Does everything that can be done now.
    pub(super) fn drive(&mut self, now: Now, connectors: &Connectors, saver: &mut Saver, out: &mut Vec<WorkerEffect>) {
        self.begin(now.mono, connectors, saver, out);
        while let Some(calls) = self.next_calls(now.mono) {
            self.step(now, client::Input::Calls(calls), out);
        }
        if self.alarm.take_if(|at| *at <= now.mono).is_some() {
            self.step(now, client::Input::Wake, out);
            return self.drive(now, connectors, saver, out);
        }
        for late in self.errands.extract_if(.., |errand| errand.until <= now.mono) {
            let (seconds, trouble) = (PATIENCE.as_millis() / 1_000, self.client.troubles().into_iter().next());
            let trouble = trouble.map_or("its tasks have not ended".to_owned(), |trouble| trouble.to_string());
            let why = format!(
                "this took longer than {seconds} seconds ({trouble}): see to that, and look before you ask again"
            );
            out.push(WorkerEffect::Answer { id: late.id, answer: RestAnswer::error(500, why) });
        }
    }

    /// Begins what had to wait until all tasks of a connector have ended.
    fn begin(&mut self, now: Instant, connectors: &Connectors, saver: &mut Saver, out: &mut Vec<WorkerEffect>) {
        self.errands.retain_mut(|errand| {
            if errand.begun.is_some() {
                return true;
            }
            let target = connectors.get(&errand.connector).map(|connector| connector.target);
            match &errand.wish {
                Wish::Sink => (errand.begun, errand.steps) = (Some(now), errand.operations()),
                _ if target != Some(TargetState::Stopped) => {
                    let answer = not_stopped(&errand.connector);
                    out.push(WorkerEffect::Answer { id: errand.id, answer });
                    return false;
                }
                _ if connectors.has_tasks(&errand.connector) => {}
                Wish::SetSink(_) => (errand.begun, errand.steps) = (Some(now), errand.operations()),
                Wish::SetSource(changes) => {
                    saver.alter(&errand.connector, changes.clone(), (errand.id, errand.done()), out);
                    return false;
                }
            }
            true
        });
    }

    /// What groups are told next, if there is something.
    fn next_calls(&mut self, now: Instant) -> Option<Vec<(CallId, Operation)>> {
        let mut calls = Vec::new();
        for errand in self.errands.iter_mut().filter(|errand| errand.is_ready() && errand.next_at <= now) {
            self.last_call += 1;
            errand.call = Some(CallId(self.last_call));
            calls.extend(errand.steps.front().map(|operation| (CallId(self.last_call), operation.clone())));
        }
        (!calls.is_empty()).then_some(calls)
    }

    /// Steps the client, and answers who waited for what ended by it.
    pub(super) fn step(&mut self, now: Now, input: client::Input, out: &mut Vec<WorkerEffect>) {
        let mut effects = Vec::new();
        self.client.step(now, input, &mut effects);
        for effect in effects {
            match effect {
                client::Effect::WakeAt(at) => self.alarm = Some(at),
                client::Effect::Completed { call, result } => {
                    let Some(nth) = self.errands.iter().position(|errand| errand.call == Some(call)) else { continue };
                    if let Some(answer) = self.errands[nth].ended(now.mono, result) {
                        let id = self.errands.remove(nth).id;
                        out.push(WorkerEffect::Answer { id, answer });
                    }
                }
                net => out.push(WorkerEffect::Net(net)),
            }
        }
    }

    /// When it has to look again.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let again = self.errands.iter().filter(|errand| errand.is_ready()).map(|errand| errand.next_at);
        self.errands.iter().map(|errand| errand.until).chain(again).chain(self.alarm).min()
    }
}

/// Where a sink stands, in the words of Kafka's worker.
fn shown(mut positions: Vec<(String, i32, Offset)>) -> Json {
    positions.sort_unstable();
    let shown = positions.into_iter().map(|(topic, partition, at)| {
        json!({ "partition": { "kafka_topic": topic, "kafka_partition": partition }, "offset": { "kafka_offset": at.0 } })
    });
    json!({ "offsets": shown.collect::<Vec<_>>() })
}
