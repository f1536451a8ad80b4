//! Builds a plugin in its author's directory. Unlike the rest of this module, it runs the plugin's code.

use std::io::{self, IsTerminal as _, Read as _};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};
use std::{fs, thread};

use tidelog_sdk::protocol::{DESCRIBE_FLAG, FRAME_BYTES_MAX, MANIFEST_FILE, Manifest, ManifestError};
use tidelog_service::info;

use super::manifest::{ReadManifestError, read_manifest};

const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(30);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(30);
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The reason that a project cannot be built. The strings are command lines.
#[derive(Debug, thiserror::Error)]
pub enum ProjectError {
    #[error(transparent)]
    Manifest(#[from] ReadManifestError),
    #[error("could not run `{0}` ({1}): install the program, or correct the command in {MANIFEST_FILE}")]
    Start(String, io::Error),
    #[error("`{0}` failed ({1}): correct the errors that it has printed")]
    Failed(String, ExitStatus),
    #[error("`{0}` did not exit within {DESCRIBE_TIMEOUT:?}: it must print its descriptors and exit")]
    TimedOut(String),
    #[error("`{0}` printed invalid descriptors: {1}")]
    Descriptors(String, ManifestError),
    #[error("could not update the connectors in {0} ({1}): check its permissions")]
    Update(PathBuf, io::Error),
}

/// Runs the build command of the plugin in `dir`, and returns its manifest with the descriptors that the program
/// prints. Rewrites `plugin.json` if those have changed.
pub fn prepare(dir: &Path) -> Result<Manifest, ProjectError> {
    let mut manifest = read_manifest(dir)?;
    build(dir, &manifest)?;
    let line = format!("{} {DESCRIBE_FLAG}", manifest.command.join(" "));
    let command = manifest.command_in(dir).map_err(|error| ProjectError::Start(line.clone(), error))?;
    if manifest.refresh(&describe(command, &line)?).map_err(|error| ProjectError::Descriptors(line, error))? {
        let file = dir.join(MANIFEST_FILE);
        fs::write(&file, manifest.to_json()).map_err(|error| ProjectError::Update(file.clone(), error))?;
        info!("updated the connectors in {}", file.display());
    }
    Ok(manifest)
}

fn build(dir: &Path, manifest: &Manifest) -> Result<(), ProjectError> {
    let line = manifest.build.join(" ");
    let start = |error| ProjectError::Start(line.clone(), error);
    let Some(mut command) = manifest.build_in(dir).map_err(start)? else { return Ok(()) };
    info!("running `{line}` in {}", dir.display());
    // Stdout is reserved for the result of the command.
    let mut child = command.stdin(Stdio::null()).stdout(io::stderr()).spawn().map_err(start)?;
    let started = Instant::now();
    let mut next_report = PROGRESS_INTERVAL;
    let status = loop {
        if let Some(status) = child.try_wait().map_err(start)? {
            break status;
        }
        // On a terminal, cargo and most other tools draw a progress bar, which a log line would break.
        if started.elapsed() >= next_report && !io::stderr().is_terminal() {
            info!("still building {} after {} s", manifest.name, started.elapsed().as_secs());
            next_report = started.elapsed() + PROGRESS_INTERVAL;
        }
        thread::sleep(EXIT_POLL_INTERVAL);
    };
    if status.success() { Ok(()) } else { Err(ProjectError::Failed(line, status)) }
}

/// Returns what the program prints for `--describe`.
fn describe(mut command: Command, line: &str) -> Result<Vec<u8>, ProjectError> {
    let start = |error| ProjectError::Start(line.to_owned(), error);
    let mut child = command.arg(DESCRIBE_FLAG).stdin(Stdio::null()).stdout(Stdio::piped()).spawn().map_err(start)?;
    let (stdout, started) = (child.stdout.take().expect("stdout is piped"), Instant::now());
    let (sender, receiver) = mpsc::channel();
    let read = move || {
        let mut output = Vec::new();
        // Nothing receives the result after the timeout.
        let _ = sender.send(stdout.take(FRAME_BYTES_MAX as u64).read_to_end(&mut output).map(|_| output));
    };
    thread::Builder::new().spawn(read).map_err(start)?;
    if let Ok(output) = receiver.recv_timeout(DESCRIBE_TIMEOUT) {
        while started.elapsed() < DESCRIBE_TIMEOUT {
            match child.try_wait().map_err(start)? {
                Some(status) if status.success() => return output.map_err(start),
                Some(status) => return Err(ProjectError::Failed(line.to_owned(), status)),
                None => thread::sleep(EXIT_POLL_INTERVAL),
            }
        }
    }
    child.kill().and_then(|()| child.wait()).map_err(start)?;
    Err(ProjectError::TimedOut(line.to_owned()))
}
