//! The operator's view of the cluster. The simulator copies it from the newest metadata image a few times a second,
//! so it is often a little out of date, like the output of a tool.

use std::collections::{BTreeMap, VecDeque};

use tidelog_broker::controller::image::Image;
use tidelog_client::Operation;
use tidelog_protocol::id::{DirectoryId, NodeId, RaftGroupId};

/// The state that the simulator and the operator exchange.
#[derive(Debug, Default)]
pub(crate) struct SharedScaling {
    /// `None` until the cluster is at a feature level at which it can scale.
    pub(crate) view: Option<ClusterView>,
    /// The brokers that are lost for good, and must be decommissioned.
    pub(crate) dead: Vec<NodeId>,
    /// The number of brokers that are dead, or were removed and have not joined again.
    pub(crate) absent: usize,
    /// Why the replicas and members have not settled, as a phrase that follows "is waiting for".
    pub(crate) unsettled: Option<String>,
    /// When the operator gave up two brokers, until it has recovered their partitions or one of them returns.
    pub(crate) given_up_at: Option<u64>,
    /// The partitions that it has yet to recover.
    pub(crate) given_up: Vec<(String, i32)>,
    /// Whether it has recovered them all, and the brokers are still down.
    pub(crate) has_recovered: bool,
    /// Whether it has begun a recovery, and has not aborted the orphaned transactions since.
    pub(super) may_have_orphans: bool,
    pub(super) recovered: super::recovered_history::RecoveredHistory,
    /// Until this time, a request to recover a partition may still take effect.
    pub(crate) recovering_until: u64,
    /// The contents of the files in which brokers have set records aside.
    pub(crate) set_aside: std::collections::BTreeSet<bytes::Bytes>,
    /// The offset below which the recovered partition lists objects that its replaced leader has deleted.
    pub(crate) unreadable_below: Option<tidelog_protocol::id::Offset>,
    /// The offset below which its replaced replicas had expired their records, or moved them to the object store.
    pub(crate) replaced_local_start: i64,
    /// In the lab: the calls that the operator has yet to complete, each with the position of its fault.
    pub(crate) orders: VecDeque<(Option<usize>, Operation)>,
    /// In the lab: why the cluster refused the call of a fault.
    pub(crate) refusals: BTreeMap<usize, String>,
}

#[derive(Debug)]
pub(crate) struct ClusterView {
    pub(super) nodes: Vec<NodeView>,
    pub(super) partitions: Vec<PartitionView>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct NodeView {
    pub(super) id: NodeId,
    pub(super) directory: DirectoryId,
    pub(super) is_voter: bool,
    pub(super) is_draining: bool,
    pub(super) is_fenced: bool,
    pub(super) accepts_replicas: bool,
}

#[derive(Clone, Debug)]
pub(super) struct PartitionView {
    pub(super) topic: String,
    pub(super) index: i32,
    pub(super) target: Vec<i32>,
    /// The brokers that a running move started from.
    pub(super) original: Option<Vec<i32>>,
    pub(super) min_insync: usize,
    pub(super) has_leader: bool,
    /// Whether the disks of a majority of its voters still exist.
    pub(super) has_majority: bool,
}

impl ClusterView {
    pub(crate) fn of(
        image: &Image,
        has_leader: impl Fn(RaftGroupId) -> bool,
        has_majority: impl Fn(RaftGroupId) -> bool,
    ) -> Self {
        let nodes = image.controllers().iter().map(|(id, member)| NodeView {
            id: *id,
            directory: member.directory,
            is_voter: member.voter,
            is_draining: image.is_draining(*id),
            is_fenced: image.is_fenced(*id),
            accepts_replicas: image.accepts_replicas(*id),
        });
        let mut partitions = Vec::new();
        for topic in image.topics_by_name() {
            let min_insync = topic.configs.get("min.insync.replicas").and_then(|value| value.parse().ok());
            partitions.extend((0..).zip(&topic.partitions).map(|(index, partition)| {
                PartitionView {
                    topic: topic.name.clone(),
                    index,
                    target: partition.replicas.iter().map(|(node, _)| node.0.cast_signed()).collect(),
                    original: (image.move_of(partition.group))
                        .map(|running| running.original.iter().map(|node| node.0.cast_signed()).collect()),
                    min_insync: min_insync.unwrap_or(1),
                    has_leader: has_leader(partition.group),
                    has_majority: has_majority(partition.group),
                }
            }));
        }
        Self { nodes: nodes.collect(), partitions }
    }

    /// Returns the brokers on which replicas can be placed.
    pub(super) fn hosts(&self) -> Vec<i32> {
        self.nodes.iter().filter(|node| node.accepts_replicas).map(|node| node.id.0.cast_signed()).collect()
    }
}
