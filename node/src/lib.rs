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
//! | [`options`], [`cluster`], [`advertise`] | Node configuration. |
//! | [`error`] | Startup errors. |
//! | [`client`] | Runs the core's Kafka client over TCP. |
//!
//! The default feature `cli` builds the program. The library does not need it.

#[doc(inline)]
pub use tidelog_server::error;
#[doc(inline)]
pub use tidelog_server::options::{self, cluster};
#[cfg(not(madsim))]
#[doc(inline)]
pub use tidelog_server::server;
#[doc(inline)]
pub use tidelog_service::{advertise, client};
