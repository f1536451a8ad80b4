//! Changes to topics that are in use: their configs, partition counts and log start offsets.

use serde::{Deserialize, Serialize};
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::rng::Rng;

use super::features::Feature;
use super::shape::Shape;
use super::{SECOND, Scenario};
use crate::random::streams;

/// The share of runs that have the topic admin workload.
const CHANGES_PER_MILLE: u64 = 400;

/// The topic admin workload, which alters configs, adds partitions and deletes records.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ChangeSpec {
    /// The mean time between two changes, in microseconds.
    pub pause: u64,
    /// The start, in microseconds, of a short period in which a broker's wall clock is years ahead whenever it handles
    /// a Produce request. 0 disables this fault.
    pub glitch: u64,
}

impl Scenario {
    /// Adds the topic admin workload to some runs. Gives some topics a retention time of seconds or a small retention
    /// size.
    pub(super) fn draw_changes(&mut self, shape: &Shape) {
        let mut rng = Rng::stream(self.seed, &[streams::CHANGES]);
        if !shape.has(Feature::TopicChanges, rng.per_mille(CHANGES_PER_MILLE)) {
            return;
        }
        let glitch = if rng.per_mille(500) { rng.between(1, self.chaos) } else { 0 };
        self.changes = Some(ChangeSpec { pause: rng.between(SECOND / 2, 4 * SECOND), glitch });
        if !self.starts_with(FeatureLevel::RETENTION) {
            return;
        }
        for topic in self.topics.iter_mut().filter(|topic| topic.deletions == 0) {
            if rng.per_mille(350) {
                topic.kept_ms = rng.between(2_000, 20_000);
            }
            if rng.per_mille(250) {
                topic.kept_bytes = rng.between(8, 64) * 1024;
            }
        }
    }
}
