//! Runs the clients and their connections to the brokers.

use tidelog_client::link::CONN_IDS;
use tidelog_protocol::kafka::FrameReader;
use tidelog_protocol::rng::Rng;

use super::Cluster;
use super::logins::new_session;
use crate::machine::clock::Clock;
use crate::machine::host::Host;
use crate::network::CLIENTS;
use crate::network::connection::{ClientConnection, Stream};
use crate::random::streams;
use crate::report::trace::clipped;
use crate::scenario::ClientTurn;
use crate::scenario::security::SASL_PORT;
use crate::workload::history::ConnectEvent;
use crate::workload::program::{Program, WorkloadContext, conn_of};
use crate::world::checks::model::refresh_model_view;
use crate::world::checks::report_loop;
use crate::world::clients::{Clients, INCARNATION_STRIDE};
use crate::world::loops::Actor;
use crate::world::machines::Machines;
use crate::world::network::{Network, joined};
use crate::world::runtime::Runtime;
use crate::world::{Phase, SimEvent};

/// Time after which connecting to an unreachable broker fails, in microseconds.
const CONNECT_TIMEOUT: u64 = 1_500_000;

impl Cluster {
    pub(crate) fn client_wake(&mut self, client: u32, at: u64) {
        let (fires, next_at) = self.clients.all[client as usize].alarm.due(at);
        if let Some(at) = next_at {
            self.rt.queue.push(at.max(self.rt.now), SimEvent::ClientWake { client, at });
        }
        if fires {
            self.client_step(client, tidelog_client::Input::Wake);
        }
    }

    pub(crate) fn program_wake(&mut self, client: u32, at: u64) {
        let (fires, next_at) = self.clients.all[client as usize].program_alarm.due(at);
        if let Some(at) = next_at {
            self.rt.queue.push(at.max(self.rt.now), SimEvent::ProgramWake { client, at });
        }
        if fires {
            let state = &mut self.clients.all[client as usize];
            // After the fault phase a client finishes its work without using turns, because the turn list of a shrunk
            // run ends at the failure.
            let finishes = match self.rt.phase {
                Phase::Faults => false,
                Phase::Settling { quiet_from, .. } => self.rt.now >= quiet_from,
                Phase::Liveness | Phase::Reading { .. } | Phase::Closing { .. } | Phase::Done => true,
            };
            state.turns += u64::from(!finishes);
            let turn = ClientTurn { client, nth: state.turns };
            let has_turn = self.clients.turns.is_empty() || self.clients.turns.contains(&turn);
            let takes_turn = finishes || (has_turn && !self.rt.aiming.is_quiet);
            refresh_model_view(&self.rt, &self.machines, &mut self.clients, client);
            self.run_program(client, |program, cx| match program.pause().filter(|_| !takes_turn) {
                Some(pause) => cx.wake = Some(cx.now + pause),
                None => program.wake(cx),
            });
            if let Some(down) = self.clients.all[client as usize].program.exits_for() {
                self.clients.kill(&mut self.rt, &mut self.network, client, down);
            }
        }
    }

    /// Runs `action` on a client's program, and passes the resulting calls to its Kafka client.
    pub(crate) fn run_program(&mut self, client: u32, action: impl FnOnce(&mut dyn Program, &mut WorkloadContext<'_>)) {
        let Self { rt, machines, network, clients, .. } = self;
        rt.begin_step_of(Actor::Client(client));
        let state = &mut clients.all[client as usize];
        // A restarted client is a new process in the history: its operations are not ordered after those that it left
        // pending.
        clients.record.at(rt.now, u64::from(client) + state.incarnation * INCARNATION_STRIDE);
        let mut cx = WorkloadContext {
            now: rt.now,
            clocks: state.clock.read(rt.now),
            recorder: &mut clients.record,
            shared: &mut clients.shared,
            user: state.user,
            faults_end: rt.scenario.chaos,
            disturbances: &mut rt.disturbances,
            aiming: &mut rt.aiming,
            calls: Vec::new(),
            net_effects: Vec::new(),
            wake: None,
        };
        action(state.program.as_mut(), &mut cx);
        rt.running = None;
        let WorkloadContext { calls, net_effects: wires, wake, .. } = cx;
        if let Some(at) = wake.and_then(|at| state.program_alarm.set(at.max(rt.now + 1))) {
            rt.queue.push(at, SimEvent::ProgramWake { client, at });
        }
        // Unlike other timeline entries, these are not hashed, so that rewording the worker's log changes no trace.
        for event in clients.record.take_connect_events() {
            rt.if_recording(|scope| scope.connect_event(client, &event));
            let ConnectEvent { is_failure, text, .. } = event;
            rt.trace_line(None, || format!("*** Connect: {text}"));
            rt.story.record_connect(rt.now, rt.steps, client, is_failure, &text);
        }
        for (fault, text) in std::mem::take(&mut clients.shared.servers.lines) {
            rt.if_recording(|scope| scope.server_line(client, &text, fault.is_some()));
            match fault {
                Some(fault) => {
                    rt.tally.fault(fault);
                    rt.add_to_timeline_unrecorded(None, format!("fault: {text}"));
                }
                None => rt.trace_line(None, || format!("*** {text}")),
            }
        }
        clients.report_lab_news(rt);
        let mut renewals = Vec::new();
        for effect in wires {
            match effect {
                tidelog_client::Effect::Connect { conn, host, port } => {
                    connect(rt, machines, network, clients, client, conn, (&host, port))
                }
                tidelog_client::Effect::Transmit { conn, bytes } => {
                    clients.transmit(rt, network, client, conn, joined(bytes))
                }
                tidelog_client::Effect::Disconnect { conn } => clients.client_closes(rt, network, client, conn),
                tidelog_client::Effect::RenewLogin { conn } => renewals.push(conn),
                tidelog_client::Effect::WakeAt(_) | tidelog_client::Effect::Completed { .. } => {
                    unreachable!("a program sets timers through its context and does not complete calls")
                }
            }
        }
        self.renew_logins(client, renewals);
        for (call, operation) in calls {
            if let Some(violation) = self.rt.loops.begin_call(client, self.rt.now) {
                return report_loop(&mut self.rt, &mut self.oracles, violation);
            }
            self.client_step(client, tidelog_client::Input::Call { call, operation });
            self.rt.loops.end_call();
        }
    }

    pub(crate) fn client_step(&mut self, client: u32, mut input: tidelog_client::Input) {
        let Self { rt, machines, network, clients, .. } = self;
        let state = &mut clients.all[client as usize];
        let now = state.clock.read(rt.now);
        rt.digest.word(rt.now);
        rt.digest.word(u64::from(CLIENTS + client));
        if rt.trace.is_some() {
            let text = format!("client {client} {}", show(&input));
            rt.trace_line(None, || text);
        }
        if clients.all[client as usize].raw || is_for_program(&mut input) {
            return self.run_program(client, |program, cx| program.on_network_input(input, cx));
        }
        let mut client_effects = std::mem::take(&mut clients.effects);
        rt.begin_step_of(Actor::Client(client));
        clients.all[client as usize].client.step(now, input, &mut client_effects);
        clients.all[client as usize].client.take_reached(&mut clients.shared.reached);
        rt.running = None;
        clients.shared.lab.observe_client(client, &clients.all[client as usize].client, rt.now);
        clients.report_lab_news(rt);
        let (mut ended, mut renewals) = (Vec::new(), Vec::new());
        for effect in client_effects.drain(..) {
            match effect {
                tidelog_client::Effect::Connect { conn, host, port } => {
                    connect(rt, machines, network, clients, client, conn, (&host, port))
                }
                tidelog_client::Effect::Transmit { conn, bytes } => {
                    clients.transmit(rt, network, client, conn, joined(bytes))
                }
                tidelog_client::Effect::Disconnect { conn } => clients.client_closes(rt, network, client, conn),
                tidelog_client::Effect::RenewLogin { conn } => renewals.push(conn),
                tidelog_client::Effect::WakeAt(moment) => {
                    let state = &mut clients.all[client as usize];
                    let when = state.clock.when(moment).max(rt.now + 1);
                    if let Some(at) = state.alarm.set(when) {
                        rt.queue.push(at, SimEvent::ClientWake { client, at });
                    }
                }
                tidelog_client::Effect::Completed { call, result } => ended.push((call, result)),
            }
        }
        self.clients.effects = client_effects;
        self.renew_logins(client, renewals);
        for (call, result) in ended {
            if self.rt.trace.is_some() {
                let text = format!("client {client}   completed {call:?}: {}", short(&result));
                self.rt.trace_line(None, || text);
            }
            self.run_program(client, |program, cx| program.completed(call, result, cx));
        }
    }

    fn renew_logins(&mut self, client: u32, conns: Vec<u64>) {
        for conn in conns {
            let login = self.login_input(client, conn);
            self.client_step(client, login);
        }
    }

    pub(crate) fn connection_refused(&mut self, client: u32, incarnation: u64, name: u64) {
        if self.clients.all[client as usize].incarnation == incarnation {
            self.client_step(client, tidelog_client::Input::Disconnected { conn: name });
        }
    }

    pub(crate) fn restart_client(&mut self, client: u32, incarnation: u64) {
        let state = &mut self.clients.all[client as usize];
        if state.incarnation == incarnation && std::mem::take(&mut state.down) {
            let mut rng = Rng::stream(self.rt.scenario.seed, &[streams::CONNECTION, u64::from(client), incarnation]);
            state.clock = Clock::draw(self.rt.now, self.clients.epoch_shift_ms, &mut rng);
            self.run_program(client, |program, cx| program.wake(cx));
        }
    }

    pub(crate) fn connected(&mut self, id: u64) {
        let Some(wire) = self.network.wires.get(&id) else {
            return;
        };
        if wire.client_open {
            let (client, name) = (wire.client, wire.name);
            let input = self.login_input(client, name);
            self.client_step(client, input);
        }
    }

    /// Notifies the client that a connection has closed.
    pub(crate) fn closed_at_client(&mut self, id: u64) {
        let Some(wire) = self.network.wires.get_mut(&id) else {
            return;
        };
        let (client, name) = (wire.client, wire.name);
        if std::mem::take(&mut wire.client_open) {
            self.clients.all[client as usize].wires.remove(&name);
            self.client_step(client, tidelog_client::Input::Disconnected { conn: name });
        }
        self.network.drop_wire_if_closed(id);
    }
}

/// Whether `input` belongs to a connection that the program has opened beside those of its Kafka client.
fn is_for_program(input: &mut tidelog_client::Input) -> bool {
    use tidelog_client::Input::{Call, Calls, Wake};
    !matches!(input, Wake | Call { .. } | Calls(_)) && *conn_of(input) >= CONN_IDS
}

fn connect(
    rt: &mut Runtime,
    machines: &Machines,
    network: &mut Network,
    clients: &mut Clients,
    client: u32,
    name: u64,
    (host, port): (&str, u16),
) {
    let named = host.strip_prefix("broker-").and_then(|number| number.parse::<u32>().ok());
    // Under `serve`, brokers advertise loopback addresses.
    let advertises = |it: &&Host| it.config.host == host && it.config.port == port;
    let broker_index = named.or_else(|| machines.hosts.iter().find(advertises).map(|it| it.index + 1));
    let Some(broker_index) = broker_index.filter(|node| (1..=rt.scenario.brokers).contains(node)).map(|node| node - 1)
    else {
        panic!("a client tried to connect to `{host}`, which is not a broker of this run");
    };
    let latency = network.net.client_latency(client, broker_index).draw(&mut network.client_rngs[client as usize]);
    let cut = network.net.is_cut(CLIENTS + client, broker_index) || network.net.is_cut(broker_index, CLIENTS + client);
    let at = rt.now + latency;
    match machines[broker_index].process {
        Some(_) if !cut => {}
        _ => {
            let at = if cut { rt.now + CONNECT_TIMEOUT } else { at };
            let incarnation = clients.all[client as usize].incarnation;
            rt.queue.push(at, SimEvent::Refused { client, incarnation, name });
            return;
        }
    }
    let wire = network.next_wire;
    network.next_wire += 1;
    // Settings that name the plaintext port serve a client with an account as well.
    let uses_sasl = port == SASL_PORT || clients.all[client as usize].user.is_some();
    network.wires.insert(
        wire,
        ClientConnection {
            client,
            name,
            broker: broker_index,
            incarnation: machines[broker_index].incarnation,
            conn: None,
            broker_open: false,
            client_open: true,
            up: Stream::default(),
            down: Stream::default(),
            muted: false,
            frames: FrameReader::new(),
            next_request: 1,
            sasl: (uses_sasl && named.is_some()).then(|| new_session(&mut network.client_rngs[client as usize])),
        },
    );
    clients.all[client as usize].wires.insert(name, wire);
    rt.queue.push(at, SimEvent::Accept { wire });
}

fn show(input: &tidelog_client::Input) -> String {
    match input {
        tidelog_client::Input::Received { conn, bytes } => {
            format!("receives {} bytes on connection {conn}", bytes.len())
        }
        tidelog_client::Input::Call { call, operation } => {
            format!("{call:?} {}", clipped(format!("{operation:?}"), 300))
        }
        tidelog_client::Input::Calls(calls) => clipped(format!("{calls:?}"), 300),
        other => format!("{other:?}"),
    }
}

fn short(result: &Result<tidelog_client::Outcome, tidelog_client::Failure>) -> String {
    match result {
        Ok(tidelog_client::Outcome::Polled { records, .. }) => format!("{} records", records.len()),
        other => clipped(format!("{other:?}"), 300),
    }
}
