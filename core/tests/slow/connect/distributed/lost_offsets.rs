//! Connectors whose offsets are gone although no operator has reset them.

use serde_json::json;
use tidelog_client::{Offset, Operation};
use tidelog_spi::contract::ToConnector;

use super::fixture::{Workers, source};
use crate::support::hosted::record;

/// A distributed worker and a standalone one.
const MODES: [&str; 2] = ["", "group.id="];

fn run(workers: &mut Workers, operation: Operation) {
    workers.client().ok(&mut workers.cluster, operation);
}

fn create_input(workers: &mut Workers) {
    workers.create_topic("t", 1, &[]);
    for _ in 0..2 {
        run(workers, Operation::Produce { topic: "t".to_owned(), partition: Some(0), record: record("x") });
    }
}

/// Returns the offsets that the sink's connector has received since it was last opened.
fn delivered(workers: &Workers) -> Vec<i64> {
    let mut offsets = Vec::new();
    for message in workers.received(workers.processes.len() - 1, "s-0") {
        if let ToConnector::Put { records, .. } = message {
            offsets.extend(records.iter().map(|record| record.offset));
        }
    }
    offsets
}

/// Lets a sink read two records and stops it. Then replaces the worker with one whose index is 1.
fn stopped_sink(mode: &str) -> Workers {
    let mut workers = Workers::of(1, mode);
    create_input(&mut workers);
    workers.put(0, "s", &json!({ "connector.class": "FileStreamSink", "topics": "t" }));
    workers.pass(10);
    assert_eq!(delivered(&workers), [0, 1]);
    workers.ok(0, "PUT /connectors/s/stop");
    workers.pass(2);
    workers.stop(0);
    workers.pass(12);
    workers.start(mode);
    workers.pass(5);
    workers
}

/// Resumes a connector, and returns its status once it has had time to fail for good.
fn resume(workers: &mut Workers, name: &str) -> String {
    workers.ok(1, &format!("PUT /connectors/{name}/resume"));
    workers.pass(20);
    workers.ok(1, &format!("GET /connectors/{name}/status")).to_string()
}

fn reset(workers: &mut Workers, name: &str) {
    workers.ok(1, &format!("PUT /connectors/{name}/stop"));
    workers.ok(1, &format!("DELETE /connectors/{name}/offsets"));
}

#[test]
fn sink_whose_group_has_lost_its_offset_stops_until_it_is_reset() {
    for mode in MODES {
        let mut workers = stopped_sink(mode);
        run(&mut workers, Operation::DeleteGroup { group: "connect-s".to_owned() });
        let status = resume(&mut workers, "s");
        assert!(status.contains("group connect-s in t-0 has expired or was deleted"), "{mode}: {status}");
        assert_eq!(delivered(&workers), [0; 0]);
        reset(&mut workers, "s");
        resume(&mut workers, "s");
        assert_eq!(delivered(&workers), [0, 1]);
    }
}

#[test]
fn sink_reads_a_partition_again_after_its_offset_was_reset_alone() {
    let mut workers = stopped_sink(MODES[1]);
    let change = json!({ "offsets": [{ "partition": { "kafka_topic": "t", "kafka_partition": 0 }, "offset": null }] });
    assert_eq!(workers.request(1, "PATCH /connectors/s/offsets", &change).0, 200);
    resume(&mut workers, "s");
    assert_eq!(delivered(&workers), [0, 1]);
}

#[test]
fn sink_reads_a_recreated_topic_only_from_its_first_record() {
    for (start, expected) in [(0, vec![0, 1]), (1, Vec::new())] {
        let mut workers = stopped_sink(MODES[1]);
        run(&mut workers, Operation::DeleteTopic { name: "t".to_owned() });
        create_input(&mut workers);
        let before = Some(Offset(start));
        run(&mut workers, Operation::DeleteRecords { topic: "t".to_owned(), partition: 0, before });
        let status = resume(&mut workers, "s");
        assert_eq!(delivered(&workers), expected);
        assert_eq!(status.contains("1 offsets of t-0, from 0 to 0"), start > 0, "{status}");
    }
}

#[test]
fn source_stops_if_the_offsets_topic_is_recreated_without_its_offsets() {
    let mut workers = Workers::of(1, "");
    for name in ["lost", "restored"] {
        workers.put(0, name, &source(1));
        workers.emit(0, &format!("{name}-0"), &["5"]);
    }
    workers.pass(1);
    workers.stop(0);
    workers.pass(3);
    run(&mut workers, Operation::DeleteTopic { name: "offsets".to_owned() });
    workers.fill("offsets", &[(r#"["restored",{"task":"restored-0"}]"#, json!({ "at": 5 }))]);
    workers.start("");
    workers.pass(10);
    workers.put(1, "new", &source(1));
    assert_eq!(workers.states(1, "new"), ["RUNNING w1"]);
    assert_eq!(workers.opened_at(1, "restored-0"), json!([5]));
    let status = workers.ok(1, "GET /connectors/lost/status").to_string();
    assert!(status.contains("FAILED") && status.contains("topic offsets was created again"), "{status}");
    reset(&mut workers, "lost");
    resume(&mut workers, "lost");
    assert_eq!(workers.opened_at(1, "lost-0"), json!([]));
}
