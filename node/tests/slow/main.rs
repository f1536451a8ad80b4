//! The slow tests of the node: whole clusters, its services and stored releases. `cargo test` does not build them.

mod cluster;
mod commands;
#[path = "../common/mod.rs"]
mod common;
mod console;
mod file_rotation;
mod listeners;
mod plugin_host;
mod released;
mod secure_clients;
mod unread_output;
