//! One incarnation of a worker process: the worker, its tasks, the messages between them, and their clock.

use std::collections::BTreeMap;

use tidelog_client::{Effect, Input};
use tidelog_config::providers::ProviderValues;
use tidelog_connect::{
    FromTask, RestRequest, RestResponse, State, TaskEffect, TaskId, TaskInput, ToTask, Worker, WorkerEffect,
    WorkerInput,
};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Instant;

use super::connections::{Connections, Owner};
use super::settings::Setup;
use super::task::HostedTask;
use super::traffic::{self, Sent};
use super::trouble::Trouble;
use super::worker_name;
use crate::machine::clock::Clock;
use crate::scenario::SECOND;
use crate::workload::connect::converters::Requests;
use crate::workload::connect::{MESSAGE_DELAY_MAX, SPIN_STEPS};
use crate::workload::history::ConnectEvent;
use crate::workload::program::WorkloadContext;

/// Something that happened in a step and concerns the rest of the workload.
#[derive(Debug)]
pub(super) enum Report {
    Response {
        id: u64,
        response: RestResponse,
        is_stale: bool,
    },
    /// A request that leaves the process in the next step.
    Sending(Sent),
    /// A task of this connector was created, or has stopped.
    TaskChanged(String),
    /// The worker did something that no fault excuses.
    Failed(String),
    Halted,
}

#[derive(Debug)]
enum Message {
    Worker(WorkerInput),
    Task(u64, TaskInput),
}

#[derive(Debug)]
pub(super) struct Process {
    index: usize,
    name: String,
    setup: Setup,
    rng: Rng,
    pub(super) clock: Clock,
    pub(super) connections: Connections,
    /// The process takes no step before this time.
    pub(super) paused_until: u64,
    worker: Worker,
    alarm: Option<Instant>,
    tasks: BTreeMap<u64, HostedTask>,
    registry: Requests<u64>,
    /// When to look next for the results of those requests.
    registry_poll: Option<u64>,
    /// The queued inputs, by their time and a sequence number.
    messages: BTreeMap<(u64, u64), Message>,
    /// The source of task keys and sequence numbers.
    counter: u64,
    /// The delivery time of the last message between threads, which keeps them in order.
    last_message_at: u64,
    /// The last second in which the process ran, and the number of steps in it.
    busy: (u64, u64),
    pub(super) trouble: Trouble,
    pub(super) reports: Vec<Report>,
}

impl Process {
    pub(super) fn start(index: usize, incarnation: u64, setup: &Setup, mut rng: Rng, now: u64) -> Self {
        let (name, (config, client)) = (worker_name(index), setup.worker(index, rng.next_u64()));
        let worker = Worker::new(&config, &[], &[], &client, &name).expect("a distributed worker has no offsets file");
        Self {
            index,
            name,
            setup: setup.clone(),
            clock: Clock::draw(now, 0, &mut rng),
            rng,
            connections: Connections::new(index, incarnation),
            paused_until: 0,
            worker,
            alarm: None,
            tasks: BTreeMap::new(),
            registry: Requests::default(),
            registry_poll: None,
            messages: BTreeMap::from([((now, 0), Message::Worker(WorkerInput::Begin))]),
            counter: 0,
            last_message_at: 0,
            busy: (0, 0),
            trouble: Trouble::default(),
            reports: Vec::new(),
        }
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

    pub(super) fn submit(&mut self, now: u64, id: u64, request: RestRequest) {
        self.pass(now, Message::Worker(WorkerInput::Ask { id, request, found: ProviderValues::new() }));
    }

    /// Starts a graceful shutdown.
    pub(super) fn stop(&mut self, now: u64) {
        self.pass(now, Message::Worker(WorkerInput::Stop));
    }

    /// Describes the tasks whose connectors are running.
    pub(super) fn running_tasks(&self) -> impl Iterator<Item = String> {
        self.tasks.values().filter_map(HostedTask::running)
    }

    /// Returns the running and paused tasks that have a lease, each with its state and the time of that.
    pub(super) fn task_states(&self, now: u64) -> impl Iterator<Item = (&TaskId, &'static str, u64)> {
        let leased = self.tasks.values().filter(move |task| task.lease > Some(self.clock.read(now).mono));
        leased.filter_map(|task| task.state.map(|(state, at)| (&task.id, state, at)))
    }

    /// Returns the time of the next step.
    pub(super) fn next_step(&self) -> Option<u64> {
        let alarm = self.tasks.values().filter_map(|task| task.alarm).chain(self.alarm).min();
        let connectors = self.tasks.values().filter_map(HostedTask::next_step);
        let others =
            [self.messages.keys().next().map(|(at, _)| *at), self.connections.next_flush(), self.registry_poll];
        let next = connectors.chain(others.into_iter().flatten()).chain(alarm.map(|at| self.clock.when(at))).min()?;
        Some(next.max(self.paused_until))
    }

    /// Takes one step that is due. Returns whether there was one.
    pub(super) fn step(&mut self, cx: &mut WorkloadContext<'_>) -> bool {
        if cx.now < self.paused_until {
            return false;
        }
        for (owner, input) in self.connections.flush(cx.now, &mut cx.net_effects) {
            self.receive(cx.now, owner, input);
        }
        for (key, input) in self.registry.poll(cx) {
            self.enqueue(cx.now, Message::Task(key, input));
        }
        self.registry_poll = self.registry.next_poll(cx.now);
        match self.next_message(cx.now) {
            Some(Message::Worker(input)) => self.step_worker(input, cx),
            Some(Message::Task(key, input)) => self.step_task(key, input, cx),
            None => {
                let is_due = |task: &HostedTask| task.next_step().is_some_and(|at| at <= cx.now);
                let Some((&key, task)) = self.tasks.iter_mut().find(|(_, task)| is_due(task)) else { return false };
                if let Some(input) = task.step_connector(self.paused_until, &self.setup, &mut self.rng, cx) {
                    self.pass(cx.now, Message::Task(key, input));
                }
            }
        }
        let second = cx.now / SECOND;
        self.busy = (second, if self.busy.0 == second { self.busy.1 + 1 } else { 0 });
        if self.busy.1 == SPIN_STEPS {
            self.reports.push(Report::Failed(format!("took {SPIN_STEPS} steps in one second")));
        }
        true
    }

    fn receive(&mut self, now: u64, owner: Owner, input: Input) {
        let message = match owner {
            Owner::Worker => {
                self.trouble.on_input(&input, now);
                Message::Worker(WorkerInput::Net(input))
            }
            Owner::Task(key) => Message::Task(key, TaskInput::Net(input)),
        };
        self.enqueue(now, message);
    }

    /// Returns the first queued input that is due, or else a timer that is due.
    fn next_message(&mut self, now: u64) -> Option<Message> {
        if let Some(first) = self.messages.first_entry().filter(|first| first.key().0 <= now) {
            return Some(first.remove());
        }
        let mono = self.clock.read(now).mono;
        if self.alarm.take_if(|at| *at <= mono).is_some() {
            return Some(Message::Worker(WorkerInput::Wake));
        }
        let mut tasks = self.tasks.iter_mut();
        tasks.find_map(|(key, task)| task.alarm.take_if(|at| *at <= mono).map(|_| Message::Task(*key, TaskInput::Wake)))
    }

    fn log(&self, is_warning: bool, line: &str, cx: &mut WorkloadContext<'_>) {
        cx.recorder.connect_event(ConnectEvent::new(is_warning, format!("{}: {line}", self.name)).on(self.index));
    }

    fn step_worker(&mut self, input: WorkerInput, cx: &mut WorkloadContext<'_>) {
        let mut effects = Vec::new();
        self.worker.step(self.clock.read(cx.now), input, &mut effects);
        self.worker.take_reached(&mut cx.shared.reached);
        for effect in effects {
            match effect {
                WorkerEffect::WakeAt(at) => self.alarm = Some(at),
                WorkerEffect::Start(spec) => {
                    assert!(self.tasks.values().all(|task| task.id != spec.id), "task {} is started twice", spec.id);
                    self.reports.push(Report::TaskChanged(spec.id.connector.clone()));
                    self.counter += 1;
                    let task = HostedTask::new(*spec, self.index);
                    task.log("is started", cx);
                    self.tasks.insert(self.counter, task);
                }
                WorkerEffect::Task(id, message) => {
                    if let Some((&key, task)) = self.tasks.iter_mut().find(|(_, task)| task.id == id) {
                        match message {
                            ToTask::Lease { until, .. } => task.lease = task.lease.and(Some(until)),
                            ToTask::Stop { .. } => task.lease = None,
                            _ => {}
                        }
                        self.pass(cx.now, Message::Task(key, TaskInput::Worker(message)));
                    }
                }
                WorkerEffect::Net(effect) => self.transmit(Owner::Worker, effect, cx),
                WorkerEffect::Answer { id, answer } => {
                    self.reports.push(Report::Response { id, response: answer, is_stale: false });
                }
                WorkerEffect::StaleAnswer { id, answer } => {
                    self.reports.push(Report::Response { id, response: answer, is_stale: true });
                }
                WorkerEffect::Note(note) => self.log(false, &note, cx),
                WorkerEffect::Warning(warning) => self.log(true, &warning, cx),
                WorkerEffect::Fail(why) => self.reports.push(Report::Failed(format!("failed: {why}"))),
                WorkerEffect::Halt => self.reports.push(Report::Halted),
                other => unreachable!("the workload gives a distributed worker no reason for {other:?}"),
            }
        }
    }

    fn step_task(&mut self, key: u64, input: TaskInput, cx: &mut WorkloadContext<'_>) {
        let Some(task) = self.tasks.get_mut(&key) else { return };
        let mut effects = Vec::new();
        task.machine.step(self.clock.read(cx.now), input, &mut effects);
        task.machine.take_reached(&mut cx.shared.reached);
        for effect in effects {
            let Some(task) = self.tasks.get_mut(&key) else { return };
            match effect {
                TaskEffect::WakeAt(at) => task.alarm = Some(at),
                TaskEffect::Launch { attempt } => task.launch(attempt, &self.setup, cx),
                TaskEffect::Connector { attempt, message } => task.deliver(attempt, message, &mut self.rng, cx),
                TaskEffect::Registry { attempt, id, request, .. } => {
                    self.registry.send(key, (attempt, id), request, cx)
                }
                TaskEffect::Kill { attempt } => task.kill(attempt),
                TaskEffect::Net(effect) => self.transmit(Owner::Task(key), effect, cx),
                TaskEffect::Worker(message) => self.send_to_worker(key, message, cx),
            }
        }
    }

    fn send_to_worker(&mut self, key: u64, message: FromTask, cx: &mut WorkloadContext<'_>) {
        let id = self.tasks[&key].id.clone();
        if let (FromTask::Is(state), Some(task)) = (&message, self.tasks.get_mut(&key)) {
            let names = [(State::Running, "RUNNING"), (State::Paused, "PAUSED")];
            task.state = names.into_iter().find(|(known, _)| known == state).map(|(_, name)| (name, cx.now));
        }
        match &message {
            FromTask::Stopped => {
                assert!(!self.connections.has_open(Owner::Task(key)), "task {id} has stopped with open connections");
                self.tasks[&key].log("has stopped", cx);
                self.tasks.remove(&key);
                self.reports.push(Report::TaskChanged(id.connector.clone()));
            }
            FromTask::Is(State::Failed { why }) => {
                self.reports.push(Report::Failed(format!("gave up on task {id} after a temporary fault: {why}")));
            }
            _ => {}
        }
        self.pass(cx.now, Message::Worker(WorkerInput::Task(id, message)));
    }

    fn transmit(&mut self, owner: Owner, effect: Effect, cx: &mut WorkloadContext<'_>) {
        let task = if let Owner::Task(key) = owner { self.tasks.get(&key) } else { None };
        let sent = if let Effect::Transmit { bytes, .. } = &effect {
            self.reports.extend(traffic::early_commit(bytes, cx).map(Report::Failed));
            traffic::observe(self.index, task, bytes, cx)
        } else {
            None
        };
        if owner == Owner::Worker {
            self.trouble.on_effect(&effect, sent, cx.now);
        }
        if let Some(sent) = sent {
            if let (Sent::Rows { read_at }, Owner::Task(key)) = (sent, owner) {
                self.tasks[&key].acted(read_at, "read a row that it then produced", cx);
            }
            self.reports.push(Report::Sending(sent));
        }
        self.connections.send(owner, effect);
    }
}
