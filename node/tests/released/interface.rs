//! The flags, JSON keys, HTTP routes, metric names and log targets of all releases still exist.

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;

use serde_json::Value;
use tidelog_testkit::{Scratch, eventually, exchange, free_address};

use super::process::{AUTHORIZER_FLAGS, BrokerProcess, binary};
use super::snapshot::{assert_flags, assert_version, check_keys, content_lines, steps};

#[test]
fn released_flags_are_accepted() {
    assert_flags(&binary(), include_str!("flags.txt"));
}

#[test]
fn version_names_the_commit() {
    assert_version(env!("CARGO_BIN_EXE_tidelog"), "tidelog");
}

/// Sends `METHOD PATH STATUS [BODY]` and returns the response body if the response has that status.
fn http(address: SocketAddr, request: &str) -> Result<String, String> {
    let mut parts = request.splitn(4, ' ');
    let [method, path, status, body] = [(); 4].map(|()| parts.next().unwrap_or_default());
    let headers = format!("Host: {address}\r\nConnection: close\r\nContent-Type: application/json");
    let request = format!("{method} {path} HTTP/1.1\r\n{headers}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    let response = exchange(address, &request).map_err(|error| error.to_string())?;
    match response.split_once("\r\n\r\n") {
        Some((head, body)) if head.split(' ').nth(1) == Some(status) => Ok(body.to_owned()),
        _ => Err(format!("unexpected response: {response}")),
    }
}

#[test]
fn released_json_keys_and_routes_exist() {
    let scratch = Scratch::new();
    for (name, content) in [
        ("source.txt", "one\ntwo\n"),
        ("sink.properties", "name=sink\nconnector.class=FileStreamSink\nfile=sink.txt\ntopics=lines\n"),
        ("changed.properties", "name=sink\nconnector.class=FileStreamSink\nfile=other.txt\ntopics=lines\n"),
        ("invalid.properties", "name=invalid\nconnector.class=FileStreamSink\n"),
        ("declared.properties", "topic=declared\npartitions=1\n"),
        ("redeclared.properties", "topic=declared\npartitions=2\nretention.ms=-1\n"),
        ("password.txt", "secret"),
    ] {
        fs::write(scratch.join(name), content).expect("the directory is writable");
    }
    let admin = free_address();
    let flags = format!("{AUTHORIZER_FLAGS} --admin-listen={admin} --connect worker.properties");
    let broker = BrokerProcess::spawn(scratch.path(), &flags).ready();
    for (step, keys) in steps(include_str!("outputs.txt")) {
        // Some keys appear only after a connector has made progress.
        eventually(|| {
            let output = match step.split_once(' ') {
                Some(("tidelog", command)) => broker.run(command),
                Some(("admin", request)) => http(admin, request),
                Some(("connect", request)) => http(broker.rest_address, request),
                _ => panic!("unknown kind of step: {step}"),
            };
            output.and_then(|output| check_keys(&output, &keys)).map_err(|error| format!("{step}: {error}"))
        });
    }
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
    let missing: Vec<_> = content_lines(include_str!("log-targets.txt")).filter(|target| !exists(target)).collect();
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
