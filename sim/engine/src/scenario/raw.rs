//! Raw producers and early expiry of producer state.
//!
//! They cover batch sequences that tidelog's own client never sends, and expiry that a real broker reaches only after
//! days.

use serde::{Deserialize, Serialize};
use tidelog_protocol::limits::{PRODUCER_EXPIRES_AFTER_MS, PRODUCERS_MAX};
use tidelog_protocol::rng::Rng;

use super::features::Feature;
use super::shape::Shape;
use super::{SECOND, Scenario};
use crate::random::streams;

/// The share of runs in which partitions expire producer state early.
const PRODUCER_EXPIRY_PER_MILLE: u64 = 150;

/// A raw producer: a client that builds the batches of idempotent producers itself, with duplicates, gaps and epoch
/// changes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RawSpec {
    /// The mean time between two rounds of requests, in microseconds.
    pub pause: u64,
    /// The number of concurrent sequences. Each writes to one partition with its own producer id.
    pub writers: u32,
    /// The share of Produce requests, per thousand, that use `acks=1`.
    pub leader_acks: u64,
}

/// The default number of producers that a partition tracks.
pub(super) fn producers_max() -> u32 {
    PRODUCERS_MAX
}

/// The default time after which a partition expires an idle producer, in microseconds.
pub(super) fn default_producer_expiry() -> u64 {
    PRODUCER_EXPIRES_AFTER_MS * 1_000
}

impl Scenario {
    /// Whether partitions can expire producer state during the run. If so, a retried batch may be appended twice.
    pub fn expires_producers(&self) -> bool {
        self.sizes.producers < producers_max() || self.sizes.producer_silence < default_producer_expiry()
    }

    pub(super) fn draw_raw(&mut self, shape: &Shape) {
        let mut rng = Rng::stream(self.seed, &[streams::PRODUCER_EXPIRY]);
        if rng.per_mille(PRODUCER_EXPIRY_PER_MILLE) {
            let kind = rng.below(10);
            if kind < 6 {
                self.sizes.producers = rng.between(3, 6) as u32;
            }
            if kind > 3 {
                self.sizes.producer_silence = rng.between(10, 24) * SECOND;
            }
        }
        let mut rng = Rng::stream(self.seed, &[streams::RAW]);
        if shape.has(Feature::RawProducers, rng.per_mille(if self.expires_producers() { 700 } else { 280 })) {
            self.raw.push(RawSpec {
                pause: rng.between(SECOND / 5, SECOND / 2),
                writers: rng.between(3, 6) as u32,
                leader_acks: [0, 300, 1_000][rng.below(3) as usize],
            });
        }
    }
}
