//! `tidelog demo`: runs a temporary node with Connect, the schema registry and SQL, and shows them at work.
//!
//! The node is that of `tidelog node`. The demo chooses its flags, runs [`tour`] once it is ready, and removes its
//! directory once it has stopped.

mod tour;

use std::ffi::OsString;
use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{fs, thread};

use clap::{Args, FromArgMatches as _};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use tempfile::TempDir;

use super::console::DEFAULT_PORT;
use super::error::CommandError;
use super::node::{self, NodeArgs, Ready};
use tidelog_server::server::{Server, is_hangup_ignored};
use tour::Tour;

const BROKER_PORT: u16 = 9092;
const REGISTRY_PORT: u16 = 8081;
const CONNECT_PORT: u16 = 8083;
const SQL_PORT: u16 = 8088;
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Arguments of `tidelog demo`.
#[derive(Clone, Debug, Args)]
#[non_exhaustive]
pub struct DemoArgs {
    /// Listen on ports that the system chooses [default: each service's usual port, if it is free]
    #[arg(long)]
    random_ports: bool,
    /// Write the node's log at the level `info` [default: only warnings and errors]
    #[arg(long)]
    verbose: bool,
}

impl DemoArgs {
    /// Returns the filter to use in place of that of `--log`. The usual log of a node would hide the demo's output.
    pub(super) fn log_filter<'a>(&self, filter: &'a str) -> &'a str {
        if filter == "info" && !self.verbose { "warn" } else { filter }
    }

    /// Returns a loopback address with the usual port of a service if that is free, and otherwise with port 0.
    fn address(&self, usual_port: u16) -> String {
        let usual = format!("127.0.0.1:{usual_port}");
        if !self.random_ports && TcpListener::bind(&usual).is_ok() { usual } else { "127.0.0.1:0".to_owned() }
    }

    /// Writes the worker's file, and returns the arguments of a node that keeps everything in `directory`.
    fn node_args(&self, directory: &Path) -> Result<NodeArgs, CommandError> {
        let worker = directory.join("worker.properties");
        let settings = format!(
            "listeners=http://{}\n\
             key.converter=org.apache.kafka.connect.storage.StringConverter\n\
             value.converter=org.apache.kafka.connect.storage.StringConverter\n",
            self.address(CONNECT_PORT)
        );
        fs::write(&worker, settings)
            .map_err(|error| format!("could not write {} ({error}): set TMPDIR to another place", worker.display()))?;
        let flags: [(&str, OsString); 6] = [
            ("--listen", self.address(BROKER_PORT).into()),
            ("--admin-listen", self.address(DEFAULT_PORT).into()),
            ("--schema-registry", self.address(REGISTRY_PORT).into()),
            ("--sql", self.address(SQL_PORT).into()),
            ("--data-dir", directory.join("data").into()),
            ("--connect", worker.into()),
        ];
        let words = flags.into_iter().flat_map(|(flag, value)| [OsString::from(flag), value]);
        let command = NodeArgs::augment_args(clap::Command::new("node").no_binary_name(true));
        let matches = command.try_get_matches_from(words).map_err(|error| error.to_string())?;
        Ok(NodeArgs::from_arg_matches(&matches).map_err(|error| error.to_string())?)
    }
}

/// Runs the demo until the process receives a stop signal.
pub(super) fn run(args: &DemoArgs) -> Result<(), CommandError> {
    // The node handles signals only once it has started. An earlier one must not leave the directory behind.
    let is_stopping = catch_stop_signals()?;
    let directory = TempDir::with_prefix("tidelog-demo-")
        .map_err(|error| format!("could not create a temporary directory ({error}): set TMPDIR to another place"))?;
    let path = directory.path().to_owned();
    node::run_with(args.node_args(&path)?, |server, ready| run_tour(server, ready, &path, &is_stopping))?;
    directory.close().map_err(|error| format!("could not remove {} ({error}): remove it yourself", path.display()))?;
    Ok(())
}

/// Returns a flag that each stop signal sets.
fn catch_stop_signals() -> Result<Arc<AtomicBool>, CommandError> {
    let flag = Arc::new(AtomicBool::new(false));
    let mut signals = vec![SIGINT, SIGTERM];
    if !is_hangup_ignored() {
        signals.push(SIGHUP);
    }
    for signal in signals {
        signal_hook::flag::register(signal, Arc::clone(&flag))
            .map_err(|error| format!("could not install the signal handlers ({error}): try again"))?;
    }
    Ok(flag)
}

/// Runs the tour until it ends or a stop signal arrives.
fn run_tour(server: &Server, ready: Ready, directory: &Path, is_stopping: &AtomicBool) -> Result<(), CommandError> {
    if is_stopping.load(Ordering::SeqCst) {
        server.stop();
        return Ok(());
    }
    let tour = Tour::new(server, ready, directory).expect("the demo's node runs all services");
    // A statement can wait for a long time, so the tour has a thread of its own, which ends with the process.
    let thread = thread::Builder::new().name("demo".to_owned()).spawn(move || tour.run());
    let thread = thread.map_err(|error| format!("could not start a thread ({error}): check the limits on threads"))?;
    while !is_stopping.load(Ordering::SeqCst) {
        if thread.is_finished() {
            // The panic hook has reported a panic.
            return thread.join().unwrap_or(Err(CommandError::Reported));
        }
        thread::sleep(STOP_POLL_INTERVAL);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn port_in_use_is_replaced() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let port = listener.local_addr().expect("an address").port();
        assert_eq!(DemoArgs { random_ports: false, verbose: false }.address(port), "127.0.0.1:0");
    }
}
