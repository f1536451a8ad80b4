//! A temporary directory that is removed even if this process is killed.
//!
//! A shell in a process group of its own reads a pipe from this process. The system closes the pipe however this
//! process ends, and the shell then cleans up. On a system without `/bin/sh`, only an orderly exit does.

use std::fs::{File, Permissions};
use std::io::{self, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, ChildStdin, Command, Stdio};

use tempfile::TempDir;

use crate::error::CommandError;

/// Each line of its input names a [`Dependent`] and its processes, and its argument is the directory. A process that
/// is being killed can still create a file.
const WATCHDOG_SCRIPT: &str = r#"trap '' HUP INT TERM
while read -r name target; do [ "$name" = Suite ] && suite=$target || cluster=$target; done
for target in $suite $cluster; do kill -s KILL -- "$target"; done
command -p rm -rf -- "$1" || { command -p sleep 1; command -p rm -rf -- "$1"; }"#;

/// A process that must not outlive this one.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Dependent {
    Suite,
    Cluster,
}

pub(crate) struct Directory {
    directory: TempDir,
    watchdog: Option<Watchdog>,
}

struct Watchdog(Child);

impl Directory {
    pub(crate) fn new(prefix: &str) -> Result<Self, CommandError> {
        // It holds passwords and keys beside the data.
        let directory = tempfile::Builder::new().prefix(prefix).permissions(Permissions::from_mode(0o700)).tempdir();
        let directory = directory.map_err(|error| {
            format!("could not create a temporary directory ({error}): set TMPDIR to another place")
        })?;
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", WATCHDOG_SCRIPT, "tidelog-watchdog"]).arg(directory.path()).env_clear().process_group(0);
        let watchdog = shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        Ok(Self { directory, watchdog: watchdog.ok().map(Watchdog) })
    }

    pub(crate) fn path(&self) -> &Path {
        self.directory.path()
    }

    /// Starts a process that is killed if this one is, together with its process group if it has its own.
    ///
    /// The child sends its id to the watchdog before it runs the program. This process could be killed too early to
    /// do so.
    #[allow(unsafe_code, reason = "the standard library has no safe way to act between fork and exec")]
    pub(crate) fn spawn_dependent(
        &self,
        dependent: Dependent,
        mut command: Command,
        has_own_group: bool,
    ) -> io::Result<Child> {
        if has_own_group {
            command.process_group(0);
        }
        if let Some(pipe) = self.pipe() {
            let mut pipe = File::from(pipe.as_fd().try_clone_to_owned()?);
            // As for kill(2), a negative number is a process group.
            let sign = if has_own_group { "-" } else { "" };
            // SAFETY: the closure calls only getpid(2) and write(2). It neither allocates nor takes a lock.
            unsafe { command.pre_exec(move || writeln!(pipe, "{dependent:?} {sign}{}", std::process::id())) };
        }
        command.spawn().inspect_err(|_| self.forget_dependent(dependent))
    }

    /// Must be called when the dependent process has exited, because the system may reuse its id.
    pub(crate) fn forget_dependent(&self, dependent: Dependent) {
        if let Some(mut pipe) = self.pipe() {
            // This fails only if the watchdog has been killed.
            let _ = writeln!(pipe, "{dependent:?}");
        }
    }

    fn pipe(&self) -> Option<&ChildStdin> {
        self.watchdog.as_ref()?.0.stdin.as_ref()
    }

    pub(crate) fn remove(self) -> Result<(), CommandError> {
        let path = self.path().display().to_string();
        Ok(self.directory.close().map_err(|error| format!("could not remove {path} ({error}): remove it yourself"))?)
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        // This closes the pipe first.
        let _ = self.0.wait();
    }
}
