//! Chooses the brokers and the logins of a service and of its callers, and opens its port if that choice is safe.
//!
//! | Service | Beside a broker | In a process of its own |
//! |---|---|---|
//! | Has a login of its own: the schema registry and the SQL server | [`with_own_in_node`] | [`with_own_alone`] |
//! | Only acts for its callers: the REST proxy | [`of_callers_in_node`] | [`of_callers_alone`] |

use tidelog_rest_server::{Brokers, CallerTarget};
use tidelog_sasl::Mechanism;
use tidelog_service::advertise::Advertise;
use tidelog_service::caller::Identity;
use tidelog_service::client::{ClientProperties, Security};
use tidelog_service::limits;
use tidelog_service::tls::{ClientTls, TlsSettings};

use super::port::{Names, OpenPort, Port};
use crate::client::{check_login, wait_for_broker};
use crate::error::CommandError;
use crate::http_auth::HttpAuth;
use crate::services::{Host, Rules};

/// Chooses the listeners of the broker in this process. If one has passwords, each caller logs in there.
pub(crate) fn with_own_in_node(
    port: Port,
    properties: &ClientProperties,
    host: &Host<'_>,
) -> Result<(OpenPort, Brokers), CommandError> {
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
    let port = port.open(&callers.identity, &host.rules, host.node())?;
    Ok((port, Brokers { bootstrap, security, callers }))
}

/// Reads the service's login, and checks it with the brokers. If it is a password, each caller needs one too.
pub(crate) fn with_own_alone(
    port: Port,
    properties: &ClientProperties,
    flag: &[Advertise],
    rules: &Rules<'_>,
) -> Result<(OpenPort, Brokers), CommandError> {
    let bootstrap = bootstrap(flag, properties)?;
    let security = Security::load(properties).map_err(in_file)?;
    let callers = match security.mechanism().filter(takes_password) {
        // With a file of accounts, the operator has chosen the service's identity for all callers.
        Some(own) if !matches!(rules.auth, HttpAuth::Accounts(_)) => {
            CallerTarget { bootstrap: bootstrap.clone(), identity: identity_per_user(properties, own)?, has_acls: true }
        }
        _ => shared_identity(&bootstrap, &security, false),
    };
    let port = port.open(&callers.identity, rules, None)?;
    check_brokers(&bootstrap, Some(&security))?;
    Ok((port, Brokers { bootstrap, security, callers }))
}

/// Chooses a listener of the broker in this process. With a login in the settings, all callers share that one.
pub(crate) fn of_callers_in_node(
    port: Port,
    properties: &ClientProperties,
    host: &Host<'_>,
) -> Result<(OpenPort, CallerTarget), CommandError> {
    let (bootstrap, identity) = host.target(properties, port.names.config_flag)?.into_parts();
    let port = port.open(&identity, &host.rules, host.node())?;
    Ok((port, CallerTarget { bootstrap, identity, has_acls: host.has_authorizer }))
}

/// Reads the login that the callers share, if there is one, and checks it with the brokers.
pub(crate) fn of_callers_alone(
    port: Port,
    properties: &ClientProperties,
    flag: &[Advertise],
    rules: &Rules<'_>,
) -> Result<(OpenPort, CallerTarget), CommandError> {
    let bootstrap = bootstrap(flag, properties)?;
    let identity = identity_of_callers(properties, rules.auth)?;
    let port = port.open(&identity, rules, None)?;
    check_brokers(&bootstrap, if let Identity::Shared(shared) = &identity { Some(shared) } else { None })?;
    Ok((port, CallerTarget { bootstrap, identity, has_acls: false }))
}

/// Callers log in with their own passwords if the settings have none, or if the operator asks for that.
fn identity_of_callers(properties: &ClientProperties, auth: &HttpAuth) -> Result<Identity, CommandError> {
    if properties.protocol().map_err(in_file)?.has_sasl && (!properties.has_login() || matches!(auth, HttpAuth::Kafka))
    {
        let mechanism = properties.mechanism().map_err(in_file)?;
        if takes_password(&mechanism) {
            return Ok(identity_per_user(properties, mechanism)?);
        }
    }
    Ok(Security::load(properties).map(Identity::Shared).map_err(in_file)?)
}

fn shared_identity(bootstrap: &[(String, u16)], security: &Security, has_acls: bool) -> CallerTarget {
    CallerTarget { bootstrap: bootstrap.to_vec(), identity: Identity::Shared(security.clone()), has_acls }
}

/// Confluent's files name the brokers even if they have no security settings.
pub(crate) fn with_default_protocol(properties: &ClientProperties) -> ClientProperties {
    let is_plain = properties.get("bootstrap.servers").is_some()
        && properties.get("security.protocol").is_none()
        && !properties.has_login();
    properties.overlay(is_plain.then_some(("security.protocol", "PLAINTEXT")).into_iter())
}

fn in_file(why: String) -> String {
    format!("--command-config: {why}")
}

/// Returns the brokers in `--bootstrap-server`, or else in the settings file, or else the local one.
fn bootstrap(flag: &[Advertise], properties: &ClientProperties) -> Result<Vec<(String, u16)>, String> {
    let mut servers: Vec<_> = flag.iter().map(|it| (it.host.clone(), it.port)).collect();
    if servers.is_empty() {
        servers = properties.bootstrap().map_err(in_file)?;
    }
    if servers.is_empty() {
        servers.push(("127.0.0.1".to_owned(), 9092));
    }
    Ok(servers)
}

fn takes_password(mechanism: &Mechanism) -> bool {
    *mechanism != Mechanism::OAuthBearer
}

/// Lets each caller log in with this mechanism, and with the protocol and the trust store of the settings file.
fn identity_per_user(properties: &ClientProperties, mechanism: Mechanism) -> Result<Identity, String> {
    let load_tls = || properties.load_tls()?.map_or_else(|| ClientTls::load(&TlsSettings::default()), Ok);
    let tls = properties.protocol().map_err(in_file)?.has_tls.then(load_tls).transpose().map_err(in_file)?;
    Ok(Identity::PerUser { tls, mechanisms: vec![mechanism] })
}

/// Fails if no broker is reachable, or if the brokers reject the service's own login.
fn check_brokers(bootstrap: &[(String, u16)], own: Option<&Security>) -> Result<(), CommandError> {
    wait_for_broker(bootstrap, limits::CLIENT_REACH_MAX, "--bootstrap-server HOST:PORT")?;
    Ok(own.map_or(Ok(()), |security| check_login(bootstrap, security.clone()))?)
}
