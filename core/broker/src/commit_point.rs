//! The moments at which a decision becomes durable or irreversible. The simulator aims its faults at them.

use serde::{Deserialize, Serialize};

/// A kind of commit point. Saved runs contain the names of the variants.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CommitPoint {
    /// A replica has won an election.
    Election,
    /// A replica has recorded a checkpoint, so that the journal may drop its entries.
    Checkpoint,
    /// A replica begins to replace its state with a snapshot.
    Snapshot,
    /// A Raft group has entered a joint configuration.
    VoterChange,
    /// The controller has finished a move.
    MoveEnd,
    /// A broker deletes a replica that has moved away.
    ReplicaDeletion,
    /// A replica forces the recovery of its partition.
    ForcedRecovery,
    /// The members of the cluster have changed.
    MembershipChange,
    /// The feature level has risen.
    Upgrade,
    /// The controller has fenced a broker.
    Fencing,
    /// The balancer submits moves that rebuild the replicas of lost brokers.
    Rebuild,
    /// A broker submits a client's command to the controller.
    Command,
    /// A log start offset has advanced.
    LogStart,
    /// Compaction has replaced segments.
    Compaction,
    /// An erasure of removed records has ended.
    ErasureEnd,
    /// A group coordinator proposes a write.
    GroupWrite,
    /// A transaction coordinator proposes a write.
    TransactionWrite,
    /// A leader proposes a transaction's marker.
    Marker,
    /// A leader proposes operations of a share group.
    ShareWrite,
    /// A leader sends dead letters, after whose acknowledgement it archives their records.
    DeadLetters,
    /// A leader proposes a change of its remote segments or of its local start offset.
    TierChange,
    /// A leader begins to verify a remote segment, after which the replicas may drop their copies.
    Verification,
    /// A backup has issued its last chunk, and stores its manifest next.
    Manifest,
}

impl std::fmt::Display for CommitPoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.serialize(f)
    }
}
