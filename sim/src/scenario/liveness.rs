//! What happens after the heal, once every client is done: a few acts, one after the other, each with an oracle of time.
//!
//! While faults strike there is no limit to how long anything may take; afterwards everything that is promised in seconds can be
//! measured.

use serde::{Deserialize, Serialize};
use tidelog_core::rng::Rng;

use super::{SECOND, Scenario};
use crate::random::streams;

/// The broker that a fault strikes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Target {
    /// This broker (`node.id`, from 1).
    Node(u32),
    /// The leader of the n-th group (modulo their number) at that moment; the broker `n % brokers + 1` if it has none.
    Leader(u32),
}

/// One act. Durations are microseconds.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case", deny_unknown_fields)]
#[allow(missing_docs, reason = "the fields are said by the variant's sentence")]
pub enum LivenessCheck {
    /// A consumer waits for records in a long poll of `wait`; then a producer writes one to every partition. If `moves`, that leader is
    /// asked to stop in between, and started again soon.
    Listen { wait: u64, moves: Option<Target> },
    /// `target` is asked to stop, and started again `down` after it did.
    Stop { target: Target, down: u64 },
    /// `target` is killed, and started again after `down`; a fresh producer writes meanwhile. If `power`, its machine has lost power: no
    /// closed connection tells the others.
    Kill {
        target: Target,
        down: u64,
        #[serde(default)]
        power: bool,
    },
    /// A topic is made, written to, and deleted.
    Manage,
    /// For so long there are no clients.
    Silence { lasts: u64 },
    /// A client makes every mistake for which there is an error, once.
    Mistakes,
    /// A consumer comes to a group where others hold it up as far as they may.
    Join,
    /// A client writes to the compacted topic until what stood there before is compacted.
    Compact,
    /// A client sends so many drawn requests, and holds each answer against that of a model. Fewer are the first of the same.
    Exam { requests: u32 },
}

/// How many requests an exam has.
const EXAM_REQUESTS: u32 = 600;

/// The acts of a run. In most of them an exam comes last.
pub(super) fn draw(scenario: &Scenario) -> Vec<LivenessCheck> {
    let seed = scenario.seed;
    let mut acts = draw_timed(seed, scenario.brokers);
    // Where records are kept for seconds only, brokers are busy for as long; and compaction is after many commits of a sink, whose session
    // ends long after it.
    let busy = scenario.topics.iter().any(|topic| topic.kept_ms > 0) || scenario.connect.is_some();
    acts.retain(|act| !busy || !matches!(act, LivenessCheck::Silence { .. }));
    if Rng::stream(seed, &[streams::LIVENESS_CHECKS, 2]).per_mille(500) {
        acts.push(LivenessCheck::Mistakes);
    }
    if scenario.has_groups() && Rng::stream(seed, &[streams::LIVENESS_CHECKS, 3]).per_mille(250) {
        acts.push(LivenessCheck::Join);
    }
    if scenario.table.is_some() && Rng::stream(seed, &[streams::LIVENESS_CHECKS, 4]).per_mille(300) {
        acts.insert(0, LivenessCheck::Compact);
    }
    if Rng::stream(seed, &[streams::MODEL_CHECK]).per_mille(700) {
        acts.push(LivenessCheck::Exam { requests: EXAM_REQUESTS });
    }
    acts
}

/// Those that are about time: none in more than half of the runs.
fn draw_timed(seed: u64, brokers: u32) -> Vec<LivenessCheck> {
    let mut rng = Rng::stream(seed, &[streams::LIVENESS_CHECKS]);
    // A broker that runs alone always has acts: there is no other broker to notice its mistakes.
    if brokers > 1 && !rng.per_mille(450) {
        return Vec::new();
    }
    let leader = |rng: &mut Rng| Target::Leader(rng.below(8) as u32);
    let mut acts = Vec::new();
    if rng.per_mille(400) {
        let moves = rng.per_mille(400).then(|| leader(&mut rng));
        // A partition that comes to another leader waits for the fetch that is under way there, as with Kafka's own clients.
        let wait = if moves.is_some() { SECOND / 2 } else { 20 * SECOND };
        acts.push(LivenessCheck::Listen { wait, moves });
    }
    if rng.per_mille(400) {
        acts.push(LivenessCheck::Stop { target: leader(&mut rng), down: rng.between(SECOND / 10, SECOND) });
    }
    if rng.per_mille(350) {
        let power = Rng::stream(seed, &[streams::LIVENESS_CHECKS, 1]).per_mille(500);
        acts.push(LivenessCheck::Kill { target: leader(&mut rng), down: rng.between(SECOND, 3 * SECOND), power });
    }
    if rng.per_mille(350) {
        acts.push(LivenessCheck::Manage);
    }
    if rng.per_mille(400) || acts.is_empty() {
        acts.push(LivenessCheck::Silence { lasts: 20 * SECOND });
    }
    let first = rng.below(acts.len() as u64) as usize;
    acts.rotate_left(first);
    acts
}
