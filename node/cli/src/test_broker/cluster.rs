//! The brokers and the services of a test broker.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use tidelog_broker::broker::Broker;
use tidelog_protocol::id::RaftGroupId;
use tidelog_server::server::{self, Server};
use tidelog_service::client::ClientProperties;
use tokio::sync::watch;

use super::hiding::Hiding;
use super::layout::Layout;
use super::machine::{Controls, PRIVATE_PRINCIPAL, TestMachine};
use super::ports::{Handover, LOOPBACK};
use super::{TestBrokerArgs, supervisor};
use crate::apply::TestDeclarations;
use crate::console::ConsoleArgs;
use crate::error::CommandError;
use crate::http_auth::HttpAuth;
use crate::node::NodeArgs;
use crate::services::{Host, Rules, Services};
use crate::temporary::{self, Flags, parse_flags};

const TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_millis(1);
/// A new Raft group of several brokers elects its leader after two ticks. Shorter ticks speed up every start, and the
/// election timeout stays the same.
const TICK_DIVISOR: u32 = 10;
const REMOTE_ENABLE: &str = "remote.log.storage.system.enable";
/// Each reset raises the producer ids by this, so that a producer that outlives it shares its id with no new one.
const PRODUCER_IDS_PER_RESET: i64 = 1_000_000_000;

pub(super) struct Cluster {
    pub(super) layout: Layout,
    /// `None` for a broker that a test has stopped.
    servers: Vec<Option<Server>>,
    services: Services,
    pub(super) controls: Arc<Controls>,
    /// The flags that this process adds for every broker.
    flags: Flags,
    data: PathBuf,
    /// Whether the user's listeners serve clients. One that has outlived a reset must find all that was declared.
    is_open: watch::Sender<bool>,
    pub(super) resets: u32,
}

/// Calls `check` until it returns true. `event` completes "gave up waiting until ...".
pub(super) fn wait_until(
    event: &str,
    check: &mut dyn FnMut() -> Result<bool, CommandError>,
) -> Result<(), CommandError> {
    let started = Instant::now();
    while !check()? {
        if started.elapsed() >= TIMEOUT {
            return Err(format!("gave up waiting until {event}: pass --verbose to see the log").into());
        }
        thread::sleep(RETRY_PAUSE.max(started.elapsed() / 50));
    }
    Ok(())
}

impl Cluster {
    /// Also returns what the caller must create before it calls [`Self::open`].
    pub(super) fn start(args: &TestBrokerArgs, handover: &Handover) -> Result<(Self, TestDeclarations), CommandError> {
        let mut ports = handover.ports.iter();
        let mut next_port = |_: &str, _, _: &str| Ok(*ports.next().expect("the supervisor has chosen the same ports"));
        // The supervisor has printed the warnings.
        let quiet = tracing::subscriber::set_default(tracing::subscriber::NoSubscriber::new());
        let layout = Layout::new(args, &handover.directory, &mut next_port)?;
        drop(quiet);
        let mut files = args.files.clone();
        for (index, file) in files.iter_mut().enumerate() {
            let copy = supervisor::copy_of_pipe(&handover.directory, index);
            if copy.exists() {
                *file = copy;
            }
        }
        let declarations = TestDeclarations::read(&files, args.brokers)?;
        let data = handover.data_directory();
        fs::create_dir(&data).map_err(|error| format!("could not create {} ({error}): set TMPDIR", data.display()))?;
        let mut cluster = Self {
            servers: Vec::new(),
            services: Services::default(),
            controls: Arc::new(Controls::new(Hiding::new(&layout.worker_settings))),
            flags: store_flags(&layout, &declarations, data.join("remote")),
            layout,
            data,
            is_open: watch::Sender::new(false),
            resets: handover.resets,
        };
        for index in 0..cluster.layout.brokers.len() {
            cluster.servers.push(Some(cluster.start_server(index)?));
        }
        cluster.wait_ready()?;
        cluster.start_services()?;
        Ok((cluster, declarations))
    }

    /// Lets the user's clients in, once all brokers know what was created.
    pub(super) fn open(&mut self) -> Result<(), CommandError> {
        self.wait_ready()?;
        self.is_open.send_replace(true);
        Ok(())
    }

    /// Stops the services. The process must exit next.
    pub(super) fn end(mut self) {
        // Without their brokers, the services would only wait for their timeouts.
        if self.reachable_ports().len() == self.servers.len() {
            temporary::stop_services(&mut self.services);
        }
        // If the brokers stopped, the services would report lost connections.
        std::mem::forget(self);
    }

    fn start_server(&self, index: usize) -> Result<Server, CommandError> {
        let layout = &self.layout.brokers[index];
        let data = ("--data-dir", self.data.join(format!("broker-{}", layout.id)).into());
        let args: NodeArgs = parse_flags([&layout.flags[..], &self.flags, &[data]].concat())?;
        let (options, mut broker, mut network) = args.into_options()?;
        network.gate = Some(self.is_open.subscribe());
        broker.security.super_users.insert(PRIVATE_PRINCIPAL.to_owned());
        broker.producer_id_base = i64::from(self.resets) * PRODUCER_IDS_PER_RESET;
        let brokers = self.layout.brokers.len();
        let machine: server::NewMachine<'_> = Box::new(|mut config, boot| {
            if brokers > 1 {
                let settings = &mut config.settings;
                settings.tick.0 /= u64::from(TICK_DIVISOR);
                settings.election_ticks_min = settings.election_ticks_min.saturating_mul(TICK_DIVISOR);
                settings.election_ticks_max = settings.election_ticks_max.saturating_mul(TICK_DIVISOR);
            }
            let broker = Broker::new(config, boot);
            Box::new(TestMachine::new(broker, layout.id, brokers, Arc::clone(&self.controls)))
        });
        let parts = server::Parts { settings: broker, network, machine };
        Ok(server::start_with(&options, parts).map_err(|error| error.to_string())?)
    }

    /// Returns the client properties for the private listeners.
    fn private_properties(&self) -> ClientProperties {
        let servers = ("bootstrap.servers", self.layout.private.bootstrap_servers.as_str());
        ClientProperties::default().overlay([servers, ("security.protocol", "PLAINTEXT")].into_iter())
    }

    fn host<'a>(server: &'a Server, private: &'a ClientProperties) -> Host<'a> {
        let rules = Rules { auth: &HttpAuth::Unset, hosts: &[] };
        Host { server, rules, has_authorizer: false, private: Some(private) }
    }

    fn start_services(&mut self) -> Result<(), CommandError> {
        let worker = self.data.join("worker.json");
        temporary::write_worker_file(&worker, self.layout.worker_settings.clone())?;
        let args: NodeArgs = parse_flags([&self.layout.service_flags[..], &[("--connect", worker.into())]].concat())?;
        let server = self.servers[0].as_ref().expect("all brokers run");
        self.services = Services::start(args.bind_services()?.0, &Self::host(server, &self.private_properties()))?;
        self.start_console()
    }

    /// Starts the console, which ends with the first broker.
    fn start_console(&self) -> Result<(), CommandError> {
        let server = self.servers[0].as_ref().expect("the first broker runs");
        ConsoleArgs::default().start(&Self::host(server, &self.private_properties()), &self.services)?;
        Ok(())
    }

    /// Fails if a broker has stopped by itself.
    pub(super) fn check(&mut self) -> Result<(), CommandError> {
        for server in &mut self.servers {
            if let Some(server) = server.take_if(|server| server.has_ended()) {
                return Err(server.wait().failure().unwrap_or("a broker has stopped".to_owned()).into());
            }
        }
        Ok(())
    }

    /// Waits until the running brokers are ready, and all know the changes that one of them knows now.
    fn wait_ready(&mut self) -> Result<(), CommandError> {
        let mut newest = None;
        wait_until("the brokers are ready", &mut || {
            self.check()?;
            let mut indexes = Vec::new();
            for server in self.servers.iter().flatten() {
                let Some(status) = server.status().filter(|it| it.ready && server.is_open()) else { return Ok(false) };
                indexes.push(status.groups.iter().find(|it| it.group == RaftGroupId::CONTROLLER).map(|it| it.applied));
            }
            Ok(indexes.iter().min().copied() >= *newest.get_or_insert(indexes.iter().max().copied()))
        })
    }

    pub(super) fn is_running(&self, index: usize) -> bool {
        self.servers[index].is_some()
    }

    /// Returns the private listeners of the brokers that run and are not isolated.
    pub(super) fn reachable_ports(&self) -> Vec<(String, u16)> {
        let mut ports = Vec::new();
        for (index, broker) in self.layout.brokers.iter().enumerate() {
            if self.is_running(index) && self.controls.isolation(broker.id).is_none() {
                ports.push((LOOPBACK.to_owned(), broker.private_port));
            }
        }
        ports
    }

    pub(super) fn stop_broker(&mut self, index: usize, is_graceful: bool) -> Result<(), CommandError> {
        let Some(server) = self.servers[index].take() else { return Ok(()) };
        if !is_graceful {
            server.kill();
        } else {
            server.stop();
            server.wait().failure().map_or(Ok(()), Err)?;
        }
        self.controls.set_isolation(self.layout.brokers[index].id, None);
        Ok(())
    }

    /// Starts a broker unless it runs. Waits until it is ready, unless that may take another broker.
    pub(super) fn start_broker(&mut self, index: usize) -> Result<(), CommandError> {
        if !self.is_running(index) {
            self.servers[index] = Some(self.start_server(index)?);
            if index == 0 {
                self.start_console()?;
            }
        }
        self.wait_recovered()
    }

    /// Waits until all brokers are ready if none is missing, and until a majority accepts clients if there is one.
    pub(super) fn wait_recovered(&mut self) -> Result<(), CommandError> {
        let reachable = self.reachable_ports().len();
        if reachable == self.servers.len() {
            return self.wait_ready();
        }
        wait_until("the brokers accept clients", &mut || {
            self.check()?;
            let open = self.servers.iter().flatten().filter(|server| server.is_open()).count();
            Ok(2 * reachable <= self.servers.len() || open == self.servers.iter().flatten().count())
        })
    }
}

/// Gives the brokers a shared folder as their object store, if they need a store and the user has named none.
fn store_flags(layout: &Layout, declarations: &TestDeclarations, folder: PathBuf) -> Flags {
    let is_enabled = match layout.settings.get(REMOTE_ENABLE) {
        Some(value) => value.eq_ignore_ascii_case("true"),
        None => declarations.has_tiered_topic(),
    };
    let mut flags = Vec::new();
    if is_enabled {
        flags.push(("--config", format!("{REMOTE_ENABLE}=true").into()));
        if !layout.settings.keys().any(|key| key.starts_with("rsm.config.") || key.ends_with(".impl.prefix")) {
            flags.push(("--config", format!("rsm.config.storage.root={}", folder.display()).into()));
        }
    }
    flags
}
