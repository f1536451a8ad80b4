//! Runs nodes as child processes and reads their resource use from Linux's `/proc`.
//!
//! Dropping a [`Node`] kills its process, and dropping a [`Scratch`] removes its directory.

use std::ffi::OsString;
use std::fs;
use std::io::{self, BufRead, BufReader};
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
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

/// A running node.
#[derive(Debug)]
pub struct Node {
    process: Child,
    address: SocketAddr,
    /// Kept open so that the node's later output does not hit a closed pipe.
    stdout: BufReader<ChildStdout>,
    started: Instant,
    /// The executable and its arguments, for restarts.
    command: Vec<OsString>,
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
        let ports = free_ports(3 * count as usize)?;
        let ports: Vec<&[SocketAddr]> = ports.chunks_exact(3).collect();
        let list: Vec<String> = (1..).zip(&ports).map(|(id, ports)| format!("{id}@{}", ports[2])).collect();
        let list = list.join(",");
        let mut nodes = Vec::new();
        for (id, ports) in (1..).zip(&ports) {
            let mut flags: Vec<String> = vec!["--node-id".into(), u32::to_string(&id)];
            flags.extend(["--admin-listen".into(), ports[1].to_string()]);
            flags.extend_from_slice(more);
            if count > 1 {
                flags.extend(["--peer-listen".into(), ports[2].to_string(), "--cluster".into(), list.clone()]);
            }
            let node = Node::start_with(binary, &dir.join(format!("data{id}")), ports[0], &flags)?;
            nodes.push((node, ports[1]));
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
        let mut command: Vec<OsString> = vec![binary.into()];
        command.extend(["--log", "warn", "node", "--listen", &address.to_string(), "--data-dir"].map(OsString::from));
        command.push(data_dir.into());
        command.extend(flags.iter().map(OsString::from));
        Self::run(command, address)
    }

    /// Kills the node with SIGKILL and restarts it with the same arguments.
    ///
    /// # Errors
    ///
    /// Fails on an I/O error.
    pub fn start_again(mut self) -> io::Result<Self> {
        self.process.kill()?;
        self.process.wait()?;
        Self::run(std::mem::take(&mut self.command), self.address)
    }

    fn run(command: Vec<OsString>, address: SocketAddr) -> io::Result<Self> {
        let started = Instant::now();
        let mut process = Command::new(&command[0])
            .args(&command[1..])
            .stdout(Stdio::piped())
            .spawn()
            .map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", command[0].display())))?;
        let stdout = BufReader::new(process.stdout.take().expect("piped"));
        Ok(Self { process, address, stdout, started, command })
    }

    /// Waits for the line that the node prints once it is ready. Returns the time since the process started.
    ///
    /// # Errors
    ///
    /// Fails if the node exits first.
    pub fn ready(&mut self) -> io::Result<Duration> {
        let mut banner = String::new();
        self.stdout.read_line(&mut banner)?;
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
        self.process.id()
    }

    /// Returns when the process was started.
    pub fn started(&self) -> Instant {
        self.started
    }

    /// Returns the current and peak resident memory in MiB.
    ///
    /// # Errors
    ///
    /// Fails if `/proc` cannot be read or parsed.
    pub fn memory_mib(&self) -> io::Result<(u64, u64)> {
        memory_mib(self.process.id())
    }

    /// Returns the node's CPU time, with a resolution of 10 ms.
    ///
    /// # Errors
    ///
    /// Fails if `/proc` cannot be read or parsed.
    pub fn cpu(&self) -> io::Result<Duration> {
        cpu(self.process.id())
    }

    /// Returns the bytes that the node has written to the disk or dirtied in the page cache.
    ///
    /// # Errors
    ///
    /// Fails if `/proc` cannot be read or parsed.
    pub fn written(&self) -> io::Result<u64> {
        let io = fs::read_to_string(format!("/proc/{}/io", self.process.id()))?;
        let written = io.lines().find_map(|line| line.strip_prefix("write_bytes: ")?.parse().ok());
        written.ok_or_else(|| io::Error::other("cannot parse write_bytes in /proc/PID/io"))
    }

    /// Kills the node with SIGKILL.
    ///
    /// # Errors
    ///
    /// Fails on an I/O error.
    pub fn kill(mut self) -> io::Result<()> {
        self.process.kill()?;
        self.process.wait().map(drop)
    }

    /// Sends SIGTERM and returns how long the node took to exit.
    ///
    /// # Errors
    ///
    /// Fails on an I/O error or an unsuccessful exit status.
    pub fn stop(mut self) -> io::Result<Duration> {
        let started = Instant::now();
        kill_process(Pid::from_child(&self.process), Signal::TERM)?;
        let status = self.process.wait()?;
        if status.success() {
            Ok(started.elapsed())
        } else {
            Err(io::Error::other(format!("the node exited with {status}")))
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // These fail only if the process was already reaped.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
