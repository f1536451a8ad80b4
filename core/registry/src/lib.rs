//! A schema registry with the REST API and the storage format of Confluent's. It is a state machine without I/O, and an
//! ordinary Kafka client.
//!
//! All state is in one compacted topic. Any number of registries may follow that topic, and each of them writes to it
//! with [compare-and-set](tidelog_client::compacted), so none has to lead.
//!
//! # Guarantees
//!
//! - An id never names two schemas, even after a deletion, unless an operator imports a schema under it.
//! - A response reflects every change that any registry had acknowledged when the request arrived. The exception is a
//!   lookup by id or GUID that finds its schema in memory: it needs no broker.
//! - A registry that cannot check its state with the brokers responds with status 500, and never with 404.
//!
//! # Hosting it
//!
//! The host turns an HTTP request into a [`Call`], checks that the caller has its [`Right`], and passes it to
//! [`Registry::step`]. Every request gets one [`Effect::Respond`] within the [timeout](Settings::timeout), plus the
//! time of its own computations. A host with threads [runs those](Settings::has_jobs) beside the registry.
//!
//! This crate is a part of the `tidelog` crate. Only the items that `tidelog` re-exports are stable.

mod annotations;
mod api;
mod call;
mod ids;
mod jobs;
mod parsed;
mod record;
mod registry;
mod replay;
mod response;
mod state;
mod subject;
mod work;

pub use call::{BODY_BYTES_MAX, Call, Change, NEW_MEMBERS_HEADER, Right};
pub use jobs::{FinishedJob, Job};
pub use registry::{DEFAULT_TOPIC, Effect, Input, Registry, Settings, Status};
pub use response::CONTENT_TYPE;
