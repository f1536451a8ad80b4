//! A stop signal or a failed start loses no line that a producer was given.

use std::io::Write as _;
use std::os::unix::process::ExitStatusExt as _;
use std::process::Stdio;

use tidelog_testkit::{Command, Process, Scratch, Signal};

use super::Cluster;
use crate::common::{TIDELOG, await_address, node_command, tidelog};

/// More than the producer's queue and read buffer hold.
const LINES: usize = 2_000;

#[test]
fn producers_write_their_input_before_they_stop() {
    let scratch = Scratch::new();
    let mut node = node_command(scratch.path()).spawn();
    let address = await_address(&mut node).to_string();
    let command = |line: &str| {
        let mut command = tidelog();
        command.args(line.split(' ')).args(["--bootstrap-server", &address]);
        command
    };
    let lines: String = (0..LINES).map(|number| format!("line {number}\n")).collect();
    // Returns once the producer has all lines, and has noticed the signal while the broker is frozen.
    let interrupt = |node: &mut Process, line: &str, topic: &str, signal: Signal| {
        assert!(command(&format!("topic create {topic} -p 1")).output().status.success());
        let mut producer = command(&format!("{line} {topic}")).stdin(Stdio::piped()).spawn();
        writeln!(producer.stdin(), "first").expect("the producer reads");
        assert_eq!(command(&format!("consume {topic} -o 0 -n 1")).output().stdout, b"first\n");
        node.signal(Signal::STOP);
        write!(producer.stdin(), "{lines}unfinished").expect("the producer reads");
        producer.signal(signal);
        producer.await_stderr("Ctrl-C again");
        producer
    };
    for (line, topic, signal) in [
        ("produce", "own", Signal::INT),
        ("produce", "hangup", Signal::HUP),
        ("kafka-script -- kafka-console-producer.sh --topic", "script", Signal::TERM),
    ] {
        let mut producer = interrupt(&mut node, line, topic, signal);
        node.signal(Signal::CONT);
        producer.await_stderr(&format!("after line {} is not written", LINES + 1));
        assert_eq!(producer.wait().signal(), Some(signal.as_raw()), "{}", producer.stderr());
        assert_eq!(command(&format!("consume {topic} -o 1 -e")).output().stdout, lines.as_bytes(), "{line}");
    }

    let mut producer = interrupt(&mut node, "produce", "impatient", Signal::INT);
    producer.signal(Signal::INT);
    producer.await_stderr("record(s) may not have been written");
    assert!(!producer.wait().success());
    node.signal(Signal::CONT);
}

#[test]
fn producer_that_fails_to_start_leaves_its_input_to_the_next_attempt() {
    let cluster = Cluster::start();
    cluster.exits(0, "topic create t -p 1", "");
    let script = r#""$0" produce t -b "$1" -p 9 || "$0" produce t -b "$1""#;
    let output = Command::new("sh").args(["-c", script, TIDELOG, &cluster.address]).input("a\nb\n").output();
    assert!(output.status.success(), "{output:?}");
    assert_eq!(cluster.exits(0, "consume t -e", "").0, "a\nb\n");
}
