//! Checks the moves of replicas: a move finishes only at its target, a replica is deleted and a node removed only when no
//! Raft group needs it, the Raft groups end with the voters that the metadata image lists, and copies stay within the
//! throttle. It also checks what followers return to consumers.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_broker::controller::moves::Cause;
use tidelog_broker::event::{Event, PlacementEvent};
use tidelog_broker::membership::MembershipChange;
use tidelog_broker::peer_protocol::{SnapshotBody, SnapshotMessage};
use tidelog_properties::fields::Topic;
use tidelog_properties::{Details, Fact, Stamp, Subject};
use tidelog_protocol::id::{DirectoryId, Index, NodeId, RaftGroupId, ReplicaId};
use tidelog_protocol::kafka::batch::{Check, views};
use tidelog_protocol::kafka::{ErrorCode, ResponseBody};

use super::findings::Findings;
use super::hooks::{Context, Emitted, Oracle, Responded, Run};
use crate::machine::host::Host;
use crate::report::digest::Digest;
use crate::report::invariants::group_name;
use crate::scenario::{SECOND, Scenario};

/// The pieces that a leader may have admitted but not sent yet, or that overdraw its bucket.
const PIECES_AHEAD: u64 = 6;

/// The latest committed state of a Raft group.
#[derive(Default)]
struct Committed {
    applied: Index,
    /// The index of the latest configuration, and where it was first applied.
    configured: (Index, Stamp),
    voters: BTreeSet<ReplicaId>,
    outgoing: BTreeSet<ReplicaId>,
    /// The former voters, each with the index of the entry that removed it.
    removed: BTreeMap<ReplicaId, Index>,
    /// The replica that each broker last started.
    local: BTreeMap<NodeId, ReplicaId>,
    /// The broker of each replica that has been a voter.
    nodes: BTreeMap<ReplicaId, NodeId>,
    /// The controller index of the latest change of the target, and where it was first applied.
    listed: (Index, Stamp),
    /// The running brokers that have applied that change. `None` once one of them has finished the move.
    moving: Option<BTreeSet<NodeId>>,
    /// The brokers of each target of that move. The leader may not know the latest yet.
    targets: Vec<Vec<NodeId>>,
}

impl Committed {
    fn configure(&mut self, configured: (Index, Stamp), voters: &[(NodeId, ReplicaId)], outgoing: &[ReplicaId]) {
        let before: Vec<ReplicaId> = self.voters.union(&self.outgoing).copied().collect();
        self.configured = configured;
        self.nodes.extend(voters.iter().map(|(node, replica)| (*replica, *node)));
        self.voters = voters.iter().map(|(_, replica)| *replica).collect();
        self.outgoing = outgoing.iter().copied().collect();
        self.removed.extend(before.into_iter().map(|replica| (replica, configured.0)));
        self.removed.retain(|replica, _| !self.voters.contains(replica) && !self.outgoing.contains(replica));
    }

    fn voters_fact(&self, group: RaftGroupId) -> Fact {
        let (index, configured) = self.configured;
        let nodes = |replicas: &BTreeSet<ReplicaId>| {
            replicas.iter().filter_map(|replica| Some(self.nodes.get(replica)?.0)).collect::<Vec<_>>()
        };
        let outgoing = if self.outgoing.is_empty() {
            String::new()
        } else {
            format!(", jointly with {:?}", nodes(&self.outgoing))
        };
        let name = group_name(group);
        configured.fact(format!("Entry {index} of {name} makes brokers {:?} the voters{outgoing}", nodes(&self.voters)))
    }

    /// Checks that a move has given up voters only as far as one of its targets is smaller.
    fn check_redundancy(&self, cx: &mut Context<'_>, group: RaftGroupId, (before, fact): (BTreeSet<ReplicaId>, Fact)) {
        let Some(target) = self.targets.iter().min_by_key(|target| target.len()) else { return };
        // A voter on a broker of the target makes way for the replacement of its lost disk.
        let is_replaced = |it: &ReplicaId| self.targets.iter().flatten().any(|node| self.nodes.get(it) == Some(node));
        let count = self.voters.len() + before.difference(&self.voters).filter(|it| is_replaced(it)).count();
        if count >= before.len().min(target.len()) {
            return;
        }
        let action = format!(
            "reduces {} to {} voters during a move to {} brokers",
            group_name(group),
            self.voters.len(),
            target.len()
        );
        let details = Details::new("a voter leaves only when its successor votes", "it leaves earlier")
            .about([Subject::RaftGroup(group)])
            .facts([fact, self.listed.1.fact("The target changes"), self.voters_fact(group)]);
        cx.findings.invariant("under-replicated", cx.node, format!("Broker {} {action}.", cx.node), details);
    }

    /// Returns why the group still needs a replica, if it does.
    fn need_for(&self, replica: ReplicaId) -> Option<&'static str> {
        if self.voters.contains(&replica) || self.outgoing.contains(&replica) {
            return Some("it is a voter");
        }
        // Until a later entry is committed, the other voters may not know of the removal, and would wait for its vote.
        let is_unconfirmed = self.removed.get(&replica).is_some_and(|index| self.applied <= *index);
        is_unconfirmed.then_some("the remaining voters may not know that its removal is committed")
    }
}

#[derive(Default)]
pub(super) struct MovesOracle {
    is_enabled: bool,
    has_racks: bool,
    piece_bytes: u64,
    groups: BTreeMap<RaftGroupId, Committed>,
    removed: BTreeSet<DirectoryId>,
    /// The brokers that have ever been fenced.
    fenced: BTreeSet<NodeId>,
    /// The bytes that each throttled broker has sent beyond its rate, and when it last sent some.
    excess: BTreeMap<NodeId, (u64, u64)>,
    /// The digest of the first batch that a Fetch returned at each offset.
    batches: BTreeMap<(RaftGroupId, i64), (u64, Stamp)>,
}

impl MovesOracle {
    fn on_deleted(&self, cx: &mut Context<'_>, emitted: &Emitted<'_>, group: RaftGroupId, was_running: bool) {
        let Some(committed) = self.groups.get(&group) else { return };
        let Some(&replica) = committed.local.get(&cx.node) else { return };
        let image = emitted.broker.inspect().image();
        let mut all_listed = Vec::new();
        if let Some((image, (.., partition))) = image.and_then(|image| Some((image, image.partition_of(group)?))) {
            all_listed.extend(image.listed_replicas(partition));
        }
        // After journal damage, a suspended replica gets a new id and never votes under the old one, which the voters
        // may still list. The oracle `last-copy` judges the removal of its files.
        if !was_running && all_listed.iter().any(|(node, listed)| *node == cx.node && *listed != replica) {
            return;
        }
        let is_listed = all_listed.iter().any(|(_, listed)| *listed == replica);
        let listed = is_listed.then_some("its move has not finished and can be cancelled");
        let Some(reason) = committed.need_for(replica).or(listed) else { return };
        let name = group_name(group);
        let message = format!("Broker {} deleted its replica of {name}, although {reason}.", cx.node);
        let details = Details::new(format!("replica {replica} keeps its data"), "it is deleted")
            .about([Subject::RaftGroup(group)])
            .fact(committed.voters_fact(group))
            .fact(cx.fact(format!("deletes replica {replica} of {name}")));
        cx.findings.invariant("replica-deleted-early", cx.node, message, details);
    }

    /// Checks the voters when the first broker applies the end of a move.
    fn on_finished(&mut self, cx: &mut Context<'_>, group: RaftGroupId, target: &[(NodeId, ReplicaId)]) {
        let Some(committed) = self.groups.get_mut(&group) else { return };
        let is_first = committed.moving.take_if(|brokers| brokers.contains(&cx.node)).is_some();
        if is_first {
            committed.targets.clear();
        }
        let replicas: BTreeSet<ReplicaId> = target.iter().map(|(_, replica)| *replica).collect();
        if !is_first || (committed.outgoing.is_empty() && committed.voters == replicas) {
            return;
        }
        let name = group_name(group);
        let nodes: Vec<u32> = target.iter().map(|(node, _)| node.0).collect();
        let action = format!("finishes the move of {name} to brokers {nodes:?}, which are not its voters yet");
        let details = Details::new("the voters are the target", "they are not")
            .about([Subject::RaftGroup(group)])
            .fact(committed.voters_fact(group))
            .fact(committed.listed.1.fact(format!("The target of {name} becomes brokers {nodes:?}")))
            .fact(cx.fact(&action));
        cx.findings.invariant("finished-early", cx.node, format!("Broker {} {action}.", cx.node), details);
    }

    /// Checks that no Raft group counts on the vote of a node, when the first broker applies its removal.
    fn on_removed(&self, cx: &mut Context<'_>, emitted: &Emitted<'_>, node: NodeId) {
        let Some(image) = emitted.broker.inspect().image() else { return };
        for (group, committed) in &self.groups {
            let exists = *group == RaftGroupId::CONTROLLER || image.partition_of(*group).is_some();
            if exists && committed.voters.union(&committed.outgoing).any(|it| committed.nodes.get(it) == Some(&node)) {
                let action = format!("removes node {node}, which is still a voter of {}", group_name(*group));
                let details = Details::new("the node loses its vote first", "it is removed as a voter")
                    .about([Subject::RaftGroup(*group), Subject::Broker(node)])
                    .fact(committed.voters_fact(*group))
                    .fact(cx.fact(&action));
                cx.findings.invariant("voter-removed", cx.node, format!("Broker {} {action}.", cx.node), details);
            }
        }
    }

    /// Checks that the balancer rebuilds only replicas of fenced brokers, and none of a pinned partition.
    fn check_rebuilds(&mut self, cx: &mut Context<'_>, emitted: &Emitted<'_>) {
        let Some(image) = emitted.broker.inspect().image() else { return };
        self.fenced.extend(image.brokers().keys().filter(|node| image.is_fenced(**node)));
        for (group, running) in image.moves().filter(|(_, running)| running.cause == Cause::Rebuild) {
            cx.findings.situations.insert("replica_rebuilt");
            let mut replaced = running.removing.iter().map(|(node, _)| node).filter(|it| running.original.contains(it));
            if replaced.any(|node| !self.fenced.contains(node)) || image.is_pinned(group) {
                let action = format!("rebuilds a replica of {}", group_name(group));
                let details = Details::new("a fenced broker, and no pin", "the replica should have stayed")
                    .about([Subject::RaftGroup(group)])
                    .fact(cx.fact(&action));
                cx.findings.invariant("needless-rebuild", cx.node, format!("Broker {} {action}.", cx.node), details);
            }
        }
    }

    /// Checks that every broker returns the same batch for an offset.
    fn check_batch(&mut self, cx: &mut Context<'_>, group: RaftGroupId, offset: i64, bytes: &[u8]) {
        let mut digest = Digest::default();
        digest.bytes(bytes);
        let (first, when) = *self.batches.entry((group, offset)).or_insert((digest.value(), cx.stamp()));
        if first != digest.value() {
            let batch = format!("the batch at offset {offset} of {}", group_name(group));
            let details = Details::new("the same batch from every replica", "a different one")
                .about([Subject::RaftGroup(group), Subject::Offset(offset)])
                .fact(when.fact(format!("A broker returns {batch}")))
                .fact(cx.fact(format!("returns other contents for {batch}")));
            let message = format!("Broker {} returned other contents for {batch} than an earlier Fetch.", cx.node);
            cx.findings.invariant("follower-misread", cx.node, message, details);
        }
    }
}

impl Oracle for MovesOracle {
    fn rules() -> &'static str {
        "replica-deleted-early finished-early voter-removed under-replicated wrong-voters throttle-exceeded \
         follower-misread needless-rebuild"
    }

    fn new(scenario: &Scenario) -> Self {
        let spec = scenario.variations.scaling;
        let has_racks = spec.is_some_and(|spec| spec.racks > 0);
        Self { is_enabled: spec.is_some(), has_racks, piece_bytes: scenario.sizes.piece.into(), ..Self::default() }
    }

    fn on_wipe(&mut self, cx: &mut Context<'_>) {
        self.groups.values_mut().for_each(|group| _ = group.local.remove(&cx.node));
    }

    fn on_exit(&mut self, cx: &mut Context<'_>) {
        self.excess.remove(&cx.node);
        // After a restart, the broker applies the ends of earlier moves again.
        self.groups.values_mut().flat_map(|it| &mut it.moving).for_each(|brokers| _ = brokers.remove(&cx.node));
    }

    fn on_event(&mut self, cx: &mut Context<'_>, emitted: &Emitted<'_>) {
        if !self.is_enabled {
            return;
        }
        let situation = match emitted.event {
            Event::Recovered { group, replica, .. } => {
                self.groups.entry(*group).or_default().local.insert(cx.node, *replica);
                return;
            }
            Event::Applied { group, index, .. } => {
                if *group == RaftGroupId::CONTROLLER {
                    self.check_rebuilds(cx, emitted);
                }
                let committed = self.groups.entry(*group).or_default();
                committed.applied = committed.applied.max(*index);
                return;
            }
            Event::Configured { group, index, voters, outgoing } if !voters.is_empty() => {
                let committed = self.groups.entry(*group).or_default();
                if committed.voters.is_empty() || *index > committed.configured.0 {
                    let before = (committed.voters.clone(), committed.voters_fact(*group));
                    committed.configure((*index, cx.stamp()), voters, outgoing);
                    committed.check_redundancy(cx, *group, before);
                }
                return;
            }
            Event::Placement(PlacementEvent::Deleted { group, replica }) => {
                self.on_deleted(cx, emitted, *group, replica.is_some());
                "moved_replica_deleted"
            }
            Event::Placement(PlacementEvent::Restarted { group, replica, .. }) => {
                self.groups.entry(*group).or_default().local.insert(cx.node, *replica);
                "partition_recovered"
            }
            Event::Placement(PlacementEvent::Forcing { group, .. }) => {
                self.groups.entry(*group).or_default().targets.push(vec![cx.node]);
                return;
            }
            Event::Placement(PlacementEvent::Listed { group, replicas, index: Some(index), .. }) => {
                let committed = self.groups.entry(*group).or_default();
                if *index > committed.listed.0 {
                    committed.targets.push(replicas.iter().map(|(node, _)| *node).collect());
                    committed.listed = (*index, cx.stamp());
                    committed.moving = Some(BTreeSet::new());
                }
                if *index == committed.listed.0 {
                    committed.moving.iter_mut().for_each(|brokers| _ = brokers.insert(cx.node));
                }
                return;
            }
            Event::Placement(PlacementEvent::Listed { group, replicas, .. }) => {
                self.on_finished(cx, *group, replicas);
                "move_finished"
            }
            Event::MembershipChanged(MembershipChange::Removed { node, directory, .. }) => {
                if self.removed.insert(*directory) {
                    self.on_removed(cx, emitted, *node);
                }
                cx.findings.situations.insert("members_changed");
                "node_removed"
            }
            Event::MembershipChanged(MembershipChange::Joined { .. } | MembershipChange::VotersChanged { .. }) => {
                "members_changed"
            }
            _ => return,
        };
        cx.findings.situations.insert(situation);
    }

    fn on_snapshot_message(&mut self, cx: &mut Context<'_>, host: &Host, to: NodeId, message: &SnapshotMessage) {
        let SnapshotBody::Piece { bytes, .. } = &message.body else { return };
        let Some(broker) = host.process.as_ref().map(|process| process.broker.inspect()) else { return };
        let is_added = broker.image().and_then(|image| {
            let is_target = image.partition_of(message.group)?.2.replicas.contains(&(to, message.to));
            Some(is_target && !image.move_of(message.group)?.original.contains(&to))
        });
        let is_voter = self.groups.get(&message.group).is_some_and(|group| group.voters.contains(&message.to));
        // A slow disk or a pause releases the pieces of a long time at once.
        let is_steady = host.slow_until().max(host.paused_until) + SECOND < cx.now;
        let rate = if is_steady { broker.leader_throttle() } else { None };
        let Some(rate) = rate else {
            self.excess.remove(&cx.node);
            return;
        };
        if is_added != Some(true) || is_voter {
            return;
        }
        cx.findings.situations.insert("copy_throttled");
        let (excess, at) = self.excess.entry(cx.node).or_insert((0, cx.now));
        // The broker's clock may be a little fast.
        *excess = excess.saturating_sub((cx.now - *at) * (rate + rate / 8) / SECOND) + bytes.len() as u64;
        *at = cx.now;
        if *excess > rate + PIECES_AHEAD * self.piece_bytes {
            let action = format!("has sent {excess} bytes more for moves than {rate} bytes per second allow");
            let details = Details::new("at most the bytes of one second more", format!("{excess} bytes more"))
                .about([Subject::RaftGroup(message.group)])
                .fact(cx.fact(&action));
            cx.findings.invariant("throttle-exceeded", cx.node, format!("Broker {} {action}.", cx.node), details);
        }
    }

    fn on_response(&mut self, cx: &mut Context<'_>, sent: &Responded<'_>) {
        let ResponseBody::Fetch(fetch) = &sent.response.body else { return };
        if !self.has_racks {
            return;
        }
        for topic in &fetch.responses {
            // The topics of other workloads may be compacted, which rewrites their batches.
            let by_id = || Some(&sent.broker.inspect().image()?.topic(topic.topic_id)?.name);
            let name = by_id().unwrap_or(&topic.topic);
            for data in topic.partitions.iter().filter(|data| data.error_code == ErrorCode::None.code()) {
                let Some(group) = (sent.raft_groups)(Topic::Name(name), data.partition_index) else { continue };
                if data.preferred_read_replica >= 0 {
                    cx.findings.situations.insert("consumer_redirected");
                }
                for batch in data.records.iter().flat_map(|it| views(it.to_bytes(), Check::Header)).flatten() {
                    self.check_batch(cx, group, batch.last_offset().0, batch.bytes());
                }
            }
        }
    }

    fn on_reads_done(&mut self, run: &Run<'_>, findings: &mut Findings) {
        let images = run.hosts.iter().filter_map(|host| host.process.as_ref()?.broker.inspect().image());
        let Some(image) = images.max_by_key(|image| image.applied()) else { return };
        for (group, committed) in &self.groups {
            let Some((.., partition)) = image.partition_of(*group) else { continue };
            let target: BTreeSet<ReplicaId> = partition.replicas.iter().map(|(_, replica)| *replica).collect();
            if committed.voters != target || !committed.outgoing.is_empty() {
                let name = group_name(*group);
                let problem =
                    format!("{name} has the voters {:?}, but its metadata lists {target:?}", committed.voters);
                let details = Details::new("the voters that the metadata lists", problem)
                    .about([Subject::RaftGroup(*group)])
                    .fact(committed.configured.1.fact(format!("The voters of {name} change for the last time")))
                    .fact(Fact::new(run.scenario.chaos, "All faults end"));
                return findings.late("wrong-voters", run.now, run.now - run.scenario.chaos, details);
            }
        }
    }
}
