//! Hosts the SQL server: runs its Connect worker, and keeps its local stores. Its port, logins and metrics are those
//! of `tidelog-rest-server`.
//!
//! The port, the service, the worker and each persistent query have threads of their own. Beside a broker, they have a
//! lower priority than it, and a panic in one of them does not end the process.
//!
//! This crate is a part of the `tidelog` crate. Only the items that `tidelog` re-exports are stable.

#![allow(missing_docs, reason = "most public items are for the other parts of `tidelog`")]

mod cache_memory;
mod config;
mod driver;
mod exchange;
mod flink;
mod metrics;
mod neighbors;
mod port;
mod server;
pub mod store;
mod task;
mod worker;

pub use config::Config;
pub use metrics::METRICS;
pub use neighbors::Neighbors;
pub use server::start;
