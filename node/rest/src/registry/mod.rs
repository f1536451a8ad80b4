//! Hosts the schema registry: checks the rights of its callers, and connects it to the brokers with its own login.

mod config;
mod driver;
mod metrics;
mod port;
mod presence;
mod reader;
mod rights;

use std::io;

use tidelog_registry::Registry;
use tidelog_service::host::random;
use tokio::sync::mpsc;

pub use self::config::Config;
pub use self::metrics::METRICS;
use self::metrics::Metrics;
use self::port::RegistryApi;
use self::presence::Presence;
pub use self::reader::Reader;
use self::rights::Rights;
use crate::{Brokers, Endpoint, Logins, Port, Running, Service as _};

/// Starts a registry on a thread of its own.
pub fn start(config: Config, endpoint: Endpoint, brokers: Brokers) -> io::Result<(Running, Reader)> {
    let Brokers { bootstrap, security, callers } = brokers;
    let mut settings = config.settings;
    settings.client.bootstrap = bootstrap;
    settings.client.seed = u64::from_ne_bytes(random());
    settings.has_jobs = true;
    let metrics = Metrics::new(METRICS);
    let exporter = Box::new(metrics.clone());
    let (handle, requests) = driver::Handle::new();
    let (departures, departure_requests) = mpsc::unbounded_channel();
    let reader = Reader { handle: handle.clone(), topic: settings.topic.clone() };
    let failure = endpoint.spawn(Config::ID, Config::FILE_SHARES, |listener, gate| async move {
        let rights = Rights::new(&callers, &settings);
        let logins = Logins::new(&gate.access, callers, rights.client());
        let port = Port { gate, logins, metrics: metrics.clone(), api: RegistryApi { rights, handle } };
        // The other files are for connections to brokers.
        let connections_max = listener.files * 3 / 4;
        let mut presence = Presence::new(&settings, security.clone());
        let serve = async move {
            // The topic is then protected before it gets its first schema.
            presence.join().await;
            tokio::join!(port.serve(listener, connections_max), presence.stay(departure_requests));
        };
        tokio::join!(serve, driver::run(Registry::new(settings), security, requests, &metrics));
    })?;
    let stop = Box::pin(presence::announce_stop(departures));
    Ok((Running { metrics: exporter, failure, stop }, reader))
}
