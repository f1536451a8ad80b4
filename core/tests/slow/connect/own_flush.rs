//! Sinks that flush on their own schedule, against a broker in memory.

use serde_json::{Value as Json, json};
use tidelog_connect::builtin::Builtin;
use tidelog_connect::builtin::connector::{Connector, ConnectorTask};
use tidelog_connect::{State, TaskInput, ToTask};
use tidelog_protocol::id::ConnId;
use tidelog_protocol::kafka::messages::{
    CreatableTopic, CreateTopicsRequest, OffsetFetchRequest, OffsetFetchRequestTopic,
};
use tidelog_protocol::time::Duration;
use tidelog_spi::connector::Descriptor;
use tidelog_spi::contract::{FromConnector, ToConnector, TopicPartition};

use super::with_broker::{NODE, RECORDS, World, tasks_with};
use crate::support::requests::{batch, body_of, delete_request, produce};

const END: i64 = RECORDS as i64;

#[derive(PartialEq, Eq, Debug)]
struct Buffering;

impl Connector for Buffering {
    fn descriptor(&self) -> &'static Descriptor {
        const SINK: Descriptor = Descriptor::sink("example.BufferingSink", &[]);
        &SINK
    }

    fn tasks(&self, max: u32) -> u32 {
        max
    }

    fn flushes_itself(&self) -> bool {
        true
    }

    fn start(&self) -> Box<dyn ConnectorTask> {
        unreachable!("the tests reply in the connector's place")
    }
}

/// The first task has started, and has received the records of both partitions.
fn buffering(settings: Json) -> World {
    let mut world = World::new();
    world.tasks = tasks_with(&settings, |spec| {
        (spec.builtin, spec.flush_every) = (Builtin::new(Buffering), Duration::from_secs(1));
    });
    world.states = Some(Vec::new());
    world.start(0);
    world.write();
    world
}

fn partitions(indexes: &[i32]) -> Vec<TopicPartition> {
    indexes.iter().map(|index| TopicPartition { topic: "t".into(), partition: *index }).collect()
}

fn send(world: &mut World, message: FromConnector) {
    world.step(0, TaskInput::Connector { attempt: 1, said: vec![message] });
    world.pass(Duration::from_millis(300));
}

fn flushed_to(world: &mut World, offsets: [i64; 2]) {
    send(world, FromConnector::FlushedTo { offsets: partitions(&[0, 1]).into_iter().zip(offsets).collect() });
}

fn committed(world: &mut World) -> Vec<i64> {
    let topic = OffsetFetchRequestTopic { name: "t".into(), partition_indexes: vec![0, 1] };
    let request = OffsetFetchRequest { group_id: "connect-s".into(), topics: Some(vec![topic]), ..Default::default() };
    let response = body_of!(OffsetFetch, world.cluster.ask(NODE, ConnId(1), 5, request));
    response.topics[0].partitions.iter().map(|partition| partition.committed_offset).collect()
}

/// Starts the second task, and runs until the first one has been asked to give up its partitions.
fn rebalance(world: &mut World) {
    world.tasks[0].put.clear();
    world.tasks[0].requests.clear();
    world.step(1, TaskInput::Worker(ToTask::Start(Vec::new())));
    world.pass(Duration::from_secs(5));
    assert_eq!(world.tasks[0].requests, [ToConnector::Revoke { partitions: partitions(&[0, 1]) }]);
}

/// Returns the offsets that either task has received since the rebalance, by partition.
fn redelivered(world: &World) -> [Vec<i64>; 2] {
    let put = || world.tasks.iter().flat_map(|task| &task.put);
    [0, 1].map(|index| put().filter(|(partition, _)| *partition == index).map(|(_, offset)| *offset).collect())
}

#[test]
fn only_reported_offsets_are_committed_and_no_periodic_flush_is_requested() {
    let mut world = buffering(json!({ "topics": "t" }));
    world.pass(Duration::from_secs(5));
    assert_eq!(world.tasks[0].requests, [ToConnector::Assigned { partitions: partitions(&[0, 1]) }]);
    assert_eq!(committed(&mut world), [0, 0]);
    flushed_to(&mut world, [4, END]);
    assert_eq!(committed(&mut world), [4, END]);
    flushed_to(&mut world, [2, END]);
    assert_eq!(committed(&mut world), [4, END], "offsets do not move back");
}

#[test]
fn offset_beyond_the_delivered_records_fails_the_attempt() {
    let mut world = buffering(json!({ "topics": "t" }));
    flushed_to(&mut world, [END + 1, END]);
    let last = world.states.as_ref().and_then(|states| states.last());
    assert!(matches!(last, Some(State::Restarting { why, .. }) if why.contains("t-0 is durable before offset 11")));
    assert_eq!(committed(&mut world), [0, 0]);
}

#[test]
fn stopping_task_requests_a_flush_and_commits_everything() {
    let mut world = buffering(json!({ "topics": "t" }));
    world.step(0, TaskInput::Worker(ToTask::Stop { leaves: false }));
    world.pass(Duration::from_secs(1));
    assert_eq!((world.tasks[0].requests.last(), world.tasks[0].closed), (Some(&ToConnector::Flush), true));
    assert_eq!(committed(&mut world), [END, END]);
}

#[test]
fn records_that_are_discarded_in_a_rebalance_are_delivered_again() {
    let mut world = buffering(json!({ "topics": "t" }));
    rebalance(&mut world);
    flushed_to(&mut world, [7, 8]);
    send(&mut world, FromConnector::Revoked);
    world.pass(Duration::from_secs(2));
    assert_eq!(redelivered(&world), [vec![7, 8, 9], vec![8, 9]]);
    for task in &world.tasks {
        let partitions = partitions(&[task.put[0].0]);
        assert_eq!(task.requests.last(), Some(&ToConnector::Assigned { partitions }));
    }
}

#[test]
fn task_that_stops_during_a_rebalance_does_not_commit_discarded_records() {
    let mut world = buffering(json!({ "topics": "t" }));
    rebalance(&mut world);
    world.step(0, TaskInput::Worker(ToTask::Stop { leaves: true }));
    send(&mut world, FromConnector::Revoked);
    assert!(world.tasks[0].closed && !world.tasks[0].requests.contains(&ToConnector::Flush));
    assert_eq!(committed(&mut world), [0, 0]);
}

#[test]
fn rebalance_proceeds_without_a_reply_and_late_offsets_do_not_count() {
    let mut world = buffering(json!({ "topics": "t" }));
    rebalance(&mut world);
    world.pass(Duration::from_secs(12));
    assert_eq!(redelivered(&world).map(|offsets| offsets.len()), [RECORDS; 2]);
    flushed_to(&mut world, [END, END]);
    assert_eq!(committed(&mut world), [0, 0]);
    send(&mut world, FromConnector::Revoked);
    flushed_to(&mut world, [END, END]);
    assert_eq!(committed(&mut world).iter().sum::<i64>(), END, "only the partition that the task still has");
}

#[test]
fn recreated_topic_is_revoked_before_its_new_records_arrive() {
    let mut world = buffering(json!({ "topics": "t" }));
    let delete = delete_request("t");
    world.cluster.send(NODE, ConnId(1), 5, &delete.into());
    let create = CreatableTopic { name: "t".into(), num_partitions: 2, replication_factor: 1, ..Default::default() };
    let create = CreateTopicsRequest { topics: vec![create], timeout_ms: 5_000, ..Default::default() };
    world.cluster.send(NODE, ConnId(1), 7, &create.into());
    world.pass(Duration::from_secs(1));
    world.write();
    world.pass(Duration::from_secs(30));
    assert_eq!(world.tasks[0].put.len(), 4 * RECORDS);
    assert!(world.tasks[0].requests.iter().any(|request| matches!(request, ToConnector::Revoke { .. })));
    flushed_to(&mut world, [END, END]);
    assert_eq!(committed(&mut world), [0, 0], "the sink has reported on the records of the old topic");
}

#[test]
fn rejected_record_is_not_committed_whatever_the_sink_reports() {
    let mut world = buffering(json!({ "topics": "t" }));
    (world.tasks[0].rejects, world.tasks[0].flushes) = (Some(END + 3), false);
    world.write_to(0);
    flushed_to(&mut world, [2 * END, END]);
    assert_eq!(committed(&mut world), [END + 3, END]);
}

#[test]
fn filtered_records_are_committed_without_a_report() {
    let settings = json!({ "topics": "t", "transforms": "all", "transforms.all.type": "Filter" });
    let mut world = buffering(settings);
    assert_eq!((world.tasks[0].put.len(), committed(&mut world)), (0, vec![END, END]));
}

#[test]
fn flush_is_requested_when_the_sink_buffers_too_much() {
    // The transform makes each record count as a mebibyte.
    let settings = json!({
        "topics": "t",
        "transforms": "hoist,pad",
        "transforms.hoist.type": "HoistField$Value",
        "transforms.hoist.field": "line",
        "transforms.pad.type": "InsertField$Value",
        "transforms.pad.static.field": "padding",
        "transforms.pad.static.value": "x".repeat(1 << 20),
    });
    let mut world = buffering(settings);
    assert!(!world.tasks[0].requests.contains(&ToConnector::Flush));
    world.cluster.send(NODE, ConnId(1), 11, &produce("t", batch(None, &["x"; 260], 1_700_000_000_000)));
    world.pass(Duration::from_secs(2));
    assert!(world.tasks[0].requests.contains(&ToConnector::Flush));
    assert_eq!(committed(&mut world)[1], END);
}
