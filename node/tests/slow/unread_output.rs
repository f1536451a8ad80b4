//! Commands whose output is not read, or has no room: no panic, no half of the work, no exit code 0 for what was not told.
#![cfg(target_os = "linux")]

use std::io::{Read, Write};
use std::process::{ExitStatus, Stdio};

use tidelog::options::Options;
use tidelog::server::{Server, start};
use tidelog_testkit::{Command, Scratch, closed_pipe, full_device};

use crate::common::{TIDELOG, options, tidelog};

/// What a shell says of a program that SIGPIPE killed.
const UNREAD: Option<i32> = Some(141);
const LINES: usize = 30_000;

/// Where output goes to be lost.
#[derive(Clone, Copy, Debug)]
enum Lost {
    /// A pipe without a reader.
    Pipe,
    /// A disk without room.
    Disk,
}

impl Lost {
    fn stdio(self) -> Stdio {
        match self {
            Self::Pipe => closed_pipe(),
            Self::Disk => full_device(),
        }
    }
}

struct Node {
    server: Option<Server>,
    scratch: Scratch,
}

impl Node {
    /// A node with a topic of some records.
    fn start() -> Self {
        let scratch = Scratch::new();
        let record = Some(scratch.join("recording"));
        let server = start(&Options { record, ..options(&scratch.join("data")) }).expect("it starts");
        assert!(server.wait_ready());
        let node = Self { server: Some(server), scratch };
        node.ok(&["topic", "create", "t", "--partitions", "1"], "");
        node.ok(&["produce", "t"], "some\nwords\n");
        node
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = tidelog();
        command.args(arguments);
        if let Some(server) = &self.server
            && !["--help", "--version", "replay"].iter().any(|word| arguments.contains(word))
        {
            command.args(["--bootstrap-server", &server.address().to_string()]);
        }
        command
    }

    fn ok(&self, arguments: &[&str], stdin: &str) -> String {
        let output = self.command(arguments).input(stdin).output();
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        String::from_utf8(output.stdout).expect("text")
    }

    /// Runs a command whose stdout is lost. How it ended, and what it said on stderr.
    fn lost(&self, arguments: &[&str], stdin: &str, lost: Lost) -> (ExitStatus, String) {
        let output = self.command(arguments).stdout(lost.stdio()).input(stdin).output();
        (output.status, String::from_utf8(output.stderr).expect("text"))
    }

    fn written(&self) -> usize {
        self.ok(&["consume", "t", "--from-beginning", "--exit-at-end"], "").lines().count()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if let Some(server) = self.server.take() {
            server.kill();
        }
    }
}

fn lines() -> String {
    (0..LINES).map(|number| format!("{number}\n")).collect()
}

#[test]
fn every_command_ends_quietly_when_nobody_reads_and_with_a_sentence_when_there_is_no_room() {
    let mut node = Node::start();
    let commands: [&[&str]; 12] = [
        &["--help"],
        &["--version"],
        &["consume", "--help"],
        &["topic", "list"],
        &["topic", "list", "--json"],
        &["topic", "describe", "t"],
        &["topic", "describe", "t", "--json"],
        &["cluster", "status"],
        &["cluster", "status", "--json"],
        &["consume", "t", "--from-beginning"],
        &["consume", "t", "--from-beginning", "--json"],
        &["consume", "t", "--from-beginning", "--format", "%s"],
    ];
    for arguments in commands {
        let (status, said) = node.lost(arguments, "", Lost::Pipe);
        assert_eq!((status.code(), said.as_str()), (UNREAD, ""), "{arguments:?}");
        let (status, said) = node.lost(arguments, "", Lost::Disk);
        assert_eq!(status.code(), Some(1), "{arguments:?}: {said}");
        assert!(said.starts_with("tidelog: could not write to stdout (No space left"), "{arguments:?}: {said}");
        assert_eq!(said.lines().count(), 1, "{arguments:?}: {said}");
    }
    for (at, lost) in [Lost::Pipe, Lost::Disk].into_iter().enumerate() {
        let name = format!("made{at}");
        let (status, said) = node.lost(&["topic", "create", &name, "--json"], "", lost);
        assert!(matches!(status.code(), UNREAD | Some(1)), "{lost:?}: {said}");
        let (status, said) = node.lost(&["topic", "delete", &name], "", lost);
        assert!(matches!(status.code(), UNREAD | Some(1)), "{lost:?}: {said}");
    }
    node.server.take().expect("it runs").kill();
    let recording = node.scratch.join("recording");
    let replay = ["replay", recording.to_str().expect("text")];
    assert_eq!(node.lost(&replay, "", Lost::Pipe).0.code(), UNREAD);
    let (status, said) = node.lost(&replay, "", Lost::Disk);
    assert!(status.code() == Some(1) && said.contains("No space left"), "{said}");
}

#[test]
fn produce_writes_every_line_whatever_becomes_of_what_it_prints() {
    let node = Node::start();
    let mut there = node.written();
    for how in ["-v", "--json"] {
        let (status, said) = node.lost(&["produce", "t", how], &lines(), Lost::Pipe);
        assert_eq!((status.code(), said.as_str()), (Some(0), ""));
        there += LINES;
        assert_eq!(node.written(), there);
        let (status, said) = node.lost(&["produce", "t", how], &lines(), Lost::Disk);
        assert_eq!(status.code(), Some(1), "{said}");
        assert!(said.contains("every line was written to topic t") && said.contains("No space left"), "{said}");
        there += LINES;
        assert_eq!(node.written(), there);
    }
    // Somebody reads a little, and goes.
    let mut child = node.command(&["produce", "t", "-v"]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
    let mut first = [0; 4];
    let mut stdin = child.take_stdin();
    stdin.write_all(b"first\n").expect("it reads");
    let mut stdout = child.take_stdout();
    stdout.read_exact(&mut first).expect("it prints");
    drop(stdout);
    stdin.write_all(lines().as_bytes()).expect("it reads on");
    drop(stdin);
    assert!(child.wait().success());
    assert_eq!(node.written(), there + 1 + LINES);
}

#[test]
fn a_stderr_that_nobody_reads_changes_no_exit_code() {
    let node = Node::start();
    for (arguments, code) in [(&["topic", "delete", "nowhere"][..], 1), (&["topic", "list", "--colour"][..], 2)] {
        for lost in [Lost::Pipe, Lost::Disk] {
            let status = node.command(arguments).stderr(lost.stdio()).output().status;
            assert_eq!(status.code(), Some(code), "{arguments:?}, {lost:?}");
        }
    }
    // Closed, as by `2>&-`: and stdout, too.
    let address = node.server.as_ref().expect("it runs").address().to_string();
    let closed = "exec \"$0\" topic list --bootstrap-server \"$1\" >&- 2>&-";
    let status = Command::new("sh").args(["-c", closed, TIDELOG, &address]).output().status;
    assert_eq!(status.code(), Some(0));
}
