//! Runs the administrative commands of `tidelog` without blocking, one at a time, and logs them in `operator.log`.

use std::fmt;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use serde::de::DeserializeOwned;

use crate::plan::NodeId;

/// A command's `--timeout`, which applies to each of its requests.
const REQUEST_SECONDS: &str = "4";
/// A command is killed after this time.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A command of `tidelog`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Request {
    Status,
    Topics,
    Sizes,
    Admit(NodeId),
    Decommission(NodeId),
    CancelDecommission(NodeId),
    /// Moves one partition of a topic, or all of them.
    Move {
        topic: String,
        partition: Option<u64>,
        to: Vec<NodeId>,
    },
    CancelMoves(String),
    /// Sets the bytes per second, or removes the limit.
    Throttle(Option<u64>),
    Unpin,
    Elect,
    /// Makes the balancer start soon after a join, however full the host's disk is.
    ConfigureBalancer,
}

/// Formats the arguments, which contain no spaces.
impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Status => write!(f, "cluster status"),
            Self::Topics => write!(f, "topic describe"),
            Self::Sizes => write!(f, "topic describe --sizes"),
            Self::Admit(node) => write!(f, "cluster admit {node}"),
            Self::Decommission(node) => write!(f, "cluster decommission {node}"),
            Self::CancelDecommission(node) => write!(f, "cluster decommission {node} --cancel"),
            Self::Move { topic, partition, to } => {
                let brokers: Vec<String> = to.iter().map(NodeId::to_string).collect();
                write!(f, "partition move {topic} --to {}", brokers.join(","))?;
                partition.iter().try_for_each(|partition| write!(f, " --partition {partition}"))
            }
            Self::CancelMoves(topic) => write!(f, "partition cancel {topic}"),
            Self::Throttle(Some(rate)) => write!(f, "partition throttle {rate}"),
            Self::Throttle(None) => write!(f, "partition throttle --off"),
            Self::Unpin => write!(f, "partition unpin --all"),
            Self::Elect => write!(f, "partition elect"),
            Self::ConfigureBalancer => write!(f, "partition balancer --delay 1 --disk-max-percent 100"),
        }
    }
}

/// Starts commands.
#[derive(Debug)]
pub(super) struct Cli {
    binary: PathBuf,
    log: PathBuf,
    /// Holds the stdout of the latest command. A pipe could fill up while the run is busy with a fault.
    output: PathBuf,
}

/// A command's process, which is killed when this is dropped.
#[derive(Debug)]
pub(super) struct Running {
    child: Child,
    output: PathBuf,
    deadline: Instant,
}

/// The result of a command. One that failed may still take effect.
#[derive(Debug)]
pub(super) struct Response {
    /// `None` if the command was killed.
    pub(super) code: Option<i32>,
    stdout: String,
}

impl Cli {
    pub(super) fn new(binary: &Path, directory: &Path) -> Self {
        Self { binary: binary.to_owned(), log: directory.join("operator.log"), output: directory.join("operator.out") }
    }

    /// Starts a command that first connects to `server`.
    pub(super) fn start(&self, request: &Request, server: SocketAddr) -> io::Result<Running> {
        let mut log = OpenOptions::new().create(true).append(true).open(&self.log)?;
        writeln!(log, "-- tidelog {request} -b {server}")?;
        let mut command = Command::new(&self.binary);
        command.args(request.to_string().split(' ')).args(["--json", "--timeout", REQUEST_SECONDS]);
        command.arg("--bootstrap-server").arg(server.to_string()).env_remove("TIDELOG_COMMAND_CONFIG");
        command.env_remove("TIDELOG_PROFILE");
        command.stdin(Stdio::null()).stdout(File::create(&self.output)?).stderr(log).process_group(0);
        Ok(Running { child: command.spawn()?, output: self.output.clone(), deadline: Instant::now() + COMMAND_TIMEOUT })
    }

    /// Runs a command to its end.
    pub(super) fn run(&self, request: &Request, server: SocketAddr) -> io::Result<Response> {
        let mut running = self.start(request, server)?;
        loop {
            match running.poll()? {
                Some(response) => return Ok(response),
                None => std::thread::sleep(POLL_INTERVAL),
            }
        }
    }
}

impl Running {
    /// Returns the result once the command has ended.
    pub(super) fn poll(&mut self) -> io::Result<Option<Response>> {
        let Some(status) = self.child.try_wait()? else {
            if self.deadline <= Instant::now() {
                self.child.kill()?;
            }
            return Ok(None);
        };
        Ok(Some(Response { code: status.code(), stdout: fs::read_to_string(&self.output)? }))
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // These fail only if the process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Response {
    pub(super) fn is_success(&self) -> bool {
        self.code == Some(0)
    }

    /// Parses each line of the output. A command that failed counts as having printed none.
    pub(super) fn lines<T: DeserializeOwned>(&self) -> io::Result<Vec<T>> {
        if !self.is_success() {
            return Ok(Vec::new());
        }
        self.stdout.lines().map(|line| Ok(serde_json::from_str(line)?)).collect()
    }
}
