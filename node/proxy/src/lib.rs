//! Hosts the REST proxy: serves its HTTP port, logs callers in, and connects it to the brokers and the schema registry.
//!
//! This crate is a part of the `tidelog` crate. Only the items that `tidelog` re-exports are stable.

#![allow(missing_docs, reason = "most public items are for the other parts of `tidelog`")]

mod config;
mod deliveries;
mod driver;
mod logins;
mod metrics;
mod parsing;
mod port;
mod registry;
mod stream;

use std::io;
use std::sync::Arc;

use tidelog_proxy::{Proxy, Status};
use tidelog_registry_client::LocalRegistry;
use tidelog_service::host::random;
use tidelog_service::rest::{CallerTarget, Endpoint, Running};

pub use config::{Config, DEFAULT_ADDRESS};
pub use metrics::METRICS;

/// The proxy's shares of a node's open files. One is for its port, and the others are for connections to brokers.
pub const FILE_SHARES: usize = 4;
/// The connections of a consumer instance in a cluster of one broker.
const FILES_PER_INSTANCE: usize = 3;

/// Everything that a proxy needs to start.
pub struct Plan {
    pub config: Config,
    pub endpoint: Endpoint,
    pub callers: CallerTarget,
    /// The host in `base_uri`, unless the settings name one. Without either, it is the one that the caller has used.
    pub host: Option<String>,
    pub local_registry: Option<LocalRegistry>,
}

/// Starts a proxy on a thread of its own.
pub fn start(plan: Plan) -> io::Result<Running<Status>> {
    let Plan { config, endpoint, callers, host, local_registry } = plan;
    let registry = registry::Registry::new(&config.registry, local_registry).map_err(io::Error::other)?;
    let origin = config.origin(endpoint.tls.is_some(), host, endpoint.listener.local_addr()?.port());
    let mut settings = config.settings;
    settings.client.bootstrap.clone_from(&callers.bootstrap);
    settings.forwards_logins = registry.forwarding != registry::Forwarding::Nothing;
    settings.client.seed = u64::from_ne_bytes(random());
    let metrics = metrics::Metrics::new(METRICS);
    let own_metrics = metrics.clone();
    let failed = endpoint.spawn("rest-proxy", FILE_SHARES, |listener, gate| async move {
        let port_files = listener.files / FILE_SHARES;
        let broker_files = listener.files - port_files;
        settings.instances_max = settings.instances_max.min(broker_files / FILES_PER_INSTANCE);
        settings.sessions_max = settings.sessions_max.min(port_files / 4);
        let logins = logins::Logins::new(gate.access.clone(), callers, settings.client.clone(), registry.forwarding);
        let (handle, driver) = driver::Driver::new(Proxy::new(settings), registry, broker_files);
        let port = Arc::new(port::Port { gate, logins, handle, origin, metrics: own_metrics.clone() });
        tokio::join!(port.serve(listener, port_files), driver.run(&own_metrics));
    })?;
    Ok(Running { metrics, failed })
}
