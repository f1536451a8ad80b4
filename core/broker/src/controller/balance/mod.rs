//! The balancer: decides which replicas to move, as a pure function of the metadata image and of the brokers' disks.
//!
//! Two kinds of moves are made even if balancing is off: those that empty a draining broker, and those that add
//! replicas as the cluster [grows](super::growth). [Healing](healing) comes next. Balancing then
//! repairs rack violations, evens out the replica counts, and finally reorders replicas to even out the preferred
//! leaders. The two internal topics are each balanced separately from all other topics.
//!
//! Counts are those of the targets, so a running move counts as done. Every balancing move lowers the number of replica
//! pairs that share a rack, or keeps that number and lowers the sum of the squared counts. The balancer therefore stops.
//! No such move may fill a disk beyond the limit, even if that leaves a rack violation. The first two kinds observe that
//! limit only if an operator has set it, and otherwise need the same free space as an operator's move.

mod brokers;
mod healing;
mod planner;

use std::collections::BTreeMap;

pub(crate) use brokers::Brokers;

use super::configs::dynamic::{
    BALANCER_DELAY, BALANCER_DISK_PERCENT, BALANCER_ENABLE, BALANCER_MOVES, HEAL_DELAY, HEAL_ENABLE,
};
use super::image::Image;
use super::moves::MoveChange;
use super::placement_policy::Placer;
use crate::collections::VecMap;
use crate::id::{NodeId, RaftGroupId};
use crate::level::FeatureLevel;
use crate::time::Duration;

/// The settings of one plan.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Policy {
    pub(crate) is_enabled: bool,
    /// How long the brokers must have been the same before balancing starts.
    pub(crate) delay: Duration,
    /// How long a broker must have been fenced before its replicas are rebuilt, or `None` if healing is off.
    pub(crate) heal_delay: Option<Duration>,
    /// The number of moves of any size that a broker may receive at once.
    pub(crate) moves_max: usize,
    pub(crate) disk_percent_max: u64,
    /// Whether an operator has set that limit.
    pub(crate) has_own_disk_limit: bool,
    /// Whether the replication factors of `__consumer_offsets` and `__transaction_state` follow the cluster's size.
    pub(crate) grows_offsets: bool,
    pub(crate) grows_transactions: bool,
    pub(crate) placer: Placer,
}

impl Policy {
    /// Reads the cluster's dynamic configs. `enable` is the broker's startup setting, which they override.
    pub(crate) fn of(image: &Image, enable: Option<bool>) -> Self {
        let number = |name| image.dynamic_number(None, name);
        let flag = |name| image.dynamic_value(None, name).map(|value| value.eq_ignore_ascii_case("true"));
        let is_enabled = flag(BALANCER_ENABLE).or(enable).unwrap_or(!image.moves.is_upgraded);
        let can_heal = is_enabled && image.level() >= FeatureLevel::LINKS;
        let heals = can_heal && flag(HEAL_ENABLE).unwrap_or(!image.moves.predates_healing);
        Self {
            is_enabled,
            heal_delay: heals.then(|| Duration(number(HEAL_DELAY).unwrap_or(15 * 60 * 1_000).saturating_mul(1_000))),
            delay: Duration(number(BALANCER_DELAY).unwrap_or(5 * 60 * 1_000).saturating_mul(1_000)),
            moves_max: number(BALANCER_MOVES).and_then(|moves| usize::try_from(moves).ok()).unwrap_or(2),
            disk_percent_max: number(BALANCER_DISK_PERCENT).unwrap_or(80),
            has_own_disk_limit: number(BALANCER_DISK_PERCENT).is_some(),
            grows_offsets: true,
            grows_transactions: true,
            placer: Placer::default(),
        }
    }
}

/// The state of a broker's disk.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct Disk {
    /// Zero if the size is unknown.
    pub(crate) total_bytes: u64,
    pub(crate) used_bytes: u64,
    pub(crate) is_full: bool,
}

impl Disk {
    /// Returns the bytes that moves may add, or `None` if the size is unknown. A twentieth of the disk stays free, up to
    /// 1 GiB.
    pub(crate) fn available_bytes(self) -> Option<u64> {
        let reserve = (self.total_bytes / 20).min(1 << 30);
        (self.total_bytes > 0).then(|| self.total_bytes.saturating_sub(self.used_bytes).saturating_sub(reserve))
    }

    /// Returns the bytes in use beyond a percentage of the size.
    pub(crate) fn bytes_past(self, percent: u64) -> u64 {
        let limit = u128::from(self.total_bytes) * u128::from(percent) / 100;
        self.used_bytes.saturating_sub(u64::try_from(limit).unwrap_or(u64::MAX))
    }
}

/// What the controller leader has observed of the brokers, besides their usage.
#[derive(PartialEq, Eq, Default, Debug)]
pub(crate) struct Observed {
    /// The brokers that cannot take a tiered partition.
    pub(crate) without_store: Vec<NodeId>,
    /// The brokers that have missed a few gossip rounds, and may not be fenced yet.
    pub(crate) silent: Vec<NodeId>,
    /// The brokers that have been fenced for [`Policy::heal_delay`].
    pub(crate) lost: Vec<NodeId>,
}

/// The disk usage that the brokers have reported to the controller leader.
#[derive(Default, Debug)]
pub(crate) struct Usage {
    pub(crate) disks: VecMap<NodeId, Disk>,
    /// The size of each partition that has a leader.
    pub(crate) sizes: BTreeMap<RaftGroupId, u64>,
}

/// Why the balancer does not start a move that is due.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Obstacle {
    /// The brokers that should receive it have enough moves, or have not reported their disks yet.
    Busy,
    NoLeader,
    NoBroker,
    /// It would exceed [`Policy::disk_percent_max`].
    DiskLimit,
    NoSpace,
    NoStore,
}

/// Why the balancer makes no balancing moves now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Pause {
    Off,
    /// A broker has joined, or the controller has a new leader.
    Delay,
    Fenced(NodeId),
    BrokenLink(NodeId, NodeId),
    OperatorMoves,
    Draining,
    Rebuilding,
    /// Too many brokers are silent for healing.
    NetworkFault,
}

/// The result of planning.
#[derive(Default, Debug)]
pub(crate) struct Plan {
    pub(crate) changes: Vec<(RaftGroupId, MoveChange)>,
    /// Whether any move is due, even one that cannot start now.
    pub(crate) has_work: bool,
    /// A partition whose move needs an operator's help.
    pub(crate) blocked: Option<(RaftGroupId, Obstacle)>,
    pub(crate) pause: Option<Pause>,
}

/// Returns the changes to make now. `is_settled` is whether [`Policy::delay`] has passed.
///
/// Without `usage`, it assumes empty partitions and disks. The result then shows only whether there is work.
pub(crate) fn plan(
    image: &Image,
    policy: &Policy,
    is_settled: bool,
    usage: Option<&Usage>,
    observed: &Observed,
) -> Plan {
    planner::Planner::new(image, policy, usage, observed).run(is_settled)
}

impl Plan {
    /// Describes the balancer's state for an operator.
    pub(crate) fn describe(&self, image: &Image, policy: &Policy) -> String {
        if let Some((group, obstacle)) = self.blocked
            && let Some((topic, index, _)) = image.partition_of(group)
        {
            let reason = match obstacle {
                Obstacle::Busy => "other moves come first".to_owned(),
                Obstacle::NoLeader => "it has no leader".to_owned(),
                Obstacle::NoBroker => "no other broker is running that could take it".to_owned(),
                Obstacle::NoStore => "the brokers that could take it cannot use the cluster's object store".to_owned(),
                Obstacle::NoSpace => "it would fill a disk".to_owned(),
                Obstacle::DiskLimit => {
                    let percent = policy.disk_percent_max;
                    format!("it would fill a disk beyond {percent} % ({BALANCER_DISK_PERCENT})")
                }
            };
            return format!("cannot move {}-{index}, because {reason}", topic.name);
        }
        match self.pause {
            Some(Pause::Draining) => "moving the replicas of draining brokers".to_owned(),
            Some(Pause::Rebuilding) => "rebuilding the replicas of fenced brokers".to_owned(),
            Some(Pause::NetworkFault) => {
                "waiting while several brokers are fenced or silent, which may be a network fault".to_owned()
            }
            Some(Pause::Off) => "off".to_owned(),
            Some(Pause::Delay) => format!("waiting for {BALANCER_DELAY} after a join or a controller election"),
            Some(Pause::Fenced(node)) => format!("waiting while broker {node} is fenced"),
            Some(Pause::BrokenLink(one, other)) => {
                format!("waiting while the link between brokers {one} and {other} is broken")
            }
            Some(Pause::OperatorMoves) => "waiting for the moves that an operator started".to_owned(),
            None if self.has_work || image.moves().len() > 0 => "moving replicas".to_owned(),
            None => "balanced".to_owned(),
        }
    }
}
