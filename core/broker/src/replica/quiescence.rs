//! Quiescence: an idle Raft group costs no ticks and no heartbeats, like a quiescent range in CockroachDB.
//!
//! Once every member is known to have stored and committed the whole log, the leader stops sending heartbeats. Instead,
//! at each heartbeat interval, its broker sends every other broker one list of the quiescent groups that it leads and
//! that have a replica there. The list serves as a heartbeat for all of them, and listed followers stop ticking too. A
//! broker that receives a nonempty list replies with its own, even if that is empty. Brokers that share no quiescent
//! group exchange no lists.
//!
//! When a group is dropped from a list, its follower resumes ticking as if it had just received a heartbeat. When no
//! list arrives for the minimum election timeout, the leaders of all listed groups are considered lost.
//!
//! Any message or proposal wakes a quiescent replica. Quiescence requires feature level 1.

use std::collections::{BTreeMap, BTreeSet};

use super::{Replica, Replicas};
use crate::collections::VecMap;
use crate::config::Config;
use crate::id::{NodeId, RaftGroupId, Term};
use crate::level::FeatureLevel;
use crate::mutants::{Mutant, Mutants};

/// The first feature level that supports quiescence.
const QUIESCENCE: FeatureLevel = FeatureLevel(1);

/// The quiescent Raft groups that a broker leads, with their terms, in ascending order.
type QuiescentList = Vec<(RaftGroupId, Term)>;

/// The last list received from another broker.
#[derive(Default, Debug)]
struct Peer {
    leads: QuiescentList,
    /// Ticks since that broker last counted as alive.
    silent_ticks: u32,
}

/// The quiescence state of one broker.
#[derive(Default, Debug)]
pub(super) struct Quiescence {
    /// The quiescent Raft groups that this broker leads.
    led: BTreeSet<RaftGroupId>,
    /// The cached list for each other broker. Cleared whenever `led` changes.
    lists: VecMap<NodeId, QuiescentList>,
    /// The brokers to which the last list sent was nonempty.
    notified: BTreeSet<NodeId>,
    /// The brokers that were alive within the minimum election timeout.
    peers: VecMap<NodeId, Peer>,
}

impl Quiescence {
    /// Returns whether the replica's Raft group is in its leader's list, which then serves as its heartbeat.
    pub(super) fn covers(&self, replica: &Replica, mutants: Mutants) -> bool {
        let Some(peer) = replica.raft.leader().and_then(|(node, _)| self.peers.get(&node)) else { return false };
        // A list from another term is no heartbeat of the current leader, whose failure would go unnoticed.
        let listed = peer.leads.binary_search(&(replica.raft.id(), replica.raft.term())).is_ok();
        listed || mutants.planted(Mutant::HeartbeatCountsForAll)
    }

    /// Returns whether this broker leads the Raft group and the group is quiescent.
    pub(super) fn leads(&self, group: RaftGroupId) -> bool {
        self.led.contains(&group)
    }

    /// Asserts that no quiescent Raft group has work in flight.
    pub(super) fn check(&self, running: &BTreeMap<RaftGroupId, Box<Replica>>) {
        for group in &self.led {
            let raft = &running[group].raft;
            assert!(raft.serving() && raft.is_settled(), "quiescent Raft group {group} has no work in flight");
        }
    }

    /// Ends the quiescence of a Raft group that became active or was removed. Returns whether it was quiescent and led
    /// by this broker.
    pub(super) fn wake(&mut self, group: RaftGroupId) -> bool {
        let led = self.led.remove(&group);
        if led {
            self.lists.clear();
        }
        led
    }
}

impl Replicas {
    /// Counts a tick for a Raft group, and quiesces it if it is led locally and has been idle for the maximum election
    /// timeout. Returns whether it did.
    pub(super) fn quiesce(&mut self, group: RaftGroupId, level: FeatureLevel, config: &Config) -> bool {
        // Below this level, leaders send no lists, so followers would campaign once the heartbeats stop.
        if level < QUIESCENCE {
            return false;
        }
        let Some(replica) = self.running.get_mut(&group) else { return false };
        let checkpoint_bytes = config.settings.checkpoint_bytes;
        let members = replica.raft.conf().nodes.iter().map(|(node, _)| *node);
        let members_live = || {
            let mut others = members.filter(|node| *node != config.node);
            others.all(|node| self.quiescence.peers.contains_key(&node))
        };
        // A quiescent leader does not check its quorum. Only a peer's timeout wakes it, and only a live peer has one.
        if !replica.raft.may_quiesce() || !replica.is_storage_idle(checkpoint_bytes) || !members_live() {
            replica.idle_ticks = 0;
        } else if replica.idle_ticks < config.settings.election_ticks_max {
            replica.idle_ticks += 1;
        } else if replica.raft.all_members_active() && replica.raft.all_followers_in_sync() {
            test_assert!(
                self.checks,
                replica.raft.check_is_followed() == Some(true),
                "a list carries no entries and no commit index, so every member has both"
            );
            self.quiescence.led.insert(group);
            self.quiescence.lists.clear();
            return true;
        }
        false
    }

    /// Returns the list to send to `node` at this heartbeat. Returns `None` if the two brokers share no quiescent Raft
    /// group and no earlier list must be withdrawn.
    pub(crate) fn list_for(&mut self, node: NodeId) -> Option<QuiescentList> {
        let list = self.quiescent_with(node);
        let quiescence = &mut self.quiescence;
        // Without a reply, the leader's broker would time this one out and wake all the groups that they share.
        let must_reply = quiescence.peers.get(&node).is_some_and(|peer| !peer.leads.is_empty());
        let notified =
            if list.is_empty() { quiescence.notified.remove(&node) } else { !quiescence.notified.insert(node) };
        (!list.is_empty() || notified || must_reply).then_some(list)
    }

    /// Returns the quiescent Raft groups that this broker leads and that have a replica on `node`.
    fn quiescent_with(&mut self, node: NodeId) -> QuiescentList {
        if let Some(list) = self.quiescence.lists.get(&node) {
            return list.clone();
        }
        let groups = self.quiescence.led.iter().filter_map(|group| self.get(*group));
        let member = |replica: &&Replica| replica.raft.conf().nodes.iter().any(|(member, _)| *member == node);
        let list: QuiescentList =
            groups.filter(member).map(|replica| (replica.raft.id(), replica.raft.term())).collect();
        self.quiescence.lists.insert(node, list.clone());
        list
    }

    /// Records that `node` sent an envelope. If it leads quiescent Raft groups here, only a list resets its timer,
    /// because other messages are not heartbeats for them.
    pub(crate) fn peer_active(&mut self, node: NodeId, mutants: Mutants) {
        let peer = self.quiescence.peers.get_or_default(node);
        if peer.leads.is_empty() || mutants.planted(Mutant::AnyWordIsList) {
            peer.silent_ticks = 0;
        }
    }

    /// Handles a list from `node`, which is a heartbeat for each listed Raft group.
    pub(crate) fn receive_quiescent_list(&mut self, node: NodeId, leads: QuiescentList) {
        let before = self.quiescence.peers.insert(node, Peer { leads, silent_ticks: 0 });
        let leads = &self.quiescence.peers[&node].leads;
        let before = before.map(|peer| peer.leads).unwrap_or_default();
        let dropped = before.iter().filter(|group| leads.binary_search(group).is_err());
        // A listed follower that still ticks gets no Raft heartbeats, and would campaign against a live leader.
        let awake = leads.iter().filter(|(group, _)| self.ticking.contains(group));
        for group in awake.chain(dropped).map(|(group, _)| *group).collect::<Vec<_>>() {
            if let Some(replica) = self.running.get_mut(&group) {
                replica.raft.reset_election_timer(node);
                self.ticking.insert(group);
            }
        }
    }

    /// Advances each peer's timer, and times out the peers that have been silent for the minimum election timeout.
    pub(super) fn quiescence_tick(&mut self, config: &Config) {
        let limit = config.settings.election_ticks_min;
        let mut timed_out = Vec::new();
        for (node, peer) in self.quiescence.peers.iter_mut() {
            peer.silent_ticks += 1;
            if peer.silent_ticks >= limit {
                timed_out.push(*node);
            }
        }
        if config.mutants.planted(Mutant::QuiescentNeverWake) {
            return;
        }
        timed_out.into_iter().for_each(|node| self.peer_timed_out(node));
    }

    /// Wakes the quiescent Raft groups shared with a broker that stopped responding. Its followers lose their leader,
    /// and local leaders resume checking their quorum.
    pub(super) fn peer_timed_out(&mut self, node: NodeId) {
        let Some(peer) = self.quiescence.peers.remove(&node) else { return };
        for (group, _) in peer.leads {
            // A replica that is already ticking runs its own election timer.
            let Some(replica) = self.running.get_mut(&group).filter(|_| self.ticking.insert(group)) else { continue };
            if replica.raft.lost(node) {
                self.dirty.insert(group);
            }
        }
        let awake: Vec<RaftGroupId> = self.quiescent_with(node).into_iter().map(|(group, _)| group).collect();
        for group in awake {
            self.quiescence.wake(group);
            self.ticking.insert(group);
        }
    }
}

impl Quiescence {
    /// Returns the number of ticks for which each live peer has been silent.
    pub(super) fn check_silent_ticks(&self) -> Vec<(NodeId, u32)> {
        self.peers.iter().map(|(node, peer)| (*node, peer.silent_ticks)).collect()
    }
}

impl Replicas {
    pub(super) fn check_quiescence(&self, config: &Config) {
        for replica in self.quiescence.led.iter().map(|group| &self.running[group]) {
            assert!(self.level() >= QUIESCENCE, "quiescence requires feature level 1");
            assert_eq!(
                replica.raft.check_is_followed(),
                Some(true),
                "all members of a quiescent Raft group are caught up"
            );
            assert!(self.check_members_are_live(replica, config), "all brokers of a quiescent Raft group are live");
            assert_eq!(
                replica.idle_ticks, config.settings.election_ticks_max,
                "a quiescent Raft group was idle for a full election timeout"
            );
        }
        for (node, list) in &self.quiescence.lists {
            assert!(self.check_shared(*node).eq(list.iter().copied()), "cached lists are up to date");
        }
    }

    fn check_shared(&self, node: NodeId) -> impl Iterator<Item = (RaftGroupId, Term)> {
        let led = self.quiescence.led.iter().map(|group| &self.running[group].raft);
        led.filter(move |raft| raft.conf().nodes.iter().any(|it| it.0 == node)).map(|raft| (raft.id(), raft.term()))
    }

    pub(super) fn check_members_are_live(&self, replica: &Replica, config: &Config) -> bool {
        replica
            .raft
            .conf()
            .nodes
            .iter()
            .all(|(node, _)| *node == config.node || self.quiescence.peers.contains_key(node))
    }

    /// Returns whether a replica needs no heartbeats, because it is the only member or a list replaces them.
    pub(super) fn check_needs_no_heartbeat(&self, replica: &Replica) -> bool {
        let raft = &replica.raft;
        if raft.leading() {
            return raft.serving() && (raft.conf().nodes.len() == 1 || self.quiescence.led.contains(&raft.id()));
        }
        let peer = raft.leader().and_then(|(node, _)| self.quiescence.peers.get(&node));
        peer.is_some_and(|peer| peer.leads.binary_search(&(raft.id(), raft.term())).is_ok())
    }

    /// Returns the brokers to which the last list sent was nonempty.
    pub(crate) fn check_notified(&self) -> BTreeSet<NodeId> {
        self.quiescence.notified.clone()
    }

    /// Checks the list sent to `node` at a heartbeat. `notified` is whether the previous list was nonempty.
    pub(crate) fn check_listed(&self, node: NodeId, notified: bool, list: Option<&QuiescentList>) {
        let nonempty = list.is_some_and(|list| !list.is_empty());
        let must_reply = self.quiescence.peers.get(&node).is_some_and(|peer| !peer.leads.is_empty());
        assert!(
            self.check_shared(node).all(|it| list.is_some_and(|list| list.contains(&it))),
            "every shared quiescent Raft group is listed"
        );
        assert_eq!(
            list.is_some(),
            nonempty || notified || must_reply,
            "an empty list is sent only to withdraw a list or to reply to one"
        );
        assert_eq!(self.quiescence.notified.contains(&node), nonempty, "the receivers of nonempty lists are tracked");
    }

    /// Checks the peer state after a step. `lists` is whether `node`'s envelope held a list, or `None` if `node` was
    /// lost.
    pub(crate) fn check_received(&self, node: NodeId, lists: Option<bool>) {
        let peer = self.quiescence.peers.get(&node);
        assert_eq!(peer.is_some(), lists.is_some(), "exactly the live peers are tracked");
        let Some(peer) = peer.filter(|peer| peer.leads.is_empty() || lists == Some(true)) else { return };
        assert_eq!(peer.silent_ticks, 0, "a message resets the peer's timer");
    }
}
