//! A TCP proxy for each ordered pair of nodes, so that each direction can be cut, delayed or reset independently.
//!
//! Node `a` reaches node `b` only through the proxy `a>b`. Link `(a, b)` carries all bytes from `a` to `b`, whichever
//! node opened the connection.
//!
//! Bytes arrive in order, or the connection ends. A cut link forwards nothing. A new connection is not forwarded while
//! either direction is cut, because a TCP handshake needs both.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until};

use crate::plan::{Cut, Link, NodeId};

/// The buffer limit for one direction of a connection, in reads of up to [`READ_BYTES`].
const READS_IN_FLIGHT_MAX: usize = 256;
const READ_BYTES: usize = 16 * 1024;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Mode {
    Open,
    Slow(Duration),
    Cut(Cut),
}

/// The state of a link. Incrementing `resets` resets its connections.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct State {
    mode: Mode,
    resets: u64,
}

/// Counts how often faults affected traffic.
#[derive(Debug, Default)]
struct FaultHits {
    total: AtomicU64,
}

impl FaultHits {
    fn add(&self) {
        self.total.fetch_add(1, Ordering::Relaxed);
    }
}

/// All links of a cluster.
#[derive(Debug)]
pub struct Links {
    runtime: Option<Runtime>,
    states: BTreeMap<Link, watch::Sender<State>>,
    addresses: BTreeMap<Link, SocketAddr>,
    strikes: Arc<FaultHits>,
}

impl Links {
    /// Starts a proxy for each ordered pair of `nodes`, which maps node ids to their peer listener addresses.
    pub fn open(nodes: &BTreeMap<NodeId, SocketAddr>) -> io::Result<Self> {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).thread_name("links").enable_all().build()?;
        let pairs = nodes.keys().flat_map(|&a| nodes.keys().map(move |&b| (a, b))).filter(|(a, b)| a != b);
        let states: BTreeMap<Link, watch::Sender<State>> =
            pairs.map(|link| (link, watch::Sender::new(State { mode: Mode::Open, resets: 0 }))).collect();
        let strikes = Arc::new(FaultHits::default());
        let mut addresses = BTreeMap::new();
        for &(from, to) in states.keys() {
            let listener = crate::ports::listen()?;
            listener.set_nonblocking(true)?;
            addresses.insert((from, to), listener.local_addr()?);
            let _inside = runtime.enter();
            let listener = TcpListener::from_std(listener)?;
            let forward = states[&(from, to)].subscribe();
            let back = states[&(to, from)].subscribe();
            runtime.spawn(accept(listener, nodes[&to], forward, back, Arc::clone(&strikes)));
        }
        Ok(Self { runtime: Some(runtime), states, addresses, strikes })
    }

    /// Returns the proxy address through which the link's sender reaches its receiver.
    pub fn address(&self, link: Link) -> Option<SocketAddr> {
        self.addresses.get(&link).copied()
    }

    /// Blocks all traffic on these links.
    pub fn cut(&self, links: &BTreeSet<Link>, how: Cut) {
        self.change(links, |state| {
            state.mode = Mode::Cut(how);
            state.resets += u64::from(how == Cut::Reset);
        });
    }

    /// Adds latency to these links.
    pub fn slow(&self, links: &BTreeSet<Link>, by: Duration) {
        self.change(links, |state| state.mode = Mode::Slow(by));
    }

    /// Ends any fault on these links.
    pub fn restore(&self, links: &BTreeSet<Link>) {
        self.change(links, |state| {
            state.resets += u64::from(state.mode == Mode::Cut(Cut::HangThenReset));
            state.mode = Mode::Open;
        });
    }

    /// Returns how often a fault blocked, delayed or reset traffic.
    pub fn strikes(&self) -> u64 {
        self.strikes.total.load(Ordering::Relaxed)
    }

    fn change(&self, links: &BTreeSet<Link>, how: impl Fn(&mut State)) {
        for link in links {
            if let Some(state) = self.states.get(link) {
                state.send_modify(&how);
            }
        }
    }
}

impl Drop for Links {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

async fn accept(
    listener: TcpListener,
    to: SocketAddr,
    forward: watch::Receiver<State>,
    back: watch::Receiver<State>,
    strikes: Arc<FaultHits>,
) {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => {
                tokio::spawn(serve(stream, to, forward.clone(), back.clone(), Arc::clone(&strikes)));
            }
            // Most likely the process is out of file descriptors, so retry shortly.
            Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
        }
    }
}

/// Proxies one connection until it closes.
async fn serve(
    near: TcpStream,
    to: SocketAddr,
    mut forward: watch::Receiver<State>,
    mut back: watch::Receiver<State>,
    strikes: Arc<FaultHits>,
) {
    // Read the reset counters first, so that a reset during connection setup is not missed.
    let (mut forward_resets, mut back_resets) = (forward.clone(), back.clone());
    let before = (forward_resets.borrow_and_update().resets, back_resets.borrow_and_update().resets);
    let Some(mut far) = connect(to, [&mut forward, &mut back], &strikes).await else {
        abort(&near);
        return;
    };
    let mut near = near;
    // Fails only on a closed connection, which the first read detects.
    let _ = near.set_nodelay(true);
    let _ = far.set_nodelay(true);
    let closed_cleanly = {
        let (near_read, near_write) = near.split();
        let (far_read, far_write) = far.split();
        let pumps = async {
            let onward = pump(near_read, far_write, forward, before.0, &strikes);
            tokio::try_join!(onward, pump(far_read, near_write, back, before.1, &strikes))
        };
        tokio::select! {
            biased;
            _ = forward_resets.wait_for(|state| state.resets != before.0) => { strikes.add(); false }
            _ = back_resets.wait_for(|state| state.resets != before.1) => { strikes.add(); false }
            ended = pumps => ended.is_ok(),
        }
    };
    if !closed_cleanly {
        abort(&near);
        abort(&far);
    }
}

/// Connects to the target once neither direction is cut. Returns `None` if the connection should be reset.
async fn connect(to: SocketAddr, links: [&mut watch::Receiver<State>; 2], strikes: &FaultHits) -> Option<TcpStream> {
    for link in links {
        let mut held = false;
        loop {
            let mode = link.borrow_and_update().mode;
            let Mode::Cut(how) = mode else { break };
            if !held {
                strikes.add();
                held = true;
            }
            if how == Cut::Reset {
                return None;
            }
            link.changed().await.ok()?;
        }
    }
    TcpStream::connect(to).await.ok()
}

/// Makes closing the stream send a TCP reset.
fn abort(stream: &TcpStream) {
    // Fails only on a closed connection.
    let _ = stream.set_zero_linger();
}

/// Forwards bytes until EOF. Fails, which ends the connection, once the link's reset count differs from `resets`.
async fn pump(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    link: watch::Receiver<State>,
    resets: u64,
    strikes: &FaultHits,
) -> io::Result<()> {
    let (sender, mut inbox) = mpsc::channel::<(Instant, Vec<u8>)>(READS_IN_FLIGHT_MAX);
    let mut state = link.clone();
    let read = async move {
        let mut buffer = vec![0; READ_BYTES];
        loop {
            let count = from.read(&mut buffer).await?;
            if count == 0 {
                return Ok(());
            }
            let mode = link.borrow().mode;
            let due = match mode {
                Mode::Slow(by) => {
                    strikes.add();
                    Instant::now() + by
                }
                Mode::Open | Mode::Cut(_) => Instant::now(),
            };
            if sender.send((due, buffer[..count].to_vec())).await.is_err() {
                return Ok(());
            }
        }
    };
    let write = async {
        while let Some((due, bytes)) = inbox.recv().await {
            sleep_until(due).await;
            let mut now = *state.borrow_and_update();
            if matches!(now.mode, Mode::Cut(_)) {
                strikes.add();
                let open = state.wait_for(|state| !matches!(state.mode, Mode::Cut(_))).await;
                now = *open.map_err(|_| io::Error::from(io::ErrorKind::ConnectionAborted))?;
            }
            if now.resets != resets {
                return Err(io::ErrorKind::ConnectionReset.into());
            }
            to.write_all(&bytes).await?;
        }
        to.shutdown().await
    };
    tokio::try_join!(read, write).map(|((), ())| ())
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::{TcpListener as Listener, TcpStream as Stream};

    use super::*;

    /// A connection from node 1 to node 2 through the proxy. The test owns node 2's listener.
    struct Pair {
        links: Links,
        near: Stream,
        far: Stream,
        listener: Listener,
    }

    fn connected() -> Pair {
        let listener = crate::ports::listen().expect("a port is free");
        let unused = crate::ports::free(1).expect("a port is free")[0];
        let nodes = BTreeMap::from([(1, unused), (2, listener.local_addr().expect("listener has an address"))]);
        let links = Links::open(&nodes).expect("proxies start");
        let near = Stream::connect(links.address((1, 2)).expect("proxy exists")).expect("proxy accepts");
        let (far, _) = listener.accept().expect("proxy connects");
        Pair { links, near, far, listener }
    }

    fn read(from: &mut Stream, count: usize) -> Vec<u8> {
        let mut bytes = vec![0; count];
        from.read_exact(&mut bytes).expect("bytes arrive");
        bytes
    }

    fn read_times_out(from: &mut Stream) -> bool {
        from.set_read_timeout(Some(Duration::from_millis(50))).expect("a timeout can be set");
        let timed_out = matches!(from.read(&mut [0]), Err(error) if error.kind() == io::ErrorKind::WouldBlock);
        from.set_read_timeout(None).expect("a timeout can be unset");
        timed_out
    }

    #[test]
    fn bytes_and_eof_are_forwarded() {
        let mut pair = connected();
        pair.near.write_all(b"there").expect("write succeeds");
        assert_eq!(read(&mut pair.far, 5), b"there");
        pair.far.write_all(b"back").expect("write succeeds");
        assert_eq!(read(&mut pair.near, 4), b"back");
        drop(pair.near);
        assert_eq!(pair.far.read(&mut [0]).expect("clean EOF"), 0);
        assert_eq!(pair.links.strikes(), 0);
    }

    #[test]
    fn one_direction_is_cut_and_the_other_is_not() {
        let mut pair = connected();
        let cut = BTreeSet::from([(1, 2)]);
        pair.links.cut(&cut, Cut::Hang);
        pair.near.write_all(b"late").expect("write succeeds");
        pair.far.write_all(b"on time").expect("write succeeds");
        assert_eq!(read(&mut pair.near, 7), b"on time");
        assert!(read_times_out(&mut pair.far));
        pair.links.restore(&cut);
        assert_eq!(read(&mut pair.far, 4), b"late");
        assert_eq!(pair.links.strikes(), 1);
    }

    #[test]
    fn reset_closes_existing_and_new_connections() {
        let mut pair = connected();
        let cut = BTreeSet::from([(2, 1)]);
        pair.links.cut(&cut, Cut::Reset);
        let ended = pair.near.read(&mut [0]).expect_err("connection is reset");
        assert_eq!(ended.kind(), io::ErrorKind::ConnectionReset);
        let address = pair.links.address((1, 2)).expect("proxy exists");
        let ended = Stream::connect(address).and_then(|mut refused| refused.read(&mut [0]));
        assert_eq!(ended.expect_err("connection is reset").kind(), io::ErrorKind::ConnectionReset);
        pair.links.restore(&cut);
        let mut near = Stream::connect(address).expect("link is restored");
        let (mut far, _) = pair.listener.accept().expect("proxy connects");
        near.write_all(b"again").expect("write succeeds");
        assert_eq!(read(&mut far, 5), b"again");
    }

    #[test]
    fn hang_then_reset_drops_buffered_bytes() {
        let mut pair = connected();
        let cut = BTreeSet::from([(1, 2)]);
        pair.links.cut(&cut, Cut::HangThenReset);
        pair.near.write_all(b"lost").expect("write succeeds");
        assert!(read_times_out(&mut pair.far));
        pair.links.restore(&cut);
        let ended = pair.far.read(&mut [0]).expect_err("connection is reset");
        assert_eq!(ended.kind(), io::ErrorKind::ConnectionReset);
    }

    #[test]
    fn connection_opened_during_a_cut_completes_after_it() {
        let pair = connected();
        let cut = BTreeSet::from([(2, 1)]);
        pair.links.cut(&cut, Cut::Hang);
        let mut near = Stream::connect(pair.links.address((1, 2)).expect("proxy exists")).expect("proxy accepts");
        near.write_all(b"hello").expect("write succeeds");
        pair.listener.set_nonblocking(true).expect("blocking mode can be set");
        assert_eq!(pair.listener.accept().map(drop).expect_err("link is cut").kind(), io::ErrorKind::WouldBlock);
        pair.listener.set_nonblocking(false).expect("blocking mode can be set");
        pair.links.restore(&cut);
        let (mut far, _) = pair.listener.accept().expect("proxy connects");
        assert_eq!(read(&mut far, 5), b"hello");
    }

    #[test]
    fn delayed_bytes_arrive_in_order() {
        let mut pair = connected();
        let slow = BTreeSet::from([(1, 2)]);
        pair.links.slow(&slow, Duration::from_secs(1));
        pair.near.write_all(b"first").expect("write succeeds");
        assert!(read_times_out(&mut pair.far), "bytes delayed by 1 s arrived within 50 ms");
        pair.links.restore(&slow);
        pair.near.write_all(b"second").expect("write succeeds");
        assert_eq!(read(&mut pair.far, 11), b"firstsecond");
        assert_eq!(pair.links.strikes(), 1);
    }
}
