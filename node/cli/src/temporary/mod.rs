//! The node of `tidelog demo` and `tidelog test-broker`: that of `tidelog node`, with every service, on loopback, and
//! with data that does not outlast it.
//!
//! It does not stop by itself on a signal. Its owner polls for a [`Stop`], and can keep it running for a while.

mod directory;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::net::TcpListener;
use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;
use std::{fs, thread};

use clap::{Args, FromArgMatches};
use rustix::process::{Pid, getppid};
use serde::Serialize;
use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM};
use signal_hook::iterator::SignalsInfo;
use signal_hook::iterator::exfiltrator::WithRawSiginfo;
use tidelog_server::server::is_hangup_ignored;

use crate::console::DEFAULT_PORT;
use crate::error::CommandError;
use crate::node::{self, NodeArgs, Started};
use directory::Directory;

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long the services wait for the broker. If they started before it, they would back off from its closed port.
const BROKER_WAIT: Duration = Duration::from_secs(5);
/// How long connectors and queries may take to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
const STRING_CONVERTER: &str = "org.apache.kafka.connect.storage.StringConverter";

/// What distinguishes one temporary node from another.
#[derive(Default)]
pub(crate) struct Setup {
    /// The start of the directory's name.
    pub(crate) prefix: &'static str,
    /// Whether each service takes its usual port if that is free.
    pub(crate) prefers_usual_ports: bool,
    /// Whether the exit of the parent process is a reason to stop.
    pub(crate) follows_parent: bool,
    pub(crate) broker_configs: Vec<(String, String)>,
    pub(crate) worker_configs: Vec<(String, String)>,
}

/// The addresses of a node. `tidelog test-broker` prints them under these names.
#[derive(Clone, Serialize)]
pub(crate) struct Addresses {
    pub(crate) bootstrap_servers: String,
    pub(crate) schema_registry_url: String,
    pub(crate) rest_proxy_url: String,
    pub(crate) connect_url: String,
    pub(crate) sql_url: String,
    pub(crate) console_url: String,
}

/// A reason to stop.
#[derive(Clone, Copy)]
pub(crate) enum Stop {
    Signal {
        number: i32,
        /// Whether a terminal may have sent it, and so to the whole process group.
        is_from_terminal: bool,
    },
    ParentExited,
    BrokerFailed,
}

/// A node that has started. Its services may not be ready yet.
pub(crate) struct TemporaryNode {
    node: Started,
    pub(crate) addresses: Addresses,
    /// Declared after the node, so that it is dropped after it.
    pub(crate) directory: Directory,
    signals: SignalsInfo<WithRawSiginfo>,
    parent: Option<Pid>,
}

/// Returns the filter to use in place of that of `--log`. The usual log of a node would hide the command's output.
pub(crate) fn log_filter(filter: &str, is_verbose: bool) -> &str {
    if filter == "info" && !is_verbose { "warn" } else { filter }
}

/// Parses the flags of another command.
pub(crate) fn parse_flags<T: Args + FromArgMatches>(flags: Vec<(&str, OsString)>) -> Result<T, CommandError> {
    let words = flags.into_iter().map(|(flag, value)| OsString::from_iter([flag.into(), "=".into(), value]));
    // The variables of the user are meant for another cluster.
    let command = T::augment_args(clap::Command::new("tidelog").no_binary_name(true)).mut_args(|arg| arg.env(None));
    let args = command.try_get_matches_from(words).and_then(|matches| T::from_arg_matches(&matches));
    Ok(args.map_err(|error| error.to_string())?)
}

pub(crate) fn write_file(path: &Path, text: &str) -> Result<(), CommandError> {
    let explain = |error| format!("could not write {} ({error}): set TMPDIR to another place", path.display());
    Ok(fs::write(path, text).map_err(explain)?)
}

impl Setup {
    /// Returns a loopback address with the usual port of a service if that is wanted and free, or else with port 0.
    fn address(&self, usual_port: u16) -> String {
        let usual = format!("127.0.0.1:{usual_port}");
        if self.prefers_usual_ports && TcpListener::bind(&usual).is_ok() { usual } else { "127.0.0.1:0".to_owned() }
    }

    /// Writes the worker's file, and returns the arguments of a node that keeps everything in `directory`.
    fn node_args(&self, directory: &Path) -> Result<NodeArgs, CommandError> {
        let listener = format!("http://{}", self.address(8083));
        let mut settings = BTreeMap::from([("key.converter", STRING_CONVERTER), ("value.converter", STRING_CONVERTER)]);
        settings.extend(self.worker_configs.iter().map(|(key, value)| (key.as_str(), value.as_str())));
        settings.insert("listeners", &listener);
        let worker = directory.join("worker.json");
        write_file(&worker, &serde_json::json!(settings).to_string())?;
        let mut flags = vec![
            ("--listen", self.address(9092).into()),
            ("--admin-listen", self.address(DEFAULT_PORT).into()),
            ("--schema-registry", self.address(8081).into()),
            ("--rest-proxy", self.address(8082).into()),
            ("--sql", self.address(8088).into()),
            ("--data-dir", directory.join("data").into()),
            ("--connect", worker.into()),
        ];
        flags.extend(self.broker_configs.iter().map(|(key, value)| ("--config", format!("{key}={value}").into())));
        parse_flags(flags)
    }
}

impl Addresses {
    fn of(node: &Started) -> Option<Self> {
        Some(Self {
            bootstrap_servers: node.server.advertised().to_string(),
            schema_registry_url: node.services.registry.as_ref()?.url.clone(),
            rest_proxy_url: node.services.proxy_url.clone()?,
            connect_url: format!("http://{}", node.services.connect.as_ref()?.address),
            sql_url: node.services.sql.as_ref()?.url().to_owned(),
            console_url: node.console_url.clone()?,
        })
    }
}

impl TemporaryNode {
    pub(crate) fn start(setup: &Setup) -> Result<Self, CommandError> {
        let parent = if setup.follows_parent { getppid() } else { None };
        let hangup = (!is_hangup_ignored()).then_some(SIGHUP);
        let signals = SignalsInfo::new([SIGINT, SIGTERM, SIGQUIT].into_iter().chain(hangup))
            .map_err(|error| format!("could not install the signal handlers ({error}): try again"))?;
        tidelog_service::web::bypass_proxy_for_loopback();
        let directory = Directory::new(setup.prefix)?;
        let node = node::start(setup.node_args(directory.path())?, BROKER_WAIT)?;
        let addresses = Addresses::of(&node).expect("the flags enable every service");
        Ok(Self { node, addresses, directory, signals, parent })
    }

    /// Returns a reason to stop, if there is one. It returns each signal once, and the other reasons every time.
    pub(crate) fn poll(&mut self) -> Option<Stop> {
        if let Some(signal) = self.signals.pending().next() {
            // On Linux, only the kernel sends positive codes. Other systems do not tell the senders apart.
            let is_from_kernel = signal.si_code > 0 || !cfg!(target_os = "linux");
            let is_from_terminal = is_from_kernel && matches!(signal.si_signo, SIGINT | SIGQUIT);
            return Some(Stop::Signal { number: signal.si_signo, is_from_terminal });
        }
        if self.parent.is_some() && getppid() != self.parent {
            return Some(Stop::ParentExited);
        }
        (self.node.server.wait_ready_for(POLL_INTERVAL) == Some(false)).then_some(Stop::BrokerFailed)
    }

    /// Waits for a reason to stop.
    pub(crate) fn wait(&mut self) {
        while self.poll().is_none() {
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Runs `work` until it ends, or returns the reason to stop that came first.
    pub(crate) fn run(
        &mut self,
        work: impl FnOnce() -> Result<(), CommandError> + Send + 'static,
    ) -> Result<Option<Stop>, CommandError> {
        if let Some(stop) = self.poll() {
            return Ok(Some(stop));
        }
        // A request can wait for a long time, so the work has a thread of its own, which ends with the process.
        let (sender, result) = mpsc::channel();
        let thread = thread::Builder::new().name("setup".to_owned()).spawn(move || sender.send(work()));
        thread.map_err(|error| format!("could not start a thread ({error}): check the limits on threads"))?;
        loop {
            match (result.recv_timeout(POLL_INTERVAL), self.poll()) {
                (_, Some(stop)) => return Ok(Some(stop)),
                (Ok(result), None) => return result.map(|()| None),
                // The panic hook has reported a panic.
                (Err(RecvTimeoutError::Disconnected), None) => return Err(CommandError::Reported),
                (Err(RecvTimeoutError::Timeout), None) => {}
            }
        }
    }

    /// Stops the node and removes its data. Fails if the broker has failed.
    pub(crate) fn stop(self) -> Result<(), CommandError> {
        let Started { server, mut services, .. } = self.node;
        // Connectors have files, processes and sessions outside the directory.
        if let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() {
            let _ = runtime.block_on(async { tokio::time::timeout(STOP_TIMEOUT, services.stop()).await });
        }
        server.stop();
        let failure = server.wait().failure();
        self.directory.remove()?;
        failure.map_or(Ok(()), |message| Err(message.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn port_in_use_is_replaced() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let port = listener.local_addr().expect("an address").port();
        assert_eq!(Setup { prefers_usual_ports: true, ..Setup::default() }.address(port), "127.0.0.1:0");
    }
}
