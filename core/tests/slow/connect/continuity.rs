//! Sinks that resume after their topic or their offsets have changed.

use serde_json::{Value as Json, json};
use tidelog_client::{Offset, Operation, Record};
use tidelog_connect::builtin::Builtin;
use tidelog_connect::builtin::connector::{Connector, ConnectorTask};
use tidelog_connect::{FromTask, State, TaskInput, ToTask};
use tidelog_protocol::time::Duration;
use tidelog_spi::connector::Descriptor;
use tidelog_spi::contract::ToConnector;

use super::with_broker::{World, tasks, tasks_with};
use crate::support::hosted::{HostedClient, record};

fn defaults() -> Json {
    json!({ "topics": "t" })
}

/// Starts a new task, and returns the offsets that it delivers.
fn resume(world: &mut World, settings: &Json) -> Vec<i64> {
    world.tasks = tasks(settings);
    world.states = Some(Vec::new());
    world.start(0);
    world.tasks[0].put.iter().map(|(_, offset)| *offset).collect()
}

/// Stops the task, and waits until its group is empty.
fn stop(world: &mut World) {
    world.step(0, TaskInput::Worker(ToTask::Stop { leaves: true }));
    world.pass(Duration::from_secs(15));
}

/// Returns the cause with which the task has failed for good.
fn failure(world: &World) -> &str {
    match world.states.as_deref() {
        Some([.., State::Failed { why }]) => why,
        states => panic!("{states:?}"),
    }
}

fn delete_before(offset: i64) -> Operation {
    Operation::DeleteRecords { topic: "t".to_owned(), partition: 0, before: Some(Offset(offset)) }
}

fn alter_offset(offset: i64) -> Operation {
    Operation::SetGroupPositions { group: "connect-s".to_owned(), positions: vec![("t".to_owned(), 0, Offset(offset))] }
}

#[test]
fn sink_stops_at_a_gap_until_its_offset_is_altered() {
    let mut world = World::new();
    let mut admin = HostedClient::new(&mut world.cluster, 1);
    // The partition is still empty, so the sink has no record after which to commit.
    resume(&mut world, &defaults());
    stop(&mut world);
    world.write_to(0);
    admin.ok(&mut world.cluster, delete_before(8));
    assert_eq!(resume(&mut world, &defaults()), [0; 0]);
    assert!(failure(&world).contains("8 offsets of t-0, from 0 to 7"), "{}", failure(&world));
    stop(&mut world);
    admin.ok(&mut world.cluster, alter_offset(8));
    assert_eq!(resume(&mut world, &defaults()), [8, 9]);
}

#[test]
fn running_sink_stops_at_a_gap() {
    let mut world = World::new();
    let mut admin = HostedClient::new(&mut world.cluster, 1);
    world.start(0);
    world.be_away(true);
    world.write_to(0);
    admin.ok(&mut world.cluster, delete_before(8));
    world.be_away(false);
    world.pass(Duration::from_secs(40));
    assert_eq!(world.tasks[0].put, []);
    assert!(failure(&world).contains("8 offsets of t-0"), "{}", failure(&world));
}

#[test]
fn new_sink_and_stated_reset_pass_deleted_records() {
    let mut world = World::new();
    let mut admin = HostedClient::new(&mut world.cluster, 1);
    world.write_to(0);
    admin.ok(&mut world.cluster, delete_before(8));
    assert_eq!(resume(&mut world, &defaults()), [8, 9]);
    stop(&mut world);
    world.write_to(0);
    admin.ok(&mut world.cluster, delete_before(19));
    assert_eq!(resume(&mut world, &json!({ "topics": "t", "consumer.override.auto.offset.reset": "earliest" })), [19]);
}

#[test]
fn sink_stops_at_an_offset_beyond_the_end() {
    let mut world = World::new();
    world.write_to(0);
    HostedClient::new(&mut world.cluster, 1).ok(&mut world.cluster, alter_offset(50));
    assert_eq!(resume(&mut world, &defaults()), [0; 0]);
    assert!(failure(&world).contains("offset 50 is beyond the end of t-0"), "{}", failure(&world));
}

#[test]
fn deleted_markers_and_aborted_records_are_no_gap() {
    let mut world = World::new();
    let mut producer = HostedClient::producer(&mut world.cluster, 1, "id", None);
    producer.write(&mut world.cluster, &["x"]);
    resume(&mut world, &defaults());
    producer.ok(&mut world.cluster, Operation::AbortTransaction);
    world.pass(Duration::from_secs(1));
    stop(&mut world);
    producer.ok(&mut world.cluster, delete_before(2));
    world.write_to(0);
    assert_eq!(resume(&mut world, &defaults()), Vec::from_iter(2..12));
}

/// Lets a sink read one record of a compacted topic, and writes more for the same key while it is stopped.
fn compacted_world(delete_retention_ms: &str, later_records: usize) -> (World, HostedClient) {
    let mut world = World::new();
    let mut admin = HostedClient::new(&mut world.cluster, 1);
    let configs = [
        ("cleanup.policy", "compact"),
        ("segment.ms", "100"),
        ("min.cleanable.dirty.ratio", "0"),
        ("delete.retention.ms", delete_retention_ms),
    ];
    let configs = configs.map(|(name, value)| (name.to_owned(), Some(value.to_owned()))).into();
    admin.ok(&mut world.cluster, Operation::AlterTopic { name: "t".to_owned(), configs });
    for nth in 0..=later_records {
        let record = Record { key: Some(r#"{"schema":null,"payload":"k"}"#.into()), ..record("x") };
        admin.ok(&mut world.cluster, Operation::Produce { topic: "t".to_owned(), partition: Some(0), record });
        world.pass(Duration::from_secs(5));
        if nth == 0 {
            assert_eq!(resume(&mut world, &defaults()), [0]);
            stop(&mut world);
        }
    }
    (world, admin)
}

#[test]
fn sink_stops_if_compaction_may_have_removed_tombstones() {
    let (mut world, mut admin) = compacted_world("5000", 4);
    assert_eq!(resume(&mut world, &defaults()), [0; 0]);
    assert!(failure(&world).contains("t-0 was compacted after offset 1"), "{}", failure(&world));
    stop(&mut world);
    admin.ok(&mut world.cluster, alter_offset(1));
    assert_eq!(resume(&mut world, &defaults()).last(), Some(&4));
}

#[test]
fn sink_that_cannot_check_for_missed_tombstones_says_what_to_grant() {
    let (mut world, _) = compacted_world("5000", 4);
    world.denies_configs = true;
    assert_eq!(resume(&mut world, &defaults()).last(), Some(&4));
    let messages = &world.tasks[0].messages;
    let names_right = |it: &FromTask| matches!(it, FromTask::Progress(text) if text.contains("Grant DescribeConfigs"));
    assert!(messages.iter().any(names_right), "{messages:?}");
}

#[test]
fn compaction_does_not_stop_a_sink_that_has_missed_no_tombstones() {
    let new_sink = json!({ "topics": "t", "consumer.override.group.id": "new" });
    for (retention, later_records, settings) in
        [("3600000", 4, defaults()), ("5000", 1, defaults()), ("5000", 4, new_sink)]
    {
        let (mut world, _) = compacted_world(retention, later_records);
        assert_eq!(resume(&mut world, &settings).last(), Some(&(later_records as i64)), "{:?}", world.states);
    }
}

#[derive(PartialEq, Eq, Debug)]
struct Transactional;

impl Connector for Transactional {
    fn descriptor(&self) -> &'static Descriptor {
        const SINK: Descriptor = Descriptor::sink("example.TransactionalSink", &[]);
        &SINK
    }

    fn tasks(&self, max: u32) -> u32 {
        max
    }

    fn stores_positions(&self) -> bool {
        true
    }

    fn start(&self) -> Box<dyn ConnectorTask> {
        unreachable!("the tests reply in the connector's place")
    }
}

/// Starts a task that stores its positions, and returns the generation of each partition.
fn generations(world: &mut World, flushes: bool) -> [String; 2] {
    world.tasks = tasks_with(&defaults(), |spec| spec.builtin = Builtin::new(Transactional));
    world.tasks[0].flushes = flushes;
    world.start(0);
    [0, 1].map(|index| {
        let found = world.tasks[0].requests.iter().find_map(|request| match request {
            ToConnector::Generation { partition, generation } if partition.partition == index => Some(generation),
            _ => None,
        });
        found.expect("each partition has a generation").clone()
    })
}

#[test]
fn generation_changes_only_when_an_operator_moves_the_offset() {
    let mut world = World::new();
    let mut admin = HostedClient::new(&mut world.cluster, 1);
    world.write();
    // The task crashes before its first flush.
    let first = generations(&mut world, false);
    assert_eq!(world.tasks[0].put.len(), 20);
    assert_eq!(generations(&mut world, true), first);
    stop(&mut world);
    admin.ok(&mut world.cluster, alter_offset(10));
    let altered = generations(&mut world, true);
    assert_ne!(altered[0], first[0]);
    assert_eq!(altered[1], first[1]);
}
