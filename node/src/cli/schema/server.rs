//! Starts a schema registry, in a node or with `tidelog schema server`.
//!
//! If the brokers have passwords, each caller logs in as a Kafka user and has that user's rights. Otherwise all callers
//! have the rights of the registry itself.

use std::path::{Path, PathBuf};

use clap::Args;
use tidelog_registry::Status;
use tidelog_registry_server::{Config, DEFAULT_ADDRESS, Plan, Reader};
use tidelog_service::registry_client::LocalRegistry;
use tidelog_service::rest::Running;

use crate::advertise::Advertise;
use crate::cli::console::HttpAuth;
use crate::cli::error::CommandError;
use crate::cli::rest_service::{self, Logins, Names, Port, Rules};
use crate::client::bootstrap_address;
use crate::server::Server;

const SERVICE: &str = "the schema registry";

/// The arguments of `tidelog node` that configure the schema registry.
#[derive(Clone, Debug, Default, Args)]
#[non_exhaustive]
pub struct RegistryArgs {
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
pub(in crate::cli) struct Bound {
    config: Config,
    port: Port,
}

impl RegistryArgs {
    pub(in crate::cli) fn bind(&self) -> Result<Option<Bound>, String> {
        let Some(address) = &self.schema_registry else { return Ok(None) };
        let file = self.schema_registry_config.as_deref();
        let names =
            Names { service: SERVICE, config_flag: "--schema-registry-config", listen_flag: "--schema-registry" };
        Bound::new(file, address.as_deref(), names).map(Some)
    }
}

impl Bound {
    fn new(file: Option<&Path>, address: Option<&str>, names: Names) -> Result<Self, String> {
        let mut config = file.map(Config::read).transpose().map_err(|error| error.to_string())?.unwrap_or_default();
        let port = Port::bind(names, address, std::mem::take(&mut config.port), DEFAULT_ADDRESS, &config.client)?;
        Ok(Self { config, port })
    }

    /// Starts the registry as a client of `server`. Returns its address and its handles.
    pub(in crate::cli) fn start_in_node(
        self,
        server: &Server,
        rules: &Rules<'_>,
        has_authorizer: bool,
    ) -> Result<(LocalRegistry, (Running<Status>, Reader)), String> {
        let logins = Logins::in_node(&self.port, &self.config.client, server, has_authorizer)?;
        self.start(logins, rules, Some(server))
    }

    fn start(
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

/// Runs a registry until the process receives a stop signal.
pub(super) fn run(args: &ServerArgs) -> Result<(), CommandError> {
    let auth = HttpAuth::read(args.http_auth.as_deref())?;
    let bound = Bound::new(args.command_config.as_deref(), args.listen.as_deref(), Names::of_command(SERVICE))?;
    let logins = Logins::connect(&bound.port, &bound.config.client, &args.bootstrap_server, &auth)?;
    let rules = Rules { auth: &auth, hosts: &args.http_hosts };
    rest_service::run_until_signal(SERVICE, || {
        let (LocalRegistry { url, .. }, (running, _)) = bound.start(logins, &rules, None)?;
        Ok((url, running))
    })
}
