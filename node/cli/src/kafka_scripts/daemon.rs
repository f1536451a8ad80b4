//! The flag `-daemon` of the scripts that start a server.

use std::fs::{self, File};
use std::io;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};

use super::script::Script;
use crate::error::CommandError;

/// The child has the same arguments as its parent, and this variable tells it to run the server.
const IS_DAEMON: &str = "TIDELOG_IS_DAEMON";

/// Whether this process is the one that [`start`] has started.
pub(super) fn is_running() -> bool {
    std::env::var_os(IS_DAEMON).is_some()
}

/// Runs the script again in the background, and appends its output to `output` in the log directory.
///
/// It does not wait for the server to be ready, because a broker may need others that are started after it.
pub(super) fn start(script: &Script<'_>, output: &str) -> Result<(), CommandError> {
    let path = script.log_dir.join(output);
    let log = fs::create_dir_all(script.log_dir).and_then(|()| File::options().create(true).append(true).open(&path));
    let log = log.map_err(|error| {
        format!("could not write {} ({error}): set LOG_DIR to a directory that you can write", path.display())
    })?;
    spawn(log).map_err(|error| format!("could not start the daemon ({error}): run it without -daemon").into())
}

fn spawn(log: File) -> io::Result<()> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(std::env::args_os().skip(1)).env(IS_DAEMON, "1");
    command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
    // In a process group of its own, it gets no signal from Ctrl-C or from a terminal that is closed.
    command.process_group(0).spawn().map(drop)
}
