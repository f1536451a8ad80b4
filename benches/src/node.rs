//! Starts the brokers and Connect workers of tidelog and of Apache Kafka, and reads their resource use from `/proc`.
//!
//! Dropping a [`Process`] or a [`Node`] kills it, and dropping a [`Scratch`] removes its directory.

use std::fmt;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

/// A directory that is removed when it is dropped.
#[derive(Debug)]
pub struct Scratch(TempDir);

impl Scratch {
    /// Creates a directory in `parent`.
    ///
    /// # Errors
    ///
    /// Fails on an I/O error.
    pub fn new(parent: &Path, name: &str) -> io::Result<Self> {
        TempDir::with_prefix_in(format!("tidelog-bench-{name}-"), parent).map(Self)
    }

    /// Returns the directory's path.
    pub fn path(&self) -> &Path {
        self.0.path()
    }
}

/// The implementation to measure.
#[derive(Debug)]
pub enum System {
    /// The path of the executable.
    Tidelog(PathBuf),
    /// The directory of the jars.
    Kafka(PathBuf),
}

impl System {
    /// Returns the command of broker `id`, counted from 1, of the cluster with the inter-broker addresses `peers`.
    ///
    /// # Errors
    ///
    /// Fails if Kafka's data directory cannot be formatted, or if tidelog is unoptimized.
    pub fn broker(&self, data: &Path, id: usize, address: SocketAddr, peers: &[SocketAddr]) -> io::Result<Command> {
        let jars = match self {
            Self::Tidelog(binary) => {
                return require_optimized(binary).map(|()| node_command(binary, data, id, address, peers));
            }
            Self::Kafka(jars) => jars,
        };
        let mut script = Command::new("python3");
        script.args(["-B", concat!(env!("CARGO_MANIFEST_DIR"), "/../node/e2e/kafka_command.py")]).args([jars, data]);
        script.args([id.to_string(), address.to_string()]).args(peers.iter().map(SocketAddr::to_string));
        let output = script.stderr(Stdio::inherit()).output()?;
        let text = String::from_utf8_lossy(&output.stdout);
        let Some((program, arguments)) = text.split_once('\n') else {
            return Err(io::Error::other(format!("cannot prepare Kafka from {}", jars.display())));
        };
        let mut command = Command::new(program);
        // With the test jar of kafka-storage, log4j writes to a folder in the working directory.
        command.args(arguments.lines()).current_dir(data);
        Ok(command)
    }

    /// Returns the command of a Connect worker, which lacks only its files. `mode` is `Standalone` or `Distributed`.
    ///
    /// # Errors
    ///
    /// Fails if the current directory is unknown, or if tidelog is unoptimized.
    pub fn worker(&self, mode: &str) -> io::Result<Command> {
        let mut command;
        match self {
            Self::Tidelog(binary) => {
                require_optimized(binary)?;
                command = Command::new(fs::canonicalize(binary).as_ref().unwrap_or(binary));
                command.args(["--log", "warn", "connect", &mode.to_lowercase()]);
            }
            Self::Kafka(jars) => {
                command = java(&std::path::absolute(jars)?);
                // The heap size and the collector of Kafka's start script.
                command.args(["-Xms256M", "-Xmx2G", "-XX:+UseG1GC"]);
                command.arg(format!("org.apache.kafka.connect.cli.Connect{mode}"));
            }
        }
        Ok(command)
    }
}

impl fmt::Display for System {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if matches!(self, Self::Tidelog(_)) { "tidelog" } else { "java" })
    }
}

/// Checks that `tidelog` or `tidelog-sim` is worth measuring.
///
/// # Errors
///
/// Fails if the program does not start, or reports that it is unoptimized.
pub fn require_optimized(program: &Path) -> io::Result<()> {
    let failure = |why: &dyn fmt::Display| io::Error::other(format!("{}: {why}", program.display()));
    let output = Command::new(program).arg("--version").output().map_err(|error| failure(&error))?;
    if String::from_utf8_lossy(&output.stderr).contains("unoptimized") {
        return Err(failure(&"cannot measure an unoptimized build: use `cargo build --release`"));
    }
    Ok(())
}

/// Returns a `java` command with the jars of this directory on its class path.
pub fn java(jars: &Path) -> Command {
    let mut command = Command::new("java");
    command.arg("-Dorg.slf4j.simpleLogger.defaultLogLevel=error").arg("-cp").arg(jars.join("*"));
    command
}

fn node_command(binary: &Path, data: &Path, id: usize, address: SocketAddr, peers: &[SocketAddr]) -> Command {
    let mut command = Command::new(binary);
    command.args(["--log", "warn", "node", "--listen", &address.to_string(), "--data-dir"]).arg(data);
    if peers.len() > 1 {
        let voters: Vec<String> = (1..).zip(peers).map(|(id, peer)| format!("{id}@{peer}")).collect();
        command.args(["--node-id", &id.to_string(), "--cluster", &voters.join(",")]);
    }
    command
}

/// A child process that can be restarted.
#[derive(Debug)]
pub struct Process {
    command: Command,
    /// The latest process.
    pub child: Child,
}

impl Process {
    /// Starts a command whose output goes to the file `log`, or else whose stdout is a pipe.
    ///
    /// # Errors
    ///
    /// Fails on an I/O error.
    pub fn start(mut command: Command, log: Option<&Path>) -> io::Result<Self> {
        match log.map(File::create).transpose()? {
            Some(log) => command.stdout(log.try_clone()?).stderr(log),
            None => command.stdout(Stdio::piped()),
        };
        let child = command.stdin(Stdio::null()).spawn();
        let program = command.get_program().display();
        let child = child.map_err(|error| io::Error::new(error.kind(), format!("{program}: {error}")))?;
        Ok(Self { command, child })
    }

    /// Sends SIGKILL, and waits for the exit.
    ///
    /// # Errors
    ///
    /// Fails on an I/O error.
    pub fn kill(&mut self) -> io::Result<()> {
        self.child.kill()?;
        self.child.wait().map(drop)
    }

    /// Kills the process if it runs, and starts it again.
    ///
    /// # Errors
    ///
    /// Fails on an I/O error.
    pub fn restart(&mut self) -> io::Result<()> {
        self.kill()?;
        self.child = self.command.spawn()?;
        Ok(())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // This fails only if the process was already reaped.
        let _ = self.kill();
    }
}

/// A running tidelog node.
#[derive(Debug)]
pub struct Node {
    process: Process,
    address: SocketAddr,
    started: Instant,
}

/// Returns a loopback address that is currently free.
///
/// # Errors
///
/// Fails on an I/O error.
pub fn free_port() -> io::Result<SocketAddr> {
    TcpListener::bind("127.0.0.1:0")?.local_addr()
}

/// Returns `count` distinct loopback addresses that are currently free.
///
/// # Errors
///
/// Fails on an I/O error.
pub fn free_ports(count: usize) -> io::Result<Vec<SocketAddr>> {
    // Bind all ports before releasing any, so that they are distinct.
    let listeners: io::Result<Vec<TcpListener>> = (0..count).map(|_| TcpListener::bind("127.0.0.1:0")).collect();
    listeners?.iter().map(TcpListener::local_addr).collect()
}

/// Returns the CPU time of a process, with a resolution of 10 ms.
///
/// # Errors
///
/// Fails if `/proc` cannot be read or parsed.
pub fn cpu(process: u32) -> io::Result<Duration> {
    let stat = fs::read_to_string(format!("/proc/{process}/stat"))?;
    // The command name in parentheses may contain any character. User and system time are fields 14 and 15, in ticks of
    // 1/100 s.
    let (_, rest) = stat.rsplit_once(')').unwrap_or_default();
    let ticks = rest.split_ascii_whitespace().skip(11).take(2);
    let ticks: Option<u64> = ticks.map(|tick| tick.parse::<u64>().ok()).sum();
    let ticks = ticks.ok_or_else(|| io::Error::other("cannot parse the CPU times in /proc/PID/stat"))?;
    Ok(Duration::from_millis(ticks * 10))
}

/// Returns the current and peak resident memory of a process in MiB.
///
/// # Errors
///
/// Fails if `/proc` cannot be read or parsed.
pub fn memory_mib(process: u32) -> io::Result<(u64, u64)> {
    let status = fs::read_to_string(format!("/proc/{}/status", process))?;
    let field = |name: &str| {
        let line = status.lines().find(|line| line.starts_with(name))?;
        line.split_ascii_whitespace().nth(1)?.parse::<u64>().ok()
    };
    let missing = || io::Error::other("cannot parse the memory use in /proc/PID/status");
    let now = field("VmRSS:").ok_or_else(missing)?;
    let peak = field("VmHWM:").ok_or_else(missing)?;
    Ok((now / 1024, peak / 1024))
}

/// The nodes of a cluster, each with its admin address.
#[derive(Debug)]
pub struct Nodes(pub Vec<(Node, SocketAddr)>);

impl Nodes {
    /// Starts `count` nodes with data directories in `dir` and the extra flags `more`, and waits until all are ready.
    ///
    /// # Errors
    ///
    /// See [`Node::ready`].
    pub fn start(binary: &Path, dir: &Path, count: u32, more: &[String]) -> io::Result<Self> {
        let count = count as usize;
        let ports = free_ports(3 * count)?;
        let mut nodes = Vec::new();
        for (id, pair) in (1..).zip(ports[count..].chunks_exact(2)) {
            let mut command = node_command(binary, &dir.join(format!("data{id}")), id, pair[0], &ports[..count]);
            command.args(["--admin-listen", &pair[1].to_string()]).args(more);
            nodes.push((Node::run(command, pair[0])?, pair[1]));
        }
        for (node, _) in &mut nodes {
            node.ready()?;
        }
        Ok(Self(nodes))
    }
}

impl Node {
    /// Starts a node without waiting for it to become ready.
    ///
    /// # Errors
    ///
    /// Fails on an I/O error.
    pub fn start(binary: &Path, data_dir: &Path, address: SocketAddr) -> io::Result<Self> {
        Self::start_with(binary, data_dir, address, &[])
    }

    /// Like [`Node::start`], with extra flags.
    ///
    /// # Errors
    ///
    /// Fails on an I/O error.
    pub fn start_with(binary: &Path, data_dir: &Path, address: SocketAddr, flags: &[String]) -> io::Result<Self> {
        let mut command = node_command(binary, data_dir, 1, address, &[]);
        command.args(flags);
        Self::run(command, address)
    }

    /// Kills the node with SIGKILL and restarts it with the same arguments.
    ///
    /// # Errors
    ///
    /// Fails on an I/O error.
    pub fn start_again(mut self) -> io::Result<Self> {
        self.process.kill()?;
        self.started = Instant::now();
        self.process.restart()?;
        Ok(self)
    }

    fn run(command: Command, address: SocketAddr) -> io::Result<Self> {
        let started = Instant::now();
        Ok(Self { process: Process::start(command, None)?, address, started })
    }

    /// Waits for the line that the node prints once it is ready. Returns the time since the process started.
    ///
    /// # Errors
    ///
    /// Fails if the node exits first.
    pub fn ready(&mut self) -> io::Result<Duration> {
        let mut banner = String::new();
        BufReader::new(self.process.child.stdout.as_mut().expect("piped")).read_line(&mut banner)?;
        if banner.contains(" listens on ") {
            Ok(self.started.elapsed())
        } else {
            Err(io::Error::other("the node did not come up"))
        }
    }

    /// Returns the address of the client listener.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the process id.
    pub fn process(&self) -> u32 {
        self.process.child.id()
    }

    /// Returns the current and peak resident memory in MiB.
    ///
    /// # Errors
    ///
    /// Fails if `/proc` cannot be read or parsed.
    pub fn memory_mib(&self) -> io::Result<(u64, u64)> {
        memory_mib(self.process.child.id())
    }

    /// Returns the node's CPU time, with a resolution of 10 ms.
    ///
    /// # Errors
    ///
    /// Fails if `/proc` cannot be read or parsed.
    pub fn cpu(&self) -> io::Result<Duration> {
        cpu(self.process.child.id())
    }

    /// Sends SIGTERM, and waits for the exit.
    ///
    /// # Errors
    ///
    /// Fails on an I/O error or an unsuccessful exit status.
    pub fn stop(mut self) -> io::Result<()> {
        kill_process(Pid::from_child(&self.process.child), Signal::TERM)?;
        let status = self.process.child.wait()?;
        if status.success() { Ok(()) } else { Err(io::Error::other(format!("the node exited with {status}"))) }
    }
}
