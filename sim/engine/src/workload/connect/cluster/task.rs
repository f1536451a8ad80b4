//! Hosts one task and its connector, and reports what they do to the checkers.

use tidelog_connect::builtin::{Builtin, Connector, Next};
use tidelog_connect::{Task, TaskId, TaskInput, TaskSpec};
use tidelog_properties::Subject;
use tidelog_properties::connect::{Attempt, Config, TaskInstance};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Instant;
use tidelog_spi::contract::{Class, FromConnector, ToConnector};

use super::connectors::{Model, NoIo, Role, parse_offset};
use super::settings::Setup;
use super::{READER, ROWS_TOPIC, worker_name};
use crate::workload::connect::{MESSAGE_DELAY_MAX, converters};
use crate::workload::history::ConnectEvent;
use crate::workload::program::WorkloadContext;

/// The error of a connector that cannot reach its system.
pub(super) const UNAVAILABLE: &str = "the external system is unavailable";

/// A running connector.
#[derive(Debug)]
struct Instance {
    attempt: u32,
    identity: Attempt,
    /// `None` once it has closed or failed.
    connector: Option<Connector>,
    inbox: Vec<ToConnector>,
    /// When the first message in `inbox` was sent.
    inbox_since: u64,
    next_step: Option<u64>,
    /// A slow connector takes no step before this time.
    busy_until: u64,
}

#[derive(Debug)]
pub(super) struct HostedTask {
    pub(super) id: TaskId,
    pub(super) machine: Task,
    pub(super) alarm: Option<Instant>,
    /// The state that the task has last reported in Kafka's words, unless it is waiting, and when it did so.
    pub(super) state: Option<(&'static str, u64)>,
    /// The end of its lease. A task that must stop has none.
    pub(super) lease: Option<Instant>,
    worker: usize,
    name: TaskInstance,
    builtin: Builtin,
    model: Model,
    instance: Option<Instance>,
    latest: Option<Attempt>,
}

/// Describes a task with its config, for [`Recovery`](tidelog_properties::connect::Recovery).
pub(super) fn describe(connector: &str, index: u64, config: Config) -> String {
    format!("task {connector}-{index} with the config {config:?}")
}

/// Returns whether a result of [`describe`] is about a task of this connector.
pub(super) fn is_of(description: &str, connector: &str) -> bool {
    description.starts_with(&format!("task {connector}-"))
}

impl HostedTask {
    pub(super) fn new(spec: TaskSpec, worker: usize) -> Self {
        let (id, builtin) = (spec.id.clone(), spec.builtin.clone());
        let model = builtin.downcast_ref::<Model>().expect("the workload uses only its own connectors").clone();
        let name = TaskInstance::new(&id.connector, id.nth, &worker_name(worker));
        Self {
            id,
            worker,
            name,
            machine: Task::new(spec),
            alarm: None,
            state: None,
            lease: Some(Instant(0)),
            builtin,
            model,
            instance: None,
            latest: None,
        }
    }

    /// Describes the task if its connector is running.
    pub(super) fn running(&self) -> Option<String> {
        self.instance.as_ref()?.connector.as_ref()?;
        Some(describe(&self.id.connector, self.id.nth.into(), self.model.config))
    }

    /// Adds an event to the timeline. `action` completes the sentence "The task ...".
    pub(super) fn log(&self, action: &str, cx: &mut WorkloadContext<'_>) {
        let text = format!(
            "task {} on {} (assignment epoch {}) {action}",
            self.id,
            worker_name(self.worker),
            self.model.task.epoch
        );
        cx.recorder.connect_event(
            ConnectEvent::new(false, text).on(self.worker).about(Subject::Connector(self.id.connector.clone())),
        );
    }

    /// Identifies the latest attempt.
    pub(super) fn attempt(&self) -> Option<Attempt> {
        self.latest
    }

    /// Reports an action that only the owner of the task and of its source partitions may take.
    pub(super) fn acted(&self, at: u64, action: &str, cx: &mut WorkloadContext<'_>) {
        let partitions = self.model.partitions().map(|partition| format!("source partition {partition}"));
        for resource in [format!("task {}", self.id)].into_iter().chain(partitions) {
            cx.recorder.workers().owners.acted(&self.name, &resource, self.model.task.epoch, at, action);
        }
    }

    pub(super) fn launch(&mut self, attempt: u32, setup: &Setup, cx: &mut WorkloadContext<'_>) {
        setup.systems.lock().attempt += u64::from(setup.spec.exactly_once.is_some());
        let identity = Attempt::new(self.model.task.epoch, setup.systems.lock().attempt);
        self.latest = Some(identity);
        let (connector, inbox) = (Some(self.builtin.start()), Vec::new());
        self.instance =
            Some(Instance { attempt, identity, connector, inbox, inbox_since: 0, next_step: None, busy_until: 0 });
        self.acted(cx.now, "opened its connector", cx);
    }

    pub(super) fn kill(&mut self, attempt: u32) {
        self.instance.take_if(|instance| instance.attempt == attempt);
    }

    /// Queues a message for the connector.
    pub(super) fn deliver(&mut self, attempt: u32, message: ToConnector, rng: &mut Rng, cx: &mut WorkloadContext<'_>) {
        let Some(instance) = self.instance.as_mut().filter(|instance| instance.attempt == attempt) else { return };
        let mut opened = Vec::new();
        if let ToConnector::Open { offsets, .. } = &message {
            let offsets: Vec<_> = offsets.iter().map(|(partition, offset)| parse_offset(partition, offset)).collect();
            for partition in self.model.partitions() {
                let read = offsets.iter().find(|(of, _)| *of == partition).map(|(_, offset)| *offset);
                cx.recorder.workers().offsets.opened(&self.name, partition, instance.identity, cx.now, read);
                opened.push(format!("partition {partition} at position {}", read.map_or(0, |it| it.position())));
            }
        }
        let now = cx.recorder.stamp();
        cx.recorder.cluster_trail.on_task_message(now, &message);
        if instance.inbox.is_empty() {
            instance.inbox_since = cx.now;
        }
        instance.inbox.push(message);
        let at = cx.now + rng.between(1, MESSAGE_DELAY_MAX);
        instance.next_step = Some(instance.next_step.map_or(at, |next| next.min(at)));
        if !opened.is_empty() {
            self.log(&format!("opens source {}", opened.join(", ")), cx);
        }
    }

    /// Returns when the connector takes its next step.
    pub(super) fn next_step(&self) -> Option<u64> {
        let instance = self.instance.as_ref().filter(|instance| instance.connector.is_some())?;
        Some(instance.next_step?.max(instance.busy_until))
    }

    /// Runs a step of the connector, and returns its messages. `resumed_at` is the end of the process's last pause.
    pub(super) fn step_connector(
        &mut self,
        resumed_at: u64,
        setup: &Setup,
        rng: &mut Rng,
        cx: &mut WorkloadContext<'_>,
    ) -> Option<TaskInput> {
        let instance = self.instance.as_mut()?;
        let (attempt, has_faults) = (instance.attempt, cx.now < setup.faults_end);
        if has_faults && rng.per_mille(setup.spec.slow_steps) {
            instance.busy_until = (cx.now + rng.between(1, 2 * setup.spec.grace)).min(setup.faults_end);
            return None;
        }
        let is_refused = self.model.role != Role::Idle && setup.systems.lock().refused_attempts.is_some();
        if is_refused || (has_faults && rng.per_mille(setup.spec.failed_steps)) {
            setup.systems.lock().refused_attempts.iter_mut().for_each(|refused| *refused += 1);
            instance.connector = None;
            let why = UNAVAILABLE.to_owned();
            return Some(TaskInput::Connector {
                attempt,
                said: vec![FromConnector::Failed { class: Class::Retriable, why }],
            });
        }
        setup.systems.lock().now = cx.now;
        let (written, mut said) = (setup.systems.lock().output.len(), Vec::new());
        let next = instance.connector.as_mut()?.step(&mut NoIo, std::mem::take(&mut instance.inbox), &mut said);
        instance.next_step = match next {
            Next::Work => Some(cx.now + 1),
            Next::Look(pause) => Some(cx.now + pause.as_micros()),
            Next::Listen | Next::End => None,
        };
        instance.connector.take_if(|_| next == Next::End);
        for (place, offset) in std::mem::take(&mut setup.systems.lock().positions) {
            if *place.topic == *ROWS_TOPIC {
                cx.recorder.cluster_trail.flushed.insert((place.partition, offset));
            } else {
                cx.shared.reader(READER).receive(&place.topic, place.partition, offset, cx.now);
            }
        }
        if setup.systems.lock().output.len() > written {
            cx.shared.transactions.connect_topics.extend((!setup.shared_topics.is_empty()).then_some(ROWS_TOPIC));
            // No lease can stop a write that a pause has interrupted.
            let at = if instance.inbox_since < resumed_at { instance.inbox_since } else { cx.now };
            self.acted(at, "wrote to the sink", cx);
        }
        let now = cx.recorder.stamp();
        cx.recorder.cluster_trail.on_connector_messages(now, &said);
        if setup.converter.is_some() {
            converters::vary_schemas(&mut said);
        }
        (!said.is_empty()).then_some(TaskInput::Connector { attempt, said })
    }
}
