//! The start of a connection to an HTTP port that may use TLS.

use std::net::SocketAddr;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use crate::{debug, warn};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;

#[cfg(madsim)]
use super::simulated::{ServerTls, Stream};
#[cfg(not(madsim))]
use super::{endpoint::ServerTls, stream::Stream};

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Anyone who reaches the port can cause a failure, so warnings are at least this far apart.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// Performs the TLS handshakes of an HTTP port, and logs those that fail.
pub struct HttpHandshaker {
    tls: Option<ServerTls>,
    last_warning: Mutex<Option<Instant>>,
}

impl HttpHandshaker {
    pub fn new(tls: Option<ServerTls>) -> Self {
        Self { tls, last_warning: Mutex::default() }
    }

    /// Returns `None` if the handshake fails or times out.
    pub async fn accept<S: AsyncRead + AsyncWrite + Unpin>(&self, stream: S, peer: SocketAddr) -> Option<Stream<S>> {
        let Some(tls) = &self.tls else { return Some(Stream::Plain(stream)) };
        let listener = tls.listener();
        match timeout(HANDSHAKE_TIMEOUT, tls.accept(stream)).await {
            Ok(Ok((stream, _))) => return Some(stream),
            Ok(Err(reason)) if reason.is_definite() && self.may_warn() => {
                warn!(listener, %peer, %reason, "an HTTPS handshake failed");
            }
            Ok(Err(reason)) => debug!(listener, %peer, %reason, "an HTTPS handshake failed"),
            Err(_) => debug!(listener, %peer, "an HTTPS handshake timed out"),
        }
        None
    }

    fn may_warn(&self) -> bool {
        let mut last = self.last_warning.lock().unwrap_or_else(PoisonError::into_inner);
        let is_due = last.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL);
        if is_due {
            *last = Some(Instant::now());
        }
        is_due
    }
}
