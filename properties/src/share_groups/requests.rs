//! Extracts what the checker needs from the requests and responses of share groups.

use std::collections::BTreeSet;

use tidelog_client::AcknowledgeType;
use tidelog_protocol::id::{RaftGroupId, TopicId};
use tidelog_protocol::kafka::messages::{AcknowledgementBatch, ShareFetchTopic};
use tidelog_protocol::kafka::{ErrorCode, RequestBody, ResponseBody};

use crate::fields::{Groups as Partitions, Topic};

/// Longer batches of acknowledgements are cut, so that a malformed one takes little time. No lock limit is higher.
const BATCH_OFFSETS_MAX: usize = 100_000;

/// Errors that guarantee that a request to alter or delete offsets has no effect.
const DEFINITE_ERRORS: [ErrorCode; 4] = [
    ErrorCode::NonEmptyGroup,
    ErrorCode::GroupIdNotFound,
    ErrorCode::GroupAuthorizationFailed,
    ErrorCode::CoordinatorLoadInProgress,
];

/// A ShareFetch or ShareAcknowledge request.
#[derive(Debug, Default)]
pub(super) struct SessionRequest {
    pub(super) group: String,
    pub(super) member: String,
    pub(super) epoch: i32,
    /// Whether it may acquire records.
    pub(super) fetches: bool,
    pub(super) added: Vec<RaftGroupId>,
    pub(super) forgotten: Vec<RaftGroupId>,
    /// Gaps are left out: a record that a client takes for one was not processed.
    pub(super) acknowledgements: Vec<(RaftGroupId, i64, AcknowledgeType)>,
    pub(super) gaps: Vec<(RaftGroupId, i64)>,
}

impl SessionRequest {
    pub(super) fn read(body: &RequestBody, partitions: Partitions<'_>) -> Option<Self> {
        let (group, member, epoch, topics) = match body {
            RequestBody::ShareFetch(it) => (&it.group_id, &it.member_id, it.share_session_epoch, &it.topics),
            RequestBody::ShareAcknowledge(it) => (&it.group_id, &it.member_id, it.share_session_epoch, &it.topics),
            _ => return None,
        };
        let mut request = Self { group: group.clone()?, member: member.clone()?, epoch, ..Self::default() };
        let named = named(topics, partitions);
        for (partition, batches) in &named {
            for (offset, kind) in batches.iter().flat_map(offsets) {
                match kind {
                    Some(kind) => request.acknowledgements.push((*partition, offset, kind)),
                    None => request.gaps.push((*partition, offset)),
                }
            }
        }
        if let RequestBody::ShareFetch(fetch) = body {
            request.fetches = !fetch.is_renew_ack && fetch.max_records > 0 && epoch >= 0;
            request.added = named.iter().map(|(partition, _)| *partition).collect();
            for topic in &fetch.forgotten_topics_data {
                let resolve = |index: &i32| partitions(Topic::Id(topic.topic_id), *index);
                request.forgotten.extend(topic.partitions.iter().filter_map(resolve));
            }
        }
        Some(request)
    }
}

fn named<'a>(
    topics: &'a [ShareFetchTopic],
    partitions: Partitions<'_>,
) -> Vec<(RaftGroupId, &'a [AcknowledgementBatch])> {
    let all = topics.iter().flat_map(|topic| topic.partitions.iter().map(|it| (topic.topic_id, it)));
    all.filter_map(|(topic, it)| {
        Some((partitions(Topic::Id(topic), it.partition_index)?, &it.acknowledgement_batches[..]))
    })
    .collect()
}

/// A batch has one type for all its offsets, or one for each. A gap has none.
fn offsets(batch: &AcknowledgementBatch) -> impl Iterator<Item = (i64, Option<AcknowledgeType>)> {
    let all = (batch.first_offset..=batch.last_offset).zip(batch.acknowledge_types.iter().cycle());
    let kind = |code: i8| AcknowledgeType::ALL.into_iter().find(|kind| kind.code() == code);
    all.take(BATCH_OFFSETS_MAX).map(move |(offset, code)| (offset, kind(*code)))
}

/// Returns the partitions whose acknowledgements have succeeded.
pub(super) fn acknowledged_partitions(body: &ResponseBody, partitions: Partitions<'_>) -> BTreeSet<RaftGroupId> {
    let mut results: Vec<(TopicId, i32, i16)> = Vec::new();
    match body {
        ResponseBody::ShareFetch(response) if response.error_code == 0 => {
            for topic in &response.responses {
                let all = topic.partitions.iter();
                results.extend(all.map(|it| (topic.topic_id, it.partition_index, it.acknowledge_error_code)));
            }
        }
        ResponseBody::ShareAcknowledge(response) if response.error_code == 0 => {
            for topic in &response.responses {
                results.extend(topic.partitions.iter().map(|it| (topic.topic_id, it.partition_index, it.error_code)));
            }
        }
        _ => {}
    }
    let succeeded = results.into_iter().filter(|(_, _, error)| *error == 0);
    succeeded.filter_map(|(topic, index, _)| partitions(Topic::Id(topic), index)).collect()
}

/// Returns the situation that a successful acknowledgement shows.
pub(super) fn situation(kind: AcknowledgeType) -> Option<&'static str> {
    match kind {
        AcknowledgeType::Release => Some("share_record_released"),
        AcknowledgeType::Reject => Some("share_record_rejected"),
        AcknowledgeType::Renew => Some("share_lock_renewed"),
        _ => None,
    }
}

/// An AlterShareGroupOffsets or DeleteShareGroupOffsets request.
#[derive(Debug, Default)]
pub(super) struct ResetRequest {
    pub(super) group: String,
    /// The new start offset of each partition, or `None` for a deletion.
    pub(super) starts: Vec<(RaftGroupId, Option<i64>)>,
    pub(super) has_unknown_partition: bool,
}

impl ResetRequest {
    pub(super) fn read(body: &RequestBody, partitions: Partitions<'_>) -> Option<Self> {
        let mut request = Self::default();
        match body {
            RequestBody::AlterShareGroupOffsets(alter) => {
                request.group.clone_from(&alter.group_id);
                for topic in &alter.topics {
                    for it in &topic.partitions {
                        let partition = partitions(Topic::Name(&topic.topic_name), it.partition_index);
                        request.has_unknown_partition |= partition.is_none();
                        request.starts.extend(partition.map(|partition| (partition, Some(it.start_offset))));
                    }
                }
            }
            RequestBody::DeleteShareGroupOffsets(delete) => {
                request.group.clone_from(&delete.group_id);
                for topic in &delete.topics {
                    let resolve = |index| partitions(Topic::Name(&topic.topic_name), index);
                    request.has_unknown_partition |= resolve(0).is_none();
                    request.starts.extend((0..).map_while(resolve).map(|partition| (partition, None)));
                }
            }
            _ => return None,
        }
        Some(request)
    }
}

/// The result of a [`ResetRequest`] as a whole.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ResetResult {
    Applied,
    Refused,
    Unknown,
}

impl ResetResult {
    pub(super) fn read(body: &ResponseBody) -> Self {
        let (error, is_complete) = match body {
            ResponseBody::AlterShareGroupOffsets(it) => {
                (it.error_code, it.responses.iter().flat_map(|topic| &topic.partitions).all(|it| it.error_code == 0))
            }
            ResponseBody::DeleteShareGroupOffsets(it) => {
                (it.error_code, it.responses.iter().all(|it| it.error_code == 0))
            }
            _ => return Self::Unknown,
        };
        if error == 0 && is_complete {
            Self::Applied
        } else if DEFINITE_ERRORS.iter().any(|definite| definite.code() == error) {
            Self::Refused
        } else {
            Self::Unknown
        }
    }
}
