//! Faults that are aimed at the critical moments of transactions, which random faults rarely hit.
//!
//! - A request is delayed on its connection, while the client sees that connection close and retries on another. The
//!   request arrives just after its transaction has ended, or once the next one has data (KAFKA-17754).
//! - Earlier marker and verification messages arrive again once a transaction has data.
//! - A coordinator is isolated or loses power as it receives EndTxn, and a broker loses power around a marker request
//!   or as it compacts a log.
//! - A disk becomes full before a transaction ends, or a wall clock jumps by more than a day after a verification.

use std::collections::{BTreeMap, VecDeque};

use tidelog_core::effect::Input;
use tidelog_core::id::RequestId;
use tidelog_core::kafka::{FrameReader, Request, RequestBody};
use tidelog_core::peer::Envelope;
use tidelog_core::rng::Rng;

use super::{Phase, SimEvent, World};
use crate::network::Delivery;
use crate::network::connection::ClientConnection;
use crate::random::{distribution, streams};
use crate::scenario::plan::IsolationDirection;
use crate::scenario::{SECOND, Scenario, TransactionSpec};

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
pub(super) enum TransactionFault {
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
pub(super) struct TransactionFaults {
    /// The faults that are still allowed.
    spec: TransactionSpec,
    pub(super) rng: Rng,
    /// The delayed requests, by connection.
    delayed: BTreeMap<u64, DelayedRequest>,
    /// Recent transaction messages by receiver, each with its sender and the time at which it was sent.
    kept: BTreeMap<u32, VecDeque<(u32, u64, Envelope)>>,
    /// The broker whose Raft messages are lost, and until when.
    raft_loss: Option<(u32, u64)>,
}

impl TransactionFaults {
    pub(super) fn new(scenario: &Scenario) -> Self {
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

impl World {
    /// Injects the faults that a request triggers. Returns the request, unless it is delayed.
    pub(super) fn intercept_request(&mut self, wire: u64, id: RequestId, request: Request) -> Option<Request> {
        let Some(transactional_id) = transactional_id(&request.body).filter(|_| self.phase == Phase::Faults) else {
            return Some(request);
        };
        let is_workload =
            |wire: &&ClientConnection| wire.sasl.is_none() || self.clients[wire.client as usize].user.is_some();
        let Some((broker_index, client)) =
            self.wires.get(&wire).filter(is_workload).map(|wire| (wire.broker, wire.client))
        else {
            return Some(request);
        };
        let faults = &mut self.transaction_faults;
        let is_produce = matches!(request.body, RequestBody::Produce(_));
        // Before KIP-890, a partition that has evicted a producer cannot tell its late duplicate from a new batch.
        let may_repeat = is_produce && request.header.api_version < 12 && self.scenario.expires_producers();
        let odds = if is_produce { faults.spec.delayed_requests / 3 } else { faults.spec.delayed_requests };
        if !may_repeat && faults.rng.per_mille(odds) {
            let release = if faults.rng.per_mille(250) { Release::AfterEnd } else { Release::AfterEndAndData };
            let transactional_id = transactional_id.to_owned();
            self.delay_request(wire, DelayedRequest { transactional_id, id, request, release });
            return None;
        }
        match request.body {
            RequestBody::Produce(_) => {
                self.advance_delayed_requests(transactional_id, false);
                self.on_transactional_batch(broker_index);
            }
            RequestBody::EndTxn(_) => {
                self.advance_delayed_requests(transactional_id, true);
                self.on_end_of_transaction(broker_index, client);
            }
            _ => {}
        }
        Some(request)
    }

    fn delay_request(&mut self, id: u64, delayed: DelayedRequest) {
        let Some(wire) = self.wires.get_mut(&id) else { return };
        wire.up.sever();
        wire.down.sever();
        wire.frames = FrameReader::new();
        let (api, client) = (delayed.request.header.api_key, wire.client);
        self.tally.fault("delayed_request");
        self.trace_line(None, || format!("*** fault: the {api:?} request of client {client} is delayed"));
        self.if_recording(|scope| scope.request_delayed(id, delayed.id));
        self.transaction_faults.delayed.insert(id, delayed);
        self.queue.push(self.now + 1, SimEvent::ClientHangsUp { wire: id });
        let at = (self.now + DELAY_MAX).min(self.scenario.chaos);
        self.queue.push(at, SimEvent::Transaction(TransactionFault::Release { wire: id }));
    }

    /// Schedules the delayed requests that were waiting for an EndTxn, or for a Produce, of a transactional id.
    fn advance_delayed_requests(&mut self, transactional_id: &str, is_end: bool) {
        let TransactionFaults { delayed, rng, .. } = &mut self.transaction_faults;
        for (wire, delayed) in delayed.iter_mut().filter(|(_, it)| it.transactional_id == transactional_id) {
            match (delayed.release, is_end) {
                (Release::AfterEndAndData, true) => delayed.release = Release::AfterData,
                (Release::AfterEnd, true) | (Release::AfterData, false) => {
                    delayed.release = Release::Scheduled;
                    let release = TransactionFault::Release { wire: *wire };
                    self.queue.push(self.now + rng.between(1, 20_000), SimEvent::Transaction(release));
                }
                _ => {}
            }
        }
    }

    fn release_request(&mut self, id: u64) {
        let Some(delayed) = self.transaction_faults.delayed.remove(&id) else { return };
        let Some(wire) = self.wires.get(&id).filter(|wire| wire.broker_open) else { return };
        let (broker_index, incarnation) = (wire.broker, wire.incarnation);
        if let Some(conn) = wire.conn.filter(|_| !wire.muted) {
            self.deliver(broker_index, incarnation, Input::Request { conn, id: delayed.id, request: delayed.request });
        }
        self.queue.push(self.now + LINGER, SimEvent::BrokerHangsUp { wire: id });
    }

    fn on_transactional_batch(&mut self, broker_index: u32) {
        let TransactionFaults { spec, rng, kept, .. } = &mut self.transaction_faults;
        if spec.clock_shift && rng.per_mille(CLOCK_SHIFT_ODDS) {
            spec.clock_shift = false;
            let shift = TransactionFault::ShiftClock { broker_index };
            self.queue.push(self.now + rng.between(1, 5_000), SimEvent::Transaction(shift));
        }
        if rng.per_mille(spec.stale_markers) {
            for (from, sent, envelope) in kept.remove(&broker_index).unwrap_or_default() {
                let (envelope, how) = (Box::new(envelope), Delivery::Late);
                let event = SimEvent::Peer { sent, from, to: broker_index, envelope, how };
                self.queue.push(self.now + rng.between(1, 20_000), event);
                self.tally.fault("stale_marker");
            }
        }
    }

    fn on_end_of_transaction(&mut self, broker_index: u32, client: u32) {
        let faults = &mut self.transaction_faults;
        if faults.spec.full_disks > 0 && faults.rng.per_mille(FULL_DISK_ODDS) {
            faults.spec.full_disks -= 1;
            let (full, lasts) =
                (faults.rng.below(self.scenario.brokers.into()) as u32, faults.rng.between(1, 4 * SECOND));
            self.set_full_until(full, self.hosts[full as usize].full_until.max(self.now + lasts));
            self.tally.fault("disk_full");
            let text = format!("fault: the disk of broker {} is full as a transaction ends", full + 1);
            return self.add_lasting_fault(full, text, lasts);
        }
        if !faults.takes_crash(END_ODDS) {
            return;
        }
        // Without a retry of the commit, the new coordinator must finish the transaction from its log alone.
        if faults.rng.per_mille(800) {
            self.queue.push(self.now + 1, SimEvent::Transaction(TransactionFault::KillClient { client }));
        }
        if self.scenario.brokers > 1 && faults.rng.per_mille(700) {
            faults.raft_loss = Some((broker_index, self.now + RAFT_LOSS));
            self.queue.push(self.now + RAFT_LOSS, SimEvent::Transaction(TransactionFault::Isolate { broker_index }));
        } else {
            self.crash_soon(broker_index);
        }
    }

    fn crash_soon(&mut self, broker_index: u32) {
        let at = self.now + distribution::TARGETED_CRASH.draw(&mut self.transaction_faults.rng);
        let incarnation = self.hosts[broker_index as usize].incarnation;
        self.tally.fault("transaction_crash");
        self.queue.push(at, SimEvent::TargetedCrash { broker_index, incarnation });
    }

    /// May cut the power of a broker that has compacted some batches, and is about to write them.
    pub(super) fn maybe_crash_in_compaction(&mut self, broker_index: u32) {
        if self.phase == Phase::Faults && self.transaction_faults.takes_crash(COMPACTION_ODDS) {
            self.crash_soon(broker_index);
        }
    }

    /// Applies the faults for an envelope that is being sent, and keeps a copy of its transaction messages.
    pub(super) fn intercept_envelope(&mut self, from: u32, to: u32, envelope: &mut Envelope) {
        let loses = self.transaction_faults.raft_loss.is_some_and(|(sender, until)| sender == from && self.now < until);
        if loses && !envelope.messages.is_empty() {
            let messages = std::mem::take(&mut envelope.messages);
            let lost = Envelope { from: envelope.from, to: envelope.to, messages, ..Envelope::default() };
            self.record_loss(&lost, "as a transaction ends");
        }
        let faults = &mut self.transaction_faults;
        if envelope.transactions.is_empty() || self.phase != Phase::Faults {
            return;
        }
        if faults.spec.stale_markers > 0 {
            let Envelope { cluster, from: sender, to: receiver, level, newest, .. } = *envelope;
            let transactions = envelope.transactions.clone();
            let copy =
                Envelope { cluster, from: sender, to: receiver, level, newest, transactions, ..Envelope::default() };
            let kept = faults.kept.entry(to).or_default();
            kept.push_back((from, self.now, copy));
            kept.drain(..kept.len().saturating_sub(KEPT_MAX));
        }
        if envelope.transactions.iter().any(|it| it.is_marker_request()) && faults.takes_crash(MARKER_ODDS) {
            let broker_index = if faults.rng.per_mille(500) { from } else { to };
            self.crash_soon(broker_index);
        }
    }

    pub(super) fn inject_transaction_fault(&mut self, fault: TransactionFault) {
        match fault {
            TransactionFault::Release { wire } => self.release_request(wire),
            _ if self.phase != Phase::Faults => {}
            TransactionFault::KillClient { client } => self.kill_client(client, 2 * SECOND),
            TransactionFault::Isolate { broker_index } => {
                let id = self.next_fault;
                self.next_fault += 1;
                self.isolate(id, broker_index, IsolationDirection::Both, false);
                self.end_fault_after(id, self.election_timeouts(2));
                self.tally.fault("transaction_crash");
                let text = format!("fault: broker {} is cut off as it ends a transaction", broker_index + 1);
                self.add_lasting_fault(broker_index, text, self.election_timeouts(2));
            }
            TransactionFault::ShiftClock { broker_index } => {
                let Some(process) = &mut self.hosts[broker_index as usize].process else { return };
                process.clock.jump(CLOCK_SHIFT_MS);
                self.tally.fault("clock_jump");
                let text = format!("fault: the wall clock of broker {} jumps ahead by 26 hours", broker_index + 1);
                self.add_to_timeline(Some(broker_index), text);
            }
        }
    }
}
