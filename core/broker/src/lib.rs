//! The tidelog broker as a deterministic state machine.
//!
//! [`Broker::step`](broker::Broker::step) takes the current time and one [`Input`](effect::Input), and returns
//! [`Effects`](effect::Effects) for the host to perform. This crate uses no files, sockets, clocks or threads, so the
//! same code runs in the server and in the simulator.

// Integer arithmetic gives the same result on every machine.
#![warn(clippy::float_arithmetic)]

pub mod broker;
mod cluster;
mod compat;
pub mod compute;
mod config;
pub mod controller;
mod coordinator;
pub mod coverage;
pub mod disk;
pub mod effect;
pub mod event;
pub mod formation;
pub mod halt;
pub mod journal;
pub mod log;
pub mod partition;
pub mod peer;
pub mod raft;
mod replica;
mod requests;

use tidelog_protocol::{id, kafka, level, limits, mutants, rng, time};
