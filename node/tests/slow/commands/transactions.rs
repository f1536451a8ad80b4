//! `tidelog txn`, and the other commands on topics with transactions.

use std::io::Write;
use std::process::Stdio;

use serde_json::{Value, json};
use tidelog::client::Driver;
use tidelog_client::{Config, GroupMetadata, OffsetToCommit, Operation, TransactionConfig};
use tidelog_protocol::id::{Offset, TopicId};
use tidelog_testkit::{Process, Signal, eventually, free_address, wait_until};

use super::Cluster;
use crate::common::broker_process::http;
use crate::common::tidelog;

const UNCOMMITTED: [&str; 2] = ["--isolation-level", "read_uncommitted"];

impl Cluster {
    fn with_topic() -> Self {
        let cluster = Self::start();
        cluster.ok(&["topic", "create", "t", "--partitions", "1"], "");
        cluster
    }

    /// Starts a producer, and returns once `line` is in its open transaction.
    fn open_transaction(&self, id: &str, line: &str) -> Process {
        let arguments = &["produce", "t", "--transactional-id", id, "--key-separator", "=", "--verbose"];
        let mut child = self.command(arguments).stdin(Stdio::piped()).spawn();
        writeln!(child.stdin(), "{line}").expect("the producer reads");
        child.await_stdout("t/0@");
        child
    }

    /// Leaves a transaction open that has an offset of `t` for `group`.
    fn open_transaction_with_offset(&self, id: &str, group: &str) {
        let address = self.server.as_ref().expect("the broker runs").address();
        let offset = OffsetToCommit { topic: "t".to_owned(), topic_id: TopicId::ZERO, partition: 0, next: Offset(1) };
        let operations = [
            Operation::InitTransactions { config: TransactionConfig::new(id) },
            Operation::BeginTransaction,
            Operation::SendOffsetsToTransaction { offsets: vec![offset], group: GroupMetadata::new(group) },
        ];
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime").block_on(async {
            let mut driver = Driver::new(Config::new(vec![(address.ip().to_string(), address.port())]));
            for operation in operations {
                driver.run(operation).await.expect("the operation succeeds");
            }
        });
    }

    /// Waits until the id's last transaction has its markers. A commit or abort returns before that.
    fn await_markers(&self, id: &str) {
        wait_until(|| self.ok(&["txn", "describe", id], "").contains("  Complete"));
    }

    fn read_all(&self, flags: &[&str]) -> String {
        self.ok(&[&["consume", "t", "--from-beginning", "--exit-at-end"], flags].concat(), "")
    }

    fn json(&self, arguments: &[&str]) -> Value {
        serde_json::from_str(&self.ok(&[arguments, &["--json"]].concat(), "")).expect("one JSON object")
    }
}

/// Closes the producer's stdin, and returns its error message.
fn failure_of(producer: Process) -> String {
    let output = producer.output();
    assert_eq!(output.status.code(), Some(1));
    String::from_utf8(output.stderr).expect("text")
}

#[test]
fn reads_end_after_a_marker_an_aborted_transaction_or_an_open_one() {
    let cluster = Cluster::with_topic();
    let reads = || {
        let lines = ["consume t -e --isolation-level read_uncommitted", "consume t -e", "consume t --table"];
        lines.map(|line| cluster.exits(0, line, "").0)
    };
    cluster.ok(&["produce", "t", "--transactional-id", "a", "--key-separator", "="], "k=1\nk=2\n");
    cluster.await_markers("a");
    assert_eq!(reads(), ["1\n2\n", "1\n2\n", "k\t2\n"]);

    let mut producer = cluster.open_transaction("a", "k=3");
    assert_eq!(reads(), ["1\n2\n3\n", "1\n2\n", "k\t2\n"]);
    for flags in ["-e", "--table", "--last 1"] {
        let (_, warning) = cluster.exits(0, &format!("consume t {flags}"), "");
        assert!(warning.contains("t-0 is read up to offset 3, where an open transaction begins"), "{warning}");
    }

    producer.signal(Signal::TERM);
    producer.wait();
    assert!(failure_of(producer).contains("stopped by a signal; the transaction was aborted"));
    cluster.await_markers("a");
    assert_eq!(reads(), ["1\n2\n3\n", "1\n2\n", "k\t2\n"]);
    assert_eq!(cluster.ok(&["consume", "t", "--offset", "2", "--exit-at-end"], ""), "");
    let script = "kafka-script -- kafka-console-consumer.sh --topic t --from-beginning --max-messages 3";
    assert_eq!(cluster.exits(0, script, "").0, "1\n2\n3\n", "Kafka's script keeps Kafka's default");

    assert_eq!(cluster.read_all(&["--group", "g"]), "1\n2\n");
    assert!(cluster.ok(&["group", "describe", "g"], "").contains("committed 5  end 5  lag 0"));
    cluster.ok(&["group", "reset-offsets", "g", "--shift-by", "-3", "--execute"], "");
    assert_eq!(
        cluster.read_all(&[&["--group", "g"][..], &UNCOMMITTED].concat()),
        "3\n",
        "the group resumes at a marker"
    );
}

#[test]
fn new_share_group_reads_the_committed_records_from_the_beginning() {
    let cluster = Cluster::with_topic();
    let _producer = cluster.open_transaction("a", "1");
    cluster.ok(&["txn", "abort", "a"], "");
    cluster.ok(&["produce", "t"], "2\n");
    assert_eq!(cluster.ok(&["consume", "t", "--share-group", "s", "--exit-at-end"], ""), "2\n");
}

#[test]
fn script_resets_a_group_to_a_date_before_2001() {
    let cluster = Cluster::with_topic();
    cluster.ok(&["produce", "t"], "1\n");
    cluster.read_all(&["--group", "g"]);
    let reset = "--reset-offsets --group g --topic t --to-datetime 2000-01-01T00:00:00.123 --execute";
    cluster.exits(0, &format!("kafka-script -- kafka-consumer-groups.sh {reset}"), "");
    assert_eq!(cluster.read_all(&["--group", "g"]), "1\n");
}

#[test]
fn rest_proxy_omits_aborted_records() {
    let cluster = Cluster::with_topic();
    let _producer = cluster.open_transaction("a", "1");
    cluster.ok(&["txn", "abort", "a"], "");
    cluster.ok(&["produce", "t"], "2\n");
    let address = free_address();
    let _proxy = cluster.command(&["rest-proxy", &format!("--listen={address}")]).spawn();
    eventually(|| http(address, r#"POST /consumers/g 200 {"name":"i","auto.offset.reset":"earliest"}"#));
    http(address, r#"POST /consumers/g/instances/i/subscription 204 {"topics":["t"]}"#).expect("the consumer exists");
    let fetch = || http(address, "GET /consumers/g/instances/i/records 200");
    let records = eventually(|| fetch().and_then(|body| if body == "[]" { Err(body) } else { Ok(body) }));
    assert_eq!(serde_json::from_str::<Value>(&records).expect("JSON")[0]["value"], "Mg==", "{records}");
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
    assert_eq!(listed.lines().map(|line| line.contains("  open for ")).collect::<Vec<_>>(), [false, true], "{listed}");
    let ongoing = cluster.json(&["txn", "list", "--state", "ongoing"]);
    assert!(ongoing["transactional_id"] == "stuck" && ongoing["age_ms"].is_u64(), "{ongoing}");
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
    assert_eq!(cluster.read_all(&[]), "1\n3\n");
}

#[test]
fn abort_keeps_the_timeout_and_is_named_as_a_cause_of_fencing() {
    let cluster = Cluster::with_topic();
    let mut producer = cluster.open_transaction("a", "1");
    assert!(cluster.ok(&["txn", "abort", "a"], "").ends_with("its state is now Empty\n"));
    let described = cluster.ok(&["txn", "describe", "a"], "");
    assert!(described.contains("timeout 60000 ms") && described.contains("`tidelog txn abort`"), "{described}");
    assert_eq!(cluster.ok(&["txn", "list", "--older-than", "86400"], ""), "", "an empty id has no age");

    writeln!(producer.stdin(), "2").expect("the producer reads");
    let message = failure_of(producer);
    assert!(message.contains("`tidelog txn abort`") && !message.contains("raise"), "{message}");
}

#[test]
fn offset_past_the_last_stable_offset_is_valid() {
    let cluster = Cluster::with_topic();
    let producer = cluster.open_transaction("a", "open");
    cluster.ok(&["produce", "t"], "later\n");
    let from = |offset, flag| ["consume", "t", "--offset", offset, flag];
    assert_eq!(cluster.exits(0, "consume t --offset 1 --exit-at-end", "").0, "");
    let message = cluster.refused(&from("3", "--exit-at-end"));
    assert!(message.contains("t-0 ends at offset 2, before the requested offset 3"), "{message}");

    let consumer = cluster.command(&from("1", "--max-messages=1")).spawn();
    assert!(producer.output().status.success());
    assert_eq!(consumer.output().stdout, b"later\n");
}

#[test]
fn errors_of_a_group_with_pending_offsets_name_the_transaction() {
    let cluster = Cluster::with_topic();
    cluster.ok(&["produce", "t"], "1\n");
    cluster.open_transaction_with_offset("a", "g");
    let message = cluster.refused(&["group", "delete", "g"]);
    assert!(message.contains("NON_EMPTY_GROUP") && message.contains("`tidelog txn list"), "{message}");

    // On a slow machine, an attempt can time out before it has joined the group.
    let consume = ["consume", "t", "--group", "g", "--timeout", "2"];
    let message = (0..20).map(|_| cluster.refused(&consume)).find(|it| it.contains("UNSTABLE_OFFSET_COMMIT"));
    assert!(message.as_ref().is_some_and(|it| it.contains("an open transaction has offsets")), "{message:?}");

    cluster.ok(&["txn", "abort", "a"], "");
    assert_eq!(cluster.read_all(&["--group", "g"]), "1\n");
}

#[test]
fn help_names_the_signals_that_abort() {
    let help = String::from_utf8(tidelog().args(["produce", "--help"]).output().stdout).expect("text");
    assert!(["SIGINT", "SIGTERM", "SIGHUP"].iter().all(|signal| help.contains(signal)), "{help}");
}

#[test]
fn rejected_record_aborts_the_whole_input() {
    let cluster = Cluster::start();
    cluster.ok(&["topic", "create", "t", "--partitions", "1", "--config", "max.message.bytes=1000"], "");
    let mut producer = cluster.open_transaction("a", "small");
    writeln!(producer.stdin(), "{}", "x".repeat(2_000)).expect("the producer reads");
    let message = failure_of(producer);
    assert!(message.contains("max.message.bytes; the transaction was aborted"), "{message}");
    cluster.await_markers("a");
    assert_eq!([cluster.read_all(&UNCOMMITTED), cluster.read_all(&[])], ["small\n", ""]);
}

#[test]
fn invalid_arguments_name_the_fix() {
    let cluster = Cluster::with_topic();
    let long_id = "a".repeat(2_000);
    let cases: [(&[&str], &str); 7] = [
        (&["produce", "t", "--transactional-id", &long_id], "at most 1024 bytes"),
        (&["txn", "describe", &long_id], "at most 1024 bytes"),
        (&["produce", "t", "--transactional-id", "a", "--acks", "1"], "requires --acks all"),
        (
            &["produce", "t", "--transactional-id", "a", "--transaction-timeout", "901"],
            "901 seconds, but the brokers allow at most 900 (transaction.max.timeout.ms=900000)",
        ),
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
