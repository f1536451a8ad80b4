//! The slow tests of the core crates: whole clusters under faults. `cargo test` does not build them.

mod broker;
mod cluster;
mod connect;
mod moves;
mod replicas;
mod share_coordinator;
mod share_partitions;
mod storage_faults;
#[path = "../support/mod.rs"]
mod support;
mod topics;
mod transactions;
