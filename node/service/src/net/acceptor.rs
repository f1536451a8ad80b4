//! Accepts connections, and retries when the system is out of resources.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use crate::{debug, info, warn};
use tokio::time::{Instant, sleep};

use crate::host::{TcpListener, TcpStream, close};

/// The delay before retrying when the system has no file descriptor or memory for a socket.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

/// The shortest interval between warnings. During a shortage, failures and successes alternate rapidly.
const FAILURE_LOG_INTERVAL: Duration = Duration::from_secs(60);

/// A listening socket that logs when accepting starts to fail and when it recovers. In between, new connections wait in
/// the kernel's backlog.
#[derive(Debug)]
pub struct Acceptor {
    socket: TcpListener,
    /// The name of this listener in the log.
    listener: &'static str,
    last_warning: Option<Instant>,
    /// Whether no connection has been accepted since the last warning.
    failing: bool,
    /// The number of failures since the last log line.
    failures: u64,
}

impl Acceptor {
    pub fn new(socket: TcpListener, listener: &'static str) -> Self {
        Self { socket, listener, last_warning: None, failing: false, failures: 0 }
    }

    /// Returns the next connection and its remote address. Cancel-safe.
    pub async fn accept(&mut self) -> (TcpStream, SocketAddr) {
        loop {
            match self.socket.accept().await {
                Ok(accepted) => {
                    if std::mem::take(&mut self.failing) {
                        info!(
                            listener = self.listener,
                            failures = std::mem::take(&mut self.failures),
                            "accepting connections again"
                        );
                    }
                    return accepted;
                }
                // The other side closed the connection before it was accepted (accept(2)).
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {
                    debug!(listener = self.listener, %error, "connection aborted before it was accepted")
                }
                Err(error) => {
                    self.failures += 1;
                    self.log_failure(&error);
                    sleep(ACCEPT_RETRY).await;
                }
            }
        }
    }

    fn log_failure(&mut self, error: &io::Error) {
        if self.last_warning.is_none_or(|at| at.elapsed() >= FAILURE_LOG_INTERVAL) {
            warn!(
                listener = self.listener,
                failures = std::mem::take(&mut self.failures),
                %error,
                "cannot accept new connections; open connections are not affected. If the node is out of file \
                     descriptors, raise `ulimit -n` or `LimitNOFILE`"
            );
            self.last_warning = Some(Instant::now());
            self.failing = true;
        }
    }

    /// Stops listening and returns the connections in the backlog.
    pub fn close(self) -> Vec<(TcpStream, SocketAddr)> {
        close(self.socket)
    }
}
