//! Quiescent groups: a group in which nothing happens costs nothing (as in CockroachDB, whose ranges quiesce).
//!
//! When every member of a group is known to hold and to have committed all of its log, its leader sends no heartbeats of its own any more.
//! In their place each broker lists for every other, as often as a heartbeat is due, the quiescent groups that it leads with a replica
//! there: one heartbeat for all of them. Who is told of any answers with a list of its own, however empty; between brokers that share no
//! quiescent group none is sent. A listed follower rests, too. A group that a list lacks goes on as if its leader had just been heard;
//! when no list comes for the shortest election timeout, the leaders of all that were listed count as lost.
//!
//! Whatever reaches a quiescent replica wakes it. Only brokers at feature level 1 know of this.

use std::collections::{BTreeMap, BTreeSet};

use super::{Cx, Replica, Replicas};
use crate::config::Config;
use crate::id::{NodeId, RaftGroupId, Term};
use crate::level::FeatureLevel;
use crate::mutants::{Mutant, Mutants};

/// The first feature level at which groups quiesce.
const QUIESCENCE: FeatureLevel = FeatureLevel(1);

/// The quiescent groups that a broker leads, ascending, and in which term.
type Quiescent = Vec<(RaftGroupId, Term)>;

/// What another broker said last.
#[derive(Default, Debug)]
struct Heard {
    leads: Quiescent,
    /// Ticks since then.
    silent: u32,
}

/// See the module.
#[derive(Default, Debug)]
pub(super) struct Quiescence {
    /// Groups led here that are quiescent.
    led: BTreeSet<RaftGroupId>,
    /// What other brokers were told of them, as long as that is true.
    lists: BTreeMap<NodeId, Quiescent>,
    /// Brokers whose last list named a group.
    told: BTreeSet<NodeId>,
    /// The brokers that were heard within the shortest election timeout.
    heard: BTreeMap<NodeId, Heard>,
}

impl Quiescence {
    /// Whether the leader of a replica is heard by way of the list of its broker.
    pub(super) fn covers(&self, replica: &Replica, mutants: Mutants) -> bool {
        let Some(heard) = replica.raft.leader().and_then(|(node, _)| self.heard.get(&node)) else { return false };
        let listed = heard.leads.binary_search(&(replica.raft.id(), replica.raft.term())).is_ok();
        listed || mutants.planted(Mutant::HeartbeatCountsForAll)
    }

    /// Whether a group that is led here is quiescent.
    pub(super) fn leads(&self, group: RaftGroupId) -> bool {
        self.led.contains(&group)
    }

    /// Panics if something is under way in a group that is quiescent.
    pub(super) fn check(&self, running: &BTreeMap<RaftGroupId, Box<Replica>>) {
        for group in &self.led {
            let raft = &running[group].raft;
            assert!(raft.serving() && raft.is_settled(), "group {group} is quiescent while nothing happens");
        }
    }

    /// Something happens to a group, or it is gone. Whether it was quiescent, and led here.
    pub(super) fn wake(&mut self, group: RaftGroupId) -> bool {
        let led = self.led.remove(&group);
        if led {
            self.lists.clear();
        }
        led
    }
}

impl Replicas {
    /// Lets groups that are led here become quiescent when nothing happened to them for the longest election timeout.
    pub(super) fn quiesce(&mut self, cx: &Cx<'_>) {
        if self.level() < QUIESCENCE {
            return;
        }
        let still = cx.config.settings.election_ticks_max;
        let checkpoint_bytes = cx.config.settings.checkpoint_bytes;
        for group in self.ticking.iter().copied().collect::<Vec<_>>() {
            let Some(replica) = self.running.get_mut(&group) else { continue };
            let members = replica.raft.conf().nodes.iter().map(|(node, _)| *node);
            let members_heard = || {
                let mut others = members.filter(|node| *node != cx.config.node);
                others.all(|node| self.quiescence.heard.contains_key(&node))
            };
            if !replica.raft.may_quiesce() || !replica.has_nothing_to_do(checkpoint_bytes) || !members_heard() {
                replica.still_ticks = 0;
            } else if replica.still_ticks < still {
                replica.still_ticks += 1;
            } else if replica.raft.hears_all() {
                self.quiescence.led.insert(group);
                self.quiescence.lists.clear();
                self.ticking.remove(&group);
            }
        }
    }

    /// What another broker is to be told now that a heartbeat is due, if there is any quiescent group between the two.
    pub(crate) fn list_for(&mut self, node: NodeId) -> Option<Quiescent> {
        let list = self.quiescent_with(node);
        let quiescence = &mut self.quiescence;
        let answers = quiescence.heard.get(&node).is_some_and(|heard| !heard.leads.is_empty());
        let told = if list.is_empty() { quiescence.told.remove(&node) } else { !quiescence.told.insert(node) };
        (!list.is_empty() || told || answers).then_some(list)
    }

    /// The quiescent groups led here that have a replica on another broker.
    fn quiescent_with(&mut self, node: NodeId) -> Quiescent {
        if let Some(list) = self.quiescence.lists.get(&node) {
            return list.clone();
        }
        let groups = self.quiescence.led.iter().filter_map(|group| self.get(*group));
        let member = |replica: &&Replica| replica.raft.conf().nodes.iter().any(|(member, _)| *member == node);
        let list: Quiescent = groups.filter(member).map(|replica| (replica.raft.id(), replica.raft.term())).collect();
        self.quiescence.lists.insert(node, list.clone());
        list
    }

    /// Another broker said something. That is no heartbeat of quiescent groups that it leads, which only its lists are.
    pub(crate) fn heard(&mut self, node: NodeId, mutants: Mutants) {
        let heard = self.quiescence.heard.entry(node).or_default();
        if heard.leads.is_empty() || mutants.planted(Mutant::AnyWordIsList) {
            heard.silent = 0;
        }
    }

    /// Another broker lists the quiescent groups that it leads: a heartbeat of each.
    pub(crate) fn heard_quiescent(&mut self, node: NodeId, leads: Quiescent) {
        let before = self.quiescence.heard.insert(node, Heard { leads, silent: 0 });
        let leads = &self.quiescence.heard[&node].leads;
        let before = before.map(|heard| heard.leads).unwrap_or_default();
        let dropped = before.iter().filter(|group| leads.binary_search(group).is_err());
        let awake = leads.iter().filter(|(group, _)| self.ticking.contains(group));
        for group in awake.chain(dropped).map(|(group, _)| *group).collect::<Vec<_>>() {
            if let Some(replica) = self.running.get_mut(&group) {
                replica.raft.heard_leader(node);
                self.ticking.insert(group);
            }
        }
    }

    /// A tick without a word of other brokers: after the shortest election timeout what they lead is led by none.
    pub(super) fn quiescence_tick(&mut self, config: &Config) {
        let limit = config.settings.election_ticks_min;
        let mut silent = Vec::new();
        for (node, heard) in &mut self.quiescence.heard {
            heard.silent += 1;
            if heard.silent >= limit {
                silent.push(*node);
            }
        }
        if !config.mutants.planted(Mutant::QuiescentNeverWake) {
            silent.into_iter().for_each(|node| self.silence(node));
        }
    }

    /// A broker is not heard any more: its followers here go on without a leader, and groups led here look for their quorum.
    pub(super) fn silence(&mut self, node: NodeId) {
        let Some(heard) = self.quiescence.heard.remove(&node) else { return };
        for (group, _) in heard.leads {
            // One that does not rest counts the time since its leader was heard itself.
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
    /// For how many ticks each broker that counts as heard was silent.
    pub(super) fn check_silences(&self) -> Vec<(NodeId, u32)> {
        self.heard.iter().map(|(node, heard)| (*node, heard.silent)).collect()
    }
}

impl Replicas {
    pub(super) fn check_quiescence(&self, config: &Config) {
        for replica in self.quiescence.led.iter().map(|group| &self.running[group]) {
            assert!(self.level() >= QUIESCENCE, "older versions know no quiescence");
            assert_eq!(replica.raft.check_is_followed(), Some(true), "members of a quiescent group lack nothing");
            assert!(self.check_hears_members(replica, config), "brokers of a quiescent group are heard");
            assert_eq!(replica.still_ticks, config.settings.election_ticks_max, "a quiescent group was still for long");
        }
        for (node, list) in &self.quiescence.lists {
            assert!(self.check_shared(*node).eq(list.iter().copied()), "lists are of what is quiescent now");
        }
    }

    fn check_shared(&self, node: NodeId) -> impl Iterator<Item = (RaftGroupId, Term)> {
        let led = self.quiescence.led.iter().map(|group| &self.running[group].raft);
        led.filter(move |raft| raft.conf().nodes.iter().any(|it| it.0 == node)).map(|raft| (raft.id(), raft.term()))
    }

    pub(super) fn check_hears_members(&self, replica: &Replica, config: &Config) -> bool {
        replica
            .raft
            .conf()
            .nodes
            .iter()
            .all(|(node, _)| *node == config.node || self.quiescence.heard.contains_key(node))
    }

    /// Whether a replica needs no heartbeats: it is alone, or lists stand for them.
    pub(super) fn check_is_quiet(&self, replica: &Replica) -> bool {
        let raft = &replica.raft;
        if raft.leading() {
            return raft.serving() && (raft.conf().nodes.len() == 1 || self.quiescence.led.contains(&raft.id()));
        }
        let heard = raft.leader().and_then(|(node, _)| self.quiescence.heard.get(&node));
        heard.is_some_and(|heard| heard.leads.binary_search(&(raft.id(), raft.term())).is_ok())
    }

    /// The brokers whose last list named a group.
    pub(crate) fn check_told(&self) -> BTreeSet<NodeId> {
        self.quiescence.told.clone()
    }

    /// A heartbeat was due, and a broker that was `told` of a group before, or not, was sent this list.
    pub(crate) fn check_listed(&self, node: NodeId, told: bool, list: Option<&Quiescent>) {
        let names = list.is_some_and(|list| !list.is_empty());
        let asks = self.quiescence.heard.get(&node).is_some_and(|heard| !heard.leads.is_empty());
        assert!(
            self.check_shared(node).all(|it| list.is_some_and(|list| list.contains(&it))),
            "what is quiescent is listed"
        );
        assert_eq!(list.is_some(), names || told || asks, "an empty list takes one back, or answers one");
        assert_eq!(self.quiescence.told.contains(&node), names, "it is known who was told");
    }

    /// A broker has said something in this step, a list or not; or it is lost.
    pub(crate) fn check_heard(&self, node: NodeId, lists: Option<bool>) {
        let heard = self.quiescence.heard.get(&node);
        assert_eq!(heard.is_some(), lists.is_some(), "it is known who is heard");
        let Some(heard) = heard.filter(|heard| heard.leads.is_empty() || lists == Some(true)) else { return };
        assert_eq!(heard.silent, 0, "who speaks is not silent");
    }
}
