//! Tracks whether a connection waits for its client, and ends such a wait by timeout or eviction.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use hyper::rt::ReadBufCursor;
use tokio::io::{AsyncBufRead, AsyncWrite, WriteHalf};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use crate::host::TcpStream;
use crate::net::PortSlot;
use crate::tls::Stream;

/// How long a client may stay idle between requests, take to send a body, or stop reading a response.
pub(super) const TRANSFER_MAX: Duration = Duration::from_secs(60);
/// How long a client of HTTP/2 may stay idle. Some never reconnect.
const MULTIPLEXED_IDLE_MAX: Duration = Duration::from_secs(24 * 60 * 60);

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Phase {
    /// The server waits for the head of a request.
    Head,
    /// The server waits for a TLS handshake or a request body. Each has a timeout of its own.
    Transfer,
    /// The client waits for the handler.
    Handler,
    Evicted,
}

#[derive(Clone, Copy)]
struct State {
    phase: Phase,
    is_write_blocked: bool,
    since: Instant,
    /// With HTTP/2, the number of handlers that run or stream. They replace the phase, unless that is `Evicted`.
    streams: Option<usize>,
}

/// Counts as one of the streams of its connection until it is dropped.
pub(super) struct OpenStream(Connection);

impl Drop for OpenStream {
    fn drop(&mut self) {
        self.0.set_streams(|count| count - 1);
    }
}

type Callback = Box<dyn FnOnce() + Send>;

/// A handle to a client's connection. It does not keep the connection open.
#[derive(Clone)]
pub struct Connection {
    pub peer: SocketAddr,
    state: watch::Sender<State>,
    after_response: Arc<Mutex<Option<Callback>>>,
}

impl Connection {
    pub(super) fn new(peer: SocketAddr) -> (Self, Watchdog) {
        let state = State { phase: Phase::Transfer, is_write_blocked: false, since: Instant::now(), streams: None };
        let (state, changes) = watch::channel(state);
        (Self { peer, state, after_response: Arc::default() }, Watchdog(changes))
    }

    pub fn is_closed(&self) -> bool {
        self.state.is_closed()
    }

    /// Closes the connection if it has waited for its client for `limit`, and returns whether it did.
    pub fn evict_if_stalled(&self, limit: Duration) -> bool {
        let State { phase, is_write_blocked, since, .. } = *self.state.borrow();
        let is_stalled = (phase != Phase::Handler || is_write_blocked) && since.elapsed() >= limit;
        if is_stalled {
            self.enter(Phase::Evicted);
        }
        is_stalled
    }

    /// Calls `sent` once the socket has accepted the whole response to the current request. If the connection fails
    /// before that, `sent` is dropped with the last handle.
    pub fn after_response(&self, sent: impl FnOnce() + Send + 'static) {
        *self.after_response.lock().unwrap_or_else(PoisonError::into_inner) = Some(Box::new(sent));
    }

    fn on_flushed(&self) {
        let is_response_complete = self.state.borrow().phase == Phase::Head;
        if is_response_complete
            && let Some(sent) = self.after_response.lock().unwrap_or_else(PoisonError::into_inner).take()
        {
            sent();
        }
    }

    pub(super) fn enter(&self, phase: Phase) {
        if self.state.borrow().streams.is_none() || phase == Phase::Evicted {
            self.state.send_modify(|state| *state = State { phase, since: Instant::now(), ..*state });
        }
    }

    /// Switches to HTTP/2.
    pub(super) fn multiplex(&self) {
        self.set_streams(|_| 0);
    }

    pub(super) fn open_stream(&self) -> OpenStream {
        self.set_streams(|count| count + 1);
        OpenStream(self.clone())
    }

    fn set_streams(&self, change: fn(usize) -> usize) {
        self.state.send_modify(|state| {
            let count = change(state.streams.unwrap_or(0));
            let phase = match state.phase {
                Phase::Evicted => Phase::Evicted,
                _ if count == 0 => Phase::Head,
                _ => Phase::Handler,
            };
            *state = State { phase, since: Instant::now(), streams: Some(count), ..*state };
        });
    }

    fn track_write<T>(&self, poll: Poll<T>) -> Poll<T> {
        let is_write_blocked = poll.is_pending();
        if self.state.borrow().is_write_blocked != is_write_blocked {
            self.state.send_modify(|state| *state = State { is_write_blocked, since: Instant::now(), ..*state });
        }
        poll
    }
}

/// Follows the state of a connection, which counts as open until this is dropped.
pub(super) struct Watchdog(watch::Receiver<State>);

impl Watchdog {
    /// Completes when the connection must be closed.
    pub(super) async fn expire(mut self, slot: &PortSlot, head_max: Duration) -> io::Error {
        loop {
            let state = *self.0.borrow_and_update();
            let limit = match state.phase {
                Phase::Evicted => break,
                _ if state.is_write_blocked => TRANSFER_MAX,
                Phase::Head if state.streams.is_some() => MULTIPLEXED_IDLE_MAX,
                Phase::Head => head_max,
                Phase::Transfer => 2 * TRANSFER_MAX,
                Phase::Handler => {
                    let _ = self.0.changed().await;
                    continue;
                }
            };
            match timeout(limit, slot.evictable(self.0.changed())).await {
                Ok(Some(_)) => {}
                Ok(None) => break,
                Err(_) => return io::ErrorKind::TimedOut.into(),
            }
        }
        io::Error::other("evicted in favor of a new connection")
    }
}

/// Adapts a stream to hyper, and reports when the client stops reading.
pub(super) struct Socket {
    pub(super) reader: Pin<Box<dyn AsyncBufRead + Send>>,
    pub(super) writer: WriteHalf<Stream<TcpStream>>,
    pub(super) connection: Connection,
}

impl hyper::rt::Read for Socket {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, mut out: ReadBufCursor<'_>) -> Poll<io::Result<()>> {
        let bytes = ready!(self.reader.as_mut().poll_fill_buf(cx))?;
        let count = bytes.len().min(out.remaining());
        out.put_slice(&bytes[..count]);
        self.reader.as_mut().consume(count);
        Poll::Ready(Ok(()))
    }
}

impl hyper::rt::Write for Socket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let Self { writer, connection, .. } = self.get_mut();
        connection.track_write(Pin::new(writer).poll_write(cx, bytes))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { writer, connection, .. } = self.get_mut();
        connection.track_write(Pin::new(writer).poll_flush(cx)).map_ok(|()| connection.on_flushed())
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.writer).poll_shutdown(cx)
    }
}
