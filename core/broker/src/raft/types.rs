//! The input and output types of a Raft replica.

use bytes::Bytes;

use crate::id::{Index, NodeId, RaftGroupId, ReplicaId, Term};
use crate::journal;
use crate::mutants::Mutants;
use crate::peer_protocol::GroupMessage;
use crate::work_limits::WorkLimits;

use super::conf::Conf;

/// An identifier, chosen by the owner, that matches a proposal or read to its result.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Token(pub u128);

/// The static configuration of a replica.
#[derive(Clone, Debug)]
pub struct Setup {
    /// The Raft group.
    pub group: RaftGroupId,
    /// This replica.
    pub replica: ReplicaId,
    /// The group's initial members, as (node, replica id, is voter).
    pub members: Vec<(NodeId, ReplicaId, bool)>,
    /// The seed of this incarnation of the broker.
    pub seed: u64,
    /// The minimum election timeout, in ticks.
    pub election_ticks_min: u32,
    /// The exclusive upper bound of the election timeout, in ticks.
    pub election_ticks_max: u32,
    /// The heartbeat interval, in ticks.
    pub heartbeat_ticks: u32,
    /// The maximum size of the entries in one append message. A single larger entry is still sent.
    pub append_bytes: u64,
    /// The limits on work.
    pub limits: WorkLimits,
    /// Planted bugs.
    pub mutants: Mutants,
}

/// The state of a replica as recovered from disk.
#[derive(Clone, Debug, Default)]
pub struct Recovered {
    /// The hard state.
    pub hard: journal::HardState,
    /// The index of the last entry that the state machine has applied.
    pub applied: Index,
    /// The index and term of the entry just before `entries`.
    pub base: (Index, Term),
    /// The log entries after `base`.
    pub entries: Vec<journal::Entry>,
    /// The configuration at `base`, or `None` for the initial configuration.
    pub conf: Option<Conf>,
}

impl Recovered {
    /// The index of the last log entry.
    pub fn last(&self) -> Index {
        Index(self.base.0.0 + self.entries.len() as u64)
    }

    /// The highest index in the recovered log that is known to be committed.
    pub fn commit(&self) -> Index {
        // The stored commit index is written lazily, so it can be below the applied index. raft-rs panics if it is
        // beyond the log.
        self.hard.commit.max(self.applied).min(self.last())
    }
}

/// A follower's decision on a snapshot offer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Admission {
    /// The follower needs the snapshot, and the owner should fetch its files.
    Wanted,
    /// The follower already has the entries that the snapshot covers, or is installing a snapshot.
    Held,
    /// The offer is from an earlier term.
    Late,
}

/// A replica's role in the current term.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    /// Follower, candidate or learner.
    Following,
    /// Leader.
    Leading {
        /// The index of the first entry of the leader's term.
        first: Index,
        /// Whether that entry has been applied. Until then, the leader accepts no proposals or reads.
        serving: bool,
    },
}

/// A committed entry to be applied.
#[derive(Clone, Debug)]
pub struct Committed {
    /// The entry's log index.
    pub index: Index,
    /// The term in which the entry was proposed.
    pub term: Term,
    /// Whether the entry is a configuration change, which the state machine skips.
    pub change: bool,
    /// Metadata supplied by the proposer. Empty for a leader's first entry.
    pub context: Bytes,
    /// The payload.
    pub data: Bytes,
    /// The proposal's token, if this replica proposed the entry in its current term.
    pub token: Option<Token>,
}

/// Work that a replica passes to its owner.
#[derive(Debug, Default)]
pub struct Output {
    /// Messages to send, each with its destination.
    pub messages: Vec<(NodeId, GroupMessage)>,
    /// Members that need a snapshot.
    pub snapshots: Vec<(NodeId, ReplicaId)>,
    /// Entries to apply in order. Afterwards, call [`RaftGroup::applied`](super::RaftGroup::applied).
    pub committed: Vec<Committed>,
    /// Proposals whose outcome is unknown. They may still be committed by another leader.
    pub lost: Vec<Token>,
    /// Reads that can now be served from the state machine.
    pub readable: Vec<Token>,
    /// Reads that failed because this replica is not, or no longer, a serving leader.
    pub unreadable: Vec<Token>,
    /// An entry that was found damaged in memory. Other users of its buffer must not serve it.
    pub damaged: Option<Index>,
}
