//! Starts a schema registry, in a node or with `tidelog schema server`.
//!
//! If the brokers have passwords, each caller logs in as a Kafka user and has that user's rights. Otherwise all callers
//! have the rights of the registry itself.

use std::path::PathBuf;

use clap::Args;
use tidelog_registry_client::LocalRegistry;
use tidelog_rest_server::registry::{self, Config};

use crate::error::CommandError;
use crate::rest_service::{self, Bound, Launch, ServerFlags, logins};
use crate::services::{Host, Service, Services};

/// The arguments of `tidelog node` that configure the schema registry.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct RegistryArgs {
    /// Run a schema registry in this process, on this address or else on 127.0.0.1:8081 [default: off]
    #[arg(long, value_name = "HOST:PORT", num_args = 0..=1)]
    schema_registry: Option<Option<String>>,
    /// Read the schema registry's settings and its Kafka login from this properties file [default: none]
    #[arg(long, value_name = "FILE", requires = "schema_registry")]
    schema_registry_config: Option<PathBuf>,
}

impl RegistryArgs {
    pub(crate) fn bind(&self) -> Result<Option<Box<dyn Service>>, CommandError> {
        rest_service::bind_in_node::<SchemaRegistry>(
            self.schema_registry.as_ref(),
            self.schema_registry_config.as_deref(),
        )
    }
}

#[derive(Clone, Debug)]
pub(crate) struct SchemaRegistry;

impl Launch for SchemaRegistry {
    type Config = Config;

    const NODE_FLAG: &'static str = "--schema-registry";
    const NODE_CONFIG_FLAG: &'static str = "--schema-registry-config";
    const CONFIG_HELP: &'static str = "Read the registry's settings and its Kafka login from this properties file";
    const AUTH_HELP: &'static str = "Require a login from this file of USER:PASSWORD lines, or pass `none` for no \
        login; if the registry has a Kafka password, callers need a Kafka login instead, which `kafka` allows without \
        HTTPS [default: only on loopback, or with HTTPS and a Kafka login]";

    fn start_in_node(mut bound: Bound<Self>, host: &Host<'_>, services: &mut Services) -> Result<(), CommandError> {
        if host.private.is_some() {
            bound.config.retry_quickly();
        }
        let (port, brokers) = logins::with_own_in_node(bound.port, &bound.client, host)?;
        let tls = port.local_tls()?;
        let result = registry::start(bound.config, port.endpoint, brokers);
        let (running, reader) = rest_service::started::<Self, _>(&port.url, result)?;
        services.add("Schema registry", &port.url, running);
        services.registry = Some(LocalRegistry { url: port.url, tls });
        services.schemas = Some(reader);
        Ok(())
    }
}

/// Runs a registry until the process receives a stop signal.
pub(super) fn run(flags: &ServerFlags<SchemaRegistry>) -> Result<(), CommandError> {
    rest_service::run_alone(flags, logins::with_own_alone, |config, endpoint, brokers| {
        registry::start(config, endpoint, brokers).map(|(running, _)| running)
    })
}
