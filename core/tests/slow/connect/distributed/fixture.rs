//! Hosts workers and their tasks on a [`TestCluster`], in virtual time.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use serde_json::{Value as Json, json};
use tidelog_client::{Assignment, IsolationLevel, OffsetSpec, Operation, Outcome, Record};
use tidelog_config::providers::ProviderValues;
use tidelog_connect::builtin::connector::{Connector, ConnectorTask};
use tidelog_connect::builtin::{Builtin, ConnectorClass};
use tidelog_connect::{
    FromTask, RestRequest, RestResponse, Settings, Task, TaskEffect, TaskId, TaskInput, Worker, WorkerConfig,
    WorkerEffect, WorkerInput,
};
use tidelog_protocol::time::{Duration, Instant};
use tidelog_schemas::client::Response;
use tidelog_spi::connector::Descriptor;
use tidelog_spi::contract::{FromConnector, SourceRecord, ToConnector};
use tidelog_spi::{Datum, Text, Value};

use crate::support::hosted::HostedClient;
use crate::support::test_cluster::TestCluster;
use crate::support::wire::Wire;

const TICK: Duration = Duration::from_millis(20);
const SETTINGS: &str = "bootstrap.servers=host1:9092\ngroup.id=g\nconfig.storage.topic=configs\n\
    offset.storage.topic=offsets\noffset.storage.partitions=1\nstatus.storage.topic=statuses\n\
    status.storage.partitions=1\nkey.converter=StringConverter\nvalue.converter=StringConverter\n\
    config.providers=env\nconfig.providers.env.class=EnvVarConfigProvider";
const SOURCE: Descriptor = Descriptor::source("example.Source", &[]);

/// A source with every capability. The fixture plays the part of its tasks.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Source {
    /// Set unless the config has `replays=false`.
    can_replay: bool,
}

impl ConnectorClass for Source {
    fn descriptor(&self) -> &'static Descriptor {
        &SOURCE
    }

    fn version(&self) -> &str {
        "1.0.0"
    }

    fn configure(&self, settings: &Settings) -> Result<Builtin, String> {
        Ok(Builtin::new(Self { can_replay: settings.get("replays") != Some("false") }))
    }
}

impl Connector for Source {
    fn descriptor(&self) -> &'static Descriptor {
        &SOURCE
    }

    fn tasks(&self, max: u32) -> u32 {
        max
    }

    fn start(&self) -> Box<dyn ConnectorTask> {
        unreachable!("the fixture starts no connectors")
    }

    fn can_replay(&self) -> bool {
        self.can_replay
    }

    fn defines_transactions(&self) -> bool {
        true
    }

    fn wants_record_metadata(&self) -> bool {
        true
    }
}

pub(super) struct HostedTask {
    task: Task,
    wire: Wire,
    wake_at: Option<Instant>,
    /// The attempt whose connector is running.
    attempt: Option<u32>,
    sent: u64,
    pub(super) builtin: Builtin,
    /// What that connector has received.
    pub(super) received: Vec<ToConnector>,
}

pub(super) struct Process {
    worker: Worker,
    wire: Wire,
    wake_at: Option<Instant>,
    inbox: VecDeque<WorkerInput>,
    pub(super) tasks: BTreeMap<TaskId, HostedTask>,
    /// The effects that are meant for people.
    pub(super) log: Vec<WorkerEffect>,
    /// A paused process handles nothing. One that is cut off runs, but gets no responses.
    pub(super) is_paused: bool,
    pub(super) is_cut_off: bool,
}

pub(super) struct Workers {
    pub(super) cluster: TestCluster,
    pub(super) processes: Vec<Process>,
    /// Each start of a connector, with the index of its process.
    pub(super) launches: Vec<(String, usize)>,
    /// The value of every environment variable.
    pub(super) secret: Result<String, String>,
    pub(super) is_registry_away: bool,
    /// The file of the standalone workers, which have an empty `group.id`.
    pub(super) offsets_file: Vec<u8>,
    responses: BTreeMap<u64, (RestResponse, bool)>,
    last_id: u64,
}

pub(super) fn source(tasks: u32) -> Json {
    json!({ "connector.class": "example.Source", "tasks.max": tasks })
}

/// Returns `config` with more settings.
pub(super) fn with(mut config: Json, more: Json) -> Json {
    config.as_object_mut().expect("an object").extend(more.as_object().expect("an object").clone());
    config
}

pub(super) fn task_id(name: &str) -> TaskId {
    let (connector, nth) = name.rsplit_once('-').expect("a task");
    TaskId { connector: connector.to_owned(), nth: nth.parse().expect("a number") }
}

pub(super) fn worker_config(more: &str) -> Result<WorkerConfig, String> {
    WorkerConfig::read(&Settings::read(&format!("{SETTINGS}\n{more}"))?).map(|(config, _)| config)
}

impl Workers {
    /// Starts a broker without workers.
    pub(super) fn new() -> Self {
        let mut cluster = TestCluster::empty(1);
        (cluster.settings.groups.offsets_partitions, cluster.settings.transactions.log_partitions) = (1, 1);
        cluster.strict = false;
        cluster.start_all();
        let (processes, launches, responses) = Default::default();
        Self {
            cluster,
            processes,
            launches,
            secret: Ok("first".to_owned()),
            is_registry_away: false,
            offsets_file: Vec::new(),
            responses,
            last_id: 0,
        }
    }

    /// Starts `count` workers with these settings, and waits until they have formed a group.
    pub(super) fn of(count: usize, settings: &str) -> Self {
        let mut workers = Self::new();
        (0..count).for_each(|_| _ = workers.start(settings));
        workers.pass(3);
        workers
    }

    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// Starts a worker, and returns its index. Its id is `w` and that index, unless the settings have `test.name`. It has
    /// the test source unless they have `test.bare`.
    pub(super) fn start(&mut self, settings: &str) -> usize {
        let (mut config, id, nth) = (worker_config(settings).expect("valid"), self.next_id(), self.processes.len());
        if !settings.contains("test.bare") {
            config.registry_mut().register(Source { can_replay: true }).expect("a new class");
        }
        let name = Settings::read(&format!("test.name=w{nth}\n{settings}")).expect("valid");
        let worker =
            Worker::new(&config, &[], &self.offsets_file, &config.client(id), name.get("test.name").expect("set"));
        self.processes.push(Process {
            worker: worker.expect("valid"),
            wire: Wire::new(&mut self.cluster, id),
            wake_at: None,
            inbox: [WorkerInput::Begin].into(),
            tasks: BTreeMap::new(),
            log: Vec::new(),
            is_paused: false,
            is_cut_off: false,
        });
        nth
    }

    pub(super) fn stop(&mut self, nth: usize) {
        self.processes[nth].inbox.push_back(WorkerInput::Stop);
    }

    pub(super) fn pass(&mut self, seconds: u64) {
        let end = self.cluster.now.mono + Duration::from_secs(seconds);
        while self.cluster.now.mono < end {
            self.tick();
        }
    }

    pub(super) fn tick(&mut self) {
        while (0..self.processes.len()).filter(|nth| self.run(*nth)).count() > 0 {}
        self.cluster.pass(TICK);
    }

    /// Delivers one input to a worker and to each of its tasks. Returns whether there was any.
    fn run(&mut self, nth: usize) -> bool {
        let (Self { cluster, processes, .. }, mut inputs) = (&mut *self, Vec::new());
        let (process, now) = (&mut processes[nth], cluster.now.mono);
        if process.is_paused {
            return false;
        }
        let is_connected = !process.is_cut_off;
        let mut receive = |wire: &mut Wire| is_connected.then(|| wire.next_input(cluster)).flatten();
        for (id, task) in &mut process.tasks {
            let wake = task.wake_at.take_if(|at| *at <= now).map(|_| TaskInput::Wake);
            inputs
                .extend(wake.or_else(|| receive(&mut task.wire).map(TaskInput::Net)).map(|input| (id.clone(), input)));
        }
        let input = process.inbox.pop_front().or_else(|| receive(&mut process.wire).map(WorkerInput::Net));
        let input = input.or_else(|| process.wake_at.take_if(|at| *at <= now).map(|_| WorkerInput::Wake));
        let has_input = input.is_some() || !inputs.is_empty();
        inputs.into_iter().for_each(|(id, input)| self.step_task(nth, &id, input));
        input.into_iter().for_each(|input| self.step_worker(nth, input));
        has_input
    }

    fn step_worker(&mut self, nth: usize, input: WorkerInput) {
        let mut effects = Vec::new();
        self.processes[nth].worker.step(self.cluster.now, input, &mut effects);
        for effect in effects {
            let (id, process) = (self.next_id(), &mut self.processes[nth]);
            match effect {
                WorkerEffect::WakeAt(at) => {
                    assert!(self.cluster.now.mono < at, "the worker left work undone");
                    process.wake_at = Some(at);
                }
                WorkerEffect::Net(effect) => {
                    process.inbox.extend(process.wire.execute(&mut self.cluster, effect).map(WorkerInput::Net))
                }
                WorkerEffect::Start(spec) => {
                    let (name, builtin, wire) =
                        (spec.id.clone(), spec.builtin.clone(), Wire::new(&mut self.cluster, id));
                    let (task, received) = (Task::new(*spec), Vec::new());
                    process.tasks.insert(
                        name,
                        HostedTask { task, wire, wake_at: None, attempt: None, sent: 0, builtin, received },
                    );
                }
                WorkerEffect::Task(task, message) => self.step_task(nth, &task, TaskInput::Worker(message)),
                WorkerEffect::Answer { id, answer } => assert!(self.responses.insert(id, (answer, false)).is_none()),
                WorkerEffect::StaleAnswer { id, answer } => {
                    assert!(self.responses.insert(id, (answer, true)).is_none())
                }
                WorkerEffect::Save { bytes, anew } => {
                    if anew {
                        self.offsets_file.clear();
                    }
                    self.offsets_file.extend(bytes);
                    process.inbox.push_back(WorkerInput::Saved(Ok(())));
                }
                WorkerEffect::LookUp(references) => {
                    let values = references.into_iter().map(|reference| (reference, self.secret.clone()));
                    process.inbox.push_back(WorkerInput::LookedUp(values.collect()));
                }
                effect => {
                    process.is_paused |= effect == WorkerEffect::Halt;
                    process.log.push(effect);
                }
            }
        }
    }

    fn step_task(&mut self, nth: usize, id: &TaskId, input: TaskInput) {
        let (process, mut inputs) = (&mut self.processes[nth], VecDeque::from([input]));
        while let Some((input, hosted)) = inputs.pop_front().zip(process.tasks.get_mut(id)) {
            let mut effects = Vec::new();
            hosted.task.step(self.cluster.now, input, &mut effects);
            let is_last = effects.contains(&TaskEffect::Worker(FromTask::Stopped));
            for effect in effects {
                match effect {
                    TaskEffect::WakeAt(at) => hosted.wake_at = Some(at),
                    TaskEffect::Worker(message) => process.inbox.push_back(WorkerInput::Task(id.clone(), message)),
                    TaskEffect::Net(effect) => {
                        inputs.extend(hosted.wire.execute(&mut self.cluster, effect).map(TaskInput::Net))
                    }
                    TaskEffect::Launch { attempt } => {
                        (hosted.attempt, hosted.sent, hosted.received) = (Some(attempt), 0, Vec::new());
                        self.launches.push((id.to_string(), nth));
                    }
                    TaskEffect::Registry { attempt, id, .. } => {
                        let response = Response { status: 200, body: br#"{"id":1,"schema":"\"string\""}"#.into() };
                        let result = if self.is_registry_away { Err("refused".to_owned()) } else { Ok(response) };
                        inputs.push_back(TaskInput::Registry { attempt, id, result });
                    }
                    TaskEffect::Kill { .. } => hosted.attempt = None,
                    TaskEffect::Connector { attempt, message } => {
                        inputs.extend(reply(&message).map(|reply| TaskInput::Connector { attempt, said: vec![reply] }));
                        hosted.received.push(message);
                    }
                }
            }
            if is_last {
                process.tasks.remove(id);
            }
        }
    }

    /// Sends a request, and returns its id. `line` is a method and a path.
    pub(super) fn submit(&mut self, nth: usize, line: &str, body: &Json) -> u64 {
        let (method, target) = line.split_once(' ').expect("a method and a path");
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let body = if body.is_null() { Bytes::new() } else { body.to_string().into() };
        let (id, process) = (self.next_id(), &mut self.processes[nth]);
        let request = RestRequest { method: method.to_owned(), path: path.to_owned(), query: query.to_owned(), body };
        let found: ProviderValues =
            process.worker.references(&request).into_iter().map(|it| (it, self.secret.clone())).collect();
        process.inbox.push_back(WorkerInput::Ask { id, request, found });
        id
    }

    /// Waits for a response. Returns its status, its body and whether it is stale.
    pub(super) fn response(&mut self, id: u64) -> (u16, Json, bool) {
        let deadline = self.cluster.now.mono + Duration::from_secs(91);
        loop {
            if let Some((response, is_stale)) = self.responses.remove(&id) {
                return (response.code, response.body.unwrap_or_default(), is_stale);
            }
            assert!(self.cluster.now.mono < deadline, "the request gets no response");
            self.tick();
        }
    }

    pub(super) fn request(&mut self, nth: usize, line: &str, body: &Json) -> (u16, Json) {
        let id = self.submit(nth, line, body);
        let (code, body, _) = self.response(id);
        (code, body)
    }

    /// Sends a request without a body, which must succeed.
    pub(super) fn ok(&mut self, nth: usize, line: &str) -> Json {
        let (code, body) = self.request(nth, line, &Json::Null);
        assert!(code < 300, "{line}: {body}");
        body
    }

    /// Creates or changes a connector, and lets its tasks start.
    pub(super) fn put(&mut self, nth: usize, name: &str, config: &Json) {
        let (code, body) = self.request(nth, &format!("PUT /connectors/{name}/config"), config);
        assert!(code < 300, "{body}");
        self.pass(1);
    }

    /// Returns the state and the worker of each task of a connector.
    pub(super) fn states(&mut self, nth: usize, name: &str) -> Vec<String> {
        let status = self.ok(nth, &format!("GET /connectors/{name}/status"));
        let tasks = status["tasks"].as_array().expect("tasks").iter();
        tasks.map(|task| format!("{} {}", task["state"], task["worker_id"]).replace('"', "")).collect()
    }

    /// Returns the process that has launched the task's connector last.
    pub(super) fn owner(&self, task: &str) -> usize {
        self.launches.iter().rev().find(|(name, _)| name == task).expect("the task has started").1
    }

    /// Returns what the connector of a task has received on a worker.
    pub(super) fn received(&self, nth: usize, task: &str) -> &[ToConnector] {
        &self.processes[nth].tasks[&task_id(task)].received
    }

    /// Returns the offsets that the task's connector was opened with.
    pub(super) fn opened_at(&self, nth: usize, task: &str) -> Json {
        let [ToConnector::Open { offsets, .. }, ..] = self.received(nth, task) else { panic!("{task} is not open") };
        offsets.iter().map(|(_, offset)| offset["at"].clone()).collect()
    }

    /// Has a task's connector send a message.
    pub(super) fn send(&mut self, nth: usize, task: &str, message: FromConnector) {
        let attempt = self.processes[nth].tasks[&task_id(task)].attempt.expect("the connector is running");
        self.step_task(nth, &task_id(task), TaskInput::Connector { attempt, said: vec![message] });
    }

    /// Has a task's connector send one batch to the topic `out`. A value that is a number is also the record's offset.
    pub(super) fn emit(&mut self, nth: usize, task: &str, values: &[&str]) {
        let record = |value: &&str| SourceRecord {
            source: Arc::new([("task".to_owned(), json!(task))].into()),
            offset: value.parse::<u64>().ok().map(|at| Arc::new([("at".to_owned(), json!(at))].into())),
            topic: "out".into(),
            value: Datum { schema: None, value: Value::String(Text::from(*value)) },
            ..SourceRecord::default()
        };
        let sent = &mut self.processes[nth].tasks.get_mut(&task_id(task)).expect("the task is live").sent;
        let first = std::mem::replace(sent, *sent + values.len() as u64);
        self.send(nth, task, FromConnector::Batch { first, records: values.iter().map(record).collect() });
    }

    pub(super) fn client(&mut self) -> HostedClient {
        let id = self.next_id();
        HostedClient::new(&mut self.cluster, id)
    }

    pub(super) fn create_topic(&mut self, name: &str, partitions: i32, configs: &[(&str, &str)]) {
        let configs = configs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        let create = Operation::CreateTopic { name: name.to_owned(), partitions, replication_factor: 1, configs };
        self.client().ok(&mut self.cluster, create);
    }

    /// Creates a compacted topic with these keys and values.
    pub(super) fn fill(&mut self, topic: &str, records: &[(&str, Json)]) {
        self.create_topic(topic, 1, &[("cleanup.policy", "compact")]);
        let mut client = self.client();
        for (key, value) in records {
            let record = Record {
                key: Some((*key).to_owned().into()),
                value: Some(value.to_string().into()),
                ..Record::default()
            };
            client.ok(&mut self.cluster, Operation::Produce { topic: topic.to_owned(), partition: Some(0), record });
        }
    }

    /// Returns the keys and values of the committed records of a topic.
    pub(super) fn read(&mut self, topic: &str) -> Vec<(String, String)> {
        let (mut client, cluster, mut all) = (self.client(), &mut self.cluster, Vec::new());
        client.ok(cluster, Operation::SetIsolationLevel { level: IsolationLevel::ReadCommitted });
        let partitions = vec![Assignment { topic: topic.to_owned(), partition: 0, from: OffsetSpec::Earliest }];
        client.ok(cluster, Operation::Assign { partitions });
        let text = |bytes: Option<Bytes>| String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned();
        while let Outcome::Polled { records, .. } =
            client.ok(cluster, Operation::Poll { max_records: 999, max_wait: TICK })
            && !records.is_empty()
        {
            all.extend(records.into_iter().map(|record| (text(record.key), text(record.value))));
        }
        all
    }

    /// Returns the committed values of the topic `out`.
    pub(super) fn output(&mut self) -> Vec<String> {
        self.read("out").into_iter().map(|(_, value)| value).collect()
    }

    /// Returns the reason why a worker has stopped.
    pub(super) fn failure(&self, nth: usize) -> &str {
        let log = &self.processes[nth].log;
        assert_eq!(log.last(), Some(&WorkerEffect::Halt), "{log:?}");
        log.iter().find_map(|it| if let WorkerEffect::Fail(why) = it { Some(why) } else { None }).expect("a failure")
    }
}

fn reply(message: &ToConnector) -> Option<FromConnector> {
    Some(match message {
        ToConnector::Open { .. } => FromConnector::Opened,
        ToConnector::Put { id, .. } => FromConnector::Accepted { id: *id, refused: Vec::new() },
        ToConnector::Flush => FromConnector::Flushed,
        ToConnector::Close => FromConnector::Closed,
        _ => return None,
    })
}
