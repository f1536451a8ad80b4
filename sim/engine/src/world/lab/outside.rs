//! Connects a lab run to clients outside the simulator. The host of `serve` owns their sockets and processes, and
//! passes bytes in and out.
//!
//! Every [`Input`] is recorded with its virtual time. The inputs, the seed and the settings determine the run, so a
//! [`Traffic`] replays the cluster's side exactly without the application.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use tidelog_client::{CallId, Config, Effect, Failure};
use tidelog_properties::Details;
use tidelog_text::escape;

use super::application::ApplicationFailure;
use super::clients::locate_client;
use super::periods;
use super::targets::Victim;
use super::{LabRun, Stage};
use crate::machine::clock::EPOCH_MS;
use crate::recording::LogExcerpt;
use crate::scenario::lab::LabSpec;
use crate::scenario::lab::faults::Action;
use crate::scenario::lab::life::Kind;
use crate::workload::outside_connections::Output;
use crate::workload::program::{Program, WorkloadContext};
use crate::world::clients::Clients;
use crate::world::cluster::Cluster;
use crate::world::machines::Machines;
use crate::world::network::Network;
use crate::world::runtime::Runtime;
use crate::world::{Options, Phase, World};

/// The address that brokers advertise.
const HOST: &str = "127.0.0.1";
/// With this many clients, new client ids that no fault names share one. The network has room for a few more.
const CLIENTS_MAX: usize = 36;
/// The same limit for the client ids that faults name.
const NAMED_CLIENTS_MAX: usize = 44;
const OTHER_CLIENTS: &str = "other clients";
/// The step in which virtual time advances until the cluster is set up, in microseconds.
const SETUP_STEP: u64 = 10_000;

/// An action of the application.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the comment of each variant explains its fields")]
pub enum Input {
    /// A client has connected to the broker with this id. `client` is the name of a process instance, or a `client.id`.
    Open { conn: u64, broker: u32, client: String },
    /// A client has sent bytes.
    Bytes { conn: u64, bytes: Bytes },
    /// A client has closed its connection.
    Close { conn: u64 },
    /// Something has happened to a process that belongs in the timeline.
    Note { text: String },
    /// A process instance has exited, by itself or in a graceful stop.
    Exit { instance: String },
    /// A process instance has started again after its own exit.
    Restart { instance: String },
    /// The application has ended. `failure` is a clause that follows "The command". A colon and the command's own
    /// message may end it.
    Finish { failure: Option<String> },
    /// A client has connected to the schema registry. `instance` is its process instance, if it has one.
    OpenRegistry { conn: u64, instance: Option<String> },
    /// The end of a log that belongs on the page of a failure.
    Log { heading: String, lines: Vec<String> },
}

/// Everything from outside the simulator that has gone into a run.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Traffic {
    /// The port that each broker advertises.
    pub(crate) ports: Vec<u16>,
    /// The wall-clock time at which the run began, in milliseconds since 1970.
    pub(crate) wall_ms: i64,
    pub(crate) inputs: Vec<(u64, Input)>,
}

impl Traffic {
    /// Starts a recording. Real clients put the real time into their records, so the brokers' clocks must show it too.
    pub fn new(ports: Vec<u16>, wall_ms: i64) -> Self {
        Self { ports, wall_ms, inputs: Vec::new() }
    }
}

/// The state that the faults require of a process instance.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ProcessState {
    /// The number of times that it was killed or has stopped.
    pub kills: u64,
    /// Whether it must not run now.
    pub is_down: bool,
    /// Whether it is paused.
    pub is_paused: bool,
}

#[derive(Debug, Default)]
pub(super) struct Outside {
    traffic: Traffic,
    /// The inputs of a recording that are still to be replayed.
    unplayed: Vec<(u64, Input)>,
    /// The index of each process instance and `client.id`.
    clients: BTreeMap<String, u32>,
    /// The faults that have struck a client without a connection: the client, the fault's position, and its end.
    unnoticed: Vec<(u32, usize, u64)>,
    /// The clients that have connected to a broker.
    connected: BTreeSet<u32>,
    /// The faults that have struck a process before its first connection, each with that client.
    early: Vec<(usize, u32)>,
    /// Whether the cluster is set up and waits for the first connection.
    is_ready: bool,
    has_finished: bool,
}

impl Outside {
    /// Returns the positions of the faults that have struck a process before it connected, as it did later.
    pub(super) fn early_faults(&self) -> impl Iterator<Item = usize> {
        self.early.iter().filter(|(_, client)| self.connected.contains(client)).map(|(position, _)| *position)
    }

    /// Returns the process instance or `client.id` of a client.
    fn name_of(&self, client: u32) -> Option<&String> {
        self.clients.iter().find(|(_, known)| **known == client).map(|(name, _)| name)
    }
}

/// Stands for a client outside the simulator.
#[derive(Debug)]
struct OutsideClient {
    name: String,
}

impl Program for OutsideClient {
    fn label(&self) -> String {
        if self.name.is_empty() { "no client id".to_owned() } else { escape(&self.name).to_string() }
    }

    fn config(&self) -> Config {
        Config::new(Vec::new())
    }

    fn is_raw(&self) -> bool {
        true
    }

    fn wake(&mut self, _: &mut WorkloadContext<'_>) {}

    fn on_network_input(&mut self, input: tidelog_client::Input, cx: &mut WorkloadContext<'_>) {
        cx.net_effects = cx.shared.outside.on_network_input(input);
    }

    fn completed(&mut self, call: CallId, _: Result<tidelog_client::Outcome, Failure>, _: &mut WorkloadContext<'_>) {
        unreachable!("a raw program makes no calls, but {call:?} completed");
    }

    fn drain(&mut self) {}

    fn idle(&self) -> bool {
        true
    }

    fn waiting_for(&self) -> String {
        "its application".to_owned()
    }
}

impl LabRun {
    fn outside(&self) -> &Outside {
        self.outside.as_ref().expect("the run has outside clients")
    }

    fn outside_mut(&mut self) -> &mut Outside {
        self.outside.as_mut().expect("the run has outside clients")
    }

    /// Whether a client with this name cannot be the target of a fault: only its `client.id` is the name of a process.
    pub(super) fn is_out_of_reach(&self, name: &str, client: u32) -> bool {
        let Some(outside) = &self.outside else { return false };
        outside.name_of(client).is_some_and(|own| own == name && self.spec.is_process(name))
    }

    /// Whether a client is under test. Beside processes, the other clients belong to the user's check.
    pub(super) fn is_under_test(&self, client: u32) -> bool {
        match &self.outside {
            Some(outside) if !self.spec.processes.is_empty() => outside.name_of(client).is_some_and(|own| {
                self.spec.processes.iter().any(|process| process.instance_names().any(|instance| instance == *own))
            }),
            _ => self.is_application_client(client),
        }
    }

    /// Whether a fault affects only the connections of an outside client that has none. It then fires only if the
    /// client connects before the time `until`.
    pub(super) fn waits_for_connection(
        &mut self,
        clients: &Clients,
        position: usize,
        victim: Option<Victim>,
        until: u64,
    ) -> bool {
        let (Some(outside), Some(Victim::Client(client))) = (&mut self.outside, victim) else { return false };
        let is_process = self.clients.name(client).is_some_and(|name| self.spec.is_process(name));
        let needs_connection = match self.spec.faults[position].action {
            Action::Kill | Action::Pause => !is_process,
            Action::Isolate { .. } => true,
            Action::Stop | Action::RollingRestart { .. } => false,
            _ => return false,
        };
        let waits =
            needs_connection && outside.name_of(client).is_some() && !clients.shared.outside.is_connected(client);
        if waits {
            outside.unnoticed.push((client, position, until));
        } else if is_process && !needs_connection && !outside.connected.contains(&client) {
            outside.early.push((position, client));
        }
        waits
    }

    /// Returns the ends of the logs that the host has passed in.
    pub(crate) fn log_excerpts(&self) -> Vec<LogExcerpt> {
        let inputs = self.outside.iter().flat_map(|outside| &outside.traffic.inputs);
        let excerpt = |(_, input): &(u64, Input)| match input {
            Input::Log { heading, lines } => Some(LogExcerpt { heading: heading.clone(), lines: lines.clone() }),
            _ => None,
        };
        inputs.filter_map(excerpt).collect()
    }

    /// Whether a stage that is otherwise complete must go on, for the first connection or for the application's end.
    pub(super) fn waits_for_outside(&mut self, stage: Stage) -> bool {
        let Some(outside) = &mut self.outside else { return false };
        outside.is_ready |= stage == Stage::JoiningClients;
        matches!(stage, Stage::JoiningClients | Stage::Settling) && !outside.has_finished
    }

    fn start_at_first_connection(
        &mut self,
        rt: &mut Runtime,
        machines: &mut Machines,
        network: &mut Network,
        clients: &mut Clients,
    ) {
        if self.stage == Stage::JoiningClients {
            self.start_experiment(rt, machines, network, clients);
        }
    }

    fn open_from_outside(&mut self, cluster: &mut Cluster, conn: u64, broker: u32, name: &str) {
        let Cluster { rt, machines, network, clients, .. } = cluster;
        self.start_at_first_connection(rt, machines, network, clients);
        let client = self.outside_client(rt, network, clients, name);
        self.outside_mut().connected.insert(client);
        let now = rt.now;
        let ended: Vec<_> = self.outside_mut().unnoticed.extract_if(.., |(target, ..)| *target == client).collect();
        for (_, position, until) in ended.into_iter().filter(|(.., until)| now < *until) {
            self.note_fired(rt, position, until - now, &[periods::Effect::PLANNED]);
        }
        if clients.all[client as usize].down {
            return clients.shared.outside.outputs.push(Output::Close { conn });
        }
        clients.shared.outside.open(conn, client);
        let effect = Effect::Connect { conn, host: format!("broker-{broker}"), port: 9092 };
        cluster.run_program(client, |_, cx| cx.net_effects.push(effect));
    }

    /// Returns the client that carries the connections of a process instance or `client.id`, and adds it if it is new.
    fn outside_client(&mut self, rt: &mut Runtime, network: &mut Network, clients: &mut Clients, name: &str) -> u32 {
        if let Some(client) = self.outside().clients.get(name) {
            return *client;
        }
        let is_target = self.spec.client_names_in_faults().any(|(_, known)| known == name);
        if clients.all.len() >= if is_target { NAMED_CLIENTS_MAX } else { CLIENTS_MAX } && name != OTHER_CLIENTS {
            return self.outside_client(rt, network, clients, OTHER_CLIENTS);
        }
        let program = Box::new(OutsideClient { name: name.to_owned() });
        let client = self
            .add_application_client(rt, network, clients, name, program)
            .expect("the limits leave room for one more client");
        self.outside_mut().clients.insert(name.to_owned(), client);
        client
    }

    fn finish_outside(&mut self, cluster: &mut Cluster, failure: Option<String>) {
        self.outside_mut().has_finished = true;
        if let Some(failure) = failure {
            let failure = escape(&failure).to_string();
            let ending = failure.split(": ").next().unwrap_or_default();
            self.add_failure(
                &cluster.rt,
                &cluster.clients,
                ApplicationFailure {
                    name: "command".to_owned(),
                    message: format!("The command {}", failure.trim_end_matches('.')),
                    details: Details::new("the command exits with status 0", format!("it {ending}")),
                },
            );
        }
        cluster
            .clients
            .shared
            .outside
            .ids()
            .into_iter()
            .for_each(|conn| submit(cluster, conn, Effect::Disconnect { conn }));
        if self.stage < Stage::Running {
            let problem = Details::new("a client connects", "no client had connected to BOOTSTRAP_SERVERS");
            self.setup_failure = Some(problem);
            cluster.rt.phase = Phase::Done;
        }
        self.end_experiment(cluster);
        self.life_cycle.on_command_exit(&mut cluster.clients);
    }
}

impl World {
    /// Replays the recorded inputs, if the run has any.
    pub(crate) fn replay_traffic(&mut self) {
        let Some(outside) = self.lab.as_mut().and_then(|lab| lab.outside.as_mut()) else { return };
        for (at, input) in std::mem::take(&mut outside.unplayed) {
            self.run_until(at);
            self.apply(input);
            self.take_outputs();
        }
        // Someone may have cut the recording short, and without this input the run would never end.
        if !self.lab().outside().has_finished {
            self.apply(Input::Finish { failure: None });
        }
    }
}

impl World {
    /// Creates the world of a lab run with outside clients. [`World::run`] first replays the inputs of `traffic`.
    pub fn with_traffic(spec: &LabSpec, seed: u64, mut traffic: Traffic, options: Options) -> Self {
        let mut world = Self::with_lab(spec, seed, options);
        for (host, port) in world.cluster.machines.hosts.iter_mut().zip(&traffic.ports) {
            HOST.clone_into(&mut host.config.host);
            host.config.port = *port;
            host.epoch_shift_ms = traffic.wall_ms - EPOCH_MS;
        }
        world.add_application(Vec::new(), None);
        let Cluster { rt, machines, network, clients, .. } = &mut world.cluster;
        clients.epoch_shift_ms = machines[0].epoch_shift_ms;
        let mut outside = Outside { unplayed: std::mem::take(&mut traffic.inputs), traffic, ..Outside::default() };
        for process in &spec.processes {
            for name in process.instance_names() {
                let program = Box::new(OutsideClient { name: name.clone() });
                let lab = LabRun::of(&mut world.lab);
                let client = lab.add_application_client(rt, network, clients, &process.name, program);
                let client = client.expect("a file has few enough clients");
                locate_client(network, spec, client, process.location);
                lab.life_cycle.add(client, &process.name, Kind::Process, &name, process.life);
                outside.clients.insert(name, client);
            }
        }
        LabRun::of(&mut world.lab).outside = Some(outside);
        world
    }

    /// Runs until the cluster waits for the first connection, or the run has ended.
    pub fn run_until_ready(&mut self) {
        while !self.has_ended() && !self.lab().outside().is_ready {
            self.run_until(self.cluster.rt.now + SETUP_STEP);
        }
    }

    /// Whether the run is over. Before [`Input::Finish`], that means that an oracle has failed.
    pub fn has_ended(&self) -> bool {
        self.cluster.rt.phase == Phase::Done
    }

    /// Returns the time of the next event.
    pub fn next_event_at(&self) -> u64 {
        self.cluster.rt.queue.next_at()
    }

    /// Whether the broker with this id would accept a connection.
    pub fn accepts_clients(&self, broker: u32) -> bool {
        self.cluster.machines.hosts[broker as usize - 1]
            .process
            .as_ref()
            .is_some_and(|process| process.broker.accepts_clients())
    }

    /// Returns the state that a process instance must be in.
    pub fn process_state(&self, instance: &str) -> ProcessState {
        let lab = self.lab();
        let client = lab.outside().clients[instance];
        let state = &self.cluster.clients.all[client as usize];
        ProcessState {
            kills: state.incarnation,
            is_down: state.down || lab.life_cycle.is_absent(client),
            is_paused: lab.clients.is_paused(client),
        }
    }

    /// Returns what the host must do since the last call.
    pub fn take_outputs(&mut self) -> Vec<Output> {
        std::mem::take(&mut self.cluster.clients.shared.outside.outputs)
    }

    /// Returns the recording of all inputs so far.
    pub fn traffic(&self) -> Traffic {
        let mut traffic = self.lab().outside().traffic.clone();
        // An oracle has ended the run. A replay ends there too, unless it is with a version that has fixed the bug.
        if !self.lab().outside().has_finished {
            traffic.inputs.push((self.cluster.rt.now, Input::Finish { failure: None }));
        }
        traffic
    }

    /// Records an input, and applies it at the current time.
    pub fn apply(&mut self, input: Input) {
        // A replay cannot know which inputs of one moment came together, so each follows all events of that moment.
        let now = self.cluster.rt.now;
        self.run_until(now);
        if self.has_ended() {
            return;
        }
        LabRun::of(&mut self.lab).outside_mut().traffic.inputs.push((now, input.clone()));
        self.cluster.rt.queue.cause = None;
        match input {
            Input::Open { conn, broker, client } => {
                LabRun::of(&mut self.lab).open_from_outside(&mut self.cluster, conn, broker, &client)
            }
            Input::OpenRegistry { conn, instance } => {
                let lab = LabRun::of(&mut self.lab);
                let Cluster { rt, machines, network, clients, .. } = &mut self.cluster;
                lab.start_at_first_connection(rt, machines, network, clients);
                lab.registry.open(conn, instance);
            }
            Input::Bytes { conn, bytes } if self.lab().registry.is_open(conn) => {
                LabRun::of(&mut self.lab).receive_for_registry(&mut self.cluster, conn, &bytes);
            }
            Input::Close { conn } if self.lab().registry.is_open(conn) => {
                LabRun::of(&mut self.lab).registry.close(conn)
            }
            Input::Log { .. } => {}
            Input::Bytes { conn, bytes } => {
                submit(&mut self.cluster, conn, Effect::Transmit { conn, bytes: vec![bytes] })
            }
            Input::Close { conn } => submit(&mut self.cluster, conn, Effect::Disconnect { conn }),
            Input::Note { text } => self.cluster.rt.add_to_timeline(None, escape(&text).to_string()),
            Input::Exit { instance } => {
                let lab = LabRun::of(&mut self.lab);
                let Some(&client) = lab.outside().clients.get(&instance) else { return };
                let Cluster { rt, network, clients, .. } = &mut self.cluster;
                clients.shared.lab.exits.push((now, client));
                lab.life_cycle.on_exit(rt, network, clients, client);
            }
            Input::Restart { instance } => {
                let lab = LabRun::of(&mut self.lab);
                let Some(&client) = lab.outside().clients.get(&instance) else { return };
                lab.life_cycle.on_restart(client);
            }
            Input::Finish { failure } => LabRun::of(&mut self.lab).finish_outside(&mut self.cluster, failure),
        }
    }
}

/// Reports that a broker has closed the connection of an application's client because of its bytes.
pub(crate) fn report_invalid_request(
    rt: &mut Runtime,
    clients: &mut Clients,
    client: u32,
    broker_index: u32,
    reason: &str,
) {
    let name = clients.all[client as usize].program.label();
    let message = format!("broker {} closes a connection of client {client} ({name}): {reason}", broker_index + 1);
    rt.add_to_timeline(Some(broker_index), message.clone());
    clients.shared.outside.outputs.push(Output::Rejected { message });
}

fn submit(cluster: &mut Cluster, conn: u64, effect: Effect) {
    if let Some((client, effect)) = cluster.clients.shared.outside.submit(conn, effect) {
        cluster.run_program(client, |_, cx| cx.net_effects.push(effect));
    }
}
