//! Sources that commit their records and offsets in one transaction.

use serde_json::{Value as Json, json};
use tidelog_spi::contract::{Class, FromConnector};

use super::fixture::{Workers, source, with};

const ENABLED: &str = "exactly.once.source.support=enabled";

fn running(count: usize, settings: Json) -> Workers {
    let mut workers = Workers::of(count, ENABLED);
    workers.put(0, "a", &with(source(1), settings));
    workers
}

#[test]
fn transaction_ends_only_after_a_record_with_an_offset() {
    let mut workers = running(1, json!({ "exactly.once.support": "required" }));
    workers.emit(0, "a-0", &["x", "1", "y"]);
    workers.pass(1);
    assert_eq!(workers.output(), ["x", "1"]);
    workers.emit(0, "a-0", &["2"]);
    workers.pass(1);
    assert_eq!(workers.output(), ["x", "1", "y", "2"]);
}

#[test]
fn transaction_lasts_for_the_interval_unless_the_task_stops() {
    let mut workers =
        running(1, json!({ "transaction.boundary": "interval", "transaction.boundary.interval.ms": 3000 }));
    workers.emit(0, "a-0", &["1"]);
    workers.pass(2);
    assert!(workers.output().is_empty());
    workers.pass(2);
    workers.emit(0, "a-0", &["2"]);
    assert_eq!(workers.output(), ["1"]);
    workers.ok(0, "PUT /connectors/a/pause");
    workers.pass(1);
    assert_eq!(workers.output(), ["1", "2"]);
}

#[test]
fn records_after_the_last_boundary_of_a_failed_connector_are_aborted() {
    let mut workers = running(1, json!({ "transaction.boundary": "connector" }));
    workers.emit(0, "a-0", &["1", "2"]);
    workers.send(0, "a-0", FromConnector::TransactionBoundary);
    workers.emit(0, "a-0", &["3"]);
    workers.send(0, "a-0", FromConnector::Failed { class: Class::Retriable, why: "gone".to_owned() });
    workers.pass(2);
    assert_eq!(workers.opened_at(0, "a-0"), json!([2]));
    workers.emit(0, "a-0", &["3"]);
    workers.send(0, "a-0", FromConnector::TransactionBoundary);
    workers.pass(1);
    assert_eq!(workers.output(), ["1", "2", "3"]);
}

#[test]
fn open_transaction_of_a_paused_worker_never_commits() {
    let mut workers = running(2, json!({ "transaction.boundary": "connector" }));
    let (old, new) = (workers.owner("a-0"), 1 - workers.owner("a-0"));
    workers.emit(old, "a-0", &["1"]);
    workers.pass(1);
    workers.processes[old].is_paused = true;
    workers.pass(8);
    workers.emit(new, "a-0", &["1"]);
    for nth in [new, old] {
        workers.send(nth, "a-0", FromConnector::TransactionBoundary);
    }
    workers.processes[old].is_paused = false;
    workers.pass(3);
    assert_eq!(workers.output(), ["1"]);
}

#[test]
fn rejected_record_fails_the_task_even_if_errors_are_tolerated() {
    let mut workers = running(1, json!({ "errors.tolerance": "all" }));
    workers.create_topic("out", 1, &[("max.message.bytes", "1000")]);
    workers.emit(0, "a-0", &[&"x".repeat(2_000), "1"]);
    (0..20).for_each(|_| workers.tick());
    let task = workers.ok(0, "GET /connectors/a/tasks/0/status");
    assert!(task["trace"].to_string().contains("cannot skip a record"), "{task}");
    assert!(workers.output().is_empty());
}

#[test]
fn guarantee_that_cannot_be_met_is_refused() {
    let stdin = json!({ "connector.class": "FileStreamSource", "topic": "t" });
    let sink = json!({ "connector.class": "FileStreamSink", "topics": "t" });
    let required = json!({ "exactly.once.support": "required" });
    let mut workers = Workers::of(1, ENABLED);
    workers.start("exactly.once.source.support=preparing");
    for (nth, config, expected) in [
        (1, with(source(1), required.clone()), "needs exactly.once.source.support=enabled"),
        (0, with(stdin.clone(), required.clone()), "does not replay"),
        (0, with(sink, required), "only to source connectors"),
        (0, with(stdin, json!({ "transaction.boundary": "connector" })), "not supported by this connector"),
        (0, with(source(1), json!({ "transaction.boundary.interval.ms": 30001 })), "half of the transaction timeout"),
        (0, with(source(1), json!({ "transaction.boundary": "batch" })), "must be poll, interval or connector"),
    ] {
        let (code, body) = workers.request(nth, "PUT /connectors/a/config", &config);
        assert!(code == 400 && body["message"].to_string().contains(expected), "{body}");
    }
}
