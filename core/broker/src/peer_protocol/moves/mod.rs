//! The part of a broker's status for moves of replicas. It requires feature level 9, and is empty while no replica moves.
//!
//! A broker repeats all of it in every gossip round, so a lost envelope only delays it.

mod wire;

use std::collections::BTreeMap;

pub(super) use wire::Wire;

use super::CallId;
use crate::collections::VecMap;
use crate::controller::balance::Disk;
use crate::controller::survivors::ReplicaReport;
use crate::id::{Index, NodeId, RaftGroupId};
use crate::time::{Duration, Instant};

/// Travels in [`BrokerStatus`](super::BrokerStatus).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct MovesStatus {
    /// The moves that the sender leads.
    pub(crate) progress: BTreeMap<RaftGroupId, MoveProgress>,
    /// The sender's replicas that are being filled.
    pub(crate) copies: BTreeMap<RaftGroupId, CopyReport>,
    /// The partitions whose leader should transfer leadership to the preferred replica.
    pub(crate) elections: Vec<RaftGroupId>,
    /// Requests for the state of the receiver's replicas of these partitions.
    pub(crate) inquiries: BTreeMap<CallId, Vec<RaftGroupId>>,
    /// The responses to the receiver's inquiries. They omit the partitions without a running replica.
    pub(crate) replicas: BTreeMap<CallId, BTreeMap<RaftGroupId, ReplicaReport>>,
    /// From the controller leader: the balancer's state as a phrase, or empty if the balancer is off and idle.
    pub(crate) balancer: String,
    /// From the controller leader: whether a move that is due needs an operator's help.
    pub(crate) is_balancer_blocked: bool,
    /// From the controller leader: whether the receiver should send `usage`.
    pub(crate) wants_usage: bool,
    /// Whether the balancer should move replicas off the sender's disk. Requires feature level 14.
    pub(crate) is_past_disk_limit: bool,
    /// The sender's disk, and the size of each partition that it leads.
    pub(crate) usage: Option<(Disk, BTreeMap<RaftGroupId, u64>)>,
}

/// A leader's report on one move.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct MoveProgress {
    /// The controller log index of the move's latest change.
    pub(crate) index: Index,
    pub(crate) state: MoveState,
    /// The bytes that all new replicas together have yet to copy.
    pub(crate) remaining_bytes: u64,
    /// The brokers in the ISR.
    pub(crate) in_sync: Vec<NodeId>,
}

/// A new replica's report to its leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct CopyReport {
    /// The size of the records that it has.
    pub(crate) bytes: u64,
    /// Whether it waits for other downloads to finish.
    pub(crate) is_queued: bool,
}

/// The phase of a move, or the reason why it waits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum MoveState {
    Starting,
    Queued,
    Copying,
    Finishing,
    NoLeader,
    BrokerDown(NodeId),
    BrokenLink(NodeId),
    DiskFull(NodeId),
    TooFewVoters,
    /// The partition grows as fast as it is copied.
    Outpaced,
    NoProgress,
    NoStore(NodeId),
    MarkerMissing(NodeId),
    /// The replica to copy from, or one that is to remain, is damaged.
    Damaged(NodeId),
    Verifying,
}

impl MoveState {
    /// Returns whether the move will not finish unless something changes.
    pub(crate) fn is_stalled(self) -> bool {
        !matches!(self, Self::Starting | Self::Queued | Self::Copying | Self::Verifying | Self::Finishing)
    }

    /// Returns a phrase for operators.
    pub(crate) fn describe(self) -> String {
        match self {
            Self::Starting => "starting".to_owned(),
            Self::Queued => "waiting for other moves".to_owned(),
            Self::Copying => "copying".to_owned(),
            Self::Finishing => "changing the voters".to_owned(),
            Self::NoLeader => "the partition has no leader".to_owned(),
            Self::BrokerDown(node) => format!("broker {node} is down"),
            Self::BrokenLink(node) => format!("the link between the leader and broker {node} is broken"),
            Self::DiskFull(node) => format!("the disk of broker {node} is full"),
            Self::NoStore(node) => format!("the topic is tiered, and broker {node} has no object store"),
            Self::MarkerMissing(node) => format!("broker {node} cannot read the cluster's marker in its object store"),
            Self::Damaged(node) => {
                format!("the replica on broker {node} is damaged: `tidelog cluster status` shows what to do")
            }
            Self::Verifying => "verifying the replicas that remain".to_owned(),
            Self::TooFewVoters => "too few of the target replicas are running, in sync and undamaged".to_owned(),
            Self::Outpaced => "the partition grows as fast as it is copied: raise the throttle".to_owned(),
            Self::NoProgress => "nothing was copied for a minute: check the throttle and the brokers' logs".to_owned(),
        }
    }
}

/// The latest [`MovesStatus`] of each broker that has sent one recently, this broker included.
#[derive(Default, Debug)]
pub(crate) struct MoveReports(VecMap<NodeId, (Instant, MovesStatus)>);

impl MoveReports {
    pub(crate) fn insert(&mut self, node: NodeId, status: MovesStatus, now: Instant) {
        self.0.insert(node, (now, status));
    }

    /// Drops the statuses that are older than `age_max`. A broker sends no status once it has nothing to report.
    pub(crate) fn expire(&mut self, now: Instant, age_max: Duration) {
        self.0.retain(|_, (received, _)| now.since(*received) <= age_max);
    }

    pub(crate) fn of(&self, node: NodeId) -> Option<&MovesStatus> {
        self.0.get(&node).map(|(_, status)| status)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (NodeId, &MovesStatus)> {
        self.0.iter().map(|(node, (_, status))| (*node, status))
    }

    /// Returns the report of the broker `leader` on a move, if it is about the change at `index`.
    pub(crate) fn progress(&self, leader: NodeId, group: RaftGroupId, index: Index) -> Option<&MoveProgress> {
        self.of(leader)?.progress.get(&group).filter(|progress| progress.index == index)
    }

    /// Returns the state of a move whose partition has this leader.
    pub(crate) fn state(&self, leader: Option<NodeId>, group: RaftGroupId, index: Index) -> MoveState {
        let reported = |leader| self.progress(leader, group, index).map_or(MoveState::Starting, |it| it.state);
        leader.map_or(MoveState::NoLeader, reported)
    }
}
