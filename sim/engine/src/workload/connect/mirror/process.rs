//! One incarnation of a mirror's worker: the worker, its tasks, their connectors, and the messages between them.

use std::collections::BTreeMap;
use std::fmt;

use tidelog_client::Input;
use tidelog_config::providers::ProviderValues;
use tidelog_connect::{
    FromTask, RestRequest, State, Task, TaskEffect, TaskInput, TaskSpec, Worker, WorkerEffect, WorkerInput,
};
use tidelog_mirror::{Input as ConnectorInput, MirrorTask};
use tidelog_protocol::rng::Rng;

use super::settings::{CONNECTORS, Setup};
use crate::scenario::SECOND;
use crate::workload::connect::cluster::connections::{Connections, Owner};
use crate::workload::connect::{MESSAGE_DELAY_MAX, SAVE_DELAY_MAX, SPIN_STEPS};
use crate::workload::history::ConnectEvent;
use crate::workload::program::WorkloadContext;

/// The delay before a connector's config is submitted again, in microseconds.
const SUBMIT_BACKOFF: u64 = SECOND / 2;

/// Why a process cannot go on.
#[derive(Debug)]
pub(super) enum Exit {
    Halted,
    /// Completes the sentence "The worker ...".
    Failed(String),
}

#[derive(Debug)]
enum Message {
    Worker(WorkerInput),
    Task(u64, TaskInput),
    Connector(u64, ConnectorInput),
    /// Submits the connector with this index to a distributed worker.
    Submit(u64),
    /// A write to the offsets file becomes durable.
    Save {
        bytes: Vec<u8>,
        anew: bool,
    },
}

#[derive(Debug)]
struct HostedTask {
    spec: TaskSpec,
    machine: Task,
    /// The number of the running attempt, and the key of its connector.
    attempt: Option<(u32, u64)>,
}

struct HostedConnector {
    task: u64,
    attempt: u32,
    machine: MirrorTask,
}

impl fmt::Debug for HostedConnector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "attempt {} of task {}", self.attempt, self.task)
    }
}

#[derive(Debug)]
pub(super) struct Process {
    name: String,
    rng: Rng,
    pub(super) connections: Connections,
    pub(super) offsets_file: Vec<u8>,
    worker: Worker,
    /// Tasks and connectors have distinct keys, by which they also own their connections.
    tasks: BTreeMap<u64, HostedTask>,
    connectors: BTreeMap<u64, HostedConnector>,
    /// When each state machine wants to be woken.
    alarms: BTreeMap<Owner, u64>,
    /// The queued messages, by their time and a sequence number.
    messages: BTreeMap<(u64, u64), Message>,
    /// The source of keys and sequence numbers.
    counter: u64,
    /// The delivery time of the last message between threads, which keeps them in order.
    last_message_at: u64,
}

impl Process {
    pub(super) fn start(index: usize, incarnation: u64, offsets_file: Vec<u8>, setup: &Setup, mut rng: Rng) -> Self {
        let name = format!("mirror-{}", index + 1);
        let mut process = Self {
            worker: setup.worker(&name, &offsets_file, &mut rng),
            name,
            rng,
            connections: Connections::new(index, incarnation),
            offsets_file,
            tasks: BTreeMap::new(),
            connectors: BTreeMap::new(),
            alarms: BTreeMap::new(),
            messages: BTreeMap::new(),
            counter: 0,
            last_message_at: 0,
        };
        process.enqueue(0, Message::Worker(WorkerInput::Begin));
        if setup.spec.workers > 0 {
            (0..CONNECTORS.len() as u64).for_each(|nth| process.enqueue(0, Message::Submit(nth)));
        }
        process
    }

    fn enqueue(&mut self, at: u64, message: Message) {
        self.counter += 1;
        self.messages.insert((at, self.counter), message);
    }

    /// Passes a message to another thread.
    fn pass(&mut self, now: u64, message: Message) {
        self.last_message_at = self.last_message_at.max(now + self.rng.between(1, MESSAGE_DELAY_MAX));
        self.enqueue(self.last_message_at, message);
    }

    /// Starts a graceful shutdown.
    pub(super) fn stop(&mut self, now: u64) {
        self.pass(now, Message::Worker(WorkerInput::Stop));
    }

    pub(super) fn log(&self, is_failure: bool, line: &str, cx: &mut WorkloadContext<'_>) {
        cx.recorder.connect_event(ConnectEvent::new(is_failure, format!("{}: {line}", self.name)));
    }

    pub(super) fn next_step(&self) -> Option<u64> {
        let message = self.messages.keys().next().map(|(at, _)| *at);
        self.alarms.values().copied().chain(message).chain(self.connections.next_flush()).min()
    }

    /// Returns the message that delivers a network input to `owner`, or else wakes it.
    fn message_to(&self, owner: Owner, input: Option<Input>) -> Message {
        match owner {
            Owner::Worker => Message::Worker(input.map_or(WorkerInput::Wake, WorkerInput::Net)),
            Owner::Task(key) if self.tasks.contains_key(&key) => {
                Message::Task(key, input.map_or(TaskInput::Wake, TaskInput::Net))
            }
            Owner::Task(key) => Message::Connector(key, input.map_or(ConnectorInput::Wake, ConnectorInput::Net)),
        }
    }

    /// Takes all steps that are due.
    pub(super) fn run_due(&mut self, setup: &Setup, cx: &mut WorkloadContext<'_>) -> Result<(), Exit> {
        for _ in 0..SPIN_STEPS {
            for (owner, input) in self.connections.flush(cx.now, &mut cx.net_effects) {
                self.enqueue(cx.now, self.message_to(owner, Some(input)));
            }
            let message = match self.messages.first_entry().filter(|first| first.key().0 <= cx.now) {
                Some(first) => first.remove(),
                None => {
                    let Some((&owner, _)) = self.alarms.iter().find(|(_, at)| **at <= cx.now) else { return Ok(()) };
                    self.alarms.remove(&owner);
                    self.message_to(owner, None)
                }
            };
            match message {
                Message::Worker(input) => self.step_worker(input, cx)?,
                Message::Task(key, input) => self.step_task(key, input, cx)?,
                Message::Connector(key, input) => self.step_connector(key, input, cx),
                Message::Submit(nth) => self.submit(nth, setup, cx)?,
                Message::Save { bytes, anew } => {
                    if anew {
                        self.offsets_file.clear();
                    }
                    self.offsets_file.extend(bytes);
                    self.pass(cx.now, Message::Worker(WorkerInput::Saved(Ok(()))));
                }
            }
        }
        Err(Exit::Failed(format!("took {SPIN_STEPS} steps at once")))
    }

    fn submit(&mut self, nth: u64, setup: &Setup, cx: &mut WorkloadContext<'_>) -> Result<(), Exit> {
        let name = CONNECTORS[nth as usize];
        let request = RestRequest {
            method: "PUT".to_owned(),
            path: format!("/connectors/{name}/config"),
            query: String::new(),
            body: serde_json::json!(setup.connector(name, &mut self.rng)).to_string().into(),
        };
        self.step_worker(WorkerInput::Ask { id: nth, request, found: ProviderValues::new() }, cx)
    }

    fn step_worker(&mut self, input: WorkerInput, cx: &mut WorkloadContext<'_>) -> Result<(), Exit> {
        let mut effects = Vec::new();
        self.worker.step(cx.clocks, input, &mut effects);
        for effect in effects {
            match effect {
                WorkerEffect::WakeAt(at) => _ = self.alarms.insert(Owner::Worker, cx.when(at)),
                WorkerEffect::Start(spec) => {
                    self.counter += 1;
                    let machine = Task::new((*spec).clone());
                    self.tasks.insert(self.counter, HostedTask { spec: *spec, machine, attempt: None });
                }
                WorkerEffect::Task(id, message) => {
                    if let Some((&key, _)) = self.tasks.iter().find(|(_, task)| task.spec.id == id) {
                        self.pass(cx.now, Message::Task(key, TaskInput::Worker(message)));
                    }
                }
                WorkerEffect::Save { bytes, anew } => {
                    let at = cx.now + self.rng.between(1, SAVE_DELAY_MAX);
                    self.enqueue(at, Message::Save { bytes, anew });
                }
                WorkerEffect::Net(effect) => self.connections.send(Owner::Worker, effect),
                WorkerEffect::Answer { id, answer } | WorkerEffect::StaleAnswer { id, answer } => match answer.code {
                    200 | 201 => {}
                    400 => return Err(Exit::Failed(format!("rejected a valid config: {:?}", answer.body))),
                    _ => self.enqueue(cx.now + SUBMIT_BACKOFF, Message::Submit(id)),
                },
                WorkerEffect::Note(note) => self.log(false, &note, cx),
                WorkerEffect::Warning(warning) => self.log(true, &warning, cx),
                WorkerEffect::Fail(why) => return Err(Exit::Failed(format!("failed: {why}"))),
                WorkerEffect::Halt => return Err(Exit::Halted),
                other => unreachable!("the workload gives a mirror's worker no reason for {other:?}"),
            }
        }
        Ok(())
    }

    fn step_task(&mut self, key: u64, input: TaskInput, cx: &mut WorkloadContext<'_>) -> Result<(), Exit> {
        let Some(task) = self.tasks.get_mut(&key) else { return Ok(()) };
        let mut effects = Vec::new();
        task.machine.step(cx.clocks, input, &mut effects);
        for effect in effects {
            let Some(task) = self.tasks.get_mut(&key) else { break };
            let id = task.spec.id.clone();
            match effect {
                TaskEffect::WakeAt(at) => _ = self.alarms.insert(Owner::Task(key), cx.when(at)),
                TaskEffect::Net(effect) => self.connections.send(Owner::Task(key), effect),
                TaskEffect::Launch { attempt } => self.launch(key, attempt),
                TaskEffect::Connector { attempt, message } => {
                    if let Some((_, connector)) = task.attempt.filter(|(running, _)| *running == attempt) {
                        self.pass(cx.now, Message::Connector(connector, ConnectorInput::Runtime(message)));
                    }
                }
                TaskEffect::Registry { .. } => unreachable!("no converter uses a schema registry"),
                TaskEffect::Kill { .. } => self.end_connector(key),
                TaskEffect::Worker(FromTask::Is(State::Failed { why })) => {
                    return Err(Exit::Failed(format!("gave up on task {id} after a temporary fault: {why}")));
                }
                TaskEffect::Worker(message) => {
                    if matches!(message, FromTask::Stopped) {
                        self.end_connector(key);
                        self.tasks.remove(&key);
                    }
                    self.pass(cx.now, Message::Worker(WorkerInput::Task(id, message)));
                }
            }
        }
        Ok(())
    }

    fn launch(&mut self, key: u64, attempt: u32) {
        self.end_connector(key);
        let Some(task) = self.tasks.get_mut(&key) else { return };
        let connector = task.spec.builtin.downcast_ref().expect("the worker runs only mirror connectors");
        let machine = MirrorTask::new(connector, &task.spec.client).expect("the worker has validated the config");
        self.counter += 1;
        task.attempt = Some((attempt, self.counter));
        self.connectors.insert(self.counter, HostedConnector { task: key, attempt, machine });
    }

    /// Ends the connector of a task, if it has one.
    fn end_connector(&mut self, task: u64) {
        if let Some((_, key)) = self.tasks.get_mut(&task).and_then(|task| task.attempt.take()) {
            self.connectors.remove(&key);
            self.connections.close(Owner::Task(key));
        }
    }

    fn step_connector(&mut self, key: u64, input: ConnectorInput, cx: &mut WorkloadContext<'_>) {
        let Some(connector) = self.connectors.get_mut(&key) else { return };
        let output = connector.machine.step(cx.clocks, input);
        let task = connector.task;
        let attempt = connector.attempt;
        match output.wake_at {
            Some(at) => self.alarms.insert(Owner::Task(key), cx.when(at)),
            None => self.alarms.remove(&Owner::Task(key)),
        };
        output.net.into_iter().for_each(|effect| self.connections.send(Owner::Task(key), effect));
        if !output.messages.is_empty() {
            self.pass(cx.now, Message::Task(task, TaskInput::Connector { attempt, said: output.messages }));
        }
    }
}
