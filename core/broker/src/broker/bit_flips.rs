//! Lets a simulator damage the memory of a leader. Buffers are immutable, so it cannot do that from outside.

use std::ops::Range;

use bytes::Bytes;

use super::Broker;
use crate::id::{Index, RaftGroupId};
use crate::raft::damage_batch;
use crate::replica::raft_between_steps;

/// The Raft log that a leader with other voters has in memory.
#[derive(Debug)]
pub struct LeaderMemory<'a> {
    broker: &'a mut Broker,
    group: RaftGroupId,
}

impl<'a> LeaderMemory<'a> {
    /// Returns `None` unless the broker leads the group and needs another voter to commit.
    pub fn of(broker: &'a mut Broker, group: RaftGroupId) -> Option<Self> {
        let raft = &broker.replicas.get(group)?.raft;
        (raft.leading() && !raft.sole_voter()).then_some(Self { broker, group })
    }

    /// Returns the indexes of the applied entries that the leader keeps for a follower.
    pub fn applied(&self) -> Range<u64> {
        let raft = self.broker.replicas.get(self.group).map(|replica| &replica.raft);
        raft.map_or(0..0, |raft| raft.base().0.0 + 1..raft.applied_index().0 + 1)
    }

    /// Changes the batch at `index`, and returns its new bytes. Returns `None` for any other entry.
    pub fn damage(&mut self, index: Index, damage: &mut dyn FnMut(&mut [u8])) -> Option<Bytes> {
        damage_batch(raft_between_steps(&mut self.broker.replicas, self.group)?, index, damage)
    }
}
