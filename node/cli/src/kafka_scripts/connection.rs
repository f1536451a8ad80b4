//! Connects a script to a cluster. As in Kafka, only its flags and client properties decide where and how.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use tidelog_client::Config;
use tidelog_protocol::time;
use tidelog_service::config_providers;

use super::properties::Properties;
use crate::client::{self, wait_for_broker};
use crate::error::CommandError;
use crate::values::key_value;
use tidelog_service::client::{ClientProperties, Driver, Security};

/// Kafka's default for `default.api.timeout.ms` and `max.block.ms`.
const DEFAULT_TIMEOUT_MS: u32 = 60_000;
/// How long a script waits for a broker before it warns.
const WARN_AFTER: Duration = Duration::from_secs(1);
const FLAG: &str = "--bootstrap-server HOST:PORT";

#[derive(Args)]
pub(super) struct ConnectionFlags {
    /// Connect to these brokers to discover the cluster
    #[arg(long, alias = "broker-list", value_name = "HOST:PORT,...")]
    bootstrap_server: Option<String>,
    /// Read client properties from this file
    #[arg(long, aliases = ["producer.config", "consumer.config"], value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Set a client property; can be repeated
    #[arg(long, aliases = ["producer-property", "consumer-property"], value_name = "KEY=VALUE")]
    #[arg(value_parser = key_value)]
    command_property: Vec<(String, String)>,
}

impl ConnectionFlags {
    pub(super) fn properties(&self) -> Result<Properties, String> {
        let mut properties = Properties::read(self.command_config.as_deref(), &self.command_property)?;
        properties.set_from_flag("bootstrap.servers", self.bootstrap_server.as_ref());
        config_providers::resolve(&mut properties.0)?;
        properties.0.retain(|key, _| !key.starts_with("config.providers"));
        Ok(properties)
    }

    /// Returns the connection of a script that has no client properties of its own.
    pub(super) fn admin(&self) -> Result<Connection, CommandError> {
        Ok(Connection::new(self.properties()?, "adminclient")?)
    }
}

pub(super) struct Connection {
    pub(super) config: Config,
    /// How long to wait for a broker to start. Compose files rely on this wait before they create their topics.
    pub(super) start_timeout: Duration,
    security: Security,
}

impl Connection {
    /// `client_id` is the default of `client.id`. Warns of the properties that do not concern the connection.
    pub(super) fn new(mut properties: Properties, client_id: &str) -> Result<Self, String> {
        properties.refuse(&[("interceptor.classes", "tidelog cannot load Java classes, so remove it")])?;
        let max_block_ms = properties.take_number("max.block.ms")?;
        let api_timeout_ms = properties.take_number("default.api.timeout.ms")?;
        let timeout_ms = u64::from(max_block_ms.or(api_timeout_ms).unwrap_or(DEFAULT_TIMEOUT_MS));
        let request_timeout_ms: u32 = properties.take_number("request.timeout.ms")?.unwrap_or(30_000);
        let known = properties.0.iter().filter(|(key, _)| ClientProperties::is_known(key));
        let client = ClientProperties::default().overlay(known.map(|(key, value)| (key.as_str(), value.trim())));
        properties.0.retain(|key, _| !ClientProperties::is_known(key));
        let servers = client.bootstrap()?;
        if servers.is_empty() {
            return Err(format!("no broker address was given: pass {FLAG}"));
        }
        let client_id = client.get("client.id").unwrap_or(client_id).to_owned();
        if i16::try_from(client_id.len()).is_err() {
            return Err(format!("client.id is too long: it may have {} bytes", i16::MAX));
        }
        let config = Config {
            client_id,
            delivery_timeout: time::Duration::from_millis(timeout_ms.max(1_000)),
            request_timeout: time::Duration::from_millis(request_timeout_ms.max(1_000).into()),
            // Member ids derive from the seed, and containers often have the same process id.
            seed: u64::from_le_bytes(tidelog_service::host::random()),
            ..Config::new(servers)
        };
        let security = Security::load(&client)?;
        properties.warn_of_rest("this script");
        Ok(Self { config, start_timeout: Duration::from_millis(timeout_ms), security })
    }

    /// Waits until a bootstrap broker accepts connections, then runs `command` with a new client.
    pub(super) fn run<C, F>(self, command: C) -> Result<(), CommandError>
    where
        C: FnOnce(Driver) -> F,
        F: Future<Output = Result<(), CommandError>>,
    {
        self.security.prefetch()?;
        if let Err(why) = wait_for_broker(&self.config.bootstrap, WARN_AFTER.min(self.start_timeout), FLAG) {
            if self.start_timeout <= WARN_AFTER {
                return Err(why.into());
            }
            tidelog_service::warn!("{why}; trying again");
            wait_for_broker(&self.config.bootstrap, self.start_timeout - WARN_AFTER, FLAG)?;
        }
        client::run_client(self.config, self.security, command)
    }
}
