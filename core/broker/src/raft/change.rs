//! Configuration changes: computes the next step from a Raft group's configuration towards its target membership, and
//! encodes that step as a log entry.
//!
//! The steps follow Ongaro's dissertation, sections 4.2.2 and 4.3. A new replica joins as a learner. Once it has caught
//! up, a joint change promotes it and removes the replica that it replaces on the same node. A slow learner delays only
//! its own promotion. No step leaves fewer voters than the smaller of the current and the target voter count.

use bytes::Bytes;
use prost::Message as _;
use raft::eraftpb::{ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2};

use super::conf::Conf;
use crate::halt::decode_exact;
use crate::id::{Index, NodeId, ReplicaId};
use crate::limits::GROUP_MEMBERS_MAX;

/// A member of a Raft group: its node, its replica id, and whether it is a voter.
pub type Member = (NodeId, ReplicaId, bool);

/// One configuration change. An empty change leaves the joint configuration.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Change {
    /// Replicas that become voters.
    pub promoted: Vec<ReplicaId>,
    /// Replicas that become learners.
    pub learning: Vec<ReplicaId>,
    /// Replicas that leave the group.
    pub removed: Vec<ReplicaId>,
    /// The nodes of the replicas that this change adds to the group.
    pub nodes: Vec<(NodeId, ReplicaId)>,
    /// The controller log index that the leader's target membership was based on.
    pub asked: Index,
}

/// Mirrors `ConfChangeV2` in `eraftpb.proto`, because raft-rs also decodes these entries.
#[derive(Clone, PartialEq, prost::Message)]
struct Wire {
    #[prost(int32, tag = "1")]
    transition: i32,
    #[prost(message, repeated, tag = "2")]
    changes: Vec<WireSingle>,
    #[prost(bytes = "bytes", tag = "3")]
    context: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WireSingle {
    #[prost(int32, tag = "1")]
    kind: i32,
    #[prost(uint64, tag = "2")]
    replica: u64,
}

/// The change's `context` field, which holds [`Change::nodes`] and [`Change::asked`].
#[derive(Clone, PartialEq, prost::Message)]
struct WireContext {
    #[prost(uint32, repeated, tag = "1")]
    nodes: Vec<u32>,
    #[prost(uint64, repeated, tag = "2")]
    replicas: Vec<u64>,
    #[prost(uint64, tag = "3")]
    asked: u64,
}

const PROMOTE: i32 = 0;
const REMOVE: i32 = 1;
const LEARN: i32 = 2;

impl Change {
    /// Returns the next change that leader `own` should propose to move `conf` towards `target`. Returns `None` if no
    /// change is needed or none is possible yet, for example because a learner is still catching up.
    ///
    /// `asked` is the controller log index that `target` is based on.
    pub fn towards(
        conf: &Conf,
        (target, asked): (&[Member], Index),
        own: ReplicaId,
        caught_up: impl Fn(ReplicaId) -> bool,
    ) -> Option<Self> {
        // raft-rs accepts no other change in a joint configuration. Leaving it needs no target, so even a leader with
        // outdated metadata does that.
        if !conf.outgoing.is_empty() {
            return Some(Self::default());
        }
        // An earlier leader acted on newer metadata. Do not undo its change.
        if asked < conf.asked {
            return None;
        }
        // A leader must transfer leadership before it is removed or demoted, and a group must keep at least one voter.
        if target.iter().all(|member| !member.2) || !target.iter().any(|member| member.1 == own && member.2) {
            return None;
        }
        let target_of = |replica: &ReplicaId| target.iter().find(|member| member.1 == *replica);
        // Remove learners that are not in the target first: failed admissions would accumulate.
        let obsolete: Vec<_> = conf.learners.iter().copied().filter(|id| target_of(id).is_none()).collect();
        if !obsolete.is_empty() {
            return Some(Self { removed: obsolete, asked, ..Self::default() });
        }
        // As a voter, an empty replica would count towards the quorum before it could acknowledge a new entry, and
        // could stall commits (Ongaro's dissertation, section 4.2.1).
        if let Some(new) = target.iter().find(|member| !conf.contains(member.1)) {
            return Some(Self { learning: vec![new.1], nodes: vec![(new.0, new.1)], asked, ..Self::default() });
        }
        let awaited: Vec<_> = conf.learners.iter().copied().filter(|id| target_of(id).is_some_and(|to| to.2)).collect();
        let promoted: Vec<_> = awaited.iter().copied().filter(|id| caught_up(*id)).collect();
        // A voter that is being replaced is removed when its successor on the same node is promoted. Other voters are
        // removed only when no promotion is pending.
        let complete = promoted.len() == awaited.len();
        let replaced = |id: &ReplicaId| {
            let node = conf.nodes.iter().find(|(_, replica)| replica == id).map(|(node, _)| *node);
            let next = target.iter().find(|member| Some(member.0) == node && member.2);
            next.is_some_and(|next| conf.voters.contains(&next.1) || promoted.contains(&next.1))
        };
        let removed =
            (conf.voters.iter().copied()).filter(|id| target_of(id).is_none() && (complete || replaced(id))).collect();
        let learning =
            conf.voters.iter().copied().filter(|id| complete && target_of(id).is_some_and(|to| !to.2)).collect();
        let change = Self { promoted, learning, removed, nodes: Vec::new(), asked };
        (change != Self { asked, ..Self::default() }).then_some(change)
    }

    /// Returns whether most of the voters that remain after this change are ready, or the change takes no vote away.
    /// Otherwise they could commit nothing, not even the change that leaves the joint configuration.
    pub(super) fn keeps_majority(&self, conf: &Conf, is_ready: &dyn Fn(ReplicaId) -> bool) -> bool {
        let stays = |replica: &&ReplicaId| !self.removed.contains(replica) && !self.learning.contains(replica);
        let voters = conf.voters.iter().chain(&self.promoted).filter(stays);
        conf.voters.iter().all(|voter| stays(&voter))
            || voters.clone().filter(|voter| is_ready(**voter)).count() * 2 > voters.count()
    }

    /// Returns whether `conf` matches `target` and is not a joint configuration.
    pub fn is_complete(conf: &Conf, target: &[Member]) -> bool {
        conf.outgoing.is_empty()
            && conf.nodes.len() == target.len()
            && target.iter().all(|(_, id, votes)| if *votes { &conf.voters } else { &conf.learners }.contains(id))
    }

    /// Encodes the change as the data of a log entry.
    pub fn encode(&self) -> Bytes {
        if *self == Self::default() {
            return Bytes::new();
        }
        let of = |kind: i32, replicas: &[ReplicaId]| -> Vec<WireSingle> {
            replicas.iter().map(|replica| WireSingle { kind, replica: replica.0 }).collect()
        };
        let context = WireContext {
            nodes: self.nodes.iter().map(|(node, _)| node.0).collect(),
            replicas: self.nodes.iter().map(|(_, replica)| replica.0).collect(),
            asked: self.asked.0,
        };
        let changes = [of(PROMOTE, &self.promoted), of(LEARN, &self.learning), of(REMOVE, &self.removed)].concat();
        Wire { transition: 0, changes, context: context.encode_to_vec().into() }.encode_to_vec().into()
    }

    /// Decodes a change from the data of a log entry.
    ///
    /// # Errors
    /// Fails if the bytes are not a change that a tidelog leader could have proposed.
    pub fn decode(bytes: Bytes) -> Result<Self, &'static str> {
        let Wire { transition, changes, context } =
            decode_exact(bytes).map_err(|_| "cannot decode the configuration change")?;
        let context = decode_exact(context).map_err(|_| "cannot decode the context of the configuration change")?;
        let WireContext { nodes, replicas, asked } = context;
        if transition != 0 || changes.len() > 2 * GROUP_MEMBERS_MAX || nodes.len() > GROUP_MEMBERS_MAX {
            return Err("the configuration change has an unsupported transition or too many members");
        }
        if nodes.len() != replicas.len() || changes.iter().any(|change| change.replica == 0) {
            return Err("the configuration change has a replica without an id or a node");
        }
        let mut change = Self {
            nodes: nodes.into_iter().map(NodeId).zip(replicas.into_iter().map(ReplicaId)).collect(),
            asked: Index(asked),
            ..Self::default()
        };
        for WireSingle { kind, replica } in changes {
            match kind {
                PROMOTE => &mut change.promoted,
                LEARN => &mut change.learning,
                REMOVE => &mut change.removed,
                _ => return Err("the configuration change has an unknown change type"),
            }
            .push(ReplicaId(replica));
        }
        Ok(change)
    }

    pub(super) fn to_raft(&self) -> ConfChangeV2 {
        let single = |kind: ConfChangeType| {
            move |replica: &ReplicaId| {
                let mut single = ConfChangeSingle::default();
                single.set_change_type(kind);
                single.node_id = replica.0;
                single
            }
        };
        let promoted = self.promoted.iter().map(single(ConfChangeType::AddNode));
        let learning = self.learning.iter().map(single(ConfChangeType::AddLearnerNode));
        let removed = self.removed.iter().map(single(ConfChangeType::RemoveNode));
        let mut raft = ConfChangeV2::default();
        raft.set_transition(ConfChangeTransition::Auto);
        raft.changes = promoted.chain(learning).chain(removed).collect::<Vec<_>>().into();
        raft
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Index = Index(70);

    fn member(node: u32, replica: u64, votes: bool) -> Member {
        (NodeId(node), ReplicaId(replica), votes)
    }

    #[test]
    fn change_round_trips() {
        let change = Change {
            promoted: vec![ReplicaId(4)],
            learning: vec![ReplicaId(5)],
            removed: vec![ReplicaId(3)],
            nodes: vec![(NodeId(3), ReplicaId(4))],
            asked: NOW,
        };
        assert_eq!(Change::decode(change.encode()), Ok(change));
        assert_eq!(Change::decode(Bytes::new()), Ok(Change::default()));
        assert!(Change::decode(Bytes::from_static(b"\x08\x07")).is_err(), "unsupported transition");
    }

    #[test]
    fn replacement_joins_as_learner_and_then_replaces_the_old_voter() {
        let before = Conf::of(&[member(1, 1, true), member(2, 2, true), member(3, 3, true)]);
        let target = [member(1, 1, true), member(2, 2, true), member(3, 4, true)];
        let learn = Change::towards(&before, (&target, NOW), ReplicaId(1), |_| true).expect("a change is due");
        assert_eq!((learn.learning, learn.nodes), (vec![ReplicaId(4)], vec![(NodeId(3), ReplicaId(4))]));
        let members = [member(1, 1, true), member(2, 2, true), member(3, 3, true), member(3, 4, false)];
        let learning = Conf::of(&members);
        assert_eq!(
            Change::towards(&learning, (&target, NOW), ReplicaId(1), |_| false),
            None,
            "the learner has not caught up"
        );
        let joint = Change::towards(&learning, (&target, NOW), ReplicaId(1), |_| true).expect("a change is due");
        assert_eq!((joint.promoted, joint.removed), (vec![ReplicaId(4)], vec![ReplicaId(3)]));
        let expected = Conf::of(&target);
        assert!(Change::is_complete(&expected, &target) && !Change::is_complete(&learning, &target));
        assert_eq!(Change::towards(&expected, (&target, NOW), ReplicaId(1), |_| true), None);
    }

    /// Applies `change` to a non-joint configuration, and returns the result after leaving the joint configuration.
    fn after(conf: &Conf, change: &Change) -> Conf {
        let address_of = |id: &ReplicaId| conf.nodes.iter().chain(&change.nodes).find(|(_, known)| known == id);
        let all = conf.nodes.iter().chain(&change.nodes).map(|(_, id)| *id).filter(|id| !change.removed.contains(id));
        let votes = |id: &ReplicaId| {
            !change.learning.contains(id) && (conf.voters.contains(id) || change.promoted.contains(id))
        };
        let members: Vec<Member> =
            all.map(|id| (address_of(&id).expect("every replica has a node").0, id, votes(&id))).collect();
        Conf { asked: conf.asked.max(change.asked), ..Conf::of(&members) }
    }

    #[test]
    fn dead_learner_does_not_block_other_replacements() {
        let old = |node: u32| member(node, node.into(), true);
        for replaced in 0..16u32 {
            for dead in 0..16u32 {
                let is = |set: u32, node: u32| set & (1 << (node - 2)) != 0;
                let new =
                    |node: u32| if is(replaced, node) { member(node, u64::from(node) + 10, true) } else { old(node) };
                let target: Vec<Member> = [old(1)].into_iter().chain((2..=5).map(new)).collect();
                let alive = |id: ReplicaId| !is(dead, (id.0 % 10) as u32);
                let mut conf = Conf::of(&(1..=5).map(old).collect::<Vec<_>>());
                let mut steps = 0;
                while let Some(change) = Change::towards(&conf, (&target, NOW), ReplicaId(1), alive) {
                    conf = after(&conf, &change);
                    assert_eq!(conf.voters.len(), 5, "the voter count must not change");
                    steps += 1;
                    assert!(steps <= 10, "reconfiguration must terminate");
                }
                for node in 2..=5 {
                    let expected = if is(dead, node) { old(node) } else { new(node) };
                    assert!(conf.voters.contains(&expected.1), "{replaced:b} replaced, {dead:b} dead: {conf:?}");
                }
            }
        }
    }

    #[test]
    fn voter_without_replacement_stays_until_all_learners_are_promoted() {
        let members: Vec<Member> = (1..=3).map(|node| member(node, node.into(), true)).collect();
        let learners = [member(4, 4, false), member(5, 5, false)];
        let before = Conf::of(&[members, learners.to_vec()].concat());
        let target = [member(1, 1, true), member(4, 4, true), member(5, 5, true)];
        let one =
            Change::towards(&before, (&target, NOW), ReplicaId(1), |id| id == ReplicaId(4)).expect("a change is due");
        assert_eq!(one, Change { promoted: vec![ReplicaId(4)], asked: NOW, ..Change::default() });
        let four = after(&before, &one);
        assert_eq!(
            Change::towards(&four, (&target, NOW), ReplicaId(1), |_| false),
            None,
            "replica 5 has not caught up"
        );
        let rest = Change::towards(&four, (&target, NOW), ReplicaId(1), |_| true).expect("a change is due");
        assert_eq!((rest.promoted, rest.removed), (vec![ReplicaId(5)], vec![ReplicaId(2), ReplicaId(3)]));
    }

    #[test]
    fn obsolete_learners_are_removed_first() {
        let before = Conf::of(&[member(1, 1, true), member(2, 2, true), member(3, 3, true), member(3, 4, false)]);
        let target = [member(1, 1, true), member(2, 2, true), member(3, 5, true)];
        let gone = Change::towards(&before, (&target, NOW), ReplicaId(1), |_| false).expect("a change is due");
        assert_eq!(gone, Change { removed: vec![ReplicaId(4)], asked: NOW, ..Change::default() });
    }

    #[test]
    fn stale_target_does_not_undo_a_newer_one() {
        let old = [member(1, 1, true), member(2, 2, true), member(3, 3, true)];
        let new = [member(1, 1, true), member(2, 2, true), member(3, 4, true)];
        let mut conf = Conf::of(&old);
        let step = |conf: &Conf, target, asked| Change::towards(conf, (target, asked), ReplicaId(1), |_| true);
        while let Some(change) = step(&conf, &new, NOW) {
            conf = after(&conf, &change);
        }
        assert!(Change::is_complete(&conf, &new));
        assert_eq!(step(&conf, &old, Index(NOW.0 - 1)), None);
        assert!(step(&conf, &old, NOW).is_some(), "a target from the same controller index is not stale");
    }

    #[test]
    fn a_leader_does_not_remove_itself() {
        let before = Conf::of(&[member(1, 1, true), member(2, 2, true)]);
        assert_eq!(Change::towards(&before, (&[member(2, 2, true)], NOW), ReplicaId(1), |_| true), None);
    }

    #[test]
    fn a_joint_configuration_is_left_first() {
        let mut joint = Conf::of(&[member(1, 1, true), member(2, 2, true)]);
        joint.outgoing = vec![ReplicaId(1)];
        joint.asked = NOW;
        assert_eq!(
            Change::towards(&joint, (&[member(1, 1, true)], Index(0)), ReplicaId(1), |_| true),
            Some(Change::default())
        );
    }

    #[test]
    fn a_leader_does_not_make_itself_a_learner() {
        let before = Conf::of(&[member(1, 1, true), member(2, 2, true)]);
        let target = [member(1, 1, false), member(2, 2, true)];
        assert_eq!(Change::towards(&before, (&target, NOW), ReplicaId(1), |_| true), None);
    }

    #[test]
    fn voter_replaced_by_a_non_voter_stays_while_promotions_are_pending() {
        let before = Conf::of(&[member(1, 1, true), member(2, 2, true), member(2, 3, true), member(4, 4, false)]);
        let step = |votes| {
            let target = [member(1, 1, true), member(2, 3, votes), member(4, 4, true)];
            Change::towards(&before, (&target, NOW), ReplicaId(1), |_| false).map(|change| change.removed)
        };
        assert_eq!(step(false), None);
        assert_eq!(step(true), Some(vec![ReplicaId(2)]));
    }

    #[test]
    fn oversized_changes_are_rejected() {
        let max = GROUP_MEMBERS_MAX;
        for (removed, placed, fits) in [(2 * max, max, true), (2 * max + 1, 0, false), (0, max + 1, false)] {
            let (removed, nodes) = (vec![ReplicaId(1); removed], vec![(NodeId(1), ReplicaId(1)); placed]);
            assert_eq!(Change::decode(Change { removed, nodes, ..Change::default() }.encode()).is_ok(), fits);
        }
    }
}
