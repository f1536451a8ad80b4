//! Envelopes on their way from one broker to another.
//!
//! Nearly all of them are a few appends, heartbeats and their answers. Of those a sample travels as bytes, and every other envelope does.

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

/// One in so many routine envelopes travels as bytes.
const SAMPLE: u64 = 32;

/// A routine envelope has no more messages, and none of them more entries.
const FEW: usize = 8;

/// So many pieces of files in a thousand are damaged, until a run has had its share.
const BAD_PIECES: u64 = 40;

impl World {
    pub(super) fn peer_sends(&mut self, place: u32, at: u64, to: NodeId, envelope: Envelope) {
        let from = NodeId(place + 1);
        let another = (1..=self.scenario.brokers).contains(&to.0) && to != from;
        assert!(another, "broker {from} sends to broker {to}, which is not another broker");
        match is_routine(&envelope) {
            true => trace::routine(&mut self.digest, &envelope),
            false => {
                let written = envelope.encode();
                written.iter().for_each(|bytes| self.digest.bytes(bytes));
                self.samples.add_envelope(&envelope, &written);
            }
        }
        for message in &envelope.messages {
            if message.raft.kind == MessageKind::TimeoutNow {
                self.oracle.hands_over(message.group, message.raft.term);
            }
            if !matches!(message.raft.kind, MessageKind::PreVote | MessageKind::PreVoteResponse) {
                self.oracle.spoke(self.now, from, message.group, message.raft.term);
            }
        }
        let target = to.0 - 1;
        let fate = self.net.deliveries(place, target);
        self.line(Some(place), || format!("  send to {to:?}: {fate:?} {envelope:?}"));
        self.hoard(place, target, &envelope);
        let copies = std::iter::repeat_n(Box::new(envelope), fate.iter().flatten().count());
        for ((delay, how), envelope) in fate.into_iter().flatten().zip(copies) {
            self.queue.push(at + delay, SimEvent::Peer { sent: at, from: place, to: target, envelope, how });
        }
    }

    /// The end of a broker's process is noticed by another, wherever that is not too late: it may be back.
    pub(super) fn peer_lost(&mut self, from: u32, to: u32) {
        let host = &self.hosts[to as usize];
        if !self.net.is_cut(from, to) && host.process.is_some() {
            self.deliver(to, host.incarnation, Input::Lost { node: NodeId(from + 1) });
        }
    }

    pub(super) fn peer_arrives(&mut self, sent: u64, (from, to): (u32, u32), mut envelope: Envelope, how: Delivery) {
        let host = &self.hosts[to as usize];
        let Some(process) = host.process.as_ref().filter(|_| !self.net.is_cut(from, to)) else { return };
        if sent < process.booted_at {
            self.oracle.misled(NodeId(to + 1));
        }
        // More such lists are waited for in vain; then the followers campaign, and again, before their leader wakes (seed 0x89746e).
        if how != Delivery::Normal && envelope.quiescent.as_ref().is_some_and(|groups| !groups.is_empty()) {
            self.misled_until = self.now + self.elections(3);
        }
        if how != Delivery::Normal {
            self.tally.stray_messages += 1;
            self.tally.fault(if how == Delivery::Late { "late_message" } else { "duplicate_message" });
        }
        if self.steps.is_multiple_of(SAMPLE) || envelope.level > host.supported_level || !is_routine(&envelope) {
            envelope = match through_bytes(&envelope, host.supported_level) {
                Ok(read) => read,
                // An older version that came back is refused by the others, and refuses them.
                Err(BadEnvelope::Version(_)) if host.supported_level < self.level => return,
                Err(error) => panic!("broker {} cannot read what broker {} wrote: {error}", to + 1, from + 1),
            };
        }
        let life = host.incarnation;
        self.damage_pieces(to, &mut envelope);
        self.deliver(to, life, Input::Peer { from: NodeId(from + 1), envelope });
    }

    /// Now and then a bit flips in a piece of a file, as in bad memory: the checksums of TCP do not see that.
    fn damage_pieces(&mut self, to: u32, envelope: &mut Envelope) {
        for copy in &mut envelope.copies {
            let SnapshotBody::Piece { bytes, .. } = &mut copy.body else { continue };
            let may = self.bad_pieces_left > 0 && self.phase == Phase::Chaos && !bytes.is_empty();
            if may && self.piece_rng.per_mille(BAD_PIECES) {
                self.bad_pieces_left -= 1;
                let mut damaged = bytes.to_vec();
                damaged[self.piece_rng.below(bytes.len() as u64) as usize] ^= 1 << self.piece_rng.below(8);
                *bytes = damaged.into();
                self.tally.fault("bad_piece");
                let group = invariants::group_name(copy.group);
                self.tell(
                    Some(to),
                    format!("fault: a bit flips in a piece of {group} on its way to broker {}", to + 1),
                );
            }
        }
    }
}

fn is_routine(envelope: &Envelope) -> bool {
    use MessageKind::{Append, AppendResponse, Heartbeat, HeartbeatResponse};
    let routine = |GroupMessage { raft, .. }: &GroupMessage| {
        let usual = matches!(raft.kind, Append | AppendResponse | Heartbeat | HeartbeatResponse) && !raft.reject;
        usual && raft.entries.len() <= FEW && raft.entries.iter().all(|entry| entry.kind == 0)
    };
    let only_raft = envelope.formation.is_none() && envelope.commands.is_empty() && envelope.copies.is_empty();
    only_raft && envelope.messages.len() <= FEW && envelope.messages.iter().all(routine)
}

/// What a broker that knows feature levels up to `newest` reads of an envelope: all that was written, or nothing.
fn through_bytes(envelope: &Envelope, newest: FeatureLevel) -> Result<Envelope, BadEnvelope> {
    let mut frame = joined(envelope.encode());
    let length = frame.split_to(4);
    assert_eq!(length[..], (frame.len() as u32).to_be_bytes(), "the length before an envelope is right");
    assert!(frame.len() <= limits::ENVELOPE_BYTES_MAX as usize, "an envelope is bounded");
    // Several levels share a format.
    let read = Envelope { level: envelope.level, ..Envelope::decode(frame, newest)? };
    assert!(read == *envelope, "an envelope is read as it was written");
    Ok(read)
}
