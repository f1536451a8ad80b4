//! Raft voter configurations and their quorums.

use std::collections::BTreeSet;
use std::fmt;

use tidelog_protocol::id::{Index, NodeId, ReplicaId};

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Config {
    /// The voters, and the outgoing voters of a joint configuration. A quorum needs a majority of each non-empty half.
    halves: [BTreeSet<ReplicaId>; 2],
    /// The highest index that the previous configuration may have committed: its quorum had stored that index when a
    /// leader adopted this configuration.
    pub(super) old_reach: Option<Index>,
}

impl Config {
    pub(super) fn new(voters: &[(NodeId, ReplicaId)], outgoing: &[ReplicaId]) -> Self {
        let voters = voters.iter().map(|&(_, replica)| replica).collect();
        Self { halves: [voters, outgoing.iter().copied().collect()], old_reach: None }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.halves[0].is_empty()
    }

    pub(super) fn same_voters(&self, other: &Self) -> bool {
        self.halves == other.halves
    }

    fn halves(&self) -> impl Iterator<Item = &BTreeSet<ReplicaId>> {
        self.halves.iter().filter(|half| !half.is_empty())
    }

    /// Whether a majority of each half satisfies `agrees`.
    pub(super) fn quorum(&self, agrees: impl Fn(ReplicaId) -> bool) -> bool {
        self.halves().all(|half| half.iter().filter(|&&replica| agrees(replica)).count() * 2 > half.len())
    }

    /// The highest index that a majority of each half reaches.
    pub(super) fn reach(&self, last: impl Fn(ReplicaId) -> Index) -> Index {
        let of_half = |half: &BTreeSet<ReplicaId>| {
            let mut ends: Vec<_> = half.iter().map(|&replica| last(replica)).collect();
            ends.sort_unstable();
            ends[(ends.len() - 1) / 2]
        };
        self.halves().map(of_half).min().unwrap_or_default()
    }

    /// Whether every quorum of `self` shares a replica with every quorum of `other`.
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        self.halves().any(|mine| other.halves().any(|theirs| majorities_meet(mine, theirs)))
    }
}

impl fmt::Display for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let half = |half: &BTreeSet<ReplicaId>| half.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        write!(f, "{}", half(&self.halves[0]))?;
        if self.halves[1].is_empty() { Ok(()) } else { write!(f, " and {}", half(&self.halves[1])) }
    }
}

/// Whether every majority of `a` intersects every majority of `b`. To stay disjoint, each would use its exclusive
/// members first and take the rest from the common ones.
fn majorities_meet(a: &BTreeSet<ReplicaId>, b: &BTreeSet<ReplicaId>) -> bool {
    let common = a.intersection(b).count();
    let from_common = |set: &BTreeSet<ReplicaId>| (set.len() / 2 + 1).saturating_sub(set.len() - common);
    from_common(a) + from_common(b) > common
}
