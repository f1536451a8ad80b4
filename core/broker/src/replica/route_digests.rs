//! A digest of what Metadata reports from the running replicas, whose cost does not depend on the idle ones.
//!
//! A replica's leader, term and ISR change only while it ticks, or when a broker is lost. So each replica keeps its part
//! from its last tick or the last loss, and only the ticking ones are read again.

use super::{Replica, Replicas};
use crate::rng::mix;

/// The parts that the replicas have kept, combined by XOR.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct RouteDigests(u64);

impl RouteDigests {
    pub(super) fn update(&mut self, replica: &mut Replica) {
        self.0 ^= replica.route_digest;
        replica.route_digest = part(replica);
        self.0 ^= replica.route_digest;
    }

    pub(super) fn remove(&mut self, replica: &Replica) {
        self.0 ^= replica.route_digest;
    }
}

fn part(replica: &Replica) -> u64 {
    let raft = &replica.raft;
    let mut digest = mix(raft.id().0);
    let mut add = |word: u64| digest = mix(digest ^ word);
    add(raft.term().0);
    let leader = raft.leader().map_or(0, |(node, _)| u64::from(node.0) + 1);
    add((leader << 2) | (u64::from(raft.leading()) << 1) | u64::from(replica.is_unrecoverable()));
    if let Some(term) = raft.serves_in() {
        add(term.0);
        for (node, follower) in raft.in_sync_followers() {
            add(node.0.into());
            add(follower.0);
        }
    }
    digest
}

/// Returns the digest of all running replicas as they are now.
pub(crate) fn current(replicas: &Replicas) -> u64 {
    let mut digest = replicas.route_digests.0;
    // A replica that has changed in this step starts to tick when it is settled.
    let unsettled = replicas.dirty.iter().filter(|group| !replicas.ticking.contains(group));
    for replica in replicas.ticking.iter().copied().chain(unsettled).filter_map(|group| replicas.get(group)) {
        digest ^= replica.route_digest ^ part(replica);
    }
    digest
}

/// Asserts that no idle replica has changed its part.
pub(super) fn check(replicas: &Replicas) {
    let all = replicas.running.values().fold(0, |digest, replica| digest ^ part(replica));
    assert_eq!(current(replicas), all, "the leader, the term and the ISR of an idle replica do not change");
}
