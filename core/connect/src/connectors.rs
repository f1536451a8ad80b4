//! The registry of connectors and their tasks. Starts, pauses, resumes and stops tasks until they match the target
//! state.
//!
//! Tasks of a new configuration start only after all tasks of the old one have stopped, because both could read the
//! same data. A task also does not start while its connector's offsets are being saved: it would resume from offsets
//! that are not durable, and would mistake the save's acknowledgement for one of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::Value as Json;

use super::api::WorkerEffect;
use super::builtin::connector::TaskIdentity;
use super::config::{ConnectorConfig, WorkerConfig};
use super::converter_settings;
use super::offsets::{OffsetWriter, Offsets};
use super::worker_options::{CREATION, WorkerOptions};
use super::{ProviderValues, Providers, Settings, State, TaskId, TaskMetrics, TaskSpec, TaskStatus, ToTask};
use crate::client;
use crate::mutants::Mutants;
use crate::time::Instant;

/// The state that a user has requested for a connector.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TargetState {
    /// The tasks are running.
    Started,
    /// The tasks exist but process no records.
    Paused,
    /// The connector has no tasks.
    Stopped,
}

impl TargetState {
    /// Reads `initial_state` (KIP-980) from a connector definition. Only the body format of `POST /connectors` can have
    /// one; the default is [`TargetState::Started`].
    ///
    /// # Errors
    ///
    /// Fails if the state is not `RUNNING`, `PAUSED` or `STOPPED`.
    pub fn initial(text: &str) -> Result<Self, String> {
        let body: BTreeMap<String, Json> = serde_json::from_str(text).unwrap_or_default();
        let state = body.get("initial_state").filter(|state| body.contains_key("config") && !state.is_null());
        match state.map(|state| state.as_str().unwrap_or_default().to_uppercase()).as_deref() {
            None | Some("RUNNING") => Ok(Self::Started),
            Some("PAUSED") => Ok(Self::Paused),
            Some("STOPPED") => Ok(Self::Stopped),
            Some(_) => Err("initial_state is invalid: must be RUNNING, PAUSED or STOPPED".to_owned()),
        }
    }
}

#[derive(Debug)]
pub(super) struct Connector {
    pub(super) config: ConnectorConfig,
    pub(super) target: TargetState,
    /// Changes with each new configuration.
    version: u64,
    pub(super) activity: Activity,
}

/// What the tasks of a connector have done. It outlasts new configurations.
#[derive(Default, Debug)]
pub(super) struct Activity {
    /// The topics that records came from or went to, since the connector was created or they were reset (KIP-558).
    pub(super) topics: BTreeSet<Arc<str>>,
    /// The metrics by task number.
    tasks: BTreeMap<u32, TaskMetrics>,
}

impl Connector {
    /// Returns the number of tasks that the connector should have.
    pub(super) fn tasks(&self) -> u32 {
        if self.target == TargetState::Stopped { 0 } else { self.config.builtin.tasks(self.config.tasks_max) }
    }
}

/// A task that has been started and has not stopped yet.
#[derive(Debug)]
struct LiveTask {
    version: u64,
    state: State,
    /// When the task entered `state`.
    since: Instant,
    /// The last target state that was sent to the task.
    target: TargetState,
    /// The settings that the task was started with, used to redact its messages.
    settings: Settings,
    /// Whether the task must leave its consumer group when it stops. Its successor has a different subscription, but
    /// would inherit the old assignment as the same static member.
    leaves: bool,
    /// Whether the task's connector was deleted. Its activity must not count for a new connector of the same name.
    is_orphan: bool,
}

/// The configured connectors and their live tasks.
#[derive(Debug)]
pub(super) struct Connectors {
    config: WorkerConfig,
    client: client::Config,
    all: BTreeMap<String, Connector>,
    live: BTreeMap<TaskId, LiveTask>,
    versions: u64,
    started: u64,
    shutting_down: bool,
}

impl Connectors {
    pub(super) fn mutants(&self) -> Mutants {
        self.client.mutants
    }

    pub(super) fn config(&self) -> &WorkerConfig {
        &self.config
    }

    pub(super) fn providers(&self) -> &Providers {
        &self.config.providers
    }

    pub(super) fn options(&self) -> &WorkerOptions {
        &self.config.overrides.worker
    }

    /// Replaces the values that the host has looked up for config providers.
    pub(super) fn set_values(&mut self, found: ProviderValues) {
        self.config.providers.set_values(found);
    }

    pub(super) fn new(config: WorkerConfig, client: client::Config) -> Self {
        let (all, live) = (BTreeMap::new(), BTreeMap::new());
        Self { config, client, all, live, versions: 0, started: 0, shutting_down: false }
    }

    pub(super) fn all(&self) -> &BTreeMap<String, Connector> {
        &self.all
    }

    pub(super) fn get(&self, name: &str) -> Option<&Connector> {
        self.all.get(name)
    }

    /// Returns a task's state and when it entered that state, or `None` if the task is not live.
    pub(super) fn state(&self, task: &TaskId) -> Option<(&State, Instant)> {
        self.live.get(task).map(|live_task| (&live_task.state, live_task.since))
    }

    /// Returns the name of a task's state, which is one of [`TaskStatus::STATES`].
    pub(super) fn state_name(&self, task: &TaskId) -> &'static str {
        let [unassigned, running, paused, restarting, failed] = TaskStatus::STATES;
        match self.live.get(task) {
            None => unassigned,
            Some(LiveTask { version: 0, .. }) => restarting,
            Some(LiveTask { state: State::Running, .. }) => running,
            Some(LiveTask { state: State::Paused, .. }) => paused,
            // This is the closest Kafka state for a task that is waiting to retry.
            Some(LiveTask { state: State::Waiting { .. } | State::Restarting { .. }, .. }) => restarting,
            Some(LiveTask { state: State::Failed { .. }, .. }) => failed,
        }
    }

    /// Returns the settings that a task was started with.
    pub(super) fn settings(&self, task: &TaskId) -> Option<&Settings> {
        self.live.get(task).map(|live_task| &live_task.settings)
    }

    /// Creates or reconfigures a connector. Does nothing if the configuration is unchanged.
    pub(super) fn put(&mut self, config: ConnectorConfig, target: Option<TargetState>) {
        let existing = self.all.get(&config.name);
        if existing.is_some_and(|existing| existing.config == config) {
            return;
        }
        let subscription = |config: &ConnectorConfig| (config.topics.clone(), config.pattern.clone());
        if existing.is_some_and(|existing| subscription(&existing.config) != subscription(&config)) {
            let own = self.live.iter_mut().filter(|(task, _)| task.connector == config.name);
            own.for_each(|(_, live_task)| live_task.leaves = true);
        }
        self.versions += 1;
        let target = target.or(existing.map(|existing| existing.target)).unwrap_or(TargetState::Started);
        let activity = self.all.remove(&config.name).map(|existing| existing.activity).unwrap_or_default();
        self.all.insert(config.name.clone(), Connector { config, target, version: self.versions, activity });
    }

    pub(super) fn remove(&mut self, name: &str) {
        self.all.remove(name);
        self.live.iter_mut().filter(|(task, _)| task.connector == name).for_each(|(_, task)| task.is_orphan = true);
    }

    fn activity(&mut self, task: &TaskId) -> Option<&mut Activity> {
        self.live.get(task).filter(|live_task| !live_task.is_orphan)?;
        Some(&mut self.all.get_mut(&task.connector)?.activity)
    }

    /// Adds what a task has reported to the totals of its connector.
    pub(super) fn add_activity(&mut self, task: &TaskId, metrics: TaskMetrics, topics: BTreeSet<Arc<str>>) {
        if let Some(activity) = self.activity(task) {
            activity.tasks.entry(task.nth).or_default().add(metrics);
            activity.topics.extend(topics);
        }
    }

    /// Forgets the topics that a connector has used so far.
    pub(super) fn reset_topics(&mut self, name: &str) {
        self.all.get_mut(name).into_iter().for_each(|connector| connector.activity.topics.clear());
    }

    /// Returns the state and the metrics of every task that should exist.
    pub(super) fn statuses(&self) -> Vec<TaskStatus> {
        let tasks = self.all.values().flat_map(|connector| (0..connector.tasks()).map(move |nth| (connector, nth)));
        let status = |(connector, nth): (&Connector, u32)| {
            let id = TaskId { connector: connector.config.name.clone(), nth };
            let state = self.state_name(&id);
            TaskStatus { id, state, metrics: connector.activity.tasks.get(&nth).copied().unwrap_or_default() }
        };
        tasks.map(status).collect()
    }

    pub(super) fn set_target(&mut self, name: &str, target: TargetState) {
        if let Some(connector) = self.all.get_mut(name) {
            connector.target = target;
        }
    }

    /// Marks task `nth` for a restart, or all tasks if `nth` is `None`. With `only_failed`, other tasks are left alone.
    pub(super) fn restart(&mut self, name: &str, nth: Option<u32>, only_failed: bool) {
        let own =
            self.live.iter_mut().filter(|(task, _)| task.connector == name && nth.is_none_or(|nth| nth == task.nth));
        let own = own.filter(|(_, live_task)| !only_failed || matches!(live_task.state, State::Failed { .. }));
        // No configuration has version 0, so `reconcile` stops these tasks and starts new ones.
        for (task, live_task) in own {
            if let Some(connector) = self.all.get_mut(name).filter(|_| live_task.version != 0) {
                connector.activity.tasks.entry(task.nth).or_default().restarts += 1;
            }
            live_task.version = 0;
        }
    }

    /// Returns whether a task is being restarted.
    pub(super) fn restarts(&self, name: &str, nth: u32) -> bool {
        self.live.iter().any(|(task, live_task)| task.connector == name && task.nth == nth && live_task.version == 0)
    }

    /// Returns whether any task of the connector is still live.
    pub(super) fn has_tasks(&self, name: &str) -> bool {
        self.live.keys().any(|task| task.connector == name)
    }

    /// Starts the shutdown: all tasks are stopped, and no new ones are started.
    pub(super) fn shut_down(&mut self) {
        self.shutting_down = true;
    }

    pub(super) fn is_finished(&self) -> bool {
        self.shutting_down && self.live.is_empty()
    }

    pub(super) fn set_state(&mut self, now: Instant, task: &TaskId, state: State) {
        let Some(live_task) = self.live.get_mut(task) else { return };
        let has_failed = |state: &State| matches!(state, State::Restarting { .. } | State::Failed { .. });
        let (failed, restarted) = (has_failed(&state), has_failed(&live_task.state) && state == State::Running);
        (live_task.state, live_task.since) = (state, now);
        if let Some(activity) = self.activity(task) {
            let metrics = activity.tasks.entry(task.nth).or_default();
            metrics.failures += u64::from(failed);
            metrics.restarts += u64::from(restarted);
        }
    }

    pub(super) fn stopped(&mut self, task: &TaskId) {
        self.live.remove(task);
    }

    /// Emits the effects that move the live tasks towards their target states.
    pub(super) fn reconcile(&mut self, now: Instant, offset_writer: &OffsetWriter, out: &mut Vec<WorkerEffect>) {
        let offsets = offset_writer.offsets();
        for (task, live_task) in &mut self.live {
            let connector =
                self.all.get(&task.connector).filter(|it| it.version == live_task.version && !self.shutting_down);
            let target = connector.map_or(TargetState::Stopped, |connector| connector.target);
            // A stop cannot be revoked, even if the target state has changed since.
            if target != live_task.target && live_task.target != TargetState::Stopped {
                live_task.target = target;
                let message = match target {
                    TargetState::Started => ToTask::Resume,
                    TargetState::Paused => ToTask::Pause,
                    TargetState::Stopped => {
                        let stays =
                            self.shutting_down || self.all.get(&task.connector).is_some_and(|it| task.nth < it.tasks());
                        ToTask::Stop { leaves: live_task.leaves || !stays }
                    }
                };
                out.push(WorkerEffect::Task(task.clone(), message));
            }
        }
        let is_stale = |task: &TaskId, live_task: &LiveTask| {
            live_task.version != 0
                && self.all.get(&task.connector).map(|connector| connector.version) != Some(live_task.version)
        };
        let old = self.live.iter().filter(|(task, live_task)| is_stale(task, live_task));
        let blocked: BTreeSet<&str> = old.map(|(task, _)| task.connector.as_str()).collect();
        let mut to_start = Vec::new();
        let may_start =
            |name: &str| !self.shutting_down && !blocked.contains(name) && !offset_writer.has_unsaved_offsets(name);
        for (name, connector) in self.all.iter().filter(|(name, _)| may_start(name)) {
            let tasks = (0..connector.tasks()).map(|nth| TaskId { connector: name.clone(), nth });
            to_start.extend(tasks.filter(|task| !self.live.contains_key(task)).map(|task| (task, connector)));
        }
        let mut live = Vec::new();
        for (task, connector) in to_start {
            self.started += 1;
            let mut spec = spec(&self.config, &self.client, offsets, &task, &connector.config, self.started);
            spec.builtin = spec.builtin.for_task(TaskIdentity { index: task.nth, count: connector.tasks(), epoch: 0 });
            if task.nth == 0 {
                let warnings = settings_without_effect(&spec, &connector.config.settings).into_iter();
                out.extend(warnings.map(|why| WorkerEffect::Warning(format!("connector {}: {why}", task.connector))));
            }
            out.push(WorkerEffect::Start(Box::new(spec)));
            out.push(WorkerEffect::Task(task.clone(), ToTask::Start(offsets.of(&task.connector))));
            if connector.target == TargetState::Paused {
                out.push(WorkerEffect::Task(task.clone(), ToTask::Pause));
            }
            let (version, target, settings) = (connector.version, connector.target, connector.config.settings.clone());
            let (state, leaves, is_orphan) = (State::Running, false, false);
            live.push((task, LiveTask { version, state, since: now, target, settings, leaves, is_orphan }));
        }
        self.live.extend(live);
    }
}

/// Returns a warning for each setting of a connector that has no effect with the worker's settings.
fn settings_without_effect(spec: &TaskSpec, settings: &Settings) -> Vec<String> {
    let mut warnings = converter_settings::without_effect(settings, [spec.key, spec.value]);
    if !spec.overrides.worker.creates_topics && settings.all().any(|(key, _)| key.starts_with("topic.creation.")) {
        warnings.push(format!("topic.creation.* has no effect, because the worker has {CREATION}=false"));
    }
    warnings.into_iter().map(|warning| settings.redact(warning)).collect()
}

fn spec(
    worker: &WorkerConfig,
    client: &client::Config,
    offsets: &Offsets,
    task: &TaskId,
    config: &ConnectorConfig,
    nth: u64,
) -> TaskSpec {
    let client_id = format!("connector-{task}");
    let overrides = config.overrides.clone().or(&worker.overrides);
    let mut client = client::Config { client_id, seed: client.seed.wrapping_add(nth), ..client.clone() };
    overrides.apply(&mut client);
    // The settings were validated with the connector configuration.
    let format = |part, inherited| converter_settings::format(&config.settings, part, inherited).unwrap_or(inherited);
    let headers = converter_settings::header_format(&config.settings).ok().flatten();
    TaskSpec {
        id: task.clone(),
        builtin: config.builtin.clone(),
        topics: config.topics.clone(),
        pattern: config.pattern.clone(),
        new_topics: config.new_topics.clone(),
        errors: config.errors.clone(),
        member: format!("{}/{task}", offsets.id()),
        key: config.key.unwrap_or_else(|| format("key", worker.key)),
        value: config.value.unwrap_or_else(|| format("value", worker.value)),
        headers: headers.map_or(overrides.worker.headers, |_| config.headers),
        transforms: config.transforms.clone(),
        client,
        overrides,
        flush_every: worker.flush_every,
        grace: worker.grace,
        restart_pause_max: worker.restart_pause_max,
    }
}
