//! A broker process with an embedded Connect worker.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Output, Stdio};

use serde_json::Value;
use tidelog_testkit::{Command, Process, Scratch, eventually, exchange, free_address};

use super::{FREE_ADMIN_PORT, await_address, tidelog};

/// The process and its directory. The process is killed when this is dropped.
pub(crate) struct Worker {
    /// One for each start. Only the last may still run.
    processes: Vec<Process>,
    scratch: Scratch,
    pub(crate) broker: SocketAddr,
    pub(crate) rest: SocketAddr,
}

/// A response of the REST API.
#[derive(Debug)]
pub(crate) struct Response {
    pub(crate) code: u16,
    pub(crate) head: String,
    pub(crate) body: Value,
    /// The body as it was sent.
    pub(crate) text: String,
}

impl Worker {
    /// Writes `worker.properties` with these extra settings, and does not start the process.
    pub(crate) fn new(settings: &str) -> Self {
        let worker =
            Self { processes: Vec::new(), scratch: Scratch::new(), broker: free_address(), rest: free_address() };
        let converters = "key.converter=StringConverter\nvalue.converter=StringConverter";
        let text = format!("listeners=http://{}\n{converters}\noffset.flush.interval.ms=50\n{settings}", worker.rest);
        worker.write("worker.properties", text);
        worker
    }

    /// Starts the process and waits until it is ready. The arguments follow `--connect worker.properties`.
    pub(crate) fn start(&mut self, arguments: &[&str]) {
        await_address(self.spawn(arguments));
    }

    /// Like [`Self::start`], but does not wait.
    pub(crate) fn spawn(&mut self, arguments: &[&str]) -> &mut Process {
        let mut command = self.command(&["node", "--data-dir=data", &format!("--listen={}", self.broker)]);
        command.args(["--config=group.initial.rebalance.delay.ms=0", "--config=offsets.topic.num.partitions=1"]);
        command.args(["--connect", "worker.properties"]).args(arguments);
        if !arguments.iter().any(|argument| argument.starts_with("--admin-listen")) {
            command.arg(FREE_ADMIN_PORT);
        }
        self.processes.push(command.stdin(Stdio::piped()).spawn());
        self.process()
    }

    /// The process that was started last.
    pub(crate) fn process(&mut self) -> &mut Process {
        self.processes.last_mut().expect("the worker was started")
    }

    pub(crate) fn kill(&mut self) {
        self.process().kill();
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.scratch.join(name)
    }

    pub(crate) fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::write(self.path(name), content).expect("the directory is writable");
    }

    pub(crate) fn log(&self) -> String {
        self.processes.iter().map(Process::stderr).collect()
    }

    /// Waits until the log contains `text`, and returns that line.
    pub(crate) fn logged(&self, text: &str) -> String {
        eventually(|| {
            let log = self.log();
            let line = log.lines().find(|line| line.contains(text)).map(str::to_owned);
            line.ok_or_else(|| format!("the log lacks {text:?}: {log}"))
        })
    }

    /// Returns a command that runs in the process's directory.
    pub(crate) fn command(&self, arguments: &[&str]) -> Command {
        let mut command = tidelog();
        command.args(arguments).current_dir(self.scratch.path()).env("TIDELOG_PLUGIN_DIR", "installed");
        command
    }

    /// Runs a command in the process's directory.
    pub(crate) fn run(&self, arguments: &[&str], stdin: &[u8]) -> Output {
        self.command(arguments).input(stdin).output()
    }

    /// Runs `tidelog connector`, which must succeed, and returns its stdout.
    pub(crate) fn connector(&self, arguments: &[&str]) -> String {
        let output = self.run(&[&["connector", &format!("--url=http://{}", self.rest)], arguments].concat(), b"");
        assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).expect("text")
    }

    /// Waits until the values in a topic are exactly `expected`.
    pub(crate) fn await_records(&self, topic: &str, expected: &[&str]) {
        let broker = format!("--bootstrap-server={}", self.broker);
        eventually(|| {
            let output = self.run(&["consume", topic, "--from-beginning", "--exit-at-end", &broker], b"");
            let text = String::from_utf8_lossy(&output.stdout);
            let values: Vec<&str> = text.split_terminator('\n').collect();
            if values == expected { Ok(()) } else { Err(format!("{topic} holds {values:?}: {}", self.log())) }
        });
    }

    /// Sends a request such as `GET /`. Each of `headers` ends with CRLF, and `Host` is added unless they start with it.
    pub(crate) fn http(&self, request: &str, headers: &str, body: &str) -> Response {
        let host = if headers.starts_with("Host") { String::new() } else { format!("Host: {}\r\n", self.rest) };
        let content = format!("Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        let request = format!("{request} HTTP/1.1\r\n{host}{headers}Connection: close\r\n{content}");
        let response = exchange(self.rest, &request).expect("the worker responds");
        let (head, body) = response.split_once("\r\n\r\n").expect("an HTTP response");
        let code = head.split(' ').nth(1).and_then(|code| code.parse().ok()).expect("a status code");
        Response {
            code,
            head: head.to_owned(),
            body: serde_json::from_str(body).unwrap_or_default(),
            text: body.to_owned(),
        }
    }
}
