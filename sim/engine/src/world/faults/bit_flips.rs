//! Flips bits in encoded envelopes, and in the batches that leaders have in memory.

use tidelog_broker::broker::LeaderMemory;
use tidelog_broker::effect::{Effect, Effects};
use tidelog_broker::event::Event;
use tidelog_broker::peer_protocol::{Envelope, GroupMessage};
use tidelog_properties::Details;
use tidelog_protocol::id::{Index, RaftGroupId};
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::rng::Rng;

use crate::disturbances::Disturbance;
use crate::machine::host::Host;
use crate::oracle::Oracles;
use crate::random::streams;
use crate::report::invariants::group_name;
use crate::scenario::Scenario;
use crate::world::Phase;
use crate::world::network::joined;
use crate::world::runtime::Runtime;

/// The bytes of a batch before its magic byte. No checksum covers its base offset and leader epoch on their first way
/// to the followers.
const BEFORE_MAGIC: usize = 16;

#[derive(Debug)]
pub(crate) struct BitFlips {
    rng: Rng,
    next_in_envelope: u64,
    next_in_memory: u64,
}

impl BitFlips {
    pub(crate) fn new(scenario: &Scenario) -> Self {
        let spec = scenario.variations.bit_flips.unwrap_or_default();
        let mut rng = Rng::stream(scenario.seed, &[streams::BIT_FLIPS, 1]);
        Self { next_in_envelope: pause(&mut rng, spec.envelopes), next_in_memory: pause(&mut rng, spec.memory), rng }
    }

    /// Returns whether to flip a bit of this envelope. The formats below feature level 17 have no checksum.
    pub(crate) fn hits(&mut self, rt: &Runtime, envelope: &Envelope) -> bool {
        if rt.now < self.next_in_envelope || rt.phase != Phase::Faults || !envelope.format.has_checksum() {
            return false;
        }
        // Most envelopes are heartbeats.
        let has_entries = envelope.messages.iter().any(|message| !message.raft.entries.is_empty());
        let has_data = has_entries || !envelope.commands.is_empty() || !envelope.copies.is_empty();
        self.rng.per_mille(if has_data { 300 } else { 30 })
    }

    /// Flips a bit of the encoded envelope, and returns what its receiver reads. `None` closes the connection.
    pub(crate) fn in_envelope(&mut self, rt: &mut Runtime, oracles: &mut Oracles, sent: &Envelope) -> Option<Envelope> {
        let interval = rt.scenario.variations.bit_flips.unwrap_or_default().envelopes;
        self.next_in_envelope = rt.now.saturating_add(pause(&mut self.rng, interval));
        let mut frame = joined(sent.encode()).to_vec();
        flip(&mut self.rng, &mut frame);
        rt.tally.fault("bad_envelope");
        rt.disturbances.add(Disturbance::Network, rt.now + rt.election_timeouts(1));
        let text = format!("fault: a bit flips in an envelope from broker {} to broker {}", sent.from, sent.to);
        rt.add_to_timeline(Some(sent.to.0 - 1), text);
        Envelope::check_start(frame.first_chunk()?, FeatureLevel::NEWEST).ok()?;
        let read = Envelope::decode(frame.split_off(4).into(), FeatureLevel::NEWEST).ok()?;
        // The flip may undo one in the sender's memory. The batch is then intact, because its CRC detects any two bits.
        let unflipped = || Envelope::decode(joined(sent.encode()).slice(4..), FeatureLevel::NEWEST);
        let is_undone = || !read.had_damaged_batch && unflipped().is_ok_and(|it| it.had_damaged_batch);
        if !is_part_of(&read, sent) && !is_undone() {
            let message = format!("Broker {} accepts an envelope in which a bit has flipped.", sent.to);
            let details = Details::new("it rejects what has changed", "it reads other contents than were sent");
            oracles.findings.invariant("damage-accepted", sent.to, message, details);
        }
        Some(read)
    }

    /// May flip a bit in a batch that a leader has appended in this step, or in an applied one that it keeps for a
    /// follower. The envelopes of the step share the batch's memory.
    pub(crate) fn in_memory(&mut self, rt: &mut Runtime, host: &mut Host, effects: &mut Effects) {
        if rt.now < self.next_in_memory || rt.phase != Phase::Faults {
            return;
        }
        let appended = effects.events.iter().find_map(|event| match event {
            Event::Appended { group, index, .. } => Some((*group, *index)),
            _ => None,
        });
        let Some(((group, newest), process)) = appended.zip(host.process.as_mut()) else { return };
        let Some(mut memory) = LeaderMemory::of(&mut process.broker, group) else { return };
        // A follower that is up to date needs only the last few.
        let applied = memory.applied();
        let is_applied = applied.clone().count() > 4 && self.rng.per_mille(700);
        let index = if is_applied { Index(self.rng.between(applied.start, applied.end - 1)) } else { newest };
        // Otherwise the followers' copies may exist already, and only a consumer would verify the leader's.
        if !is_applied && sent_copies(effects, group, index).next().is_none() {
            return;
        }
        let skipped = if is_applied { 0 } else { BEFORE_MAGIC };
        let Some(data) = memory.damage(index, &mut |batch| flip(&mut self.rng, &mut batch[skipped..])) else { return };
        if !is_applied {
            sent_copies(effects, group, index).for_each(|copy| *copy = data.clone());
        }
        let interval = rt.scenario.variations.bit_flips.unwrap_or_default().memory;
        self.next_in_memory = rt.now.saturating_add(pause(&mut self.rng, interval));
        rt.tally.fault("bad_memory");
        // The followers drop the batch, as a lossy link would.
        rt.disturbances.add(Disturbance::Network, rt.now + rt.election_timeouts(2));
        let name = group_name(group);
        let text = format!("fault: a bit flips in entry {index} of {name} in the memory of broker {}", host.index + 1);
        rt.add_to_timeline(Some(host.index), text);
    }
}

fn pause(rng: &mut Rng, mean: u64) -> u64 {
    if mean == 0 { u64::MAX } else { rng.below(mean.saturating_mul(2)) }
}

pub(super) fn flip(rng: &mut Rng, bytes: &mut [u8]) {
    bytes[rng.below(bytes.len() as u64) as usize] ^= 1 << rng.below(8);
}

/// Returns the data of an entry in each message of a step that has it.
fn sent_copies(effects: &mut Effects, group: RaftGroupId, index: Index) -> impl Iterator<Item = &mut bytes::Bytes> {
    let envelopes = effects.effects.iter_mut().filter_map(|effect| match effect {
        Effect::Send { envelope, .. } => Some(envelope),
        _ => None,
    });
    let messages = envelopes.flat_map(|envelope| &mut envelope.messages).filter(move |message| message.group == group);
    messages.filter_map(move |GroupMessage { raft, .. }| {
        let position = index.0.checked_sub(raft.index.0 + 1)?;
        Some(&mut raft.entries.get_mut(position as usize)?.data)
    })
}

/// Returns whether `read` equals `sent`, except that appends may lack their last entries.
pub(crate) fn is_part_of(read: &Envelope, sent: &Envelope) -> bool {
    // Several feature levels share one format, so decoding does not recover the level.
    let mut expected = Envelope { had_damaged_batch: read.had_damaged_batch, ..sent.clone() };
    for (expected, read) in expected.messages.iter_mut().zip(&read.messages) {
        expected.raft.entries.truncate(read.raft.entries.len());
    }
    expected == *read
}
