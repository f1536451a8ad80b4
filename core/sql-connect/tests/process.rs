//! A worker with its tasks and their queries. Messages take one tick.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::Arc;

use bytes::Bytes;
use tidelog_client as client;
use tidelog_connect::shared::SharedResponse;
use tidelog_connect::{
    Settings, Task, TaskEffect, TaskId, TaskInput, TaskSpec, Worker, WorkerConfig, WorkerEffect, WorkerInput,
};
use tidelog_protocol::time::Instant;
use tidelog_sql::ProcessingLog;
use tidelog_sql::catalog::Catalog;
use tidelog_sql::engine::{self, Change, MemoryStore, Store, StoreError};
use tidelog_sql_connect::{Input, LocalStore, LogSettings, QueryConnector, QueryTask, Service};

use crate::support::test_cluster::TestCluster;
use crate::support::wire::Wire;

/// The connections, the timer and the queued inputs of one state machine.
pub(crate) struct Port<I> {
    wire: Wire,
    pub(crate) inbox: Vec<I>,
    wake_at: Option<Instant>,
    wrap: fn(client::Input) -> I,
}

pub(crate) struct Network {
    pub(crate) cluster: TestCluster,
    pub(crate) wires: u64,
    /// The host that refuses new connections.
    pub(crate) refusing: &'static str,
}

impl<I> Port<I> {
    pub(crate) fn new(net: &mut Network, wrap: fn(client::Input) -> I) -> Self {
        net.wires += 1;
        Self { wire: Wire::new(&mut net.cluster, net.wires), inbox: Vec::new(), wake_at: None, wrap }
    }

    pub(crate) fn execute(&mut self, net: &mut Network, effect: client::Effect) {
        if let client::Effect::Connect { conn, host, .. } = &effect
            && host == net.refusing
        {
            return self.inbox.push((self.wrap)(client::Input::Disconnected { conn: *conn }));
        }
        self.inbox.extend(self.wire.execute(&mut net.cluster, effect).map(self.wrap));
    }

    pub(crate) fn take(&mut self, net: &mut Network, wake: I) -> Vec<I> {
        self.inbox.extend(std::iter::from_fn(|| self.wire.next_input(&mut net.cluster)).map(self.wrap));
        self.inbox.extend(self.wake_at.take_if(|at| *at <= net.cluster.now.mono).map(|_| wake));
        take(&mut self.inbox)
    }
}

#[derive(Default)]
pub(crate) struct TestStore {
    pub(crate) entries: MemoryStore,
    pub(crate) is_full: bool,
}

impl Store for TestStore {
    fn get(&mut self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.entries.get(key)
    }

    fn scan(&mut self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>, StoreError> {
        self.entries.scan(from, to, limit)
    }

    fn write(&mut self, changes: &[Change]) -> Result<(), StoreError> {
        self.entries.write(changes)
    }
}

impl LocalStore for TestStore {
    fn clear(&mut self) -> Result<(), StoreError> {
        self.entries.0.clear();
        Ok(())
    }

    fn shortage(&mut self) -> Option<String> {
        self.is_full.then(|| "the disk is full".to_owned())
    }
}

struct Running {
    spec: TaskSpec,
    task: Task,
    port: Port<TaskInput>,
    attempt: Option<(u32, QueryTask, Port<Input>)>,
}

impl Running {
    fn tick(&mut self, net: &mut Network, store: &mut TestStore, catalog: &Arc<Catalog>, out: &mut Vec<WorkerInput>) {
        let now = net.cluster.now;
        if let Some((attempt, query, port)) = &mut self.attempt {
            query.set_catalog(catalog.clone());
            for input in port.take(net, Input::Wake) {
                let output = query.step(now, input, store);
                port.wake_at = output.wake_at;
                output.net.into_iter().for_each(|effect| port.execute(net, effect));
                port.inbox.extend(output.registry.map(|_| Input::Registry(Err("connection refused".to_owned()))));
                if !output.messages.is_empty() {
                    self.port.inbox.push(TaskInput::Connector { attempt: *attempt, said: output.messages });
                }
            }
        }
        let mut effects = Vec::new();
        self.port.take(net, TaskInput::Wake).into_iter().for_each(|input| self.task.step(now, input, &mut effects));
        for effect in effects {
            match effect {
                TaskEffect::WakeAt(at) => self.port.wake_at = Some(at),
                TaskEffect::Net(effect) => self.port.execute(net, effect),
                TaskEffect::Worker(message) => out.push(WorkerInput::Task(self.spec.id.clone(), message)),
                TaskEffect::Launch { attempt } => {
                    let connector: &QueryConnector = self.spec.builtin.downcast_ref().unwrap();
                    let mut query =
                        QueryTask::new(connector, &self.spec.client, true, engine::Settings::default()).unwrap();
                    query.set_processing_log(LogSettings::new(ProcessingLog::default()));
                    self.attempt = Some((attempt, query, Port::new(net, Input::Net)));
                }
                TaskEffect::Connector { message, .. } => {
                    self.attempt.as_mut().unwrap().2.inbox.push(Input::Runtime(message));
                }
                TaskEffect::Registry { .. } => unreachable!("no converter uses a schema registry"),
                TaskEffect::Kill { .. } => self.attempt = None,
            }
        }
    }
}

pub(crate) struct Process {
    worker: Worker,
    pub(crate) port: Port<WorkerInput>,
    tasks: BTreeMap<TaskId, Running>,
    /// By the name of the connector.
    pub(crate) stores: BTreeMap<String, TestStore>,
    pub(crate) response: Option<SharedResponse>,
    pub(crate) log: String,
}

impl Process {
    pub(crate) fn start(net: &mut Network, service: &Service) -> Self {
        // `host01` is another name of the broker that advertises `host1`.
        let lines =
            "bootstrap.servers=host01:9092\ntidelog.restart.pause.max.ms=100\ntask.shutdown.graceful.timeout.ms=500";
        let mut settings = Settings::read(lines).unwrap();
        service.worker_settings().iter().for_each(|(key, value)| settings.set(key, value));
        settings.set("offset.storage.partitions", "1");
        let (mut config, _) = WorkerConfig::read(&settings).unwrap();
        tidelog_sql_connect::register(config.registry_mut()).unwrap();
        let worker = Worker::new(&config, &[], &[], &config.client(1), "worker").unwrap();
        let mut port = Port::new(net, WorkerInput::Net);
        port.inbox.push(WorkerInput::Begin);
        Self { worker, port, tasks: BTreeMap::new(), stores: BTreeMap::new(), response: None, log: String::new() }
    }

    pub(crate) fn tick(&mut self, net: &mut Network, catalog: &Arc<Catalog>) {
        let mut effects = Vec::new();
        for input in self.port.take(net, WorkerInput::Wake) {
            self.worker.step(net.cluster.now, input, &mut effects);
        }
        for effect in effects {
            match effect {
                WorkerEffect::WakeAt(at) => self.port.wake_at = Some(at),
                WorkerEffect::Net(effect) => self.port.execute(net, effect),
                WorkerEffect::Start(spec) => {
                    let task = Task::new((*spec).clone());
                    let port = Port::new(net, TaskInput::Net);
                    self.tasks.insert(spec.id.clone(), Running { spec: *spec, task, port, attempt: None });
                }
                WorkerEffect::Task(id, message) => {
                    self.tasks.get_mut(&id).unwrap().port.inbox.push(TaskInput::Worker(message));
                }
                WorkerEffect::Shared { response, .. } => self.response = Some(response),
                WorkerEffect::Note(text) | WorkerEffect::Warning(text) => self.log += &(text + "\n"),
                other => panic!("unexpected {other:?}"),
            }
        }
        for (id, task) in &mut self.tasks {
            task.tick(net, self.stores.entry(id.connector.clone()).or_default(), catalog, &mut self.port.inbox);
        }
    }
}
