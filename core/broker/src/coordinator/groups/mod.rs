//! Consumer groups: membership and committed offsets.
//!
//! - [`table`]: the replicated state of all groups on one partition of `__consumer_offsets`.
//! - [`pending`]: the offsets of open transactions in that state.
//! - [`mod@write`]: the guarded writes that change that state.
//! - [`records`]: the Kafka record formats in which the state is exported.
//! - [`classic`]: the rebalance protocol of one group, which runs on its coordinator.
//! - [`limit`]: the warnings for groups that reach a limit.
//!
//! None of these modules depends on connections, Raft or disks.

pub(crate) mod classic;
pub(crate) mod limit;
mod pending;
pub(crate) mod records;
pub(crate) mod subscription;
pub(crate) mod table;
pub(crate) mod write;
