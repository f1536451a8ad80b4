//! The commands that talk to a cluster, as a user meets them: a real node, real processes, their output and exit codes.

mod application;
mod apply;
mod causes;
mod export;
mod habits;
mod interruption;
mod losses;
mod plugin_install;
mod profiles;
mod state_topics;
mod tiered;
mod transactions;

use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::process::{Output, Stdio};

use tidelog::advertise::Advertise;
use tidelog::options::Options;
use tidelog::server::{Server, start};
use tidelog_protocol::level::FeatureLevel;
use tidelog_testkit::{Command, Scratch, free_address};

use crate::common::{options, tidelog};

struct Cluster {
    server: Option<Server>,
    address: String,
    _scratch: Scratch,
}

impl Cluster {
    fn start() -> Self {
        Self::advertising(None)
    }

    fn advertising(address: Option<SocketAddr>) -> Self {
        let scratch = Scratch::new();
        let advertise = address.map(|it| Advertise { host: it.ip().to_string(), port: it.port() });
        let server = start(&Options { advertise, ..options(scratch.path()) }).expect("a node starts");
        assert!(server.wait_ready(), "the node stopped");
        Self { address: server.address().to_string(), server: Some(server), _scratch: scratch }
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = tidelog();
        command.args(arguments).args(["--bootstrap-server", &self.address]);
        command
    }

    fn run(&self, arguments: &[&str], stdin: &str) -> Output {
        self.command(arguments).input(stdin).output()
    }

    /// Runs a command that must succeed, and gives what it prints.
    fn ok(&self, arguments: &[&str], stdin: &str) -> String {
        let output = self.run(arguments, stdin);
        let errors = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(0), "{arguments:?}: {errors}");
        assert_eq!(errors, "", "{arguments:?}");
        String::from_utf8(output.stdout).expect("text")
    }

    /// Runs a command that must exit with `status`, and returns its stdout and stderr.
    fn exits(&self, status: i32, line: &str, stdin: &str) -> (String, String) {
        let output = self.run(&words(line).iter().map(String::as_str).collect::<Vec<_>>(), stdin);
        let [stdout, stderr] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).expect("text"));
        assert_eq!(output.status.code(), Some(status), "{line}: {stderr}");
        (stdout, stderr)
    }

    /// Runs a command that must fail, and gives the one sentence it says.
    fn refused(&self, arguments: &[&str]) -> String {
        let output = self.run(arguments, "");
        assert_eq!(output.status.code(), Some(1), "{arguments:?}");
        assert_eq!(output.stdout, b"", "{arguments:?}");
        let text = String::from_utf8(output.stderr).expect("text");
        assert_eq!(text.lines().count(), 1, "{text}");
        text.strip_prefix("tidelog: ").expect("who says it").trim_end().to_owned()
    }
}

/// Splits a command line at its spaces, except for those in a [`word`].
fn words(line: &str) -> Vec<String> {
    line.split(' ').map(|word| word.replace('\0', " ")).collect()
}

/// Returns a path as one word of a command line.
fn word(path: &std::path::Path) -> String {
    path.display().to_string().replace(' ', "\0")
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if let Some(server) = self.server.take() {
            server.stop();
            server.wait();
        }
    }
}

#[test]
fn lines_come_back_as_they_went_in() {
    let cluster = Cluster::start();
    assert_eq!(cluster.ok(&["topic", "create", "t", "--partitions", "1"], ""), "created topic t\n");
    let lines: String = (0..2_000).map(|n| format!("line {n}\n")).collect();
    assert_eq!(cluster.ok(&["produce", "t"], &lines), "");
    assert_eq!(cluster.ok(&["consume", "t", "--from-beginning", "--exit-at-end"], ""), lines);
    assert_eq!(cluster.ok(&["consume", "t", "--offset", "1998", "--exit-at-end"], ""), "line 1998\nline 1999\n");
    assert_eq!(cluster.ok(&["consume", "t", "--from-timestamp", "1", "--max-messages", "1"], ""), "line 0\n");
}

#[test]
fn every_level_of_acks_writes() {
    let cluster = Cluster::start();
    cluster.ok(&["topic", "create", "t", "--partitions", "1"], "");
    assert_eq!(cluster.ok(&["produce", "t", "-v", "--acks", "all"], "a\n"), "t/0@0\n");
    assert_eq!(cluster.ok(&["produce", "t", "-v", "--acks", "1"], "b\n"), "t/0@1\n");
    assert_eq!(cluster.ok(&["produce", "t", "-v", "--acks", "0"], "c\n"), "t/0@?\n");
    assert_eq!(cluster.ok(&["consume", "t", "--from-beginning", "--max-messages", "3"], ""), "a\nb\nc\n");
}

#[test]
fn keys_formats_and_json() {
    let cluster = Cluster::start();
    cluster.ok(&["topic", "create", "t", "--partitions", "1"], "");
    assert_eq!(cluster.ok(&["produce", "t", "--key-separator", "=", "-v"], "k=v\nplain\n"), "t/0@0\nt/0@1\n");
    let printed =
        cluster.ok(&["consume", "t", "--from-beginning", "--exit-at-end", "--format", "%t/%p@%o [%k] %s;"], "");
    assert_eq!(printed, "t/0@0 [k] v;t/0@1 [] plain;");
    let json = cluster.ok(&["consume", "t", "--from-beginning", "--exit-at-end", "--json"], "");
    let first: serde_json::Value = serde_json::from_str(json.lines().next().expect("a line")).expect("JSON");
    assert_eq!((&first["key"], &first["value"], &first["offset"]), (&"k".into(), &"v".into(), &0.into()));
}

#[test]
fn topics_are_listed_described_and_deleted() {
    let cluster = Cluster::start();
    cluster.ok(&["topic", "create", "b", "--partitions", "2", "--config", "max.message.bytes=500000"], "");
    cluster.ok(&["topic", "create", "a"], "");
    assert_eq!(cluster.ok(&["topic", "list"], ""), "a\nb\n");
    let text = cluster.ok(&["topic", "describe", "b"], "");
    assert!(text.contains("partitions 2") && text.contains("partition 1  leader 1"), "{text}");
    assert!(text.contains("config max.message.bytes=500000\n"), "{text}");
    assert!(!text.contains("(default)"), "{text}");
    assert!(text.contains("config retention.ms=-1  (broker default)\n"), "{text}");
    assert!(cluster.ok(&["topic", "describe", "b", "--all"], "").contains("config cleanup.policy=delete  (default)\n"));
    assert!(cluster.ok(&["topic", "describe", "b", "--json"], "").contains("cleanup.policy"));
    assert_eq!(cluster.ok(&["topic", "describe"], ""), cluster.ok(&["topic", "describe", "a"], "") + &text);
    assert_eq!(cluster.ok(&["topic", "describe", "--topics-with-overrides"], ""), text);
    assert_eq!(cluster.ok(&["topic", "describe", "--under-replicated-partitions"], ""), "");
    assert_eq!(cluster.ok(&["topic", "delete", "a"], ""), "deleted topic a\n");
    assert_eq!(cluster.ok(&["topic", "list"], ""), "b\n");
}

#[test]
fn a_new_cluster_is_at_the_newest_feature_level() {
    let cluster = Cluster::start();
    assert!(cluster.ok(&["cluster", "status"], "").ends_with(&format!("\nfeature level {}\n", FeatureLevel::NEWEST)));
    assert_eq!(cluster.ok(&["cluster", "upgrade"], ""), format!("feature level {} is active\n", FeatureLevel::NEWEST));
}

#[test]
fn a_failure_says_cause_and_cure() {
    let cluster = Cluster::start();
    cluster.ok(&["topic", "create", "t", "--partitions", "1"], "");
    let cases: [(&[&str], &str, &str); 5] = [
        (&["topic", "create", "t"], "exists", "tidelog topic delete"),
        (&["topic", "delete", "u"], "topic u", "; list the topics with `tidelog topic list`"),
        (&["consume", "u"], "no such topic", "tidelog topic create"),
        (&["consume", "t", "--offset", "9", "--exit-at-end"], "ends at offset 0", "--from-beginning"),
        (&["produce", "t", "--partition", "7"], "no partition 7", "--partition"),
    ];
    for (arguments, cause, cure) in cases {
        let said = cluster.refused(arguments);
        assert!(said.contains(cause) && said.contains(cure), "{arguments:?}: {said}");
    }
}

#[test]
fn nobody_there_is_told_soon() {
    let free = free_address();
    let output = tidelog().args(["topic", "list", "--timeout", "1", "--bootstrap-server", &free.to_string()]).output();
    assert_eq!(output.status.code(), Some(1));
    let said = String::from_utf8(output.stderr).expect("text");
    assert!(said.contains("could not connect to a broker") && said.contains("tidelog node"), "{said}");
}

#[test]
fn a_command_waits_a_moment_for_a_node_that_starts() {
    let scratch = Scratch::new();
    let free = free_address();
    let options = Options { listen: free.to_string(), ..options(scratch.path()) };
    let child = tidelog().args(["topic", "list", "--bootstrap-server", &options.listen]).spawn();
    let server = start(&options).expect("a node starts");
    let output = child.output();
    assert_eq!((output.status.code(), &output.stderr[..]), (Some(0), &b""[..]), "{output:?}");
    server.kill();
}

#[test]
fn a_reader_that_goes_away_ends_a_command_quietly() {
    let cluster = Cluster::start();
    cluster.ok(&["topic", "create", "t", "--partitions", "1"], "");
    let lines: String = (0..20_000).map(|n| format!("a line that is not so short {n}\n")).collect();
    cluster.ok(&["produce", "t"], &lines);
    let mut child = cluster.command(&["consume", "t", "--from-beginning"]).stdout(Stdio::piped()).spawn();
    let mut first = String::new();
    BufReader::new(child.take_stdout()).read_line(&mut first).expect("a line");
    assert_eq!(first, "a line that is not so short 0\n");
    let output = child.output();
    assert_eq!(output.status.code(), Some(141));
    assert_eq!(output.stderr, b"");
}

#[test]
fn conditional_changes_succeed_without_an_effect() {
    let cluster = Cluster::start();
    assert_eq!(cluster.ok(&["topic", "create", "t", "--if-not-exists"], ""), "created topic t\n");
    assert_eq!(cluster.ok(&["topic", "create", "t", "--if-not-exists"], ""), "topic t already exists\n");
    let error = cluster.refused(&["topic", "create", "t"]);
    assert!(error.starts_with("could not create topic t: ") && !error.contains("t: t:"), "{error}");
    for change in ["--partitions=2", "--config=retention.ms=1"] {
        assert_eq!(cluster.ok(&["topic", "alter", "u", change, "--if-exists"], ""), "topic u does not exist\n");
        assert_eq!(cluster.ok(&["topic", "alter", "t", change, "--if-exists"], ""), "changed topic t\n");
    }
    assert_eq!(cluster.ok(&["topic", "delete", "t", "--if-exists"], ""), "deleted topic t\n");
    assert_eq!(cluster.ok(&["topic", "delete", "t", "--if-exists"], ""), "topic t does not exist\n");
}

#[test]
fn max_messages_counts_only_printed_records() {
    let cluster = Cluster::start();
    cluster.ok(&["topic", "create", "t", "--partitions", "2"], "");
    // Enough to fill the pipe, which stops the consumer after it has looked up the end offsets.
    let lines = format!("{}\n", "x".repeat(1_000)).repeat(3_000);
    cluster.ok(&["produce", "t", "--partition", "0"], &lines);
    let mut child = cluster
        .command(&["consume", "t", "--from-beginning", "--exit-at-end", "--max-messages", "3000"])
        .stdout(Stdio::piped())
        .spawn();
    let mut printed = BufReader::new(child.take_stdout()).lines();
    printed.next().expect("the first record is printed").expect("it is text");
    cluster.ok(&["produce", "t", "--partition", "1"], "late\nlater\n");
    assert_eq!(printed.count(), 2_999);
    assert!(child.wait().success());
}

#[test]
fn produce_compresses_and_adds_headers() {
    let cluster = Cluster::start();
    cluster.ok(&["topic", "create", "t", "--config", "max.message.bytes=2000"], "");
    let line = format!("{}\n", "abc".repeat(3_000));
    assert_eq!(cluster.run(&["produce", "t"], &line).status.code(), Some(1), "the uncompressed line is too large");
    for codec in ["gzip", "snappy", "lz4", "zstd"] {
        cluster.ok(&["produce", "t", "--compression", codec, "-H", "codec=a=b", "--header", "empty="], &line);
    }
    let consume = ["consume", "t", "--from-beginning", "--exit-at-end"];
    assert_eq!(cluster.ok(&consume, ""), line.repeat(4));
    let json = cluster.ok(&[&consume[..], &["--json"]].concat(), "");
    assert_eq!((json.matches("\"a=b\"").count(), json.matches("\"empty\"").count()), (4, 4));
    assert!(cluster.refused(&["produce", "t", "--compression-level", "1"]).contains("none has no levels"));
}
