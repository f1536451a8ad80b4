//! The state of transactional ids (KIP-98, KIP-360, KIP-890).
//!
//! - [`metadata`]: the producer and the state of one transactional id.
//! - [`draft`]: the protocol's rules, which turn requests into the next metadata.
//! - [`mod@write`]: the guarded write that stores a draft.
//! - [`table`]: the replicated state of all ids on one partition of `__transaction_state`.
//! - [`records`]: the Kafka record format in which the state is exported.
//!
//! None of these modules depends on connections, Raft or disks.

pub(crate) mod draft;
pub(crate) mod metadata;
mod records;
pub(crate) mod table;
#[cfg(test)]
mod tests;
pub(crate) mod write;
