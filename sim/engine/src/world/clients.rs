//! The client processes and their ends of the connections.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use tidelog_properties::history::Outcome;
use tidelog_properties::{Details, Stamp, Subject};
use tidelog_protocol::id::NodeId;
use tidelog_protocol::kafka::ResponseBody;
use tidelog_protocol::rng::Rng;

use super::SimEvent;
use super::network::Network;
use super::runtime::Runtime;
use crate::disturbances::Disturbance;
use crate::machine::clock::{Alarm, Clock};
use crate::network::CLIENTS;
use crate::network::connection::Direction;
use crate::random::streams;
use crate::report::trace;
use crate::scenario::{ClientTurn, Scenario};
use crate::workload::history::Recorder;
use crate::workload::program::Program;
use crate::workload::program::Tuning;
use crate::workload::sequence_gaps::SequenceGaps;
use crate::workload::shared_state::SharedState;
use tidelog_protocol::mutants::Mutants;

/// Distance between the history's process ids for successive incarnations of one client.
pub(super) const INCARNATION_STRIDE: u64 = 10_000;

/// A client process.
#[derive(Debug)]
pub(crate) struct Client {
    /// The number of restarts so far.
    pub(super) incarnation: u64,
    /// Whether it was killed and has not restarted yet.
    pub(super) down: bool,
    pub(super) program: Box<dyn Program>,
    /// The number of turns that its program was offered.
    pub(super) turns: u64,
    /// Whether the program encodes its own requests instead of using `client`.
    pub(super) raw: bool,
    /// The account with which it logs in, if any. The tenants and guests bring their own credentials.
    pub(super) user: Option<&'static str>,
    pub(super) client: tidelog_client::Client,
    pub(super) clock: Clock,
    pub(super) alarm: Alarm,
    pub(super) program_alarm: Alarm,
    pub(super) wires: BTreeMap<u64, u64>,
    /// Injects gaps into its producer sequence numbers.
    pub(super) skips: Option<SequenceGaps>,
}

/// The client processes, their shared state and their history.
pub(crate) struct Clients {
    pub(super) all: Vec<Client>,
    /// See [`Scenario::turns`].
    pub(super) turns: BTreeSet<ClientTurn>,
    pub(super) shared: SharedState,
    pub(super) record: Recorder,
    pub(super) effects: Vec<tidelog_client::Effect>,
    pub(super) tuning: Tuning,
    /// The accounts that have sent a Produce request.
    pub(super) writers: BTreeSet<&'static str>,
    /// Moves the wall clocks of all clients, in milliseconds.
    pub(super) epoch_shift_ms: i64,
}

impl Clients {
    pub(super) fn new(scenario: &Scenario, mutants: Mutants) -> Self {
        Self {
            all: Vec::new(),
            turns: scenario.turns.iter().copied().collect(),
            shared: SharedState::default(),
            record: Recorder::default(),
            effects: Vec::new(),
            writers: BTreeSet::new(),
            epoch_shift_ms: 0,
            tuning: Tuning { mutants, limits: scenario.work_limits() },
        }
    }

    /// Adds a client that starts in the next `within` microseconds, and returns its index.
    pub(super) fn add(
        &mut self,
        rt: &mut Runtime,
        network: &mut Network,
        program: Box<dyn Program>,
        within: u64,
    ) -> u32 {
        let client = self.all.len() as u32;
        let mut rng = Rng::stream(rt.scenario.seed, &[streams::CONNECTION, u64::from(client)]);
        let clock = Clock::draw(rt.now, self.epoch_shift_ms, &mut rng);
        let mut program_alarm = Alarm::default();
        let first = rt.now + rng.below(within);
        if let Some(at) = program_alarm.set(first) {
            rt.queue.push(at, SimEvent::ProgramWake { client, at });
        }
        network.client_rngs.push(rng);
        rt.loops.name_client(client, program.label());
        let mut kafka = tidelog_client::Client::new(self.tuning.apply(program.config()));
        program.configure_client(&mut kafka);
        self.all.push(Client {
            incarnation: 0,
            down: false,
            client: kafka,
            raw: program.is_raw(),
            user: crate::workload::security::accounts::user_of(&rt.scenario, &program.config().client_id),
            program,
            turns: 0,
            clock,
            alarm: Alarm::default(),
            program_alarm,
            wires: BTreeMap::new(),
            skips: None,
        });
        client
    }

    pub(super) fn transmit(&self, rt: &mut Runtime, network: &mut Network, client: u32, name: u64, bytes: Bytes) {
        let Some(id) = self.all[client as usize].wires.get(&name).copied() else {
            return;
        };
        trace::client_bytes(&mut rt.digest, &bytes);
        if let Some(wire) = network.wires.get_mut(&id) {
            let node = wire.broker + 1;
            let latency = network.net.client_latency(client, wire.broker);
            network.sent.count_between_racks(&network.net, CLIENTS + client, wire.broker, bytes.len() as u64);
            let at = network.net.bandwidth.transmit(rt.now, (CLIENTS + client, wire.broker, id), || bytes.len());
            wire.up.send(at, bytes.clone(), latency, &mut network.client_rngs[client as usize]);
            rt.if_recording(|scope| scope.client_sent(id, (client, node), &bytes));
        }
        network.schedule(rt, id, Direction::Up);
    }

    pub(super) fn client_closes(&mut self, rt: &mut Runtime, network: &mut Network, client: u32, name: u64) {
        let Some(id) = self.all[client as usize].wires.remove(&name) else {
            return;
        };
        if let Some(wire) = network.wires.get_mut(&id) {
            wire.client_open = false;
            wire.up.finished = true;
        }
        network.schedule(rt, id, Direction::Up);
    }

    /// Kills a client process and restarts it after `down` microseconds. The results of its pending calls stay unknown.
    pub(super) fn kill(&mut self, rt: &mut Runtime, network: &mut Network, client: u32, down: u64) {
        if !self.all[client as usize].down {
            rt.if_recording(|scope| scope.client_killed(client, down));
            self.exit(rt, network, client, down);
        }
    }

    /// Like [`Clients::kill`], for a running process that has stopped gracefully.
    pub(super) fn exit(&mut self, rt: &mut Runtime, network: &mut Network, client: u32, down: u64) {
        let state = &mut self.all[client as usize];
        state.incarnation += 1;
        state.down = true;
        self.shared.lab.exits.push((rt.now, client));
        let incarnation = state.incarnation;
        let config = state.program.restarted(incarnation);
        state.client = tidelog_client::Client::new(self.tuning.apply(config));
        state.program.configure_client(&mut state.client);
        state.alarm = Alarm::default();
        state.program_alarm = Alarm::default();
        let wires: Vec<u64> = std::mem::take(&mut state.wires).into_values().collect();
        for id in wires {
            let delivered = rt.rng.per_mille(500);
            if let Some(wire) = network.wires.get_mut(&id) {
                wire.client_open = false;
            }
            network.break_wire(rt, id, delivered);
        }
        rt.queue.push(rt.now.saturating_add(down), SimEvent::RestartClient { client, incarnation });
    }

    /// Adds the latest events of the lab's clients to the timeline.
    pub(super) fn report_lab_news(&mut self, rt: &mut Runtime) {
        self.shared.lab.news.drain(..).for_each(|text| rt.add_to_timeline(None, text));
    }

    /// Reports that a lease granted until now may outlast its worker's session.
    pub(super) fn distrust_leases(&mut self, rt: &Runtime) {
        if let Some(spec) = rt.scenario.variations.connect_cluster {
            self.record.workers().owners.leases_unreliable(rt.now + spec.session);
        }
    }

    /// Records the throttle time of a response to a client with an account. The other clients test that the removal
    /// of a quota ends the broker's pause, so they get no additional time.
    pub(super) fn record_throttle(&self, rt: &mut Runtime, network: &Network, id: u64, body: &ResponseBody) {
        let millis = match body {
            ResponseBody::Produce(response) => response.throttle_time_ms,
            ResponseBody::Fetch(response) => response.throttle_time_ms,
            ResponseBody::ShareFetch(response) => response.throttle_time_ms,
            _ => 0,
        };
        if millis > 0
            && let Some(wire) = network.wires.get(&id)
            && let Some(user) = self.all[wire.client as usize].user
        {
            let until = rt.now + u64::from(millis.unsigned_abs()) * 1_000;
            rt.disturbances.add(Disturbance::Throttled(user), until);
        }
    }

    pub(super) fn stuck_clients(&self, rt: &Runtime, quiet_from: u64) -> Option<Details> {
        if rt.now < quiet_from {
            return Some(Details::new("all clients finish", "clients are still starting new operations"));
        }
        self.all.iter().position(|client| !client.program.idle()).map(|client| self.waiting_client(client))
    }

    /// Describes what a client waits for, its last errors, and its last progress.
    pub(super) fn waiting_client(&self, at: usize) -> Details {
        let client = &self.all[at];
        let mut retried = client.client.retriable_errors();
        retried.truncate(3);
        let errors: Vec<String> = retried.iter().map(ToString::to_string).collect();
        let last_errors =
            if errors.is_empty() { String::new() } else { format!("; last errors: {}", errors.join(", ")) };
        let process = at as u64 + client.incarnation * INCARNATION_STRIDE;
        let calls = || self.record.history().records().iter().filter(|record| record.process.0 == process);
        let results = calls().filter_map(|record| record.completed.as_ref());
        let succeeded = results
            .filter(|(_, it)| !matches!(it, Outcome::Failed { .. } | Outcome::Unknown { .. }))
            .map(|(end, _)| end.time)
            .max();
        let pending = calls().rfind(|record| record.completed.is_none()).map(|record| record.invoked.time);
        Details::new(
            format!("client {at} finishes its work"),
            format!("client {at} is waiting for {}{last_errors}", client.program.waiting_for()),
        )
        .about([Subject::Client(process)])
        .about(retried.iter().filter_map(|it| it.place.clone()).map(|(topic, index)| Subject::Partition(topic, index)))
        .about(retried.iter().filter_map(|it| Some(Subject::Broker(NodeId(it.broker?.try_into().ok()?)))))
        .facts(
            succeeded.map(|time| {
                Stamp::client(time, process).fact(format!("Client {at} completes its last successful call"))
            }),
        )
        .facts(
            pending.map(|time| {
                Stamp::client(time, process).fact(format!("Client {at} starts a call that does not complete"))
            }),
        )
    }
}
