//! Distributed workers against a broker in memory, with connectors that the tests control.

mod assignment;
mod bad_input;
mod exactly_once;
mod fixture;
mod lost_offsets;
mod migration;
mod offsets;
mod paused_cluster;
mod registry_outage;
mod requests;
mod standalone;
mod tables;
