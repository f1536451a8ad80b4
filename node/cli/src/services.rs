//! Starts and stops the services that run in a broker's process.
//!
//! Each service reads its settings and binds its port before the broker starts, so a mistake fails early. The services
//! then start in order, and each can use those before it. They stop in reverse order, while the broker still runs.

use std::pin::Pin;

use tidelog_console::Target;
use tidelog_registry_client::LocalRegistry;
use tidelog_rest_server::Running;
use tidelog_rest_server::registry::Reader;
use tidelog_server::server::Server;
use tidelog_service::client::ClientProperties;
use tidelog_service::metrics::Exporter;
use tidelog_worker::connect::RestApi;

use crate::error::CommandError;
use crate::http_auth::HttpAuth;

/// A service that is ready to start.
pub(crate) trait Service {
    /// Returns the flag that has enabled it.
    fn flag(&self) -> &'static str;
    /// Returns its number of shares of the node's open files.
    fn file_shares(&self) -> usize;
    /// Starts it as a client of the host's broker, and adds it to `running`.
    fn start(self: Box<Self>, host: &Host<'_>, running: &mut Services) -> Result<(), CommandError>;
}

/// The values of `--http-auth` and `--http-host`.
pub(crate) struct Rules<'a> {
    pub(crate) auth: &'a HttpAuth,
    pub(crate) hosts: &'a [String],
}

/// The broker in whose process the services run.
pub(crate) struct Host<'a> {
    pub(crate) server: &'a Server,
    pub(crate) rules: Rules<'a>,
    pub(crate) has_authorizer: bool,
    /// The client properties for the private listeners of a test broker. Its services outlive each broker.
    pub(crate) private: Option<&'a ClientProperties>,
}

impl Host<'_> {
    /// Returns the broker whose users and readiness the services share, if there is one.
    pub(crate) fn node(&self) -> Option<&Server> {
        self.private.is_none().then_some(self.server)
    }

    /// Chooses the listener and the identity for a client with these properties. An error starts with `flag`.
    pub(crate) fn target(&self, properties: &ClientProperties, flag: &str) -> Result<Target, CommandError> {
        let target = Target::choose(self.server.listeners(), self.private.unwrap_or(properties));
        Ok(target.map_err(|why| format!("{flag}: {why}"))?)
    }
}

/// The services that have started.
#[derive(Default)]
pub(crate) struct Services {
    /// The name and the URL of each, for the banner.
    pub(crate) urls: Vec<(&'static str, String)>,
    pub(crate) metrics: Vec<Box<dyn Exporter>>,
    /// The graceful shutdown of each service that has something to commit.
    pub(crate) stops: Vec<Pin<Box<dyn Future<Output = ()> + Send>>>,
    pub(crate) registry: Option<LocalRegistry>,
    pub(crate) schemas: Option<Reader>,
    pub(crate) proxy_url: Option<String>,
    pub(crate) connect: Option<RestApi>,
    pub(crate) sql: Option<tidelog_sql_client::Client>,
}

impl Services {
    pub(crate) fn start(pending: Vec<Box<dyn Service>>, host: &Host<'_>) -> Result<Self, CommandError> {
        let mut running = Self::default();
        pending.into_iter().try_for_each(|service| service.start(host, &mut running))?;
        host.server.add_worker_metrics(Box::new(std::mem::take(&mut running.metrics)));
        Ok(running)
    }

    /// Adds a service with a REST API. If it fails, it logs the cause, and the broker continues.
    pub(crate) fn add(&mut self, name: &'static str, url: &str, running: Running) {
        self.urls.push((name, url.to_owned()));
        self.metrics.push(running.metrics);
        self.stops.push(running.stop);
    }

    /// Returns a future that stops the services.
    pub(crate) fn stop(&mut self) -> impl Future<Output = ()> + Send + use<> {
        let stops = std::mem::take(&mut self.stops);
        async {
            for stop in stops.into_iter().rev() {
                stop.await;
            }
        }
    }
}
