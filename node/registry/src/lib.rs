//! Hosts the schema registry: serves its HTTP port, checks the rights of callers, and connects it to the brokers.
//!
//! The registry is an ordinary Kafka client on a thread of its own, so an expensive request cannot hold up a broker in
//! the same process.
//!
//! This crate is a part of the `tidelog` crate. Only the items that `tidelog` re-exports are stable.

#![allow(missing_docs, reason = "most public items are for the other parts of `tidelog`")]

mod callers;
mod config;
mod driver;
mod metrics;
mod port;

use std::io;
use std::net::TcpListener;
use std::sync::Arc;

use rustix::process::{Resource, getrlimit};
use tidelog_registry::Registry;
use tidelog_service::caller::Access;
use tidelog_service::client::Security;
use tidelog_service::host::random;
use tidelog_service::http::Guard;
use tidelog_service::limits::REST_CONNECTIONS_MAX;
use tidelog_service::net::{Acceptor, file_share};
use tokio::sync::{mpsc, oneshot};

pub use callers::CallerTarget;
pub use config::{Config, ConfigError, DEFAULT_ADDRESS};
pub use metrics::{METRICS, Metrics};

/// The limits of `tidelog-schemas` bound the recursion. This leaves room for an unoptimized build.
const STACK_BYTES: usize = 32 * 1024 * 1024;

/// Everything that a registry needs to start.
pub struct Plan {
    pub config: Config,
    pub listener: TcpListener,
    pub guard: Guard,
    pub access: Access,
    /// The brokers and the login with which the registry reads and writes its topic.
    pub bootstrap: Vec<(String, u16)>,
    pub security: Security,
    pub callers: CallerTarget,
    /// Whether a broker in this process needs most of the open files.
    pub is_embedded: bool,
}

/// A handle to a registry. Dropping it does not stop the registry, which has nothing to save when its process ends.
pub struct Running {
    pub metrics: Metrics,
    /// Completes if the registry's thread panics.
    pub failed: oneshot::Receiver<()>,
}

/// Starts a registry on a thread of its own.
pub fn start(plan: Plan) -> io::Result<Running> {
    let Plan { config, listener, guard, access, bootstrap, security, callers, is_embedded } = plan;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    listener.set_nonblocking(true)?;
    let listener = {
        let _context = runtime.enter();
        tokio::net::TcpListener::from_std(listener)?
    };
    let file_limit = getrlimit(Resource::Nofile).current.and_then(|it| it.try_into().ok()).unwrap_or(usize::MAX);
    let files = if is_embedded { file_share(file_limit, REST_CONNECTIONS_MAX) } else { (file_limit / 2).min(1_024) };
    let mut settings = config.settings;
    settings.client.bootstrap = bootstrap;
    settings.client.seed = u64::from_ne_bytes(random());
    let metrics = Metrics::default();
    let own_metrics = metrics.clone();
    let (alive, failed) = oneshot::channel::<()>();
    let thread = std::thread::Builder::new().name("registry".to_owned()).stack_size(STACK_BYTES);
    thread.spawn(move || {
        let _alive = alive;
        runtime.block_on(async {
            let (sender, requests) = mpsc::unbounded_channel();
            let callers = callers::Callers::new(access.clone(), callers, &settings);
            let port = Arc::new(port::Port::new(guard, access, callers, sender, own_metrics.clone()));
            // The other files are for connections to brokers.
            let serving = port.serve(Acceptor::new(listener, "schema registry"), config.tls, files * 3 / 4);
            tokio::join!(serving, driver::run(Registry::new(settings), security, requests, &own_metrics));
        });
    })?;
    Ok(Running { metrics, failed })
}
