//! Runs a service with a share of the open files. Its state machine and its HTTP port each have a thread of their own.

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::pin::Pin;

use tidelog_service::caller::Access;
use tidelog_service::http::{Guard, Handler, HttpServer, STACK_BYTES};
use tidelog_service::limits::REST_CONNECTIONS_MAX;
use tidelog_service::metrics::Exporter;
use tidelog_service::net::{raise_file_limit, rest_share};
use tidelog_service::tls::{HttpHandshaker, ServerTls};
use tokio::sync::mpsc;

use crate::gate::Gate;

/// The calls that a port queues for its state machine. Further ones wait in their handlers, and end with their
/// connections.
pub const QUEUED_CALLS_MAX: usize = 256;
/// A service in a process of its own may use this many times the files of one beside a broker.
const SEPARATE_FILES_FACTOR: usize = 4;

type Pending<T> = Pin<Box<dyn Future<Output = T> + Send>>;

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
    socket: TcpListener,
    name: &'static str,
    /// Receives the reason if the port cannot be served.
    failure: mpsc::Sender<String>,
    tls: Option<ServerTls>,
    has_http2: bool,
    /// The most files that the service may open, for its port and for its own connections.
    pub files: usize,
}

impl Listener {
    /// Makes the port also serve clients of HTTP/2.
    pub(crate) fn with_http2(self) -> Self {
        Self { tls: self.tls.map(ServerTls::offering_http2), has_http2: true, ..self }
    }

    /// Accepts connections until the future is dropped.
    pub async fn serve(self, connections_max: usize, handler: Handler, log_failure: fn(SocketAddr, io::Error)) {
        let handshaker = HttpHandshaker::new(self.tls);
        let server = HttpServer { handshaker, connections_max, is_probe: None, handler, log_failure };
        if let Err(error) = server.serve_on_own_thread(self.socket, self.name, self.has_http2).await {
            let _ = self.failure.try_send(format!("cannot serve its port ({error}): raise the limit on open files"));
        }
    }
}

/// A handle to a service, whose port stays open until the process ends.
pub struct Running {
    pub metrics: Box<dyn Exporter>,
    /// Completes with the reason if the service cannot continue.
    pub failure: Pending<String>,
    /// Lets the other servers take over at once. Keep it until then: dropping it may end the service's work.
    pub stop: Pending<()>,
}

impl Endpoint {
    /// Runs a service on a thread of its own, so that an expensive request cannot hold up a broker in the same process.
    /// `name` is its name in the audit log, and `shares` is its number of [shares](rest_share) of a node's open files.
    /// The result completes with a [reason](Running::failure) if the thread panics or the port cannot be served.
    pub fn spawn<F: Future<Output = ()>>(
        self,
        name: &'static str,
        shares: usize,
        run: impl FnOnce(Listener, Gate) -> F + Send + 'static,
    ) -> io::Result<Pending<String>> {
        let Self { listener, tls, guard, node } = self;
        let runtime =
            tokio::runtime::Builder::new_current_thread().thread_stack_size(STACK_BYTES).enable_all().build()?;
        listener.set_nonblocking(true)?;
        let files = match node {
            Some(_) => shares * rest_share(),
            None => {
                let wanted = SEPARATE_FILES_FACTOR * shares * REST_CONNECTIONS_MAX;
                wanted.min(raise_file_limit(2 * wanted) / 2)
            }
        };
        let (alive, mut ended) = mpsc::channel(1);
        let listener = Listener { socket: listener, name, failure: alive.clone(), tls, has_http2: false, files };
        let gate = Gate::new(name, guard, node.unwrap_or_default());
        std::thread::Builder::new().name(name.to_owned()).stack_size(STACK_BYTES).spawn(move || {
            let _alive = alive;
            runtime.block_on(async { run(listener, gate).await });
        })?;
        Ok(Box::pin(async move { ended.recv().await.unwrap_or_else(|| "the log has the cause".to_owned()) }))
    }
}
