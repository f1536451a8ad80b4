//! The controller: the cluster's metadata, kept as the replicated state machine of Raft group 0.
//!
//! The design follows Kafka's KRaft mode. Every change to the metadata, such as registering a broker or creating a
//! topic, is a [`command`] in the log of Raft group 0. Every broker replicates that log, as a voter or a learner, and
//! applies it to its own copy of the metadata [`image`]. A [`snapshot`] of the image is stored with each checkpoint and
//! sent to brokers that are too far behind.
//!
//! Unlike in KRaft, commands are validated when they are applied, not before they are appended. Applying is
//! deterministic, so all brokers compute the same image and the same result for each command. The broker that proposed
//! a command reads the result from its own state machine and responds to the client. Until then it retries the command,
//! and each command's origin lets the image discard the duplicates.
//!
//! The controller assigns replicas to brokers, but does not choose partition leaders. Each partition is a separate Raft
//! group that elects its own.
//!
//! - [`names`], [`configs`] and [`placement`] hold the rules for topic names, topic configs and replica placement.
//! - [`moves`] holds the moves of replicas, which operators and the balancer start.
//! - [`topics`] and [`alter`] turn admin requests into commands, and command results into responses.
//! - [`responses`] and [`describe`] serve read-only requests from an image.
//!
//! Nothing in this module depends on Raft, time or connections.

pub mod alter;
mod apply;
mod apply_group_configs;
mod apply_members;
mod apply_moves;
mod apply_recovery;
mod apply_tiering;
pub(crate) mod backups;
pub(crate) mod balance;
mod broker_configs;
pub mod command;
pub mod configs;
pub(crate) mod dead_letters;
pub(crate) mod delete_delays;
pub mod describe;
mod digest;
pub(crate) mod group_configs;
pub(crate) mod growth;
pub mod image;
pub(crate) mod loggers;
mod member_queries;
pub mod members;
pub(crate) mod move_queries;
pub mod moves;
pub mod names;
mod origin;
pub mod placement;
pub(crate) mod placement_policy;
mod rejection;
pub mod responses;
pub(crate) mod restore;
pub(crate) mod retention;
mod retention_state;
mod security;
pub mod snapshot;
pub(crate) mod survivors;
pub(crate) mod tiering;
pub mod topics;

pub use apply::TopicShape;

/// The maximum number of partitions in the cluster.
pub const PARTITIONS_TOTAL_MAX: u64 = 200_000;
/// The maximum number of registered brokers.
pub const BROKERS_MAX: usize = 1_000;
/// The maximum length of a broker's host or rack name, in bytes.
pub const BROKER_NAME_BYTES_MAX: usize = 255;
/// The maximum length of a topic config value, in bytes. Lists of throttled replicas may be longer.
pub const CONFIG_VALUE_BYTES_MAX: usize = 1_024;
/// The size of the deduplication window. A command this many sequence numbers or more behind its broker's newest is
/// treated as a duplicate.
pub const ORIGIN_WINDOW: u64 = 1_024;
/// The maximum number of Raft groups listed in all tombstones. Above it the oldest tombstones are dropped, but the
/// newest is always kept.
pub const TOMBSTONE_GROUPS_MAX: u64 = 200_000;
/// The maximum encoded size of a command built from a client request, in bytes.
pub const COMMAND_BYTES_MAX: usize = 4 * 1024 * 1024;
/// The number of producer ids allocated by one [`command::Command::AllocateProducerIds`].
pub const PRODUCER_IDS_PER_BLOCK: u32 = 1_000;
