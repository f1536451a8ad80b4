//! Accepts a bounded number of client connections, from when the broker can serve them until shutdown.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tidelog_core::effect::Input;
use tidelog_core::id::ConnId;
use tokio::sync::{Notify, Semaphore, oneshot, watch};
use tokio::time::{Instant, sleep_until, timeout};
use tracing::{info, warn};

use super::acceptor::Acceptor;
use super::connection::serve;
use super::memory::RequestMemory;
use crate::error::StartError;
use crate::host::{Reserved, TcpStream, sockopt};
use crate::inbox::{Inbox, Message};
use crate::limits::KEEPALIVE_AFTER;
use crate::metrics::ClientCounters;

/// The shortest interval between warnings about rejected connections.
const REJECTION_LOG_INTERVAL: Duration = Duration::from_secs(10);

/// At shutdown, the time that a newly accepted client gets to send its first request.
const FIRST_REQUEST_GRACE: Duration = Duration::from_millis(200);

/// The state of the client port.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Port {
    /// Not listening yet, because the broker cannot serve clients.
    NotYetOpen,
    /// Accepting connections.
    Open,
    /// No longer listening, because the node is shutting down.
    Closed,
}

/// Accepts client connections and spawns a task for each.
pub(crate) struct Listener {
    pub(crate) socket: Reserved,
    /// The address of `socket`.
    pub(crate) address: SocketAddr,
    pub(crate) inbox: Inbox,
    pub(crate) memory: RequestMemory,
    /// One permit per open connection.
    pub(crate) slots: Arc<Semaphore>,
    pub(crate) counters: Arc<ClientCounters>,
    /// Fires when the broker can serve clients.
    pub(crate) open_port: oneshot::Receiver<()>,
    /// Starts a graceful shutdown: the listener closes the port, then stops the broker.
    pub(crate) shutdown: Arc<Notify>,
    /// Publishes the state of the port.
    pub(crate) port: watch::Sender<Port>,
}

impl Listener {
    /// Runs the listener until shutdown. If listening fails, sends the driver an error that names `flag`, the
    /// command-line option for the port.
    pub(crate) async fn run(self, flag: &'static str) {
        let Self { socket, address, inbox, memory, slots, counters, open_port, shutdown, port } = self;
        let _panic_guard = inbox.report_panics("listener");
        let opened = tokio::select! {
            biased;
            () = shutdown.notified() => false,
            opened = open_port => match opened {
                Ok(()) => true,
                // The driver has already stopped.
                Err(_) => return,
            },
        };
        if opened {
            let socket = match socket.listen().await {
                Ok(socket) => socket,
                Err(error) => {
                    inbox.send(Message::PortLost(StartError::listen(flag, address, error).to_string()));
                    return;
                }
            };
            info!(%address, "accepting client connections");
            port.send_replace(Port::Open);
            let mut acceptor = Acceptor::new(socket, "clients");
            let mut admission = Admission::new(inbox.clone(), memory, slots, counters);
            loop {
                let (stream, peer) = tokio::select! {
                    biased;
                    () = shutdown.notified() => break,
                    accepted = acceptor.accept() => accepted,
                };
                admission.admit(stream, peer);
            }
            // Serve the connections that are already in the backlog.
            for (stream, peer) in acceptor.close() {
                admission.admit(stream, peer);
            }
            // A client that has just connected is about to send a request, and should get a response.
            admission.wait_for_first_request().await;
        }
        port.send_replace(Port::Closed);
        inbox.send(Message::Input(Input::Stop));
    }
}

/// Enforces the connection limit, and spawns a task for each connection within it.
struct Admission {
    inbox: Inbox,
    memory: RequestMemory,
    slots: Arc<Semaphore>,
    counters: Arc<ClientCounters>,
    connections_max: usize,
    next: ConnId,
    last_admitted: Option<Instant>,
    /// When rejections were last logged. `rejected` counts those since.
    last_warning: Option<Instant>,
    rejected: u64,
}

impl Admission {
    fn new(inbox: Inbox, memory: RequestMemory, slots: Arc<Semaphore>, counters: Arc<ClientCounters>) -> Self {
        let connections_max = slots.available_permits();
        Self {
            inbox,
            memory,
            slots,
            counters,
            connections_max,
            next: ConnId(1),
            last_admitted: None,
            last_warning: None,
            rejected: 0,
        }
    }

    /// Serves a connection, or closes it if the connection limit is reached, as Apache Kafka does.
    fn admit(&mut self, stream: TcpStream, peer: SocketAddr) {
        let Ok(slot) = Arc::clone(&self.slots).try_acquire_owned() else {
            self.counters.rejected.fetch_add(1, Ordering::Relaxed);
            drop(stream);
            return self.log_rejection(peer);
        };
        let conn = self.next;
        self.next = ConnId(conn.0 + 1);
        self.last_admitted = Some(Instant::now());
        let (inbox, memory, counters) = (self.inbox.clone(), self.memory.clone(), Arc::clone(&self.counters));
        counters.accepted.fetch_add(1, Ordering::Relaxed);
        counters.open.fetch_add(1, Ordering::Relaxed);
        tokio::spawn(async move {
            match prepare(&stream) {
                Ok(()) => serve(stream, peer.to_string(), conn, inbox, memory, &counters).await,
                Err(error) => warn!(%peer, %error, "cannot set socket options; closing client connection"),
            }
            counters.open.fetch_sub(1, Ordering::Relaxed);
            drop(slot);
        });
    }

    /// Waits until the most recently accepted client has had time to send a request.
    async fn wait_for_first_request(&self) {
        if let Some(last_admitted) = self.last_admitted {
            sleep_until(last_admitted + FIRST_REQUEST_GRACE).await;
        }
    }

    fn log_rejection(&mut self, peer: SocketAddr) {
        self.rejected += 1;
        if self.last_warning.is_none_or(|at| at.elapsed() >= REJECTION_LOG_INTERVAL) {
            let (connections_max, count) = (self.connections_max, self.rejected);
            warn!(%peer, count, "rejected a client connection: the limit of {connections_max} connections is reached");
            self.last_warning = Some(Instant::now());
            self.rejected = 0;
        }
    }
}

/// Waits until all connections have closed, for at most `limit`.
pub(crate) async fn all_closed(slots: &Semaphore, all: u32, limit: Duration) {
    // Shutting down the runtime closes any that remain.
    let _ = timeout(limit, slots.acquire_many(all)).await;
}

/// Disables Nagle's algorithm to send small responses at once, and enables keepalives to detect dead clients.
fn prepare(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    sockopt::set_socket_keepalive(stream, true)?;
    sockopt::set_tcp_keepidle(stream, KEEPALIVE_AFTER)?;
    Ok(())
}
