//! The Connect workload: a worker copies lines from a source through a topic to a sink, while it crashes and restarts.

use serde::{Deserialize, Serialize};
use tidelog_protocol::rng::Rng;

use super::features::Feature;
use super::shape::Shape;
use super::{SECOND, Scenario};
use crate::random::streams;

/// The share of runs that have a Connect worker.
const CONNECT_PER_MILLE: u64 = 400;

/// A Connect worker with a source connector and a sink connector.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ConnectSpec {
    /// The mean time between two writes to the source system, in microseconds.
    pub pause: u64,
    /// The mean uptime of the worker between crashes, in microseconds. If 0, only
    /// [`Fault::ClientKill`](crate::Fault::ClientKill) stops it.
    pub lives: u64,
    /// The share of crashes, per thousand, that are power losses and can lose unsynced data.
    pub power: u64,
    /// The share of the worker's file writes, per thousand, that fail because the disk is full.
    pub full: u64,
    /// The worker's `offset.flush.interval.ms`.
    pub flush_ms: u64,
    /// The worker's `tidelog.restart.pause.max.ms`.
    pub restart_ms: u64,
    /// The mean time between two REST requests to the worker (pause, resume, restart and others), in microseconds. 0
    /// disables them.
    pub orders: u64,
    /// The value converter: 0 is JSON with schemas, 1 is JSON without schemas, 2 is strings.
    pub format: u32,
    /// The sink connector: 0 is file, 1 is HTTP, 2 is Elasticsearch.
    #[serde(default)]
    pub outlet: u32,
    /// The share of requests to the sink's server, per thousand, that fail.
    #[serde(default)]
    pub moods: u64,
    /// Whether the sink starts without error tolerance. A rejected record then blocks the sink until the workload
    /// enables the dead letter queue, after the faults have ended.
    #[serde(default)]
    pub strict: bool,
    /// The source system: 0 is a file, 1 is a replication slot, 2 is a polled table, 3 is a queue.
    #[serde(default)]
    pub upstream: u32,
    /// The number of partitions of the topic, which up to three sink tasks read. The order of lines is checked only if
    /// it is 1.
    #[serde(default = "one")]
    pub partitions: u32,
}

fn one() -> u32 {
    1
}

impl Scenario {
    /// Adds a Connect worker to some runs. It needs consumer groups from the start, so upgrade runs have none.
    pub(super) fn draw_connect(&mut self, shape: &Shape) {
        let mut rng = Rng::stream(self.seed, &[streams::CONNECT]);
        if !shape.has(Feature::Connect, rng.per_mille(CONNECT_PER_MILLE)) {
            return;
        }
        self.connect = Some(ConnectSpec {
            pause: rng.between(SECOND / 50, SECOND / 2),
            lives: [0, 2 * SECOND, 8 * SECOND][rng.below(3) as usize],
            power: [0, 500][rng.below(2) as usize],
            full: [0, 0, 20][rng.below(3) as usize],
            flush_ms: rng.between(100, 3_000),
            restart_ms: rng.between(50, 2_000),
            orders: [0, SECOND, 6 * SECOND][rng.below(3) as usize],
            format: rng.below(3) as u32,
            outlet: [0, 0, 1, 2][rng.below(4) as usize],
            moods: [0, 50, 300][rng.below(3) as usize],
            strict: rng.per_mille(300),
            upstream: [0, 0, 1, 2, 3][rng.below(5) as usize],
            partitions: [1, 1, 3][rng.below(3) as usize],
        });
    }
}
