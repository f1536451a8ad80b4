//! Hosts the REST proxy: connects it to the brokers and the schema registry, with the logins of its callers.

mod config;
mod deliveries;
mod driver;
mod metrics;
mod port;
mod registry;
mod stream;

use std::io;

use tidelog_proxy::Proxy;
use tidelog_registry_client::LocalRegistry;
use tidelog_service::host::random;

pub use self::config::Config;
use self::driver::Driver;
pub use self::metrics::METRICS;
use self::metrics::Metrics;
use self::port::ProxyApi;
use self::registry::Registry;
use crate::{CallerTarget, Endpoint, Logins, Port, Running, Service as _};

/// The connections of a consumer instance in a cluster of one broker.
const FILES_PER_INSTANCE: usize = 3;

/// The node in the proxy's process, if there is one.
#[derive(Default)]
pub struct Neighbors {
    /// The host in `base_uri`, unless the settings name one. Without either, it is the one that the caller has used.
    pub host: Option<String>,
    pub registry: Option<LocalRegistry>,
}

/// Starts a proxy on a thread of its own.
pub fn start(config: Config, endpoint: Endpoint, callers: CallerTarget, neighbors: Neighbors) -> io::Result<Running> {
    let registry = Registry::new(&config.registry, neighbors.registry).map_err(io::Error::other)?;
    let origin = config.origin(endpoint.tls.is_some(), neighbors.host, endpoint.listener.local_addr()?.port());
    let mut settings = config.settings;
    settings.client.bootstrap.clone_from(&callers.bootstrap);
    settings.forwards_logins = registry.forwards_logins();
    settings.client.seed = u64::from_ne_bytes(random());
    let metrics = Metrics::new(METRICS);
    let exporter = Box::new(metrics.clone());
    let failure = endpoint.spawn(Config::ID, Config::FILE_SHARES, |listener, gate| async move {
        let port_files = listener.files / Config::FILE_SHARES;
        let broker_files = listener.files - port_files;
        settings.instances_max = settings.instances_max.min(broker_files / FILES_PER_INSTANCE);
        settings.sessions_max = settings.sessions_max.min(port_files / 4);
        let logins = Logins::new(&gate.access, callers, &settings.client);
        let (handle, driver) = Driver::new(Proxy::new(settings), registry, broker_files);
        let port = Port { gate, logins, metrics: metrics.clone(), api: ProxyApi { handle, origin } };
        tokio::join!(port.serve(listener, port_files), driver.run(&metrics));
    })?;
    Ok(Running { metrics: exporter, failure, stop: Box::pin(async {}) })
}
