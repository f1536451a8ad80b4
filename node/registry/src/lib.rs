//! Hosts the schema registry: serves its HTTP port, checks the rights of callers, and connects it to the brokers.
//!
//! This crate is a part of the `tidelog` crate. Only the items that `tidelog` re-exports are stable.

#![allow(missing_docs, reason = "most public items are for the other parts of `tidelog`")]

mod callers;
mod config;
mod driver;
mod metrics;
mod port;
mod presence;
mod reader;

use std::io;
use std::sync::Arc;

use tidelog_registry::{Registry, Status};
use tidelog_service::client::Security;
use tidelog_service::host::random;
use tidelog_service::rest::{CallerTarget, Endpoint, Running};
use tokio::sync::mpsc;

pub use config::{Config, DEFAULT_ADDRESS};
pub use metrics::METRICS;
use metrics::Metrics;
pub use reader::Reader;

/// The registry's shares of a node's open files.
pub const FILE_SHARES: usize = 1;

/// Everything that a registry needs to start.
pub struct Plan {
    pub config: Config,
    pub endpoint: Endpoint,
    /// The brokers and the login with which the registry reads and writes its topic.
    pub bootstrap: Vec<(String, u16)>,
    pub security: Security,
    pub callers: CallerTarget,
}

/// Starts a registry on a thread of its own.
pub fn start(plan: Plan) -> io::Result<(Running<Status>, Reader)> {
    let Plan { config, endpoint, bootstrap, security, callers } = plan;
    let mut settings = config.settings;
    settings.client.bootstrap = bootstrap;
    settings.client.seed = u64::from_ne_bytes(random());
    settings.has_jobs = true;
    let metrics = Metrics::new(METRICS);
    let own_metrics = metrics.clone();
    let (sender, requests) = mpsc::unbounded_channel();
    let (departures, departure_requests) = mpsc::unbounded_channel();
    let reader = Reader { calls: sender.clone(), topic: settings.topic.clone(), departures };
    let failed = endpoint.spawn("schema-registry", FILE_SHARES, |listener, gate| async move {
        let callers = callers::Callers::new(gate.access.clone(), callers, &settings);
        let port = Arc::new(port::Port::new(gate, callers, sender, own_metrics.clone()));
        let mut presence = presence::Presence::new(&settings, security.clone());
        let serve = async move {
            // The topic is then protected before it gets its first schema.
            presence.join().await;
            tokio::join!(port.serve(listener), presence.stay(departure_requests));
        };
        tokio::join!(serve, driver::run(Registry::new(settings), security, requests, &own_metrics));
    })?;
    Ok((Running { metrics, failed }, reader))
}
