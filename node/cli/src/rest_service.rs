//! Starts a service with a REST API, in a node or in a process of its own, and checks how callers log in.
//!
//! A service whose callers share one identity needs the operator's confirmation with `--http-auth`, unless it is
//! anonymous and on loopback.

use std::io;
use std::net::{SocketAddr, TcpListener};

use tidelog_sasl::Mechanism;
use tidelog_service::caller::Identity;
use tidelog_service::http::Guard;
use tidelog_service::info;
use tidelog_service::net::reachable;
use tidelog_service::rest::config::PortConfig;
use tidelog_service::rest::{CallerTarget, Endpoint, Running};

use super::client::{check_login, wait_for_broker};
use super::error::CommandError;
use super::http_auth::HttpAuth;
use super::services::{Host, Rules};
use super::signals::Signals;
use tidelog_server::server::Server;
use tidelog_service::advertise::Advertise;
use tidelog_service::client::{ClientProperties, Security};
use tidelog_service::limits;
use tidelog_service::tls::{ClientTls, ServerTls, TlsSettings};

/// How messages name a service and its flags.
#[derive(Clone, Copy)]
pub(super) struct Names {
    pub(super) service: &'static str,
    pub(super) config_flag: &'static str,
    pub(super) listen_flag: &'static str,
}

impl Names {
    pub(super) fn of_command(service: &'static str) -> Self {
        Self { service, config_flag: "--command-config", listen_flag: "--listen" }
    }
}

/// The bound port of a service that has not started.
pub(super) struct Port {
    pub(super) names: Names,
    pub(super) address: SocketAddr,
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
    pub(super) fn validate(&self, identity: &Identity, auth: &HttpAuth) -> Result<(), String> {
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
            _ => return Ok(()),
        };
        Err(why)
    }

    /// Returns the URL and the endpoint, if they are valid. `server` is the broker in this process, if there is one.
    pub(super) fn open(
        mut self,
        identity: &Identity,
        rules: &Rules<'_>,
        server: Option<&Server>,
    ) -> Result<(String, Endpoint), String> {
        self.tls = self.tls.or_else(|| server?.admin_tls().cloned());
        self.validate(identity, rules.auth)?;
        let Self { address, listener, tls, .. } = self;
        let url = format!("{}://{}", if tls.is_some() { "https" } else { "http" }, reachable(address));
        let guard = Guard::new(Some(address), rules.auth.accounts(), rules.hosts.to_vec());
        Ok((url, Endpoint { listener, tls, guard, node: server.map(Server::access) }))
    }
}

/// The brokers and the identities of a service that has a login of its own, and of its callers.
pub(super) struct Logins {
    pub(super) bootstrap: Vec<(String, u16)>,
    pub(super) security: Security,
    pub(super) callers: CallerTarget,
}

impl Logins {
    /// Chooses the listeners of the broker in this process.
    pub(super) fn in_node(port: &Port, properties: &ClientProperties, host: &Host<'_>) -> Result<Self, CommandError> {
        let Names { service, config_flag: flag, .. } = port.names;
        let has_acls = host.has_authorizer;
        let (bootstrap, Identity::Shared(security)) = host.target(properties, flag)?.into_parts() else {
            return Err(format!("{service} needs a Kafka login of its own: put one into {flag} FILE").into());
        };
        let (login_bootstrap, identity) = host.target(&ClientProperties::default(), flag)?.into_parts();
        let callers = match identity {
            Identity::PerUser { .. } => CallerTarget { bootstrap: login_bootstrap, identity, has_acls },
            // The callers of an anonymous service are anonymous too, and ACLs may treat their addresses differently.
            Identity::Shared(_) => shared_identity(&bootstrap, &security, has_acls && !port.has_own_identity),
        };
        Ok(Self { bootstrap, security, callers })
    }

    /// Reads the logins of a service in a process of its own, and checks them with the brokers.
    pub(super) fn connect(
        port: &Port,
        properties: &ClientProperties,
        flag: &[Advertise],
        auth: &HttpAuth,
    ) -> Result<Self, CommandError> {
        let bootstrap = bootstrap(flag, properties)?;
        let security = Security::load(properties).map_err(in_file)?;
        let callers = match security.mechanism().filter(takes_password) {
            // With a file of accounts, the operator has chosen the service's identity for all callers.
            Some(own) if !matches!(auth, HttpAuth::Accounts(_)) => CallerTarget {
                bootstrap: bootstrap.clone(),
                identity: identity_per_user(properties, own)?,
                has_acls: true,
            },
            _ => shared_identity(&bootstrap, &security, false),
        };
        port.validate(&callers.identity, auth)?;
        check_brokers(&bootstrap, Some(&security))?;
        Ok(Self { bootstrap, security, callers })
    }
}

fn shared_identity(bootstrap: &[(String, u16)], security: &Security, has_acls: bool) -> CallerTarget {
    CallerTarget { bootstrap: bootstrap.to_vec(), identity: Identity::Shared(security.clone()), has_acls }
}

/// Confluent's files name the brokers even if they have no security settings.
pub(super) fn with_default_protocol(properties: &ClientProperties) -> ClientProperties {
    let is_plain = properties.get("bootstrap.servers").is_some()
        && properties.get("security.protocol").is_none()
        && !properties.has_login();
    properties.overlay(is_plain.then_some(("security.protocol", "PLAINTEXT")).into_iter())
}

/// Reports the result of starting a service.
pub(super) fn started<T>(service: &str, url: String, result: io::Result<T>) -> Result<(String, T), String> {
    let running = result.map_err(|error| format!("could not start {service}: {error}"))?;
    info!("{service} is at {url}");
    Ok((url, running))
}

pub(super) fn in_file(why: String) -> String {
    format!("--command-config: {why}")
}

/// Returns the brokers in `--bootstrap-server`, or else in the settings file, or else the local one.
pub(super) fn bootstrap(flag: &[Advertise], properties: &ClientProperties) -> Result<Vec<(String, u16)>, String> {
    let mut servers: Vec<_> = flag.iter().map(|it| (it.host.clone(), it.port)).collect();
    if servers.is_empty() {
        servers = properties.bootstrap().map_err(in_file)?;
    }
    if servers.is_empty() {
        servers.push(("127.0.0.1".to_owned(), 9092));
    }
    Ok(servers)
}

pub(super) fn takes_password(mechanism: &Mechanism) -> bool {
    *mechanism != Mechanism::OAuthBearer
}

/// Lets each caller log in with this mechanism, and with the protocol and the trust store of the settings file.
pub(super) fn identity_per_user(properties: &ClientProperties, mechanism: Mechanism) -> Result<Identity, String> {
    let load_tls = || properties.load_tls()?.map_or_else(|| ClientTls::load(&TlsSettings::default()), Ok);
    let tls = properties.protocol().map_err(in_file)?.has_tls.then(load_tls).transpose().map_err(in_file)?;
    Ok(Identity::PerUser { tls, mechanisms: vec![mechanism] })
}

/// Fails if no broker is reachable, or if the brokers reject the service's own login.
pub(super) fn check_brokers(bootstrap: &[(String, u16)], own: Option<&Security>) -> Result<(), CommandError> {
    wait_for_broker(bootstrap, limits::CLIENT_REACH_MAX, "--bootstrap-server HOST:PORT")?;
    Ok(own.map_or(Ok(()), |security| check_login(bootstrap, security.clone()))?)
}

/// Starts a service, and waits for a stop signal. `start` also returns what to do after that.
pub(super) fn run_until_signal<S: 'static, F: Future<Output = ()>>(
    service: &str,
    start: impl FnOnce() -> Result<(Running<S>, F), String>,
) -> Result<(), CommandError> {
    let (runtime, mut signals) = catch_signals()?;
    let (running, stop) = start()?;
    runtime.block_on(async {
        tokio::select! {
            () = signals.next() => {
                stop.await;
                Ok(())
            }
            _ = running.failed => Err(format!("{service} has failed; the log has the cause").into()),
        }
    })
}

/// Returns the stop signals, and a runtime in which to wait for them.
pub(super) fn catch_signals() -> Result<(tokio::runtime::Runtime, Signals), CommandError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| format!("could not start the async runtime ({error}): check the limits"))?;
    let signals = runtime.block_on(async { Signals::new() });
    let signals = signals.map_err(|error| format!("could not install the signal handlers ({error}): try again"))?;
    Ok((runtime, signals))
}
