//! The runs in which the links between brokers have a bandwidth, and their name lookups fail.

use serde::{Deserialize, Serialize};
use tidelog_protocol::rng::Rng;

use super::{LastingFaultKind, Scenario};
use crate::random::streams;

/// The limits of the links while the faults last. 0 turns each of them off.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct LinkSpec {
    /// The bytes per second that each broker can send, and receive.
    pub(crate) bandwidth: u64,
    /// The share of name lookups, per thousand, that are slow, fail or return a wrong address.
    pub(crate) bad_lookups: u64,
    /// The share of starts, per thousand, at which a broker's name gets another IP address.
    pub(crate) new_ips: u64,
}

impl Scenario {
    /// Limits the links of some runs, and makes some of the faults that stay network faults.
    pub(super) fn draw_links(&mut self) {
        use LastingFaultKind::{BrokenLink, Deaf, FullLink, Mute, SlowNames};
        let mut rng = Rng::stream(self.seed, &[streams::TRANSPORT]);
        let kind = [Deaf, Mute, BrokenLink, BrokenLink, FullLink, SlowNames][rng.below(6) as usize];
        if rng.per_mille(450) {
            self.variations.lasting_fault.iter_mut().for_each(|fault| fault.kind = kind);
        }
        let mut some = |per_mille, low, high| if rng.per_mille(per_mille) { rng.between(low, high) } else { 0 };
        let spec = LinkSpec {
            bandwidth: some(600, 200_000, 2_000_000),
            bad_lookups: some(600, 50, 500),
            new_ips: some(500, 200, 1_000),
        };
        self.variations.links = (self.brokers > 1 && rng.per_mille(300)).then_some(spec);
    }
}
