//! Code shared by all kinds of coordinator.
//!
//! A coordinator is the leader of one partition of an internal topic. Clients locate it by key ([`find`]), and it
//! writes its decisions to that partition one entry at a time ([`batcher`]).

pub(super) mod batcher;
pub(super) mod find;

use super::view::View;
use crate::controller::command::TopicKind;
use crate::coordinator;
use crate::id::RaftGroupId;
use crate::kafka::ErrorCode;

/// The partition responsible for `key`, if the internal topic exists.
pub(super) fn partition_of(view: &dyn View, kind: TopicKind, key: &str) -> Option<RaftGroupId> {
    let topic = view.image()?.topic_named(coordinator::topic(kind)?).filter(|topic| topic.kind == kind)?;
    topic.partitions.get(coordinator::partition_of(key, topic.partitions.len())).map(|partition| partition.group)
}

/// The partition responsible for `key`, if this broker leads it and is ready to serve.
///
/// # Errors
///
/// COORDINATOR_LOAD_IN_PROGRESS if this broker leads the partition but is not ready, and NOT_COORDINATOR otherwise.
pub(super) fn served(view: &dyn View, kind: TopicKind, key: &str) -> Result<RaftGroupId, ErrorCode> {
    let partition = partition_of(view, kind, key).ok_or(ErrorCode::NotCoordinator)?;
    match view.partition(partition) {
        Ok(replica) if replica.serving_term.is_ok() => Ok(partition),
        Ok(replica) if replica.leading => Err(ErrorCode::CoordinatorLoadInProgress),
        Ok(_) | Err(_) => Err(ErrorCode::NotCoordinator),
    }
}
