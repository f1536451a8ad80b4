//! Starts a REST proxy, in a node or with `tidelog rest-proxy`.
//!
//! If the brokers have passwords, each caller logs in as a Kafka user. With a login in the settings file, all callers
//! share that one instead.

use std::path::PathBuf;

use clap::Args;
use tidelog_rest_server::proxy::{self, Config, Neighbors};

use crate::error::CommandError;
use crate::rest_service::{self, Bound, Launch, ServerFlags, logins};
use crate::services::{Host, Service, Services};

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

impl ProxyArgs {
    pub(super) fn bind(&self) -> Result<Option<Box<dyn Service>>, CommandError> {
        rest_service::bind_in_node::<RestProxy>(self.rest_proxy.as_ref(), self.rest_proxy_config.as_deref())
    }
}

#[derive(Clone, Debug)]
pub(crate) struct RestProxy;

impl Launch for RestProxy {
    type Config = Config;

    const NODE_FLAG: &'static str = "--rest-proxy";
    const NODE_CONFIG_FLAG: &'static str = "--rest-proxy-config";
    const CONFIG_HELP: &'static str =
        "Read the proxy's settings and the brokers' security protocol from this file, such as kafka-rest.properties";
    const AUTH_HELP: &'static str = "Require a login from this file of USER:PASSWORD lines, or pass `none` for no \
        login; callers then share the Kafka login in --command-config; pass `kafka` to require a Kafka login, even \
        without HTTPS [default: only on loopback, or with HTTPS and a Kafka login]";

    fn start_in_node(bound: Bound<Self>, host: &Host<'_>, services: &mut Services) -> Result<(), CommandError> {
        // The name that a caller has used may be that of a load balancer.
        let name = bound.port.address.ip().is_unspecified().then(|| host.server.advertised().host.clone());
        let neighbors = Neighbors { host: name, registry: services.registry.clone() };
        let properties = logins::with_default_protocol(&bound.client);
        let (port, callers) = logins::of_callers_in_node(bound.port, &properties, host)?;
        let result = proxy::start(bound.config, port.endpoint, callers, neighbors);
        services.add("REST proxy", &port.url, rest_service::started::<Self, _>(&port.url, result)?);
        services.proxy_url = Some(port.url);
        Ok(())
    }
}

/// Runs a proxy until the process receives a stop signal.
pub(super) fn run(flags: &ServerFlags<RestProxy>) -> Result<(), CommandError> {
    rest_service::run_alone(flags, logins::of_callers_alone, |config, endpoint, callers| {
        proxy::start(config, endpoint, callers, Neighbors::default())
    })
}
