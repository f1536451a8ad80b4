//! What all coordinators have in common, whatever they coordinate: a coordinator is the leader of one partition of a topic of the brokers'
//! own, which its clients find by a key ([`find`]). What it decides goes into that partition, one entry at a time ([`flight`]).

pub(super) mod find;
pub(super) mod flight;

use super::view::View;
use crate::controller::command::TopicKind;
use crate::coordinator;
use crate::id::RaftGroupId;
use crate::kafka::ErrorCode;

/// The partition that coordinates what has this key, if there is the topic.
pub(super) fn partition_of(view: &dyn View, kind: TopicKind, key: &str) -> Option<RaftGroupId> {
    let topic = view.image()?.topic_named(coordinator::topic(kind)?).filter(|topic| topic.kind == kind)?;
    topic.partitions.get(coordinator::partition_of(key, topic.partitions.len())).map(|partition| partition.group)
}

/// The partition that coordinates what has this key, if this broker leads it and serves.
///
/// # Errors
///
/// What clients are told otherwise: to ask again soon, or to look for another broker.
pub(super) fn served(view: &dyn View, kind: TopicKind, key: &str) -> Result<RaftGroupId, ErrorCode> {
    let partition = partition_of(view, kind, key).ok_or(ErrorCode::NotCoordinator)?;
    match view.partition(partition) {
        Ok(here) if here.serves_in.is_ok() => Ok(partition),
        Ok(here) if here.leading => Err(ErrorCode::CoordinatorLoadInProgress),
        Ok(_) | Err(_) => Err(ErrorCode::NotCoordinator),
    }
}
