//! The tidelog node: a Kafka-compatible broker that runs [`tidelog_core`] on real sockets, disks and clocks.
//!
//! This crate provides the `tidelog` command, and can also embed a broker in another program or in a test. It only does
//! I/O. Every decision about topics, offsets and leaders belongs to the state machine in [`tidelog_core`].
//!
//! # Example
//!
//! Start a single-node cluster on a free port, then shut it down gracefully:
//!
//! ```no_run
//! use tidelog::options::Options;
//! use tidelog::server;
//!
//! fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let options = Options {
//!         listen: "127.0.0.1:0".to_owned(),
//!         data_dir: "./tidelog-data".into(),
//!         ..Options::default()
//!     };
//!     let server = server::start(&options)?;
//!     if server.wait_ready() {
//!         // Any Kafka client can connect now.
//!         println!("bootstrap.servers={}", server.advertised());
//!     }
//!
//!     server.stop();
//!     match server.wait().failure() {
//!         None => Ok(()),
//!         Some(message) => Err(message.into()),
//!     }
//! }
//! ```
//!
//! # Modules
//!
//! | Module | Purpose |
//! |---|---|
//! | [`server`] | Starts and stops a node. |
//! | [`options`], [`cluster`], [`advertise`], [`kafka_settings`] | Node configuration. |
//! | [`error`] | Startup errors. |
//! | [`limits`] | Size limits and timeouts. |
//! | [`driver`] | Feeds inputs to the broker and executes its effects. |
//! | [`data_dir`], [`disk`] | Formats and locks the data directory, and performs file I/O. |
//! | [`peer`] | Connections between brokers. |
//! | [`record`] | Records a broker's inputs and replays them. |
//! | [`client`] | Runs the core's Kafka client over TCP. |
//! | [`connect`] | Runs a Kafka Connect worker. |
//! | [`cli`] | The command line. |
//!
//! With `--cfg madsim`, nodes run on simulated machines. The `simulated` module then replaces `server` and the
//! operating system interface, and `cli`, `connect`, TLS and the web console are left out. All other code is the same.

pub mod advertise;
pub mod client;
pub mod cluster;
pub mod data_dir;
pub mod disk;
pub mod driver;
pub mod error;
#[cfg_attr(madsim, allow(dead_code, unused_imports, reason = "simulated nodes read no settings"))]
pub mod kafka_settings;
pub mod limits;
pub mod options;
pub mod peer;
pub mod record;

mod admin;
#[cfg_attr(madsim, allow(dead_code, reason = "simulated nodes have no audit log"))]
mod audit;
mod clock;
mod compat;
#[cfg_attr(madsim, allow(dead_code, reason = "simulated nodes read no settings"))]
mod config_providers;
#[cfg(not(madsim))]
mod fd_budget;
mod http_guard;
mod inbox;
#[cfg_attr(madsim, allow(dead_code, reason = "simulated nodes read no settings"))]
mod jaas;
mod link;
#[cfg_attr(madsim, allow(dead_code, reason = "simulated nodes have only a plaintext listener"))]
mod listeners;
mod metrics;
mod net;
#[cfg_attr(madsim, allow(dead_code, reason = "simulated nodes have no SASL listener"))]
mod sasl;
mod tasks;
#[cfg_attr(madsim, allow(dead_code, reason = "simulated nodes read no settings"))]
mod text_file;
#[cfg_attr(madsim, allow(dead_code, unused_imports, reason = "simulated nodes have no TLS"))]
mod tls;

#[cfg(not(madsim))]
mod access;
#[cfg(not(madsim))]
pub mod cli;
#[cfg(not(madsim))]
mod cluster_status;
#[cfg(not(madsim))]
mod compute;
#[cfg(not(madsim))]
pub mod connect;
#[cfg(not(madsim))]
mod console;
#[cfg(not(madsim))]
mod datetime;
#[cfg(not(madsim))]
mod disk_full;
#[cfg(not(madsim))]
mod disk_monitor;
#[cfg(not(madsim))]
mod host;
#[cfg(not(madsim))]
mod local_listener;
#[cfg(not(madsim))]
mod log_levels;
#[cfg(not(madsim))]
mod plugins;
#[cfg(not(madsim))]
mod record_json;
#[cfg(all(test, not(madsim)))]
mod reference;
#[cfg(not(madsim))]
pub mod server;
#[cfg(not(madsim))]
mod thread;
#[cfg(not(madsim))]
mod web;

#[cfg(madsim)]
#[path = "simulated/compute.rs"]
mod compute;
#[cfg(madsim)]
pub mod simulated;
#[cfg(madsim)]
use simulated as host;
