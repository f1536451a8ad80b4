//! Binds the port of a service, and checks that it is not more open than the operator expects.
//!
//! A service whose callers share one identity needs the operator's confirmation with `--http-auth`, unless it is
//! anonymous, on loopback, and not beside a broker that restricts its clients.

use std::net::{SocketAddr, TcpListener};

use tidelog_rest_server::Endpoint;
use tidelog_rest_server::config::PortConfig;
use tidelog_server::server::Server;
use tidelog_service::caller::Identity;
use tidelog_service::client::ClientProperties;
use tidelog_service::http::Guard;
use tidelog_service::net::reachable;
use tidelog_service::tls::{ClientTls, ServerTls};

use crate::error::CommandError;
use crate::http_auth::HttpAuth;
use crate::services::Rules;

/// How messages name a service and its flags.
#[derive(Clone, Copy)]
pub(super) struct Names {
    pub(super) service: &'static str,
    pub(super) config_flag: &'static str,
    pub(super) listen_flag: &'static str,
}

/// The bound port of a service that has not started.
pub(crate) struct Port {
    pub(super) names: Names,
    pub(crate) address: SocketAddr,
    /// Whether the settings file has a Kafka login or a client certificate.
    pub(super) has_own_identity: bool,
    listener: TcpListener,
    tls: Option<ServerTls>,
}

impl Port {
    /// `flag` takes precedence over the address in `config`.
    pub(super) fn bind(
        names: Names,
        flag: Option<&str>,
        config: PortConfig,
        default: &str,
        client: &ClientProperties,
    ) -> Result<Self, String> {
        let wanted = flag.or(config.address.as_deref()).unwrap_or(default);
        let bound = TcpListener::bind(wanted).and_then(|listener| Ok((listener.local_addr()?, listener)));
        let (address, listener) = bound.map_err(|error| {
            format!("{} could not listen on {wanted} ({error}): pass {} HOST:PORT", names.service, names.listen_flag)
        })?;
        Ok(Self {
            names,
            address,
            has_own_identity: client.has_login() || client.has_certificate(),
            listener,
            tls: config.tls,
        })
    }

    /// Fails if the port would be more open than the operator expects.
    fn validate(&self, identity: &Identity, auth: &HttpAuth, server: Option<&Server>) -> Result<(), String> {
        let Self { names: Names { service, config_flag, .. }, address, .. } = self;
        let is_local = address.ip().to_canonical().is_loopback();
        let needs_certificate = self.tls.as_ref().is_some_and(|tls| tls.requires_certificate());
        let why = match (matches!(identity, Identity::PerUser { .. }), auth) {
            (true, HttpAuth::Accounts(_)) => {
                format!("--http-auth FILE would not protect {service}, which accepts every Kafka user: remove it")
            }
            (true, HttpAuth::Unset | HttpAuth::None) if !is_local && self.tls.is_none() => format!(
                "other machines would send Kafka passwords to {service} on {address} in plain text: configure HTTPS, \
                 or pass `--http-auth kafka` behind a TLS proxy"
            ),
            (false, HttpAuth::Kafka) => {
                format!("--http-auth kafka needs brokers with SCRAM or PLAIN, so that callers of {service} can log in")
            }
            (false, HttpAuth::Unset) if !needs_certificate && self.has_own_identity => format!(
                "all callers of {service} would share the identity in {config_flag}: pass --http-auth FILE, or \
                 `--http-auth none`"
            ),
            (false, HttpAuth::Unset) if !needs_certificate && !is_local => format!(
                "other machines can reach {service} on {address}: pass --http-auth FILE, or `--http-auth none` to let \
                 anyone use it"
            ),
            (false, HttpAuth::Unset) if !needs_certificate && server.is_some_and(Server::restricts_clients) => format!(
                "the broker is secured, but {service} on {address} would need no login: pass --http-auth FILE, or \
                 `--http-auth none` to let anyone use it"
            ),
            _ => return Ok(()),
        };
        Err(why)
    }

    /// Fails unless the port is safe with this identity. `server` is the broker in this process, if there is one.
    pub(super) fn open(
        mut self,
        identity: &Identity,
        rules: &Rules<'_>,
        server: Option<&Server>,
    ) -> Result<OpenPort, String> {
        self.tls = self.tls.or_else(|| server?.admin_tls().cloned());
        self.validate(identity, rules.auth, server)?;
        let Self { address, listener, tls, .. } = self;
        let url = format!("{}://{}", if tls.is_some() { "https" } else { "http" }, reachable(address));
        let guard = Guard::new(Some(address), rules.auth.accounts(), rules.hosts.to_vec());
        Ok(OpenPort { url, endpoint: Endpoint { listener, tls, guard, node: server.map(Server::access) } })
    }
}

/// A port that is safe to serve.
pub(crate) struct OpenPort {
    pub(crate) url: String,
    pub(crate) endpoint: Endpoint,
}

impl OpenPort {
    /// Returns the TLS settings with which a client in this process trusts the port.
    pub(crate) fn local_tls(&self) -> Result<Option<ClientTls>, CommandError> {
        Ok(self.endpoint.tls.as_ref().map(|tls| tls.local_client(None)).transpose()?)
    }
}
