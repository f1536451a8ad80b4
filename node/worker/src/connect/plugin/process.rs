//! Starts a plugin in a process group of its own, and makes sure that the group does not outlive the worker.
//!
//! A plugin must exit when its standard input ends, but one that hangs will not, and neither will its children. The
//! group therefore has a second member: a shell that waits for a pipe from the worker to close, and then kills the
//! group. The kernel closes that pipe however the worker dies.

use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, ExitStatus, Stdio};

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::net::unix::pipe;

const WATCHDOG: [&str; 3] = ["-c", "trap '' HUP INT TERM; read -r line; kill -s KILL 0", "tidelog-plugin-watchdog"];

/// The worker's ends of a plugin's standard streams.
pub(super) struct Pipes {
    pub(super) stdin: pipe::Sender,
    pub(super) stdout: pipe::Receiver,
    pub(super) stderr: pipe::Receiver,
}

/// A plugin's process and its descendants, which are killed when this is dropped.
pub(super) struct ProcessGroup {
    /// The group's leader comes first, and the plugin last. They are the same on a system without a shell.
    members: Vec<Child>,
    is_killed: bool,
}

impl ProcessGroup {
    pub(super) fn spawn(mut command: Command) -> io::Result<(Self, Pipes)> {
        let mut watchdog = Command::new("/bin/sh");
        watchdog.args(WATCHDOG).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).process_group(0);
        let members = match watchdog.spawn() {
            Ok(watchdog) => vec![watchdog],
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            Err(error) => return Err(error),
        };
        let mut group = Self { members, is_killed: false };
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command.process_group(group.leader().map_or(0, |leader| leader.as_raw_nonzero().get()));
        let mut plugin = command.spawn()?;
        let streams = (plugin.stdin.take(), plugin.stdout.take(), plugin.stderr.take());
        group.members.push(plugin);
        let (Some(stdin), Some(stdout), Some(stderr)) = streams else { unreachable!("all three streams are piped") };
        let pipes = Pipes {
            stdin: pipe::Sender::from_owned_fd(OwnedFd::from(stdin))?,
            stdout: pipe::Receiver::from_owned_fd(OwnedFd::from(stdout))?,
            stderr: pipe::Receiver::from_owned_fd(OwnedFd::from(stderr))?,
        };
        Ok((group, pipes))
    }

    fn leader(&self) -> Option<Pid> {
        self.members.first().map(Pid::from_child)
    }

    /// Returns the plugin's exit status if it has exited, and then kills the rest of the group.
    pub(super) fn exit_status(&mut self) -> Option<ExitStatus> {
        let status = self.members.last_mut()?.try_wait().ok()??;
        self.kill();
        Some(status)
    }

    /// Sends SIGKILL to the group. It does so only once, because the id may later belong to another group.
    pub(super) fn kill(&mut self) {
        if !std::mem::replace(&mut self.is_killed, true) {
            // These fail only if there is nothing left to kill. The plugin may have left the group.
            let _ = self.leader().map(|leader| kill_process_group(leader, Signal::KILL));
            let _ = self.members.last_mut().map(Child::kill);
        }
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        self.kill();
        let members = std::mem::take(&mut self.members);
        // A process that is stuck in the kernel may take any time to die. Without the thread it stays a zombie.
        let _ = std::thread::Builder::new().name("plugin-reaper".to_owned()).spawn(move || {
            for mut member in members {
                let _ = member.wait();
            }
        });
    }
}
