//! The outbound connection to another broker: connects, sends queued envelopes, and reconnects with backoff.
//!
//! Envelopes queued during a failed attempt are stale and are dropped. A failure is logged as a warning only if it
//! differs from the previous one. The loss of a stable connection is logged at debug level, because the result of the
//! next attempt is more informative.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Buf;
use tidelog_core::id::NodeId;
use tidelog_core::level::FeatureLevel;
use tidelog_core::limits::ENVELOPE_BYTES_MAX;
use tidelog_core::peer::Envelope;
use tidelog_core::rng::Rng;
use tidelog_service::{debug, info, warn};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

use super::dialer::Dialer;
use super::queue::{Receiver, Usage};
use crate::host::TcpStream;
use crate::limits::{PEER_RETRY_MAX, PEER_RETRY_MIN, PEER_STALLED_MAX, WRITE_BYTES};
use crate::metrics::{Direction, PeerConnections};
use crate::net::Pending;
use crate::tls::Stream;

/// The sending side of the connection to another broker.
pub(super) struct Link {
    pub(super) dialer: Dialer,
    pub(super) connections: Arc<PeerConnections>,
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
        let (to, address) = (self.dialer.to, self.dialer.address.to_string());
        loop {
            let attempt = tokio::select! {
                biased;
                // No value is ever sent on this channel, so this completes only when the driver drops the sender.
                _ = shutdown.changed() => return,
                attempt = self.dialer.connect() => attempt,
            };
            let (reason, was_stable) = match attempt {
                Err(reason) => (reason, false),
                Ok(stream) => {
                    if !logged_connected {
                        let dropped = self.queue.dropped();
                        info!(%to, address, tls = stream.is_tls(), dropped, "connected to broker");
                        logged_connected = true;
                    }
                    let since = Instant::now();
                    self.connections.opened(to, Direction::Outbound, stream.is_tls());
                    let end = self.send_queued(stream).await;
                    self.connections.closed(to, Direction::Outbound);
                    let reason = match end {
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
                debug!(%to, address, reason, "lost the connection to broker");
            } else if last_logged_error.as_ref() == Some(&reason) {
                debug!(%to, address, reason, "still cannot connect to broker");
            } else {
                warn!(%to, address, reason, "cannot connect to broker; retrying");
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

    async fn send_queued(&mut self, stream: Stream<TcpStream>) -> End {
        let (mut read, mut write) = tokio::io::split(stream);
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
        pending.extend(version_probe(self.dialer.own.node, self.dialer.to).encode());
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
                    let to = self.dialer.to;
                    warn!(%to, bytes, "dropped a message to broker: it exceeds the maximum envelope size");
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
    let stalled = |_| io::Error::new(io::ErrorKind::TimedOut, "timed out waiting for the peer to read");
    while pending.has_remaining() {
        let written = timeout(PEER_STALLED_MAX, write.write_buf(pending)).await.map_err(stalled)??;
        if written == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
    }
    timeout(PEER_STALLED_MAX, write.flush()).await.map_err(stalled)?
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
