//! Checks the moves of replicas: a replica is deleted only when its partition no longer needs it, the Raft groups end
//! with the voters that the metadata image lists, and copies stay within the throttle. It also checks what followers
//! return to consumers.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_core::event::{Event, PlacementEvent};
use tidelog_core::id::{Index, NodeId, RaftGroupId, ReplicaId};
use tidelog_core::kafka::batch::{Check, views};
use tidelog_core::kafka::{ErrorCode, ResponseBody};
use tidelog_core::membership::MembershipChange;
use tidelog_core::peer::{SnapshotBody, SnapshotMessage};
use tidelog_properties::fields::Topic;
use tidelog_properties::{Details, Fact, Stamp, Subject};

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
}

impl Committed {
    fn configure(&mut self, configured: (Index, Stamp), voters: &[(NodeId, ReplicaId)], outgoing: &[ReplicaId]) {
        let before: Vec<ReplicaId> = self.voters.union(&self.outgoing).copied().collect();
        self.configured = configured;
        self.voters = voters.iter().map(|(_, replica)| *replica).collect();
        self.outgoing = outgoing.iter().copied().collect();
        self.removed.extend(before.into_iter().map(|replica| (replica, configured.0)));
        self.removed.retain(|replica, _| !self.voters.contains(replica) && !self.outgoing.contains(replica));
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
    /// The bytes that each throttled broker has sent beyond its rate, and when it last sent some.
    excess: BTreeMap<NodeId, (u64, u64)>,
    /// The digest of the first batch that a Fetch returned at each offset.
    batches: BTreeMap<(RaftGroupId, i64), (u64, Stamp)>,
}

impl MovesOracle {
    fn on_deleted(&self, cx: &mut Context<'_>, emitted: &Emitted<'_>, group: RaftGroupId) {
        let Some(committed) = self.groups.get(&group) else { return };
        let Some(&replica) = committed.local.get(&cx.node) else { return };
        let image = emitted.broker.inspect().image();
        let is_listed = image.is_some_and(|image| {
            let partition = image.partition_of(group);
            partition.is_some_and(|(.., it)| image.listed_replicas(it).any(|(_, listed)| listed == replica))
        });
        let listed = is_listed.then_some("its move has not finished and can be cancelled");
        let Some(reason) = committed.need_for(replica).or(listed) else { return };
        let name = group_name(group);
        let message = format!("Broker {} deleted its replica of {name}, although {reason}.", cx.node);
        let (index, configured) = committed.configured;
        let details = Details::new(format!("replica {replica} keeps its data"), "it is deleted")
            .about([Subject::RaftGroup(group)])
            .fact(configured.fact(format!("The voters of {name} become {:?} in entry {index}", committed.voters)))
            .fact(cx.fact(format!("deletes replica {replica} of {name}")));
        cx.findings.invariant("replica-deleted-early", cx.node, message, details);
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
        "replica-deleted-early wrong-voters throttle-exceeded follower-misread"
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
                let committed = self.groups.entry(*group).or_default();
                committed.applied = committed.applied.max(*index);
                return;
            }
            Event::Configured { group, index, voters, outgoing } if !voters.is_empty() => {
                let committed = self.groups.entry(*group).or_default();
                if committed.voters.is_empty() || *index > committed.configured.0 {
                    committed.configure((*index, cx.stamp()), voters, outgoing);
                }
                return;
            }
            Event::Placement(PlacementEvent::Deleted { group, .. }) => {
                self.on_deleted(cx, emitted, *group);
                "moved_replica_deleted"
            }
            Event::Placement(PlacementEvent::Restarted { group, replica, .. }) => {
                self.groups.entry(*group).or_default().local.insert(cx.node, *replica);
                "partition_recovered"
            }
            Event::Placement(PlacementEvent::Listed { index: None, .. }) => "move_finished",
            Event::MembershipChanged(MembershipChange::Removed { .. }) => {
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
