//! `tidelog txn`, and the other commands on topics with transactions.

use std::io::{BufRead, BufReader, Write};
use std::process::Child;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use super::Cluster;

const COMMITTED: [&str; 2] = ["--isolation-level", "read_committed"];

impl Cluster {
    fn with_topic() -> Self {
        let cluster = Self::start();
        cluster.ok(&["topic", "create", "t", "--partitions", "1"], "");
        cluster
    }

    /// Starts a producer, and returns once `line` is in its open transaction.
    fn open_transaction(&self, id: &str, line: &str) -> Child {
        let mut child = self.spawn(&["produce", "t", "--transactional-id", id, "--key-separator", "=", "--verbose"]);
        writeln!(child.stdin.as_mut().expect("a pipe"), "{line}").expect("the producer reads");
        let mut offset = String::new();
        BufReader::new(child.stdout.as_mut().expect("a pipe")).read_line(&mut offset).expect("the producer writes");
        assert!(offset.starts_with("t/0@"), "{offset:?}");
        child
    }

    /// Waits until the id's last transaction has its markers. A commit or abort returns before that.
    fn await_markers(&self, id: &str) {
        let is_complete = |_| self.ok(&["txn", "describe", id], "").contains("  Complete");
        assert!((0..1_000).any(is_complete), "the transaction of {id} never completes");
    }

    fn read_all(&self, flags: &[&str]) -> String {
        self.ok(&[&["consume", "t", "--from-beginning", "--exit-at-end"], flags].concat(), "")
    }

    fn json(&self, arguments: &[&str]) -> Value {
        serde_json::from_str(&self.ok(&[arguments, &["--json"]].concat(), "")).expect("one JSON object")
    }
}

/// Closes the producer's stdin, and returns its error message.
fn failure_of(producer: Child) -> String {
    let output = producer.wait_with_output().expect("the producer exits");
    assert_eq!(output.status.code(), Some(1));
    String::from_utf8(output.stderr).expect("text")
}

#[test]
fn reads_end_after_a_marker_an_aborted_transaction_or_an_open_one() {
    let cluster = Cluster::with_topic();
    let table = || cluster.ok(&[&["consume", "t", "--table"][..], &COMMITTED].concat(), "");
    cluster.ok(&["produce", "t", "--transactional-id", "a", "--key-separator", "="], "k=1\nk=2\n");
    cluster.await_markers("a");
    assert_eq!([cluster.read_all(&[]), cluster.read_all(&COMMITTED), table()], ["1\n2\n", "1\n2\n", "k\t2\n"]);

    let producer = cluster.open_transaction("a", "k=3");
    assert_eq!([cluster.read_all(&[]), cluster.read_all(&COMMITTED), table()], ["1\n2\n3\n", "1\n2\n", "k\t2\n"]);

    kill_process(Pid::from_child(&producer), Signal::TERM).expect("the producer runs");
    assert!(failure_of(producer).contains("stopped by a signal; the transaction was aborted"));
    cluster.await_markers("a");
    assert_eq!([cluster.read_all(&[]), cluster.read_all(&COMMITTED), table()], ["1\n2\n3\n", "1\n2\n", "k\t2\n"]);
    assert_eq!(cluster.ok(&[&["consume", "t", "--offset", "2", "--exit-at-end"][..], &COMMITTED].concat(), ""), "");

    assert_eq!(cluster.read_all(&[&["--group", "g"][..], &COMMITTED].concat()), "1\n2\n");
    assert!(cluster.ok(&["group", "describe", "g"], "").contains("committed 5  end 5  lag 0"));
    cluster.ok(&["group", "reset-offsets", "g", "--shift-by", "-3", "--execute"], "");
    assert_eq!(cluster.read_all(&["--group", "g"]), "3\n", "the group resumes at a marker");
}

#[test]
fn open_transaction_is_listed_described_and_aborted() {
    let cluster = Cluster::with_topic();
    assert_eq!(cluster.ok(&["txn", "list"], ""), "");
    cluster.ok(&["produce", "t", "--transactional-id", "done"], "1\n");
    cluster.await_markers("done");
    let producer = cluster.open_transaction("stuck", "2");
    let listed = cluster.ok(&["txn", "list"], "");
    assert!(listed.starts_with("done  CompleteCommit  producer ") && listed.contains("\nstuck  Ongoing  "), "{listed}");
    assert_eq!(cluster.json(&["txn", "list", "--state", "ongoing"])["transactional_id"], "stuck");
    assert_eq!(cluster.json(&["txn", "list", "--pattern", "d.*"])["state"], "CompleteCommit");
    assert_eq!(cluster.ok(&["txn", "list", "--older-than", "86400", "--state", "Ongoing"], ""), "");

    let described = cluster.json(&["txn", "describe", "stuck"]);
    assert_eq!(described["timeout_ms"], 60_000);
    assert_eq!(described["partitions"], json!([{"topic": "t", "partition": 0, "first_offset": 2}]));
    assert!(cluster.ok(&["txn", "describe", "stuck"], "").ends_with("\nt 0  first offset 2\n"));

    assert_eq!(cluster.json(&["txn", "abort", "done"]), json!({"transactional_id": "done", "aborted": false}));
    assert_eq!(cluster.json(&["txn", "abort", "stuck"])["aborted"], true);
    let message = failure_of(producer);
    assert!(message.contains("PRODUCER_FENCED") && message.contains("no record was committed"), "{message}");
    cluster.ok(&["produce", "t"], "3\n");
    assert_eq!(cluster.read_all(&COMMITTED), "1\n3\n");
}

#[test]
fn rejected_record_aborts_the_whole_input() {
    let cluster = Cluster::start();
    cluster.ok(&["topic", "create", "t", "--partitions", "1", "--config", "max.message.bytes=1000"], "");
    let mut producer = cluster.open_transaction("a", "small");
    writeln!(producer.stdin.as_mut().expect("a pipe"), "{}", "x".repeat(2_000)).expect("the producer reads");
    let message = failure_of(producer);
    assert!(message.contains("max.message.bytes; the transaction was aborted"), "{message}");
    cluster.await_markers("a");
    assert_eq!([cluster.read_all(&[]), cluster.read_all(&COMMITTED)], ["small\n", ""]);
}

#[test]
fn invalid_arguments_name_the_fix() {
    let cluster = Cluster::with_topic();
    let long_id = "a".repeat(2_000);
    let cases: [(&[&str], &str); 6] = [
        (&["produce", "t", "--transactional-id", &long_id], "length limit"),
        (&["produce", "t", "--transactional-id", "a", "--acks", "1"], "requires --acks all"),
        (&["produce", "t", "--transactional-id", "a", "--transaction-timeout", "901"], "transaction.max.timeout.ms"),
        (&["txn", "describe", "unknown"], "tidelog txn list"),
        (&["txn", "abort", "unknown"], "tidelog txn list"),
        (&["txn", "list", "--pattern", "("], "not a valid regular expression"),
    ];
    for (arguments, expected) in cases {
        let message = cluster.refused(arguments);
        assert!(message.contains(expected), "{message}");
    }
    assert_eq!(cluster.ok(&["txn", "list"], ""), "", "a refused command creates no transactional id");
    let internal = cluster.run(&["produce", "__transaction_state"], "x\n");
    assert!(String::from_utf8_lossy(&internal.stderr).contains("only the brokers can write"), "{internal:?}");
}
