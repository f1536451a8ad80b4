//! Runs tasks against a broker in memory, with connectors that a test controls.

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};
use tidelog_connect::{FromTask, State, Task, TaskEffect, TaskInput, TaskSpec, ToTask, WorkerEffect};
use tidelog_protocol::id::{ConnId, NodeId, RequestId};
use tidelog_protocol::kafka::{ErrorCode, FrameReader, RequestBody, ResponseBody, decode_request};
use tidelog_protocol::time::{Duration, Instant};
use tidelog_spi::contract::{FromConnector, Refused, ToConnector};

use crate::support::requests::{batch, produce};
use crate::support::test_cluster::{TestCluster, joined};
use crate::support::worker;

pub(super) const NODE: NodeId = NodeId(1);
/// What each of the two partitions holds.
pub(super) const RECORDS: usize = 10;

pub(super) struct Running {
    task: Task,
    wake_at: Option<Instant>,
    /// Its connections, by their names here.
    streams: BTreeMap<ConnId, (u64, FrameReader)>,
    /// Whether the connector replies to a `Put`.
    pub(super) accepts: bool,
    /// Whether it makes durable what it is told to.
    pub(super) flushes: bool,
    /// Whether the connector has closed.
    pub(super) closed: bool,
    /// Partitions and offsets of what was put.
    pub(super) put: Vec<(i32, i64)>,
    /// The number of records in each `Put`.
    pub(super) put_sizes: Vec<usize>,
    /// The offset that the connector rejects.
    pub(super) rejects: Option<i64>,
    /// The messages to the worker, other than states.
    pub(super) messages: Vec<FromTask>,
    /// The messages to the connector about flushes and partitions.
    pub(super) requests: Vec<ToConnector>,
}

/// Sinks, and the broker that they read from.
pub(super) struct World {
    pub(super) cluster: TestCluster,
    pub(super) tasks: Vec<Running>,
    conns: u64,
    /// What clients call their requests.
    asked: BTreeMap<(ConnId, i32), i32>,
    /// Whether connections fail, and the states of the tasks since they first did.
    away: bool,
    pub(super) states: Option<Vec<State>>,
    /// How far the tasks' wall clock is ahead of the broker's.
    pub(super) clock_ahead_ms: i64,
    /// Whether the tasks lack the right DescribeConfigs.
    pub(super) denies_configs: bool,
}

/// Both tasks of a sink with these settings.
pub(super) fn tasks(more: &Json) -> Vec<Running> {
    tasks_with(more, |_| {})
}

/// The same, after a change to their specs.
pub(super) fn tasks_with(more: &Json, change: impl Fn(&mut TaskSpec)) -> Vec<Running> {
    tasks_on("", more, change)
}

/// The same, on a worker with these settings.
pub(super) fn tasks_on(worker: &str, more: &Json, change: impl Fn(&mut TaskSpec)) -> Vec<Running> {
    let mut control = worker::World::of(worker);
    let mut config = json!({ "connector.class": "FileStreamSink", "file": "out", "tasks.max": 2, "value.converter": "StringConverter" });
    let more = more.as_object().expect("an object").clone();
    config.as_object_mut().expect("an object").extend(more);
    control.ask("PUT", "/connectors/s/config", &config);
    let specs = control.effects.iter().filter_map(|effect| match effect {
        WorkerEffect::Start(spec) => Some((**spec).clone()),
        _ => None,
    });
    let tasks = specs.map(|mut spec| {
        spec.flush_every = Duration::from_secs(60);
        change(&mut spec);
        let (task, streams) = (Task::new(spec), BTreeMap::new());
        Running {
            task,
            wake_at: None,
            streams,
            accepts: true,
            flushes: true,
            closed: false,
            put: Vec::new(),
            put_sizes: Vec::new(),
            rejects: None,
            messages: Vec::new(),
            requests: Vec::new(),
        }
    });
    tasks.collect()
}

impl World {
    /// Two tasks that have positions made durable once a minute. None has begun.
    pub(super) fn new() -> Self {
        Self::of(&json!({ "topics": "t" }))
    }

    /// The same, with these settings.
    pub(super) fn of(more: &Json) -> Self {
        let mut cluster = TestCluster::new(1);
        let conn = cluster.open(NODE, 1);
        assert_eq!(cluster.create(NODE, conn, ("t", 2, 1), &[]), 0);
        let tasks = tasks(more);
        Self {
            cluster,
            tasks,
            conns: 1,
            asked: BTreeMap::new(),
            away: false,
            states: None,
            clock_ahead_ms: 0,
            denies_configs: false,
        }
    }

    pub(super) fn step(&mut self, nth: usize, input: TaskInput) {
        let mut inputs = vec![input];
        while let Some(input) = inputs.pop() {
            let mut effects = Vec::new();
            let mut now = self.cluster.now;
            now.wall.0 += self.clock_ahead_ms;
            self.tasks[nth].task.step(now, input, &mut effects);
            let more: Vec<TaskInput> = effects.into_iter().filter_map(|effect| self.carry_out(nth, effect)).collect();
            inputs.extend(more.into_iter().rev());
        }
    }

    fn carry_out(&mut self, nth: usize, effect: TaskEffect) -> Option<TaskInput> {
        let running = &mut self.tasks[nth];
        match effect {
            TaskEffect::WakeAt(at) => running.wake_at = Some(at),
            TaskEffect::Worker(FromTask::Is(state)) => match &mut self.states {
                Some(states) => states.push(state),
                None => assert_eq!(state, State::Running),
            },
            TaskEffect::Net(tidelog_client::Effect::Connect { conn, .. }) if self.away => {
                return Some(TaskInput::Net(tidelog_client::Input::Disconnected { conn }));
            }
            TaskEffect::Worker(message) => {
                running.messages.push(message.clone());
                if let FromTask::Save { attempt, through, .. } = message {
                    return Some(TaskInput::Worker(ToTask::Saved { attempt, through }));
                }
            }
            TaskEffect::Launch { .. } => {}
            TaskEffect::Connector { attempt, message } => {
                use ToConnector::{Assigned, Flush, Generation, Revoke};
                if matches!(message, Flush | Assigned { .. } | Revoke { .. } | Generation { .. }) {
                    running.requests.push(message.clone());
                }
                let said = match message {
                    ToConnector::Open { .. } => FromConnector::Opened,
                    ToConnector::Put { id, records } => {
                        running.put.extend(records.iter().map(|record| (record.place.partition, record.offset)));
                        running.put_sizes.push(records.len());
                        if !running.accepts {
                            return None;
                        }
                        let rejected = records.into_iter().filter(|record| running.rejects == Some(record.offset));
                        let refused =
                            rejected.map(|it| Refused { place: it.place, offset: it.offset, why: "no".into() });
                        FromConnector::Accepted { id, refused: refused.collect() }
                    }
                    ToConnector::Flush if running.flushes => FromConnector::Flushed,
                    ToConnector::Close => {
                        running.closed = true;
                        FromConnector::Closed
                    }
                    _ => return None,
                };
                return Some(TaskInput::Connector { attempt, said: vec![said] });
            }
            TaskEffect::Net(tidelog_client::Effect::Connect { conn, .. }) => {
                self.conns += 1;
                running.streams.insert(ConnId(self.conns), (conn, FrameReader::new()));
                self.cluster.open(NODE, self.conns);
                return Some(TaskInput::Net(tidelog_client::Input::Connected { conn }));
            }
            TaskEffect::Net(tidelog_client::Effect::Transmit { conn, bytes }) => {
                let stream = running.streams.iter_mut().find(|(_, (theirs, _))| *theirs == conn);
                let (name, (_, reader)) = stream.expect("it is connected");
                bytes.iter().for_each(|bytes| reader.feed(bytes));
                while let Some(frame) = reader.next_frame().expect("a frame") {
                    let request = decode_request(frame).expect("a request");
                    let (header, body) = (request.header, request.body);
                    let RequestId(id) = self.cluster.send(NODE, *name, header.api_version, &body);
                    self.asked.insert((*name, id as i32), header.correlation_id);
                }
            }
            TaskEffect::Kill { .. } | TaskEffect::Net(tidelog_client::Effect::Disconnect { .. })
                if running.closed || self.states.is_some() => {}
            effect => panic!("no attempt ends: {effect:?}"),
        }
        None
    }

    pub(super) fn pass(&mut self, span: Duration) {
        let end = self.cluster.now.mono + span;
        while self.cluster.now.mono < end {
            self.cluster.pass(Duration::from_millis(10));
            let answers = std::mem::take(&mut self.cluster.answers);
            for (_, name, mut response) in answers.into_iter().filter(|(_, name, _)| *name != ConnId(1)) {
                response.correlation_id = self.asked.remove(&(name, response.correlation_id)).expect("it was asked");
                if let (ResponseBody::DescribeConfigs(body), true) = (&mut response.body, self.denies_configs) {
                    body.results[0].error_code = ErrorCode::TopicAuthorizationFailed.code();
                }
                let bytes = joined(response.encode()).freeze();
                // One that has ended hears nothing.
                let nth = self.tasks.iter().position(|running| running.streams.contains_key(&name));
                let Some(nth) = nth else { continue };
                let conn = self.tasks[nth].streams[&name].0;
                self.step(nth, TaskInput::Net(tidelog_client::Input::Received { conn, bytes }));
            }
            for nth in 0..self.tasks.len() {
                if self.tasks[nth].wake_at.take_if(|at| *at <= self.cluster.now.mono).is_some() {
                    self.step(nth, TaskInput::Wake);
                }
            }
        }
    }

    /// The brokers go away, and all connections to them; or they are back.
    pub(super) fn be_away(&mut self, away: bool) {
        (self.away, self.states) = (away, Some(Vec::new()));
        for nth in 0..self.tasks.len() {
            for (_, (conn, _)) in std::mem::take(&mut self.tasks[nth].streams) {
                self.step(nth, TaskInput::Net(tidelog_client::Input::Disconnected { conn }));
            }
        }
    }

    /// A task begins, and reads what is there.
    pub(super) fn start(&mut self, nth: usize) {
        self.step(nth, TaskInput::Worker(ToTask::Start(Vec::new())));
        self.pass(Duration::from_secs(20));
    }

    /// Both partitions get records, and tasks read them.
    pub(super) fn write(&mut self) {
        (0..2).for_each(|index| self.send_to(index));
        self.pass(Duration::from_secs(1));
    }

    /// The same of one.
    pub(super) fn write_to(&mut self, index: i32) {
        self.send_to(index);
        self.pass(Duration::from_secs(1));
    }

    pub(super) fn send_to(&mut self, index: i32) {
        let mut request = produce("t", batch(None, &["x"; RECORDS], 1_700_000_000_000));
        let RequestBody::Produce(body) = &mut request else { unreachable!() };
        body.topic_data[0].partition_data[0].index = index;
        self.cluster.send(NODE, ConnId(1), 11, &request);
    }
}

#[test]
fn sink_continues_where_a_truncated_log_diverges() {
    let mut world = World::new();
    world.start(0);
    world.write_to(0);
    world.pass(Duration::from_secs(60));
    let disk = world.cluster.nodes[&NODE].disk.clone();
    world.write_to(0);
    world.be_away(true);
    world.cluster.roll_back(NODE, disk);
    world.cluster.open(NODE, 1);
    world.write_to(0);
    world.write_to(0);
    world.tasks[0].put.clear();
    world.be_away(false);
    world.pass(Duration::from_secs(20));
    assert_eq!(world.tasks[0].put, Vec::from_iter((10..30).map(|offset| (0, offset))));
    let is_warning = |it: &FromTask| matches!(it, FromTask::Warning(text) if text.starts_with("t-0 was truncated"));
    assert!(world.tasks[0].messages.iter().any(is_warning));
}
