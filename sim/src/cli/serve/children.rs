//! Child processes that are signalled, and that end, together with their descendants.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus, Stdio};

use rustix::process::{Pid, Signal, kill_process, kill_process_group};

/// Kills its process group once its stdin closes, which also happens if `serve` itself is killed.
const WATCHDOG: &str = "trap '' HUP INT TERM; read -r _; kill -s KILL 0";

/// A child in a process group of its own. Signals also reach the descendants that have left the group, as `timeout` and
/// `setsid` do. Dropping it kills them all.
#[derive(Debug)]
pub(super) struct ProcessGroup {
    child: Child,
    /// Leads the group. It is reaped last, so the group's id cannot be reused while signals are sent to it.
    watchdog: Child,
    /// The child and its descendants at the last signal, by process id. That signal may have ended the parent through
    /// which they were found.
    known: BTreeMap<u32, Stat>,
}

impl ProcessGroup {
    pub(super) fn spawn(command: &mut Command) -> io::Result<Self> {
        let mut watchdog = Command::new("/bin/sh");
        watchdog.args(["-c", WATCHDOG]).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        let mut watchdog = watchdog.process_group(0).spawn()?;
        match command.process_group(watchdog.id().cast_signed()).spawn() {
            Ok(child) => {
                let known = Stat::read(child.id()).map(|stat| (child.id(), stat)).into_iter().collect();
                Ok(Self { child, watchdog, known })
            }
            // `wait` closes the watchdog's stdin.
            Err(error) => watchdog.wait().and(Err(error)),
        }
    }

    pub(super) fn signal(&mut self, signal: Signal) {
        self.known = self.processes();
        // This fails only if the group has no members left.
        let _ = kill_process_group(Pid::from_child(&self.watchdog), signal);
        // Many programs take a second SIGTERM as an order to skip their cleanup, so each gets only one.
        let outside = self.known.iter().filter(|(_, stat)| stat.group != self.watchdog.id());
        for pid in outside.filter_map(|(pid, _)| Pid::from_raw(pid.cast_signed())) {
            let _ = kill_process(pid, signal);
        }
    }

    /// Whether the child and all its known descendants have exited.
    pub(super) fn has_ended(&mut self) -> bool {
        self.status().is_some() && self.processes().is_empty()
    }

    /// Returns the child's status if it has exited.
    pub(super) fn status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().ok().flatten()
    }

    /// Returns the inodes of the sockets that the child and its descendants have open.
    pub(super) fn sockets(&self) -> BTreeSet<u64> {
        let files = self.processes().into_keys().flat_map(|pid| entries(format!("/proc/{pid}/fd")));
        let inode = |file: fs::DirEntry| {
            fs::read_link(file.path()).ok()?.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok()
        };
        files.filter_map(inode).collect()
    }

    /// Returns the known processes that still run, and their descendants.
    fn processes(&self) -> BTreeMap<u32, Stat> {
        let mut unvisited = Vec::new();
        for (pid, known) in &self.known {
            if Stat::read(*pid).is_some_and(|stat| stat.started == known.started) {
                unvisited.push(*pid);
            }
        }
        let mut found = BTreeMap::new();
        while let Some(pid) = unvisited.pop() {
            let Some(stat) = Stat::read(pid) else { continue };
            if found.insert(pid, stat).is_some() {
                continue;
            }
            for thread in entries(format!("/proc/{pid}/task")) {
                let children = fs::read_to_string(thread.path().join("children")).unwrap_or_default();
                unvisited.extend(children.split_whitespace().filter_map(|child| child.parse::<u32>().ok()));
            }
        }
        found
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
        // Without /proc, the signal misses a child that has moved to another group.
        let _ = self.child.kill();
        let _ = self.child.wait();
        let _ = self.watchdog.wait();
    }
}

/// Fields of `/proc/PID/stat`.
#[derive(Debug)]
struct Stat {
    group: u32,
    /// The start time, which tells a process from a later one with the same id.
    started: u64,
}

impl Stat {
    /// Returns `None` if the process has exited.
    fn read(pid: u32) -> Option<Self> {
        let bytes = fs::read(format!("/proc/{pid}/stat")).ok()?;
        let text = String::from_utf8_lossy(&bytes);
        // These are the fields from the third on, in the numbering of proc_pid_stat(5).
        let fields: Vec<&str> = text.rsplit_once(") ")?.1.split(' ').collect();
        if fields.first() == Some(&"Z") {
            return None;
        }
        Some(Self { group: fields.get(2)?.parse().ok()?, started: fields.get(19)?.parse().ok()? })
    }
}

fn entries(directory: String) -> impl Iterator<Item = fs::DirEntry> {
    fs::read_dir(directory).into_iter().flatten().flatten()
}

/// Returns the inode of the local TCP socket that is connected from port `from` to port `to`.
pub(super) fn socket_inode(from: u16, to: u16) -> Option<u64> {
    let from = format!(":{from:04X}");
    let to = format!(":{to:04X}");
    let inode = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [_, local, remote, _, _, _, _, _, _, inode, ..] if local.ends_with(&from) && remote.ends_with(&to) => {
            inode.parse().ok().filter(|inode| *inode != 0)
        }
        _ => None,
    };
    // Java connects to IPv4 addresses with IPv6 sockets.
    ["/proc/net/tcp", "/proc/net/tcp6"].iter().find_map(|table| fs::read_to_string(table).ok()?.lines().find_map(inode))
}
