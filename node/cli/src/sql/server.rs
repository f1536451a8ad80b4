//! Starts a SQL server, in a node or with `tidelog sql server`.
//!
//! If the brokers have passwords, each caller logs in as a Kafka user and has that user's rights. Otherwise all callers
//! have the rights of the server itself.

use std::path::PathBuf;

use clap::Args;
use tidelog_sql_client::Client;
use tidelog_sql_server::{Config, Neighbors};

use crate::error::CommandError;
use crate::rest_service::{self, Bound, Launch, ServerFlags, logins};
use crate::services::{Host, Service, Services};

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

impl SqlServerArgs {
    pub(crate) fn bind(&self) -> Result<Option<Box<dyn Service>>, CommandError> {
        rest_service::bind_in_node::<SqlServer>(self.sql.as_ref(), self.sql_config.as_deref())
    }
}

#[derive(Clone, Debug)]
pub(crate) struct SqlServer;

impl Launch for SqlServer {
    type Config = Config;

    const NODE_FLAG: &'static str = "--sql";
    const NODE_CONFIG_FLAG: &'static str = "--sql-config";
    const CONFIG_HELP: &'static str =
        "Read the server's settings and its Kafka login from this file, such as ksql-server.properties";
    const AUTH_HELP: &'static str = "Require a login from this file of USER:PASSWORD lines, or pass `none` for no \
        login; if the server has a Kafka password, callers need a Kafka login instead, which `kafka` allows without \
        HTTPS [default: only on loopback, or with HTTPS and a Kafka login]";

    fn start_in_node(mut bound: Bound<Self>, host: &Host<'_>, services: &mut Services) -> Result<(), CommandError> {
        let properties = logins::with_default_protocol(&bound.client);
        let (port, brokers) = logins::with_own_in_node(bound.port, &properties, host)?;
        let client = Client::new(&port.url, port.local_tls()?).without_proxy();
        bound.config.state_dir.get_or_insert_with(|| host.server.directory().path().join("sql-state"));
        let account = host.rules.auth.accounts().into_iter().next();
        let neighbors = Neighbors { registry: services.registry.clone(), connect: services.connect.as_ref(), account };
        let result = tidelog_sql_server::start(bound.config, port.endpoint, brokers, &neighbors);
        services.add("SQL server", &port.url, rest_service::started::<Self, _>(&port.url, result)?);
        services.sql = Some(client);
        Ok(())
    }
}

/// Arguments of `tidelog sql server`.
#[derive(Clone, Debug, Args)]
pub(super) struct ServerArgs {
    #[command(flatten)]
    flags: ServerFlags<SqlServer>,
    /// The same as --command-config
    #[arg(value_name = "FILE", conflicts_with = "command_config")]
    file: Option<PathBuf>,
    /// Keep the local copies of the queries' state in this directory [default: ksql.streams.state.dir in
    /// --command-config, or else ./tidelog-sql-state]
    #[arg(long, value_name = "DIR")]
    state_dir: Option<PathBuf>,
}

/// Runs a server until the process receives a stop signal. It then hands its queries over to the other servers.
pub(super) fn run(ServerArgs { mut flags, file, state_dir }: ServerArgs) -> Result<(), CommandError> {
    flags.command_config = flags.command_config.or(file);
    rest_service::run_alone(&flags, logins::with_own_alone, |mut config, endpoint, brokers| {
        config.state_dir = state_dir.or(config.state_dir);
        tidelog_sql_server::start(config, endpoint, brokers, &Neighbors::default())
    })
}
