//! Delivers envelopes between brokers.
//!
//! Nearly all envelopes are routine: a few appends, heartbeats and their responses. To save time, only a sample of
//! those is encoded and decoded. All other envelopes are.

use tidelog_core::effect::Input;
use tidelog_core::id::NodeId;
use tidelog_core::level::FeatureLevel;
use tidelog_core::limits;
use tidelog_core::peer::{BadEnvelope, Envelope, GroupMessage, MessageKind, SnapshotBody};

use super::brokers::joined;
use super::{Phase, SimEvent, World};
use crate::network::Delivery;
use crate::report::invariants;
use crate::report::trace;

/// One in this many routine envelopes is encoded and decoded.
const SAMPLE: u64 = 32;

/// The most messages in a routine envelope, and the most entries in each message.
const ROUTINE_MAX: usize = 8;

/// Chance of corrupting a snapshot chunk while the run's budget lasts, per mille.
const BAD_CHUNK_ODDS: u64 = 40;

impl World {
    pub(super) fn send_envelope(&mut self, broker_index: u32, at: u64, to: NodeId, mut envelope: Envelope) {
        let from = NodeId(broker_index + 1);
        let another = (1..=self.scenario.nodes()).contains(&to.0) && to != from;
        assert!(another, "broker {from} sent an envelope to broker {to}, which is not one of its peers");
        match is_routine(&envelope) {
            true => trace::routine(&mut self.digest, &envelope),
            false => {
                let written = envelope.encode();
                written.iter().for_each(|bytes| self.digest.bytes(bytes));
                self.samples.add_envelope(&envelope, &written);
            }
        }
        for message in &envelope.messages {
            self.oracles.notify(self.now, from, |oracle, cx| oracle.on_raft_message(cx, message));
        }
        let target = to.0 - 1;
        let host = &self.hosts[broker_index as usize];
        for message in &envelope.copies {
            self.oracles.notify(self.now, from, |oracle, cx| oracle.on_snapshot_message(cx, host, to, message));
        }
        if let Some(run) = &mut self.scaling
            && !run.intercept(self.now, host, &self.hosts[target as usize], &mut envelope)
        {
            return self.trace_line(Some(broker_index), || format!("  no address of {to:?}: {envelope:?}"));
        }
        self.lab.iter_mut().for_each(|lab| lab.counters.on_envelope(&envelope));
        self.if_recording(|scope| scope.envelope_sent(&envelope));
        self.intercept_envelope(broker_index, target, &mut envelope);
        let deliveries = self.net.deliveries(broker_index, target);
        if deliveries[0].is_none() {
            self.record_loss(&envelope, "in the network");
        }
        self.trace_line(Some(broker_index), || format!("  send to {to:?}: {deliveries:?} {envelope:?}"));
        self.keep_for_redelivery(broker_index, target, &envelope);
        let copies = std::iter::repeat_n(Box::new(envelope), deliveries.iter().flatten().count());
        for ((delay, how), envelope) in deliveries.into_iter().flatten().zip(copies) {
            let arrival = self.net.arrival(broker_index, target, at + delay);
            self.queue.push(arrival, SimEvent::Peer { sent: at, from: broker_index, to: target, envelope, how });
        }
    }

    /// Records that an envelope is lost, for `reason` unless its link is cut.
    pub(super) fn record_loss(&mut self, envelope: &Envelope, reason: &str) {
        let is_cut = self.recorder.is_some() && self.net.is_cut(envelope.from.0 - 1, envelope.to.0 - 1);
        self.if_recording(|scope| {
            scope.envelope_lost(envelope, if is_cut { "in a network partition" } else { reason })
        });
    }

    /// Notifies a broker that a peer's connections have closed. The peer may have restarted by now.
    pub(super) fn peer_lost(&mut self, from: u32, to: u32) {
        let host = &self.hosts[to as usize];
        if !self.net.is_cut(from, to) && host.process.is_some() {
            self.deliver(to, host.incarnation, Input::Lost { node: NodeId(from + 1) });
        }
    }

    pub(super) fn deliver_envelope(
        &mut self,
        sent: u64,
        (from, to): (u32, u32),
        mut envelope: Envelope,
        how: Delivery,
    ) {
        let host = &self.hosts[to as usize];
        let Some(process) = host.process.as_ref().filter(|_| !self.net.is_cut(from, to)) else {
            return self.record_loss(&envelope, "because the receiver is down");
        };
        // A late envelope would start the session of a silent broker over, and with it every deadline.
        if how != Delivery::Normal && self.hosts[from as usize].impairment.is_some_and(|it| it.kind.is_silent()) {
            return self.record_loss(&envelope, "because the sender stays silent");
        }
        if sent < process.booted_at {
            self.oracles.notify(self.now, NodeId(to + 1), |oracle, cx| oracle.on_stale_envelope(cx));
        }
        // After a stale list of quiescent groups, the followers wait in vain for the next list. They may campaign twice
        // before their leader wakes up (seed 0x89746e).
        let lists_quiescent = envelope.quiescent.as_ref().is_some_and(|groups| !groups.is_empty());
        // A stale list of all that a broker leads hides its newer leaderships until the next gossip round.
        let lists_leaders = envelope.status.as_ref().is_some_and(|status| status.lists_all_leaders);
        if how != Delivery::Normal && (lists_quiescent || lists_leaders) {
            self.stale_leaders_until = self.now + self.election_timeouts(3);
        }
        if how == Delivery::Late {
            self.oracles.notify(self.now, NodeId(to + 1), |oracle, cx| oracle.on_late_envelope(cx));
        }
        if how != Delivery::Normal {
            self.tally.stray_messages += 1;
            self.tally.fault(if how == Delivery::Late { "late_message" } else { "duplicate_message" });
        }
        if self.steps.is_multiple_of(SAMPLE) || envelope.level > host.supported_level || !is_routine(&envelope) {
            envelope = match round_trip(&envelope, host.supported_level) {
                Ok(read) => read,
                // A broker that was downgraded below the cluster's feature level cannot exchange messages with the
                // others.
                Err(BadEnvelope::Version(_)) if host.supported_level < self.level => {
                    return self.record_loss(&envelope, "because the receiver is too old");
                }
                Err(error) => panic!("broker {} cannot decode an envelope from broker {}: {error}", to + 1, from + 1),
            };
        }
        let incarnation = host.incarnation;
        self.if_recording(|scope| scope.envelope_arrived(&envelope, how));
        self.corrupt_snapshot_chunks(to, &mut envelope);
        self.deliver(to, incarnation, Input::Peer { from: NodeId(from + 1), envelope });
    }

    /// May flip a bit in a snapshot chunk, as faulty memory would. TCP checksums do not detect that.
    fn corrupt_snapshot_chunks(&mut self, to: u32, envelope: &mut Envelope) {
        for copy in &mut envelope.copies {
            let SnapshotBody::Piece { bytes, .. } = &mut copy.body else { continue };
            let may = self.bad_chunks_left > 0 && self.phase == Phase::Faults && !bytes.is_empty();
            if may && self.chunk_rng.per_mille(BAD_CHUNK_ODDS) {
                self.bad_chunks_left -= 1;
                let mut damaged = bytes.to_vec();
                damaged[self.chunk_rng.below(bytes.len() as u64) as usize] ^= 1 << self.chunk_rng.below(8);
                *bytes = damaged.into();
                self.tally.fault("bad_piece");
                let group = invariants::group_name(copy.group);
                self.add_to_timeline(
                    Some(to),
                    format!("fault: a bit flips in a snapshot chunk of {group} sent to broker {}", to + 1),
                );
            }
        }
    }
}

fn is_routine(envelope: &Envelope) -> bool {
    use MessageKind::{Append, AppendResponse, Heartbeat, HeartbeatResponse};
    let routine = |GroupMessage { raft, .. }: &GroupMessage| {
        let usual = matches!(raft.kind, Append | AppendResponse | Heartbeat | HeartbeatResponse) && !raft.reject;
        usual && raft.entries.len() <= ROUTINE_MAX && raft.entries.iter().all(|entry| entry.kind == 0)
    };
    let only_raft = envelope.formation.is_none() && envelope.commands.is_empty() && envelope.copies.is_empty();
    let only_raft = only_raft && envelope.transactions.is_empty();
    only_raft && envelope.messages.len() <= ROUTINE_MAX && envelope.messages.iter().all(routine)
}

/// Encodes an envelope and decodes it as a broker that supports feature levels up to `newest`. Panics if the result
/// differs.
fn round_trip(envelope: &Envelope, newest: FeatureLevel) -> Result<Envelope, BadEnvelope> {
    let mut frame = joined(envelope.encode());
    let length = frame.split_to(4);
    assert_eq!(length[..], (frame.len() as u32).to_be_bytes(), "an envelope has a wrong length prefix");
    assert!(frame.len() <= limits::ENVELOPE_BYTES_MAX as usize, "an envelope exceeds the size limit");
    // Several feature levels share one format, so decoding does not recover the level.
    let read = Envelope { level: envelope.level, ..Envelope::decode(frame, newest)? };
    assert!(read == *envelope, "an envelope changed when it was encoded and decoded");
    Ok(read)
}
