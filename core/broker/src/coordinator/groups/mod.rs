//! Consumer groups: membership and committed offsets.
//!
//! - [`table`]: the replicated state of all groups on one partition of `__consumer_offsets`.
//! - [`pending`]: the offsets of open transactions in that state.
//! - [`mod@write`]: the guarded writes that change that state.
//! - [`records`]: the Kafka record formats in which the state is exported.
//! - [`state`] and [`entries`]: the state and the records of a consumer group (KIP-848) or a share group.
//! - [`share_topics`]: the partitions in which a share group has state.
//! - [`classic`]: the rebalance protocol of one classic group, which runs on its coordinator.
//! - [`modern`]: the same for one consumer group or share group, with its [`assignors`] and [`jobs`].
//! - [`limit`]: the warnings for groups that reach a limit.
//!
//! None of these modules depends on connections, Raft or disks.

pub(crate) mod assignors;
pub(crate) mod classic;
pub(crate) mod entries;
pub(crate) mod jobs;
pub(crate) mod kind;
pub(crate) mod limit;
pub(crate) mod modern;
pub(crate) mod partitions;
pub(crate) mod pattern;
mod pending;
pub(crate) mod records;
pub(crate) mod share_topics;
pub(crate) mod state;
pub(crate) mod subscription;
pub(crate) mod table;
pub(crate) mod write;
