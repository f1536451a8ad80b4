//! Runs the `tidelog` binary as a broker and as a client.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::{env, fs};

use serde::de::DeserializeOwned;
use serde_json::Value;
use tidelog_testkit::{Command, Process, Scratch, exchange, free_address};

use super::{TIDELOG, await_address};

/// The binary under test. Set `TIDELOG_BINARY` to check new snapshot entries against the release that they describe.
pub(crate) fn binary() -> String {
    env::var("TIDELOG_BINARY").unwrap_or_else(|_| TIDELOG.to_owned())
}

/// Turns on ACLs, and exempts the clients of the tests from them.
pub(crate) const AUTHORIZER_FLAGS: &str = "--http-auth=none --config=super.users=User:ANONYMOUS \
    --config=authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// Gives a single node an object store in its data directory.
pub(crate) const TIERED_FLAG: &str = "--config=remote.log.storage.system.enable=true";

/// Unpacks an archive of `node/e2e/write_data_dir.py`, and reads its `expected.json`.
pub(crate) fn unpack<T: DeserializeOwned>(name: &str) -> (Scratch, T) {
    let scratch = Scratch::new();
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/released/{name}.tar.gz"));
    let output = Command::new("tar").arg("-xzf").arg(archive).current_dir(scratch.path()).output();
    assert!(output.status.success(), "{output:?}");
    let expected = fs::read(scratch.join("expected.json")).expect("the archive has this file");
    (scratch, serde_json::from_slice(&expected).expect("valid JSON"))
}

/// Sends `METHOD PATH STATUS [CONTENT_TYPE] [BODY]` and returns the response body if the response has that status.
pub(crate) fn http(address: SocketAddr, request: &str) -> Result<String, String> {
    let mut parts = request.splitn(4, ' ');
    let [method, path, status, body] = [(); 4].map(|()| parts.next().unwrap_or_default());
    let (content_type, body) = match body.split_once(' ') {
        Some(typed) if body.starts_with("application/") => typed,
        _ => ("application/json", body),
    };
    let body = body.replace("\\n", "\n");
    let headers = format!("Host: {address}\r\nConnection: close\r\nContent-Type: {content_type}");
    // With HTTP/1.0, a streamed response is not split into chunks.
    let request = format!("{method} {path} HTTP/1.0\r\n{headers}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    let response = exchange(address, &request).map_err(|error| error.to_string())?;
    match response.split_once("\r\n\r\n") {
        Some((head, body)) if head.split(' ').nth(1) == Some(status) => Ok(body.to_owned()),
        _ => Err(format!("unexpected response: {response}")),
    }
}

/// A broker process, which is killed when this is dropped.
pub(crate) struct BrokerProcess {
    process: Process,
    directory: PathBuf,
    pub(crate) address: SocketAddr,
    /// The REST API of the Connect worker, which runs if the broker is started with `--connect worker.properties`.
    pub(crate) rest_address: SocketAddr,
    /// The HTTP listeners, by the flags that open them.
    listeners: BTreeMap<&'static str, SocketAddr>,
}

impl BrokerProcess {
    /// Starts a broker in `directory`, with its data in `data`, and does not wait for it. The flags
    /// `--schema-registry`, `--rest-proxy` and `--sql` take no value, and get a free address.
    pub(crate) fn spawn(directory: &Path, flags: &str) -> Self {
        let (address, rest_address) = (free_address(), free_address());
        let worker = format!(
            "bootstrap.servers={address}\nlisteners=http://{rest_address}\nkey.converter=StringConverter\n\
             value.converter=StringConverter\noffset.storage.file.filename=connect.offsets\n\
             offset.flush.interval.ms=100\n"
        );
        fs::write(directory.join("worker.properties"), worker).expect("the directory is writable");
        let listeners: BTreeMap<_, _> =
            ["--admin-listen", "--schema-registry", "--rest-proxy", "--sql"].map(|flag| (flag, free_address())).into();
        let flags = ["--admin-listen"].into_iter().chain(flags.split_whitespace());
        let flags =
            flags.map(|flag| listeners.get(flag).map_or(flag.to_owned(), |address| format!("{flag}={address}")));
        let process = Command::new(binary())
            .args(["--log=error", "node", "--data-dir=data", &format!("--listen={address}")])
            .args(["--config=group.initial.rebalance.delay.ms=0", "--config=offsets.topic.num.partitions=2"])
            .args(flags)
            .current_dir(directory)
            .spawn();
        Self { process, directory: directory.to_owned(), address, rest_address, listeners }
    }

    /// Waits for the banner that a broker prints when it is ready.
    pub(crate) fn ready(mut self) -> Self {
        await_address(&mut self.process);
        self
    }

    /// Waits until the broker has written this text to stderr.
    pub(crate) fn await_log(mut self, text: &str) {
        self.process.await_stderr(text);
    }

    /// Returns what the broker has written to stderr.
    pub(crate) fn log(&self) -> String {
        self.process.stderr()
    }

    /// Runs a step in the syntax of `outputs.txt`, and returns its output.
    pub(crate) fn step(&self, step: &str) -> Result<String, String> {
        match step.split_once(' ') {
            Some(("tidelog", command)) => self.run(command),
            Some(("connect", request)) => http(self.rest_address, request),
            Some(("admin", request)) => http(self.listeners["--admin-listen"], request),
            Some(("registry", request)) => http(self.listeners["--schema-registry"], request),
            Some(("proxy", request)) => http(self.listeners["--rest-proxy"], request),
            Some(("sql", request)) => http(self.listeners["--sql"], request),
            _ => panic!("unknown kind of step: {step}"),
        }
    }

    /// Runs a client command with `--json` and one line of input. Returns its stdout, or its stderr if it fails.
    pub(crate) fn run(&self, command: &str) -> Result<String, String> {
        let (command, exit_code) = command.strip_suffix(" (exit 1)").map_or((command, 0), |command| (command, 1));
        let worker = format!("--url=http://{}", self.rest_address);
        let broker = format!("--bootstrap-server={}", self.address);
        let sql = format!("http://{}", self.listeners["--sql"]);
        let sql_flag = format!("--sql-url={sql}");
        let flags: &[&str] = match command.split(' ').next() {
            Some("plugin") => &[],
            _ if command.starts_with("cluster recover") => &["--json"],
            _ if command.starts_with("backup create") || command.starts_with("backup resume") => &[&broker, "--json"],
            Some("backup" | "profile" | "schema" | "sql") => &["--json"],
            Some("connector") => &[&worker, "--json"],
            Some("apply") => &[&worker, &broker, &sql_flag, "--json"],
            _ => &[&broker, "--json"],
        };
        let args: Vec<&str> = match command.strip_prefix("sql -e ") {
            Some(statements) => vec!["sql", "-e", statements],
            None => command.split(' ').collect(),
        };
        let output = Command::new(binary())
            .args(args)
            .args(flags)
            .env("TIDELOG_SCHEMA_REGISTRY_URL", format!("http://{}", self.listeners["--schema-registry"]))
            .env("TIDELOG_SQL_URL", sql)
            .env("TIDELOG_CONFIG_DIR", self.directory.join("config"))
            .current_dir(&self.directory)
            .input(b"new:\xff\n")
            .output();
        match output.status.code() == Some(exit_code) {
            true => Ok(String::from_utf8(output.stdout).expect("JSON is UTF-8")),
            false => Err(format!("tidelog {command}: {}", String::from_utf8_lossy(&output.stderr))),
        }
    }

    /// Runs a client command that must succeed, and parses each line of its output.
    pub(crate) fn json(&self, command: &str) -> Vec<Value> {
        let output = self.run(command).unwrap_or_else(|error| panic!("{error}"));
        output.lines().map(|line| serde_json::from_str(line).expect("a line of JSON")).collect()
    }
}
