//! The mirror workload: MirrorMaker 2's connectors copy topics and group offsets within the cluster.

use serde::{Deserialize, Serialize};
use tidelog_protocol::rng::Rng;

use super::features::Feature;
use super::shape::Shape;
use super::{LivenessCheck, SECOND, Scenario};
use crate::random::streams;

/// The share of runs that have a mirror.
const MIRROR_PER_MILLE: u64 = 120;

/// The mirror's workers and connectors. Durations are in microseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MirrorSpec {
    /// The number of distributed workers. 0 selects one standalone worker.
    pub workers: u32,
    /// Whether the distributed workers deliver exactly once.
    pub exactly_once: bool,
    /// The mean time between two kills, restarts or network stalls of a worker. 0 disables them.
    pub faults: u64,
    /// The workers' `offset.flush.interval.ms`, in milliseconds.
    pub flush_ms: u64,
    /// The connectors' `offset.lag.max`.
    pub offset_lag: u64,
    /// The mean time between two transactions in the mirror's own source topic.
    pub pause: u64,
}

impl Scenario {
    /// Adds a mirror to some runs. The liveness checks must have been drawn before.
    pub(super) fn draw_mirror(&mut self, shape: &Shape) {
        let mut rng = Rng::stream(self.seed, &[streams::MIRROR]);
        if !shape.has(Feature::Mirror, rng.per_mille(MIRROR_PER_MILLE)) {
            return;
        }
        let workers = [0, 0, 1, 2][rng.below(4) as usize];
        self.variations.mirror = Some(MirrorSpec {
            workers,
            exactly_once: workers > 0 && rng.per_mille(800),
            faults: rng.between(2 * SECOND, 5 * SECOND) * if workers > 0 { 2 } else { 1 },
            flush_ms: rng.between(100, 1_500),
            offset_lag: [0, 3, 100][rng.below(3) as usize],
            pause: rng.between(SECOND / 10, SECOND / 3),
        });
        // Compaction and the timeout of a killed task's transaction are writes that follow the last client by seconds.
        self.ending.retain(|check| !matches!(check, LivenessCheck::Silence { .. }));
    }
}
