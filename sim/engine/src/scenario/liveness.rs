//! Liveness checks, which run one at a time after all faults have ended and all clients have finished.
//!
//! While faults are active, any operation may take arbitrarily long. Afterwards the guarantees about time can be
//! measured, and each check has a deadline.

use serde::{Deserialize, Serialize};
use tidelog_protocol::rng::Rng;

use super::{SECOND, Scenario};
use crate::random::streams;

/// Selects the broker that a fault affects.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Target {
    /// The broker with this `node.id`, from 1.
    Node(u32),
    /// The current leader of the n-th Raft group, modulo the number of Raft groups. If that group has no leader, the
    /// broker `n % brokers + 1`.
    Leader(u32),
}

/// A check that runs after the faults have ended. Durations are in microseconds.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case", deny_unknown_fields)]
#[allow(missing_docs, reason = "each variant's doc comment describes its fields")]
pub enum LivenessCheck {
    /// A consumer waits in long polls of up to `wait`, and a producer then writes a record to every partition. The
    /// consumer must receive each promptly. If `moves` is set, that broker is gracefully restarted before the writes.
    Listen { wait: u64, moves: Option<Target> },
    /// `target` shuts down gracefully and restarts `down` after it has stopped.
    Stop { target: Target, down: u64 },
    /// `target` is killed and restarts after `down`, while a new producer writes to every partition. If `power` is set,
    /// the machine loses power instead, so the other brokers see no closed connection.
    Kill {
        target: Target,
        down: u64,
        #[serde(default)]
        power: bool,
    },
    /// A client creates a topic, writes to it and deletes it.
    Manage,
    /// The cluster has no client traffic for `lasts`, and must become quiescent.
    Silence { lasts: u64 },
    /// A client sends a fixed list of invalid requests, each of which must return the right error code.
    Mistakes,
    /// A consumer joins a group whose other members delay the rebalance as long as the protocol allows.
    Join,
    /// A client writes to the compacted topic until all earlier records have been compacted.
    Compact,
    /// The model check: a client sends `requests` random requests and compares each response with a reference model. A
    /// smaller count sends a prefix of the same requests.
    Exam { requests: u32 },
}

impl LivenessCheck {
    /// Whether the check measures the latency of the cluster itself.
    pub(super) fn is_timed(&self) -> bool {
        matches!(self, Self::Listen { .. } | Self::Stop { .. } | Self::Kill { .. } | Self::Silence { .. })
    }
}

const MODEL_CHECK_REQUESTS: u32 = 600;

/// Draws the liveness checks of a run. Most runs end with the model check.
pub(super) fn draw(scenario: &Scenario) -> Vec<LivenessCheck> {
    let seed = scenario.seed;
    let mut checks = draw_timed(seed, scenario.brokers);
    // The cluster does not become quiescent in time if a retention of seconds is still deleting records, or if a
    // Connect sink's many commits are still being compacted and its session has yet to expire.
    let busy = scenario.topics.iter().any(|topic| topic.kept_ms > 0) || scenario.connect.is_some();
    checks.retain(|check| !busy || !matches!(check, LivenessCheck::Silence { .. }));
    if Rng::stream(seed, &[streams::LIVENESS_CHECKS, 2]).per_mille(500) {
        checks.push(LivenessCheck::Mistakes);
    }
    if Rng::stream(seed, &[streams::LIVENESS_CHECKS, 3]).per_mille(250) {
        checks.push(LivenessCheck::Join);
    }
    if scenario.table.is_some() && Rng::stream(seed, &[streams::LIVENESS_CHECKS, 4]).per_mille(300) {
        checks.insert(0, LivenessCheck::Compact);
    }
    if Rng::stream(seed, &[streams::MODEL_CHECK]).per_mille(700) {
        checks.push(LivenessCheck::Exam { requests: MODEL_CHECK_REQUESTS });
    }
    checks
}

/// Draws the checks that measure latency. More than half of all runs have none.
fn draw_timed(seed: u64, brokers: u32) -> Vec<LivenessCheck> {
    let mut rng = Rng::stream(seed, &[streams::LIVENESS_CHECKS]);
    // A single-broker run always has checks, because no other broker could expose its errors.
    if brokers > 1 && !rng.per_mille(450) {
        return Vec::new();
    }
    let leader = |rng: &mut Rng| Target::Leader(rng.below(8) as u32);
    let mut checks = Vec::new();
    if rng.per_mille(400) {
        let moves = rng.per_mille(400).then(|| leader(&mut rng));
        // A partition that moves to another leader must wait for the fetch already in flight to that leader, as in
        // Kafka's own clients.
        let wait = if moves.is_some() { SECOND / 2 } else { 20 * SECOND };
        checks.push(LivenessCheck::Listen { wait, moves });
    }
    if rng.per_mille(400) {
        checks.push(LivenessCheck::Stop { target: leader(&mut rng), down: rng.between(SECOND / 10, SECOND) });
    }
    if rng.per_mille(350) {
        let power = Rng::stream(seed, &[streams::LIVENESS_CHECKS, 1]).per_mille(500);
        // Some brokers stay down until every other broker must report that.
        let extra = if Rng::stream(seed, &[streams::LIVENESS_CHECKS, 5]).per_mille(600) { 5 * SECOND } else { 0 };
        let (target, down) = (leader(&mut rng), rng.between(SECOND, 3 * SECOND) + extra);
        checks.push(LivenessCheck::Kill { target, down, power });
    }
    if rng.per_mille(350) {
        checks.push(LivenessCheck::Manage);
    }
    if rng.per_mille(400) || checks.is_empty() {
        checks.push(LivenessCheck::Silence { lasts: 20 * SECOND });
    }
    let first = rng.below(checks.len() as u64) as usize;
    checks.rotate_left(first);
    checks
}
