//! What is to run, and what runs: tasks are started, paused, resumed and stopped until the second is the first.
//!
//! Promises that no task of a new configuration begins before all of the old one have ended: they may have read the same. Nor does one begin
//! while positions of its connector are being saved: it would go on from what is not durable, and take the word that they are for one of its own records.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;

use super::api::WorkerEffect;
use super::config::{ConnectorConfig, WorkerConfig};
use super::offsets::{Offsets, Saver};
use super::{Providers, Settings, State, TaskId, TaskSpec, ToTask, Values};
use crate::client;
use crate::mutants::Mutants;
use crate::time::Instant;

/// What somebody wants of a connector: its target state, as Kafka Connect says.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TargetState {
    /// Its tasks run.
    Started,
    /// Its tasks are there, and do nothing.
    Paused,
    /// It has no tasks.
    Stopped,
}

impl TargetState {
    /// The `initial_state` (KIP-980) in the text of a connector, which only what is POSTed to create one can have.
    ///
    /// # Errors
    ///
    /// One sentence, with cause and cure.
    pub fn initial(text: &str) -> Result<Self, String> {
        let body: BTreeMap<String, Json> = serde_json::from_str(text).unwrap_or_default();
        let state = body.get("initial_state").filter(|state| body.contains_key("config") && !state.is_null());
        match state.map(|state| state.as_str().unwrap_or_default().to_uppercase()).as_deref() {
            None | Some("RUNNING") => Ok(Self::Started),
            Some("PAUSED") => Ok(Self::Paused),
            Some("STOPPED") => Ok(Self::Stopped),
            Some(_) => Err("initial_state is none of RUNNING, PAUSED and STOPPED: set one of them".to_owned()),
        }
    }
}

/// A connector.
#[derive(Debug)]
pub(super) struct Connector {
    pub(super) config: ConnectorConfig,
    pub(super) target: TargetState,
    /// Another with each configuration.
    version: u64,
}

impl Connector {
    /// How many tasks it has.
    pub(super) fn tasks(&self) -> u32 {
        if self.target == TargetState::Stopped { 0 } else { self.config.builtin.tasks(self.config.tasks_max) }
    }
}

/// A task from its start to its end.
#[derive(Debug)]
struct Life {
    version: u64,
    state: State,
    /// When it came to be so.
    since: Instant,
    /// What it was told to be.
    target: TargetState,
    /// What it was configured with: that is what it may talk about.
    settings: Settings,
    /// Who follows it reads other topics: under its name he would have the partitions that it had.
    leaves: bool,
}

/// See the module.
#[derive(Debug)]
pub(super) struct Connectors {
    config: WorkerConfig,
    client: client::Config,
    all: BTreeMap<String, Connector>,
    lives: BTreeMap<TaskId, Life>,
    versions: u64,
    started: u64,
    ends: bool,
}

impl Connectors {
    pub(super) fn mutants(&self) -> Mutants {
        self.client.mutants
    }

    pub(super) fn providers(&self) -> &Providers {
        &self.config.providers
    }

    /// Takes what stands elsewhere now.
    pub(super) fn learn(&mut self, found: Values) {
        self.config.providers.learn(found);
    }

    pub(super) fn new(config: WorkerConfig, client: client::Config) -> Self {
        let (all, lives) = (BTreeMap::new(), BTreeMap::new());
        Self { config, client, all, lives, versions: 0, started: 0, ends: false }
    }

    pub(super) fn all(&self) -> &BTreeMap<String, Connector> {
        &self.all
    }

    pub(super) fn get(&self, name: &str) -> Option<&Connector> {
        self.all.get(name)
    }

    /// How a task is, and since when; nothing if it does not run.
    pub(super) fn state(&self, task: &TaskId) -> Option<(&State, Instant)> {
        self.lives.get(task).map(|life| (&life.state, life.since))
    }

    /// What a task was configured with.
    pub(super) fn settings(&self, task: &TaskId) -> Option<&Settings> {
        self.lives.get(task).map(|life| &life.settings)
    }

    /// Makes a connector, or gives it another configuration. An equal one changes nothing.
    pub(super) fn put(&mut self, config: ConnectorConfig, target: Option<TargetState>) {
        let known = self.all.get(&config.name);
        if known.is_some_and(|known| known.config == config) {
            return;
        }
        let reads = |config: &ConnectorConfig| (config.topics.clone(), config.pattern.clone());
        if known.is_some_and(|known| reads(&known.config) != reads(&config)) {
            let own = self.lives.iter_mut().filter(|(task, _)| task.connector == config.name);
            own.for_each(|(_, life)| life.leaves = true);
        }
        self.versions += 1;
        let target = target.or(known.map(|known| known.target)).unwrap_or(TargetState::Started);
        self.all.insert(config.name.clone(), Connector { config, target, version: self.versions });
    }

    pub(super) fn remove(&mut self, name: &str) {
        self.all.remove(name);
    }

    pub(super) fn aim(&mut self, name: &str, target: TargetState) {
        if let Some(connector) = self.all.get_mut(name) {
            connector.target = target;
        }
    }

    /// Has tasks end that begin again then: this one, or all, or all that failed.
    pub(super) fn restart(&mut self, name: &str, nth: Option<u32>, only_failed: bool) {
        let own =
            self.lives.iter_mut().filter(|(task, _)| task.connector == name && nth.is_none_or(|nth| nth == task.nth));
        let own = own.filter(|(_, life)| !only_failed || matches!(life.state, State::Failed { .. }));
        // No configuration is of this version.
        own.for_each(|(_, life)| life.version = 0);
    }

    /// Whether a task ends to begin again.
    pub(super) fn restarts(&self, name: &str, nth: u32) -> bool {
        self.lives.iter().any(|(task, life)| task.connector == name && task.nth == nth && life.version == 0)
    }

    /// Whether a task of a connector has not ended yet.
    pub(super) fn has_tasks(&self, name: &str) -> bool {
        self.lives.keys().any(|task| task.connector == name)
    }

    /// From now on all only end.
    pub(super) fn end(&mut self) {
        self.ends = true;
    }

    pub(super) fn is_over(&self) -> bool {
        self.ends && self.lives.is_empty()
    }

    pub(super) fn is(&mut self, now: Instant, task: &TaskId, state: State) {
        if let Some(life) = self.lives.get_mut(task) {
            (life.state, life.since) = (state, now);
        }
    }

    pub(super) fn stopped(&mut self, task: &TaskId) {
        self.lives.remove(task);
    }

    /// Brings what runs nearer to what is to run.
    pub(super) fn settle(&mut self, now: Instant, saver: &Saver, out: &mut Vec<WorkerEffect>) {
        let offsets = saver.offsets();
        for (task, life) in &mut self.lives {
            let connector = self.all.get(&task.connector).filter(|it| it.version == life.version && !self.ends);
            let target = connector.map_or(TargetState::Stopped, |connector| connector.target);
            // Who was told to stop does, whatever is wanted now.
            if target != life.target && life.target != TargetState::Stopped {
                life.target = target;
                let told = match target {
                    TargetState::Started => ToTask::Resume,
                    TargetState::Paused => ToTask::Pause,
                    TargetState::Stopped => {
                        let stays = self.ends || self.all.get(&task.connector).is_some_and(|it| task.nth < it.tasks());
                        ToTask::Stop { leaves: life.leaves || !stays }
                    }
                };
                out.push(WorkerEffect::Task(task.clone(), told));
            }
        }
        let is_old = |task: &TaskId, life: &Life| {
            life.version != 0 && self.all.get(&task.connector).map(|connector| connector.version) != Some(life.version)
        };
        let old = self.lives.iter().filter(|(task, life)| is_old(task, life));
        let waits: BTreeSet<&str> = old.map(|(task, _)| task.connector.as_str()).collect();
        let mut begin = Vec::new();
        let may_begin = |name: &str| !self.ends && !waits.contains(name) && !saver.owes(name);
        for (name, connector) in self.all.iter().filter(|(name, _)| may_begin(name)) {
            let tasks = (0..connector.tasks()).map(|nth| TaskId { connector: name.clone(), nth });
            begin.extend(tasks.filter(|task| !self.lives.contains_key(task)).map(|task| (task, connector)));
        }
        let mut lives = Vec::new();
        for (task, connector) in begin {
            self.started += 1;
            let spec = spec(&self.config, &self.client, offsets, &task, &connector.config, self.started);
            out.push(WorkerEffect::Start(Box::new(spec)));
            out.push(WorkerEffect::Task(task.clone(), ToTask::Start(offsets.of(&task.connector))));
            if connector.target == TargetState::Paused {
                out.push(WorkerEffect::Task(task.clone(), ToTask::Pause));
            }
            let (version, target, settings) = (connector.version, connector.target, connector.config.settings.clone());
            lives.push((task, Life { version, state: State::Running, since: now, target, settings, leaves: false }));
        }
        self.lives.extend(lives);
    }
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
    TaskSpec {
        id: task.clone(),
        builtin: config.builtin.clone(),
        topics: config.topics.clone(),
        pattern: config.pattern.clone(),
        new_topics: config.new_topics.clone(),
        errors: config.errors.clone(),
        member: format!("{}/{task}", offsets.id()),
        key: config.key.unwrap_or(worker.key),
        value: config.value.unwrap_or(worker.value),
        headers: config.headers,
        transforms: config.transforms.clone(),
        client,
        overrides,
        flush_every: worker.flush_every,
        grace: worker.grace,
        restart_pause_max: worker.restart_pause_max,
    }
}
