//! Delivers envelopes between brokers.
//!
//! Nearly all envelopes are routine: a few appends, heartbeats and their responses. To save time, only a sample of
//! those is encoded and decoded. All other envelopes are.

use tidelog_broker::effect::Input;
use tidelog_broker::peer_protocol::{BadEnvelope, Envelope, EnvelopeFormat, GroupMessage, MessageKind};
use tidelog_protocol::id::NodeId;
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::limits;

use super::World;
use super::cluster::Cluster;
use super::faults::bit_flips::is_part_of;
use super::network::{joined, record_loss};
use super::runtime::Runtime;
use crate::network::Delivery;
use crate::report::trace;

/// One in this many routine envelopes is encoded and decoded.
const SAMPLE: u64 = 32;

/// The most messages in a routine envelope, and the most entries in each message.
const ROUTINE_MAX: usize = 8;

impl World {
    pub(super) fn send_envelope(&mut self, broker_index: u32, at: u64, to: NodeId, mut envelope: Envelope) {
        let Cluster { rt, machines, network, oracles, .. } = &mut self.cluster;
        self.perturbations.on_envelope(rt, machines, network, broker_index, &envelope);
        let from = NodeId(broker_index + 1);
        let another = (1..=rt.scenario.nodes()).contains(&to.0) && to != from;
        assert!(another, "broker {from} sent an envelope to broker {to}, which is not one of its peers");
        match is_routine(&envelope) {
            true => trace::routine(&mut rt.digest, &envelope),
            false => {
                let written = envelope.encode();
                written.iter().for_each(|bytes| rt.digest.bytes(bytes));
                self.samples.add_envelope(&envelope, &written);
            }
        }
        for message in &envelope.messages {
            oracles.notify(rt.now, from, |oracle, cx| oracle.on_raft_message(cx, message));
        }
        let target = to.0 - 1;
        let host = &machines[broker_index];
        for message in &envelope.copies {
            oracles.notify(rt.now, from, |oracle, cx| oracle.on_snapshot_message(cx, host, to, message));
        }
        network.filter(rt, at, (broker_index, target), &mut envelope);
        self.transaction_faults.intercept_envelope(rt, machines, network, broker_index, target, &mut envelope);
        network.with_transport(rt, machines, |links, cx| links.send(cx, at, envelope));
    }

    pub(super) fn deliver_envelope(
        &mut self,
        sent: u64,
        (from, to): (u32, u32),
        mut envelope: Envelope,
        how: Delivery,
    ) {
        let Cluster { rt, machines, network, oracles, .. } = &mut self.cluster;
        let host = &machines.hosts[to as usize];
        let Some(process) = host.process.as_ref().filter(|_| !network.net.is_cut(from, to)) else {
            return record_loss(&network.net, rt, &envelope, "because the receiver is down");
        };
        if network.lost_cluster == Some(envelope.cluster) {
            return record_loss(&network.net, rt, &envelope, "with its cluster");
        }
        // A late envelope would start the session of a silent broker over, and with it every deadline.
        if how != Delivery::Normal && machines[from].impairment.is_some_and(|it| it.kind.is_silent()) {
            return record_loss(&network.net, rt, &envelope, "because the sender stays silent");
        }
        if sent < process.booted_at {
            oracles.notify(rt.now, NodeId(to + 1), |oracle, cx| oracle.on_stale_envelope(cx));
        }
        // After a stale list of quiescent groups, the followers wait in vain for the next list. They may campaign twice
        // before their leader wakes up (seed 0x89746e).
        let lists_quiescent = envelope.quiescent.as_ref().is_some_and(|groups| !groups.is_empty());
        // A stale list of all that a broker leads hides its newer leaderships until the next gossip round.
        let lists_leaders = envelope.status.as_ref().is_some_and(|status| status.lists_all_leaders);
        if how != Delivery::Normal && (lists_quiescent || lists_leaders) {
            machines.stale_leaders_until = rt.now + rt.election_timeouts(3);
        }
        if how == Delivery::Late {
            oracles.notify(rt.now, NodeId(to + 1), |oracle, cx| oracle.on_late_envelope(cx));
        }
        if how != Delivery::Normal {
            rt.tally.stray_messages += 1;
            rt.tally.fault(if how == Delivery::Late { "late_message" } else { "duplicate_message" });
        }
        let is_supported = envelope.format <= EnvelopeFormat::at(host.supported_level);
        if is_supported && self.bit_flips.hits(rt, &envelope) {
            let Some(read) = self.bit_flips.in_envelope(rt, oracles, &envelope) else {
                record_loss(&network.net, rt, &envelope, "because it is damaged");
                return network.peer_lost(rt, machines, from, to);
            };
            envelope = read;
        } else if rt.steps.is_multiple_of(SAMPLE) || !is_supported || !is_routine(&envelope) || may_be_damaged(rt) {
            envelope = match round_trip(&envelope, host.supported_level, may_be_damaged(rt)) {
                Ok(read) => read,
                // A broker that was downgraded below the cluster's feature level cannot exchange messages with the
                // others.
                Err(BadEnvelope::Version(_)) if host.supported_level < machines.level => {
                    return record_loss(&network.net, rt, &envelope, "because the receiver is too old");
                }
                Err(error) => panic!("broker {} cannot decode an envelope from broker {}: {error}", to + 1, from + 1),
            };
        }
        let incarnation = host.incarnation;
        rt.if_recording(|scope| scope.envelope_arrived(&envelope, how));
        self.triggered.corrupt_snapshot_chunks(rt, to, &mut envelope);
        machines.deliver(rt, to, incarnation, Input::Peer { from: NodeId(from + 1), envelope });
    }
}

/// Returns whether envelopes can have damaged batches, which only decoding detects.
fn may_be_damaged(rt: &Runtime) -> bool {
    rt.scenario.variations.bit_flips.is_some_and(|spec| spec.memory > 0)
}

fn is_routine(envelope: &Envelope) -> bool {
    use MessageKind::{Append, AppendResponse, Heartbeat, HeartbeatResponse};
    let routine = |GroupMessage { raft, .. }: &GroupMessage| {
        let usual = matches!(raft.kind, Append | AppendResponse | Heartbeat | HeartbeatResponse) && !raft.reject;
        usual && raft.entries.len() <= ROUTINE_MAX && raft.entries.iter().all(|entry| entry.kind == 0)
    };
    let only_raft = envelope.formation.is_none() && envelope.commands.is_empty() && envelope.copies.is_empty();
    let only_raft = only_raft && envelope.coordinator_messages.is_empty();
    only_raft && envelope.messages.len() <= ROUTINE_MAX && envelope.messages.iter().all(routine)
}

/// Encodes an envelope and decodes it as a broker that supports feature levels up to `newest`. Panics if the result
/// differs, except by the entries that a receiver drops if they `may_be_damaged`.
fn round_trip(envelope: &Envelope, newest: FeatureLevel, may_be_damaged: bool) -> Result<Envelope, BadEnvelope> {
    let mut frame = joined(envelope.encode());
    let length = frame.split_to(4);
    assert_eq!(length[..], (frame.len() as u32).to_be_bytes(), "an envelope has a wrong length prefix");
    assert!(frame.len() <= limits::ENVELOPE_BYTES_MAX as usize, "an envelope exceeds the size limit");
    let read = Envelope::decode(frame, newest)?;
    let is_same = read == *envelope || (may_be_damaged && is_part_of(&read, envelope));
    assert!(is_same, "an envelope changed when it was encoded and decoded");
    Ok(read)
}
