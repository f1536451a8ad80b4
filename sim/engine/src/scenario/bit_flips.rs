//! The runs in which bits flip between brokers, and in the memory of leaders.

use serde::{Deserialize, Serialize};
use tidelog_protocol::rng::Rng;

use super::{SECOND, Scenario};
use crate::random::streams;

/// The mean intervals between two flips, in microseconds. 0 turns each of them off.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct BitFlipSpec {
    /// In an encoded envelope.
    pub(crate) envelopes: u64,
    /// In a batch that a leader has in memory.
    pub(crate) memory: u64,
}

pub(super) fn draw_bit_flips(scenario: &mut Scenario) {
    let mut rng = Rng::stream(scenario.seed, &[streams::BIT_FLIPS]);
    let pace = scenario.paced(9 * SECOND);
    let mut some = || if rng.per_mille(700) { rng.between(pace / 8, pace) } else { 0 };
    let spec = BitFlipSpec { envelopes: some(), memory: some() };
    scenario.variations.bit_flips = (scenario.brokers > 1 && rng.per_mille(200)).then_some(spec);
}
