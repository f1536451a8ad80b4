//! Change capture from PostgreSQL, with Debezium's settings and records.
//!
//! A thread reads a snapshot and then the replication stream (`server`), turns rows into records (`events`, `types`),
//! and passes them through a bounded `queue` to the SDK's thread (`source`). The server may discard its log only up to
//! an `offset` that the worker has stored. Only `server` talks to the database. What keeps the topics from being a
//! complete copy is shown in the task's status.

mod events;
mod json;
mod offset;
mod pgoutput;
mod progress;
mod queue;
mod server;
mod settings;
mod shapes;
mod source;
mod state;
mod types;

use tidelog_sdk::Plugin;

/// Adds the classes of this crate to the plugin.
pub fn register(plugin: Plugin) -> Plugin {
    plugin.source::<source::PostgresSource>()
}
