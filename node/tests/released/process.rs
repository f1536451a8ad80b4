//! Runs the `tidelog` binary as a broker and as a client.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::{env, fs};

use serde_json::Value;
use tidelog_testkit::{Command, Process, free_address};

use crate::common::{FREE_ADMIN_PORT, TIDELOG, await_address};

/// The binary under test. Set `TIDELOG_BINARY` to check new snapshot entries against the release that they describe.
pub(super) fn binary() -> String {
    env::var("TIDELOG_BINARY").unwrap_or_else(|_| TIDELOG.to_owned())
}

/// Turns on ACLs, and exempts the clients of the tests from them.
pub(super) const AUTHORIZER_FLAGS: &str = "--config=super.users=User:ANONYMOUS \
    --config=authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// A broker process, which is killed when this is dropped.
pub(super) struct BrokerProcess {
    process: Process,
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
            .args((!flags.contains("--admin-listen")).then_some(FREE_ADMIN_PORT))
            .spawn();
        Self { process, directory: directory.to_owned(), address, rest_address }
    }

    /// Waits for the banner that a broker prints when it is ready.
    pub(super) fn ready(mut self) -> Self {
        await_address(&mut self.process);
        self
    }

    /// Returns what the broker has written to stderr.
    pub(super) fn log(&self) -> String {
        self.process.stderr()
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
        let output = Command::new(binary())
            .args(command.split(' '))
            .args(flags)
            .current_dir(&self.directory)
            .input(b"new:\xff\n")
            .output();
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
