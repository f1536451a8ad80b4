//! The commands for a node with a schema registry: its topic is protected, and its compatibility levels can be set.

use std::fs;

use serde_json::Value;
use tidelog_core::connect::builtin::Request;
use tidelog_core::time::Duration;
use tidelog_service::web::UreqClient;
use tidelog_testkit::{Scratch, eventually, free_address};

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
        assert!(stderr.contains("the schema registry") && stderr.contains("--force"), "{line}: {stderr}");
    }
    // Retention does not apply to a compacted topic.
    run("topic alter _schemas -c retention.ms=1d").expect("the change is harmless");
    for line in ["topic delete -r .*", "kafka-script -- kafka-topics.sh --delete --topic .*"] {
        run("topic create own").expect("the topic does not exist");
        run(line).expect(line);
        assert_eq!(run("topic list -r .*").as_deref(), Ok("_schemas\n"), "{line}");
    }
    assert_eq!(run("topic delete _schemas --force").as_deref(), Ok("deleted topic _schemas\n"));
}
