//! Selects the URL of the schema registry, a Connect worker or a SQL server.
//!
//! The default URLs are on this machine. A command whose brokers are elsewhere uses such a server only if it reports
//! the id of their cluster, so that a command for one cluster does not change another.

use std::net::IpAddr;

use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, FromArgMatches};
use serde_json::Value as Json;
use tidelog_client::{Config, call};
use tidelog_protocol::time::Duration;
use tidelog_rest::Request;
use tidelog_service::client::{ClientProperties, Driver, Security};
use tidelog_service::warn;
use tidelog_service::web::UreqClient;

use super::{PropertySource, runtime};
use crate::error::CommandError;

pub(crate) const CONNECT_URL: &str = "http://127.0.0.1:8083";
pub(crate) const SQL_URL: &str = "http://127.0.0.1:8088";
const TIMEOUT: Duration = Duration::from_secs(5);
/// The raw value of a `--sql-url` without a URL. No argument of a process can have this byte.
pub(crate) const NO_URL: &str = "\0";

/// Validates the URL of a service and strips trailing slashes.
pub(crate) fn parse_url(text: &str) -> Result<String, String> {
    let url = text.trim().trim_end_matches('/');
    let host = url.strip_prefix("http://").or_else(|| url.strip_prefix("https://"));
    match host {
        Some(host) if !host.is_empty() => Ok(url.to_owned()),
        _ => Err("expected http://HOST:PORT or https://HOST:PORT".to_owned()),
    }
}

/// A service with a REST API.
#[derive(Clone, Copy)]
pub(crate) struct Service<'a> {
    name: &'static str,
    /// The client property that has its URL.
    property: &'static str,
    default_url: &'a str,
    /// The resource that has the id of its Kafka cluster, and the JSON pointer to that id.
    cluster_id: (&'static str, &'static str),
    /// Whether one server can serve the clients of several clusters.
    is_shareable: bool,
}

impl Service<'_> {
    pub(crate) const REGISTRY: Self = Self {
        name: "schema registry",
        property: "schema.registry.url",
        default_url: "http://127.0.0.1:8081",
        cluster_id: ("/v1/metadata/id", "/scope/clusters/kafka-cluster"),
        is_shareable: true,
    };
    pub(crate) const CONNECT: Self = Self {
        name: "Connect worker",
        property: "connect.url",
        default_url: CONNECT_URL,
        cluster_id: ("/", "/kafka_cluster_id"),
        is_shareable: false,
    };
    pub(crate) const SQL: Self = Self {
        name: "SQL server",
        property: "sql.url",
        default_url: SQL_URL,
        cluster_id: ("/info", "/KsqlServerInfo/kafkaClusterId"),
        is_shareable: false,
    };

    /// Returns the URL that the user has `named`, or else that of the client properties, or else the default.
    pub(crate) fn url(self, named: Option<&str>, source: &PropertySource) -> Result<String, CommandError> {
        if let Some(url) = named {
            return Ok(url.to_owned());
        }
        let properties = source.read()?;
        if let Some(url) = properties.get(self.property) {
            return Ok(parse_url(url).map_err(|why| source.locate_error(&format!("{}: {why}", self.property)))?);
        }
        let brokers = if source.brokers.is_empty() { properties.bootstrap()? } else { source.brokers.clone() };
        if brokers.is_empty() {
            source.allow_default(&properties, self.default_url)?;
        } else if !brokers.iter().any(|(host, port)| is_loopback(host) && *port == 9092) {
            self.check_default(&brokers, &properties, source.profile.as_deref())?;
        }
        Ok(self.default_url.to_owned())
    }

    /// Fails unless the server at the default URL can be that of these brokers.
    fn check_default(
        self,
        brokers: &[(String, u16)],
        properties: &ClientProperties,
        profile: Option<&str>,
    ) -> Result<(), CommandError> {
        let Self { name, property, default_url, .. } = self;
        let reported = self.reported_cluster();
        let ids = reported.clone().flatten().and_then(|id| Some((id, cluster_of(brokers, properties)?)));
        let (problem, is_fatal) = match (ids, profile) {
            (Some((reported, own)), _) if reported == own => return Ok(()),
            (Some(_), _) => ("belongs to another cluster", profile.is_some() || !self.is_shareable),
            (None, None) => return Ok(()),
            (None, Some(_)) if reported.is_none() => ("does not respond", true),
            // A server that requires a login does not report its cluster.
            (None, Some(_)) => ("may belong to another cluster", !brokers.iter().all(|(host, _)| is_loopback(host))),
        };
        let address = brokers.first().map(|(host, port)| format!("{host}:{port}")).unwrap_or_default();
        let message = match profile {
            Some(profile) => format!(
                "profile {profile} is for {address} and names no {name}, and the one at {default_url} {problem}: pass \
                 a URL, or run `tidelog profile set --profile {profile} {property}=URL`"
            ),
            None => format!("the {name} at {default_url} {problem} than {address}: pass the URL of the one to use"),
        };
        if is_fatal {
            return Err(message.into());
        }
        warn!("{message}");
        Ok(())
    }

    /// Returns `None` if there is no server, and else the id if it reports one. The request has no login.
    #[expect(clippy::option_option, reason = "both cases are described above")]
    fn reported_cluster(self) -> Option<Option<String>> {
        let (path, pointer) = self.cluster_id;
        let url = format!("{}{path}", self.default_url);
        let request = Request { method: "GET", url, headers: Vec::new(), body: Vec::new().into() };
        let response = UreqClient::new(TIMEOUT, TIMEOUT).call(&request, true).ok()?;
        let body: Json = serde_json::from_slice(&response.body).unwrap_or_default();
        Some(body.pointer(pointer).and_then(Json::as_str).filter(|id| !id.is_empty()).map(str::to_owned))
    }
}

fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost") || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

/// Returns the id of the brokers' cluster, if they respond.
fn cluster_of(brokers: &[(String, u16)], properties: &ClientProperties) -> Option<String> {
    let describe = || {
        let config = Config { delivery_timeout: TIMEOUT, ..Config::new(brokers.to_vec()) };
        let security = Security::load(properties).ok()?;
        let request = async { Driver::with_security(config, security).request(call::describe(Some(Vec::new()))).await };
        runtime().ok()?.block_on(request).ok()?.cluster_id
    };
    // The caller's thread may be in a runtime already.
    std::thread::scope(|scope| std::thread::Builder::new().spawn_scoped(scope, describe).ok()?.join().ok()?)
}

/// Tells the default of `--url` or `--sql-url` from the same URL on the command line or in the environment.
///
/// This declares no flag. It must precede the field of that flag, which removes its value from the matches.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct UrlSource {
    is_default: bool,
    is_sql_default: bool,
}

impl UrlSource {
    /// Returns the value of a worker's `--url` if the user, or a program that embeds the commands, has set it.
    pub(crate) fn named(self, url: &str) -> Option<&str> {
        (!self.is_default || url != CONNECT_URL).then_some(url)
    }

    /// Like [`Self::named`], for `--sql-url`.
    pub(crate) fn named_sql(self, url: &str) -> Option<&str> {
        (!self.is_sql_default || url != SQL_URL).then_some(url)
    }
}

impl FromArgMatches for UrlSource {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let has_flag = matches.ids().any(|id| id == "url");
        let is_default = has_flag && matches.value_source("url") == Some(ValueSource::DefaultValue);
        let sql_url = matches.try_get_raw("sql_url").ok().flatten().and_then(|mut values| values.next());
        Ok(Self { is_default, is_sql_default: sql_url.is_some_and(|url| url == NO_URL) })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Args for UrlSource {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::net::TcpListener;

    use tidelog_server::options::Options;

    use super::*;

    #[test]
    fn sql_url_without_a_value_is_the_default_url() {
        let command = crate::ApplyArgs::augment_args(clap::Command::new("apply"));
        let matches = command.get_matches_from(["apply", "-f", "a.sql", "--sql-url"]);
        let args = crate::ApplyArgs::from_arg_matches(&matches).expect("the flags are valid");
        assert_eq!(args.sql_url.as_deref(), Some(Service::SQL.default_url));
    }

    #[test]
    fn default_server_of_another_cluster_is_refused() {
        let directory = tempfile::tempdir().expect("a new directory");
        let data_dir = directory.path().join("data");
        let options = Options { listen: "127.0.0.1:0".to_owned(), data_dir, ..Options::default() };
        let broker = tidelog_server::server::start(&options).expect("a node starts");
        assert!(broker.wait_ready());
        let brokers = [("127.0.0.1".to_owned(), broker.address().port())];
        let properties = ClientProperties::default();
        let own = cluster_of(&brokers, &properties).expect("the broker responds");
        for (service, id, profile, is_refused) in [
            (Service::SQL, own.as_str(), Some("production"), false),
            (Service::SQL, "other", Some("production"), true),
            (Service::CONNECT, "other", None, true),
            (Service::REGISTRY, "other", Some("production"), true),
            (Service::REGISTRY, "other", None, false),
        ] {
            let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
            let url = format!("http://{}", listener.local_addr().expect("it is bound"));
            let keys = service.cluster_id.1.trim_start_matches('/').rsplit('/');
            let body = keys.fold(format!("\"{id}\""), |inner, key| format!("{{\"{key}\":{inner}}}"));
            let server = std::thread::spawn(move || {
                let (mut stream, _) = listener.accept().expect("the client connects");
                BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
                let response = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len());
                stream.write_all(response.as_bytes()).expect("the client reads");
            });
            let result = Service { default_url: &url, ..service }.check_default(&brokers, &properties, profile);
            server.join().expect("the server ends");
            let result = format!("{result:?}");
            assert!(
                if is_refused { result.contains("belongs to another cluster") } else { result == "Ok(())" },
                "{result}"
            );
        }
    }

    #[test]
    fn profile_does_not_use_a_default_server_that_is_absent_or_unknown() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
        let url = format!("http://{}", listener.local_addr().expect("it is bound"));
        let server = std::thread::spawn(move || {
            for mut stream in listener.incoming().take(2).flatten() {
                BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
                stream.write_all(b"HTTP/1.1 401 Unauthorized\r\nContent-Length: 0\r\n\r\n").expect("the client reads");
            }
        });
        // The brokers are not contacted unless the server reports an id.
        let check = |host: &str, profile| {
            let service = Service { default_url: &url, ..Service::SQL };
            format!("{:?}", service.check_default(&[(host.to_owned(), 1)], &ClientProperties::default(), profile))
        };
        assert!(check("kafka.invalid", Some("production")).contains("sql.url=URL"));
        assert_eq!(check("localhost", Some("laptop")), "Ok(())");
        server.join().expect("the server ends");
        assert!(check("localhost", Some("laptop")).contains("does not respond"));
        assert_eq!(check("localhost", None), "Ok(())");
    }
}
