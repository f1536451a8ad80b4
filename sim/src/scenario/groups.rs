//! Consumer groups: members that come, go, sleep and die while they share the partitions of all topics.

use serde::{Deserialize, Serialize};
use tidelog_core::client::Assignor;
use tidelog_core::rng::Rng;

use super::{SECOND, Scenario};
use crate::random::streams;

/// So many runs in a thousand have a group.
const GROUPS: u64 = 450;

/// A consumer group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GroupSpec {
    /// How many consumers take part in it.
    pub members: u32,
    /// The ways to share partitions that they know: 0 range, 1 round-robin, 2 cooperative-sticky, 3 range and cooperative-sticky.
    pub assignor: u32,
    /// Whether members have names of their own (KIP-345).
    pub named: bool,
    /// How long a member may be silent, in microseconds.
    pub session: u64,
    /// How long others wait for it to join again, in microseconds.
    pub rebalance: u64,
    /// The longest time between two polls, in microseconds.
    pub pause: u64,
    /// Before so many polls in a thousand it commits.
    pub commits: u64,
    /// Instead of so many polls in a thousand it leaves, and comes back later.
    pub leaves: u64,
    /// Before so many polls in a thousand it does something else for longer than others wait.
    pub sleeps: u64,
    /// How many consumers do whatever no library does, in another group.
    #[serde(default)]
    pub strays: u32,
    /// How often its coordinator looks for positions that nobody needs, in microseconds.
    #[serde(default = "look")]
    pub look: u64,
    /// For how long positions of a group without members are kept, in microseconds; 0 is longer than any run.
    #[serde(default)]
    pub kept: u64,
    /// Whether its members are in one process, and die together.
    #[serde(default)]
    pub together: bool,
    /// When the wall clocks of those who hear commits are years ahead for a moment, in microseconds; 0 is never.
    #[serde(default)]
    pub glitch: u64,
}

fn look() -> u64 {
    2 * SECOND
}

impl GroupSpec {
    /// The ways to share partitions.
    pub(crate) fn assignors(&self) -> Vec<Assignor> {
        match self.assignor {
            0 => vec![Assignor::Range],
            1 => vec![Assignor::RoundRobin],
            2 => vec![Assignor::CooperativeSticky],
            _ => vec![Assignor::Range, Assignor::CooperativeSticky],
        }
    }
}

impl Scenario {
    /// Whether its brokers know of groups in the end.
    pub(super) fn has_groups(&self) -> bool {
        self.versions().1.formats().groups
    }

    /// When clocks are years ahead for a moment, if they are.
    pub(crate) fn glitch(&self) -> Option<u64> {
        let glitches = self.changes.iter().map(|changes| changes.glitch);
        glitches.chain(self.groups.iter().map(|group| group.glitch)).find(|at| *at > 0)
    }

    /// Some runs have groups, if their brokers know of them in the end.
    pub(super) fn draw_groups(&mut self) {
        let mut rng = Rng::stream(self.seed, &[streams::GROUPS]);
        if !self.has_groups() || !rng.per_mille(GROUPS) {
            return;
        }
        for _ in 0..[1, 1, 1, 2][rng.below(4) as usize] {
            self.groups.push(GroupSpec {
                members: rng.between(1, 4) as u32,
                assignor: rng.below(4) as u32,
                named: rng.per_mille(300),
                session: rng.between(2, 6) * SECOND,
                rebalance: rng.between(3, 8) * SECOND,
                pause: rng.between(20_000, 200_000),
                commits: [0, 100, 400][rng.below(3) as usize],
                leaves: [0, 5, 20][rng.below(3) as usize],
                sleeps: [0, 0, 3][rng.below(3) as usize],
                strays: [0, 3, 5][rng.below(3) as usize],
                look: [2, 2, 60][rng.below(3) as usize] * SECOND,
                kept: [0, 0, 5][rng.below(3) as usize] * SECOND,
                together: false,
                glitch: 0,
            });
        }
        for group in &mut self.groups {
            group.together = rng.per_mille(250);
            group.glitch = if group.kept == 0 && rng.per_mille(500) { rng.between(1, self.chaos) } else { 0 };
        }
    }
}
