//! A connect worker: lines of a file go through a topic into another file, while the worker dies and comes back.

use serde::{Deserialize, Serialize};
use tidelog_core::rng::Rng;

use super::{SECOND, Scenario};
use crate::random::streams;

/// So many runs in a thousand have a worker.
const WORKERS: u64 = 400;

/// A worker with a source and a sink.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ConnectSpec {
    /// The mean time between two writes to the file that is read, in microseconds.
    pub pause: u64,
    /// The mean time between two ends of the worker, in microseconds; 0 if it never ends by itself.
    pub lives: u64,
    /// So many of these ends in a thousand take with them what is not durable.
    pub power: u64,
    /// So many writes in a thousand find a full disk.
    pub full: u64,
    /// `offset.flush.interval.ms`
    pub flush_ms: u64,
    /// `tidelog.restart.pause.max.ms`
    pub restart_ms: u64,
    /// The mean time between two orders that somebody gives its worker by REST, in microseconds; 0 if nobody does.
    pub orders: u64,
    /// How records are written: 0 JSON with schemas, 1 JSON without, 2 strings.
    pub format: u32,
    /// Where records go: 0 a file, 1 a server that takes lines, 2 an index.
    #[serde(default)]
    pub outlet: u32,
    /// So many requests in a thousand go wrong there.
    #[serde(default)]
    pub moods: u64,
    /// A record that is refused there holds up the others, until somebody has it left out at last.
    #[serde(default)]
    pub strict: bool,
    /// What is read: 0 a file, 1 a slot, 2 a table, 3 a queue.
    #[serde(default)]
    pub upstream: u32,
    /// So many partitions are read by up to three tasks. Lines come in their order if it is one.
    #[serde(default = "one")]
    pub partitions: u32,
}

fn one() -> u32 {
    1
}

impl Scenario {
    /// Some runs have a worker, if their brokers know groups from the start.
    pub(super) fn draw_connect(&mut self) {
        let mut rng = Rng::stream(self.seed, &[streams::CONNECT]);
        if self.older || !rng.per_mille(WORKERS) {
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
