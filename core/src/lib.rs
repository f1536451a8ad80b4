//! The state machines of tidelog in one crate. They make every decision and perform no I/O.
//!
//! | Modules | Crate |
//! |---|---|
//! | [`kafka`], [`id`], [`time`], [`limits`], [`level`], [`rng`], [`mutants`] | `tidelog-protocol` |
//! | [`client`] | `tidelog-client` |
//! | [`connect`] | `tidelog-connect` |
//! | [`broker`] and all others | `tidelog-broker` |
//!
//! Depend on one of those crates directly if you need only that part.

mod compat;

#[doc(hidden)]
pub use compat::marks;
pub use compat::{controller, effect, formation, limits, log, peer};
pub use tidelog_broker::{broker, compute, coverage, disk, event, halt, journal, partition, raft};
pub use tidelog_client as client;
pub use tidelog_connect as connect;
pub use tidelog_protocol::{id, kafka, level, mutants, rng, time};
