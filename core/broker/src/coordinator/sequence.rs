//! The number that distinguishes the transactions of one producer.

use crate::id::{Index, RaftGroupId};

/// Identifies one transaction of a producer by the Raft entry that began it. A producer epoch is not enough, because
/// before KIP-890 one epoch spans many transactions. Clients never see this number.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct TxnSequence {
    /// The partition of `__transaction_state` that coordinates the transaction.
    pub(crate) coordinator: RaftGroupId,
    /// The index of the entry in that partition's Raft log. A later transaction has a higher index.
    pub(crate) index: Index,
}

/// The encoding of a [`TxnSequence`] in entries and checkpoints.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct WireSequence {
    #[prost(uint64, tag = "1")]
    coordinator: u64,
    #[prost(uint64, tag = "2")]
    index: u64,
}

impl From<TxnSequence> for WireSequence {
    fn from(sequence: TxnSequence) -> Self {
        Self { coordinator: sequence.coordinator.0, index: sequence.index.0 }
    }
}

impl From<WireSequence> for TxnSequence {
    fn from(wire: WireSequence) -> Self {
        Self { coordinator: RaftGroupId(wire.coordinator), index: Index(wire.index) }
    }
}
