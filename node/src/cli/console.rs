//! The flags of `tidelog node` that configure the web console, and its startup.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use tracing::info;

use super::connector::rest;
use crate::console::{Settings, Worker};
use crate::http_guard::Guard;
use crate::server::Server;
use crate::text_file;

/// The admin port of a single-node cluster. Connect workers and Kafka's other services usually take 8081 and up.
pub(super) const DEFAULT_PORT: u16 = 9080;

/// The arguments of `tidelog node` that configure the web console.
#[derive(Clone, Debug, Default, Args)]
#[non_exhaustive]
pub struct ConsoleArgs {
    /// Serve the web console on the admin port, serve it without its forms, or do not serve it
    #[arg(long = "console", value_name = "MODE", value_enum, default_value_t)]
    mode: Mode,
    /// Require a login from this file of USER:PASSWORD lines for the console and the Connect REST API, or pass `none`
    /// to open the console to everyone who reaches the port [default: no login, and a console only on loopback]
    #[arg(long, value_name = "FILE")]
    http_auth: Option<PathBuf>,
    /// Show the connectors of the Connect worker at this URL in the console [default: the worker of --connect]
    #[arg(long, value_name = "URL", value_parser = rest::url)]
    connect_url: Option<String>,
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

    /// Reads the accounts of `--http-auth`, each as `USER:PASSWORD`. An error never quotes the file.
    pub(super) fn accounts(&self) -> Result<Vec<String>, String> {
        let Some(file) = self.http_auth.as_deref().filter(|file| *file != Path::new("none")) else {
            return Ok(Vec::new());
        };
        let text = text_file::read(file).map_err(|error| format!("--http-auth: {error}"))?;
        let accounts = tidelog_text::content_lines(&text).map(|(line, number)| {
            account(line).map_err(|why| format!("--http-auth: {}, line {number}: {why}", file.display()))
        });
        match accounts.collect::<Result<Vec<_>, _>>()? {
            none if none.is_empty() => {
                Err(format!("--http-auth: {} has no USER:PASSWORD line: add one", file.display()))
            }
            accounts => Ok(accounts),
        }
    }

    /// Starts the console if the node should have one, and returns its URL.
    pub(super) fn start(
        &self,
        server: &Server,
        accounts: Vec<String>,
        hosts: Vec<String>,
        local_worker: Option<Worker>,
    ) -> Result<Option<String>, String> {
        let Some(address) = server.admin_address().filter(|_| self.is_enabled()) else { return Ok(None) };
        if !address.ip().to_canonical().is_loopback() && self.http_auth.is_none() {
            info!("the console is off, because other machines can reach {address}: pass --http-auth to turn it on");
            return Ok(None);
        }
        let settings = Settings {
            guard: Guard::new(Some(address), accounts, hosts),
            is_read_only: self.mode == Mode::ReadOnly,
            worker: self.connect_url.as_deref().map(Worker::remote).or(local_worker),
        };
        server.start_console(settings, reachable(server.address())).map_err(|error| {
            format!("could not start the console ({error}): check the limits on threads, or pass --console off")
        })?;
        let scheme = if server.admin_tls().is_some() { "https" } else { "http" };
        let url = format!("{scheme}://{}", reachable(address));
        info!("the console is at {url}");
        Ok(Some(url))
    }
}

fn account(line: &str) -> Result<String, &'static str> {
    const HASH_PREFIXES: [&str; 7] = ["$apr1$", "$2a$", "$2b$", "$2y$", "$5$", "$6$", "{SHA}"];
    match line.split_once(':').map(|(user, password)| (user.trim(), password.trim())) {
        None | Some(("", _) | (_, "")) => Err("expected USER:PASSWORD"),
        Some((_, password)) if HASH_PREFIXES.iter().any(|prefix| password.starts_with(prefix)) => {
            Err("hashed passwords are not supported: write the password itself")
        }
        Some((user, password)) => Ok(format!("{user}:{password}")),
    }
}

/// Returns the address under which this machine reaches a listener, which may be bound to a wildcard address.
pub(super) fn reachable(address: SocketAddr) -> SocketAddr {
    if address.ip().is_unspecified() { (Ipv4Addr::LOCALHOST, address.port()).into() } else { address }
}
