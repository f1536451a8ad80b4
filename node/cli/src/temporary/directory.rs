//! A temporary directory that is removed even if this process is killed.
//!
//! A shell in a process group of its own reads a pipe from this process. The system closes the pipe however this
//! process ends, and the shell then cleans up. On a system without `/bin/sh`, only an orderly exit does.

use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

use crate::error::CommandError;

/// The last line of its input names the processes to kill, and its argument is the directory.
const WATCHDOG_SCRIPT: &str = r#"trap '' HUP INT TERM
while read -r line; do target=$line; done
[ -z "$target" ] || kill -s KILL -- "$target"
command -p rm -rf -- "$1""#;

pub(crate) struct Directory {
    directory: TempDir,
    watchdog: Option<Watchdog>,
}

struct Watchdog(Child);

impl Directory {
    pub(super) fn new(prefix: &str) -> Result<Self, CommandError> {
        let directory = TempDir::with_prefix(prefix).map_err(|error| {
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

    /// Sets the process that is killed if this one is. As for kill(2), a negative number is a process group.
    pub(crate) fn set_dependent(&mut self, target: Option<i32>) {
        if let Some(Watchdog(Child { stdin: Some(pipe), .. })) = &mut self.watchdog {
            let line = target.map(|target| target.to_string()).unwrap_or_default() + "\n";
            // This fails only if the watchdog has been killed.
            let _ = pipe.write_all(line.as_bytes());
        }
    }

    pub(super) fn remove(self) -> Result<(), CommandError> {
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
