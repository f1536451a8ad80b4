//! Distributed Connect workers in real processes.

use serde_json::json;
use tidelog_testkit::eventually;

use crate::common::worker::Worker;

const CLUSTER: &str = "group.id=g\nconfig.storage.topic=configs\noffset.storage.topic=offsets\n\
    offset.storage.partitions=1\nstatus.storage.topic=statuses\nstatus.storage.partitions=1\n\
    rest.advertised.host.name=first\nrest.advertised.port=1";
const SMALL_LOG: &str = "--config=transaction.state.log.num.partitions=1";

fn stderr(worker: &Worker, arguments: &[&str]) -> String {
    let output = worker.run(arguments, b"");
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn worker_inside_a_node_creates_the_connectors_of_its_files_and_keeps_their_offsets_in_a_topic() {
    let mut worker = Worker::new(CLUSTER);
    worker.write("in", "a\nb\n");
    worker.write("source.properties", "name=s\nconnector.class=FileStreamSource\nfile=in\ntopic=lines");
    worker.start(&["source.properties", SMALL_LOG]);
    worker.await_records("lines", &["a", "b"]);
    eventually(|| {
        let offsets = worker.http("GET /connectors/s/offsets", "", "").body;
        if offsets["offsets"][0]["offset"]["position"] == 4 { Ok(()) } else { Err(offsets) }
    });
    let status = worker.http("GET /connectors/s/tasks/0/status", "", "").body;
    assert_eq!((&status["state"], &status["worker_id"]), (&json!("RUNNING"), &json!("first:1")));
    assert!(!worker.path("data/connect.offsets").exists());
}

#[test]
fn worker_exits_with_an_error_if_it_cannot_use_a_topic() {
    let mut node = Worker::new("");
    node.start(&[]);
    assert!(node.run(&["topic", "create", "configs", "-b", &node.broker.to_string()], b"").status.success());
    node.write(
        "cluster.properties",
        format!("bootstrap.servers={}\nlisteners=http://127.0.0.1:0\n{CLUSTER}", node.broker),
    );
    let error = stderr(&node, &["connect", "distributed", "cluster.properties"]);
    assert!(error.contains("topic configs (config.storage.topic) has cleanup.policy=delete"), "{error}");
}

#[test]
fn command_must_match_the_mode_of_the_file() {
    let error = stderr(&Worker::new(CLUSTER), &["connect", "standalone", "worker.properties"]);
    assert!(error.contains("run `tidelog connect distributed`"), "{error}");
    let error = stderr(&Worker::new(""), &["connect", "distributed", "worker.properties"]);
    assert!(error.contains("group.id is missing"), "{error}");
}
