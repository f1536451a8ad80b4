//! Starts a schema registry, in a node or with `tidelog schema server`, and decides how its callers log in.
//!
//! If the brokers have passwords, each caller logs in as a Kafka user and has that user's rights. Otherwise all callers
//! have the rights of the registry itself, which the operator must confirm with `--http-auth` unless it is anonymous.

use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};

use clap::Args;
use tidelog_core::sasl::Mechanism;
use tidelog_registry_server::{CallerTarget, Config, DEFAULT_ADDRESS, Metrics, Plan};
use tidelog_service::caller::{Access, Identity};
use tidelog_service::http::Guard;
use tidelog_service::net::reachable;
use tracing::info;

use crate::advertise::Advertise;
use crate::cli::client::{check_login, wait_for_broker};
use crate::cli::console::HttpAuth;
use crate::cli::error::CommandError;
use crate::cli::signals::Signals;
use crate::client::{ClientProperties, Security, bootstrap_address};
use crate::console::Target;
use crate::limits;
use crate::server::Server;
use crate::tls::{ClientTls, TlsSettings};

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
    listener: TcpListener,
    address: SocketAddr,
    /// The flag that names the settings file.
    flag: &'static str,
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
        Bound::new(file, address.as_deref(), ["--schema-registry-config", "--schema-registry"]).map(Some)
    }
}

impl Bound {
    fn new(file: Option<&Path>, address: Option<&str>, [flag, listen_flag]: [&'static str; 2]) -> Result<Self, String> {
        let config = file.map(Config::read).transpose().map_err(|error| error.to_string())?.unwrap_or_default();
        let wanted = address.or(config.address.as_deref()).unwrap_or(DEFAULT_ADDRESS);
        let bound = TcpListener::bind(wanted).and_then(|listener| Ok((listener.local_addr()?, listener)));
        let (address, listener) = bound.map_err(|error| {
            format!("the schema registry could not listen on {wanted} ({error}): pass {listen_flag} HOST:PORT")
        })?;
        Ok(Self { config, listener, address, flag })
    }

    /// Starts the registry as a client of `server`. Returns its URL and its metrics.
    pub(in crate::cli) fn start_in_node(
        mut self,
        server: &Server,
        auth: &HttpAuth,
        hosts: Vec<String>,
        has_authorizer: bool,
    ) -> Result<(String, Metrics), String> {
        let flag = self.flag;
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
        self.config.tls = self.config.tls.or_else(|| server.admin_tls().cloned());
        let (url, running) = self.start(Logins { bootstrap, security, callers }, auth, hosts, Some(server.access()))?;
        Ok((url, running.metrics))
    }

    fn has_own_identity(&self) -> bool {
        self.config.client.has_login() || self.config.client.has_certificate()
    }

    /// The callers of an anonymous registry are anonymous too, and ACLs may treat their addresses differently.
    fn shared_identity(&self, bootstrap: &[(String, u16)], security: &Security, has_acls: bool) -> CallerTarget {
        let identity = Identity::Shared(security.clone());
        CallerTarget { bootstrap: bootstrap.to_vec(), identity, has_acls: has_acls && !self.has_own_identity() }
    }

    /// Fails if the port would be more open than the operator expects.
    fn validate(&self, callers: &CallerTarget, auth: &HttpAuth) -> Result<(), String> {
        let address = self.address;
        let is_local = address.ip().to_canonical().is_loopback();
        let needs_certificate = self.config.tls.as_ref().is_some_and(|tls| tls.requires_certificate());
        let why = match (matches!(callers.identity, Identity::PerUser { .. }), auth) {
            (true, HttpAuth::Accounts(_)) => {
                "--http-auth FILE would not protect the schema registry, which accepts every Kafka user: remove it"
                    .to_owned()
            }
            (true, HttpAuth::Unset | HttpAuth::None) if !is_local && self.config.tls.is_none() => format!(
                "other machines would send Kafka passwords to the schema registry on {address} in plain text: \
                 configure HTTPS, or pass `--http-auth kafka` behind a TLS proxy"
            ),
            (false, HttpAuth::Kafka) => "--http-auth kafka needs brokers with SCRAM or PLAIN".to_owned(),
            (false, HttpAuth::Unset) if !needs_certificate && self.has_own_identity() => format!(
                "all callers of the schema registry would share the identity in {}: pass --http-auth FILE, or \
                 `--http-auth none`",
                self.flag
            ),
            (false, HttpAuth::Unset) if !needs_certificate && !is_local => format!(
                "other machines can reach the schema registry on {address}: pass --http-auth FILE, or \
                 `--http-auth none` to let anyone change schemas"
            ),
            _ => return Ok(()),
        };
        Err(why)
    }

    /// `node` is the access of the broker in this process, if there is one.
    fn start(
        self,
        Logins { bootstrap, security, callers }: Logins,
        auth: &HttpAuth,
        hosts: Vec<String>,
        node: Option<Access>,
    ) -> Result<(String, tidelog_registry_server::Running), String> {
        self.validate(&callers, auth)?;
        let Self { config, listener, address, .. } = self;
        let url = format!("{}://{}", if config.tls.is_some() { "https" } else { "http" }, reachable(address));
        let guard = Guard::new(Some(address), auth.accounts(), hosts);
        let is_embedded = node.is_some();
        let access = node.unwrap_or_default();
        let plan = Plan { config, listener, guard, access, bootstrap, security, callers, is_embedded };
        let running = tidelog_registry_server::start(plan)
            .map_err(|error| format!("could not start the schema registry ({error}): check the limits on threads"))?;
        info!("the schema registry is at {url}");
        Ok((url, running))
    }
}

/// Runs a registry until the process receives a stop signal.
pub(super) fn run(args: &ServerArgs) -> Result<(), CommandError> {
    let auth = HttpAuth::read(args.http_auth.as_deref())?;
    let bound = Bound::new(args.command_config.as_deref(), args.listen.as_deref(), ["--command-config", "--listen"])?;
    let properties = &bound.config.client;
    let in_file = |why: String| format!("--command-config: {why}");
    let mut bootstrap: Vec<_> = args.bootstrap_server.iter().map(|it| (it.host.clone(), it.port)).collect();
    if bootstrap.is_empty() {
        bootstrap = properties.bootstrap().map_err(in_file)?;
    }
    if bootstrap.is_empty() {
        bootstrap.push(("127.0.0.1".to_owned(), 9092));
    }
    let security = Security::load(properties).map_err(in_file)?;
    let callers = match security.mechanism().filter(|own| *own != Mechanism::OAuthBearer) {
        // With a file of accounts, the operator has chosen the registry's identity for all callers.
        Some(own) if !matches!(auth, HttpAuth::Accounts(_)) => {
            let load_tls = || properties.load_tls()?.map_or_else(|| ClientTls::load(&TlsSettings::default()), Ok);
            let tls = security.protocol().has_tls.then(load_tls).transpose().map_err(in_file)?;
            let identity = Identity::PerUser { tls, mechanisms: vec![own] };
            CallerTarget { bootstrap: bootstrap.clone(), identity, has_acls: true }
        }
        _ => bound.shared_identity(&bootstrap, &security, false),
    };
    bound.validate(&callers, &auth)?;
    wait_for_broker(&bootstrap, limits::CLIENT_REACH_MAX, "--bootstrap-server HOST:PORT")?;
    check_login(&bootstrap, security.clone())?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| format!("could not start the async runtime ({error}): check the limits"))?;
    let signals = runtime.block_on(async { Signals::new() });
    let mut signals = signals.map_err(|error| format!("could not install the signal handlers ({error}): try again"))?;
    let (_, running) = bound.start(Logins { bootstrap, security, callers }, &auth, args.http_hosts.clone(), None)?;
    runtime.block_on(async {
        tokio::select! {
            () = signals.next() => Ok(()),
            _ = running.failed => Err("the schema registry has failed; the log has the cause".to_owned().into()),
        }
    })
}
