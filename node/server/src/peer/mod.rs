//! Transports envelopes between brokers without interpreting them.
//!
//! Connections are one-way. Each broker sends on the connections that it opens to the other brokers, and receives on
//! those that it accepts. A connection starts with a handshake ([`hello`]), followed by frames: a 4-byte big-endian
//! length and an [`Envelope`] of that length.
//!
//! Neither delivery nor order is guaranteed. A full queue or a broken connection loses envelopes, which the core
//! tolerates.

mod dialer;
mod frames;
pub mod hello;
mod link;
mod listener;
mod queue;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use tidelog_core::id::{DirectoryId, NodeId};
use tidelog_core::peer::Envelope;
use tidelog_service::debug;
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;

use crate::advertise::Advertise;
use crate::cluster::Cluster;
use crate::host::{TcpListener, random};
use crate::inbox::Inbox;
use crate::metrics::Counters;
use crate::net::{FramePool, memory_budget};
use crate::node_keys::NodeKeys;
use crate::tls::PeerTls;
use dialer::{Dialer, Purpose};
use hello::PeerIdentity;
use link::{Backoff, Link};
use listener::{PeerListener, Shared};
use queue::{Receiver, Sender};

/// The driver's queues to the other brokers. When this is dropped, the queued envelopes are sent and the connections
/// close.
#[derive(Debug)]
pub(crate) struct Peers {
    queues: BTreeMap<NodeId, Sender>,
    /// Dropping this cancels connection attempts.
    _shutdown: watch::Sender<()>,
}

/// The network side of [`Peers`], before its tasks are spawned.
pub(crate) struct Links {
    own: PeerIdentity,
    targets: Vec<(NodeId, Advertise, Receiver)>,
    shutdown: watch::Receiver<()>,
    /// `None` if this node neither makes nor accepts claims of addresses.
    pub(crate) keys: Option<Arc<NodeKeys>>,
}

/// Creates a queue to each other broker in `cluster`, and returns the driver's side and the network side.
pub(crate) fn queues(node: NodeId, directory: DirectoryId, cluster: Option<&Cluster>) -> (Peers, Links) {
    let (sender, shutdown) = watch::channel(());
    let mut peers = Peers { queues: BTreeMap::new(), _shutdown: sender };
    let mut targets = Vec::new();
    for (other, address) in cluster.into_iter().flat_map(|cluster| cluster.others(node)) {
        let (sender, receiver) = queue::queue(other);
        peers.queues.insert(other, sender);
        targets.push((other, address.clone(), receiver));
    }
    (peers, Links { own: PeerIdentity { node, directory }, targets, shutdown, keys: None })
}

impl Peers {
    /// Queues an envelope. Drops it if the queue is full or the broker is unknown.
    pub(crate) fn send(&mut self, to: NodeId, envelope: Envelope) {
        match self.queues.get_mut(&to) {
            Some(queue) => queue.send(envelope),
            None => debug!(%to, "dropped a message to a broker that is not in --cluster"),
        }
    }
}

impl Links {
    /// Spawns the outbound links, and a listener on `socket`, on the current runtime. Returns the tasks of the outbound
    /// links, which finish once [`Peers`] is dropped and their queues are drained.
    ///
    /// The listener accepts at most `connections_max` connections, and queues at most `inbox_bytes_max` bytes for the
    /// driver.
    pub(crate) fn run(
        self,
        socket: Option<TcpListener>,
        tls: Option<&PeerTls>,
        inbox: &Inbox,
        connections_max: usize,
        (inbox_bytes_max, pool): (u32, FramePool),
        counters: &Counters,
    ) -> Vec<JoinHandle<()>> {
        let peer_connected: BTreeMap<NodeId, Arc<Notify>> =
            self.targets.iter().map(|(node, ..)| (*node, Arc::new(Notify::new()))).collect();
        if let Some(socket) = socket {
            let listener = PeerListener {
                own: self.own.node,
                inbox: inbox.clone(),
                budget: memory_budget(inbox_bytes_max),
                pool,
                known: Arc::new(peer_connected.clone()),
                shared: Arc::new(Mutex::new(Shared::default())),
                refused: Arc::clone(&counters.peers_refused),
                connections: Arc::clone(&counters.peers),
                tls: tls.cloned(),
                key: self.keys.as_ref().map(|keys| keys.own),
            };
            tokio::spawn(listener.run(socket, connections_max));
        }
        let link = |(to, address, queue)| {
            let peer_connected = Arc::clone(&peer_connected[&to]);
            let (own, shutdown, backoff) =
                (self.own, self.shutdown.clone(), Backoff::new(u64::from_ne_bytes(random())));
            let dialer = Dialer { own, to, address, tls: tls.cloned(), purpose: Purpose::Envelopes };
            if let Some(keys) = &self.keys {
                let keys = Arc::clone(keys);
                let dialer = Dialer { purpose: Purpose::Key, ..dialer.clone() };
                tokio::spawn(async move { keys.refresh_forever(dialer.to, || dialer.request_key()).await });
            }
            let connections = Arc::clone(&counters.peers);
            let (link, inbox) = (Link { dialer, connections, queue, peer_connected, shutdown, backoff }, inbox.clone());
            tokio::spawn(async move {
                let _panic_guard = inbox.report_panics("peer-link");
                link.run().await;
            })
        };
        self.targets.into_iter().map(link).collect()
    }
}
