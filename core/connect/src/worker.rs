//! The worker: which connectors there are, how their tasks are, and how far sources were read. It sees no record.

use std::collections::BTreeSet;

use super::api::{WorkerEffect, WorkerInput};
use super::clerk::Clerk;
use super::config::{ConnectorConfig, WorkerConfig};
use super::connectors::{Connectors, TargetState};
use super::offsets::{Offsets, Saver};
use super::rest::{self, Reply};
use super::{FromTask, Reference, Settings, State, TaskId};
use crate::client;
use crate::time::{Instant, Now};

/// See the module.
#[derive(Debug)]
pub struct Worker {
    /// Where it is reached, for people.
    name: String,
    connectors: Connectors,
    saver: Saver,
    clerk: Clerk,
    /// When it asked to be woken.
    alarm: Option<Instant>,
    notes: Vec<String>,
    halted: bool,
}

impl Worker {
    /// A worker with these connectors, each with a name of its own, and what is wanted of them at first. `positions` is its file of positions,
    /// or what is there of it; `client` how the Kafka clients of tasks behave; `name` where it is reached, for people.
    ///
    /// # Errors
    ///
    /// One sentence, with cause and cure.
    pub fn new(
        config: &WorkerConfig,
        connectors: &[(ConnectorConfig, TargetState)],
        positions: &[u8],
        client: &client::Config,
        name: &str,
    ) -> Result<Self, String> {
        let (offsets, anew, notes) = Offsets::read(positions, client.seed)
            .map_err(|why| format!("the file of positions cannot be used: {why}"))?;
        let mut all = Connectors::new(config.clone(), client.clone());
        connectors.iter().for_each(|(connector, target)| all.put(connector.clone(), Some(*target)));
        let saver = Saver::new(offsets, anew);
        let (name, clerk) = (name.to_owned(), Clerk::new(client));
        Ok(Self { name, connectors: all, saver, clerk, alarm: None, notes, halted: false })
    }

    /// Takes one input and appends what is to be done about it, in order.
    pub fn step(&mut self, now: Now, input: WorkerInput, out: &mut Vec<WorkerEffect>) {
        match input {
            WorkerInput::Begin => out.extend(self.notes.drain(..).map(WorkerEffect::Note)),
            WorkerInput::Wake => self.saver.wake(now.mono),
            WorkerInput::Task(task, said) => self.hear(now.mono, task, said, out),
            WorkerInput::Saved(result) => self.saver.saved(now.mono, result, out),
            WorkerInput::Net(input) => self.clerk.step(now, input, out),
            WorkerInput::Ask { id, request, found } => {
                self.connectors.learn(found);
                let mut notes = Vec::new();
                let about = (&request, self.name.as_str(), now.mono);
                match rest::answer(about, &mut self.connectors, self.saver.offsets(), &mut notes) {
                    Reply::Now(answer) => out.push(WorkerEffect::Answer { id, answer }),
                    Reply::Later(connector, wish) => self.clerk.take(now.mono, id, connector, wish),
                }
                out.extend(notes.into_iter().map(WorkerEffect::Note));
            }
            WorkerInput::Stop => self.connectors.end(),
        }
        self.clerk.drive(now, &self.connectors, &mut self.saver, out);
        self.connectors.settle(now.mono, &self.saver, out);
        self.saver.save(out);
        if self.connectors.is_over() && !self.saver.is_busy() && !std::mem::replace(&mut self.halted, true) {
            out.push(WorkerEffect::Halt);
        }
        self.ask_wake(now.mono, out);
    }

    /// Where values stand that a request with this body may need: what is found there goes with it.
    pub fn references(&self, body: &[u8]) -> BTreeSet<Reference> {
        let asked = std::str::from_utf8(body).ok().and_then(|text| Settings::read(text).ok());
        let known = self.connectors.all().values().map(|connector| &connector.config.settings);
        known.chain(&asked).flat_map(|settings| settings.references(self.connectors.providers())).collect()
    }

    fn ask_wake(&mut self, now: Instant, out: &mut Vec<WorkerEffect>) {
        let next = self.saver.deadline().into_iter().chain(self.clerk.deadline()).min();
        if let Some(at) = next
            && self.alarm.is_none_or(|asked| asked != at || asked <= now)
        {
            self.alarm = Some(at);
            out.push(WorkerEffect::WakeAt(at));
        }
    }

    fn hear(&mut self, now: Instant, task: TaskId, said: FromTask, out: &mut Vec<WorkerEffect>) {
        // What stands elsewhere is in no sentence.
        let known = self.connectors.settings(&task);
        let discreet = |text: String| match known {
            Some(known) => known.discreet(text),
            None => "it is gone".to_owned(),
        };
        let said = match said {
            FromTask::Is(State::Restarting { why, pause }) => {
                FromTask::Is(State::Restarting { why: discreet(why), pause })
            }
            FromTask::Is(State::Waiting { why }) => FromTask::Is(State::Waiting { why: discreet(why) }),
            FromTask::Is(State::Failed { why }) => FromTask::Is(State::Failed { why: discreet(why) }),
            FromTask::Note(text) => FromTask::Note(discreet(text)),
            said => said,
        };
        let effect = match said {
            FromTask::Is(state) => {
                let effect = match &state {
                    State::Running => WorkerEffect::Note(format!("{task} runs")),
                    State::Paused => WorkerEffect::Note(format!("{task} is paused")),
                    State::Waiting { why } => {
                        WorkerEffect::Warning(format!("{task} waits, and goes on as soon as it can: {why}"))
                    }
                    State::Restarting { why, pause } => {
                        let pause = pause.as_millis();
                        WorkerEffect::Warning(format!("{task} failed and begins again in {pause} ms: {why}"))
                    }
                    State::Failed { why } => {
                        WorkerEffect::Warning(format!("{task} FAILED, and stays so until it is restarted: {why}"))
                    }
                };
                self.connectors.is(now, &task, state);
                effect
            }
            FromTask::Note(text) => WorkerEffect::Note(format!("{task}: {text}")),
            FromTask::Save { attempt, through, positions } => {
                return self.saver.add(task, attempt, through, positions);
            }
            FromTask::Stopped => return self.connectors.stopped(&task),
        };
        out.push(effect);
    }
}
