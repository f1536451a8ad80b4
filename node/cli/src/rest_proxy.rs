//! Starts a REST proxy, in a node or with `tidelog rest-proxy`.
//!
//! If the brokers have passwords, each caller logs in as a Kafka user. With a login in the settings file, all callers
//! share that one instead.

use std::path::{Path, PathBuf};

use clap::Args;
use tidelog_proxy_server::{Config, DEFAULT_ADDRESS, FILE_SHARES, Plan};
use tidelog_service::caller::Identity;
use tidelog_service::rest::CallerTarget;

use super::error::CommandError;
use super::http_auth::HttpAuth;
use super::rest_service::{self, Names, Port, in_file};
use super::services::{Host, Rules, Service, Services};
use tidelog_service::advertise::Advertise;
use tidelog_service::client::{ClientProperties, Security, bootstrap_address};

const SERVICE: &str = "the REST proxy";

/// The arguments of `tidelog node` that configure the REST proxy.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct ProxyArgs {
    /// Run a REST proxy in this process, on this address or else on 127.0.0.1:8082 [default: off]
    #[arg(long, value_name = "HOST:PORT", num_args = 0..=1)]
    rest_proxy: Option<Option<String>>,
    /// Read the REST proxy's settings from this properties file [default: none]
    #[arg(long, value_name = "FILE", requires = "rest_proxy")]
    rest_proxy_config: Option<PathBuf>,
}

/// Arguments of `tidelog rest-proxy`.
#[derive(Clone, Debug, Args)]
pub(crate) struct RestProxyArgs {
    /// Connect to these brokers [default: bootstrap.servers in --command-config, or else 127.0.0.1:9092]
    #[arg(short, long, value_name = "HOST:PORT,...", value_delimiter = ',', value_parser = bootstrap_address)]
    bootstrap_server: Vec<Advertise>,
    /// Read the proxy's settings and the brokers' security protocol from this file, such as kafka-rest.properties
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Serve the REST API on this address [default: listeners in --command-config, or else 127.0.0.1:8082]
    #[arg(long, value_name = "HOST:PORT")]
    listen: Option<String>,
    /// Require a login from this file of USER:PASSWORD lines, or pass `none` for no login; callers then share the Kafka
    /// login in --command-config; pass `kafka` to require a Kafka login, even without HTTPS [default: only on loopback,
    /// or with HTTPS and a Kafka login]
    #[arg(long, value_name = "FILE")]
    http_auth: Option<PathBuf>,
    /// Accept this name in the Host header on a loopback listener without a password; can be repeated [default: only IP
    /// addresses and names without dots]
    #[arg(long = "http-host", value_name = "NAME")]
    http_hosts: Vec<String>,
}

/// A proxy whose settings have been read and whose port is bound.
struct Bound {
    config: Config,
    port: Port,
}

impl ProxyArgs {
    pub(super) fn bind(&self) -> Result<Option<Box<dyn Service>>, String> {
        let Some(address) = &self.rest_proxy else { return Ok(None) };
        let names = Names { service: SERVICE, config_flag: "--rest-proxy-config", listen_flag: "--rest-proxy" };
        Bound::new(self.rest_proxy_config.as_deref(), address.as_deref(), names).map(|bound| Some(Box::new(bound) as _))
    }
}

impl Bound {
    fn new(file: Option<&Path>, address: Option<&str>, names: Names) -> Result<Self, String> {
        let mut config = file.map(Config::read).transpose().map_err(|error| error.to_string())?.unwrap_or_default();
        let port = Port::bind(names, address, std::mem::take(&mut config.port), DEFAULT_ADDRESS, &config.client)?;
        Ok(Self { config, port })
    }
}

impl Service for Bound {
    fn flag(&self) -> &'static str {
        self.port.names.listen_flag
    }

    fn file_shares(&self) -> usize {
        FILE_SHARES
    }

    fn start(self: Box<Self>, host: &Host<'_>, running: &mut Services) -> Result<(), CommandError> {
        let Host { server, rules, has_authorizer, .. } = host;
        let properties = rest_service::with_default_protocol(&self.config.client);
        let (bootstrap, identity) = host.target(&properties, self.port.names.config_flag)?.into_parts();
        let node = host.node();
        // The name that a caller has used may be that of a load balancer.
        let host = self.port.address.ip().is_unspecified().then(|| server.advertised().host.clone());
        let (url, endpoint) = self.port.open(&identity, rules, node)?;
        let callers = CallerTarget { bootstrap, identity, has_acls: *has_authorizer };
        let plan = Plan { config: self.config, endpoint, callers, host, local_registry: running.registry.clone() };
        let (url, proxy) = rest_service::started(SERVICE, url, tidelog_proxy_server::start(plan))?;
        running.proxy_url = Some(url.clone());
        running.urls.push(("REST proxy", url));
        running.metrics.push(Box::new(proxy.metrics));
        Ok(())
    }
}

/// Callers log in with their own passwords if the settings have none, or if the operator asks for that.
fn identity(properties: &ClientProperties, auth: &HttpAuth) -> Result<Identity, CommandError> {
    if properties.protocol().map_err(in_file)?.has_sasl && (!properties.has_login() || matches!(auth, HttpAuth::Kafka))
    {
        let mechanism = properties.mechanism().map_err(in_file)?;
        if rest_service::takes_password(&mechanism) {
            return Ok(rest_service::identity_per_user(properties, mechanism)?);
        }
    }
    Ok(Security::load(properties).map(Identity::Shared).map_err(in_file)?)
}

/// Runs a proxy until the process receives a stop signal.
pub(super) fn run(args: &RestProxyArgs) -> Result<(), CommandError> {
    let auth = HttpAuth::read(args.http_auth.as_deref())?;
    let Bound { config, port } =
        Bound::new(args.command_config.as_deref(), args.listen.as_deref(), Names::of_command(SERVICE))?;
    let bootstrap = rest_service::bootstrap(&args.bootstrap_server, &config.client)?;
    let identity = identity(&config.client, &auth)?;
    let (url, endpoint) = port.open(&identity, &Rules { auth: &auth, hosts: &args.http_hosts }, None)?;
    rest_service::check_brokers(&bootstrap, if let Identity::Shared(own) = &identity { Some(own) } else { None })?;
    let callers = CallerTarget { bootstrap, identity, has_acls: false };
    let plan = Plan { config, endpoint, callers, host: None, local_registry: None };
    rest_service::run_until_signal(SERVICE, || {
        let (_, running) = rest_service::started(SERVICE, url, tidelog_proxy_server::start(plan))?;
        Ok((running, std::future::ready(())))
    })
}
