//! The tidelog node: a Kafka-compatible broker that runs on real sockets, disks and clocks.
//!
//! This crate provides the `tidelog` command, and can also embed a broker in another program or in a test. It only does
//! I/O. Every decision about topics, offsets and leaders belongs to the state machine in `tidelog-broker`.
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

#[cfg(not(madsim))]
pub mod cli;

#[cfg(madsim)]
#[doc(inline)]
pub use tidelog_server::simulated;
#[doc(inline)]
pub use tidelog_server::{cluster, data_dir, disk, driver, error, kafka_settings, options, peer, record};
#[doc(inline)]
pub use tidelog_service::{advertise, client, limits};
#[cfg(not(madsim))]
#[doc(inline)]
pub use {tidelog_server::server, tidelog_worker::connect};
