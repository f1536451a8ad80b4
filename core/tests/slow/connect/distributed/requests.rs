//! The REST API of a cluster.

use serde_json::{Value as Json, json};
use tidelog_connect::WorkerEffect;

use super::fixture::{Workers, source, task_id, with};

fn post(name: &str) -> Json {
    json!({ "name": name, "config": source(1) })
}

#[test]
fn concurrent_creations_all_succeed_and_a_name_is_created_once() {
    let mut workers = Workers::of(3, "");
    let distinct: Vec<u64> =
        (0..30).map(|nth| workers.submit(nth % 3, "POST /connectors", &post(&format!("c{nth}")))).collect();
    let same: Vec<u64> = (0..6).map(|nth| workers.submit(nth % 3, "POST /connectors", &post("same"))).collect();
    assert!(distinct.into_iter().all(|id| workers.response(id).0 == 201));
    let mut codes: Vec<u16> = same.into_iter().map(|id| workers.response(id).0).collect();
    codes.sort_unstable();
    assert_eq!(codes, [201, 409, 409, 409, 409, 409]);
    (0..3).for_each(|nth| assert_eq!(workers.ok(nth, "GET /connectors").as_array().map(Vec::len), Some(31)));
}

#[test]
fn connectors_and_target_states_survive_a_restart_of_all_workers() {
    let mut workers = Workers::of(1, "");
    ["a", "b"].iter().for_each(|name| workers.put(0, name, &source(1)));
    workers.ok(0, "PUT /connectors/b/pause");
    workers.stop(0);
    workers.pass(1);
    workers.start("");
    workers.pass(2);
    assert_eq!([workers.states(1, "a"), workers.states(1, "b")], [["RUNNING w1"], ["PAUSED w1"]]);
}

#[test]
fn identical_put_writes_nothing() {
    let mut workers = Workers::of(1, "");
    workers.put(0, "a", &source(1));
    let before = workers.read("configs");
    workers.put(0, "a", &source(1));
    workers.ok(0, "PUT /connectors/a/resume");
    assert_eq!(workers.read("configs"), before);
}

#[test]
fn without_brokers_a_read_is_stale_and_a_write_is_not_applied() {
    let mut workers = Workers::of(1, "");
    workers.put(0, "a", &source(1));
    workers.processes[0].is_cut_off = true;
    let read = workers.submit(0, "GET /connectors", &Json::Null);
    assert_eq!(workers.response(read), (200, json!(["a"]), true));
    let (code, body) = workers.request(0, "DELETE /connectors/a", &Json::Null);
    assert!(code == 500 && body["message"].to_string().contains("was not applied"), "{body}");
    workers.processes[0].is_cut_off = false;
    workers.pass(10);
    assert_eq!(workers.states(0, "a"), ["RUNNING w0"]);
}

#[test]
fn health_reports_a_worker_that_is_still_starting() {
    let mut workers = Workers::new();
    workers.start("");
    workers.processes[0].is_cut_off = true;
    assert_eq!(workers.request(0, "GET /health", &Json::Null).1["status"], "starting");
    assert_eq!(workers.request(0, "GET /connectors", &Json::Null).0, 503);
    workers.processes[0].is_cut_off = false;
    workers.pass(5);
    assert_eq!(workers.ok(0, "GET /health")["status"], "healthy");
}

#[test]
fn secret_is_resolved_by_the_owner_at_each_start_and_never_stored() {
    let mut workers = Workers::of(1, "");
    let sink = json!({ "connector.class": "FileStreamSink", "topics": "t", "file": "${env:FILE}" });
    workers.put(0, "s", &with(sink, json!({ "password": "${env:PASSWORD}" })));
    let file = |workers: &Workers| workers.processes[0].tasks[&task_id("s-0")].builtin.file().map(str::to_owned);
    assert_eq!(file(&workers).as_deref(), Some("first"));
    assert_eq!(workers.ok(0, "GET /connectors/s/config")["password"], "${env:PASSWORD}");
    assert!(workers.read("configs").iter().all(|(_, value)| !value.contains("first")));

    workers.secret = Err("the variable is not set".to_owned());
    workers.ok(0, "POST /connectors/s/tasks/0/restart");
    workers.pass(1);
    let task = workers.ok(0, "GET /connectors/s/tasks/0/status");
    assert!(task["state"] == "FAILED" && task["trace"].to_string().contains("is not set"), "{task}");

    workers.secret = Ok("second".to_owned());
    workers.ok(0, "POST /connectors/s/restart?includeTasks=true&onlyFailed=true");
    workers.pass(1);
    assert_eq!(file(&workers).as_deref(), Some("second"));
}

#[test]
fn active_topics_are_shared_and_can_be_reset_on_any_worker() {
    let mut workers = Workers::of(2, "");
    workers.put(0, "a", &source(1));
    let (owner, other) = (workers.owner("a-0"), 1 - workers.owner("a-0"));
    for value in ["1", "2"] {
        workers.emit(owner, "a-0", &[value]);
        workers.pass(1);
        assert_eq!(workers.ok(other, "GET /connectors/a/topics")["a"]["topics"], json!(["out"]));
        workers.ok(other, "PUT /connectors/a/topics/reset");
        workers.pass(1);
        assert_eq!(workers.ok(owner, "GET /connectors/a/topics")["a"]["topics"], json!([]));
    }
}

#[test]
fn log_level_of_the_cluster_reaches_only_running_workers() {
    let mut workers = Workers::of(2, "");
    assert_eq!(workers.request(0, "PUT /admin/loggers/root?scope=cluster", &json!({ "level": "debug" })).0, 204);
    workers.start("");
    workers.pass(3);
    let effect = WorkerEffect::SetLogLevel { logger: "root".to_owned(), level: "DEBUG".to_owned() };
    assert_eq!([1, 2].map(|nth| workers.processes[nth].log.contains(&effect)), [true, false]);
}
