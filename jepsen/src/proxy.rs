//! A TCP proxy for each ordered pair of nodes, so that each direction can be cut, delayed or reset independently.
//!
//! Node `a` reaches node `b` only through the proxy `a>b`. Link `(a, b)` carries all bytes from `a` to `b`, whichever
//! node opened the connection.
//!
//! Bytes arrive in order, or the connection ends. A cut link forwards nothing. A new connection is not forwarded while
//! either direction is cut, because a TCP handshake needs both.
//!
//! A node that joins has one address for all others. In a cluster that changes its members, each node therefore has one
//! *shared* proxy, which finds the link of a connection in the brokers' handshake.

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
/// The length of the first message of an accepting broker (see `node/server/src/peer/hello.rs`).
const OPENING_BYTES: usize = 22;
/// The length of the magic and the version, with which the connecting broker replies. Its node id follows.
const REPLY_HEAD_BYTES: usize = 10;
/// Stands in place of the version in a request for a broker's key, which has no node id.
const KEY_REQUEST: [u8; 2] = [0x80, 0x01];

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
pub(crate) struct Links {
    runtime: Option<Runtime>,
    states: BTreeMap<Link, watch::Sender<State>>,
    addresses: BTreeMap<Link, SocketAddr>,
    strikes: Arc<FaultHits>,
}

impl Links {
    /// Starts a proxy for each ordered pair of `nodes`, which maps node ids to their peer listener addresses.
    pub(crate) fn open(nodes: &BTreeMap<NodeId, SocketAddr>) -> io::Result<Self> {
        let (mut links, runtime) = Self::without_proxies(nodes)?;
        for &(from, to) in links.states.keys() {
            let target = nodes[&to];
            let route = links.route((from, to));
            let address = listen(&runtime, move |near| serve(near, TcpStream::connect(target), route.clone()))?;
            links.addresses.insert((from, to), address);
        }
        links.runtime = Some(runtime);
        Ok(links)
    }

    /// Like [`Self::open`], but starts one proxy for each node. Its address is that of all links to the node, including
    /// the link from the node itself.
    pub(crate) fn open_shared(nodes: &BTreeMap<NodeId, SocketAddr>) -> io::Result<Self> {
        let (mut links, runtime) = Self::without_proxies(nodes)?;
        for (&to, &target) in nodes {
            let senders = nodes.keys().copied().filter(|&from| from != to);
            let routes: Arc<BTreeMap<_, _>> = Arc::new(senders.map(|from| (from, links.route((from, to)))).collect());
            let address = listen(&runtime, move |near| serve_shared(near, target, Arc::clone(&routes)))?;
            links.addresses.extend(nodes.keys().map(|&from| ((from, to), address)));
        }
        links.runtime = Some(runtime);
        Ok(links)
    }

    fn without_proxies(nodes: &BTreeMap<NodeId, SocketAddr>) -> io::Result<(Self, Runtime)> {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).thread_name("links").enable_all().build()?;
        let pairs = nodes.keys().flat_map(|&a| nodes.keys().map(move |&b| (a, b))).filter(|(a, b)| a != b);
        let states: BTreeMap<Link, watch::Sender<State>> =
            pairs.map(|link| (link, watch::Sender::new(State { mode: Mode::Open, resets: 0 }))).collect();
        Ok((Self { runtime: None, states, addresses: BTreeMap::new(), strikes: Arc::default() }, runtime))
    }

    fn route(&self, (from, to): Link) -> Route {
        Route {
            forward: self.states[&(from, to)].subscribe(),
            back: self.states[&(to, from)].subscribe(),
            strikes: Arc::clone(&self.strikes),
        }
    }

    /// Returns the proxy address through which the link's sender reaches its receiver.
    pub(crate) fn address(&self, link: Link) -> Option<SocketAddr> {
        self.addresses.get(&link).copied()
    }

    /// Blocks all traffic on these links.
    pub(crate) fn cut(&self, links: &BTreeSet<Link>, how: Cut) {
        self.change(links, |state| {
            state.mode = Mode::Cut(how);
            state.resets += u64::from(how == Cut::Reset);
        });
    }

    /// Adds latency to these links.
    pub(crate) fn slow(&self, links: &BTreeSet<Link>, by: Duration) {
        self.change(links, |state| state.mode = Mode::Slow(by));
    }

    /// Ends any fault on these links.
    pub(crate) fn restore(&self, links: &BTreeSet<Link>) {
        self.change(links, |state| {
            state.resets += u64::from(state.mode == Mode::Cut(Cut::HangThenReset));
            state.mode = Mode::Open;
        });
    }

    /// Returns how often a fault blocked, delayed or reset traffic.
    pub(crate) fn strikes(&self) -> u64 {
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

/// The two links that a connection uses.
#[derive(Clone, Debug)]
struct Route {
    forward: watch::Receiver<State>,
    back: watch::Receiver<State>,
    strikes: Arc<FaultHits>,
}

/// Runs `serve` for each connection to a new port, and returns the address of that port.
fn listen<F>(runtime: &Runtime, serve: impl Fn(TcpStream) -> F + Send + 'static) -> io::Result<SocketAddr>
where
    F: Future<Output = ()> + Send + 'static,
{
    let listener = crate::ports::listen()?;
    listener.set_nonblocking(true)?;
    let address = listener.local_addr()?;
    let _inside = runtime.enter();
    let listener = TcpListener::from_std(listener)?;
    runtime.spawn(async move {
        loop {
            match listener.accept().await {
                Ok((stream, _)) => drop(tokio::spawn(serve(stream))),
                // Most likely the process is out of file descriptors, so retry shortly.
                Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
            }
        }
    });
    Ok(address)
}

/// Proxies a connection from any node. The target's opening always passes, because the sender is not known before it.
async fn serve_shared(mut near: TcpStream, target: SocketAddr, routes: Arc<BTreeMap<NodeId, Route>>) {
    let Ok((mut far, reply)) = begin_handshake(&mut near, target).await else { return abort(&near) };
    let sender = reply[REPLY_HEAD_BYTES..].try_into().map(NodeId::from_be_bytes);
    let route = sender.ok().and_then(|sender| routes.get(&sender));
    let resume = async move { far.write_all(&reply).await.map(|()| far) };
    if let Some(route) = route {
        serve(near, resume, route.clone()).await;
    } else if let Ok(mut far) = resume.await {
        // An error closes both connections, which reports it to the nodes.
        let _ = tokio::io::copy_bidirectional(&mut near, &mut far).await;
    }
}

/// Connects to the target and forwards its opening. Returns that connection, and the reply up to the sender's node id.
async fn begin_handshake(near: &mut TcpStream, target: SocketAddr) -> io::Result<(TcpStream, Vec<u8>)> {
    let mut far = TcpStream::connect(target).await?;
    let mut opening = [0; OPENING_BYTES];
    far.read_exact(&mut opening).await?;
    near.write_all(&opening).await?;
    let mut reply = vec![0; REPLY_HEAD_BYTES];
    near.read_exact(&mut reply).await?;
    if !reply.ends_with(&KEY_REQUEST) {
        reply.extend(near.read_u32().await?.to_be_bytes());
    }
    Ok((far, reply))
}

/// Proxies one connection until it closes. `far` yields the connection to the target, and runs once no link is cut.
async fn serve(near: TcpStream, far: impl Future<Output = io::Result<TcpStream>>, route: Route) {
    let Route { mut forward, mut back, strikes } = route;
    // Read the reset counters first, so that a reset during connection setup is not missed.
    let (mut forward_resets, mut back_resets) = (forward.clone(), back.clone());
    let before = (forward_resets.borrow_and_update().resets, back_resets.borrow_and_update().resets);
    let Some(mut far) = connect(far, [&mut forward, &mut back], &strikes).await else {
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
async fn connect(
    far: impl Future<Output = io::Result<TcpStream>>,
    links: [&mut watch::Receiver<State>; 2],
    strikes: &FaultHits,
) -> Option<TcpStream> {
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
    far.await.ok()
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
    fn shared_proxy_cuts_only_the_link_of_the_sender() {
        let listener = crate::ports::listen().expect("a port is free");
        let unused = crate::ports::free(1).expect("a port is free")[0];
        let target = listener.local_addr().expect("listener has an address");
        let links = Links::open_shared(&[(1, unused), (2, unused), (3, target)].into()).expect("proxies start");
        let greet = |reply: &[u8]| {
            let mut near = Stream::connect(links.address((3, 3)).expect("proxy exists")).expect("proxy accepts");
            let (mut far, _) = listener.accept().expect("proxy connects");
            far.write_all(&[7; OPENING_BYTES]).expect("write succeeds");
            assert_eq!(read(&mut near, OPENING_BYTES), [7; OPENING_BYTES]);
            near.write_all(reply).expect("write succeeds");
            (near, far)
        };
        let cut = BTreeSet::from([(1, 3)]);
        links.cut(&cut, Cut::Hang);
        let blocked_reply = b"tidepeer\0\x02\0\0\0\x01more";
        let (_near, mut blocked) = greet(blocked_reply);
        for reply in [&b"tidepeer\0\x02\0\0\0\x02more"[..], b"tidepeer\x80\x01"] {
            let (_near, mut far) = greet(reply);
            assert_eq!(read(&mut far, reply.len()), reply);
        }
        assert!(read_times_out(&mut blocked));
        links.restore(&cut);
        assert_eq!(read(&mut blocked, blocked_reply.len()), blocked_reply);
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
