//! Tasks of one sink share its partitions: against a real broker in memory, with connectors that say what a test wants.

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};
use tidelog_core::client;
use tidelog_core::connect::{FromTask, State, Task, TaskEffect, TaskInput, ToTask, WorkerEffect};
use tidelog_core::id::{ConnId, NodeId, RequestId};
use tidelog_core::kafka::messages::{
    CreatableTopic, CreateTopicsRequest, DeleteTopicsRequest, OffsetFetchRequest, OffsetFetchRequestTopic,
};
use tidelog_core::kafka::{FrameReader, RequestBody, ResponseBody, decode_request};
use tidelog_core::time::{Duration, Instant};
use tidelog_spi::contract::{FromConnector, ToConnector};

use super::worker;
use crate::support::requests::{batch, produce};
use crate::support::test_cluster::{TestCluster, joined};

const NODE: NodeId = NodeId(1);
/// What each of the two partitions holds.
const RECORDS: usize = 10;

struct Running {
    task: Task,
    wake_at: Option<Instant>,
    /// Its connections, by their names here.
    streams: BTreeMap<ConnId, (u64, FrameReader)>,
    /// Whether it makes durable what it is told to.
    flushes: bool,
    /// Whether it was told to end, and did.
    closed: bool,
    /// Partitions and offsets of what was put.
    put: Vec<(i32, i64)>,
}

/// Sinks, and the broker that they read from.
struct World {
    house: TestCluster,
    tasks: Vec<Running>,
    conns: u64,
    /// What clients call their requests.
    asked: BTreeMap<(ConnId, i32), i32>,
    /// Whether nobody can connect, and the states of tasks since that was first so.
    away: bool,
    states: Option<Vec<State>>,
}

/// Both tasks of a sink with these settings.
fn tasks(more: &Json) -> Vec<Running> {
    let mut control = worker::World::new();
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
        let (task, streams) = (Task::new(spec), BTreeMap::new());
        Running { task, wake_at: None, streams, flushes: true, closed: false, put: Vec::new() }
    });
    tasks.collect()
}

impl World {
    /// Two tasks that have positions made durable once a minute. None has begun.
    fn new() -> Self {
        Self::of(&json!({ "topics": "t" }))
    }

    /// The same, with these settings.
    fn of(more: &Json) -> Self {
        let mut house = TestCluster::new(1);
        house.ready();
        let conn = house.open(NODE, 1);
        assert_eq!(house.create(NODE, conn, ("t", 2, 1), &[]), 0);
        let tasks = tasks(more);
        Self { house, tasks, conns: 1, asked: BTreeMap::new(), away: false, states: None }
    }

    fn step(&mut self, nth: usize, input: TaskInput) {
        let mut inputs = vec![input];
        while let Some(input) = inputs.pop() {
            let mut effects = Vec::new();
            self.tasks[nth].task.step(self.house.now, input, &mut effects);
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
            TaskEffect::Net(client::Effect::Connect { conn, .. }) if self.away => {
                return Some(TaskInput::Net(client::Input::Disconnected { conn }));
            }
            TaskEffect::Worker(_) | TaskEffect::Launch { .. } => {}
            TaskEffect::Connector { attempt, message } => {
                let said = match message {
                    ToConnector::Open { .. } => FromConnector::Opened,
                    ToConnector::Put { id, records } => {
                        running.put.extend(records.iter().map(|record| (record.place.partition, record.offset)));
                        FromConnector::Accepted { id, refused: Vec::new() }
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
            TaskEffect::Net(client::Effect::Connect { conn, .. }) => {
                self.conns += 1;
                running.streams.insert(ConnId(self.conns), (conn, FrameReader::new()));
                self.house.open(NODE, self.conns);
                return Some(TaskInput::Net(client::Input::Connected { conn }));
            }
            TaskEffect::Net(client::Effect::Transmit { conn, bytes }) => {
                let stream = running.streams.iter_mut().find(|(_, (theirs, _))| *theirs == conn);
                let (name, (_, reader)) = stream.expect("it is connected");
                bytes.iter().for_each(|bytes| reader.feed(bytes));
                while let Some(frame) = reader.next_frame().expect("a frame") {
                    let request = decode_request(frame).expect("a request");
                    let (header, body) = (request.header, request.body);
                    let RequestId(id) = self.house.send(NODE, *name, header.api_version, &body);
                    self.asked.insert((*name, id as i32), header.correlation_id);
                }
            }
            TaskEffect::Kill { .. } | TaskEffect::Net(client::Effect::Disconnect { .. }) if running.closed => {}
            effect => panic!("no attempt ends: {effect:?}"),
        }
        None
    }

    fn pass(&mut self, span: Duration) {
        let end = self.house.now.mono + span;
        while self.house.now.mono < end {
            self.house.pass(Duration::from_millis(10));
            let answers = std::mem::take(&mut self.house.answers);
            for (_, name, mut response) in answers.into_iter().filter(|(_, name, _)| *name != ConnId(1)) {
                response.correlation_id = self.asked.remove(&(name, response.correlation_id)).expect("it was asked");
                let bytes = joined(response.encode()).freeze();
                // One that has ended hears nothing.
                let nth = self.tasks.iter().position(|running| running.streams.contains_key(&name));
                let Some(nth) = nth else { continue };
                let conn = self.tasks[nth].streams[&name].0;
                self.step(nth, TaskInput::Net(client::Input::Received { conn, bytes }));
            }
            for nth in 0..self.tasks.len() {
                if self.tasks[nth].wake_at.take_if(|at| *at <= self.house.now.mono).is_some() {
                    self.step(nth, TaskInput::Wake);
                }
            }
        }
    }

    /// The brokers go away, and all connections to them; or they are back.
    fn be_away(&mut self, away: bool) {
        (self.away, self.states) = (away, Some(Vec::new()));
        for nth in 0..self.tasks.len() {
            for (_, (conn, _)) in std::mem::take(&mut self.tasks[nth].streams) {
                self.step(nth, TaskInput::Net(client::Input::Disconnected { conn }));
            }
        }
    }

    /// A task begins, and reads what is there.
    fn start(&mut self, nth: usize) {
        self.step(nth, TaskInput::Worker(ToTask::Start(Vec::new())));
        self.pass(Duration::from_secs(20));
    }

    /// Both partitions get records, and tasks read them.
    fn write(&mut self) {
        (0..2).for_each(|index| self.send_to(index));
        self.pass(Duration::from_secs(1));
    }

    /// The same of one.
    fn write_to(&mut self, index: i32) {
        self.send_to(index);
        self.pass(Duration::from_secs(1));
    }

    fn send_to(&mut self, index: i32) {
        let mut request = produce("t", batch(None, &["x"; RECORDS], 1_700_000_000_000));
        let RequestBody::Produce(body) = &mut request else { unreachable!() };
        body.topic_data[0].partition_data[0].index = index;
        self.house.send(NODE, ConnId(1), 11, &request);
    }
}

#[test]
fn others_read_on_where_a_sink_has_made_its_records_durable() {
    let mut world = World::new();
    world.start(0);
    // Positions are made durable with the first records, and then once a minute.
    (0..3).for_each(|_| world.write());
    assert_eq!(world.tasks[0].put.len(), 6 * RECORDS);
    world.start(1);
    assert_eq!(world.tasks[1].put, [], "all was done, and the group was told before it shared the partitions anew");
}

#[test]
fn what_a_sink_does_not_make_durable_comes_to_others() {
    let mut world = World::new();
    world.tasks[0].flushes = false;
    world.start(0);
    world.write();
    assert_eq!(world.tasks[0].put.len(), 2 * RECORDS);
    world.start(1);
    assert_eq!(world.tasks[1].put.len(), RECORDS, "it has one of the two partitions, and nobody was done with that");
}

#[test]
fn what_was_done_of_a_topic_does_not_count_for_the_next_of_its_name() {
    let mut world = World::new();
    world.start(0);
    (0..3).for_each(|_| world.write());
    assert_eq!(world.tasks[0].put.len(), 6 * RECORDS, "and most of it is to be made durable later");
    let delete = DeleteTopicsRequest { topic_names: vec!["t".into()], timeout_ms: 5_000, ..Default::default() };
    world.house.send(NODE, ConnId(1), 5, &delete.into());
    let create = CreatableTopic { name: "t".into(), num_partitions: 2, replication_factor: 1, ..Default::default() };
    let create = CreateTopicsRequest { topics: vec![create], timeout_ms: 5_000, ..Default::default() };
    world.house.send(NODE, ConnId(1), 7, &create.into());
    // Longer than it takes until all is durable and the group is told.
    world.pass(Duration::from_secs(70));
    let of = OffsetFetchRequestTopic { name: "t".into(), partition_indexes: vec![0, 1] };
    let question = OffsetFetchRequest { group_id: "connect-s".into(), topics: Some(vec![of]), ..Default::default() };
    let ResponseBody::OffsetFetch(told) = world.house.ask(NODE, ConnId(1), 5, question) else { unreachable!() };
    let stands: Vec<i64> = told.topics[0].partitions.iter().map(|one| one.committed_offset).collect();
    assert_eq!(stands, [-1, -1]);
}

#[test]
fn a_pattern_is_held_against_topics_that_come_later_too() {
    let mut world = World::of(&json!({ "topics.regex": "t[0-9]?" }));
    world.start(0);
    (0..2).for_each(|_| world.write());
    let conn = world.house.open(NODE, 0);
    for topic in ["t2", "other"] {
        assert_eq!(world.house.create(NODE, conn, (topic, 1, 1), &[]), 0);
        world.pass(Duration::from_secs(1));
        world.house.send(NODE, ConnId(1), 11, &produce(topic, batch(None, &["x"; RECORDS], 1_700_000_000_000)));
    }
    world.pass(Duration::from_secs(30));
    assert_eq!(world.tasks[0].put.len(), 5 * RECORDS, "each once");
}

#[test]
fn who_comes_back_to_read_another_topic_does() {
    let mut world = World::new();
    world.start(0);
    world.write();
    let conn = world.house.open(NODE, 0);
    assert_eq!(world.house.create(NODE, conn, ("t2", 1, 1), &[]), 0);
    // Its process ends, and its file is changed: its group still waits for it.
    world.tasks = tasks(&json!({ "topics": "t2" }));
    world.start(0);
    world.write();
    world.house.send(NODE, ConnId(1), 11, &produce("t2", batch(None, &["x"; RECORDS], 1_700_000_000_000)));
    world.pass(Duration::from_secs(20));
    assert_eq!(world.tasks[0].put.len(), RECORDS, "and nothing of the old one");
}

#[test]
fn a_sink_begins_at_the_end_if_somebody_wants_that() {
    let mut world = World::of(&json!({ "topics": "t", "consumer.override.auto.offset.reset": "latest" }));
    world.write();
    world.start(0);
    assert_eq!(world.tasks[0].put, []);
    world.write();
    assert_eq!(world.tasks[0].put.len(), 2 * RECORDS);
}

#[test]
fn who_comes_back_without_a_topic_reads_it_no_more() {
    let mut world = World::new();
    let conn = world.house.open(NODE, 0);
    assert_eq!(world.house.create(NODE, conn, ("t2", 1, 1), &[]), 0);
    world.tasks = tasks(&json!({ "topics": "t,t2" }));
    world.start(0);
    world.write();
    assert_eq!(world.tasks[0].put.len(), 2 * RECORDS);
    world.tasks = tasks(&json!({ "topics": "t2" }));
    world.start(0);
    world.write();
    assert_eq!(world.tasks[0].put, []);
}

#[test]
fn nothing_is_missed_when_another_topic_matches() {
    let mut world = World::of(&json!({ "topics.regex": "t[0-9]?", "consumer.override.auto.offset.reset": "latest" }));
    world.start(0);
    let conn = world.house.open(NODE, 0);
    // It waits for records from now on, and looks for topics meanwhile.
    world.pass(Duration::from_secs(5));
    world.write_to(0);
    assert_eq!(world.house.create(NODE, conn, ("t2", 1, 1), &[]), 0);
    world.pass(Duration::from_secs(5));
    // Of this partition the group knows nothing yet.
    world.write_to(1);
    world.pass(Duration::from_secs(20));
    assert_eq!(world.tasks[0].put.len(), 2 * RECORDS);
}

#[test]
fn nobody_waits_for_a_sink_that_was_removed_as_soon_as_it_began() {
    // It connects, joins, leads, shares out and begins to read.
    for ms in (0..15).map(|nth| nth * 10).chain([1_000]) {
        let mut world = World::new();
        world.step(0, TaskInput::Worker(ToTask::Start(Vec::new())));
        world.pass(Duration::from_millis(ms));
        world.step(0, TaskInput::Worker(ToTask::Stop { leaves: true }));
        world.pass(Duration::from_secs(2));
        world.send_to(0);
        world.send_to(1);
        world.step(1, TaskInput::Worker(ToTask::Start(Vec::new())));
        world.pass(Duration::from_secs(5));
        assert_eq!(world.tasks[1].put.len(), 2 * RECORDS, "after {ms} ms");
    }
}

#[test]
fn nobody_waits_for_a_sink_that_was_removed_while_it_waited_for_others() {
    let mut world = World::new();
    // It has something under way, and so long others wait for it.
    world.tasks[0].flushes = false;
    world.start(0);
    world.write();
    world.step(1, TaskInput::Worker(ToTask::Start(Vec::new())));
    world.pass(Duration::from_secs(4));
    world.step(1, TaskInput::Worker(ToTask::Stop { leaves: true }));
    // Until nobody has to wait any longer.
    world.pass(Duration::from_secs(8));
    let before = world.tasks[0].put.len();
    world.write();
    assert_eq!(world.tasks[0].put.len() - before, 2 * RECORDS);
}

#[test]
fn a_sink_that_began_at_the_end_misses_nothing_from_then_on() {
    let latest = json!({ "topics": "t", "consumer.override.auto.offset.reset": "latest" });
    let mut world = World::of(&latest);
    world.write();
    world.start(0);
    // Its process ends before there was anything for it.
    world.tasks = tasks(&latest);
    world.write();
    world.start(0);
    assert_eq!(world.tasks[0].put.len(), 2 * RECORDS);
}

#[test]
fn a_sink_whose_brokers_are_away_says_so_until_they_are_back() {
    let mut world = World::new();
    world.start(0);
    world.write();
    for _ in 0..2 {
        world.be_away(true);
        world.pass(Duration::from_secs(30));
        assert!(matches!(world.states.as_deref(), Some([State::Waiting { .. }])), "{:?}", world.states);
        world.be_away(false);
        world.pass(Duration::from_secs(10));
        assert_eq!(world.states.as_deref(), Some(&[State::Running][..]));
    }
    let before = world.tasks[0].put.len();
    world.write();
    assert_eq!(world.tasks[0].put.len() - before, 2 * RECORDS);
    world.pass(Duration::from_secs(60));
    assert_eq!(world.states.map(|states| states.len()), Some(1), "it works, and nobody says otherwise");
}
