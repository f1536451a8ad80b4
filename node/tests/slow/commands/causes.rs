//! Commands name the real cause of a failure, and say when they skip records.

use std::io::Write as _;
use std::net::TcpListener;

use tidelog_testkit::{accept, eventually, free_address};

use super::Cluster;
use crate::common::tidelog;

#[test]
fn unreachable_advertised_address_is_named_without_waiting_for_the_timeout() {
    let advertised = free_address();
    let cluster = Cluster::advertising(Some(advertised));
    for command in ["produce t", "consume t", "consume t --table", "group list", "group describe g", "txn list"] {
        let (_, error) = cluster.exits(1, &format!("{command} --timeout 86400"), "one\n");
        assert!(error.contains(&advertised.to_string()) && error.contains("advertised.listeners"), "{error}");
    }
    let (status, warning) = cluster.exits(0, "cluster status", "");
    assert!(status.contains("  up\n") && warning.contains(&format!("advertised address {advertised}")), "{warning}");
}

#[test]
fn advertised_address_that_closes_connections_is_named() {
    let proxy = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let advertised = proxy.local_addr().expect("it is bound");
    let cluster = Cluster::advertising(Some(advertised));
    std::thread::spawn(move || proxy.incoming().for_each(drop));
    let (_, error) = cluster.exits(1, "produce t --timeout 4", "one\n");
    let cause = format!("advertised address {advertised} (the connection was closed without a response)");
    assert!(error.lines().last().is_some_and(|line| line.contains(&cause)), "{error}");
}

#[test]
fn http_port_is_not_mistaken_for_a_slow_broker() {
    let server = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = server.local_addr().expect("it is bound").to_string();
    let command = tidelog().args(["topic", "list", "-b", &address]).spawn();
    let _probe = accept(&server);
    let mut connection = accept(&server);
    connection.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").expect("the client is connected");
    let error = String::from_utf8(command.output().stderr).expect("text");
    assert!(error.contains("this port serves HTTP"), "{error}");
}

#[test]
fn group_reads_what_is_left_after_its_offset_was_deleted() {
    let cluster = Cluster::start();
    cluster.exits(0, "produce t", "0\n1\n2\n3\n4\n");
    cluster.exits(0, "consume t --group g --from-beginning --max-messages 1", "");
    cluster.exits(0, "topic delete-records t --before 3", "");
    let (description, _) = cluster.exits(0, "group describe g", "");
    assert!(description.contains("(offsets 1 to 2 were deleted unread)"), "{description}");
    assert!(description.contains("committed 1  end 5  lag 2"), "{description}");
    let (records, warning) = cluster.exits(0, "consume t --group g --exit-at-end", "");
    assert_eq!(records, "3\n4\n");
    assert!(warning.contains("offsets 1 to 2 of t-0 were deleted"), "{warning}");
}

#[test]
fn consumer_reads_partitions_that_are_added_while_it_runs() {
    let cluster = Cluster::start();
    cluster.exits(0, "produce t", "old\n");
    let mut consumer = cluster.command(&["consume", "t", "--from-beginning", "--max-messages", "2"]).spawn();
    consumer.await_stdout("old");
    cluster.exits(0, "topic alter t --partitions 2", "");
    eventually(|| {
        cluster.run(&["produce", "t", "--partition", "1"], "new\n").status.success().then_some(()).ok_or("no leader")
    });
    assert_eq!(consumer.output().stdout, b"old\nnew\n");
}

#[test]
fn key_separator_takes_escapes_and_a_missing_one_is_reported() {
    let cluster = Cluster::start();
    assert_eq!(cluster.exits(0, r"produce t --key-separator \t", "tea\t3\n").1, "");
    assert!(
        cluster.exits(0, "produce t --key-separator ;", "coffee\t4\n").1.contains("no line contains the key separator")
    );
    let (table, warning) = cluster.exits(0, "consume t --table", "");
    assert_eq!(table, "tea\t3\n");
    assert!(warning.contains("skips records without a key, of which topic t has 1"), "{warning}");
}

#[test]
fn offsets_are_not_guessed() {
    let cluster = Cluster::start();
    cluster.exits(0, "produce t", "one\n");
    assert!(
        cluster
            .exits(1, "group reset-offsets g --topic t --shift-by -1", "")
            .1
            .contains("no committed offset to shift")
    );
    assert!(cluster.exits(1, "topic delete-records t --before 9", "").1.contains("--before cannot exceed"));
}
