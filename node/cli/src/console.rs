//! The flags of `tidelog node` that configure the web console, and its startup.

use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use tidelog_registry_client::{LocalRegistry, RESPONSE_TIMEOUT, RegistryHttp, SettingsError};
use tidelog_rest_server::registry::Reader;
use tidelog_schemas::client::Response;
use tidelog_service::http::Guard;
use tidelog_service::info;

use super::connector::rest;
use super::error::CommandError;
use super::http_auth::{HttpAuth, KAFKA_LOGIN};
use super::scrape_login;
use super::services::{Host, Services};
use tidelog_console::{Registry, Settings, Worker};
use tidelog_service::client::ClientProperties;
use tidelog_service::net::reachable;

/// The admin port of a single-node cluster. Connect workers and Kafka's other services usually take 8081 and up.
pub(super) const DEFAULT_PORT: u16 = 9080;

/// The arguments of `tidelog node` that configure the web console.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct ConsoleArgs {
    /// Serve the web console on the admin port, serve it without its forms, or do not serve it
    #[arg(long = "console", value_name = "MODE", value_enum, default_value_t)]
    mode: Mode,
    /// Require a login from this file of USER:PASSWORD lines for the console, the schema registry, the REST proxy, the
    /// SQL server and the Connect REST API, or pass `none` for no such login; with a SASL listener the first four
    /// require a Kafka login instead, which `kafka` allows without HTTPS [default: those four only on loopback beside
    /// a broker that is not secured, or with a Kafka login on loopback or HTTPS]
    #[arg(long, value_name = "FILE")]
    http_auth: Option<PathBuf>,
    /// Read the console's listener, trust store or shared identity from this file of client properties [default: the
    /// first listener with SCRAM or PLAIN, and its trust store]
    #[arg(long, value_name = "FILE")]
    console_config: Option<PathBuf>,
    /// Show the connectors of the Connect worker at this URL in the console [default: the worker of --connect]
    #[arg(long, value_name = "URL", value_parser = rest::url)]
    connect_url: Option<String>,
    /// Show the schemas of the registry at this URL in the console, and decode messages with them [default: the
    /// registry of --schema-registry]
    #[arg(long, value_name = "URL", value_parser = rest::url)]
    schema_registry_url: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, ValueEnum)]
enum Mode {
    #[default]
    On,
    ReadOnly,
    Off,
}

impl ConsoleArgs {
    pub(super) fn is_enabled(&self) -> bool {
        self.mode != Mode::Off
    }

    fn accounts_file(&self) -> Option<&Path> {
        self.http_auth.as_deref().filter(|file| !["none", KAFKA_LOGIN].map(Path::new).contains(file))
    }

    pub(super) fn http_auth(&self) -> Result<HttpAuth, CommandError> {
        Ok(HttpAuth::read(self.http_auth.as_deref())?)
    }

    /// Fails if a console with Kafka logins would be more open than the operator expects.
    fn check_kafka_login(&self, has_authorizer: bool) -> Result<(), &'static str> {
        if self.accounts_file().is_some() {
            return Err("--http-auth FILE would not protect the console, which accepts every Kafka user: remove it \
                        (tidelog.rest.auth protects the REST API), add a login to --console-config, or pass \
                        --console off");
        }
        if !has_authorizer && self.connect_url.as_ref().is_some_and(|url| url.contains('@')) {
            return Err("every Kafka user would act under the account in --connect-url: set authorizer.class.name, \
                        or remove the account");
        }
        Ok(())
    }

    /// Fails if a console without Kafka logins would be more open than the operator expects.
    fn check_shared_identity(&self, properties: &ClientProperties) -> Result<(), &'static str> {
        match self.http_auth.as_deref() {
            Some(value) if value == Path::new(KAFKA_LOGIN) => {
                Err("--http-auth kafka needs a listener with SCRAM or PLAIN, and no credentials in --console-config")
            }
            None if properties.has_login() || properties.has_certificate() => {
                Err("all users of the console would share the identity in --console-config: also pass --http-auth")
            }
            _ => Ok(()),
        }
    }

    fn properties(&self) -> Result<ClientProperties, CommandError> {
        Ok(self.console_config.as_deref().map(ClientProperties::read).transpose()?.unwrap_or_default())
    }

    /// Lets the console's logins see all metrics of the admin port, even if the console is off.
    pub(super) fn accept_scrapers(&self, host: &Host<'_>) -> Result<(), CommandError> {
        if host.server.restricts_clients() && host.server.admin_address().is_some() {
            let target = host.target(&self.properties()?, "--console-config")?;
            host.server.set_scrape_login(scrape_login::new(host, target));
        }
        Ok(())
    }

    /// Starts the console if the node should have one, and returns its URL.
    pub(super) fn start(&self, host: &Host<'_>, local: &Services) -> Result<Option<String>, CommandError> {
        let Host { server, has_authorizer, .. } = *host;
        let Some(address) = server.admin_address().filter(|_| self.is_enabled()) else { return Ok(None) };
        let properties = self.properties()?;
        let in_config = |why| format!("--console-config: {why}");
        let target = host.target(&properties, "--console-config")?;
        let has_kafka_login = target.has_kafka_login();
        let is_protected = if has_kafka_login {
            self.check_kafka_login(has_authorizer).map_err(str::to_owned)?;
            server.admin_tls().is_some() || self.http_auth.as_deref() == Some(Path::new(KAFKA_LOGIN))
        } else {
            self.check_shared_identity(&properties).map_err(str::to_owned)?;
            self.http_auth.is_some()
        };
        if !address.ip().to_canonical().is_loopback() && !is_protected {
            let hint = match has_kafka_login {
                true => "set tidelog.admin.tls=true, or pass `--http-auth kafka` behind a TLS proxy,",
                false => "pass --http-auth",
            };
            info!("the console is off, because other machines can reach {address}: {hint} to turn it on");
            return Ok(None);
        }
        if server.restricts_clients() && !has_kafka_login && !is_protected {
            info!(
                "the console is off, because the broker is secured and has no passwords: pass --http-auth to turn it on"
            );
            return Ok(None);
        }
        let tls = properties.load_rest_tls().map_err(in_config)?;
        let worker = match &self.connect_url {
            Some(url) => Some(Worker::remote(url, tls)),
            None => local
                .connect
                .clone()
                .map(|api| Worker::local(api, tls, has_kafka_login && has_authorizer))
                .transpose()?,
        };
        let registry = match &self.schema_registry_url {
            Some(url) => {
                let http = RegistryHttp::new(url, &properties, RESPONSE_TIMEOUT);
                Some(Registry::remote(http.map_err(|error| format!("--schema-registry-url: {error}"))?))
            }
            None => {
                let registry = local.schemas.clone().zip(local.registry.clone()).map(local_registry);
                registry.transpose().map_err(|error| error.to_string())?
            }
        };
        let guard = Guard::new(Some(address), host.rules.auth.accounts(), host.rules.hosts.to_vec());
        let settings = Settings {
            guard,
            is_read_only: self.mode == Mode::ReadOnly,
            worker,
            registry,
            sql: local.sql.clone(),
            has_authorizer,
            target,
        };
        tidelog_console::start(settings, server).map_err(|error| {
            format!("could not start the console ({error}): check the limits on threads, or pass --console off")
        })?;
        let scheme = if server.admin_tls().is_some() { "https" } else { "http" };
        let url = format!("{scheme}://{}", reachable(address));
        info!("the console is at {url}");
        Ok(Some(url))
    }
}

fn local_registry((reader, address): (Reader, LocalRegistry)) -> Result<Registry, SettingsError> {
    let http = RegistryHttp::local(address, &ClientProperties::default())?;
    let topic = reader.topic().to_owned();
    Ok(read_directly(reader).with_port(http, topic))
}

fn read_directly(reader: Reader) -> Registry {
    Registry::local(move |path| {
        let reply = reader.clone().get(path);
        Box::pin(async move {
            let reply = reply.await;
            Ok(Response { status: reply.status, body: reply.body.into() })
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kafka_login_neither_drops_nor_shares_an_account() {
        let auth = |value: &str| ConsoleArgs { http_auth: Some(value.into()), ..ConsoleArgs::default() };
        assert!(auth("users").check_kafka_login(true).is_err() && auth("kafka").check_kafka_login(false).is_ok());
        let remote = ConsoleArgs { connect_url: Some("http://a:b@worker".to_owned()), ..auth("kafka") };
        assert!(remote.check_kafka_login(false).is_err() && remote.check_kafka_login(true).is_ok());
    }
}
