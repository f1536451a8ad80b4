//! Code shared by all kinds of coordinator.
//!
//! A coordinator is the leader of one partition of an internal topic. Clients locate it by key ([`find`]), and it
//! writes its decisions to that partition. It confirms its [`leadership`] before it serves a read.

pub(super) mod batcher;
pub(super) mod find;
pub(super) mod leadership;
pub(super) mod stale_connections;

use std::collections::BTreeSet;

use super::view::View;
use crate::controller::command::TopicKind;
use crate::controller::image::PartitionInfo;
use crate::coordinator;
use crate::id::RaftGroupId;
use crate::kafka::ErrorCode;

/// The partitions of an internal topic. Empty if the topic does not exist.
pub(super) fn partitions(view: &dyn View, kind: TopicKind) -> &[PartitionInfo] {
    let topic = view.image().zip(coordinator::topic(kind)).and_then(|(image, name)| image.topic_named(name));
    topic.filter(|topic| topic.kind == kind).map_or(&[], |topic| &topic.partitions)
}

/// The partition responsible for `key`, if the internal topic exists.
pub(super) fn partition_of(view: &dyn View, kind: TopicKind, key: &str) -> Option<RaftGroupId> {
    let partitions = partitions(view, kind);
    partitions.get(coordinator::partition_of(key, partitions.len())).map(|partition| partition.group)
}

/// The partitions responsible for any of `keys`.
pub(super) fn partitions_of<'a>(
    view: &dyn View,
    kind: TopicKind,
    keys: impl IntoIterator<Item = &'a String>,
) -> BTreeSet<RaftGroupId> {
    let (partitions, mut found) = (partitions(view, kind), BTreeSet::new());
    for key in keys {
        if found.len() == partitions.len() {
            break;
        }
        found.insert(partitions[coordinator::partition_of(key, partitions.len())].group);
    }
    found
}

/// The partition responsible for `key`, if this broker leads it and is ready to serve.
///
/// # Errors
///
/// As for [`readiness`].
pub(super) fn served(view: &dyn View, kind: TopicKind, key: &str) -> Result<RaftGroupId, ErrorCode> {
    let partition = partition_of(view, kind, key).ok_or(ErrorCode::NotCoordinator)?;
    readiness(view, partition).map(|()| partition)
}

/// Checks that this broker leads a partition and is ready to serve.
///
/// # Errors
///
/// COORDINATOR_LOAD_IN_PROGRESS if this broker leads the partition but is not ready, and NOT_COORDINATOR otherwise.
pub(super) fn readiness(view: &dyn View, partition: RaftGroupId) -> Result<(), ErrorCode> {
    match view.partition(partition) {
        Ok(replica) if replica.serving_term.is_ok() => Ok(()),
        Ok(replica) if replica.leading => Err(ErrorCode::CoordinatorLoadInProgress),
        Ok(_) | Err(_) => Err(ErrorCode::NotCoordinator),
    }
}
