//! The write that a coordinator proposes to a partition of `__transaction_state`.
//!
//! A write takes effect only if its transactional id is unchanged since the coordinator read it. This is checked at
//! apply time, so a delayed write of a deposed leader changes nothing.

use bytes::Bytes;
use prost::Message as _;

use super::metadata::{Metadata, Partitions, WireMetadata, WirePartition, partitions_from_wire, partitions_to_wire};
use crate::halt::{Unreadable, decode_exact};
use crate::id::Index;

const VERSION: u32 = 1;

/// A change to one transactional id.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct TxnWrite {
    pub(crate) id: String,
    /// The entry that last wrote the id, or `None` if the id must not exist.
    pub(crate) expected: Option<Index>,
    /// The new metadata, or `None` to delete the id.
    pub(crate) metadata: Option<Metadata>,
    /// Whether the write begins a transaction. The index of its entry becomes the transaction's sequence number.
    pub(crate) begins: bool,
    /// The partitions that join the transaction.
    pub(crate) added: Partitions,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Wire {
    #[prost(uint32, tag = "1")]
    version: u32,
    #[prost(string, tag = "2")]
    id: String,
    #[prost(uint64, optional, tag = "3")]
    expected: Option<u64>,
    #[prost(message, optional, tag = "4")]
    metadata: Option<WireMetadata>,
    #[prost(bool, tag = "5")]
    begins: bool,
    #[prost(message, repeated, tag = "6")]
    added: Vec<WirePartition>,
}

impl TxnWrite {
    pub(crate) fn encode(&self) -> Bytes {
        let wire = Wire {
            version: VERSION,
            id: self.id.clone(),
            expected: self.expected.map(|index| index.0),
            metadata: self.metadata.map(Metadata::to_wire),
            begins: self.begins,
            added: partitions_to_wire(&self.added),
        };
        wire.encode_to_vec().into()
    }

    /// The inverse of [`Self::encode`].
    ///
    /// # Errors
    ///
    /// Fails if the data is malformed, or has an unsupported version or an unknown field.
    pub(crate) fn decode(data: Bytes) -> Result<Self, Unreadable> {
        let wire: Wire = decode_exact(data)?;
        Unreadable::version(wire.version, VERSION)?;
        Ok(Self {
            id: wire.id,
            expected: wire.expected.map(Index),
            metadata: wire.metadata.as_ref().map(Metadata::from_wire).transpose()?,
            begins: wire.begins,
            added: partitions_from_wire(wire.added),
        })
    }
}
