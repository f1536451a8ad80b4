//! Recognizes the Raft entries whose data is a producer's batch, which has a CRC of its own.

use prost::Message as _;

use crate::kafka::batch::crc::append_batch;

/// The kind of an entry with a batch.
pub(crate) const PRODUCE: u32 = 1;
/// The kind of an entry with a batch of a verified transaction.
pub(crate) const TXN_PRODUCE: u32 = 7;

/// The first field of an [`EntryHead`](crate::partition::entry::EntryHead).
#[derive(Clone, PartialEq, prost::Message)]
struct Head {
    #[prost(uint32, tag = "1")]
    kind: u32,
}

/// Returns the CRC-32C that an entry's data has according to its batch header, if it is a large batch.
pub(crate) fn stated_crc(context: &[u8], data: &[u8]) -> Option<u32> {
    let crc = append_batch(0, data, data.len())?;
    matches!(Head::decode(context).ok()?.kind, PRODUCE | TXN_PRODUCE).then_some(crc)
}
