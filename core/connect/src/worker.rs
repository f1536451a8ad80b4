//! The worker state machine. It manages connectors and tasks, serves the REST API and stores source offsets.

use std::collections::BTreeSet;

use super::api::{WorkerEffect, WorkerInput};
use super::config::{ConnectorConfig, WorkerConfig};
use super::connectors::{Connectors, TargetState};
use super::offset_admin::OffsetAdmin;
use super::offsets::{OffsetWriter, Offsets};
use super::rest::{self, Reply};
use super::{ExternalCheck, FromTask, ProviderValues, Reference, RestRequest, Settings, State, TaskId, TaskStatus};
use crate::client;
use crate::time::{Instant, Now};

/// A standalone Connect worker. The host drives it with [`Worker::step`].
#[derive(Debug)]
pub struct Worker {
    /// The `worker_id` in status responses.
    name: String,
    connectors: Connectors,
    offset_writer: OffsetWriter,
    offset_admin: OffsetAdmin,
    /// The last requested wake-up time.
    alarm: Option<Instant>,
    notes: Vec<String>,
    halted: bool,
}

impl Worker {
    /// Creates a worker.
    ///
    /// - `connectors` are the initial connectors with their target states. Their names must be unique.
    /// - `offsets_file` is the contents of the offsets file, which may be empty or torn.
    /// - `client` is the base configuration of the tasks' Kafka clients.
    /// - `name` is the `worker_id` in status responses, usually the address of the REST API.
    ///
    /// # Errors
    ///
    /// Fails if the offsets file has an unknown format or version.
    pub fn new(
        config: &WorkerConfig,
        connectors: &[(ConnectorConfig, TargetState)],
        offsets_file: &[u8],
        client: &client::Config,
        name: &str,
    ) -> Result<Self, String> {
        let (offsets, rewrite, notes) =
            Offsets::read(offsets_file, client.seed).map_err(|why| format!("cannot use the offsets file: {why}"))?;
        let mut all = Connectors::new(config.clone(), client.clone());
        connectors.iter().for_each(|(connector, target)| all.put(connector.clone(), Some(*target)));
        let offset_writer = OffsetWriter::new(offsets, rewrite);
        let (name, offset_admin) = (name.to_owned(), OffsetAdmin::new(client));
        Ok(Self { name, connectors: all, offset_writer, offset_admin, alarm: None, notes, halted: false })
    }

    /// Handles one input and appends the resulting effects to `out`, in order.
    pub fn step(&mut self, now: Now, input: WorkerInput, out: &mut Vec<WorkerEffect>) {
        match input {
            WorkerInput::Begin => {
                out.extend(self.notes.drain(..).map(WorkerEffect::Note));
                out.extend(self.connectors.options().warnings.iter().cloned().map(WorkerEffect::Warning));
            }
            WorkerInput::Wake => self.offset_writer.wake(now.mono),
            WorkerInput::Task(task, message) => self.on_task_message(now.mono, task, message, out),
            WorkerInput::Saved(result) => self.offset_writer.saved(now.mono, result, out),
            WorkerInput::Net(input) => self.offset_admin.step(now, input, out),
            WorkerInput::Ask { id, request, found } => {
                self.connectors.set_values(found);
                let mut notes = Vec::new();
                let context = (&request, self.name.as_str(), now.mono);
                match rest::handle(context, &mut self.connectors, self.offset_writer.offsets(), &mut notes) {
                    Reply::Now(response) => out.push(WorkerEffect::Answer { id, answer: response }),
                    Reply::Later(connector, kind) => self.offset_admin.submit(now.mono, id, connector, kind),
                    Reply::ServerInfo => self.offset_admin.cluster_id.submit(now.mono, id),
                }
                out.extend(notes.into_iter().map(WorkerEffect::Warning));
            }
            WorkerInput::Stop => self.connectors.shut_down(),
        }
        self.offset_admin.drive(now, &self.connectors, &mut self.offset_writer, out);
        self.connectors.reconcile(now.mono, &self.offset_writer, out);
        self.offset_writer.save(out);
        if self.connectors.is_finished() && !self.offset_writer.is_busy() && !std::mem::replace(&mut self.halted, true)
        {
            out.push(WorkerEffect::Halt);
        }
        self.schedule_wake(now.mono, out);
    }

    /// Returns the config provider references that a request with this body may need. The host must look them up and
    /// pass the values in [`WorkerInput::Ask`].
    pub fn references(&self, body: &[u8]) -> BTreeSet<Reference> {
        let submitted = std::str::from_utf8(body).ok().and_then(|text| Settings::read(text).ok());
        let existing = self.connectors.all().values().map(|connector| &connector.config.settings);
        existing.chain(&submitted).flat_map(|settings| settings.references(self.connectors.providers())).collect()
    }

    /// Returns what a connector's own code must check before the host submits this request. `found` is the same as in
    /// [`WorkerInput::Ask`].
    pub fn external_check(&self, request: &RestRequest, found: &ProviderValues) -> Option<ExternalCheck> {
        let stored = |name: &str| self.connectors.get(name).map(|connector| connector.config.settings.clone());
        rest::checks::required((request, found), self.connectors.config(), stored)
    }

    /// Returns the state and the metrics of every task, ordered by id.
    pub fn task_statuses(&self) -> Vec<TaskStatus> {
        self.connectors.statuses()
    }

    fn schedule_wake(&mut self, now: Instant, out: &mut Vec<WorkerEffect>) {
        let next = self.offset_writer.deadline().into_iter().chain(self.offset_admin.deadline()).min();
        if let Some(at) = next
            && self.alarm.is_none_or(|scheduled| scheduled != at || scheduled <= now)
        {
            self.alarm = Some(at);
            out.push(WorkerEffect::WakeAt(at));
        }
    }

    fn on_task_message(&mut self, now: Instant, task: TaskId, message: FromTask, out: &mut Vec<WorkerEffect>) {
        // Values from config providers must not appear in logs or status responses.
        let existing = self.connectors.settings(&task);
        let redact = |text: String| match existing {
            Some(existing) => existing.redact(text),
            None => "the task no longer exists".to_owned(),
        };
        let message = match message {
            FromTask::Is(State::Restarting { why, pause }) => {
                FromTask::Is(State::Restarting { why: redact(why), pause })
            }
            FromTask::Is(State::Waiting { why }) => FromTask::Is(State::Waiting { why: redact(why) }),
            FromTask::Is(State::Failed { why }) => FromTask::Is(State::Failed { why: redact(why) }),
            FromTask::Note(text) => FromTask::Note(redact(text)),
            FromTask::Warning(text) => FromTask::Warning(redact(text)),
            message => message,
        };
        let effect = match message {
            FromTask::Is(state) => {
                let effect = match &state {
                    State::Running => WorkerEffect::Note(format!("task {task} is running")),
                    State::Paused => WorkerEffect::Note(format!("task {task} is paused")),
                    State::Waiting { why } => {
                        WorkerEffect::Warning(format!("task {task} is stalled and will continue when possible: {why}"))
                    }
                    State::Restarting { why, pause } => {
                        let pause = pause.as_millis();
                        WorkerEffect::Warning(format!("task {task} failed and will restart in {pause} ms: {why}"))
                    }
                    State::Failed { why } => {
                        WorkerEffect::Warning(format!("task {task} is FAILED and must be restarted manually: {why}"))
                    }
                };
                self.connectors.set_state(now, &task, state);
                effect
            }
            FromTask::Note(text) => WorkerEffect::Note(format!("task {task}: {text}")),
            FromTask::Warning(text) => WorkerEffect::Warning(format!("task {task}: {text}")),
            FromTask::Activity { metrics, topics } => return self.connectors.add_activity(&task, metrics, topics),
            FromTask::Save { attempt, through, positions } => {
                return self.offset_writer.add(task, attempt, through, positions);
            }
            FromTask::Stopped => return self.connectors.stopped(&task),
        };
        out.push(effect);
    }
}
