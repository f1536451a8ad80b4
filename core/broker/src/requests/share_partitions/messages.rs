//! Validates ShareFetch and ShareAcknowledge requests as Kafka does, and builds their responses.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::request::{FetchLimits, Part, Request};
use super::sessions::PartitionId;
use crate::collections::CollectTree;
use crate::id::{Offset, TopicId};
use crate::kafka::messages::{
    AcknowledgementBatch, AcquiredRecords, LeaderIdAndEpoch, NodeEndpoint, ShareAcknowledgePartitionResponse,
    ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareAcknowledgeTopicResponse, ShareFetchPartitionResponse,
    ShareFetchRequest, ShareFetchResponse, ShareFetchTopic, ShareFetchTopicResponse,
};
use crate::kafka::{ApiKey, ErrorCode, Records, RequestBody, ResponseBody};
use crate::limits::{FETCH_RESPONSE_BYTES_MAX, FETCH_WAIT_MS_MAX, GROUP_NAME_BYTES_MAX};
use crate::partition::share::{AcknowledgeType, Delivery, MEMBER_ID_BYTES_MAX, OffsetRange};
use crate::requests::session_epochs::{FINAL_EPOCH, INITIAL_EPOCH};
use crate::requests::{Caller, Cx};
use crate::time::Duration;

/// The most ranges in the acknowledgements of one request. No partition has more unfinished records.
const RANGES_MAX: usize = 131_072;
/// The `share_acquire_mode` with a strict record limit. The only other mode is 0.
const RECORD_LIMIT: i8 = 1;

/// The acknowledgements of one partition in ascending order, or the reason why they are malformed.
pub(super) type Acknowledgements = Result<Vec<(OffsetRange, AcknowledgeType)>, ErrorCode>;

/// A request that is rejected as a whole.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rejection {
    error: ErrorCode,
    message: Option<&'static str>,
}

impl Rejection {
    pub(super) fn invalid(message: &'static str) -> Self {
        Self { error: ErrorCode::InvalidRequest, message: Some(message) }
    }

    pub(super) fn response(self, caller: &Caller) -> ResponseBody {
        let error_code = self.error.code();
        let error_message = self.message.map(str::to_owned);
        if caller.header.api_key == ApiKey::ShareFetch {
            ShareFetchResponse { error_code, error_message, ..Default::default() }.into()
        } else {
            ShareAcknowledgeResponse { error_code, error_message, ..Default::default() }.into()
        }
    }
}

impl From<ErrorCode> for Rejection {
    fn from(error: ErrorCode) -> Self {
        Self { error, message: None }
    }
}

pub(super) const TOO_MANY_PARTITIONS: &str = "The share session lists far more partitions than the cluster has.";

/// A ShareFetch or ShareAcknowledge request.
#[derive(Debug)]
pub(super) struct Incoming {
    pub(super) is_fetch: bool,
    pub(super) group: Arc<str>,
    pub(super) member: Arc<str>,
    pub(super) epoch: i32,
    pub(super) max_wait: Duration,
    pub(super) limits: FetchLimits,
    pub(super) partitions: BTreeMap<PartitionId, Acknowledgements>,
    pub(super) forgotten: BTreeSet<PartitionId>,
}

impl Incoming {
    /// Parses a request, which may list `partitions_max` partitions.
    pub(super) fn parse(body: &RequestBody, partitions_max: usize) -> Result<Self, Rejection> {
        match body {
            RequestBody::ShareFetch(request) => Self::fetch(request, partitions_max),
            RequestBody::ShareAcknowledge(request) => Self::acknowledge(request, partitions_max),
            other => unreachable!("{:?} is not an API of share partitions", other.api_key()),
        }
    }

    fn new(group: Option<&str>, member: Option<&str>, epoch: i32) -> Result<Self, Rejection> {
        let group = group.filter(|group| group.len() <= GROUP_NAME_BYTES_MAX);
        let member = member.filter(|member| (1..=MEMBER_ID_BYTES_MAX).contains(&member.len()));
        Ok(Self {
            is_fetch: false,
            group: group.ok_or(Rejection::invalid("The group id is missing or too long."))?.into(),
            member: member.ok_or(Rejection::invalid("The member id must have 1 to 36 characters."))?.into(),
            epoch,
            max_wait: Duration::ZERO,
            limits: FetchLimits::default(),
            partitions: BTreeMap::new(),
            forgotten: BTreeSet::new(),
        })
    }

    fn acknowledge(request: &ShareAcknowledgeRequest, partitions_max: usize) -> Result<Self, Rejection> {
        let incoming =
            Self::new(request.group_id.as_deref(), request.member_id.as_deref(), request.share_session_epoch)?;
        Ok(Self { partitions: partitions(&request.topics, request.is_renew_ack, partitions_max)?, ..incoming })
    }

    fn fetch(request: &ShareFetchRequest, partitions_max: usize) -> Result<Self, Rejection> {
        let incoming =
            Self::new(request.group_id.as_deref(), request.member_id.as_deref(), request.share_session_epoch)?;
        let sizes = [request.max_bytes, request.min_bytes, request.max_records, request.max_wait_ms];
        if request.is_renew_ack && sizes != [0; 4] {
            return Err(Rejection::invalid("A ShareFetch that renews locks must not wait for records or ask for any."));
        }
        if !matches!(request.share_acquire_mode, 0 | RECORD_LIMIT) {
            return Err(Rejection::invalid("The share acquire mode must be 0 or 1."));
        }
        let mut named = request.topics.iter().flat_map(|topic| &topic.partitions);
        if incoming.epoch == INITIAL_EPOCH && named.any(|partition| !partition.acknowledgement_batches.is_empty()) {
            return Err(Rejection::invalid("The request that opens a share session cannot acknowledge records."));
        }
        let forgotten = &request.forgotten_topics_data;
        if forgotten.iter().map(|topic| topic.partitions.len()).sum::<usize>() > 2 * partitions_max {
            return Err(Rejection::invalid(TOO_MANY_PARTITIONS));
        }
        let size = |value: i32| u64::try_from(value).unwrap_or(0);
        let max_bytes = size(request.max_bytes).min(FETCH_RESPONSE_BYTES_MAX.into());
        Ok(Self {
            is_fetch: true,
            max_wait: Duration::from_millis(size(request.max_wait_ms.min(FETCH_WAIT_MS_MAX))),
            limits: FetchLimits {
                min_bytes: size(request.min_bytes).min(max_bytes),
                max_bytes,
                max_records: size(request.max_records),
                batch_size: size(if request.batch_size > 0 { request.batch_size } else { request.max_records }),
                is_strict: request.share_acquire_mode == RECORD_LIMIT,
            },
            partitions: partitions(&request.topics, request.is_renew_ack, partitions_max)?,
            forgotten: forgotten
                .iter()
                .flat_map(|it| it.partitions.iter().map(|index| (it.topic_id, *index)))
                .collect_set(),
            ..incoming
        })
    }

    /// Returns whether the request asks for records.
    pub(super) fn fetches(&self) -> bool {
        self.epoch != FINAL_EPOCH && self.limits.max_records > 0 && self.limits.max_bytes > 0
    }
}

fn partitions(
    topics: &[ShareFetchTopic],
    may_renew: bool,
    partitions_max: usize,
) -> Result<BTreeMap<PartitionId, Acknowledgements>, Rejection> {
    if topics.iter().map(|topic| topic.partitions.len()).sum::<usize>() > partitions_max {
        return Err(Rejection::invalid(TOO_MANY_PARTITIONS));
    }
    let mut partitions: BTreeMap<PartitionId, Acknowledgements> = BTreeMap::new();
    let mut ranges_left = RANGES_MAX;
    for topic in topics {
        for partition in &topic.partitions {
            let entry = partitions.entry((topic.topic_id, partition.partition_index)).or_insert(Ok(Vec::new()));
            let Ok(ranges) = entry else { continue };
            let mut batches = partition.acknowledgement_batches.iter();
            if let Err(error) = batches.try_for_each(|batch| append(ranges, batch, may_renew, &mut ranges_left)) {
                *entry = Err(error);
            }
        }
    }
    Ok(partitions)
}

/// Appends the runs of equal types in a batch of acknowledgements.
fn append(
    ranges: &mut Vec<(OffsetRange, AcknowledgeType)>,
    batch: &AcknowledgementBatch,
    may_renew: bool,
    ranges_left: &mut usize,
) -> Result<(), ErrorCode> {
    let types = &batch.acknowledge_types;
    let mut rest = OffsetRange::new(Offset(batch.first_offset), Offset(batch.last_offset.saturating_add(1)));
    let previous_last = ranges.last().map_or(-1, |(range, _)| range.last().0);
    if rest.is_empty() || batch.first_offset < previous_last || (types.len() != 1 && types.len() as u64 != rest.len()) {
        return Err(ErrorCode::InvalidRequest);
    }
    // Kafka notices an overlap of one offset only when it acknowledges that record again.
    if batch.first_offset == previous_last {
        return Err(ErrorCode::InvalidRecordState);
    }
    for run in types.chunk_by(|a, b| a == b) {
        let kind = AcknowledgeType::from_code(run[0].into()).ok_or(ErrorCode::InvalidRequest)?;
        if kind == AcknowledgeType::Renew && !may_renew {
            return Err(ErrorCode::InvalidRequest);
        }
        let range = if types.len() == 1 { rest } else { rest.take(run.len() as u64) };
        rest.start = range.end;
        match ranges.last_mut() {
            Some((last, last_kind)) if (last.end, *last_kind) == (range.start, kind) => last.end = range.end,
            _ => {
                *ranges_left = ranges_left.checked_sub(1).ok_or(ErrorCode::InvalidRequest)?;
                ranges.push((range, kind));
            }
        }
    }
    Ok(())
}

/// Builds the response of a complete request from its parts.
pub(super) fn response(cx: &Cx<'_>, request: &mut Request) -> ResponseBody {
    if request.error != ErrorCode::None {
        return Rejection::from(request.error).response(&request.caller);
    }
    let lock_ms = cx.group_config(&request.group).record_lock_duration.as_millis().try_into().unwrap_or(i32::MAX);
    let mut endpoints = Vec::new();
    let parts = request.parts.drain(..);
    let parts = parts.filter(|part| part.is_named || part.error != ErrorCode::None || part.acquisition.is_some());
    if request.caller.header.api_key == ApiKey::ShareFetch {
        let topics = by_topic(parts, |part| fetch_result(cx, part, &mut endpoints));
        let topic = |(topic_id, partitions)| ShareFetchTopicResponse { topic_id, partitions };
        return ResponseBody::from(ShareFetchResponse {
            acquisition_lock_timeout_ms: lock_ms,
            responses: topics.into_iter().map(topic).collect(),
            node_endpoints: endpoints,
            is_loading: request.is_loading,
            ..Default::default()
        });
    }
    let topics = by_topic(parts, |part| acknowledge_result(cx, &part, &mut endpoints));
    let topic = |(topic_id, partitions)| ShareAcknowledgeTopicResponse { topic_id, partitions };
    ResponseBody::from(ShareAcknowledgeResponse {
        acquisition_lock_timeout_ms: lock_ms,
        responses: topics.into_iter().map(topic).collect(),
        node_endpoints: endpoints,
        ..Default::default()
    })
}

fn by_topic<T>(parts: impl Iterator<Item = Part>, mut result: impl FnMut(Part) -> T) -> Vec<(TopicId, Vec<T>)> {
    let mut topics: Vec<(TopicId, Vec<T>)> = Vec::new();
    for part in parts {
        let topic_id = part.id.0;
        match topics.last_mut() {
            Some((last, results)) if *last == topic_id => results.push(result(part)),
            _ => topics.push((topic_id, vec![result(part)])),
        }
    }
    topics
}

fn acknowledge_error(part: &Part) -> (ErrorCode, Option<String>) {
    let error = part.acknowledged.and_then(Result::err).unwrap_or(ErrorCode::None);
    let message = match error {
        ErrorCode::InvalidRecordState => {
            Some("The member does not hold all of these records, or the group does not allow renewing their locks.")
        }
        ErrorCode::InvalidRequest => {
            Some("The acknowledgements are malformed, overlap, or lie beyond the acquired records.")
        }
        _ => None,
    };
    (error, message.map(str::to_owned))
}

fn leader_hint(cx: &Cx<'_>, part: &Part, endpoints: &mut Vec<NodeEndpoint>) -> LeaderIdAndEpoch {
    let moved = ErrorCode::NotLeaderOrFollower;
    if part.error != moved && part.acknowledged != Some(Err(moved)) {
        return LeaderIdAndEpoch::default();
    }
    let topic = cx.view.image().and_then(|image| image.topic(part.id.0)).map_or("", |topic| &topic.name);
    cx.view.leader_hint(cx.config.node, moved, (topic, part.id.1), endpoints)
}

fn fetch_result(cx: &Cx<'_>, part: Part, endpoints: &mut Vec<NodeEndpoint>) -> ShareFetchPartitionResponse {
    let acquired = |delivery: &Delivery| AcquiredRecords {
        first_offset: delivery.offsets.start.0,
        last_offset: delivery.offsets.last().0,
        delivery_count: delivery.count.try_into().unwrap_or(i16::MAX),
    };
    let (error, acknowledge_error_message) = acknowledge_error(&part);
    let mut result = ShareFetchPartitionResponse {
        partition_index: part.id.1,
        error_code: part.error.code(),
        acknowledge_error_code: error.code(),
        acknowledge_error_message,
        current_leader: leader_hint(cx, &part, endpoints),
        ..Default::default()
    };
    if let Some(acquisition) = part.acquisition {
        result.acquired_records = acquisition.deliveries.iter().map(acquired).collect();
        result.records = Records(acquisition.batches);
    }
    result
}

fn acknowledge_result(
    cx: &Cx<'_>,
    part: &Part,
    endpoints: &mut Vec<NodeEndpoint>,
) -> ShareAcknowledgePartitionResponse {
    let (error, message) = acknowledge_error(part);
    ShareAcknowledgePartitionResponse {
        partition_index: part.id.1,
        error_code: error.code(),
        error_message: message,
        current_leader: leader_hint(cx, part, endpoints),
    }
}
