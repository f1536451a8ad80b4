//! The exactly-once sources and the stored connectors of a standalone worker, which the same fixture hosts.

use serde_json::{Value as Json, json};
use tidelog_client::Operation;
use tidelog_connect::WorkerEffect;
use tidelog_spi::contract::ToConnector;

use super::fixture::{Workers, source, with};

/// The file gets the offsets of the first transaction at once, and those of the others only when the task stops.
const STANDALONE: &str = "group.id=\noffset.flush.interval.ms=600000";
const DISABLED: &str = "exactly.once.source.support=disabled";

/// Starts a worker whose source has committed `1` and `2`, and whose file has only the first.
fn ahead_of_file() -> Workers {
    let mut workers = Workers::of(1, STANDALONE);
    workers.put(0, "a", &source(1));
    workers.pass(2);
    for value in ["1", "2"] {
        workers.emit(0, "a-0", &[value]);
        workers.pass(1);
    }
    assert_eq!(workers.output(), ["1", "2"]);
    workers
}

/// Kills the last worker, and starts one with these further settings on its file. Returns its index.
fn restart(workers: &mut Workers, settings: &str) -> usize {
    workers.processes.last_mut().expect("a worker").is_paused = true;
    let nth = workers.start(&format!("{STANDALONE}\n{settings}"));
    workers.pass(3);
    nth
}

fn file(workers: &Workers) -> String {
    String::from_utf8_lossy(&workers.offsets_file).into_owned()
}

fn has_warned(workers: &Workers, nth: usize, text: &str) -> bool {
    workers.processes[nth].log.iter().any(|it| matches!(it, WorkerEffect::Warning(warning) if warning.contains(text)))
}

#[test]
fn killed_source_resumes_after_its_last_transaction_and_its_open_one_is_aborted() {
    let mut workers = ahead_of_file();
    workers.emit(0, "a-0", &["open"]);
    workers.pass(1);
    assert!(!file(&workers).contains(r#"{"at":2}"#));
    let nth = restart(&mut workers, "");
    assert_eq!(workers.opened_at(nth, "a-0"), json!([2]));
    assert!(file(&workers).contains(r#"{"at":2}"#));
    workers.emit(nth, "a-0", &["3"]);
    workers.pass(1);
    assert_eq!(workers.output(), ["1", "2", "3"]);
}

#[test]
fn source_learns_of_a_commit_only_once_the_file_has_it() {
    let mut workers = ahead_of_file();
    let commits = workers.received(0, "a-0").iter().filter(|it| matches!(it, ToConnector::Committed { .. }));
    assert_eq!(commits.collect::<Vec<_>>(), [&ToConnector::Committed { through: 1 }]);
    workers.stop(0);
    workers.pass(1);
    let nth = restart(&mut workers, DISABLED);
    assert_eq!(workers.opened_at(nth, "a-0"), json!([2]));
}

#[test]
fn offsets_that_were_saved_without_transactions_override_the_topic() {
    let mut workers = ahead_of_file();
    let nth = restart(&mut workers, DISABLED);
    workers.emit(nth, "a-0", &["7"]);
    workers.pass(1);
    let nth = restart(&mut workers, "");
    assert_eq!(workers.opened_at(nth, "a-0"), json!([7]));
}

#[test]
fn altered_and_reset_offsets_override_the_topic_after_a_crash() {
    let other = json!({ "offsets": [{ "partition": { "task": "b" }, "offset": { "at": 9 } }] });
    for (method, body, expected) in [("PATCH", other, json!([2, 9])), ("DELETE", Json::Null, json!([]))] {
        let mut workers = ahead_of_file();
        // The worker dies before its task has stopped.
        workers.processes[0].tasks.clear();
        workers.ok(0, "PUT /connectors/a/stop");
        let nth = restart(&mut workers, "");
        assert_eq!(workers.request(nth, &format!("{method} /connectors/a/offsets"), &body).0, 200);
        let nth = restart(&mut workers, "");
        workers.ok(nth, "PUT /connectors/a/resume");
        workers.pass(2);
        assert_eq!(workers.opened_at(nth, "a-0"), expected);
    }
}

#[test]
fn source_stops_if_the_topic_is_lost_until_its_offsets_are_altered() {
    let mut workers = ahead_of_file();
    workers.stop(0);
    workers.pass(1);
    workers.client().ok(&mut workers.cluster, Operation::DeleteTopic { name: "offsets".to_owned() });
    let nth = restart(&mut workers, "");
    workers.pass(5);
    assert_eq!(workers.states(nth, "a"), [format!("FAILED w{nth}")]);
    assert!(has_warned(&workers, nth, "lacks offsets that this source has committed"));
    assert_ne!(workers.owner("a-0"), nth);
    workers.ok(nth, "PUT /connectors/a/stop");
    let offsets = workers.ok(nth, "GET /connectors/a/offsets");
    assert_eq!(workers.request(nth, "PATCH /connectors/a/offsets", &offsets).0, 200);
    workers.ok(nth, "PUT /connectors/a/resume");
    workers.pass(2);
    assert_eq!(workers.opened_at(nth, "a-0"), json!([2]));
}

#[test]
fn unusable_offsets_topic_fails_only_a_source_that_requires_exactly_once() {
    let mut workers = Workers::of(1, STANDALONE);
    workers.create_topic("offsets", 1, &[]);
    workers.put(0, "a", &source(1));
    workers.put(0, "b", &with(source(1), json!({ "exactly.once.support": "required" })));
    workers.pass(3);
    workers.emit(0, "a-0", &["1"]);
    workers.pass(1);
    assert_eq!(workers.output(), ["1"]);
    let progress = workers.ok(0, "GET /connectors/a/tasks/0/status")["progress"].to_string();
    assert!(progress.contains("at least once") && progress.contains("cleanup.policy"), "{progress}");
    assert!(workers.launches.iter().all(|(task, _)| task == "a-0") && has_warned(&workers, 0, "task b-0 failed"));
}

#[test]
fn accepted_connectors_survive_with_their_states_and_references() {
    let mut workers = Workers::of(1, STANDALONE);
    workers.put(0, "a", &with(source(1), json!({ "word": "${env:WORD}" })));
    workers.put(0, "b", &with(source(1), json!({ "password": "hush" })));
    workers.ok(0, "PUT /connectors/a/pause");
    workers.ok(0, "DELETE /connectors/b");
    assert!(!file(&workers).contains("hush") && !file(&workers).contains("first"));
    let nth = restart(&mut workers, "test.bare=true");
    let connector = &workers.ok(nth, "GET /connectors/a/status")["connector"];
    assert!(connector["state"] == "UNASSIGNED" && connector["trace"].to_string().contains("example.Source"));
    let nth = restart(&mut workers, "");
    assert_eq!(workers.ok(nth, "GET /connectors"), json!(["a"]));
    assert_eq!(workers.states(nth, "a"), [format!("PAUSED w{nth}")]);
    let nth = restart(&mut workers, "tidelog.keep.connectors=false");
    assert_eq!(workers.ok(nth, "GET /connectors"), json!([]));
}

#[test]
fn paused_source_continues_when_it_is_resumed() {
    let mut workers = ahead_of_file();
    for action in ["pause", "resume"] {
        workers.ok(0, &format!("PUT /connectors/a/{action}"));
        workers.pass(2);
    }
    let states = workers.states(0, "a");
    assert!(states[0].starts_with("RUNNING"), "{states:?}");
}
