//! Source offsets in the offsets topic.

use serde_json::{Value as Json, json};
use tidelog_spi::contract::{ToConnector, TopicPartition};

use super::fixture::{Workers, source, with};

#[test]
fn source_learns_where_its_records_are_before_they_are_committed() {
    let mut workers = Workers::of(1, "");
    workers.put(0, "a", &source(1));
    workers.emit(0, "a-0", &["1", "2", "untied"]);
    workers.pass(1);
    let position = |offset| Some((TopicPartition { topic: "out".into(), partition: 0 }, offset));
    let received = workers.received(0, "a-0").iter().skip(1).filter(|it| !matches!(it, ToConnector::Credit { .. }));
    let produced = ToConnector::Produced { first: 0, positions: vec![position(0), position(1)] };
    assert_eq!(received.collect::<Vec<_>>(), [&produced, &ToConnector::Committed { through: 2 }]);
}

#[test]
fn offsets_are_altered_and_reset_on_any_worker_while_the_connector_is_stopped() {
    let mut workers = Workers::of(2, "");
    workers.put(0, "a", &source(1));
    workers.emit(workers.owner("a-0"), "a-0", &["5"]);
    let change = json!({ "offsets": [{ "partition": { "task": "a-0" }, "offset": { "at": 2 } }] });
    assert_eq!(workers.request(1, "PATCH /connectors/a/offsets", &change).0, 400);
    for (line, body, expected) in [("PATCH", change, json!([2])), ("DELETE", Json::Null, json!([]))] {
        workers.ok(0, "PUT /connectors/a/stop");
        assert_eq!(workers.request(1, &format!("{line} /connectors/a/offsets"), &body).0, 200);
        workers.ok(0, "PUT /connectors/a/resume");
        workers.pass(1);
        assert_eq!(workers.opened_at(workers.owner("a-0"), "a-0"), expected);
    }
}

#[test]
fn offsets_in_the_topic_of_a_connector_take_precedence() {
    let mut workers = Workers::new();
    let key = |task: &str| json!(["a", { "task": task }]).to_string();
    workers.fill("offsets", &[(&key("a-0"), json!({ "at": 1 })), (&key("b"), json!({ "at": 2 }))]);
    workers.fill("own", &[(&key("a-0"), json!({ "at": 3 }))]);
    workers.start("");
    workers.put(0, "a", &with(source(1), json!({ "offsets.storage.topic": "own" })));
    assert_eq!(workers.opened_at(0, "a-0"), json!([3, 2]));
    workers.emit(0, "a-0", &["4"]);
    workers.pass(1);
    let last = Some((key("a-0"), r#"{"at":4}"#.to_owned()));
    assert_eq!(["own", "offsets"].map(|topic| workers.read(topic).pop()), [last.clone(), last]);
}

#[test]
fn unusable_offsets_topic_fails_only_its_connector() {
    let mut workers = Workers::of(1, "");
    workers.create_topic("own", 1, &[]);
    workers.put(0, "a", &with(source(1), json!({ "offsets.storage.topic": "own" })));
    workers.put(0, "b", &source(1));
    let task = workers.ok(0, "GET /connectors/a/tasks/0/status");
    assert!(task["state"] == "FAILED" && task["trace"].to_string().contains("cleanup.policy"), "{task}");
    assert_eq!(workers.states(0, "b"), ["RUNNING w0"]);
}
