//! The address of the SQL server, and the login for it.

use std::path::PathBuf;

use clap::Args;
use tidelog_sql_client::{Client, Failure};

use crate::client::{ProfileArgs, PropertySource, Service};
use crate::connector::rest::url;
use crate::error::CommandError;
use crate::user::read_password;

#[derive(Clone, Debug, Args)]
pub(super) struct ConnectionArgs {
    /// Connect to the SQL server at this URL; for basic authentication, put USER:PASSWORD@ before the host, or pass
    /// --user [default: sql.url of the client properties, or http://127.0.0.1:8088]
    #[arg(long, env = "TIDELOG_SQL_URL", hide_env_values = true, value_name = "URL")]
    #[arg(value_parser = url)]
    url: Option<String>,
    /// Log in as this user
    #[arg(long, value_name = "NAME", requires = "password_file")]
    user: Option<String>,
    /// Read the password of --user from this file, or from stdin if it is `-`
    #[arg(long, value_name = "FILE", requires = "user")]
    password_file: Option<PathBuf>,
    /// Read the trust store and the client certificate for an HTTPS URL from this file of client properties
    #[arg(long, value_name = "FILE", env = "TIDELOG_COMMAND_CONFIG", hide_env_values = true)]
    command_config: Option<PathBuf>,
    #[command(flatten)]
    profile: ProfileArgs,
}

impl ConnectionArgs {
    pub(super) fn client(&self) -> Result<Client, CommandError> {
        let source = self.profile.source(self.command_config.as_deref(), false)?;
        let mut url = Service::SQL.url(self.url.as_deref(), &source)?;
        if let Some((user, file)) = self.user.as_ref().zip(self.password_file.as_ref()) {
            let (scheme, rest) = url.split_once("://").unwrap_or_default();
            let host = rest.rsplit('@').next().unwrap_or_default();
            url = format!("{scheme}://{user}:{}@{host}", String::from_utf8_lossy(read_password(file)?.expose()));
        }
        Ok(connect(&url, &source)?)
    }
}

pub(crate) fn connect(url: &str, properties: &PropertySource) -> Result<Client, String> {
    Ok(Client::new(url, properties.load_rest_tls(url)?))
}

/// Adds how to log in, if that is what the server wants.
pub(crate) fn with_login_hint(mut failure: Failure) -> Failure {
    if failure.status == Some(401) {
        let reason = failure.message.trim_end_matches('.');
        failure.message = format!("{reason}. To log in, put USER:PASSWORD@ before the host in the URL.");
    }
    failure
}
