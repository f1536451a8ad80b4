//! The outbound connection to another broker: connects, sends queued envelopes, and reconnects with backoff.
//!
//! Envelopes queued during a failed attempt are stale and are dropped. A failure is logged as a warning only if it
//! differs from the previous one. The loss of a stable connection is logged at debug level, because the result of the
//! next attempt is more informative.

use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Buf;
use tidelog_core::id::NodeId;
use tidelog_core::level::FeatureLevel;
use tidelog_core::limits::ENVELOPE_BYTES_MAX;
use tidelog_core::peer::Envelope;
use tidelog_core::rng::Rng;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::lookup_host;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};
use tracing::{debug, info, warn};

use super::hello::{self, PeerIdentity};
use super::queue::{Receiver, Usage};
use crate::host::{TcpStream, sockopt};
use crate::limits::{PEER_HANDSHAKE_TIMEOUT, PEER_RETRY_MAX, PEER_RETRY_MIN, PEER_STALLED_MAX, WRITE_BYTES};
use crate::net::Pending;

/// The sending side of the connection to another broker.
pub(super) struct Link {
    pub(super) own: PeerIdentity,
    pub(super) to: NodeId,
    /// `HOST:PORT`, resolved again for each attempt.
    pub(super) address: String,
    pub(super) queue: Receiver,
    /// Notified when the other broker connects to this one, which shows that it is up.
    pub(super) peer_connected: Arc<Notify>,
    /// Closed when the driver stops.
    pub(super) shutdown: watch::Receiver<()>,
    pub(super) backoff: Backoff,
}

/// How a connection ended.
enum End {
    /// The queue is closed and drained.
    Done,
    /// The connection failed for this reason.
    Broken(String),
}

impl Link {
    /// Sends envelopes until the queue is closed.
    pub(super) async fn run(mut self) {
        let mut last_logged_error: Option<String> = None;
        let mut logged_connected = false;
        let mut shutdown = self.shutdown.clone();
        loop {
            let attempt = tokio::select! {
                biased;
                // No value is ever sent on this channel, so this completes only when the driver drops the sender.
                _ = shutdown.changed() => return,
                attempt = self.connect() => attempt,
            };
            let (reason, was_stable) = match attempt {
                Err(reason) => (reason, false),
                Ok(stream) => {
                    if !logged_connected {
                        let dropped = self.queue.dropped();
                        info!(to = %self.to, address = self.address, dropped, "connected to broker");
                        logged_connected = true;
                    }
                    let since = Instant::now();
                    let reason = match self.send_queued(stream).await {
                        End::Done => return,
                        End::Broken(reason) => reason,
                    };
                    let was_stable = since.elapsed() > PEER_RETRY_MAX;
                    if was_stable {
                        self.backoff.reset();
                        last_logged_error = None;
                        logged_connected = false;
                    }
                    (reason, was_stable)
                }
            };
            if was_stable {
                // If reconnecting fails, that error is logged as the warning.
                debug!(to = %self.to, address = self.address, reason, "lost the connection to broker");
            } else if last_logged_error.as_ref() == Some(&reason) {
                debug!(to = %self.to, address = self.address, reason, "still cannot connect to broker");
            } else {
                warn!(to = %self.to, address = self.address, reason, "cannot connect to broker; retrying");
                last_logged_error = Some(reason);
                logged_connected = false;
            }
            self.queue.discard();
            tokio::select! {
                biased;
                _ = shutdown.changed() => return,
                () = self.peer_connected.notified() => {}
                () = sleep(self.backoff.next()) => {}
            }
        }
    }

    async fn connect(&self) -> Result<TcpStream, String> {
        let timed_out = |_| "the connection attempt timed out".to_owned();
        let found = timeout(PEER_HANDSHAKE_TIMEOUT, lookup_host(&self.address)).await;
        let found: Vec<SocketAddr> = match found.map_err(|_| "host name lookup timed out".to_owned())? {
            Ok(found) => found.collect(),
            Err(error) => return Err(format!("host name lookup failed: {error}")),
        };
        let mut reason = "the host name resolves to no address".to_owned();
        for address in found {
            match timeout(PEER_HANDSHAKE_TIMEOUT, TcpStream::connect(address)).await.map_err(timed_out) {
                Ok(Ok(mut stream)) => {
                    prepare(&stream).map_err(|error| error.to_string())?;
                    let handshake = hello::connect(&mut stream, self.own, self.to);
                    match timeout(PEER_HANDSHAKE_TIMEOUT, handshake).await.map_err(timed_out)? {
                        Ok(()) => return Ok(stream),
                        Err(failed) => reason = failed.to_string(),
                    }
                }
                Ok(Err(error)) => reason = error.to_string(),
                Err(timed_out) => reason = timed_out,
            }
        }
        Err(reason)
    }

    async fn send_queued(&mut self, stream: TcpStream) -> End {
        let (mut read, mut write) = stream.into_split();
        let mut scratch = [0];
        // The peer sends nothing after the handshake, so any read result ends the connection.
        let mut hangup = pin!(async {
            match read.read(&mut scratch).await {
                Ok(0) => "the peer closed the connection".to_owned(),
                Ok(_) => "the peer sent unexpected data after the handshake".to_owned(),
                Err(error) => error.to_string(),
            }
        });
        let mut pending = Pending::default();
        pending.extend(version_probe(self.own.node, self.to).encode());
        loop {
            let first = tokio::select! {
                biased;
                reason = &mut hangup => return End::Broken(reason),
                first = self.queue.next() => first,
            };
            if first.is_none() {
                // Everything has been written. Delivery is best-effort, so errors are ignored.
                let _ = write.shutdown().await;
                return End::Done;
            }
            let mut batch = Usage::default();
            let mut next = first;
            while let Some((envelope, usage)) = next {
                let pieces = envelope.encode();
                let bytes: usize = pieces.iter().map(bytes::Bytes::len).sum();
                if bytes - 4 > ENVELOPE_BYTES_MAX as usize {
                    warn!(to = %self.to, bytes, "dropped a message to broker: it exceeds the maximum envelope size");
                    self.queue.lost(usage);
                } else {
                    pending.extend(pieces);
                    batch.add(usage);
                }
                next = if pending.remaining() < WRITE_BYTES { self.queue.try_next() } else { None };
            }
            let broken = tokio::select! {
                biased;
                written = write_all(&mut write, &mut pending) => written.err().map(|error| error.to_string()),
                reason = &mut hangup => Some(reason),
            };
            if let Some(reason) = broken {
                self.queue.lost(batch);
                return End::Broken(reason);
            }
            self.queue.done(batch);
        }
    }
}

/// The first envelope on every connection: empty, and in the format of feature level 1.
///
/// A broker that predates feature levels cannot decode it and closes the connection, so it never receives log entries
/// that it would misread. Every later version ignores it. The handshake cannot make this distinction, because it is
/// the same in both.
fn version_probe(from: NodeId, to: NodeId) -> Envelope {
    Envelope { from, to, level: FeatureLevel(1), ..Envelope::default() }
}

async fn write_all(write: &mut (impl AsyncWriteExt + Unpin), pending: &mut Pending) -> io::Result<()> {
    while pending.has_remaining() {
        let stalled = |_| io::Error::new(io::ErrorKind::TimedOut, "timed out waiting for the peer to read");
        let written = timeout(PEER_STALLED_MAX, write.write_buf(pending)).await.map_err(stalled)??;
        if written == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
    }
    Ok(())
}

/// Disables Nagle's algorithm to send envelopes at once, and sets TCP timeouts to detect a dead host.
pub(super) fn prepare(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    sockopt::set_socket_keepalive(stream, true)?;
    sockopt::set_tcp_keepidle(stream, PEER_STALLED_MAX)?;
    sockopt::set_tcp_keepintvl(stream, Duration::from_secs(1))?;
    sockopt::set_tcp_keepcnt(stream, 3)?;
    #[cfg(target_os = "linux")]
    sockopt::set_tcp_user_timeout(
        stream,
        PEER_STALLED_MAX.as_millis().try_into().expect("the timeout in milliseconds fits in a u32"),
    )?;
    Ok(())
}

/// Exponential backoff with jitter.
#[derive(Debug)]
pub(super) struct Backoff {
    rng: Rng,
    delay: Duration,
}

impl Backoff {
    pub(super) fn new(seed: u64) -> Self {
        Self { rng: Rng::stream(seed, &[]), delay: PEER_RETRY_MIN }
    }

    fn reset(&mut self) {
        self.delay = PEER_RETRY_MIN;
    }

    fn next(&mut self) -> Duration {
        let delay_max = u64::try_from(self.delay.as_micros()).expect("the backoff in microseconds fits in a u64");
        self.delay = (2 * self.delay).min(PEER_RETRY_MAX);
        Duration::from_micros(self.rng.between(delay_max / 2, delay_max))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_doubles_up_to_the_limit_until_reset() {
        let mut backoff = Backoff::new(7);
        let mut delay_max = PEER_RETRY_MIN;
        for _ in 0..12 {
            let delay = backoff.next();
            assert!(
                delay <= delay_max && delay >= delay_max / 2,
                "{delay:?} is out of range for a limit of {delay_max:?}"
            );
            delay_max = (2 * delay_max).min(PEER_RETRY_MAX);
        }
        backoff.reset();
        assert!(backoff.next() <= PEER_RETRY_MIN);
    }
}
