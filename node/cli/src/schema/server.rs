//! Starts a schema registry, in a node or with `tidelog schema server`.
//!
//! If the brokers have passwords, each caller logs in as a Kafka user and has that user's rights. Otherwise all callers
//! have the rights of the registry itself.

use std::path::{Path, PathBuf};

use clap::Args;
use tidelog_registry::Status;
use tidelog_registry_client::LocalRegistry;
use tidelog_registry_server::{Config, DEFAULT_ADDRESS, FILE_SHARES, Plan, Reader};
use tidelog_service::rest::Running;

use crate::error::CommandError;
use crate::http_auth::HttpAuth;
use crate::rest_service::{self, Logins, Names, Port};
use crate::services::{Host, Rules, Service, Services};
use tidelog_server::server::Server;
use tidelog_service::advertise::Advertise;
use tidelog_service::client::bootstrap_address;

const SERVICE: &str = "the schema registry";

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

/// Arguments of `tidelog schema server`.
#[derive(Clone, Debug, Args)]
pub(super) struct ServerArgs {
    /// Connect to these brokers [default: bootstrap.servers in --command-config, or else 127.0.0.1:9092]
    #[arg(short, long, value_name = "HOST:PORT,...", value_delimiter = ',', value_parser = bootstrap_address)]
    bootstrap_server: Vec<Advertise>,
    /// Read the registry's settings and its Kafka login from this properties file
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Serve the REST API on this address [default: listeners in --command-config, or else 127.0.0.1:8081]
    #[arg(long, value_name = "HOST:PORT")]
    listen: Option<String>,
    /// Require a login from this file of USER:PASSWORD lines, or pass `none` for no login; if the registry has a Kafka
    /// password, callers need a Kafka login instead, which `kafka` allows without HTTPS [default: only on loopback, or
    /// with HTTPS and a Kafka login]
    #[arg(long, value_name = "FILE")]
    http_auth: Option<PathBuf>,
    /// Accept this name in the Host header on a loopback listener without a password; can be repeated [default: only IP
    /// addresses and names without dots]
    #[arg(long = "http-host", value_name = "NAME")]
    http_hosts: Vec<String>,
}

/// A registry whose settings have been read and whose port is bound.
struct Bound {
    config: Config,
    port: Port,
}

impl RegistryArgs {
    pub(crate) fn bind(&self) -> Result<Option<Box<dyn Service>>, String> {
        let Some(address) = &self.schema_registry else { return Ok(None) };
        let file = self.schema_registry_config.as_deref();
        let names =
            Names { service: SERVICE, config_flag: "--schema-registry-config", listen_flag: "--schema-registry" };
        Bound::new(file, address.as_deref(), names).map(|bound| Some(Box::new(bound) as _))
    }
}

impl Bound {
    fn new(file: Option<&Path>, address: Option<&str>, names: Names) -> Result<Self, String> {
        let mut config = file.map(Config::read).transpose().map_err(|error| error.to_string())?.unwrap_or_default();
        let port = Port::bind(names, address, std::mem::take(&mut config.port), DEFAULT_ADDRESS, &config.client)?;
        Ok(Self { config, port })
    }

    fn open(
        self,
        Logins { bootstrap, security, callers }: Logins,
        rules: &Rules<'_>,
        server: Option<&Server>,
    ) -> Result<(LocalRegistry, (Running<Status>, Reader)), String> {
        let (url, endpoint) = self.port.open(&callers.identity, rules, server)?;
        let tls = endpoint.tls.as_ref().map(|tls| tls.local_client(None)).transpose()?;
        let plan = Plan { config: self.config, endpoint, bootstrap, security, callers };
        let (url, handles) = rest_service::started(SERVICE, url, tidelog_registry_server::start(plan))?;
        Ok((LocalRegistry { url, tls }, handles))
    }
}

impl Service for Bound {
    fn flag(&self) -> &'static str {
        self.port.names.listen_flag
    }

    fn file_shares(&self) -> usize {
        FILE_SHARES
    }

    fn start(mut self: Box<Self>, host: &Host<'_>, running: &mut Services) -> Result<(), CommandError> {
        if host.private.is_some() {
            self.config.retry_quickly();
        }
        let logins = Logins::in_node(&self.port, &self.config.client, host)?;
        let (address, (registry, reader)) = self.open(logins, &host.rules, host.node())?;
        running.urls.push(("Schema registry", address.url.clone()));
        running.metrics.push(Box::new(registry.metrics));
        running.registry = Some(address);
        running.stops.push(Box::pin(reader.clone().announce_stop()));
        running.schemas = Some(reader);
        Ok(())
    }
}

/// Runs a registry until the process receives a stop signal.
pub(super) fn run(args: &ServerArgs) -> Result<(), CommandError> {
    let auth = HttpAuth::read(args.http_auth.as_deref())?;
    let bound = Bound::new(args.command_config.as_deref(), args.listen.as_deref(), Names::of_command(SERVICE))?;
    let logins = Logins::connect(&bound.port, &bound.config.client, &args.bootstrap_server, &auth)?;
    let rules = Rules { auth: &auth, hosts: &args.http_hosts };
    rest_service::run_until_signal(SERVICE, || {
        let (_, (running, reader)) = bound.open(logins, &rules, None)?;
        Ok((running, reader.announce_stop()))
    })
}
