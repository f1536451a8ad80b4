//! Starts a SQL server, in a node or with `tidelog sql server`.
//!
//! If the brokers have passwords, each caller logs in as a Kafka user and has that user's rights. Otherwise all callers
//! have the rights of the server itself.

use std::path::{Path, PathBuf};

use clap::Args;
use tidelog_sql_client::Client;
use tidelog_sql_server::{Config, DEFAULT_ADDRESS, FILE_SHARES, Neighbors, Plan, Running};

use crate::error::CommandError;
use crate::http_auth::HttpAuth;
use crate::rest_service::{self, Logins, Names, Port};
use crate::services::{Host, Rules, Service, Services};
use tidelog_server::server::Server;
use tidelog_service::advertise::Advertise;
use tidelog_service::client::bootstrap_address;

const SERVICE: &str = "the SQL server";
const DEFAULT_STATE_DIR: &str = "tidelog-sql-state";

/// The arguments of `tidelog node` that configure the SQL server.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct SqlServerArgs {
    /// Run a SQL server in this process, on this address or else on 127.0.0.1:8088 [default: off]
    #[arg(long, value_name = "HOST:PORT", num_args = 0..=1)]
    sql: Option<Option<String>>,
    /// Read the SQL server's settings and its Kafka login from this properties file [default: none]
    #[arg(long, value_name = "FILE", requires = "sql")]
    sql_config: Option<PathBuf>,
}

/// Arguments of `tidelog sql server`.
#[derive(Clone, Debug, Args)]
pub(super) struct ServerArgs {
    /// Connect to these brokers [default: bootstrap.servers in --command-config, or else 127.0.0.1:9092]
    #[arg(short, long, value_name = "HOST:PORT,...", value_delimiter = ',', value_parser = bootstrap_address)]
    bootstrap_server: Vec<Advertise>,
    /// Read the server's settings and its Kafka login from this file, such as ksql-server.properties
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// The same as --command-config
    #[arg(value_name = "FILE", conflicts_with = "command_config")]
    file: Option<PathBuf>,
    /// Serve the REST API on this address [default: listeners in --command-config, or else 127.0.0.1:8088]
    #[arg(long, value_name = "HOST:PORT")]
    listen: Option<String>,
    /// Keep the local copies of the queries' state in this directory [default: ksql.streams.state.dir in
    /// --command-config, or else ./tidelog-sql-state]
    #[arg(long, value_name = "DIR")]
    state_dir: Option<PathBuf>,
    /// Require a login from this file of USER:PASSWORD lines, or pass `none` for no login; if the server has a Kafka
    /// password, callers need a Kafka login instead, which `kafka` allows without HTTPS [default: only on loopback, or
    /// with HTTPS and a Kafka login]
    #[arg(long, value_name = "FILE")]
    http_auth: Option<PathBuf>,
    /// Accept this name in the Host header on a loopback listener without a password; can be repeated [default: only IP
    /// addresses and names without dots]
    #[arg(long = "http-host", value_name = "NAME")]
    http_hosts: Vec<String>,
}

/// A server whose settings have been read and whose port is bound.
struct Bound {
    config: Config,
    port: Port,
}

impl SqlServerArgs {
    pub(crate) fn bind(&self) -> Result<Option<Box<dyn Service>>, String> {
        let Some(address) = &self.sql else { return Ok(None) };
        let names = Names { service: SERVICE, config_flag: "--sql-config", listen_flag: "--sql" };
        Bound::new(self.sql_config.as_deref(), address.as_deref(), names).map(|bound| Some(Box::new(bound) as _))
    }
}

impl Bound {
    fn new(file: Option<&Path>, address: Option<&str>, names: Names) -> Result<Self, String> {
        let mut config = file.map(Config::read).transpose().map_err(|error| error.to_string())?.unwrap_or_default();
        let port = Port::bind(names, address, std::mem::take(&mut config.port), DEFAULT_ADDRESS, &config.client)?;
        Ok(Self { config, port })
    }

    fn open(
        self,
        Logins { bootstrap, security, callers }: Logins,
        rules: &Rules<'_>,
        server: Option<&Server>,
        neighbors: Neighbors<'_>,
    ) -> Result<(Client, Running), String> {
        let (url, endpoint) = self.port.open(&callers.identity, rules, server)?;
        let tls = endpoint.tls.as_ref().map(|tls| tls.local_client(None)).transpose()?;
        let state_dir = self.config.state_dir.clone().unwrap_or_else(|| DEFAULT_STATE_DIR.into());
        let plan = Plan { config: self.config, endpoint, bootstrap, security, callers, state_dir, neighbors };
        let (url, running) = rest_service::started(SERVICE, url, tidelog_sql_server::start(plan))?;
        Ok((Client::new(&url, tls).without_proxy(), running))
    }
}

impl Service for Bound {
    fn flag(&self) -> &'static str {
        self.port.names.listen_flag
    }

    fn file_shares(&self) -> usize {
        FILE_SHARES
    }

    fn start(mut self: Box<Self>, host: &Host<'_>, running: &mut Services) -> Result<(), CommandError> {
        let properties = rest_service::with_default_protocol(&self.config.client);
        let logins = Logins::in_node(&self.port, &properties, host)?;
        self.config.state_dir.get_or_insert_with(|| host.server.directory().path().join("sql-state"));
        let account = host.rules.auth.accounts().into_iter().next();
        let neighbors = Neighbors { registry: running.registry.clone(), connect: running.connect.as_ref(), account };
        let (client, server) = self.open(logins, &host.rules, host.node(), neighbors)?;
        running.urls.push(("SQL server", client.url().to_owned()));
        running.metrics.push(Box::new(server.metrics.clone()));
        running.stops.push(Box::pin(server.end()));
        running.sql = Some(client);
        Ok(())
    }
}

/// Runs a server until the process receives a stop signal. It then hands its queries over to the other servers.
pub(super) fn run(args: ServerArgs) -> Result<(), CommandError> {
    let auth = HttpAuth::read(args.http_auth.as_deref())?;
    let file = args.command_config.or(args.file);
    let mut bound = Bound::new(file.as_deref(), args.listen.as_deref(), Names::of_command(SERVICE))?;
    bound.config.state_dir = args.state_dir.or(bound.config.state_dir);
    let logins = Logins::connect(&bound.port, &bound.config.client, &args.bootstrap_server, &auth)?;
    let (runtime, mut signals) = rest_service::catch_signals()?;
    let rules = Rules { auth: &auth, hosts: &args.http_hosts };
    let (_, mut running) = bound.open(logins, &rules, None, Neighbors::default())?;
    runtime.block_on(async {
        tokio::select! {
            () = signals.next() => {}
            why = running.failure() => return Err(format!("{SERVICE} has failed: {why}").into()),
        }
        tokio::select! {
            () = running.end() => {}
            () = signals.next() => {}
        }
        Ok(())
    })
}
