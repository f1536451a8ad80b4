//! The flags, JSON keys, HTTP routes, metric names and log targets of all releases still exist.

use std::collections::BTreeSet;
use std::fs;

use serde_json::Value;
use tidelog_testkit::{Command, Scratch, eventually, free_address};

use crate::common::broker_process::{AUTHORIZER_FLAGS, BrokerProcess, TIERED_FLAG, binary, http};
use crate::common::snapshot::{assert_flags, check_keys, content_lines, steps};

/// These steps get a broker of their own, because one with ACLs withholds some metrics.
const ACL_STEP: &str = "tidelog acl ";

/// The input files of the steps.
const FILES: [(&str, &str); 12] = [
    ("source.txt", "one\ntwo\n"),
    ("sink.properties", "name=sink\nconnector.class=FileStreamSink\nfile=sink.txt\ntopics=lines\n"),
    ("changed.properties", "name=sink\nconnector.class=FileStreamSink\nfile=other.txt\ntopics=lines\n"),
    ("invalid.properties", "name=invalid\nconnector.class=FileStreamSink\n"),
    ("declared.properties", "topic=declared\npartitions=1\n"),
    ("redeclared.properties", "topic=declared\npartitions=2\nretention.ms=-1\n"),
    ("password.txt", "secret"),
    ("number.avsc", r#""int""#),
    ("text.avsc", r#""string""#),
    ("subject.properties", "subject=declared\nschema.file=number.avsc\n"),
    ("group.properties", "group=declared\nshare.auto.offset.reset=earliest\n"),
    ("stream.sql", "CREATE STREAM declared (n INT) WITH (KAFKA_TOPIC='declared', VALUE_FORMAT='JSON', PARTITIONS=1);"),
];

#[test]
fn released_flags_are_accepted() {
    assert_flags(&binary(), include_str!("../../released/flags.txt"));
}

/// Runs the steps of a snapshot against a new broker.
fn assert_outputs(flags: &str, snapshot: &str) {
    let scratch = Scratch::new();
    for (name, content) in FILES {
        fs::write(scratch.join(name), content).expect("the directory is writable");
    }
    let broker = BrokerProcess::spawn(scratch.path(), flags).ready();
    assert_steps(&broker, snapshot);
}

fn assert_steps(broker: &BrokerProcess, snapshot: &str) {
    let cluster = broker.json("cluster status").remove(0)["cluster"].take();
    for (step, keys) in steps(snapshot).into_iter().filter(|(step, _)| !step.starts_with(ACL_STEP)) {
        let step = step.replace("{cluster}", cluster.as_str().expect("the cluster has an id"));
        // Some keys appear only after a connector or a query has made progress.
        eventually(|| {
            let output = broker.step(&step);
            output.and_then(|output| check_keys(&output, &keys)).map_err(|error| format!("{step}: {error}"))
        });
    }
}

#[test]
fn released_json_keys_and_routes_exist() {
    assert_outputs("--connect worker.properties", include_str!("../../released/outputs.txt"));
}

#[test]
fn released_json_keys_of_acl_commands_exist() {
    let scratch = Scratch::new();
    let broker = BrokerProcess::spawn(scratch.path(), AUTHORIZER_FLAGS).ready();
    for (step, keys) in steps(include_str!("../../released/outputs.txt")) {
        if step.starts_with(ACL_STEP) {
            assert_eq!(broker.step(step).and_then(|output| check_keys(&output, &keys)), Ok(()), "{step}");
        }
    }
}

#[test]
fn released_json_keys_and_routes_of_services_exist() {
    assert_outputs("--schema-registry --rest-proxy --sql", include_str!("../../released/outputs-services.txt"));
}

#[test]
fn released_json_keys_and_metrics_of_tiered_storage_exist() {
    let flags = format!("{TIERED_FLAG} --config=log.retention.check.interval.ms=100");
    assert_outputs(&flags, include_str!("../../released/outputs-tiered.txt"));
}

/// Asserts that a test broker's JSON line has these keys, and that its command gets them and the other variables.
fn assert_test_broker_keys(flags: &[&str], keys: &str, other_variables: &str) {
    let output = Command::new(binary()).args(["--log=off", "test-broker"]).args(flags).args(["--", "env"]).output();
    let variables = String::from_utf8_lossy(&output.stdout);
    let stderr = String::from_utf8_lossy(&output.stderr);
    let line = stderr.lines().find(|line| line.starts_with('{')).unwrap_or_default();
    let keys: Vec<&str> = keys.split_whitespace().collect();
    assert_eq!(check_keys(line, &keys), Ok(()), "{stderr}");
    for name in keys.into_iter().chain(other_variables.split_whitespace()).map(str::to_uppercase) {
        assert!(variables.lines().any(|line| line.starts_with(&format!("{name}="))), "{name} is not set");
    }
}

#[test]
fn released_json_keys_and_variables_of_test_broker_exist() {
    assert_test_broker_keys(
        &[],
        "bootstrap_servers schema_registry_url rest_proxy_url connect_url sql_url console_url control_url \
         security_protocol client_properties",
        "TIDELOG_COMMAND_CONFIG TIDELOG_CONNECT_URL TIDELOG_CONTROL_URL TIDELOG_SCHEMA_REGISTRY_URL TIDELOG_SQL_URL",
    );
    assert_test_broker_keys(
        &["--tls", "--user=alice:secret", "--config=listeners=SASL_SSL://127.0.0.1:0,PLAINTEXT://127.0.0.1:0"],
        "sasl_mechanism sasl_username sasl_password ssl_ca_location ssl_certificate_location ssl_key_location \
         sasl_ssl_bootstrap_servers plaintext_bootstrap_servers",
        "",
    );
}

#[test]
fn released_routes_and_actions_of_test_broker_exist() {
    let mut broker = Command::new(binary()).arg("test-broker").env("KAFKA_CREATE_TOPICS", "orders").spawn();
    let line: Value = serde_json::from_str(&broker.await_stdout("}")).expect("a line of JSON");
    let url = line["control_url"].as_str().expect("a string");
    let address = url.trim_start_matches("http://").parse().expect("an address");
    // Each request returns when its action is complete, so none is repeated.
    for (step, keys) in steps(include_str!("../../released/outputs-test-broker.txt")) {
        let output = match step.split_once(' ') {
            Some(("control", request)) => http(address, request),
            Some(("tidelog", args)) => {
                let output = Command::new(binary()).args(args.split(' ')).env("TIDELOG_CONTROL_URL", url).output();
                assert!(output.status.success(), "{step}: {output:?}");
                Ok(String::from_utf8_lossy(&output.stdout).into_owned())
            }
            _ => panic!("unknown kind of step: {step}"),
        };
        assert_eq!(output.and_then(|output| check_keys(&output, &keys)), Ok(()), "{step}");
    }
    broker.stop();
}

#[test]
fn released_json_keys_of_membership_commands_exist() {
    let scratch = Scratch::new();
    let voters = format!("1@{},2@{},3@{}", free_address(), free_address(), free_address());
    let spawn = |node: usize| {
        let directory = scratch.join(&node.to_string());
        fs::create_dir(&directory).expect("the directory is writable");
        BrokerProcess::spawn(&directory, &format!("--node-id={node} --cluster={voters}"))
    };
    let [first, _second, third] = [1, 2, 3].map(spawn).map(BrokerProcess::ready);
    let (before, after) =
        include_str!("../../released/outputs-cluster.txt").split_once("# Node 3 is killed.").expect("two parts");
    assert_steps(&first, before);
    drop(third);
    assert_steps(&first, after);
}

/// Not a step of `outputs.txt`, because it needs a cluster in which a broker has lost its disk.
#[test]
fn released_json_keys_of_cluster_admit_exist() {
    let voters = format!("1@{},2@{},3@{}", free_address(), free_address(), free_address());
    let spawn = |node: usize, directory: &Scratch| {
        BrokerProcess::spawn(directory.path(), &format!("--node-id={node} --cluster={voters}"))
    };
    let disks = [(); 4].map(|()| Scratch::new());
    let [first, _second, third] = [1, 2, 3].map(|node| spawn(node, &disks[node])).map(BrokerProcess::ready);
    drop(third);
    let _replacement = spawn(3, &disks[0]);
    let output = eventually(|| first.run("cluster admit 3"));
    assert_eq!(check_keys(&output, &["admitted", "directory", "node", "offline_topics"]), Ok(()));
}

/// Most targets log only after a fault, so this searches the binary, which holds the target of every log statement.
#[test]
fn released_log_targets_are_in_the_binary() {
    let binary = fs::read(binary()).expect("the binary is readable");
    let text = String::from_utf8_lossy(&binary);
    let candidates: Vec<&str> = text.match_indices("tidelog::").map(|(at, _)| &text[at..]).collect();
    // Strings have no terminator. A match that continues with `::` is the path of something else.
    let exists = |target: &str| {
        candidates.iter().filter_map(|candidate| candidate.strip_prefix(target)).any(|rest| !rest.starts_with("::"))
    };
    let missing: Vec<_> =
        content_lines(include_str!("../../released/log-targets.txt")).filter(|target| !exists(target)).collect();
    assert!(missing.is_empty(), "nothing logs under these released targets: {missing:#?}");
}

#[test]
fn log_filter_selects_released_targets() {
    let scratch = Scratch::new();
    let flags = "--log=off,tidelog::net=debug,tidelog::connect=info --log-format=json --connect worker.properties";
    let broker = BrokerProcess::spawn(scratch.path(), flags).ready();
    broker.json("topic create orders");
    let targets = eventually(|| {
        let log = broker.log();
        let events = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let targets: BTreeSet<String> = events.filter_map(|event| Some(event["target"].as_str()?.to_owned())).collect();
        let expected = ["tidelog::net::listener", "tidelog::net::connection", "tidelog::connect"];
        if expected.iter().all(|target| targets.contains(*target)) { Ok(targets) } else { Err(log) }
    });
    let is_selected = |target: &String| target.starts_with("tidelog::net") || target.starts_with("tidelog::connect");
    assert!(targets.iter().all(is_selected), "{targets:?}");
}

/// Kafka's tool changes only the loggers that a broker lists.
#[test]
fn released_broker_loggers_are_listed() {
    let scratch = Scratch::new();
    let broker = BrokerProcess::spawn(scratch.path(), "").ready();
    let output = Command::new(binary())
        .args(["kafka-script", "--", "kafka-configs.sh", "--describe", "--broker-logger=1"])
        .arg(format!("--bootstrap-server={}", broker.address))
        .output();
    let text = String::from_utf8_lossy(&output.stdout);
    for logger in content_lines(include_str!("../../released/broker-loggers.txt")) {
        assert!(text.contains(&format!(" {logger}=")), "{logger} is not listed: {output:?}");
    }
}
