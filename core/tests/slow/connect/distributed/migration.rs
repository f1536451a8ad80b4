//! Topics that Apache Kafka's workers have written.

use serde_json::json;

use super::fixture::Workers;

fn adopted() -> Workers {
    let mut workers = Workers::new();
    let connector = |name: &str, class: &str| json!({ "properties": { "name": name, "connector.class": class } });
    workers.fill(
        "configs",
        &[
            ("session-key", json!({ "key": "c2VjcmV0", "algorithm": "HmacSHA256", "creation-timestamp": 1 })),
            ("connector-a", connector("a", "example.Source")),
            ("task-a-0", json!({ "properties": { "task.class": "example.SourceTask" } })),
            ("commit-a", json!({ "tasks": 1 })),
            ("connector-stopped", connector("stopped", "example.Source")),
            ("target-state-stopped", json!({ "state": "PAUSED", "state.v2": "STOPPED" })),
            ("connector-java", connector("java", "io.debezium.connector.oracle.OracleConnector")),
        ],
    );
    workers.fill("offsets", &[(r#"["a", {"task": "a-0"}]"#, json!({ "at": 41 }))]);
    workers.fill("statuses", &[("status-task-a-0", json!({ "state": "FAILED", "worker_id": "old", "generation": 9 }))]);
    workers.start("");
    workers.pass(3);
    workers
}

#[test]
fn connectors_continue_at_their_offsets_and_keep_the_spelling_of_keys() {
    let mut workers = adopted();
    assert_eq!(workers.states(0, "a"), ["RUNNING w0"]);
    assert_eq!(workers.ok(0, "GET /connectors/stopped/status")["connector"]["state"], "STOPPED");
    assert_eq!(workers.opened_at(0, "a-0"), json!([41]));
    workers.emit(0, "a-0", &["42"]);
    workers.pass(1);
    assert_eq!(workers.read("offsets")[1], (r#"["a", {"task": "a-0"}]"#.to_owned(), r#"{"at":42}"#.to_owned()));
}

#[test]
fn connector_of_a_java_class_is_kept_and_stays_unassigned() {
    let mut workers = adopted();
    let connector = &workers.ok(0, "GET /connectors/java/status")["connector"];
    assert!(connector["state"] == "UNASSIGNED" && connector["trace"].to_string().contains("Java"), "{connector}");
    assert_eq!(workers.read("configs").iter().filter(|(key, _)| key.ends_with("-java")).count(), 1);
}
