//! What handlers of requests may know of the broker. Read only: a test gives a few values instead.

use crate::controller::answers::Leader;
use crate::controller::configs::TopicConfig;
use crate::controller::image::Image;
use crate::coordinator::groups::table::Groups;
use crate::id::{DirectoryId, Index, NodeId, Offset, RaftGroupId, ReplicaId, Term};
use crate::kafka::ErrorCode;
use crate::kafka::batch::Batch;
use crate::kafka::messages::{LeaderIdAndEpoch, NodeEndpoint};
use crate::level::FeatureLevel;
use crate::partition::producers::Producers;
use crate::time::Timestamp;

const READ_COMMITTED: i8 = 1;

/// A partition that this broker has a replica of.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PartitionView {
    pub(crate) config: TopicConfig,
    /// The Raft term of the replica.
    pub(crate) term: Term,
    /// Whether it leads, though perhaps not ready to serve yet.
    pub(crate) leading: bool,
    /// The term in which it serves clients; or what they are told instead.
    pub(crate) serves_in: Result<Term, ErrorCode>,
    /// How many replicas vote.
    pub(crate) voters: usize,
    /// The first offset served.
    pub(crate) log_start: Offset,
    /// The high watermark.
    pub(crate) next_offset: Offset,
    /// The last stable offset: below it no transaction is open.
    pub(crate) last_stable: Offset,
    /// Whether there is no room for more records.
    pub(crate) full: bool,
}

impl PartitionView {
    /// The leader epoch, as Kafka counts them.
    pub(super) fn epoch(&self) -> i32 {
        i32::try_from(self.term.0).unwrap_or(i32::MAX)
    }

    /// The end of what a client with this isolation level is given (KIP-98).
    pub(super) fn bound(&self, isolation_level: i8) -> Offset {
        if isolation_level == READ_COMMITTED { self.last_stable } else { self.next_offset }
    }

    /// What is wrong with the epoch that a client believes in (KIP-320); negative is any.
    pub(super) fn validate_epoch(&self, claimed: i32) -> Result<(), ErrorCode> {
        match claimed {
            ..0 => Ok(()),
            _ if claimed < self.epoch() => Err(ErrorCode::FencedLeaderEpoch),
            _ if claimed > self.epoch() => Err(ErrorCode::UnknownLeaderEpoch),
            _ => Ok(()),
        }
    }
}

/// The controller's log, as a leader knows it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ControllerView {
    pub(crate) serving: bool,
    pub(crate) commit: Index,
}

/// What a handler may know.
pub(crate) trait View {
    /// The metadata image; none while its state is not here.
    fn image(&self) -> Option<&Image>;

    /// The leader of a group, as far as this broker has heard.
    fn leader(&self, group: RaftGroupId) -> Option<Leader>;

    /// A partition of this broker.
    ///
    /// # Errors
    ///
    /// What clients are told if it has no replica here.
    fn partition(&self, group: RaftGroupId) -> Result<PartitionView, ErrorCode>;

    /// How many replicas hold the entry, as far as this leader knows.
    fn holders(&self, group: RaftGroupId, index: Index) -> usize;

    /// The leader epoch that is `epoch` or the last before it, and where it ended.
    fn epoch_end(&self, group: RaftGroupId, epoch: i32) -> Option<(i32, Offset)>;

    /// Whether the partition would take the batch for the first of its producer, in mid-sequence.
    fn begins_anywhere(&self, group: RaftGroupId, batch: &Batch) -> bool;

    /// The consumer groups that a partition of this broker coordinates.
    fn groups(&self, group: RaftGroupId) -> Option<&Groups>;

    /// The largest time that a leader wrote into the log of a partition of this broker.
    fn group_time(&self, group: RaftGroupId) -> Timestamp;

    /// What a partition of this broker remembers of producers.
    fn producers(&self, group: RaftGroupId) -> Option<&Producers>;

    /// How many bytes of batches a partition of this broker holds.
    fn bytes(&self, group: RaftGroupId) -> Option<u64>;

    /// Up to where its log is compacted, and how many bytes stand before that.
    fn compacted(&self, group: RaftGroupId) -> Option<(Offset, u64)>;

    /// This broker's replica of the controller's log.
    fn controller(&self) -> Option<ControllerView>;

    /// How far a replica of the controller's log is, if this broker leads it.
    fn matched(&self, member: ReplicaId) -> Option<Index>;

    /// The newest feature level that another broker knows, if it was heard and not lost since.
    fn newest_level(&self, node: NodeId) -> Option<FeatureLevel>;

    /// Brokers with an empty disk that asked this one to be admitted.
    fn applicants(&self) -> Vec<(NodeId, DirectoryId)>;
}

impl dyn View + '_ {
    /// The group of a partition, by the name of its topic.
    pub(super) fn group_of(&self, topic: &str, partition: i32) -> Option<RaftGroupId> {
        let topic = self.image()?.topic_named(topic)?;
        topic.partitions.get(usize::try_from(partition).ok()?).map(|partition| partition.group)
    }

    /// The leader, for a client that asked the wrong broker (KIP-951); none unless the error is about that.
    pub(super) fn leader_hint(
        &self,
        own: NodeId,
        error: ErrorCode,
        (topic, partition): (&str, i32),
        endpoints: &mut Vec<NodeEndpoint>,
    ) -> LeaderIdAndEpoch {
        if !matches!(error, ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch) {
            return LeaderIdAndEpoch::default();
        }
        let leader = self.group_of(topic, partition).and_then(|group| self.leader(group));
        let Some(leader) = leader.filter(|leader| leader.node != own) else {
            return LeaderIdAndEpoch::default();
        };
        let node_id = i32::try_from(leader.node.0).unwrap_or(-1);
        if let Some(broker) = self.image().and_then(|image| image.brokers().get(&leader.node))
            && !endpoints.iter().any(|endpoint| endpoint.node_id == node_id)
        {
            endpoints.push(NodeEndpoint {
                node_id,
                host: broker.host.clone(),
                port: i32::from(broker.port),
                rack: broker.rack.clone(),
            });
        }
        LeaderIdAndEpoch { leader_id: node_id, leader_epoch: leader.epoch }
    }
}
