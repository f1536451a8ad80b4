//! A sink and a polling source for Postgres, MySQL, MariaDB and SQLite, with the settings of the JDBC connector.

mod database;
mod settings;
mod sink;
mod source;
mod time;
mod warning;

use tidelog_sdk::Plugin;

/// Adds the SQL source and sink to a plugin.
#[must_use]
pub fn register(plugin: Plugin) -> Plugin {
    plugin.source::<source::SqlSource>().sink::<sink::SqlSink>()
}
