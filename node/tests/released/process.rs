//! Runs the `tidelog` binary as a broker and as a client.

use std::fmt::Display;
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use serde_json::Value;

/// The binary under test. Set `TIDELOG_BINARY` to check new snapshot entries against the release that they describe.
pub(super) fn binary() -> String {
    env::var("TIDELOG_BINARY").unwrap_or_else(|_| env!("CARGO_BIN_EXE_tidelog").to_owned())
}

/// Turns on ACLs, and exempts the clients of the tests from them.
pub(super) const AUTHORIZER_FLAGS: &str = "--config=super.users=User:ANONYMOUS \
    --config=authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

pub(crate) fn free_address() -> SocketAddr {
    TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr()).expect("a free port")
}

/// Repeats an attempt until it succeeds. Panics with its last error after a minute.
pub(crate) fn eventually<T, E: Display>(mut attempt: impl FnMut() -> Result<T, E>) -> T {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(error) => assert!(Instant::now() < deadline, "{error}"),
        }
        thread::sleep(Duration::from_millis(50));
    }
}

/// A broker process, which is killed when this is dropped.
pub(super) struct BrokerProcess {
    process: Child,
    directory: PathBuf,
    pub(super) address: SocketAddr,
    /// The REST API of the Connect worker, which runs if the broker is started with `--connect worker.properties`.
    pub(super) rest_address: SocketAddr,
}

impl BrokerProcess {
    /// Starts a broker in `directory`, with its data in `data`, and does not wait for it.
    pub(super) fn spawn(directory: &Path, flags: &str) -> Self {
        let (address, rest_address) = (free_address(), free_address());
        let worker = format!(
            "bootstrap.servers={address}\nlisteners=http://{rest_address}\nkey.converter=StringConverter\n\
             value.converter=StringConverter\noffset.storage.file.filename=connect.offsets\n\
             offset.flush.interval.ms=100\n"
        );
        fs::write(directory.join("worker.properties"), worker).expect("the directory is writable");
        let process = Command::new(binary())
            .args(["--log=error", "node", "--data-dir=data", &format!("--listen={address}")])
            .args(["--config=group.initial.rebalance.delay.ms=0", "--config=offsets.topic.num.partitions=2"])
            .args(flags.split_whitespace())
            .current_dir(directory)
            .stdout(Stdio::piped())
            .stderr(fs::File::create(directory.join("broker.log")).expect("the directory is writable"))
            .spawn()
            .expect("tidelog starts");
        Self { process, directory: directory.to_owned(), address, rest_address }
    }

    /// Waits for the banner that a broker prints when it is ready.
    pub(super) fn ready(mut self) -> Self {
        let mut banner = String::new();
        BufReader::new(self.process.stdout.as_mut().expect("piped")).read_line(&mut banner).expect("text");
        assert!(!banner.is_empty(), "the broker exited during startup: {}", self.log());
        self
    }

    /// Returns what the broker has written to stderr.
    pub(super) fn log(&self) -> String {
        fs::read_to_string(self.directory.join("broker.log")).expect("the log is text")
    }

    /// Runs a client command with `--json` and one line of input. Returns its stdout, or its stderr if it fails.
    pub(super) fn run(&self, command: &str) -> Result<String, String> {
        let (command, exit_code) = command.strip_suffix(" (exit 1)").map_or((command, 0), |command| (command, 1));
        let worker = format!("--url=http://{}", self.rest_address);
        let broker = format!("--bootstrap-server={}", self.address);
        let flags: &[&str] = match command.split(' ').next() {
            Some("plugin") => &[],
            Some("connector") => &[&worker, "--json"],
            Some("apply") => &[&worker, &broker, "--json"],
            _ => &[&broker, "--json"],
        };
        let mut client = Command::new(binary())
            .args(command.split(' '))
            .args(flags)
            .current_dir(&self.directory)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("tidelog starts");
        // Only `produce` reads its input; the others may have exited already.
        let _ = client.stdin.take().expect("piped").write_all(b"new:\xff\n");
        let output = client.wait_with_output().expect("tidelog exits");
        match output.status.code() == Some(exit_code) {
            true => Ok(String::from_utf8(output.stdout).expect("JSON is UTF-8")),
            false => Err(format!("tidelog {command}: {}", String::from_utf8_lossy(&output.stderr))),
        }
    }

    /// Runs a client command that must succeed, and parses each line of its output.
    pub(super) fn json(&self, command: &str) -> Vec<Value> {
        let output = self.run(command).unwrap_or_else(|error| panic!("{error}"));
        output.lines().map(|line| serde_json::from_str(line).expect("a line of JSON")).collect()
    }
}

impl Drop for BrokerProcess {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
