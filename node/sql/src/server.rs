//! Starts the parts of a server.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

use tidelog_connect::WorkerConfig;
use tidelog_rest_server::{Brokers, Endpoint, Logins, Port, Running, Service as _};
use tidelog_service::caller::Identity;
use tidelog_worker::connect::Prepared;
use tokio::sync::{mpsc, watch};

use crate::config::{CONNECT_URL, Config, REGISTRY_URL};
use crate::driver::{self, Resources};
use crate::exchange::Handle;
use crate::flink::{self, FlinkHttp};
use crate::metrics::{METRICS, Metrics};
use crate::neighbors::{Clients, Neighbors};
use crate::port::SqlApi;
use crate::store::StateDir;
use crate::worker::{self, Worker};

const DEFAULT_STATE_DIR: &str = "tidelog-sql-state";

/// Starts a server on threads of its own. Its own login is that of the worker, the persistent queries and the copies of
/// tables.
pub fn start(config: Config, endpoint: Endpoint, brokers: Brokers, neighbors: &Neighbors<'_>) -> io::Result<Running> {
    let Brokers { bootstrap, security, callers } = brokers;
    let checks_acls = callers.has_acls && matches!(callers.identity, Identity::PerUser { .. });
    let flink_http = config.flink.as_ref().map(|(settings, tls)| FlinkHttp::new(settings, tls).map(Arc::new));
    let neighbors = Arc::new(Clients {
        flink: flink_http.transpose().map_err(io::Error::other)?,
        registry: neighbors.registry(&config.registry, &security).map_err(io::Error::other)?.map(Arc::new),
        connect: neighbors.connect(&config.connect, checks_acls).map_err(io::Error::other)?,
    });
    let mut settings = config.settings;
    let state_dir = open_state_dir(config.state_dir, &settings.names.group())?;
    let servers: Vec<_> = bootstrap.iter().map(|(host, port)| format!("{host}:{port}")).collect();
    settings.properties.insert("bootstrap.servers".to_owned(), servers.join(","));
    settings.properties.extend(neighbors.registry.as_ref().map(|it| (REGISTRY_URL.to_owned(), it.urls())));
    settings.properties.extend(neighbors.connect.as_ref().map(|it| (CONNECT_URL.to_owned(), it.url.clone())));
    settings.has_registry = neighbors.registry.is_some();
    settings.has_flink = neighbors.flink.is_some();
    settings.has_connect = neighbors.connect.is_some();
    settings.callers_bootstrap.clone_from(&callers.bootstrap);
    settings.client.bootstrap.clone_from(&bootstrap);
    // Without security, whoever can read the processing log can also read the topics that it quotes.
    let is_open = !callers.has_acls && security.is_plaintext() && security.mechanism().is_none();
    if let Some(settings) = &mut settings.processing_log {
        settings.log.includes_rows |= is_open && !config.sets_log_rows;
    }

    let (mut worker_config, _) = WorkerConfig::read(&config.worker).map_err(io::Error::other)?;
    worker_config.bootstrap = bootstrap;
    tidelog_sql_connect::register(worker_config.registry_mut()).map_err(io::Error::other)?;
    if let Some(((flink, _), http)) = config.flink.zip(neighbors.flink.clone()) {
        let registries = settings.properties.get(REGISTRY_URL).map(String::as_str);
        flink::register(worker_config.registry_mut(), flink, http, &servers.join(","), registries)
            .map_err(io::Error::other)?;
    }
    let id = config.advertised.unwrap_or(worker_id(endpoint.listener.local_addr()?));
    let (catalog, catalogs) = watch::channel(Arc::default());
    let log = settings.processing_log.clone();
    let launcher = crate::task::launcher(state_dir.clone(), neighbors.registry.clone(), log, catalogs);
    let (prepared, shared) =
        Prepared::for_service(worker_config, security.clone(), &id, launcher).map_err(io::Error::other)?;
    let is_beside_broker = endpoint.node.is_some();
    let worker = Worker::start(prepared, is_beside_broker)?;

    let metrics = Metrics::new(METRICS);
    let exporter = Box::new(metrics.clone());
    let worker_failure = Arc::clone(&worker.cause);
    let port_failure = endpoint.spawn(Config::ID, Config::FILE_SHARES, move |listener, gate| async move {
        if is_beside_broker {
            worker::lower_priority();
        }
        let share = listener.files / Config::FILE_SHARES;
        let access = gate.access.clone();
        let logins = Logins::new(&access, callers, &settings.client);
        let (sender, messages) = mpsc::unbounded_channel();
        let port = Port { gate, logins, metrics: metrics.clone(), api: SqlApi { handle: Handle::new(sender) } };
        let connections_max = 2 * share;
        let resources = Resources {
            settings,
            security,
            access,
            state_dir,
            worker: shared,
            worker_failure,
            catalog,
            neighbors,
            metrics,
            connections_max,
        };
        tokio::join!(port.serve(listener, share), driver::run(resources, messages));
    })?;
    let failure = Box::pin(first_of(worker.failure(), port_failure));
    Ok(Running { metrics: exporter, failure, stop: Box::pin(worker.end()) })
}

fn open_state_dir(configured: Option<PathBuf>, group: &str) -> io::Result<StateDir> {
    let path = configured.unwrap_or_else(|| DEFAULT_STATE_DIR.into()).join(group);
    StateDir::open(&path).map_err(|error| {
        io::Error::other(format!("cannot use {} ({error}): set ksql.streams.state.dir", path.display()))
    })
}

async fn first_of<T>(one: impl Future<Output = T>, other: impl Future<Output = T>) -> T {
    tokio::select! {
        result = one => result,
        result = other => result,
    }
}

/// A wildcard address and that of `localhost` are the same on all machines, so the host name takes their place.
fn worker_id(address: SocketAddr) -> String {
    let ip = address.ip();
    match ip.is_unspecified() || ip == Ipv4Addr::LOCALHOST || ip == Ipv6Addr::LOCALHOST {
        true => format!("{}:{}", rustix::system::uname().nodename().to_string_lossy(), address.port()),
        false => address.to_string(),
    }
}
