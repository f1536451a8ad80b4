//! Starts a ShareFetch or ShareAcknowledge request: updates its session, checks its topics against the ACLs, and queues
//! its acknowledgements.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidelog_protocol::security::ResourceType;

use super::leaders::Leaders;
use super::messages::{Acknowledgements, Incoming, Rejection, TOO_MANY_PARTITIONS};
use super::request::{Part, PendingRequests, Request};
use super::sessions::{PartitionId, Session};
use super::writer::Owner;
use crate::collections::CollectTree;
use crate::controller::image::{Image, TopicInfo};
use crate::kafka::ErrorCode;
use crate::mutants::Mutant;
use crate::partition::share::{AcknowledgeType, Lock, OperationKind};
use crate::requests::pending::Key;
use crate::requests::{Caller, Cx, authorize};

/// The number of partitions that a request or a session may list beyond the number in the cluster. A session keeps
/// unknown partitions, because the client's metadata may be newer than this broker's.
const UNKNOWN_PARTITIONS_MAX: usize = 1_000;

pub(super) fn partitions_max(image: &Image) -> usize {
    image.partitions() + UNKNOWN_PARTITIONS_MAX
}

/// Adds the request's partitions to its session, and removes those that it forgets.
pub(super) fn update_session(image: &Image, session: &mut Session, incoming: &Incoming) -> Result<(), Rejection> {
    let added = incoming.partitions.keys().filter(|id| !session.partitions.contains(id)).count();
    let removed = incoming.forgotten.iter().filter(|id| session.partitions.contains(id)).count();
    if added > 0 && session.partitions.len() + added > partitions_max(image) + removed {
        return Err(Rejection::invalid(TOO_MANY_PARTITIONS));
    }
    session.partitions.extend(incoming.partitions.keys());
    incoming.forgotten.iter().for_each(|id| _ = session.partitions.remove(id));
    session.used.retain(|partition| removed == 0 || image.partition_of(*partition).is_some());
    Ok(())
}

/// Returns a part for each partition that the request names or fetches.
pub(super) fn parts(
    cx: &mut Cx<'_>,
    (image, caller): (&Image, &Caller),
    session: &mut Session,
    incoming: &Incoming,
) -> Vec<Part> {
    let mut is_fetched: BTreeMap<PartitionId, bool> = incoming.partitions.keys().map(|id| (*id, false)).collect_map();
    if incoming.fetches() {
        is_fetched.extend(session.partitions.iter().map(|id| (*id, true)));
    }
    let mut last_topic = None;
    let part = |(id, is_fetched): (PartitionId, bool)| {
        let is_named = incoming.partitions.contains_key(&id);
        let topic = match last_topic {
            Some((topic_id, topic)) if topic_id == id.0 => topic,
            _ => last_topic.insert((id.0, readable_topic(cx, (image, caller), id, is_named))).1,
        };
        let partition = topic.and_then(|topic| {
            let info = usize::try_from(id.1).ok().and_then(|index| topic.partitions.get(index));
            Ok(info.ok_or(ErrorCode::UnknownTopicOrPartition)?.group)
        });
        session.used.extend(partition.ok());
        let mut part = Part::new(id, partition, is_named);
        if is_fetched {
            part.error = partition.err().unwrap_or(ErrorCode::None);
            part.is_fetched = partition.is_ok();
        }
        part
    };
    is_fetched.into_iter().map(part).collect()
}

fn readable_topic<'a>(
    cx: &mut Cx<'_>,
    (image, caller): (&'a Image, &Caller),
    (topic, _): PartitionId,
    is_named: bool,
) -> Result<&'a TopicInfo, ErrorCode> {
    let topic = image.topic(topic).ok_or(ErrorCode::UnknownTopicId)?;
    if !is_named && cx.planted(Mutant::ShareSessionUnauthorized) {
        return Ok(topic);
    }
    authorize::check_read(cx, caller, (ResourceType::Topic, &topic.name)).map(|()| topic)
}

/// Queues the acknowledgements of each partition, or stores their error.
pub(super) fn acknowledge(
    cx: &Cx<'_>,
    (key, request): (Key, &mut Request),
    mut acknowledgements: BTreeMap<PartitionId, Acknowledgements>,
    leaders: &mut Leaders,
    requests: &mut PendingRequests,
) {
    for (slot, part) in request.parts.iter_mut().enumerate() {
        let Some(ranges) = acknowledgements.remove(&part.id) else { continue };
        // As in Kafka, malformed acknowledgements are reported before a missing right.
        let result = match (ranges, part.partition) {
            (Ok(ranges), _) if ranges.is_empty() => continue,
            (_, Err(error @ ErrorCode::UnknownTopicId)) | (Err(error), _) | (_, Err(error)) => Err(error),
            (Ok(mut ranges), Ok(partition)) => leaders.current(cx, partition, requests).and_then(|leader| {
                let renews = ranges.iter().any(|(_, kind)| *kind == AcknowledgeType::Renew);
                if renews && !cx.group_config(&request.group).renew_enabled {
                    return Err(ErrorCode::InvalidRecordState);
                }
                let records = leader.writer.records(&request.group).ok_or(ErrorCode::UnknownTopicOrPartition)?;
                // Offsets below the start offset are ignored, so they need not fill the entry.
                let start = records.first_open();
                ranges.retain_mut(|(range, _)| {
                    *range = range.at_or_above(start);
                    !range.is_empty()
                });
                let lock = Lock { id: leader.writer.new_lock(), member: Arc::clone(&request.member) };
                let kind = OperationKind::Acknowledge { lock, ranges };
                leader.writer.submit(cx, &request.group, kind, Owner::Acknowledgement(key, slot))
            }),
        };
        request.pending += usize::from(result.is_ok());
        part.acknowledged = Some(result.and(Err(ErrorCode::RequestTimedOut)));
    }
}
