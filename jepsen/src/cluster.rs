//! Runs the brokers as child processes, each with its own log file.
//!
//! A [`Cluster`] signals only the processes that it started, and kills all of them when dropped. A restarted node keeps
//! its ports and its data directory.
//!
//! A cluster that changes its members has spare node ids. An id is *vacant* until a node joins with it, and again once
//! that node has stopped because it was removed. Faults have no effect on a vacant id.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use crate::members::SESSION;
use crate::network::Network;
use crate::plan::NodeId;
use crate::ports;
use crate::proxy::Links;

const HTTP_TIMEOUT: Duration = Duration::from_secs(1);

/// Whether a node id is in use.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Presence {
    Vacant,
    /// The node runs, unless a fault has killed it.
    Present,
    /// The node stays down when faults end.
    Lost,
}

/// A broker, which may or may not be running.
#[derive(Debug)]
struct Node {
    listen: SocketAddr,
    admin: SocketAddr,
    peer: SocketAddr,
    /// The flags that name the other nodes. Empty in a single-node cluster.
    peer_flags: Vec<String>,
    /// Its own broker settings, as `KEY=VALUE`.
    settings: Vec<String>,
    directory: PathBuf,
    data: PathBuf,
    child: Option<Child>,
    paused: bool,
    presence: Presence,
    /// Whether its decommission was requested, so that it may stop as a removed node.
    may_leave: bool,
    /// The length of its log before its latest start.
    log_start: usize,
}

impl Node {
    fn new(directory: PathBuf, [listen, admin, peer]: [SocketAddr; 3], presence: Presence) -> Self {
        let data = directory.join("data");
        Self {
            listen,
            admin,
            peer,
            peer_flags: Vec::new(),
            settings: Vec::new(),
            directory,
            data,
            child: None,
            paused: false,
            presence,
            may_leave: false,
            log_start: 0,
        }
    }

    /// Returns the log of its latest process. An unreadable log counts as empty.
    fn latest_log(&self) -> String {
        let log = fs::read(self.directory.join("log")).unwrap_or_default();
        String::from_utf8_lossy(log.get(self.log_start..).unwrap_or_default()).into_owned()
    }
}

/// The brokers under test and the network links between them.
#[derive(Debug)]
pub(crate) struct Cluster {
    binary: PathBuf,
    nodes: BTreeMap<NodeId, Node>,
    /// Empty if the nodes are in `network`.
    links: Links,
    network: Option<Network>,
    /// Additional broker settings, as `KEY=VALUE`.
    settings: Vec<String>,
    /// One message for each node that exited without being killed.
    deaths: Vec<String>,
}

impl Cluster {
    /// Allocates ports, proxies and subdirectories of `directory` for the founders, and for `spares` vacant ids after
    /// theirs. Starts no node. A `network` takes the place of the loopback ports and the proxies.
    pub(crate) fn prepare(
        binary: &Path,
        founders: u32,
        spares: u32,
        directory: &Path,
        network: Option<Network>,
    ) -> io::Result<Self> {
        let per_node = 3;
        let addresses = match network {
            Some(_) => (1..=founders + spares).flat_map(Network::addresses).collect(),
            None => ports::free(usize::try_from(founders + spares).unwrap_or(0) * per_node)?,
        };
        let mut addresses = addresses.into_iter();
        let mut next = || addresses.next().ok_or_else(|| io::Error::other("too few ports"));
        let mut nodes = BTreeMap::new();
        for id in 1..=founders + spares {
            let directory = directory.join(format!("node-{id}"));
            fs::create_dir_all(&directory)?;
            let presence = if id <= founders { Presence::Present } else { Presence::Vacant };
            nodes.insert(id, Node::new(directory, [next()?, next()?, next()?], presence));
        }
        let peers: BTreeMap<NodeId, SocketAddr> = nodes.iter().map(|(id, node)| (*id, node.peer)).collect();
        let links = match network {
            Some(_) => Links::open(&BTreeMap::new()),
            None if spares == 0 => Links::open(&peers),
            None => Links::open_shared(&peers),
        }?;
        if founders > 1 {
            for (&id, node) in nodes.range_mut(1..=founders) {
                // Each node reaches its peers through the proxies, if there are any.
                let peer_entry = |(&other, &address): (&NodeId, &SocketAddr)| {
                    format!("{other}@{}", links.address((id, other)).unwrap_or(address))
                };
                let list: Vec<String> = peers.range(1..=founders).map(peer_entry).collect();
                node.peer_flags = vec!["--cluster".to_owned(), list.join(",")];
            }
        }
        Ok(Self { binary: binary.to_owned(), nodes, links, network, settings: Vec::new(), deaths: Vec::new() })
    }

    /// Returns the ids of all nodes, except for those that have not joined, were removed or are lost.
    pub(crate) fn ids(&self) -> BTreeSet<NodeId> {
        self.ids_of(Presence::Present).collect()
    }

    /// Returns the ids with which a node can join.
    pub(crate) fn vacant_ids(&mut self) -> Vec<NodeId> {
        self.collect_exits();
        self.ids_of(Presence::Vacant).collect()
    }

    fn ids_of(&self, presence: Presence) -> impl Iterator<Item = NodeId> {
        self.nodes.iter().filter(move |(_, node)| node.presence == presence).map(|(id, _)| *id)
    }

    /// Returns the data directories, including those of vacant ids.
    pub(crate) fn data_directories(&self) -> impl Iterator<Item = &Path> {
        self.nodes.values().map(|node| node.data.as_path())
    }

    /// Returns the client addresses of the nodes that run and are not paused.
    pub(crate) fn running_addresses(&self) -> Vec<SocketAddr> {
        self.nodes.values().filter(|node| node.child.is_some() && !node.paused).map(|node| node.listen).collect()
    }

    /// Returns the response of a node's `/metrics`.
    pub(crate) fn metrics(&self, id: NodeId) -> Option<String> {
        http_get(self.nodes.get(&id)?.admin, "/metrics").ok()
    }

    /// Starts a new node under a vacant id, with an empty data directory and the addresses of all other ids.
    pub(crate) fn join(&mut self, id: NodeId) -> io::Result<()> {
        let address = |to: NodeId| Some(self.links.address((id, to)).unwrap_or(self.nodes.get(&to)?.peer).to_string());
        let others: Vec<String> = self.nodes.keys().copied().filter(|&other| other != id).filter_map(address).collect();
        let advertise = address(id).unwrap_or_default();
        let Some(node) = self.nodes.get_mut(&id) else { return Ok(()) };
        fs::create_dir_all(&node.data)?;
        for file in fs::read_dir(&node.data)?.collect::<io::Result<Vec<_>>>()? {
            fs::remove_file(file.path())?;
        }
        // Otherwise a power loss could bring back the files of the previous node.
        File::open(&node.data)?.sync_all()?;
        node.peer_flags = vec![format!("--peer-advertise={advertise}"), format!("--join={}", others.join(","))];
        node.presence = Presence::Present;
        node.may_leave = false;
        self.start(id)
    }

    /// Allows a node to stop because it was removed.
    pub(crate) fn expect_removal(&mut self, id: NodeId) {
        self.nodes.entry(id).and_modify(|node| node.may_leave = true);
    }

    /// Kills a node, and keeps it down until [`Self::restart_lost`].
    pub(crate) fn lose(&mut self, id: NodeId) {
        self.kill(id);
        self.change_presence(id, Presence::Present, Presence::Lost);
    }

    /// Starts a lost node with its old data directory.
    pub(crate) fn restart_lost(&mut self, id: NodeId) -> io::Result<()> {
        if self.change_presence(id, Presence::Lost, Presence::Present) { self.start(id) } else { Ok(()) }
    }

    /// Returns whether the node had the presence `from`.
    fn change_presence(&mut self, id: NodeId, from: Presence, to: Presence) -> bool {
        let Some(node) = self.nodes.get_mut(&id).filter(|node| node.presence == from) else { return false };
        node.presence = to;
        true
    }

    /// Returns the links between the nodes.
    pub(crate) fn links(&self) -> &Links {
        &self.links
    }

    /// Returns the network of `--namespaces`.
    pub(crate) fn network(&mut self) -> Option<&mut Network> {
        self.network.as_mut()
    }

    /// Returns the value of `bootstrap.servers` for clients.
    pub(crate) fn bootstrap(&self) -> String {
        self.nodes.values().map(|node| node.listen.to_string()).collect::<Vec<_>>().join(",")
    }

    /// Returns a node's data directory.
    pub(crate) fn data(&self, id: NodeId) -> Option<&Path> {
        self.nodes.get(&id).map(|node| node.data.as_path())
    }

    /// Returns the addresses of the nodes' admin ports.
    pub(crate) fn admin_addresses(&self) -> Vec<SocketAddr> {
        self.nodes.values().map(|node| node.admin).collect()
    }

    /// Adds a broker setting for all later starts.
    pub(crate) fn add_setting(&mut self, setting: &str) {
        self.settings.push(setting.to_owned());
    }

    /// Adds a broker setting for all later starts of one node.
    pub(crate) fn add_node_setting(&mut self, id: NodeId, setting: String) {
        self.nodes.entry(id).and_modify(|node| node.settings.push(setting));
    }

    /// Restarts all nodes with one more broker setting, which they keep in later restarts.
    pub(crate) fn restart_with(&mut self, setting: &str) -> io::Result<()> {
        self.add_setting(setting);
        self.kill_all();
        self.reap();
        self.ids().into_iter().try_for_each(|id| self.start(id))
    }

    /// Starts a node, unless it is already running.
    pub(crate) fn start(&mut self, id: NodeId) -> io::Result<()> {
        let Some(node) = self.nodes.get_mut(&id) else { return Ok(()) };
        if node.child.is_some() || node.presence != Presence::Present {
            return Ok(());
        }
        let log = |name: &str| OpenOptions::new().create(true).append(true).open(node.directory.join(name));
        let mut stderr = log("log")?;
        node.log_start = usize::try_from(stderr.metadata()?.len()).unwrap_or(0);
        writeln!(stderr, "-- started by tidelog-jepsen")?;
        let mut command = match &self.network {
            Some(network) => network.command(id, &self.binary),
            None => Command::new(&self.binary),
        };
        command.arg("node").arg("--node-id").arg(id.to_string());
        command.arg("--listen").arg(node.listen.to_string()).arg("--admin-listen").arg(node.admin.to_string());
        command.arg("--data-dir").arg(&node.data);
        command.arg("--config").arg(format!("group.min.session.timeout.ms={}", SESSION.as_millis()));
        // Keep compaction running almost continuously.
        command.arg("--config").arg("log.retention.check.interval.ms=300");
        command.args(self.settings.iter().chain(&node.settings).flat_map(|setting| ["--config", setting]));
        if !node.peer_flags.is_empty() {
            command.arg("--peer-listen").arg(node.peer.to_string()).args(&node.peer_flags);
        }
        // A separate process group keeps Ctrl-C from reaching the node; the harness stops it.
        command.stdin(Stdio::null()).stdout(log("stdout")?).stderr(stderr).process_group(0);
        node.child = Some(command.spawn()?);
        node.paused = false;
        Ok(())
    }

    /// Kills a node with SIGKILL and waits for it to exit. Returns whether it was running.
    pub(crate) fn kill(&mut self, id: NodeId) -> bool {
        self.collect_exits();
        let Some(node) = self.nodes.get_mut(&id) else { return false };
        let Some(mut child) = node.child.take() else { return false };
        // These fail only if the process has already exited.
        let _ = child.kill();
        let _ = child.wait();
        true
    }

    /// Sends SIGKILL to all nodes and returns how many were running. Call [`Cluster::reap`] afterwards.
    pub(crate) fn kill_all(&mut self) -> usize {
        self.collect_exits();
        let running = self.nodes.values_mut().filter_map(|node| node.child.as_mut());
        running.filter_map(|child| child.kill().ok()).count()
    }

    /// Waits for the nodes killed by [`Cluster::kill_all`] to exit.
    pub(crate) fn reap(&mut self) {
        for child in self.nodes.values_mut().filter_map(|node| node.child.take()) {
            let mut child = child;
            // Fails only if the process was already reaped.
            let _ = child.wait();
        }
    }

    /// Sends SIGTERM to all nodes, and waits for them to exit.
    ///
    /// Fails with [`io::ErrorKind::TimedOut`] if one still runs after `timeout`.
    pub(crate) fn stop_all(&mut self, timeout: Duration) -> io::Result<()> {
        for id in self.ids() {
            self.signal(id, Signal::TERM, false);
        }
        let deadline = Instant::now() + timeout;
        for (id, node) in &mut self.nodes {
            while let Some(child) = &mut node.child {
                if let Some(status) = child.try_wait()? {
                    node.child = None;
                    if !status.success() {
                        self.deaths.push(format!("node {id} failed to shut down: {status}"));
                    }
                } else if deadline <= Instant::now() {
                    let message = format!("node {id} did not shut down within {} s", timeout.as_secs());
                    return Err(io::Error::new(io::ErrorKind::TimedOut, message));
                } else {
                    std::thread::sleep(Duration::from_millis(20));
                }
            }
        }
        Ok(())
    }

    /// Sends SIGSTOP to a node. Returns whether it was running.
    pub(crate) fn pause(&mut self, id: NodeId) -> bool {
        self.signal(id, Signal::STOP, true)
    }

    /// Sends SIGCONT to a node. Returns whether it was running.
    pub(crate) fn resume(&mut self, id: NodeId) -> bool {
        self.signal(id, Signal::CONT, false)
    }

    fn signal(&mut self, id: NodeId, signal: Signal, paused: bool) -> bool {
        self.collect_exits();
        let Some(node) = self.nodes.get_mut(&id) else { return false };
        let Some(child) = &node.child else { return false };
        node.paused = paused;
        kill_process(Pid::from_child(child), signal).is_ok()
    }

    /// Returns a message for each node that has exited unexpectedly. Any such exit fails the run.
    pub(crate) fn deaths(&mut self) -> &[String] {
        self.collect_exits();
        &self.deaths
    }

    fn collect_exits(&mut self) {
        for (id, node) in &mut self.nodes {
            let Some(child) = &mut node.child else { continue };
            if let Ok(Some(status)) = child.try_wait() {
                node.child = None;
                let log = node.latest_log();
                let is_removed = log.contains(&format!("node {id} was removed from the cluster"));
                if is_removed && node.may_leave && status.code().is_some() {
                    node.presence = Presence::Vacant;
                    continue;
                }
                let how = match (status.code(), status.signal()) {
                    (Some(code), _) => format!("with exit code {code}"),
                    (None, signal) => format!("on signal {}", signal.unwrap_or_default()),
                };
                let last = log.lines().map(str::trim).rfind(|line| !line.is_empty()).unwrap_or("none");
                self.deaths.push(format!("node {id} exited unexpectedly {how}; last log line: {last}"));
            }
        }
    }

    /// Queries a node's `/readyz` and returns the reason if it is not ready.
    pub(crate) fn unready(&self, id: NodeId) -> Option<String> {
        let node = self.nodes.get(&id)?;
        match http_get(node.admin, "/readyz") {
            Ok(text) if text.starts_with("HTTP/1.1 200") => None,
            Ok(text) => Some(text.lines().last().unwrap_or_default().to_owned()),
            Err(error) => Some(format!("no response ({error})")),
        }
    }

    /// Returns the lines of the nodes' logs that report a panic.
    pub(crate) fn panics(&self) -> Vec<String> {
        let of_node = |(id, node): (&NodeId, &Node)| {
            let text = fs::read(node.directory.join("log")).unwrap_or_default();
            let text = String::from_utf8_lossy(&text).into_owned();
            let lines = text.lines().filter(|line| line.contains("panicked")).map(|line| format!("node {id}: {line}"));
            lines.collect::<Vec<_>>()
        };
        self.nodes.iter().flat_map(of_node).collect()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in self.nodes.values_mut() {
            if let Some(mut child) = node.child.take() {
                // SIGKILL also ends a paused process. These fail only if the process has already exited.
                let _ = child.kill();
                let _ = child.wait();
            }
        }
    }
}

/// Returns the response of a node's admin port, including its status line and headers.
pub(crate) fn http_get(address: SocketAddr, path: &str) -> io::Result<String> {
    let mut stream = TcpStream::connect_timeout(&address, HTTP_TIMEOUT)?;
    stream.set_read_timeout(Some(HTTP_TIMEOUT))?;
    stream.write_all(format!("GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n").as_bytes())?;
    let mut text = String::new();
    stream.take(16 << 20).read_to_string(&mut text)?;
    Ok(text)
}
