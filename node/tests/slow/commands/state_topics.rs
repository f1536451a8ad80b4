//! The topics of services are protected, and a registry's compatibility levels can be set.

use std::fs;

use serde_json::Value;
use tidelog_protocol::time::Duration;
use tidelog_rest::Request;
use tidelog_service::web::UreqClient;
use tidelog_testkit::{Scratch, eventually, free_address, wait_until};

use super::Cluster;
use crate::common::worker::Worker;
use crate::common::{await_address, node_command, tidelog};

#[test]
fn registry_keeps_its_topic_and_its_levels() {
    let scratch = Scratch::new();
    let url = format!("http://{}", free_address());
    for (name, text) in [
        ("registry.properties", format!("listeners={url}")),
        ("expiring.properties", "topic=_schemas\ncleanup.policy=delete\nretention.ms=1d".to_owned()),
    ] {
        fs::write(scratch.join(name), text).expect("the directory is writable");
    }
    let mut node = node_command(&scratch.join("data"))
        .args(["--schema-registry", "--schema-registry-config"])
        .arg(scratch.join("registry.properties"))
        .spawn();
    let address = await_address(&mut node).to_string();
    let run = |line: &str| {
        let server = if line.starts_with("schema") { ["--url", &url] } else { ["--bootstrap-server", &address] };
        let output = tidelog().current_dir(scratch.path()).args(line.split(' ')).args(server).output();
        let [stdout, stderr] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).expect("text"));
        if output.status.success() { Ok(stdout) } else { Err(stderr) }
    };
    assert_eq!(eventually(|| run("schema compatibility-level get")), "BACKWARD\n");
    run("schema compatibility-level set --level full").expect("the level is valid");
    run("schema compatibility set a/b --level NONE").expect("the level is valid");
    let levels = run("schema compatibility-level get a/b c --global");
    assert_eq!(levels.as_deref(), Ok("FULL\na/b  NONE  (subject)\nc  FULL  (global)\n"));

    let status: Value = run("cluster status --json").expect("the broker runs").parse().expect("JSON");
    let request =
        Request { method: "GET", url: format!("{url}/v1/metadata/id"), headers: Vec::new(), body: Vec::new().into() };
    let timeout = Duration::from_secs(30);
    let response = UreqClient::new(timeout, timeout).call(&request, true).expect("the registry runs");
    let ids: Value = serde_json::from_slice(&response.body).expect("JSON");
    assert_eq!(ids["scope"]["clusters"]["kafka-cluster"], status["cluster"]);

    // The brokers refuse this change too, so it is safe while a slow registry still joins its group.
    wait_until(|| run("topic alter _schemas -p 1").is_err_and(|stderr| stderr.contains("--accept-data-loss")));
    for line in [
        "topic delete _schemas",
        "topic delete-records _schemas --before end",
        "topic trim-prefix _schemas -o end",
        "topic add-partitions _schemas -n 1",
        "topic alter _schemas -p 2",
        "topic alter _schemas -c cleanup.policy=delete -c retention.ms=1d",
        "apply -f expiring.properties",
        "kafka-script -- kafka-topics.sh --delete --topic _schemas",
    ] {
        let stderr = run(line).expect_err(line);
        assert!(stderr.contains("the schema registry") && stderr.contains("do it anyway"), "{line}: {stderr}");
    }
    // Retention does not apply to a compacted topic.
    run("topic alter _schemas -c retention.ms=1d").expect("the change is harmless");
    assert_eq!(run("group list").as_deref(), Ok(""));
    for line in ["topic delete -r .* --accept-data-loss", "kafka-script -- kafka-topics.sh --delete --topic .*"] {
        run("topic create own").expect("the topic does not exist");
        run(line).expect(line);
        assert_eq!(run("topic list -r .*").as_deref(), Ok("_schemas\n"), "{line}");
    }
    assert_eq!(run("topic delete _schemas --force").as_deref(), Ok("deleted topic _schemas\n"));
}

#[test]
fn topic_of_a_registry_stays_protected_after_it_has_stopped() {
    let cluster = Cluster::start();
    cluster.exits(0, "topic create _schemas -c cleanup.policy=compact", "");
    assert_eq!(cluster.ok(&["topic", "delete", "_schemas"], ""), "deleted topic _schemas\n");

    let scratch = Scratch::new();
    fs::write(scratch.join("registry.properties"), "kafkastore.topic=types").expect("the directory is writable");
    fs::write(scratch.join("int.avsc"), r#""int""#).expect("the directory is writable");
    let address = free_address();
    let mut registry = cluster
        .command(&["schema", "server", "--command-config=registry.properties", &format!("--listen={address}")])
        .current_dir(scratch.path())
        .spawn();
    // The brokers refuse this change too.
    let refusal = || cluster.exits(1, "topic alter types -p 1", "").1;
    wait_until(|| refusal().contains("holds the state of the schema registry"));
    let register = ["schema", "register", "s", "int.avsc", &format!("--url=http://{address}")];
    wait_until(|| tidelog().args(register).current_dir(scratch.path()).output().status.success());

    registry.stop();
    assert!(cluster.exits(1, "topic delete types", "").1.contains("holds the state of the schema registry"));
    assert_eq!(cluster.ok(&["topic", "delete", "types", "--accept-data-loss"], ""), "deleted topic types\n");
}

#[test]
fn topics_of_connect_and_sql_are_protected() {
    let mut node = Worker::new(
        "group.id=workers\nconfig.storage.topic=a-configs\noffset.storage.topic=a-offsets\n\
         status.storage.topic=a-states\noffset.storage.partitions=1\nstatus.storage.partitions=1\n",
    );
    node.write("in", "line\n");
    node.write(
        "source.properties",
        "name=s\nconnector.class=FileStreamSource\nfile=in\ntopic=t\noffsets.storage.topic=own",
    );
    node.start(&[&format!("--sql={}", free_address())]);
    let run = |line: &str| {
        let line = format!("{line} --bootstrap-server={}", node.broker);
        let output = node.run(&line.split(' ').collect::<Vec<_>>(), b"");
        (output.status.success(), String::from_utf8(output.stderr).expect("text"))
    };
    wait_until(|| run(&format!("apply -f source.properties --url=http://{}", node.rest)).0);
    for (topic, owner) in [
        ("a-configs", "Connect"),
        ("a-offsets", "Connect"),
        ("a-states", "Connect"),
        ("own", "Connect"),
        ("_tidelog-sql-default_-configs", "SQL"),
    ] {
        // The brokers refuse this change too, so it is safe while the service still starts.
        wait_until(|| run(&format!("topic alter {topic} -p 1")).1.contains("--accept-data-loss"));
        let (is_deleted, stderr) = run(&format!("topic delete {topic}"));
        assert!(!is_deleted && stderr.contains(owner), "{topic}: {stderr}");
    }
    let statuses = ["consume", "a-states", "-e", "-f", "%k", "-b", &node.broker.to_string()].map(str::to_owned);
    wait_until(|| String::from_utf8_lossy(&tidelog().args(&statuses).output().stdout).contains("status-topic-t:"));
    assert!(run("topic delete t").1.contains("connector s uses topic t"));
    for line in ["topic create connect-configs -c cleanup.policy=compact", "topic delete connect-configs"] {
        assert_eq!(run(line), (true, String::new()), "{line}");
    }
}
