//! Faults that are aimed at the critical moments of transactions, which random faults rarely hit.
//!
//! - A request is delayed on its connection, while the client sees that connection close and retries on another. The
//!   request arrives just after its transaction has ended, or once the next one has data (KAFKA-17754).
//! - The verification of a batch is delayed, while the raw producer ends its transaction and has its state evicted.
//! - Earlier marker and verification messages arrive again once a transaction has data.
//! - A coordinator is isolated or loses power as it receives EndTxn, and a broker loses power around a marker request
//!   or as it compacts a log.
//! - A disk becomes full before a transaction ends, or a wall clock jumps by more than a day after a verification.

use std::collections::{BTreeMap, VecDeque};

use tidelog_broker::effect::Input;
use tidelog_broker::peer_protocol::Envelope;
use tidelog_protocol::id::RequestId;
use tidelog_protocol::kafka::{FrameReader, Request, RequestBody};
use tidelog_protocol::rng::Rng;

use crate::network::Delivery;
use crate::network::connection::ClientConnection;
use crate::oracle::Oracles;
use crate::random::{distribution, streams};
use crate::scenario::plan::IsolationDirection;
use crate::scenario::{SECOND, Scenario, TransactionSpec};
use crate::workload::topic_names::LEDGER;
use crate::workload::transactions::VERIFICATION_DELAY_MAX;
use crate::world::clients::Clients;
use crate::world::cluster::Cluster;
use crate::world::machines::Machines;
use crate::world::network::withheld::{Links, Traffic, Withheld};
use crate::world::network::{Network, record_loss};
use crate::world::runtime::Runtime;
use crate::world::{Phase, SimEvent};

/// The longest delay of a request, in microseconds.
const DELAY_MAX: u64 = 5 * SECOND;
/// How long the connection of a delayed request stays open after the request has arrived, in microseconds.
const LINGER: u64 = SECOND / 2;
/// The number of recent envelopes with transaction messages that are kept for each broker.
const KEPT_MAX: usize = 8;
/// How long the Raft messages of a coordinator are lost before all its links fail, in microseconds.
const RAFT_LOSS: u64 = 30_000;
/// More than the default expiration time of producer state, in milliseconds.
const CLOCK_SHIFT_MS: i64 = 26 * 3_600_000;
/// The chances, per mille, of a fault at each kind of moment while the fault's budget lasts.
const END_ODDS: u64 = 40;
const FULL_DISK_ODDS: u64 = 10;
const MARKER_ODDS: u64 = 2;
const COMPACTION_ODDS: u64 = 3;
const CLOCK_SHIFT_ODDS: u64 = 3;

/// A scheduled part of a fault.
#[derive(Clone, Copy, Debug)]
pub(crate) enum TransactionFault {
    Release { wire: u64 },
    Isolate { broker_index: u32 },
    KillClient { client: u32 },
    ShiftClock { broker_index: u32 },
}

/// The event after which a delayed request arrives.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Release {
    /// The next EndTxn of its transactional id.
    AfterEnd,
    /// The first Produce that follows the next EndTxn.
    AfterEndAndData,
    /// The next Produce.
    AfterData,
    Scheduled,
}

#[derive(Debug)]
struct DelayedRequest {
    transactional_id: String,
    id: RequestId,
    request: Request,
    release: Release,
}

#[derive(Debug)]
pub(crate) struct TransactionFaults {
    /// The faults that are still allowed.
    spec: TransactionSpec,
    pub(crate) rng: Rng,
    /// The delayed requests, by connection.
    delayed: BTreeMap<u64, DelayedRequest>,
    /// Recent transaction messages by receiver, each with its sender and the time at which it was sent.
    kept: BTreeMap<u32, VecDeque<(u32, u64, Envelope)>>,
    /// The broker whose Raft messages are lost, and until when.
    raft_loss: Option<(u32, u64)>,
}

/// Returns the transactional id of a producer's request.
fn transactional_id(body: &RequestBody) -> Option<&str> {
    match body {
        RequestBody::InitProducerId(request) => request.transactional_id.as_deref(),
        RequestBody::Produce(request) => request.transactional_id.as_deref(),
        RequestBody::AddPartitionsToTxn(request) => Some(&request.v3_and_below_transactional_id),
        RequestBody::AddOffsetsToTxn(request) => Some(&request.transactional_id),
        RequestBody::TxnOffsetCommit(request) => Some(&request.transactional_id),
        RequestBody::EndTxn(request) => Some(&request.transactional_id),
        _ => None,
    }
}

impl TransactionFaults {
    pub(crate) fn new(scenario: &Scenario) -> Self {
        Self {
            spec: scenario.transaction_spec(),
            rng: Rng::stream(scenario.seed, &[streams::TRANSACTIONS, 2]),
            delayed: BTreeMap::new(),
            kept: BTreeMap::new(),
            raft_loss: None,
        }
    }

    /// Decides whether to spend one of the remaining crashes, with a chance of `odds` per mille.
    fn takes_crash(&mut self, odds: u64) -> bool {
        let crashes = self.spec.crashes > 0 && self.rng.per_mille(odds);
        self.spec.crashes -= u64::from(crashes);
        crashes
    }

    /// Injects the faults that a request triggers. Returns the request, unless it is delayed.
    pub(crate) fn intercept_request(
        &mut self,
        cluster: &mut Cluster,
        wire: u64,
        id: RequestId,
        request: Request,
    ) -> Option<Request> {
        let Cluster { rt, machines, network, clients, oracles } = cluster;
        let Some(transactional_id) = transactional_id(&request.body).filter(|_| rt.phase == Phase::Faults) else {
            return Some(request);
        };
        let is_workload =
            |wire: &&ClientConnection| wire.sasl.is_none() || clients.all[wire.client as usize].user.is_some();
        let Some((broker_index, client)) =
            network.wires.get(&wire).filter(is_workload).map(|wire| (wire.broker, wire.client))
        else {
            return Some(request);
        };
        let is_produce = matches!(request.body, RequestBody::Produce(_));
        if is_produce && clients.shared.transactions.overtaken.take_if(|id| *id == transactional_id).is_some() {
            self.delay_verification(rt, machines, network, broker_index);
        }
        // Before KIP-890, a partition that has evicted a producer cannot tell its late duplicate from a new batch.
        let may_repeat = is_produce && request.header.api_version < 12 && rt.scenario.expires_producers();
        let odds = if is_produce { self.spec.delayed_requests / 3 } else { self.spec.delayed_requests };
        if !may_repeat && self.rng.per_mille(odds) {
            let release = if self.rng.per_mille(250) { Release::AfterEnd } else { Release::AfterEndAndData };
            let transactional_id = transactional_id.to_owned();
            self.delay_request(rt, network, wire, DelayedRequest { transactional_id, id, request, release });
            return None;
        }
        match request.body {
            RequestBody::Produce(_) => {
                self.advance_delayed_requests(rt, transactional_id, false);
                self.on_transactional_batch(rt, broker_index);
            }
            RequestBody::EndTxn(_) => {
                self.advance_delayed_requests(rt, transactional_id, true);
                self.on_end_of_transaction(rt, machines, oracles, broker_index, client);
            }
            _ => {}
        }
        Some(request)
    }

    fn delay_verification(&mut self, rt: &mut Runtime, machines: &Machines, network: &mut Network, broker_index: u32) {
        let Some(process) = &machines[broker_index].process else { return };
        let Some((_, partitions)) = process.broker.inspect().topic(LEDGER) else { return };
        let lasts = self.rng.between(VERIFICATION_DELAY_MAX / 4, VERIFICATION_DELAY_MAX);
        let until = (rt.now + lasts).min(rt.scenario.chaos);
        let traffic = Traffic::Verifications(partitions[0]);
        let withheld = Withheld { traffic, links: Links::To(broker_index), until, arrives: true };
        network.withhold(rt, withheld);
        rt.tally.fault("delayed_verification");
        rt.add_lasting_fault(broker_index, format!("fault: {withheld} for {} ms", lasts / 1_000), lasts);
    }

    fn delay_request(&mut self, rt: &mut Runtime, network: &mut Network, id: u64, delayed: DelayedRequest) {
        let Some(wire) = network.wires.get_mut(&id) else { return };
        wire.up.sever();
        wire.down.sever();
        wire.frames = FrameReader::new();
        let (api, client) = (delayed.request.header.api_key, wire.client);
        rt.tally.fault("delayed_request");
        rt.trace_line(None, || format!("*** fault: the {api:?} request of client {client} is delayed"));
        rt.if_recording(|scope| scope.request_delayed(id, delayed.id));
        self.delayed.insert(id, delayed);
        rt.queue.push(rt.now + 1, SimEvent::ClientHangsUp { wire: id });
        let at = (rt.now + DELAY_MAX).min(rt.scenario.chaos);
        rt.queue.push(at, SimEvent::Transaction(TransactionFault::Release { wire: id }));
    }

    /// Schedules the delayed requests that were waiting for an EndTxn, or for a Produce, of a transactional id.
    fn advance_delayed_requests(&mut self, rt: &mut Runtime, transactional_id: &str, is_end: bool) {
        let TransactionFaults { delayed, rng, .. } = self;
        for (wire, delayed) in delayed.iter_mut().filter(|(_, it)| it.transactional_id == transactional_id) {
            match (delayed.release, is_end) {
                (Release::AfterEndAndData, true) => delayed.release = Release::AfterData,
                (Release::AfterEnd, true) | (Release::AfterData, false) => {
                    delayed.release = Release::Scheduled;
                    let release = TransactionFault::Release { wire: *wire };
                    rt.queue.push(rt.now + rng.between(1, 20_000), SimEvent::Transaction(release));
                }
                _ => {}
            }
        }
    }

    fn release_request(&mut self, rt: &mut Runtime, machines: &mut Machines, network: &Network, id: u64) {
        let Some(delayed) = self.delayed.remove(&id) else { return };
        let Some(wire) = network.wires.get(&id).filter(|wire| wire.broker_open) else { return };
        let (broker_index, incarnation) = (wire.broker, wire.incarnation);
        if let Some(conn) = wire.conn.filter(|_| !wire.muted) {
            machines.deliver(
                rt,
                broker_index,
                incarnation,
                Input::Request { conn, id: delayed.id, request: delayed.request },
            );
        }
        rt.queue.push(rt.now + LINGER, SimEvent::BrokerHangsUp { wire: id });
    }

    fn on_transactional_batch(&mut self, rt: &mut Runtime, broker_index: u32) {
        let TransactionFaults { spec, rng, kept, .. } = self;
        if spec.clock_shift && rng.per_mille(CLOCK_SHIFT_ODDS) {
            spec.clock_shift = false;
            let shift = TransactionFault::ShiftClock { broker_index };
            rt.queue.push(rt.now + rng.between(1, 5_000), SimEvent::Transaction(shift));
        }
        if rng.per_mille(spec.stale_markers) {
            for (from, sent, envelope) in kept.remove(&broker_index).unwrap_or_default() {
                let (envelope, how) = (Box::new(envelope), Delivery::Late);
                let event = SimEvent::Peer { sent, from, to: broker_index, envelope, how };
                rt.queue.push(rt.now + rng.between(1, 20_000), event);
                rt.tally.fault("stale_marker");
            }
        }
    }

    fn on_end_of_transaction(
        &mut self,
        rt: &mut Runtime,
        machines: &mut Machines,
        oracles: &mut Oracles,
        broker_index: u32,
        client: u32,
    ) {
        if self.spec.full_disks > 0 && self.rng.per_mille(FULL_DISK_ODDS) {
            self.spec.full_disks -= 1;
            let (full, lasts) = (self.rng.below(rt.scenario.brokers.into()) as u32, self.rng.between(1, 4 * SECOND));
            machines.set_full_until(rt, oracles, full, machines[full].full_until.max(rt.now + lasts));
            rt.tally.fault("disk_full");
            let text = format!("fault: the disk of broker {} is full as a transaction ends", full + 1);
            return rt.add_lasting_fault(full, text, lasts);
        }
        if !self.takes_crash(END_ODDS) {
            return;
        }
        // Without a retry of the commit, the new coordinator must finish the transaction from its log alone.
        if self.rng.per_mille(800) {
            rt.queue.push(rt.now + 1, SimEvent::Transaction(TransactionFault::KillClient { client }));
        }
        if rt.scenario.brokers > 1 && self.rng.per_mille(700) {
            self.raft_loss = Some((broker_index, rt.now + RAFT_LOSS));
            rt.queue.push(rt.now + RAFT_LOSS, SimEvent::Transaction(TransactionFault::Isolate { broker_index }));
        } else {
            self.crash_soon(rt, machines, broker_index);
        }
    }

    fn crash_soon(&mut self, rt: &mut Runtime, machines: &Machines, broker_index: u32) {
        let at = rt.now + distribution::TARGETED_CRASH.draw(&mut self.rng);
        let incarnation = machines[broker_index].incarnation;
        rt.tally.fault("transaction_crash");
        rt.queue.push(at, SimEvent::TargetedCrash { broker_index, incarnation });
    }

    /// May cut the power of a broker that has compacted some batches, and is about to write them.
    pub(crate) fn maybe_crash_in_compaction(&mut self, rt: &mut Runtime, machines: &Machines, broker_index: u32) {
        if rt.phase == Phase::Faults && self.takes_crash(COMPACTION_ODDS) {
            self.crash_soon(rt, machines, broker_index);
        }
    }

    /// Applies the faults for an envelope that is being sent, and keeps a copy of its transaction messages.
    pub(crate) fn intercept_envelope(
        &mut self,
        rt: &mut Runtime,
        machines: &Machines,
        network: &Network,
        from: u32,
        to: u32,
        envelope: &mut Envelope,
    ) {
        let loses = self.raft_loss.is_some_and(|(sender, until)| sender == from && rt.now < until);
        if loses && !envelope.messages.is_empty() {
            let messages = std::mem::take(&mut envelope.messages);
            let lost = Envelope { from: envelope.from, to: envelope.to, messages, ..Envelope::default() };
            record_loss(&network.net, rt, &lost, "as a transaction ends");
        }
        if envelope.coordinator_messages.is_empty() || rt.phase != Phase::Faults {
            return;
        }
        if self.spec.stale_markers > 0 {
            let Envelope { cluster, from: sender, to: receiver, format, newest, .. } = *envelope;
            let coordinator_messages = envelope.coordinator_messages.clone();
            let copy = Envelope {
                cluster,
                from: sender,
                to: receiver,
                format,
                newest,
                coordinator_messages,
                ..Envelope::default()
            };
            let kept = self.kept.entry(to).or_default();
            kept.push_back((from, rt.now, copy));
            kept.drain(..kept.len().saturating_sub(KEPT_MAX));
        }
        if envelope.coordinator_messages.iter().any(|it| it.is_marker_request()) && self.takes_crash(MARKER_ODDS) {
            let broker_index = if self.rng.per_mille(500) { from } else { to };
            self.crash_soon(rt, machines, broker_index);
        }
    }

    pub(crate) fn inject(
        &mut self,
        rt: &mut Runtime,
        machines: &mut Machines,
        network: &mut Network,
        clients: &mut Clients,
        fault: TransactionFault,
    ) {
        match fault {
            TransactionFault::Release { wire } => self.release_request(rt, machines, network, wire),
            _ if rt.phase != Phase::Faults => {}
            TransactionFault::KillClient { client } => clients.kill(rt, network, client, 2 * SECOND),
            TransactionFault::Isolate { broker_index } => {
                let id = network.new_fault_id();
                network.isolate(rt, id, broker_index, IsolationDirection::Both, false);
                let lasts = rt.election_timeouts(2);
                network.end_fault_after(rt, id, lasts);
                rt.tally.fault("transaction_crash");
                let text = format!("fault: broker {} is cut off as it ends a transaction", broker_index + 1);
                rt.add_lasting_fault(broker_index, text, lasts);
            }
            TransactionFault::ShiftClock { broker_index } => {
                let Some(process) = &mut machines[broker_index].process else { return };
                process.clock.jump(CLOCK_SHIFT_MS);
                rt.tally.fault("clock_jump");
                let text = format!("fault: the wall clock of broker {} jumps ahead by 26 hours", broker_index + 1);
                rt.add_to_timeline(Some(broker_index), text);
            }
        }
    }
}
