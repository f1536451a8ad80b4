//! A source and a sink for MQTT 5 and 3.1.1.
//!
//! They use the codecs of `rumqttc` on a connection of their own. Its event loop disconnects at an oversized message,
//! and at a PUBREL for an earlier process. A persistent session would deliver either of them again, forever.

mod connection;
mod incoming;
mod names;
mod outgoing;
mod reason;
mod settings;
mod sink;
mod source;
mod subscriptions;

use tidelog_sdk::Plugin;

/// Adds the MQTT connectors to a plugin.
pub fn register(plugin: Plugin) -> Plugin {
    plugin.source::<source::MqttSource>().sink::<sink::MqttSink>()
}
