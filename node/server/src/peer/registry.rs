//! Decides which nodes this one has links to, at which addresses, and which nodes may connect to it.
//!
//! A node has a link to each member, to each node that is connected to it, and to each node in its flags that has not
//! left the cluster. The second kind lets it respond to a node that wants to join, or that joined while it was down.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tidelog_core::id::{ClusterId, NodeId};
use tidelog_core::membership::{MEMBERS_MAX, PeerEntry, PeerTable};
use tidelog_core::peer::Envelope;
use tidelog_service::debug;
use tokio::sync::{Notify, mpsc, watch};

use super::hello::{Caller, Introduction, PeerIdentity, Rejection};
use super::queue::{self, Receiver, Sender};
use crate::advertise::Advertise;
use crate::peer_settings::Contacts;

/// A node that is not a member gets no link if this many exist.
pub(crate) const LINKS_MAX: usize = MEMBERS_MAX + 4;

/// The network side of a link that has no task yet.
pub(super) struct NewLink {
    pub(super) to: NodeId,
    pub(super) queue: Receiver,
    /// In the order in which to try them. Closed when the link is no longer needed.
    pub(super) addresses: watch::Receiver<Vec<Advertise>>,
    /// Notified when the other node connects to this one, which shows that it is up.
    pub(super) peer_connected: Arc<Notify>,
}

/// Dropping this closes the link, after it has sent its queued envelopes.
#[derive(Debug)]
struct LinkHandle {
    queue: Sender,
    addresses: watch::Sender<Vec<Advertise>>,
    peer_connected: Arc<Notify>,
}

/// The state that the driver, the listener and the links share.
#[derive(Debug)]
pub(super) struct Registry {
    pub(super) own: PeerIdentity,
    pub(super) contacts: Contacts,
    /// Whether the state machine sends tables. Otherwise the voter list is all there is, as in handshake version 1.
    pub(super) has_tables: bool,
    queued_bytes: Arc<AtomicUsize>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    table: Option<PeerTable>,
    /// The nodes that were found at an address in `--join`.
    discovered: BTreeMap<NodeId, Advertise>,
    /// The introduction that each node sent in its last handshake.
    introduced: BTreeMap<NodeId, Introduction>,
    connected: BTreeSet<NodeId>,
    links: BTreeMap<NodeId, LinkHandle>,
    /// `None` once the driver has stopped.
    new_links: Option<mpsc::UnboundedSender<NewLink>>,
}

impl State {
    fn member(&self, node: NodeId) -> Option<&PeerEntry> {
        self.table.as_ref()?.members.as_ref()?.get(&node)
    }

    /// Whether a node with this id has left the cluster. Another may have joined since.
    fn has_left(&self, node: NodeId) -> bool {
        self.table.iter().flat_map(|table| &table.removed).any(|(removed, _)| *removed == node)
    }

    fn cluster(&self) -> ClusterId {
        self.table.as_ref().map_or(ClusterId::ZERO, |table| table.cluster)
    }

    fn is_foreign(&self, introduction: &Introduction) -> bool {
        let own = self.cluster();
        let other = introduction.cluster;
        own != ClusterId::ZERO && other != ClusterId::ZERO && own != other
    }
}

impl Registry {
    /// Returns a registry, and the links that it wants. If it `has_tables`, it opens none before the first table.
    pub(super) fn new(
        own: PeerIdentity,
        contacts: Contacts,
        has_tables: bool,
    ) -> (Self, mpsc::UnboundedReceiver<NewLink>) {
        let (sender, new_links) = mpsc::unbounded_channel();
        let state = Mutex::new(State { new_links: Some(sender), ..State::default() });
        let registry = Self { own, contacts, has_tables, queued_bytes: Arc::default(), state };
        registry.update_links(&mut registry.state());
        (registry, new_links)
    }

    /// Queues an envelope. Drops it if the queue is full or the node has no link.
    pub(super) fn send(&self, to: NodeId, envelope: Envelope) {
        match self.state().links.get_mut(&to) {
            Some(link) => link.queue.send(envelope),
            None => debug!(%to, "dropped a message to a broker whose address is unknown"),
        }
    }

    pub(super) fn set_table(&self, table: PeerTable) {
        let mut state = self.state();
        state.table = Some(table);
        self.update_links(&mut state);
    }

    /// Closes all links, and opens no more.
    pub(super) fn close(&self) {
        let mut state = self.state();
        state.new_links = None;
        state.links.clear();
    }

    /// Records that `node` listens at an address in `--join`.
    pub(super) fn discovered(&self, node: NodeId, address: &Advertise) {
        let mut state = self.state();
        if state.links.len() < LINKS_MAX || state.links.contains_key(&node) {
            state.discovered.insert(node, address.clone());
            self.update_links(&mut state);
        }
    }

    /// Records an inbound connection, and wakes the link to that node so that it reconnects at once.
    pub(super) fn connected(&self, caller: &Caller) {
        let node = caller.identity.node;
        let mut state = self.state();
        state.connected.insert(node);
        match &caller.introduction {
            Some(introduction) if !state.is_foreign(introduction) => {
                state.introduced.insert(node, introduction.clone())
            }
            Some(_) | None => state.introduced.remove(&node),
        };
        self.update_links(&mut state);
        if let Some(link) = state.links.get(&node) {
            link.peer_connected.notify_one();
        }
    }

    pub(super) fn disconnected(&self, node: NodeId) {
        let mut state = self.state();
        state.connected.remove(&node);
        self.update_links(&mut state);
    }

    /// Checks a node that connects. Returns whether the metadata image lists it with this data directory.
    pub(super) fn authorize(&self, caller: &Caller) -> Result<bool, Rejection> {
        let PeerIdentity { node, directory } = caller.identity;
        let state = self.state();
        if state.table.iter().flat_map(|table| &table.removed).any(|(_, removed)| *removed == directory) {
            return Err(Rejection::Removed(node));
        }
        let is_listed = self.contacts.listed.contains_key(&node);
        let member = state.member(node);
        match &caller.introduction {
            None if member.is_some() || (is_listed && !(self.contacts.refuses_joins && state.has_left(node))) => {}
            None => return Err(Rejection::UnknownNode(node)),
            // The broker decides whether a listed node or this one has the wrong data directory.
            Some(introduction) if state.is_foreign(introduction) && !is_listed => {
                return Err(Rejection::ForeignCluster(node));
            }
            Some(_) if caller.identity == self.own => return Err(Rejection::Itself),
            Some(_) if node == self.own.node => return Err(Rejection::DuplicateNodeId(node)),
            Some(_) if member.is_some() || (is_listed && !state.has_left(node)) => {}
            Some(_) if self.contacts.refuses_joins => return Err(Rejection::JoinRefused(node)),
            Some(_) if is_listed || state.links.contains_key(&node) => {}
            Some(_) if state.links.len() < LINKS_MAX => {}
            Some(_) => return Err(Rejection::TooManyNodes),
        }
        Ok(member.is_some_and(|member| member.directory == directory))
    }

    /// Returns what this node sends in handshake version 2, if it can use that version. The flag is whether to try that
    /// version first. Otherwise the other node may run a release without it, and needs nothing that it adds.
    pub(super) fn introduction(&self) -> Option<(Introduction, bool)> {
        let state = self.state();
        let table = state.table.as_ref()?;
        let Contacts { address, is_listed, .. } = &self.contacts;
        let introduction = Introduction { cluster: table.cluster, address: address.clone()?, is_listed: *is_listed };
        Some((introduction, table.is_scalable || !is_listed))
    }

    /// Returns the members in ascending order, or `None` while this node has no metadata image.
    pub(super) fn members(&self) -> Option<Vec<NodeId>> {
        let mut members: Vec<NodeId> = match self.has_tables {
            true => self.state().table.as_ref()?.members.as_ref()?.keys().copied().collect(),
            false => self.contacts.listed.keys().copied().collect(),
        };
        members.push(self.own.node);
        members.sort_unstable();
        Some(members)
    }

    /// Whether this node knows of no other member, present or past.
    pub(super) fn has_always_been_alone(&self) -> bool {
        let is_alone = |table: &PeerTable| table.removed.is_empty() && table.members.iter().all(BTreeMap::is_empty);
        self.state().table.as_ref().is_none_or(is_alone)
    }

    /// Returns the number of other members, or `None` while this node has no metadata image.
    pub(super) fn other_members(&self) -> Option<usize> {
        Some(self.state().table.as_ref()?.members.as_ref()?.len())
    }

    fn update_links(&self, state: &mut State) {
        let Some(new_links) = state.new_links.clone() else { return };
        if self.has_tables && state.table.is_none() {
            return;
        }
        let members = state.table.iter().flat_map(|table| &table.members).flat_map(BTreeMap::keys);
        let named = self.contacts.listed.keys().chain(state.discovered.keys()).filter(|node| !state.has_left(**node));
        let wanted: BTreeSet<NodeId> = members.chain(named).chain(&state.connected).copied().collect();
        state.introduced.retain(|node, _| wanted.contains(node));
        let mut addresses: BTreeMap<NodeId, Vec<Advertise>> =
            wanted.into_iter().map(|node| (node, self.addresses(state, node))).collect();
        addresses.retain(|_, addresses| !addresses.is_empty());
        state.links.retain(|node, _| addresses.contains_key(node));
        for (to, addresses) in addresses {
            if let Some(link) = state.links.get(&to) {
                if *link.addresses.borrow() != addresses {
                    link.addresses.send_replace(addresses);
                }
                continue;
            }
            let (sender, queue) = queue::queue(to, Arc::clone(&self.queued_bytes));
            let (publisher, addresses) = watch::channel(addresses);
            let peer_connected = Arc::new(Notify::new());
            let handle =
                LinkHandle { queue: sender, addresses: publisher, peer_connected: Arc::clone(&peer_connected) };
            state.links.insert(to, handle);
            // Fails only if the runtime has shut down.
            let _ = new_links.send(NewLink { to, queue, addresses, peer_connected });
        }
    }

    /// Returns the addresses of a node: that of its last handshake, those in the flags, and that in the metadata image.
    ///
    /// Two nodes that both use their entries in the voter list reach each other only through those lists, which may
    /// differ, for example to pass through proxies.
    fn addresses(&self, state: &State, node: NodeId) -> Vec<Advertise> {
        let listed = self.contacts.listed.get(&node);
        let is_list_current = listed.is_some() && !state.has_left(node);
        let introduced = state.introduced.get(&node).filter(|it| !(it.is_listed && is_list_current));
        let mut all: Vec<Advertise> = introduced.map(|it| it.address.clone()).into_iter().collect();
        all.extend(listed.cloned());
        all.extend(state.discovered.get(&node).cloned());
        if !(is_list_current && self.contacts.is_listed) {
            let registered = state.member(node).and_then(|member| member.address.as_ref());
            all.extend(registered.map(|it| Advertise { host: it.host.clone(), port: it.port }));
        }
        let mut distinct = Vec::new();
        for address in all {
            if !distinct.contains(&address) {
                distinct.push(address);
            }
        }
        distinct
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // No code panics while holding the lock.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
