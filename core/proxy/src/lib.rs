//! A REST proxy for Kafka with the API of Confluent's. It is a state machine without I/O, and an ordinary Kafka client.
//!
//! # Guarantees
//!
//! - Every call to the brokers uses the login of the caller, so that caller's ACLs and quotas apply. Only the user who
//!   has created a consumer instance can find it.
//! - A produce request of API v2 writes nothing unless all its records are valid, and has status 200 only if all were
//!   acknowledged. The records of one request keep their order within each partition.
//! - A consumer instance skips no record, and commits none that it has not put into a response. An automatic commit
//!   includes a response only once the caller has fetched again, changed its partitions or deleted the instance.
//!
//! # Hosting it
//!
//! The host logs the caller in, turns the HTTP request into a [`Call`], and passes it to [`Proxy::step`]. Every request
//! gets one [`Effect::Respond`]. A [`RecordStream`] turns a body that has no end into a series of calls.
//!
//! This crate is a part of the `tidelog` crate. Only the items that `tidelog` re-exports are stable.

mod call;
mod consumer;
mod context;
mod effect;
mod format;
mod json;
mod kafka;
mod metadata;
mod produce;
mod proxy;
mod response;
mod schemas;
mod session;
mod settings;
mod splitter;

pub use call::{Call, RecordStream};
pub use effect::{Effect, Status};
pub use proxy::{Input, Proxy};
pub use response::error_response;
pub use settings::{BODY_BYTES_MAX, Settings};
