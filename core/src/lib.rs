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

pub use tidelog_broker::{
    broker, compute, controller, coverage, disk, effect, event, formation, halt, journal, log, partition, peer, raft,
};
pub use tidelog_client as client;
pub use tidelog_connect as connect;
pub use tidelog_protocol::{id, kafka, level, limits, mutants, rng, time};
