//! Runs SQL queries against Kafka, as state machines that perform no I/O.
//!
//! - A [`Feed`] reads topics, and a [`Runner`] passes their records through an engine. All kinds of query use them.
//! - A persistent query is an exactly-once source connector. A host calls [`register`], recognizes a [`QueryConnector`]
//!   when the runtime launches an attempt, and steps a [`QueryTask`] for it.
//! - A [`Cluster`] is the catalog and the status of its queries, as the workers' topics show them. It turns a change of
//!   the catalog into one write of records and connectors.
//!
//! This crate is a part of the `tidelog` crate. Only the items that `tidelog` re-exports are stable.

mod binding;
mod class;
mod cleanup;
mod cluster;
mod committed;
mod feed;
pub mod flink;
mod flink_record;
mod inherit;
mod limits;
mod log_writer;
mod preparation;
mod results;
mod round;
mod runner;
mod schemas;
mod service;
mod status;
mod task;

pub use binding::{Binding, BoundInput, BoundResults};
pub use class::{QueryConnector, QuerySpec, register};
pub use cleanup::Cleanup;
pub use cluster::Cluster;
pub use committed::{Committed, Counters};
pub use feed::{Feed, FeedError, FeedInput, Gap, Start, Target, Ticket, feed_config};
pub use inherit::Template;
pub use log_writer::{LogSettings, LogWriter};
pub use preparation::{Preparation, PrepareError};
pub use results::ResultsTopic;
pub use round::Round;
pub use runner::{RunError, Runner};
pub use schemas::Schemas;
pub use service::{InvalidServiceId, Service, connector_name};
pub use status::{QueryState, QueryStatus};
pub use task::{Input, LocalStore, Output, QueryTask};
