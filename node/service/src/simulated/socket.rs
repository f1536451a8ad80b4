//! Adds TCP semantics to madsim's sockets, which only deliver whole messages reliably.
//!
//! - Reads and writes can be partial, so the stream is split at arbitrary points.
//! - A writer blocks once [`WINDOW`] bytes are unread at the other end.
//! - Consecutive writes are coalesced into one message, as are all writes while [`MESSAGES`] messages are in flight,
//!   because madsim adds latency to each message.
//! - Each direction can be shut down independently.
//! - Closing a socket with unread data resets the connection, and so does [`cut`]. Data in flight is lost, and both
//!   ends get an error (RFC 9293, 3.10.7; RFC 1122, 4.2.2.13).
//!
//! The two ends of a connection share a [`Wire`]. The connecting end creates it and the accepting end looks it up,
//! which works because both see the connections between two addresses in the same order.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::task::{Context, Poll, Waker};

use bytes::{Buf, Bytes};
use madsim::rand::Rng;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::ToSocketAddrs;

/// The most unread bytes in one direction.
const WINDOW: u64 = 16 * 1024;
/// The most madsim messages in flight in one direction.
const MESSAGES: u32 = 8;

thread_local! {
    /// The connections of the simulation that runs on this thread.
    static WIRES: RefCell<Wires> = RefCell::default();
}

#[derive(Default)]
struct Wires {
    /// Connections not yet accepted, in order, keyed by listening address and connecting address.
    new: BTreeMap<(SocketAddr, SocketAddr), VecDeque<Arc<Wire>>>,
    all: Vec<Weak<Wire>>,
}

/// The state shared by both ends of a connection. End 0 is the connecting end, and end 1 the accepting end.
#[derive(Debug)]
struct Wire {
    ends: [IpAddr; 2],
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    reset: bool,
    /// The outgoing direction of each end.
    flows: [Flow; 2],
}

/// One direction of a connection.
#[derive(Debug, Default)]
struct Flow {
    written: u64,
    read: u64,
    /// The number of madsim messages sent and not yet received.
    messages: u32,
    /// The writer has shut down this direction.
    ended: bool,
    /// The reader has closed its socket.
    reader_closed: bool,
    writer: Option<Waker>,
    reader: Option<Waker>,
    sender: Option<Waker>,
}

impl State {
    fn wake(&mut self) {
        for flow in &mut self.flows {
            let waiting = [flow.writer.take(), flow.reader.take(), flow.sender.take()];
            waiting.into_iter().flatten().for_each(Waker::wake);
        }
    }
}

impl Wire {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("lock is not poisoned")
    }

    fn reset(&self) {
        let mut state = self.state();
        state.reset = true;
        state.wake();
    }
}

/// Resets all connections between two machines, and returns their number.
pub fn cut(one: IpAddr, other: IpAddr) -> usize {
    WIRES.with_borrow_mut(|wires| {
        wires.all.retain(|wire| wire.strong_count() > 0);
        let live = wires.all.iter().filter_map(Weak::upgrade);
        let between = live.filter(|wire| wire.ends == [one, other] || wire.ends == [other, one]);
        between.map(|wire| wire.reset()).count()
    })
}

/// No-op socket options. Packets are never lost here, so keepalives are not needed.
pub mod sockopt {
    use super::{TcpStream, io};
    use std::time::Duration;

    pub fn set_socket_keepalive(_: &TcpStream, _: bool) -> io::Result<()> {
        Ok(())
    }

    pub fn set_tcp_keepidle(_: &TcpStream, _: Duration) -> io::Result<()> {
        Ok(())
    }

    pub fn set_tcp_keepintvl(_: &TcpStream, _: Duration) -> io::Result<()> {
        Ok(())
    }

    pub fn set_tcp_keepcnt(_: &TcpStream, _: u32) -> io::Result<()> {
        Ok(())
    }

    #[cfg(target_os = "linux")]
    pub fn set_tcp_user_timeout(_: &TcpStream, _: u32) -> io::Result<()> {
        Ok(())
    }
}

/// A simulated listening socket.
#[derive(Debug)]
pub struct TcpListener {
    inner: tokio::net::TcpListener,
}

impl TcpListener {
    /// Listens on an address of the current machine.
    ///
    /// # Errors
    ///
    /// Fails if madsim cannot bind the address.
    pub async fn bind(address: SocketAddr) -> io::Result<Self> {
        let inner = tokio::net::TcpListener::bind(address).await?;
        // Discard the backlog of an earlier listener on this address.
        WIRES.with_borrow_mut(|wires| wires.new.retain(|(listener, _), _| *listener != address));
        Ok(Self { inner })
    }

    /// Returns the next connection and its remote address.
    ///
    /// # Errors
    ///
    /// Returns the error of madsim's listener.
    pub async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        let (inner, peer) = self.inner.accept().await?;
        let ends = (self.local_addr()?, peer);
        let wire = WIRES.with_borrow_mut(|wires| wires.new.get_mut(&ends).and_then(VecDeque::pop_front));
        let wire = wire.expect("the connecting end has registered a wire");
        Ok((TcpStream::new(inner, wire, 1), peer))
    }

    /// Returns the listening address.
    ///
    /// # Errors
    ///
    /// Never fails.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.inner.local_addr()
    }
}

/// A simulated TCP connection.
#[derive(Debug)]
pub struct TcpStream {
    inner: Inner,
    wire: Arc<Wire>,
    end: usize,
    /// Whether there is written data that has not been flushed to madsim.
    unsent: Arc<AtomicBool>,
    /// Data received from madsim and not yet read.
    received: Bytes,
    /// The receive buffer, which is large enough for any message.
    space: Box<[u8]>,
}

type Inner = Arc<Mutex<tokio::net::TcpStream>>;

fn locked(inner: &Inner) -> MutexGuard<'_, tokio::net::TcpStream> {
    inner.lock().expect("lock is not poisoned")
}

/// Flushes all written data as one message, once fewer than [`MESSAGES`] are in flight.
async fn send(inner: Inner, wire: Arc<Wire>, end: usize, unsent: Arc<AtomicBool>) {
    let capacity = |cx: &mut Context<'_>| {
        let mut state = wire.state();
        let reset = state.reset;
        let flow = &mut state.flows[end];
        if reset || flow.ended || flow.reader_closed || flow.messages < MESSAGES {
            return Poll::Ready(());
        }
        flow.sender = Some(cx.waker().clone());
        Poll::Pending
    };
    poll_fn(capacity).await;
    flush(&inner, &wire, end, &unsent);
}

fn flush(inner: &Inner, wire: &Wire, end: usize, unsent: &AtomicBool) {
    if unsent.swap(false, Ordering::AcqRel) {
        wire.state().flows[end].messages += 1;
        // Fails if the other end has closed, which the wire's state already reflects.
        let _ = Pin::new(&mut *locked(inner)).poll_flush(&mut Context::from_waker(Waker::noop()));
    }
}

impl TcpStream {
    fn new(inner: tokio::net::TcpStream, wire: Arc<Wire>, end: usize) -> Self {
        let space = vec![0; WINDOW as usize].into();
        Self { inner: Arc::new(Mutex::new(inner)), wire, end, unsent: Arc::default(), received: Bytes::new(), space }
    }

    /// Connects to an address.
    ///
    /// # Errors
    ///
    /// Fails if madsim cannot connect.
    pub async fn connect(address: impl ToSocketAddrs) -> io::Result<Self> {
        let inner = tokio::net::TcpStream::connect(address).await?;
        // There is no await between connecting and registering the wire, so it exists before the peer accepts.
        let (own, peer) = (inner.local_addr()?, inner.peer_addr()?);
        let wire = Arc::new(Wire { ends: [own.ip(), peer.ip()], state: Mutex::default() });
        WIRES.with_borrow_mut(|wires| {
            wires.new.entry((peer, own)).or_default().push_back(Arc::clone(&wire));
            wires.all.retain(|wire| wire.strong_count() > 0);
            wires.all.push(Arc::downgrade(&wire));
        });
        Ok(Self::new(inner, wire, 0))
    }

    /// Has no effect, because Nagle's algorithm is not simulated.
    ///
    /// # Errors
    ///
    /// Never fails.
    pub fn set_nodelay(&self, nodelay: bool) -> io::Result<()> {
        locked(&self.inner).set_nodelay(nodelay)
    }

    /// Splits the connection into halves that can be used concurrently.
    pub fn into_split(self) -> (OwnedReadHalf, OwnedWriteHalf) {
        let stream = Arc::new(Mutex::new(self));
        (OwnedReadHalf(Arc::clone(&stream)), OwnedWriteHalf(stream))
    }

    /// Shuts down the outgoing direction.
    fn end_writing(&self) {
        let mut state = self.wire.state();
        state.flows[self.end].ended = true;
        state.wake();
    }
}

impl Drop for TcpStream {
    fn drop(&mut self) {
        if std::thread::panicking() {
            return;
        }
        flush(&self.inner, &self.wire, self.end, &self.unsent);
        let mut state = self.wire.state();
        let in_flow = &mut state.flows[1 - self.end];
        in_flow.reader_closed = true;
        // Closing with unread data resets the connection.
        if in_flow.written > in_flow.read {
            state.reset = true;
        }
        state.flows[self.end].ended = true;
        state.wake();
    }
}

fn reset() -> io::Error {
    io::ErrorKind::ConnectionReset.into()
}

/// Returns a length in `1..=all`: usually `all`, sometimes less.
fn random_length(all: usize) -> usize {
    let mut rng = madsim::rand::thread_rng();
    if all > 1 && rng.gen_bool(0.2) { rng.gen_range(1..all) } else { all }
}

impl AsyncRead for TcpStream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if buf.remaining() == 0 {
            return Poll::Ready(Ok(()));
        }
        if this.wire.state().reset {
            return Poll::Ready(Err(reset()));
        }
        if this.received.is_empty() {
            let mut space = ReadBuf::new(&mut this.space);
            match Pin::new(&mut *locked(&this.inner)).poll_read(cx, &mut space) {
                Poll::Ready(result) => {
                    result?;
                    if !space.filled().is_empty() {
                        let mut state = this.wire.state();
                        let flow = &mut state.flows[1 - this.end];
                        flow.messages -= 1;
                        flow.sender.take().into_iter().for_each(Waker::wake);
                    }
                }
                Poll::Pending => {
                    let mut state = this.wire.state();
                    let flow = &mut state.flows[1 - this.end];
                    if flow.ended && flow.read == flow.written {
                        return Poll::Ready(Ok(()));
                    }
                    flow.reader = Some(cx.waker().clone());
                    return Poll::Pending;
                }
            }
            this.received = Bytes::copy_from_slice(space.filled());
        }
        if this.received.is_empty() {
            return Poll::Ready(Ok(()));
        }
        let count = random_length(this.received.len().min(buf.remaining()));
        buf.put_slice(&this.received[..count]);
        this.received.advance(count);
        let mut state = this.wire.state();
        let flow = &mut state.flows[1 - this.end];
        flow.read += count as u64;
        flow.writer.take().into_iter().for_each(Waker::wake);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for TcpStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let mut state = this.wire.state();
        let is_reset = state.reset;
        let flow = &mut state.flows[this.end];
        if is_reset || flow.reader_closed {
            return Poll::Ready(Err(reset()));
        }
        assert!(!flow.ended, "write after shutdown");
        let capacity = WINDOW - (flow.written - flow.read);
        if capacity == 0 {
            flow.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let count = buf.len().min(capacity as usize);
        if count == 0 {
            return Poll::Ready(Ok(0));
        }
        let count = random_length(count);
        let Poll::Ready(taken) = Pin::new(&mut *locked(&this.inner)).poll_write(cx, &buf[..count])? else {
            unreachable!("madsim writes never block");
        };
        assert_eq!(taken, count, "madsim writes are never partial");
        flow.written += count as u64;
        if !this.unsent.swap(true, Ordering::AcqRel) {
            let (inner, wire, unsent) = (Arc::clone(&this.inner), Arc::clone(&this.wire), Arc::clone(&this.unsent));
            tokio::spawn(send(inner, wire, this.end, unsent));
        }
        Poll::Ready(Ok(count))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.end_writing();
        Poll::Ready(Ok(()))
    }
}

/// The reading half of a connection.
#[derive(Debug)]
pub struct OwnedReadHalf(Arc<Mutex<TcpStream>>);

/// The writing half of a connection. Dropping it shuts down the outgoing direction.
#[derive(Debug)]
pub struct OwnedWriteHalf(Arc<Mutex<TcpStream>>);

fn stream(half: &Mutex<TcpStream>) -> MutexGuard<'_, TcpStream> {
    half.lock().expect("lock is not poisoned")
}

impl AsyncRead for OwnedReadHalf {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *stream(&self.0)).poll_read(cx, buf)
    }
}

impl AsyncWrite for OwnedWriteHalf {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut *stream(&self.0)).poll_write(cx, buf)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *stream(&self.0)).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *stream(&self.0)).poll_shutdown(cx)
    }
}

impl Drop for OwnedWriteHalf {
    fn drop(&mut self) {
        stream(&self.0).end_writing();
    }
}
