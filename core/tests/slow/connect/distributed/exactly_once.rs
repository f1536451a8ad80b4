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
fn busy_source_commits_later_unless_its_boundary_is_stated() {
    let large = "x".repeat(300_000);
    for (settings, value, early) in
        [(json!({}), &large[..], 2), (json!({}), "x", 4), (json!({ "transaction.boundary": "poll" }), &large, 4)]
    {
        let mut workers = running(1, settings);
        workers.emit(0, "a-0", &["1"]);
        workers.pass(1);
        workers.emit(0, "a-0", &["2"]);
        workers.emit(0, "a-0", &[value, "3"]);
        (0..20).for_each(|_| workers.tick());
        assert_eq!(workers.output().len(), early);
        workers.pass(1);
        assert_eq!(workers.output().len(), 4);
    }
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
fn rejected_record_aborts_its_transaction() {
    let mut workers = running(1, json!({}));
    workers.create_topic("out", 1, &[("max.message.bytes", "1000")]);
    workers.emit(0, "a-0", &[&"x".repeat(2_000), "1"]);
    (0..20).for_each(|_| workers.tick());
    let task = workers.ok(0, "GET /connectors/a/tasks/0/status");
    assert!(task["trace"].to_string().contains("errors.tolerance=all"), "{task}");
    assert!(workers.output().is_empty());
}

#[test]
fn transaction_commits_without_its_rejected_records_if_errors_are_tolerated() {
    let mut workers = running(1, json!({ "errors.tolerance": "all", "errors.deadletterqueue.topic.name": "dead" }));
    workers.create_topic("out", 1, &[("max.message.bytes", "1000")]);
    let large = "x".repeat(2_000);
    workers.emit(0, "a-0", &[&large, "1", "2", &large, "3", &large, &large, "4", "5", "6"]);
    workers.pass(3);
    workers.emit(0, "a-0", &["7"]);
    workers.pass(1);
    assert_eq!(workers.output(), ["1", "2", "3", "4", "5", "6", "7"]);
    assert_eq!((workers.read("dead").len(), workers.launches.len()), (4, 1));
}

#[test]
fn source_that_cannot_replay_commits_without_offsets() {
    let mut workers = running(1, json!({ "replays": false, "errors.tolerance": "all" }));
    workers.create_topic("out", 1, &[("max.message.bytes", "1000")]);
    // The first transaction has only a rejected record.
    for value in [&"x".repeat(2_000), "a", "b"] {
        workers.emit(0, "a-0", &[value]);
        workers.pass(1);
    }
    assert_eq!((workers.output(), workers.launches.len()), (vec!["a".to_owned(), "b".to_owned()], 1));
}

#[test]
fn source_that_claims_to_replay_fails_without_offsets() {
    let mut workers = running(1, json!({ "producer.override.transaction.timeout.ms": 2000 }));
    workers.emit(0, "a-0", &["a"]);
    workers.pass(3);
    assert!(format!("{:?}", workers.processes[0].log).contains("sent no source offset"));
}

#[test]
fn by_default_only_a_source_that_can_replay_uses_transactions() {
    for (replays, expected) in [(true, vec!["1"]), (false, vec!["1", "x"])] {
        let mut workers = Workers::of(1, "");
        workers.put(0, "a", &with(source(1), json!({ "replays": replays })));
        workers.emit(0, "a-0", &["1", "x"]);
        workers.pass(1);
        assert_eq!(workers.output(), expected);
    }
}

#[test]
fn by_default_records_without_offsets_commit_before_their_transaction_times_out() {
    let mut workers = Workers::of(1, "producer.transaction.timeout.ms=2000");
    workers.put(0, "a", &source(1));
    workers.emit(0, "a-0", &["x"]);
    workers.pass(3);
    assert_eq!((workers.output(), workers.launches.len()), (vec!["x".to_owned()], 1));
    assert!(format!("{:?}", workers.processes[0].log).contains("without a source offset"));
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
