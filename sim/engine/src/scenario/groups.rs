//! Consumer group workloads: members join, leave, stall and crash while they consume all topics.

use serde::{Deserialize, Serialize};
use tidelog_client::Assignor;
use tidelog_protocol::rng::Rng;

use super::features::Feature;
use super::shape::Shape;
use super::{SECOND, Scenario};
use crate::random::streams;

/// The share of runs that have consumer groups.
const GROUPS_PER_MILLE: u64 = 450;

/// A consumer group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GroupSpec {
    /// The number of members.
    pub members: u32,
    /// The members' assignors: 0 is range, 1 is round-robin, 2 is cooperative-sticky, 3 is range and
    /// cooperative-sticky.
    pub assignor: u32,
    /// Whether the members are static, with a `group.instance.id` (KIP-345).
    pub named: bool,
    /// The session timeout, in microseconds.
    pub session: u64,
    /// The rebalance timeout, in microseconds.
    pub rebalance: u64,
    /// The maximum time between two polls, in microseconds.
    pub pause: u64,
    /// The share of a member's turns, per thousand, in which it commits offsets explicitly.
    pub commits: u64,
    /// The share of a member's turns, per thousand, in which it leaves the group. It rejoins later.
    pub leaves: u64,
    /// The share of polls, per thousand, after which a member stalls for longer than the rebalance and session
    /// timeouts.
    pub sleeps: u64,
    /// The number of misbehaving members, which form a separate group. Any value above 0 also enables the static member
    /// fencing workload.
    #[serde(default)]
    pub strays: u32,
    /// The interval at which coordinators check for expired offsets, in microseconds. Only the value of the first group
    /// is used.
    #[serde(default = "default_expiry_interval")]
    pub look: u64,
    /// The retention time of an empty group's offsets, in microseconds. 0 selects the default, which is longer than any
    /// run. Only the value of the first group is used.
    #[serde(default)]
    pub kept: u64,
    /// Whether all members run in one process and so crash together.
    #[serde(default)]
    pub together: bool,
    /// The start, in microseconds, of a short period in which a broker's wall clock is years ahead whenever it handles
    /// a member's OffsetCommit request. 0 disables this fault.
    #[serde(default)]
    pub glitch: u64,
}

fn default_expiry_interval() -> u64 {
    2 * SECOND
}

impl GroupSpec {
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
    /// Returns the start of the period in which wall clocks are years ahead, if the run has one.
    pub(crate) fn glitch(&self) -> Option<u64> {
        let glitches = self.changes.iter().map(|changes| changes.glitch);
        glitches.chain(self.groups.iter().map(|group| group.glitch)).find(|at| *at > 0)
    }

    /// Adds consumer groups to some runs.
    pub(super) fn draw_groups(&mut self, shape: &Shape) {
        let mut rng = Rng::stream(self.seed, &[streams::GROUPS]);
        let is_drawn = shape.has(Feature::Groups, rng.per_mille(GROUPS_PER_MILLE));
        if !is_drawn && !shape.features.contains(Feature::ConsumerProtocol) {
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
