//! Hosts the services that have a REST API and are clients of the brokers: the schema [`registry`], the REST [`proxy`],
//! and the SQL server, whose own parts are in `tidelog-sql-server`.
//!
//! A service brings its settings ([`Service`]), its handler ([`Api`]), a table of metrics, and a driver for its state
//! machine. The rest is common:
//!
//! | Part | Purpose |
//! |---|---|
//! | [`config`] | Reads the settings file, and the settings of the port in it |
//! | [`Endpoint`] | Gives the service its threads and its share of the open files |
//! | [`Port`] | Serves the probes, admits every other request, and counts the responses |
//! | [`Gate`] | Applies the guard, and bounds the memory of bodies |
//! | [`Logins`] | Logs each caller in to the brokers |
//! | [`CallerConnections`] | Connects to the brokers with those logins |
//! | [`metrics`] | Exports the table |
//!
//! This crate is a part of the `tidelog` crate. Only the items that `tidelog` re-exports are stable.

#![allow(missing_docs, reason = "most public items are for the other parts of `tidelog`")]

pub mod config;
mod connections;
mod endpoint;
mod gate;
mod logins;
pub mod metrics;
mod port;
pub mod proxy;
pub mod registry;

pub use config::Service;
pub use connections::{CallerConnections, SWEEP_INTERVAL};
pub use endpoint::{Endpoint, Listener, QUEUED_CALLS_MAX, Running};
pub use gate::{Gate, Refusal, Reservation, refuse_compressed, with_body};
pub use logins::{Brokers, CallerTarget, Login, Logins};
pub use port::{Api, Port, Reply};
