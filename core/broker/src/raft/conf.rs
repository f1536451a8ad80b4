//! The membership configuration of a Raft group. Every checkpoint stores it, because the entries that changed it may
//! have been released.
//!
//! The fields follow raft-rs's model of joint consensus (Ongaro's dissertation, section 4.3). Decoding accepts only
//! configurations that raft-rs can restore.

use bytes::Bytes;
use prost::Message as _;
use raft::eraftpb::ConfState;

use crate::collections::{CollectTree, SharedSort, sorted_distinct};
use crate::effect::Effects;
use crate::event::Event;
use crate::halt::decode_exact;
use crate::id::{Index, NodeId, RaftGroupId, ReplicaId};
use crate::limits::GROUP_MEMBERS_MAX;

/// The configuration of a Raft group.
///
/// Invariants:
/// - Every replica in the configuration appears exactly once in `nodes`.
/// - No replica is both a voter and a learner.
/// - The replicas in `learners_next` are voters in the outgoing half only.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Conf {
    /// The node of each replica, by ascending replica id.
    pub nodes: Vec<(NodeId, ReplicaId)>,
    /// The voters; in a joint configuration the incoming half.
    pub voters: Vec<ReplicaId>,
    /// The non-voting members.
    pub learners: Vec<ReplicaId>,
    /// The outgoing half of a joint configuration; empty otherwise.
    pub outgoing: Vec<ReplicaId>,
    /// Outgoing voters that become learners when the group leaves the joint configuration.
    pub learners_next: Vec<ReplicaId>,
    /// Whether a joint configuration is left as soon as it is committed.
    pub auto_leave: bool,
    /// The highest controller log index that any applied change was based on, or zero if there has been no change.
    pub asked: Index,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Wire {
    #[prost(uint32, tag = "1")]
    version: u32,
    #[prost(uint32, repeated, tag = "2")]
    nodes: Vec<u32>,
    #[prost(uint64, repeated, tag = "3")]
    replicas: Vec<u64>,
    #[prost(uint64, repeated, tag = "4")]
    voters: Vec<u64>,
    #[prost(uint64, repeated, tag = "5")]
    learners: Vec<u64>,
    #[prost(uint64, repeated, tag = "6")]
    outgoing: Vec<u64>,
    #[prost(uint64, repeated, tag = "7")]
    learners_next: Vec<u64>,
    #[prost(bool, tag = "8")]
    auto_leave: bool,
    #[prost(uint64, tag = "9")]
    asked: u64,
}

const VERSION: u32 = 1;

fn raw(ids: &[ReplicaId]) -> Vec<u64> {
    ids.iter().map(|id| id.0).collect()
}

fn ids(raw: Vec<u64>) -> Vec<ReplicaId> {
    raw.into_iter().map(ReplicaId).collect()
}

fn sorted(raw: &[u64]) -> Vec<ReplicaId> {
    sorted_distinct(raw.iter().copied().map(ReplicaId))
}

impl Conf {
    /// Builds a non-joint configuration from (node, replica id, is voter) tuples.
    pub fn of(members: &[(NodeId, ReplicaId, bool)]) -> Self {
        let mut nodes: Vec<_> = members.iter().map(|(node, replica, _)| (*node, *replica)).collect();
        nodes.shared_sort_by_key(|(_, replica)| *replica);
        let with_role = |votes: bool| members.iter().filter(move |member| member.2 == votes).map(|member| member.1);
        Self { nodes, voters: with_role(true).collect(), learners: with_role(false).collect(), ..Self::default() }
    }

    /// Returns whether there is no voter other than `replica`.
    pub fn is_alone(&self, replica: ReplicaId) -> bool {
        self.voters.iter().chain(&self.outgoing).all(|voter| *voter == replica)
    }

    /// Returns whether there is no voter other than `replica`, and no learner.
    pub fn is_only(&self, replica: ReplicaId) -> bool {
        self.is_alone(replica) && self.learners.is_empty() && self.learners_next.is_empty()
    }

    /// Encodes the configuration for [`Conf::decode`].
    pub fn encode(&self) -> Bytes {
        let wire = Wire {
            version: VERSION,
            nodes: self.nodes.iter().map(|(node, _)| node.0).collect(),
            replicas: self.nodes.iter().map(|(_, replica)| replica.0).collect(),
            voters: raw(&self.voters),
            learners: raw(&self.learners),
            outgoing: raw(&self.outgoing),
            learners_next: raw(&self.learners_next),
            auto_leave: self.auto_leave,
            asked: self.asked.0,
        };
        wire.encode_to_vec().into()
    }

    /// Decodes and validates a configuration.
    ///
    /// # Errors
    /// Returns a description of the problem if the bytes are malformed or violate an invariant.
    pub fn decode(bytes: Bytes) -> Result<Self, &'static str> {
        let wire: Wire = decode_exact(bytes).map_err(|_| "cannot decode the Raft configuration")?;
        if wire.version != VERSION {
            return Err("the Raft configuration has an unknown version");
        }
        if wire.nodes.len() != wire.replicas.len() {
            return Err("the Raft configuration has different numbers of nodes and replicas");
        }
        let conf = Self {
            nodes: wire.nodes.into_iter().map(NodeId).zip(wire.replicas.into_iter().map(ReplicaId)).collect(),
            voters: ids(wire.voters),
            learners: ids(wire.learners),
            outgoing: ids(wire.outgoing),
            learners_next: ids(wire.learners_next),
            auto_leave: wire.auto_leave,
            asked: Index(wire.asked),
        };
        conf.validate().map(|()| conf)
    }

    fn validate(&self) -> Result<(), &'static str> {
        let ascends = self.nodes.is_sorted_by(|a, b| a.1 < b.1) && self.nodes.iter().all(|(_, id)| id.0 != 0);
        if !ascends || self.nodes.len() > GROUP_MEMBERS_MAX {
            return Err("the Raft configuration has too many replicas, or their ids are not positive and ascending");
        }
        let distinct = |ids: &[ReplicaId]| {
            let set = ids.iter().map(|id| id.0).collect_set();
            (set.len() == ids.len()).then_some(set).ok_or("the Raft configuration lists a replica twice")
        };
        let (voters, learners) = (distinct(&self.voters)?, distinct(&self.learners)?);
        let (outgoing, next) = (distinct(&self.outgoing)?, distinct(&self.learners_next)?);
        if voters.is_empty() {
            return Err("the Raft configuration has no voters");
        }
        if !learners.is_disjoint(&voters) || !learners.is_disjoint(&outgoing) {
            return Err("the Raft configuration has a replica that is both a voter and a learner");
        }
        if !next.is_subset(&outgoing) || !next.is_disjoint(&voters) {
            return Err("the Raft configuration has a next learner that is not exclusively an outgoing voter");
        }
        if self.auto_leave && outgoing.is_empty() {
            return Err("the Raft configuration sets auto_leave but is not joint");
        }
        let members = voters.union(&learners).chain(&outgoing).copied().collect_set();
        if !members.iter().copied().eq(self.nodes.iter().map(|(_, replica)| replica.0)) {
            return Err("the node list of the Raft configuration does not match its members");
        }
        Ok(())
    }

    /// Emits the event that `group` uses this configuration from `index` on.
    pub(super) fn emit_configured(&self, group: RaftGroupId, index: Index, events: &mut Effects) {
        let voters = self.nodes.iter().filter(|(_, replica)| self.voters.contains(replica)).copied().collect();
        events.event(Event::Configured { group, index, voters, outgoing: self.outgoing.clone() });
    }

    /// Whether the replica is in the group.
    pub fn contains(&self, replica: ReplicaId) -> bool {
        self.nodes.iter().any(|(_, id)| *id == replica)
    }

    /// Converts a raft-rs configuration. `node_of` returns the node of each replica.
    pub(super) fn from_raft(state: &ConfState, asked: Index, node_of: impl Fn(ReplicaId) -> Option<NodeId>) -> Self {
        let mut conf = Self {
            nodes: Vec::new(),
            voters: sorted(&state.voters),
            learners: sorted(&state.learners),
            outgoing: sorted(&state.voters_outgoing),
            learners_next: sorted(&state.learners_next),
            auto_leave: state.auto_leave,
            asked,
        };
        let members = sorted_distinct(conf.voters.iter().chain(&conf.learners).chain(&conf.outgoing).copied());
        conf.nodes = members.into_iter().map(|id| (node_of(id).unwrap_or(NodeId(0)), id)).collect();
        conf
    }

    pub(super) fn to_raft(&self) -> ConfState {
        ConfState {
            voters: raw(&self.voters),
            learners: raw(&self.learners),
            voters_outgoing: raw(&self.outgoing),
            learners_next: raw(&self.learners_next),
            auto_leave: self.auto_leave,
            ..ConfState::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn conf() -> Conf {
        Conf::of(&[(NodeId(2), ReplicaId(9), true), (NodeId(1), ReplicaId(4), true), (NodeId(3), ReplicaId(7), false)])
    }

    #[test]
    fn conf_round_trips_and_truncation_is_detected() {
        let bytes = conf().encode();
        assert_eq!(Conf::decode(bytes.clone()), Ok(conf()));
        for cut in 0..bytes.len() {
            assert_ne!(Conf::decode(bytes.slice(..cut)), Ok(conf()), "truncated at {cut}");
        }
    }

    #[test]
    fn configurations_that_raft_rs_cannot_restore_are_rejected() {
        let corrupt = |corrupt: fn(&mut Conf)| {
            let mut conf = conf();
            corrupt(&mut conf);
            assert!(Conf::decode(conf.encode()).is_err(), "{conf:?}");
        };
        corrupt(|conf| conf.voters.clear());
        corrupt(|conf| conf.voters.push(ReplicaId(9)));
        corrupt(|conf| conf.learners.push(ReplicaId(4)));
        corrupt(|conf| conf.learners.push(ReplicaId(5)));
        corrupt(|conf| conf.learners_next.push(ReplicaId(4)));
        corrupt(|conf| conf.auto_leave = true);
        corrupt(|conf| conf.nodes.reverse());
        let mut joint = conf();
        joint.voters = vec![ReplicaId(9)];
        joint.outgoing = vec![ReplicaId(4), ReplicaId(9)];
        joint.learners_next = vec![ReplicaId(4)];
        joint.auto_leave = true;
        joint.asked = Index(77);
        assert_eq!(Conf::decode(joint.encode()), Ok(joint));
    }

    #[test]
    fn inconsistent_joint_configurations_are_rejected() {
        // Replica 7 is a learner.
        let joint = |outgoing: &[u64], next: &[u64]| {
            let conf = Conf { outgoing: ids(outgoing.into()), learners_next: ids(next.into()), ..conf() };
            Conf::decode(conf.encode()).is_ok()
        };
        assert!(joint(&[4], &[]));
        assert!(!joint(&[7], &[]), "a learner is also an outgoing voter");
        assert!(!joint(&[4], &[4]), "an incoming voter is also a next learner");
        assert!(!joint(&[4], &[7]), "a next learner is not an outgoing voter");
    }

    #[test]
    fn member_count_is_limited() {
        for (count, fits) in [(GROUP_MEMBERS_MAX as u64, true), (GROUP_MEMBERS_MAX as u64 + 1, false)] {
            let members: Vec<_> = (1..=count).map(|id| (NodeId(1), ReplicaId(id), true)).collect();
            assert_eq!(Conf::decode(Conf::of(&members).encode()).is_ok(), fits);
        }
    }

    #[test]
    fn a_sole_voter_with_a_learner_is_not_the_only_member() {
        let own = (NodeId(1), ReplicaId(1), true);
        let learning = Conf::of(&[own, (NodeId(2), ReplicaId(2), false)]);
        assert!(learning.is_alone(own.1) && !learning.is_only(own.1));
        assert!(Conf::of(&[own]).is_only(own.1));
    }
}
