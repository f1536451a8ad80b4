//! One process of a SQL server: the service, its worker, the tasks, their queries, and the messages between them.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use tidelog_connect::{FromTask, State, Task, TaskEffect, TaskInput, TaskSpec, Worker, WorkerEffect, WorkerInput};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::{Duration, Instant, Now};
use tidelog_spi::{Class, FromConnector};
use tidelog_sql::catalog::Catalog;
use tidelog_sql::engine;
use tidelog_sql_connect::{Input as QueryInput, QueryConnector, QueryTask};
use tidelog_sql_service::{Effect, Input as ServiceInput};

use super::script::DROPPED_COLUMN;
use super::setup::Setup;
use super::stores::FaultyStore;
use crate::workload::connect::cluster::connections::Owner;
use crate::workload::connect::{MESSAGE_DELAY_MAX, SPIN_STEPS};
use crate::workload::servers::{Action, Event, Service};

/// A smaller key of [`Owner::Task`] is a login of the service.
const FIRST_KEY: u64 = 8;
const CACHE_BYTES_MIN: usize = 1_024;
const SERVICE: Owner = Owner::Task(0);

#[derive(Debug)]
pub(super) enum Message {
    Service(ServiceInput),
    Worker(WorkerInput),
    Task(u64, TaskInput),
    Query(u64, QueryInput),
    /// The process ends after a query has next passed a step to its task, with this delay.
    CrashAfterStep(Duration),
    Crash,
    /// This share of the queries, per thousand, fails between two steps.
    FailQueries(u64),
    DamageStores,
    /// Whether the disk is almost full.
    FullDisk(bool),
}

pub(super) enum Output {
    /// The number of a request, the status and the body.
    Response(u64, u16, String),
    /// The topic of a query's results, and its error topic.
    Query(String, String),
    /// Completes the sentence "The server ...".
    Failed(String),
    Restored,
}

struct HostedTask {
    spec: TaskSpec,
    machine: Task,
    /// The number of the running attempt, and the key of its query.
    attempt: Option<(u32, u64)>,
}

struct HostedQuery {
    task: u64,
    attempt: u32,
    name: String,
    machine: QueryTask,
    /// The last catalog that it has got.
    catalog: Option<Arc<Catalog>>,
}

pub(super) struct Server {
    setup: Arc<Setup>,
    rng: Rng,
    service: tidelog_sql_service::Service,
    worker: Worker,
    /// Tasks and queries have distinct keys, by which they also own their connections.
    tasks: BTreeMap<u64, HostedTask>,
    queries: BTreeMap<u64, HostedQuery>,
    /// By the name of the connector.
    stores: BTreeMap<String, FaultyStore>,
    /// The bodies of the streamed responses so far.
    bodies: BTreeMap<u64, Vec<u8>>,
    alarms: BTreeMap<Owner, Instant>,
    /// The queued messages, by their time and a sequence number.
    messages: BTreeMap<(Instant, u64), Message>,
    /// The source of keys and sequence numbers.
    counter: u64,
    /// The delivery time of the last message between threads, which keeps them in order.
    last_message_at: Instant,
    crash_delay: Option<Duration>,
    /// A second on the process's clock, and the steps in it.
    steps: (u64, u64),
    now: Now,
    actions: Vec<Action<Output>>,
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SQL server with {} tasks", self.tasks.len())
    }
}

impl Service for Server {
    const NAME: &'static str = "SQL server";
    type Settings = Arc<Setup>;
    type Message = Message;
    type Output = Output;

    fn start(setup: &Arc<Setup>, seed: u64) -> Self {
        let mut rng = Rng::stream(seed, &[]);
        let (tasks, queries, stores, bodies) = Default::default();
        Self {
            service: setup.service(rng.next_u64()),
            worker: setup.worker(&format!("sql-{:04x}", rng.below(1 << 16)), rng.next_u64()),
            setup: Arc::clone(setup),
            rng,
            tasks,
            queries,
            stores,
            bodies,
            alarms: BTreeMap::from([(SERVICE, Instant(0))]),
            messages: BTreeMap::from([((Instant(0), 0), Message::Worker(WorkerInput::Begin))]),
            counter: FIRST_KEY,
            last_message_at: Instant(0),
            crash_delay: None,
            steps: (0, 0),
            now: Now::default(),
            actions: Vec::new(),
        }
    }

    fn inherit(&mut self, previous: Self) {
        self.stores = previous.stores;
        for store in self.stores.values_mut() {
            store.is_full = false;
            store.crash(&mut self.rng);
        }
    }

    fn handle(&mut self, now: Now, event: Event<Message>, out: &mut Vec<Action<Output>>) {
        self.now = now;
        match event {
            Event::Wake => {}
            Event::Net(owner, input) => self.deliver(self.message_to(owner, Some(input))),
            Event::Message(message) => self.deliver(message),
        }
        while let Some(first) = self.messages.first_entry().filter(|first| first.key().0 <= now.mono) {
            let message = first.remove();
            self.deliver(message);
        }
        let due: Vec<Owner> = self.alarms.iter().filter(|(_, at)| **at <= now.mono).map(|(owner, _)| *owner).collect();
        for owner in due {
            self.alarms.remove(&owner);
            self.deliver(self.message_to(owner, None));
        }
        let next = self.alarms.values().copied().chain(self.messages.keys().next().map(|(at, _)| *at)).min();
        out.extend(self.actions.drain(..).chain(next.map(Action::WakeAt)));
    }
}

impl Server {
    fn enqueue(&mut self, at: Instant, message: Message) {
        self.counter += 1;
        self.messages.insert((at, self.counter), message);
    }

    /// Passes a message to another thread.
    fn pass(&mut self, message: Message) {
        let delay = Duration(self.rng.between(1, MESSAGE_DELAY_MAX));
        self.last_message_at = self.last_message_at.max(self.now.mono + delay);
        self.enqueue(self.last_message_at, message);
    }

    /// Returns the message that delivers a network input to `owner`, or else wakes it.
    fn message_to(&self, owner: Owner, input: Option<tidelog_client::Input>) -> Message {
        match owner {
            Owner::Worker => Message::Worker(input.map_or(WorkerInput::Wake, WorkerInput::Net)),
            Owner::Task(..FIRST_KEY) => Message::Service(input.map_or(ServiceInput::Wake, ServiceInput::Net)),
            Owner::Task(key) if self.tasks.contains_key(&key) => {
                Message::Task(key, input.map_or(TaskInput::Wake, TaskInput::Net))
            }
            Owner::Task(key) => Message::Query(key, input.map_or(QueryInput::Wake, QueryInput::Net)),
        }
    }

    fn fail(&mut self, problem: String) {
        self.actions.push(Action::Output(Output::Failed(problem)));
    }

    fn deliver(&mut self, message: Message) {
        let second = self.now.mono.0 / 1_000_000;
        self.steps = (second, if self.steps.0 == second { self.steps.1 + 1 } else { 0 });
        if self.steps.1 == SPIN_STEPS {
            self.fail(format!("took {SPIN_STEPS} steps in a second, the last for {message:.200?}"));
            self.actions.push(Action::Exit);
        }
        match message {
            Message::Service(input) => self.step_service(input),
            Message::Worker(input) => self.step_worker(input),
            Message::Task(key, input) => self.step_task(key, input),
            Message::Query(key, input) => self.step_query(key, input),
            Message::CrashAfterStep(delay) => self.crash_delay = Some(delay),
            Message::Crash => self.actions.extend([Action::Log("crashes after a step".to_owned()), Action::Exit]),
            Message::FailQueries(share) => self.fail_queries(share),
            Message::DamageStores => self.stores.values_mut().for_each(|store| store.is_damaged = true),
            Message::FullDisk(is_full) => {
                self.stores.values_mut().for_each(|store| store.is_full = is_full);
                if is_full {
                    let until = self.now.mono + Duration::from_millis(self.rng.between(500, 3_000));
                    self.enqueue(until, Message::FullDisk(false));
                }
            }
        }
    }

    fn step_service(&mut self, input: ServiceInput) {
        let mut effects = Vec::new();
        self.service.step(self.now, input, &mut effects);
        for effect in effects {
            match effect {
                Effect::WakeAt(at) => _ = self.alarms.insert(SERVICE, at),
                Effect::Net(login, effect) => self.actions.push(Action::Net(Owner::Task(login), effect)),
                Effect::Worker(id, request) => self.pass(Message::Worker(WorkerInput::Shared { id, request })),
                Effect::Respond(id, response) => self.respond(id, response.status, response.body.as_bytes()),
                Effect::Chunk(id, buffers) => {
                    self.bodies.entry(id).or_default().extend(buffers.concat());
                    self.pass(Message::Service(ServiceInput::Sent(id)));
                }
                Effect::End(id) => {
                    let body = self.bodies.remove(&id).unwrap_or_default();
                    self.respond(id, 200, &body);
                }
                Effect::Note(line) => self.actions.push(Action::Log(line)),
                Effect::Begin(..) | Effect::Audit(..) => {}
                other => unreachable!("the workload gives a SQL server no reason for {other:?}"),
            }
        }
    }

    fn respond(&mut self, id: u64, status: u16, body: &[u8]) {
        let cluster = self.service.cluster();
        for query in cluster.catalog().queries().values().filter(|query| !query.statement.contains(DROPPED_COLUMN)) {
            let topics =
                query.plan.sink().map(|sink| Output::Query(sink.topic.clone(), cluster.service().error_topic(query)));
            self.actions.extend(topics.map(Action::Output));
        }
        self.actions.push(Action::Output(Output::Response(id, status, String::from_utf8_lossy(body).into_owned())));
    }

    fn step_worker(&mut self, input: WorkerInput) {
        let mut effects = Vec::new();
        self.worker.step(self.now, input, &mut effects);
        for effect in effects {
            match effect {
                WorkerEffect::WakeAt(at) => _ = self.alarms.insert(Owner::Worker, at),
                WorkerEffect::Start(spec) => {
                    self.counter += 1;
                    let machine = Task::new((*spec).clone());
                    self.tasks.insert(self.counter, HostedTask { spec: *spec, machine, attempt: None });
                }
                WorkerEffect::Task(id, message) => {
                    if let Some((&key, _)) = self.tasks.iter().find(|(_, task)| task.spec.id == id) {
                        self.pass(Message::Task(key, TaskInput::Worker(message)));
                    }
                }
                WorkerEffect::Net(effect) => self.actions.push(Action::Net(Owner::Worker, effect)),
                WorkerEffect::Shared { id, response } => {
                    self.pass(Message::Service(ServiceInput::Worker(id, response)))
                }
                WorkerEffect::Note(line) | WorkerEffect::Warning(line) => self.actions.push(Action::Log(line)),
                WorkerEffect::Fail(why) => self.fail(format!("failed: {why}")),
                WorkerEffect::Halt => self.actions.push(Action::Exit),
                other => unreachable!("the workload gives a SQL server's worker no reason for {other:?}"),
            }
        }
    }

    fn step_task(&mut self, key: u64, input: TaskInput) {
        let Some(task) = self.tasks.get_mut(&key) else { return };
        let mut effects = Vec::new();
        task.machine.step(self.now, input, &mut effects);
        for effect in effects {
            let Some(task) = self.tasks.get(&key) else { break };
            match effect {
                TaskEffect::WakeAt(at) => _ = self.alarms.insert(Owner::Task(key), at),
                TaskEffect::Net(effect) => self.actions.push(Action::Net(Owner::Task(key), effect)),
                TaskEffect::Launch { attempt } => self.launch(key, attempt),
                TaskEffect::Connector { attempt, message } => {
                    if let Some((_, query)) = task.attempt.filter(|(running, _)| *running == attempt) {
                        self.pass(Message::Query(query, QueryInput::Runtime(message)));
                    }
                }
                TaskEffect::Registry { .. } => unreachable!("a query's task has no converter"),
                TaskEffect::Kill { .. } => self.end_query(key),
                TaskEffect::Worker(message) => {
                    let id = task.spec.id.clone();
                    if let FromTask::Is(State::Failed { why }) = &message {
                        self.fail(format!("gave up on query {} after a temporary fault: {why}", id.connector));
                    } else if matches!(message, FromTask::Stopped) {
                        self.end_query(key);
                        self.tasks.remove(&key);
                    }
                    self.pass(Message::Worker(WorkerInput::Task(id, message)));
                }
            }
        }
    }

    fn launch(&mut self, key: u64, attempt: u32) {
        self.end_query(key);
        let Some(task) = self.tasks.get_mut(&key) else { return };
        let connector: &QueryConnector = task.spec.builtin.downcast_ref().expect("the worker runs only queries");
        let mut settings = engine::Settings { cache_bytes: self.setup.spec.cache_bytes as usize, ..Default::default() };
        if self.setup.spec.restarts > 0 {
            settings.cache_bytes = (settings.cache_bytes >> self.rng.below(4)).max(CACHE_BYTES_MIN);
        }
        settings.seed = self.rng.next_u64();
        let machine = QueryTask::new(connector, &task.spec.client, false, settings).expect("the worker has read it");
        let name = connector.name().to_owned();
        if self.stores.contains_key(&name) {
            self.actions.push(Action::Output(Output::Restored));
        }
        self.counter += 1;
        task.attempt = Some((attempt, self.counter));
        self.queries.insert(self.counter, HostedQuery { task: key, attempt, name, machine, catalog: None });
    }

    /// Ends attempts as a host does whose thread has failed. The worker keeps the tasks, so they restart at once.
    fn fail_queries(&mut self, share: u64) {
        let failed: BTreeMap<_, _>;
        (failed, self.queries) = std::mem::take(&mut self.queries).into_iter().partition(|_| self.rng.per_mille(share));
        for (_, HostedQuery { task, attempt, name, .. }) in failed {
            self.end_query(task);
            self.stores.entry(name).or_default().crash(&mut self.rng);
            let said = vec![FromConnector::Failed { class: Class::Retriable, why: "its thread has failed".to_owned() }];
            self.pass(Message::Task(task, TaskInput::Connector { attempt, said }));
        }
    }

    /// Ends the query of a task, if it has one.
    fn end_query(&mut self, task: u64) {
        if let Some((_, key)) = self.tasks.get_mut(&task).and_then(|task| task.attempt.take()) {
            self.queries.remove(&key);
            self.actions.push(Action::Close(Owner::Task(key)));
        }
    }

    fn step_query(&mut self, key: u64, input: QueryInput) {
        let Some(query) = self.queries.get_mut(&key) else { return };
        let catalog = self.service.cluster().catalog();
        if query.catalog.as_ref().is_none_or(|known| !Arc::ptr_eq(known, catalog)) {
            query.machine.set_catalog(query.catalog.insert(catalog.clone()).clone());
        }
        let output = query.machine.step(self.now, input, self.stores.entry(query.name.clone()).or_default());
        let HostedQuery { task, attempt, .. } = *query;
        match output.wake_at {
            Some(at) => self.alarms.insert(Owner::Task(key), at),
            None => self.alarms.remove(&Owner::Task(key)),
        };
        self.actions.extend(output.net.into_iter().map(|effect| Action::Net(Owner::Task(key), effect)));
        let has_step = output.messages.iter().any(|message| matches!(message, FromConnector::Batch { .. }));
        if let Some(delay) = self.crash_delay.take_if(|_| has_step) {
            self.enqueue(self.now.mono + delay, Message::Crash);
        }
        if !output.messages.is_empty() {
            self.pass(Message::Task(task, TaskInput::Connector { attempt, said: output.messages }));
        }
    }
}
