//! What this broker has observed of the other brokers: when each last sent a message, and its last status.
//!
//! From feature level 5 on, every broker sends its status to all others in each gossip round, so silence means that a
//! broker is down or unreachable.

use crate::collections::VecMap;
use crate::id::{Index, NodeId, Offset, RaftGroupId, ReplicaId};
use crate::membership::PeerAddress;
use crate::peer::BrokerStatus;
use crate::peer::members::Sender;
use crate::store::{StoreHealth, StoreStatus};
use crate::time::{Duration, Instant};

#[derive(Default, Debug)]
struct Peer {
    last_contact: Option<Instant>,
    /// The value of [`Peers::listening`] at its last message.
    heard_at: Duration,
    /// Whether its connection has closed since its last message.
    lost: bool,
    disk_full: bool,
    /// Its latest [`BrokerStatus::store`], unless its connection has closed since.
    store: Option<StoreStatus>,
    /// The boot counter of an incarnation that announced its shutdown.
    stopping: Option<u64>,
    /// Its latest [`BrokerStatus::high_watermarks`].
    high_watermarks: Option<Vec<(RaftGroupId, Offset)>>,
    /// Its latest [`BrokerStatus::controller_log_ends`].
    controller_log_ends: Vec<(ReplicaId, Index)>,
    /// Its latest report about itself, with the value of `Peers::listening` at that time.
    report: Option<(Sender, Duration)>,
}

/// The observed state of the other brokers.
#[derive(Default, Debug)]
pub(crate) struct Peers {
    peers: VecMap<NodeId, Peer>,
    /// How long this broker has been listening for statuses, not counting pauses. Silence is measured on this clock.
    listening: Duration,
}

impl Peers {
    /// Records an envelope from `node`.
    pub(crate) fn received(&mut self, node: NodeId, status: Option<&BrokerStatus>, now: Instant) {
        let peer = self.peers.get_or_default(node);
        (peer.last_contact, peer.heard_at, peer.lost) = (Some(now), self.listening, false);
        if let Some(status) = status {
            (peer.disk_full, peer.stopping) = (status.disk_full, status.stopping);
            peer.store = Some(status.store.clone());
            peer.controller_log_ends.clone_from(&status.controller_log_ends);
            if status.high_watermarks.is_some() {
                peer.high_watermarks.clone_from(&status.high_watermarks);
            }
        }
    }

    /// Records what `node` reports about itself. That alone does not count as contact.
    pub(crate) fn reported(&mut self, node: NodeId, report: Sender) {
        self.peers.get_or_default(node).report = Some((report, self.listening));
    }

    /// Returns the report of `node`, unless it is older than `timeout`.
    pub(crate) fn report(&self, node: NodeId, timeout: Duration) -> Option<&Sender> {
        let (report, at) = self.peers.get(&node)?.report.as_ref()?;
        (self.listening.0 - at.0 < timeout.0).then_some(report)
    }

    /// Records that the connection from `node` closed.
    pub(crate) fn lost(&mut self, node: NodeId) {
        let peer = self.peers.get_or_default(node);
        (peer.lost, peer.disk_full, peer.report) = (true, false, None);
        peer.store = None;
    }

    /// Drops the state of a node that has left the cluster.
    pub(crate) fn forget(&mut self, node: NodeId) {
        self.peers.remove(&node);
    }

    /// Adds `elapsed` to the silence of every broker. The caller does this only while statuses are expected.
    pub(crate) fn advance(&mut self, elapsed: Duration) {
        self.listening = Duration(self.listening.0.saturating_add(elapsed.0));
    }

    fn silence(&self, peer: &Peer) -> Duration {
        Duration(self.listening.0 - peer.heard_at.0)
    }

    /// Returns whether this broker has been listening for statuses for at least `duration`.
    pub(crate) fn has_listened_for(&self, duration: Duration) -> bool {
        self.listening >= duration
    }

    pub(crate) fn last_contact(&self, node: NodeId) -> Option<Instant> {
        self.peers.get(&node)?.last_contact
    }

    pub(crate) fn is_lost(&self, node: NodeId) -> bool {
        self.peers.get(&node).is_some_and(|peer| peer.lost)
    }

    /// Returns whether a broker has sent no message for `timeout`.
    pub(crate) fn is_silent(&self, node: NodeId, timeout: Duration) -> bool {
        self.peers.get(&node).map_or(self.listening, |peer| self.silence(peer)) >= timeout
    }

    /// Returns whether a broker has been silent for `timeout`, or its registered incarnation `boot` has shut down.
    pub(crate) fn is_down(&self, node: NodeId, boot: u64, timeout: Duration) -> bool {
        self.is_silent(node, timeout) || self.peers.get(&node).is_some_and(|peer| peer.stopping == Some(boot))
    }

    /// Returns whether a broker is connected, has sent a message within `timeout`, and is not shutting down.
    pub(crate) fn is_up(&self, node: NodeId, timeout: Duration) -> bool {
        self.peers.get(&node).is_some_and(|peer| !peer.lost && self.silence(peer) < timeout && peer.stopping.is_none())
    }

    /// Returns the addresses of unregistered nodes in the current reports, each with its sender.
    pub(crate) fn addresses(&self, timeout: Duration) -> impl Iterator<Item = (NodeId, &(NodeId, PeerAddress))> {
        let reports = self.peers.keys().filter_map(move |node| Some((*node, self.report(*node, timeout)?)));
        reports.flat_map(|(sender, report)| report.addresses.iter().map(move |address| (sender, address)))
    }

    /// Returns the highest high watermark of a partition in the brokers' latest reports.
    pub(crate) fn high_watermark(&self, group: RaftGroupId) -> Option<Offset> {
        let lists = self.peers.values().filter_map(|peer| peer.high_watermarks.as_deref());
        lists.filter_map(|list| Some(list[list.binary_search_by_key(&group, |(of, _)| *of).ok()?].1)).max()
    }

    /// Returns the log end of a controller replica, as the broker `leader` last reported it.
    pub(crate) fn controller_log_end(&self, leader: NodeId, member: ReplicaId) -> Option<Index> {
        let log_ends = &self.peers.get(&leader)?.controller_log_ends;
        log_ends.iter().find(|(replica, _)| *replica == member).map(|(_, end)| *end)
    }

    pub(crate) fn reports_high_watermarks(&self, node: NodeId) -> bool {
        self.peers.get(&node).is_some_and(|peer| peer.high_watermarks.is_some())
    }

    /// Returns the brokers that last reported a full disk.
    pub(crate) fn with_full_disk(&self) -> impl Iterator<Item = NodeId> {
        self.peers.iter().filter(|(_, peer)| peer.disk_full).map(|(node, _)| *node)
    }

    /// Returns what a broker has reported about its object store, if the broker is up.
    pub(crate) fn store(&self, node: NodeId, timeout: Duration) -> Option<&StoreStatus> {
        if self.is_up(node, timeout) { self.peers.get(&node)?.store.as_ref() } else { None }
    }

    pub(crate) fn can_use_store(&self, node: NodeId, timeout: Duration) -> bool {
        self.store(node, timeout).is_some_and(|store| store.health == StoreHealth::Usable)
    }

    pub(crate) fn has_full_disk(&self, node: NodeId) -> bool {
        self.peers.get(&node).is_some_and(|peer| peer.disk_full)
    }
}
