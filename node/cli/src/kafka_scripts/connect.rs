//! `connect-standalone.sh` and `connect-distributed.sh`.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::Args;

use super::daemon;
use super::script::{Script, tidelog_args};
use crate::connect;
use crate::error::CommandError;

/// Run a Connect worker
#[derive(Args)]
struct Flags {
    /// Run in the background, with the output in the directory logs
    #[arg(long)]
    daemon: bool,
    /// The worker's configuration, followed by those of any connectors
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
}

pub(super) fn standalone(script: &Script<'_>) -> Result<(), CommandError> {
    run(script, "standalone", "connectStandalone.out")
}

pub(super) fn distributed(script: &Script<'_>) -> Result<(), CommandError> {
    run(script, "distributed", "connectDistributed.out")
}

fn run(script: &Script<'_>, mode: &str, daemon_output: &str) -> Result<(), CommandError> {
    let flags: Flags = script.parse("connect", &[])?;
    if flags.daemon && !daemon::is_running() {
        if let Some(file) = flags.files.iter().find(|file| !file.exists()) {
            return Err(format!("{} does not exist: check the path", file.display()).into());
        }
        return daemon::start(script, daemon_output);
    }
    let mut words: Vec<OsString> = vec![mode.into(), "--".into()];
    words.extend(flags.files.into_iter().map(OsString::from));
    connect::run(tidelog_args(words)?)
}
