//! Starts a schema registry, in a node or with `tidelog schema server`.
//!
//! If the brokers have passwords, each caller logs in as a Kafka user and has that user's rights. Otherwise all callers
//! have the rights of the registry itself.

use std::path::{Path, PathBuf};

use clap::Args;
use tidelog_registry::Status;
use tidelog_registry_server::{Config, DEFAULT_ADDRESS, Plan, Reader};
use tidelog_service::caller::Identity;
use tidelog_service::registry_client::LocalRegistry;
use tidelog_service::rest::{CallerTarget, Running};

use crate::advertise::Advertise;
use crate::cli::console::HttpAuth;
use crate::cli::error::CommandError;
use crate::cli::rest_service::{self, Names, Port, Rules};
use crate::client::{ClientProperties, Security, bootstrap_address};
use crate::console::Target;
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

/// The brokers and the identities of a registry and of its callers.
struct Logins {
    bootstrap: Vec<(String, u16)>,
    security: Security,
    callers: CallerTarget,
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
        let flag = self.port.names.config_flag;
        let own = Target::choose(server.listeners(), &self.config.client).map_err(|why| format!("{flag}: {why}"))?;
        let (bootstrap, Identity::Shared(security)) = own.into_parts() else {
            return Err(format!("the schema registry needs a Kafka login of its own: put one into {flag} FILE"));
        };
        let (login_bootstrap, identity) =
            Target::choose(server.listeners(), &ClientProperties::default())?.into_parts();
        let callers = match identity {
            Identity::PerUser { .. } => CallerTarget { bootstrap: login_bootstrap, identity, has_acls: has_authorizer },
            Identity::Shared(_) => self.shared_identity(&bootstrap, &security, has_authorizer),
        };
        self.start(Logins { bootstrap, security, callers }, rules, Some(server))
    }

    /// The callers of an anonymous registry are anonymous too, and ACLs may treat their addresses differently.
    fn shared_identity(&self, bootstrap: &[(String, u16)], security: &Security, has_acls: bool) -> CallerTarget {
        let identity = Identity::Shared(security.clone());
        CallerTarget { bootstrap: bootstrap.to_vec(), identity, has_acls: has_acls && !self.port.has_own_identity }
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
    let properties = &bound.config.client;
    let bootstrap = rest_service::bootstrap(&args.bootstrap_server, properties)?;
    let security = Security::load(properties).map_err(rest_service::in_file)?;
    let callers = match security.mechanism().filter(rest_service::takes_password) {
        // With a file of accounts, the operator has chosen the registry's identity for all callers.
        Some(own) if !matches!(auth, HttpAuth::Accounts(_)) => {
            let identity = rest_service::identity_per_user(properties, own)?;
            CallerTarget { bootstrap: bootstrap.clone(), identity, has_acls: true }
        }
        _ => bound.shared_identity(&bootstrap, &security, false),
    };
    bound.port.validate(&callers.identity, &auth)?;
    rest_service::check_brokers(&bootstrap, Some(&security))?;
    let rules = Rules { auth: &auth, hosts: &args.http_hosts };
    rest_service::run_until_signal(SERVICE, || {
        let (LocalRegistry { url, .. }, (running, _)) =
            bound.start(Logins { bootstrap, security, callers }, &rules, None)?;
        Ok((url, running))
    })
}
