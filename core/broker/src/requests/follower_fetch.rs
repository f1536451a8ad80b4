//! Fetching from a follower in the consumer's rack (KIP-392).
//!
//! The leader names an in-sync voter in that rack instead of returning records. The follower serves the records that it
//! has applied, which are committed, up to its own last stable offset. Whatever it cannot serve gets
//! NOT_LEADER_OR_FOLLOWER, which sends the consumer back to the leader. Only the leader can know that an offset is out
//! of range, or that the consumer's log has diverged.

use super::view::PartitionView;
use super::{Cx, leader_epoch};
use crate::id::{NodeId, Offset, RaftGroupId};
use crate::kafka::ErrorCode;
use crate::kafka::messages::FetchPartition;
use crate::level::FeatureLevel;

fn has_offset(partition: &PartitionView, offset: Offset) -> bool {
    (partition.log_start..=partition.next_offset).contains(&offset)
}

/// Returns whether this broker serves a consumer in `rack` as a follower.
pub(super) fn serves(cx: &Cx<'_>, group: RaftGroupId, rack: &str) -> bool {
    cx.config.rack.as_deref() == Some(rack) && cx.view.is_readable_follower(group)
}

/// Returns the offset that a follower reads from.
pub(super) fn read_offset(cx: &Cx<'_>, group: RaftGroupId, request: &FetchPartition) -> Result<Offset, ErrorCode> {
    let partition = cx.view.partition(group)?;
    leader_epoch::validate(&partition, request.current_leader_epoch)?;
    let from = Offset(request.fetch_offset);
    let fetched = request.last_fetched_epoch;
    let agrees = !leader_epoch::is_set(fetched)
        || cx.view.epoch_end(group, fetched).is_some_and(|(epoch, end)| epoch == fetched && end >= from);
    if agrees && has_offset(&partition, from) { Ok(from) } else { Err(ErrorCode::NotLeaderOrFollower) }
}

/// Returns the follower to which the leader sends a consumer in `rack` that reads at `from`.
pub(super) fn redirect(cx: &Cx<'_>, group: RaftGroupId, rack: &str, from: Offset) -> Option<NodeId> {
    // Below this level, the follower may run a release that serves no consumers.
    let image = cx.view.image().filter(|image| image.level() >= FeatureLevel::SCALING)?;
    if !cx.config.settings.follower_fetching || cx.config.rack.as_deref() == Some(rack) {
        return None;
    }
    cx.view.partition(group).ok().filter(|partition| has_offset(partition, from))?;
    let is_in_rack = |node: &NodeId| image.brokers().get(node).is_some_and(|it| it.rack.as_deref() == Some(rack));
    let mut followers = cx.view.readable_followers(group, cx.now.mono).into_iter();
    followers.find(|node| is_in_rack(node) && image.accepts_replicas(*node))
}

/// Replaces the errors that only the leader may return.
pub(super) fn error(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::OffsetOutOfRange | ErrorCode::KafkaStorageError => ErrorCode::NotLeaderOrFollower,
        error => error,
    }
}
