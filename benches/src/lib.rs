//! Shared code for the benchmarks: request builders, clients, node processes and statistics.
//!
//! Each benchmark prints the load average with its results, and compares only measurements from the same run. No
//! benchmark passes or fails on a threshold.

pub mod client;
pub mod cluster;
pub mod figures;
pub mod http;
pub mod librdkafka;
pub mod members;
pub mod node;
pub mod requests;
pub mod steady;
