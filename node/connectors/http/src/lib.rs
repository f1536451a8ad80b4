//! A source that polls a JSON API. Its two classes take the settings of two Java connectors, and share all other code.
//!
//! `scan` decides what to request next, which rows are new, and when an offset is safe to store. `client` and `oauth`
//! do the I/O.

mod client;
mod config;
mod exchange;
mod json;
mod oauth;
mod page;
mod poller;
mod record;
mod request;
mod resource;
mod scan;
mod shape;
mod source;
mod template;
mod time;

use tidelog_sdk::Plugin;

use source::HttpSource;

/// Adds the HTTP sources to a plugin.
pub fn register(plugin: Plugin) -> Plugin {
    plugin.source::<HttpSource<config::Castorm>>().source::<HttpSource<config::Confluent>>()
}
