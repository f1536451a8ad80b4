//! Runs the clients and their connections to the brokers.

use bytes::Bytes;
use tidelog_core::client;
use tidelog_core::effect::Input;
use tidelog_core::id::{ConnId, RequestId};
use tidelog_core::kafka::{FrameReader, RequestBody, decode_request};
use tidelog_core::rng::Rng;
use tidelog_core::sasl::derive_verifiers;

use super::attribution::Actor;
use super::brokers::joined;
use super::logins::new_session;
use super::{Phase, SimEvent, World};
use crate::machine::clock::{Alarm, Clock};
use crate::machine::host::Host;
use crate::network::CLIENTS;
use crate::network::connection::{ClientConnection, Direction, Stream};
use crate::random::distribution;
use crate::random::streams;
use crate::report::trace::{self, clipped};
use crate::scenario::ClientTurn;
use crate::scenario::security::SASL_PORT;
use crate::workload::history::ConnectEvent;
use crate::workload::program::{Program, WorkloadContext};

/// Time after which connecting to an unreachable broker fails, in microseconds.
const CONNECT_TIMEOUT: u64 = 1_500_000;

/// Distance between the history's process ids for successive incarnations of one client.
pub(super) const INCARNATION_STRIDE: u64 = 10_000;

impl World {
    pub(super) fn client_wake(&mut self, client: u32, at: u64) {
        let (fires, next_at) = self.clients[client as usize].alarm.due(at);
        if let Some(at) = next_at {
            self.queue.push(at.max(self.now), SimEvent::ClientWake { client, at });
        }
        if fires {
            self.client_step(client, client::Input::Wake);
        }
    }

    pub(super) fn program_wake(&mut self, client: u32, at: u64) {
        let (fires, next_at) = self.clients[client as usize].program_alarm.due(at);
        if let Some(at) = next_at {
            self.queue.push(at.max(self.now), SimEvent::ProgramWake { client, at });
        }
        if fires {
            let state = &mut self.clients[client as usize];
            // After the fault phase a client finishes its work without using turns, because the turn list of a shrunk
            // run ends at the failure.
            let finishes = match self.phase {
                Phase::Faults => false,
                Phase::Settling { quiet_from, .. } => self.now >= quiet_from,
                Phase::Liveness | Phase::Reading { .. } | Phase::Closing { .. } | Phase::Done => true,
            };
            state.turns += u64::from(!finishes);
            let turn = ClientTurn { client, nth: state.turns };
            let takes_turn = finishes || self.turns.is_empty() || self.turns.contains(&turn);
            self.refresh_model_view(client);
            self.run_program(client, |program, cx| match program.pause().filter(|_| !takes_turn) {
                Some(pause) => cx.wake = Some(cx.now + pause),
                None => program.wake(cx),
            });
            if let Some(down) = self.clients[client as usize].program.exits_for() {
                self.kill_client(client, down);
            }
        }
    }

    /// Runs `action` on a client's program, and passes the resulting calls to its Kafka client.
    pub(super) fn run_program(&mut self, client: u32, action: impl FnOnce(&mut dyn Program, &mut WorkloadContext<'_>)) {
        self.begin_step_of(Actor::Client(client));
        let state = &mut self.clients[client as usize];
        // A restarted client is a new process in the history: its operations are not ordered after those that it left
        // pending.
        self.record.at(self.now, u64::from(client) + state.incarnation * INCARNATION_STRIDE);
        let mut cx = WorkloadContext {
            now: self.now,
            clocks: state.clock.read(self.now),
            recorder: &mut self.record,
            shared: &mut self.shared,
            calls: Vec::new(),
            net_effects: Vec::new(),
            wake: None,
        };
        action(state.program.as_mut(), &mut cx);
        self.running = None;
        let WorkloadContext { calls, net_effects: wires, wake, .. } = cx;
        if let Some(at) = wake.and_then(|at| state.program_alarm.set(at.max(self.now + 1))) {
            self.queue.push(at, SimEvent::ProgramWake { client, at });
        }
        // Unlike other timeline entries, these are not hashed, so that rewording the worker's log changes no trace.
        for event in self.record.take_connect_events() {
            self.if_recording(|scope| scope.connect_event(client, &event));
            let ConnectEvent { is_failure, text, .. } = event;
            self.trace_line(None, || format!("*** Connect: {text}"));
            self.story.record_connect(self.now, self.steps, client, is_failure, &text);
        }
        for (fault, text) in std::mem::take(&mut self.shared.servers.lines) {
            match fault {
                Some(fault) => {
                    self.tally.fault(fault);
                    self.add_to_timeline(None, format!("fault: {text}"));
                }
                None => self.trace_line(None, || format!("*** {text}")),
            }
        }
        let mut renewals = Vec::new();
        for effect in wires {
            match effect {
                client::Effect::Connect { conn, host, port } => self.connect(client, conn, &host, port),
                client::Effect::Transmit { conn, bytes } => self.transmit(client, conn, joined(bytes)),
                client::Effect::Disconnect { conn } => self.client_closes(client, conn),
                client::Effect::RenewLogin { conn } => renewals.push(conn),
                client::Effect::WakeAt(_) | client::Effect::Completed { .. } => {
                    unreachable!("a program sets timers through its context and does not complete calls")
                }
            }
        }
        self.renew_logins(client, renewals);
        for (call, operation) in calls {
            if let Some(violation) = self.loops.begin_call(client, self.now) {
                return self.report_loop(violation);
            }
            self.client_step(client, client::Input::Call { call, operation });
            self.loops.end_call();
        }
    }

    fn client_step(&mut self, client: u32, input: client::Input) {
        let state = &mut self.clients[client as usize];
        let now = state.clock.read(self.now);
        self.digest.word(self.now);
        self.digest.word(u64::from(CLIENTS + client));
        if self.trace.is_some() {
            let text = format!("client {client} {}", show(&input));
            self.trace_line(None, || text);
        }
        if self.clients[client as usize].raw {
            return self.run_program(client, |program, cx| program.on_network_input(input, cx));
        }
        let mut client_effects = std::mem::take(&mut self.client_effects);
        self.begin_step_of(Actor::Client(client));
        self.clients[client as usize].client.step(now, input, &mut client_effects);
        self.clients[client as usize].client.take_reached(&mut self.shared.reached);
        self.running = None;
        let (mut ended, mut renewals) = (Vec::new(), Vec::new());
        for effect in client_effects.drain(..) {
            match effect {
                client::Effect::Connect { conn, host, port } => self.connect(client, conn, &host, port),
                client::Effect::Transmit { conn, bytes } => self.transmit(client, conn, joined(bytes)),
                client::Effect::Disconnect { conn } => self.client_closes(client, conn),
                client::Effect::RenewLogin { conn } => renewals.push(conn),
                client::Effect::WakeAt(moment) => {
                    let state = &mut self.clients[client as usize];
                    let when = state.clock.when(moment).max(self.now + 1);
                    if let Some(at) = state.alarm.set(when) {
                        self.queue.push(at, SimEvent::ClientWake { client, at });
                    }
                }
                client::Effect::Completed { call, result } => ended.push((call, result)),
            }
        }
        self.client_effects = client_effects;
        self.renew_logins(client, renewals);
        for (call, result) in ended {
            if self.trace.is_some() {
                let text = format!("client {client}   completed {call:?}: {}", short(&result));
                self.trace_line(None, || text);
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

    fn transmit(&mut self, client: u32, name: u64, bytes: Bytes) {
        let state = &mut self.clients[client as usize];
        let Some(id) = state.wires.get(&name).copied() else {
            return;
        };
        trace::client_bytes(&mut self.digest, &bytes);
        if let Some(wire) = self.wires.get_mut(&id) {
            let node = wire.broker + 1;
            wire.up.send(self.now, bytes.clone(), self.net.client_latency, &mut state.rng);
            self.if_recording(|scope| scope.client_sent(id, (client, node), &bytes));
        }
        self.schedule(id, Direction::Up);
    }

    fn client_closes(&mut self, client: u32, name: u64) {
        let Some(id) = self.clients[client as usize].wires.remove(&name) else {
            return;
        };
        if let Some(wire) = self.wires.get_mut(&id) {
            wire.client_open = false;
            wire.up.finished = true;
        }
        self.schedule(id, Direction::Up);
    }

    fn connect(&mut self, client: u32, name: u64, host: &str, port: u16) {
        let named = host.strip_prefix("broker-").and_then(|number| number.parse::<u32>().ok());
        // Under `serve`, brokers advertise loopback addresses.
        let advertises = |it: &&Host| it.config.host == host && it.config.port == port;
        let broker_index = named.or_else(|| self.hosts.iter().find(advertises).map(|it| it.index + 1));
        let Some(broker_index) =
            broker_index.filter(|node| (1..=self.scenario.brokers).contains(node)).map(|node| node - 1)
        else {
            panic!("a client tried to connect to `{host}`, which is not a broker of this run");
        };
        let latency = self.net.client_latency.draw(&mut self.clients[client as usize].rng);
        let cut = self.net.is_cut(CLIENTS + client, broker_index) || self.net.is_cut(broker_index, CLIENTS + client);
        let at = self.now + latency;
        match self.hosts[broker_index as usize].process {
            Some(_) if !cut => {}
            _ => {
                let at = if cut { self.now + CONNECT_TIMEOUT } else { at };
                let incarnation = self.clients[client as usize].incarnation;
                self.queue.push(at, SimEvent::Refused { client, incarnation, name });
                return;
            }
        }
        let wire = self.next_wire;
        self.next_wire += 1;
        // Settings that name the plaintext port serve a client with an account as well.
        let uses_sasl = port == SASL_PORT || self.clients[client as usize].user.is_some();
        self.wires.insert(
            wire,
            ClientConnection {
                client,
                name,
                broker: broker_index,
                incarnation: self.hosts[broker_index as usize].incarnation,
                conn: None,
                broker_open: false,
                client_open: true,
                up: Stream::default(),
                down: Stream::default(),
                muted: false,
                frames: FrameReader::new(),
                next_request: 1,
                sasl: (uses_sasl && named.is_some()).then(|| new_session(&mut self.clients[client as usize].rng)),
            },
        );
        self.clients[client as usize].wires.insert(name, wire);
        self.queue.push(at, SimEvent::Accept { wire });
    }

    pub(super) fn connection_refused(&mut self, client: u32, incarnation: u64, name: u64) {
        if self.clients[client as usize].incarnation == incarnation {
            self.client_step(client, client::Input::Disconnected { conn: name });
        }
    }

    /// Kills a client process and restarts it after `down` microseconds. The results of its pending calls stay unknown.
    pub(super) fn kill_client(&mut self, client: u32, down: u64) {
        let state = &mut self.clients[client as usize];
        if state.down {
            return;
        }
        state.incarnation += 1;
        state.down = true;
        let incarnation = state.incarnation;
        let config = state.program.restarted(incarnation);
        state.client = client::Client::new(client::Config { mutants: self.mutants, ..config });
        state.alarm = Alarm::default();
        state.program_alarm = Alarm::default();
        let wires: Vec<u64> = std::mem::take(&mut state.wires).into_values().collect();
        self.if_recording(|scope| scope.client_killed(client, down));
        for id in wires {
            let delivered = self.nemesis.per_mille(500);
            if let Some(wire) = self.wires.get_mut(&id) {
                wire.client_open = false;
            }
            self.break_wire(id, delivered);
        }
        self.queue.push(self.now.saturating_add(down), SimEvent::RestartClient { client, incarnation });
    }

    pub(super) fn restart_client(&mut self, client: u32, incarnation: u64) {
        let state = &mut self.clients[client as usize];
        if state.incarnation == incarnation && std::mem::take(&mut state.down) {
            let mut rng = Rng::stream(self.scenario.seed, &[streams::CONNECTION, u64::from(client), incarnation]);
            state.clock = Clock::draw(self.now, self.hosts[0].epoch_shift_ms, &mut rng);
            self.run_program(client, |program, cx| program.wake(cx));
        }
    }

    /// Accepts a connection at the broker, or closes it if that incarnation has ended.
    pub(super) fn accept(&mut self, id: u64) {
        let Some(wire) = self.wires.get_mut(&id) else {
            return;
        };
        let (broker_index, incarnation, client) = (wire.broker, wire.incarnation, wire.client);
        let at = self.now + self.net.client_latency.draw(&mut self.clients[client as usize].rng);
        let Some(process) = self.hosts[broker_index as usize].alive(incarnation) else {
            self.queue.push(at, SimEvent::ClientHangsUp { wire: id });
            return;
        };
        let conn = ConnId(process.next_conn);
        process.next_conn += 1;
        process.connections.insert(conn, id);
        process.sasl_connections.extend(wire.sasl.is_some().then_some(conn));
        if wire.sasl.is_some() && self.clients[client as usize].user.is_none() {
            process.guest_connections.insert(conn);
        }
        wire.conn = Some(conn);
        wire.broker_open = true;
        self.note_application_connection(client, broker_index, conn);
        self.if_recording(|scope| scope.accepted(broker_index + 1, conn, id, client));
        self.deliver(broker_index, incarnation, Input::Opened { conn, peer: format!("client-{client}") });
        self.queue.push(at, SimEvent::Connected { wire: id });
    }

    pub(super) fn connected(&mut self, id: u64) {
        let Some(wire) = self.wires.get(&id) else {
            return;
        };
        if wire.client_open {
            let (client, name) = (wire.client, wire.name);
            let input = self.login_input(client, name);
            self.client_step(client, input);
        }
    }

    fn schedule(&mut self, id: u64, way: Direction) {
        let Some(wire) = self.wires.get_mut(&id) else {
            return;
        };
        if way == Direction::Up && wire.muted {
            return;
        }
        let stream = match way {
            Direction::Up => &mut wire.up,
            Direction::Down => &mut wire.down,
        };
        if let Some(at) = stream.schedule() {
            self.queue.push(at.max(self.now), SimEvent::Stream { wire: id, way });
        }
    }

    /// Delivers the first chunk of a stream. During a network partition it is retransmitted later.
    pub(super) fn deliver_chunk(&mut self, id: u64, way: Direction) {
        let Some(wire) = self.wires.get_mut(&id) else {
            return;
        };
        let (from, to, stream) = match way {
            Direction::Up => (CLIENTS + wire.client, wire.broker, &mut wire.up),
            Direction::Down => (wire.broker, CLIENTS + wire.client, &mut wire.down),
        };
        stream.scheduled = false;
        if way == Direction::Up && wire.muted {
            return;
        }
        if self.net.is_cut(from, to) {
            let next_at = self.now + distribution::RETRANSMIT.draw(&mut self.clients[wire.client as usize].rng);
            stream.scheduled = true;
            self.queue.push(next_at, SimEvent::Stream { wire: id, way });
            return;
        }
        let chunk = stream.chunks.pop_front();
        match (chunk, way) {
            (Some((_, bytes)), Direction::Up) => self.bytes_at_broker(id, &bytes),
            (Some((_, bytes)), Direction::Down) => {
                if wire.client_open {
                    let (client, name) = (wire.client, wire.name);
                    self.if_recording(|scope| scope.client_received(id, bytes.len()));
                    self.client_step(client, client::Input::Received { conn: name, bytes });
                }
            }
            (None, Direction::Up) => {
                self.closed_at_broker(id);
                return;
            }
            (None, Direction::Down) => {
                self.closed_at_client(id);
                return;
            }
        }
        self.schedule(id, way);
    }

    fn bytes_at_broker(&mut self, id: u64, bytes: &Bytes) {
        if let Some(wire) = self.wires.get_mut(&id).filter(|wire| wire.broker_open) {
            wire.frames.feed(bytes);
            self.deliver_requests(id);
        }
    }

    /// Delivers the complete requests of a connection while the broker reads from it.
    fn deliver_requests(&mut self, id: u64) {
        loop {
            let Some(wire) = self.wires.get_mut(&id).filter(|wire| wire.broker_open && !wire.muted) else {
                return;
            };
            let frame = match wire.frames.next_frame() {
                Ok(Some(frame)) => frame,
                Ok(None) => return,
                Err(error) => return self.reject_request(id, &error.to_string()),
            };
            let Some(conn) = wire.conn else {
                return;
            };
            let (broker_index, incarnation) = (wire.broker, wire.incarnation);
            let request = RequestId(wire.next_request);
            wire.next_request += 1;
            let client = wire.client as usize;
            let Some(frame) = self.authenticate(id, conn, request, frame) else { continue };
            match decode_request(frame) {
                Ok(mut decoded) => {
                    derive_verifiers(&mut decoded);
                    match decoded.body {
                        RequestBody::DeleteTopics(_) => self.maybe_stall_during_deletion(),
                        RequestBody::UpdateFeatures(_) => {
                            self.level_requests.insert((broker_index, incarnation, conn, request));
                        }
                        _ => {}
                    }
                    let skips = self.clients.get_mut(client).and_then(|client| client.skips.as_mut());
                    if skips.is_some_and(|skips| skips.apply(&mut decoded)) {
                        self.tally.fault("skipped_sequences");
                    }
                    let decoded = self.intercept_lab_request(id, request, decoded);
                    let Some(decoded) = self.intercept_request(id, request, decoded) else { return };
                    self.deliver(broker_index, incarnation, Input::Request { conn, id: request, request: decoded });
                }
                Err(error) => return self.reject_request(id, &error.to_string()),
            }
        }
    }

    /// Closes a connection whose bytes are no valid request, as a node does: the broker still gets the earlier
    /// requests, and the client the responses that were already sent.
    fn reject_request(&mut self, id: u64, reason: &str) {
        let Some(wire) = self.wires.get_mut(&id) else { return };
        wire.down.finished = true;
        wire.up.sever();
        let client = wire.client;
        let broker_index = wire.broker;
        assert!(self.is_application_client(client), "cannot decode a client's request: {reason}");
        self.report_invalid_request(client, broker_index, reason);
        self.schedule(id, Direction::Down);
        self.closed_at_broker(id);
    }

    /// Sends a response. Responses arrive in the order of the broker's effects.
    pub(super) fn respond(&mut self, broker_index: u32, incarnation: u64, at: u64, conn: ConnId, bytes: Bytes) {
        let Some(id) = self.wire_of(broker_index, incarnation, conn) else {
            return;
        };
        let Some(wire) = self.wires.get_mut(&id).filter(|wire| wire.broker_open) else {
            return;
        };
        let rng = &mut self.clients[wire.client as usize].rng;
        wire.down.send(at, bytes, self.net.client_latency, rng);
        self.schedule(id, Direction::Down);
    }

    /// Schedules the notification that a response has left the machine. It often arrives after the client's next
    /// request.
    pub(super) fn flush(&mut self, broker_index: u32, incarnation: u64, at: u64, conn: ConnId) {
        self.digest.word(conn.0);
        if let Some(id) = self.wire_of(broker_index, incarnation, conn)
            && let Some(wire) = self.wires.get(&id)
        {
            let late = self.net.client_latency.draw(&mut self.clients[wire.client as usize].rng);
            self.queue.push(wire.down.drained().max(at) + late, SimEvent::Flushed { wire: id });
        }
    }

    pub(super) fn flushed(&mut self, id: u64) {
        let Some(wire) = self.wires.get(&id).filter(|wire| wire.broker_open) else {
            return;
        };
        let (broker_index, incarnation) = (wire.broker, wire.incarnation);
        if let Some(conn) = wire.conn {
            self.deliver(broker_index, incarnation, Input::Flushed { conn });
        }
    }

    pub(super) fn wire_of(&mut self, broker_index: u32, incarnation: u64, conn: ConnId) -> Option<u64> {
        self.hosts[broker_index as usize].alive(incarnation)?.connections.get(&conn).copied()
    }

    pub(super) fn broker_closes(&mut self, broker_index: u32, incarnation: u64, at: u64, conn: ConnId) {
        if let Some(process) = self.hosts[broker_index as usize].alive(incarnation) {
            process.closing.insert(conn);
        }
        let Some(id) = self.wire_of(broker_index, incarnation, conn) else {
            return;
        };
        if let Some(wire) = self.wires.get_mut(&id) {
            wire.down.finished = true;
            wire.up.sever();
        }
        self.schedule(id, Direction::Down);
        self.queue.push(at, SimEvent::BrokerHangsUp { wire: id });
    }

    pub(super) fn set_muted(&mut self, broker_index: u32, incarnation: u64, conn: ConnId, muted: bool) {
        self.digest.word(conn.0 << 1 | u64::from(muted));
        let Some(id) = self.wire_of(broker_index, incarnation, conn) else {
            return;
        };
        if let Some(wire) = self.wires.get_mut(&id) {
            wire.muted = muted;
        }
        if !muted {
            self.deliver_requests(id);
            self.schedule(id, Direction::Up);
        }
    }

    /// Notifies the broker that a connection has closed.
    pub(super) fn closed_at_broker(&mut self, id: u64) {
        let Some(wire) = self.wires.get_mut(&id) else {
            return;
        };
        let (broker_index, incarnation, conn) = (wire.broker, wire.incarnation, wire.conn);
        if std::mem::take(&mut wire.broker_open)
            && let (Some(conn), Some(process)) = (conn, self.hosts[broker_index as usize].alive(incarnation))
        {
            process.connections.remove(&conn);
            self.deliver(broker_index, incarnation, Input::Closed { conn });
        }
        self.drop_wire_if_closed(id);
    }

    /// Notifies the client that a connection has closed.
    pub(super) fn closed_at_client(&mut self, id: u64) {
        let Some(wire) = self.wires.get_mut(&id) else {
            return;
        };
        let (client, name) = (wire.client, wire.name);
        if std::mem::take(&mut wire.client_open) {
            self.clients[client as usize].wires.remove(&name);
            self.client_step(client, client::Input::Disconnected { conn: name });
        }
        self.drop_wire_if_closed(id);
    }

    fn drop_wire_if_closed(&mut self, id: u64) {
        let Some(wire) = self.wires.get(&id) else {
            return;
        };
        let accepting = wire.conn.is_none() && wire.client_open;
        if !wire.broker_open && !wire.client_open && !accepting {
            self.wires.remove(&id);
        }
    }

    /// Breaks a connection. Both sides notice shortly afterwards, or, if `delivered` is set, after the bytes in flight
    /// arrive.
    pub(super) fn break_wire(&mut self, id: u64, delivered: bool) {
        let Some(wire) = self.wires.get_mut(&id) else {
            return;
        };
        if !delivered {
            wire.up.sever();
            wire.down.sever();
        }
        let rng = &mut self.clients[wire.client as usize].rng;
        let soon = self.now + self.net.client_latency.draw(rng);
        let up = soon.max(wire.up.drained() + 1);
        let down = soon.max(wire.down.drained() + 1);
        self.queue.push(if delivered { up } else { soon }, SimEvent::BrokerHangsUp { wire: id });
        self.queue.push(if delivered { down } else { soon }, SimEvent::ClientHangsUp { wire: id });
    }

    /// Breaks all client connections of a broker whose process ends.
    pub(super) fn hang_up_all(&mut self, broker_index: u32) {
        let ids: Vec<u64> =
            self.wires.iter().filter(|(_, wire)| wire.broker == broker_index).map(|(id, _)| *id).collect();
        for id in ids {
            let delivered = self.nemesis.per_mille(500);
            self.break_wire(id, delivered);
        }
    }

    /// Breaks all client connections of a running broker, and returns their number.
    pub(super) fn reset_all(&mut self, broker_index: u32, delivered: bool) -> usize {
        let ids: Vec<u64> =
            self.wires.iter().filter(|(_, wire)| wire.broker == broker_index).map(|(id, _)| *id).collect();
        ids.iter().for_each(|id| self.break_wire(*id, delivered));
        ids.len()
    }
}

fn show(input: &client::Input) -> String {
    match input {
        client::Input::Received { conn, bytes } => format!("receives {} bytes on connection {conn}", bytes.len()),
        client::Input::Call { call, operation } => format!("{call:?} {}", clipped(format!("{operation:?}"), 300)),
        client::Input::Calls(calls) => clipped(format!("{calls:?}"), 300),
        other => format!("{other:?}"),
    }
}

fn short(result: &Result<client::Outcome, client::Failure>) -> String {
    match result {
        Ok(client::Outcome::Polled { records, .. }) => format!("{} records", records.len()),
        other => clipped(format!("{other:?}"), 300),
    }
}
