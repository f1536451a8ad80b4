//! The SQL server: statements, push and pull queries, and ksqlDB's REST API. It is a state machine without I/O, and an
//! ordinary Kafka client. Persistent queries run in a Connect worker beside it, which also stores the catalog.
//!
//! # Guarantees
//!
//! - A request sees every change of the catalog that any server has acknowledged before the request arrived.
//! - A caller reads, writes and learns the columns of a topic only with its own rights, which each request checks
//!   again.
//! - Topics are created before the catalog names them, and deleted after it no longer does. A change that has begun is
//!   completed even if its caller disconnects.
//! - A pull query sees every record that was committed before its request arrived, and a push query every record that
//!   is produced after its header was sent.
//! - A query makes no progress while its caller does not read.
//!
//! # Hosting it
//!
//! The host logs the caller in, turns the HTTP request into a [`Call`], and passes it to [`Service::step`]. Every
//! request gets either one [`Effect::Respond`], or [`Effect::Begin`] and later [`Effect::End`].
//!
//! This crate is a part of the `tidelog` crate. Only the items that `tidelog` re-exports are stable.

mod access;
mod buffers;
mod call;
mod catalog_view;
mod clients;
mod context;
mod copies;
mod effect;
mod endpoints;
mod flink;
mod history;
mod inserts;
mod job;
mod lag;
mod latest_event;
mod maintenance;
mod processing_log;
mod queries;
mod response;
mod script;
mod service;
mod settings;
mod statements;

pub use buffers::SMALL_BUFFER_BYTES;
pub use call::Call;
pub use effect::{Audit, Effect, HttpRequest, HttpTarget, Status};
pub use response::error_response;
pub use service::{Input, Service};
pub use settings::{BODY_BYTES_MAX, MemoryStores, Settings, Stores};
