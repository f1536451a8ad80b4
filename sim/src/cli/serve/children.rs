//! Child processes that cannot outlive `serve`.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus, Stdio};

use rustix::process::{Pid, Signal, kill_process_group};

/// Kills its process group once its stdin closes, which also happens if `serve` itself is killed.
const WATCHDOG: &str = "trap '' HUP INT TERM; read -r _; kill -s KILL 0";

/// A child in a process group of its own, so that signals reach its descendants too. Dropping it kills them all.
#[derive(Debug)]
pub(super) struct ProcessGroup {
    child: Child,
    /// Leads the group. It is reaped last, so the group's id cannot be reused while signals are sent to it.
    watchdog: Child,
}

impl ProcessGroup {
    pub(super) fn spawn(command: &mut Command) -> io::Result<Self> {
        let mut watchdog = Command::new("/bin/sh");
        watchdog.args(["-c", WATCHDOG]).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        let mut watchdog = watchdog.process_group(0).spawn()?;
        match command.process_group(watchdog.id().cast_signed()).spawn() {
            Ok(child) => Ok(Self { child, watchdog }),
            // `wait` closes the watchdog's stdin.
            Err(error) => watchdog.wait().and(Err(error)),
        }
    }

    pub(super) fn signal(&self, signal: Signal) {
        // This fails only if the group has no members left.
        let _ = kill_process_group(Pid::from_child(&self.watchdog), signal);
    }

    /// Returns the child's status if it has exited.
    pub(super) fn status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().ok().flatten()
    }

    /// Returns the inodes of the sockets that the child and its descendants have open.
    pub(super) fn sockets(&self) -> BTreeSet<u64> {
        let entries = |directory: String| fs::read_dir(directory).into_iter().flatten().flatten();
        let mut unvisited = vec![self.child.id().to_string()];
        let mut files = Vec::new();
        while let Some(pid) = unvisited.pop() {
            files.extend(entries(format!("/proc/{pid}/fd")));
            for thread in entries(format!("/proc/{pid}/task")) {
                let children = fs::read_to_string(thread.path().join("children")).unwrap_or_default();
                unvisited.extend(children.split_whitespace().map(str::to_owned));
            }
        }
        let inode = |file: fs::DirEntry| {
            fs::read_link(file.path()).ok()?.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok()
        };
        files.into_iter().filter_map(inode).collect()
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
        // The child may have moved to another group.
        let _ = self.child.kill();
        let _ = self.child.wait();
        let _ = self.watchdog.wait();
    }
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
