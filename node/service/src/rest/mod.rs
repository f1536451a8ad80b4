//! The parts that the hosts of the schema registry and the REST proxy share: a thread with one HTTP port, the checks
//! before a request is read, the settings file and the metrics.

pub mod config;
mod gate;
mod metrics;

use std::io;
use std::net::{SocketAddr, TcpListener};

use tokio::sync::oneshot;

pub use self::gate::{Gate, Reservation, probe, response};
pub use self::metrics::{ServiceMetrics, Snapshot, Source, metric};
use crate::caller::{Access, Identity};
use crate::http::{Guard, Handler, HttpServer};
use crate::limits::REST_CONNECTIONS_MAX;
use crate::net::{Acceptor, raise_file_limit, rest_share};
use crate::tls::{HttpHandshaker, ServerTls};

/// The limits of `tidelog-schemas` bound the recursion. This leaves room for an unoptimized build.
const STACK_BYTES: usize = 32 * 1024 * 1024;
/// A service in a process of its own may use this many times the files of one beside a broker.
const SEPARATE_FILES_FACTOR: usize = 4;

/// Where and as whom the callers of a service log in.
pub struct CallerTarget {
    pub bootstrap: Vec<(String, u16)>,
    pub identity: Identity,
    /// Whether the brokers may deny a caller something.
    pub has_acls: bool,
}

/// The bound port of a service, and its rules.
pub struct Endpoint {
    pub listener: TcpListener,
    pub tls: Option<ServerTls>,
    pub guard: Guard,
    /// The access of the broker in this process, if there is one.
    pub node: Option<Access>,
}

/// The port of a running service.
pub struct Listener {
    acceptor: Acceptor,
    tls: Option<ServerTls>,
    /// The most files that the service may open, for its port and for its own connections.
    pub files: usize,
}

impl Listener {
    /// Accepts connections until the future is dropped.
    pub async fn serve(self, connections_max: usize, handler: Handler, log_failure: fn(SocketAddr, io::Error)) {
        let handshaker = HttpHandshaker::new(self.tls);
        HttpServer { handshaker, connections_max, is_probe: None, handler, log_failure }.serve(self.acceptor).await;
    }

    /// Like [`Self::serve`], and also for clients of HTTP/2.
    pub async fn serve_with_http2(
        self,
        connections_max: usize,
        handler: Handler,
        log_failure: fn(SocketAddr, io::Error),
    ) {
        let handshaker = HttpHandshaker::new(self.tls.map(ServerTls::offering_http2));
        let server = HttpServer { handshaker, connections_max, is_probe: None, handler, log_failure };
        server.serve_with_http2(self.acceptor).await;
    }
}

/// A handle to a service. Dropping it does not stop the service, which has nothing to save when its process ends.
pub struct Running<S: 'static> {
    pub metrics: ServiceMetrics<S>,
    /// Completes if the service's thread panics.
    pub failed: oneshot::Receiver<()>,
}

impl Endpoint {
    /// Runs a service on a thread of its own, so that an expensive request cannot hold up a broker in the same process.
    /// `name` is its name in the audit log, and `shares` is its number of [shares](rest_share) of a node's open files.
    /// The result completes if the thread panics.
    pub fn spawn<F: Future<Output = ()>>(
        self,
        name: &'static str,
        shares: usize,
        run: impl FnOnce(Listener, Gate) -> F + Send + 'static,
    ) -> io::Result<oneshot::Receiver<()>> {
        let Self { listener, tls, guard, node } = self;
        let runtime =
            tokio::runtime::Builder::new_current_thread().thread_stack_size(STACK_BYTES).enable_all().build()?;
        listener.set_nonblocking(true)?;
        let listener = {
            let _context = runtime.enter();
            tokio::net::TcpListener::from_std(listener)?
        };
        let files = match node {
            Some(_) => shares * rest_share(),
            None => {
                let wanted = SEPARATE_FILES_FACTOR * shares * REST_CONNECTIONS_MAX;
                wanted.min(raise_file_limit(2 * wanted) / 2)
            }
        };
        let listener = Listener { acceptor: Acceptor::new(listener, name), tls, files };
        let gate = Gate::new(name, guard, node.unwrap_or_default());
        let (alive, failed) = oneshot::channel();
        std::thread::Builder::new().name(name.to_owned()).stack_size(STACK_BYTES).spawn(move || {
            let _alive = alive;
            runtime.block_on(async { run(listener, gate).await });
        })?;
        Ok(failed)
    }
}
