//! Chooses the broker steps on which the broker's internal checks run.
//!
//! Checking every step is too slow, and checking at a fixed interval would miss the rare steps. So the more often a
//! kind of step has occurred in a run, the less often it is checked. The checks do not affect the run.

use tidelog_broker::broker::Broker;
use tidelog_broker::disk::DiskCommand;
use tidelog_broker::effect::{Effect, Effects, Input, PreparedInput};
use tidelog_broker::event::Event;
use tidelog_broker::peer_protocol::{Envelope, SnapshotBody};
use tidelog_protocol::time::Now;

/// The number of hash bits that identify a kind of step.
const KIND_BITS: u32 = 12;

/// Counts the steps of each kind.
#[derive(Debug)]
pub(crate) struct StepChecks {
    seen: Vec<u64>,
}

impl Default for StepChecks {
    fn default() -> Self {
        Self { seen: vec![0; 1 << KIND_BITS] }
    }
}

impl StepChecks {
    /// Passes all `inputs` to a broker. If the step is checked, panics when the broker left work undone, or acted
    /// without a cause on a single input.
    pub(crate) fn step(&mut self, broker: &mut Broker, now: Now, inputs: &mut Vec<Input>, out: &mut Effects) {
        let cause = match inputs.len() {
            0 => return,
            1 => self.step_single(broker, now, inputs.remove(0), out),
            _ => step_batch(broker, now, inputs, out),
        };
        // This check is more expensive, so it runs only when the count of a kind has doubled.
        let nth = self.count(cause | (output_kind(out) << 24));
        if nth.is_power_of_two() {
            broker.check_settled();
        }
    }

    /// Returns the kind of the input.
    fn step_single(&mut self, broker: &mut Broker, now: Now, input: Input, out: &mut Effects) -> u64 {
        let cause = input_kind(&input);
        let nth = self.count(cause | (u64::from(broker.check_circumstances(now)) << 16));
        // Checks about `3 * sqrt(n)` of the first `n` steps of a kind.
        let before = if 9 * nth - (9 * nth).isqrt().pow(2) < 9 { broker.check_before(now, &input) } else { None };
        // The server verifies disk reads for the broker, and other hosts do not.
        if nth.is_multiple_of(2) {
            broker.step_batch(now, &mut std::iter::once(PreparedInput::new(input)), out);
        } else {
            broker.step(now, input, out);
        }
        if let Some(before) = &before {
            broker.check_after(before, out);
        }
        cause
    }

    fn count(&mut self, kind: u64) -> u64 {
        let seen = &mut self.seen[(kind.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (64 - KIND_BITS)) as usize];
        *seen += 1;
        *seen
    }
}

/// Returns the kinds of the first and the last input.
fn step_batch(broker: &mut Broker, now: Now, inputs: &mut Vec<Input>, out: &mut Effects) -> u64 {
    let kinds = input_kind(&inputs[0]) | ((1 + input_kind(&inputs[inputs.len() - 1])) << 8);
    let mut inputs = inputs.drain(..).map(PreparedInput::new);
    while inputs.len() > 0 {
        broker.step_batch(now, &mut inputs, out);
    }
    kinds
}

fn input_kind(input: &Input) -> u64 {
    match input {
        Input::Request { request, .. } if !request.batches.is_empty() => 7,
        Input::Opened { .. } | Input::Request { .. } | Input::Flushed { .. } | Input::Closed { .. } => 0,
        Input::Wake | Input::DiskSpace(_) | Input::Identified { .. } | Input::StoreProgress { .. } => 1,
        Input::Lost { .. } | Input::Discovered { .. } | Input::Called { .. } | Input::OlderPeer { .. } => 2,
        Input::DiskDone { result, .. } => 3 + u64::from(result.is_err()),
        Input::Computed { .. } => 5,
        Input::StoreDone { result, .. } => 64 + u64::from(result.is_err()),
        Input::Stop => 6,
        Input::Peer { envelope, .. } => 8 + envelope_kind(envelope),
    }
}

fn envelope_kind(envelope: &Envelope) -> u64 {
    match envelope.copies.first().map(|message| &message.body) {
        None if !envelope.leading.is_empty() => 0,
        None => 1 + u64::from(envelope.quiescent.is_some()),
        Some(SnapshotBody::Offer(_)) => 3,
        Some(SnapshotBody::Pull { .. }) => 4,
        Some(SnapshotBody::Piece { .. }) => 5,
        Some(SnapshotBody::Busy) => 6,
        Some(SnapshotBody::Failed) => 7,
        Some(SnapshotBody::Want) => 8,
        Some(SnapshotBody::Had) => 9,
        Some(SnapshotBody::HowCompacted | SnapshotBody::Compacted(_)) => 10,
        Some(SnapshotBody::Repair(_)) => 11,
    }
}

/// Returns a bit set of the uncommon events and effects of a step.
fn output_kind(out: &Effects) -> u64 {
    let events = out.events.iter().map(|event| match event {
        Event::Elected { .. } | Event::Serving { .. } => 1,
        Event::Deposed { .. } => 2,
        Event::Configured { .. } => 3,
        Event::Checkpointed { .. } => 4,
        Event::Installing { .. } | Event::Note(_) | Event::Progress(_) => 5,
        Event::Sometimes(point) => 10 + point.len() % 30,
        _ => 0,
    });
    let effects = out.effects.iter().map(|effect| match effect {
        Effect::Disk { command: DiskCommand::Read { .. } | DiskCommand::ReadRanges { .. }, .. } => 6,
        Effect::Disk { command: DiskCommand::Allocate { .. }, .. } => 7,
        Effect::Disk { command: DiskCommand::Remove { .. } | DiskCommand::Truncate { .. }, .. } => 8,
        Effect::Disk { command: DiskCommand::Sync { .. }, .. } => 9,
        _ => 0,
    });
    events.chain(effects).fold(1, |bits, bit| bits | (1 << bit))
}
