//! Connectors neither reach the worker's files and secrets, nor write what a transform was meant to hide.

use std::fs;
use std::os::unix::fs::symlink;

use serde_json::{Value as Json, json};
use tidelog_testkit::eventually;

use crate::common::worker::{Response, Worker};

const OWN: &str = "leads to files of the worker or the broker";
const CLUSTER: &str = "group.id=g\nconfig.storage.topic=configs\noffset.storage.topic=offsets\n\
    offset.storage.partitions=1\nstatus.storage.topic=statuses\nstatus.storage.partitions=1";
const SMALL_LOG: &str = "--config=transaction.state.log.num.partitions=1";

fn source(file: &str) -> Json {
    json!({ "connector.class": "FileStreamSource", "file": file, "topic": "lines" })
}

fn sink(file: &str) -> Json {
    json!({ "connector.class": "FileStreamSink", "file": file, "topics": "lines" })
}

fn put(worker: &Worker, name: &str, config: &Json) -> Response {
    worker.http(&format!("PUT /connectors/{name}/config"), "", &config.to_string())
}

#[track_caller]
fn assert_refused(worker: &Worker, config: &Json, why: &str) {
    let response = put(worker, "c", config);
    assert!(response.code == 400 && response.text.contains(why), "{config}: {response:?}");
}

fn await_status(worker: &Worker, name: &str, is_expected: impl Fn(&str) -> bool) {
    eventually(|| {
        let status = worker.http(&format!("GET /connectors/{name}/tasks/0/status"), "", "").text;
        if is_expected(&status) { Ok(()) } else { Err(status) }
    });
}

#[test]
fn connector_from_a_request_cannot_name_the_files_of_the_node() {
    let providers = "config.providers=file\nconfig.providers.file.class=FileConfigProvider";
    let mut worker = Worker::new(&format!("{providers}\nvalue.converter.bearer.auth.token=${{file:secrets:token}}"));
    worker.write("secrets", "token=hush\n");
    worker.write("server.properties", "tidelog.audit.file=audit.log\n");
    worker.write("own.properties", "name=own\nconnector.class=FileStreamSource\nfile=secrets\ntopic=own");
    symlink("data/new", worker.path("dangling")).unwrap();
    fs::hard_link(worker.path("worker.properties"), worker.path("second-name")).unwrap();
    worker.start(&["own.properties", "--config-file=server.properties"]);
    worker.await_records("own", &["token=hush"]);

    let files = ["worker.properties", "own.properties", "server.properties", "secrets", "audit.log", "data/meta.json"];
    for file in files.into_iter().chain(["absent/../secrets", "dangling", "second-name", ".", "/proc/self/environ"]) {
        assert_refused(&worker, &source(file), OWN);
        assert_refused(&worker, &sink(file), OWN);
    }
    for (key, value) in [
        ("topic", "${file:worker.properties:listeners}"),
        ("connection.url", "jdbc:sqlite:file:d%61ta/new.db"),
        ("connection.url", "jdbc:postgresql://127.0.0.1/shop?sslkey=secrets"),
        ("source.cluster.ssl.keystore.location", "secrets"),
        ("source.cluster.sasl.jaas.config", r#"Module required ssl.keystore.location = "secrets";"#),
    ] {
        let mut config = source("in");
        config[key] = json!(value);
        assert_refused(&worker, &config, OWN);
    }
    assert_eq!(worker.http("PATCH /connectors/own/config", "", r#"{"topic":"other"}"#).code, 400);
    assert_eq!(put(&worker, "c", &source("in")).code, 201);
}

#[test]
fn file_that_becomes_a_link_to_the_worker_is_not_read() {
    let mut worker = Worker::new("");
    worker.start(&[]);
    assert_eq!(put(&worker, "c", &source("in")).code, 201);
    await_status(&worker, "c", |status| status.contains("waiting for the file"));
    symlink("worker.properties", worker.path("in")).unwrap();
    await_status(&worker, "c", |status| status.contains(OWN));
}

#[test]
fn allowed_paths_also_confine_a_connector_that_is_already_stored() {
    const OUTSIDE: &str = "is outside the worker's tidelog.allowed.paths";
    let mut worker = Worker::new(CLUSTER);
    worker.start(&[SMALL_LOG]);
    assert_eq!(put(&worker, "old", &sink("out")).code, 201);
    worker.process().stop();

    let settings = fs::read_to_string(worker.path("worker.properties")).unwrap();
    worker.write("worker.properties", format!("{settings}\ntidelog.alowed.paths=logs"));
    let output = worker.run(&["connect", "distributed", "worker.properties"], b"");
    assert!(String::from_utf8_lossy(&output.stderr).contains("tidelog.allowed.paths"), "{output:?}");
    worker.write("worker.properties", format!("{settings}\ntidelog.allowed.paths=logs, data"));
    worker.start(&[SMALL_LOG]);
    await_status(&worker, "old", |status| status.contains("FAILED") && status.contains(OUTSIDE));
    for file in ["out", "logs/../out", "logs-old/out"] {
        assert_refused(&worker, &sink(file), OUTSIDE);
    }
    assert_refused(&worker, &sink("data/out"), OWN);
    assert_eq!(put(&worker, "c", &source("logs/in")).code, 201);
}

#[test]
fn sink_does_not_read_the_config_topic() {
    let mut worker = Worker::new(CLUSTER);
    worker.start(&[SMALL_LOG]);
    let mut config = json!({ "connector.class": "FileStreamSink", "file": "out", "topics": "configs" });
    assert_refused(&worker, &config, "holds the secrets of all connectors");
    config["topics"] = Json::Null;
    config["topics.regex"] = json!("configs|statuses");
    assert_eq!(put(&worker, "c", &config).code, 201);
    let broker = format!("--bootstrap-server={}", worker.broker);
    eventually(|| {
        let group = worker.run(&["group", "describe", "connect-c", &broker], b"").stdout;
        let group = String::from_utf8_lossy(&group).into_owned();
        assert!(!group.contains("configs"), "{group}");
        if group.contains("statuses") { Ok(()) } else { Err(group) }
    });
}

#[test]
fn near_miss_stops_a_task_that_tolerates_errors() {
    let mut worker = Worker::new("");
    worker.write("in", "4111\n");
    worker.start(&[]);
    assert_eq!(put(&worker, "plain", &source("in")).code, 201);
    worker.await_records("lines", &["4111"]);
    for (name, mut config) in [("source", source("in")), ("sink", sink("out"))] {
        for (key, value) in [
            ("errors.tolerance", "all"),
            ("transforms", "wrap,mask"),
            ("transforms.wrap.type", "HoistField$Value"),
            ("transforms.wrap.field", "card"),
            ("transforms.mask.type", "MaskField$Value"),
            ("transforms.mask.fields", "crad"),
        ] {
            config[key] = json!(value);
        }
        assert_eq!(put(&worker, name, &config).code, 201);
        await_status(&worker, name, |status| status.contains("trace") && status.contains("does not hide the field"));
    }
    worker.await_records("lines", &["4111"]);
    assert_eq!(fs::read_to_string(worker.path("out")).unwrap_or_default(), "");
}

#[test]
fn status_of_a_file_source_names_the_missing_file_until_it_exists() {
    let mut worker = Worker::new("");
    worker.start(&[]);
    assert_eq!(put(&worker, "c", &source("in")).code, 201);
    await_status(&worker, "c", |status| {
        status.contains(r#""progress":"waiting for the file in, which does not exist""#)
    });
    worker.write("in", "");
    await_status(&worker, "c", |status| status.contains("RUNNING") && !status.contains("progress"));
}

#[test]
fn folder_of_a_config_provider_is_no_source() {
    let provider = "config.providers.file.class=FileConfigProvider\nconfig.providers.file.param.allowed.paths=vault";
    let mut worker = Worker::new(&format!("config.providers=file\n{provider}"));
    fs::create_dir(worker.path("vault")).unwrap();
    worker.start(&[]);
    assert_refused(&worker, &source("vault/db"), OWN);
}

#[test]
fn topic_of_a_standalone_source_is_not_deleted_without_consent() {
    let mut worker = Worker::new("");
    worker.write("in", "one\n");
    worker.start(&[]);
    assert_eq!(put(&worker, "c", &source("in")).code, 201);
    worker.await_records("lines", &["one"]);
    eventually(|| {
        let used = worker.http("GET /connectors/c/topics", "", "").text;
        if used.contains("lines") { Ok(()) } else { Err(used) }
    });
    worker.write("client", format!("bootstrap.servers={}\nconnect.url=http://{}", worker.broker, worker.rest));
    let output = worker.run(&["topic", "delete", "lines", "--command-config", "client"], b"");
    assert!(String::from_utf8_lossy(&output.stderr).contains("connector c uses topic lines"), "{output:?}");
}
