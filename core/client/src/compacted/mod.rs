//! Keeps the state of a service in a compacted topic. It is public only for tidelog's own crates.
//!
//! A [`Table`] follows the topic and holds the last committed value of each key. A [`Store`] adds compare-and-set
//! writes, so that any process of the service may write and none has to lead. Neither interprets keys or values, and
//! both need only Kafka's protocol.
//!
//! # Guarantees of a table
//!
//! - It shows no aborted record, and never a part of what a transaction wrote to one partition.
//! - Once it has reached a [`Ticket`], it reflects every record that was below that [`End`] when the ticket was issued.
//! - Compaction does not change what it shows. A reader that has not reached the end for half of `delete.retention.ms`
//!   may have missed tombstones, and reads the topic again.
//! - It creates a missing topic, but not one that disappears later, which it [reports](Table::is_deleted). If the
//!   topic is truncated, recreated or not compacted, the table stops with a [`TableError`] and keeps its contents.
//!
//! # Guarantees of a store
//!
//! - A write is atomic, and commits only if the topic has not changed since the state on which the caller decided.
//! - A write ends with one [`Written`], even if responses are lost. The table already shows a committed write.
//!
//! # Driving them
//!
//! Each has a [`Link`](crate::link::Link) of its own. The caller passes network events to the links. After each event
//! and at each deadline, it drives the table or store and flushes the links, until no link has anything to flush.

mod end_offsets;
mod notice;
mod setup;
mod store;
mod table;
mod topic;

pub use notice::{Notice, Notices, Problem, RETRY};
pub use store::{Demand, Store, Update, Written, is_fencing};
pub use table::{End, Entry, Table, Ticket};
pub use topic::{TableError, TopicSpec};
