//! Topics that change while they are used: their configs, their partitions, and where their logs start.

use serde::{Deserialize, Serialize};
use tidelog_core::rng::Rng;

use super::{SECOND, Scenario};
use crate::random::streams;

/// So many runs in a thousand have somebody who changes topics.
const CHANGES: u64 = 400;

/// Somebody who changes topics.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ChangeSpec {
    /// The mean time between two changes, in microseconds.
    pub pause: u64,
    /// When the wall clocks of those who hear of records are years ahead for a moment, in microseconds; 0 is never.
    pub glitch: u64,
}

impl Scenario {
    /// Some runs have somebody who changes topics, if their brokers know of that in the end. Records of some topics are kept for seconds, or up
    /// to a size.
    pub(super) fn draw_changes(&mut self) {
        let mut rng = Rng::stream(self.seed, &[streams::CHANGES]);
        if !self.versions().1.formats().retention || !rng.per_mille(CHANGES) {
            return;
        }
        let glitch = if rng.per_mille(500) { rng.between(1, self.chaos) } else { 0 };
        self.changes = Some(ChangeSpec { pause: rng.between(SECOND / 2, 4 * SECOND), glitch });
        // An older version keeps everything, and says so.
        for topic in self.topics.iter_mut().filter(|topic| topic.deletions == 0 && !self.older) {
            if rng.per_mille(350) {
                topic.kept_ms = rng.between(2_000, 20_000);
            }
            if rng.per_mille(250) {
                topic.kept_bytes = rng.between(8, 64) * 1024;
            }
        }
    }
}
