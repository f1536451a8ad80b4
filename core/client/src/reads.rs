//! Builds the requests that read many partitions of one broker, and interprets their responses.
//!
//! The error of a partition is part of the outcome and is not retried, so it does not delay the other partitions.

use super::aborted::AbortedTransactions;
use super::api::{Chunk, Consumed, Failure, IsolationLevel, Outcome, PartitionOffset, ScanFetch, ScanFetched};
use super::decode::decode;
use super::replies::{AdminReply, classify_error, incomplete_response};
use tidelog_protocol::id::Offset;
use tidelog_protocol::kafka::messages::{
    FetchPartition, FetchRequest, FetchResponse, FetchTopic, ListOffsetsPartition, ListOffsetsRequest,
    ListOffsetsTopic, PartitionData,
};
use tidelog_protocol::kafka::{ErrorCode, RequestBody, ResponseBody};

/// The size limit of a Fetch response. The broker exceeds it for a single larger batch.
const FETCH_BYTES_MAX: i32 = 4 * 1024 * 1024;
/// No further batch of a response is decoded once its records use this much memory.
const DECODED_BYTES_MAX: usize = 16 * 1024 * 1024;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum ReadRequest {
    Offsets { broker: i32, partitions: Vec<(String, i32)>, timestamp: i64, level: IsolationLevel },
    Watermarks { broker: i32, partitions: Vec<(String, i32, i32)> },
    Fetch(ScanFetch),
}

pub(super) fn to_body(request: &ReadRequest) -> RequestBody {
    match request {
        ReadRequest::Offsets { partitions, timestamp, level, .. } => {
            let lookup = |(_, index): &(String, i32)| ListOffsetsPartition {
                partition_index: *index,
                current_leader_epoch: -1,
                timestamp: *timestamp,
            };
            let topics = partitions.chunk_by(|a, b| a.0 == b.0).map(|same| ListOffsetsTopic {
                name: same[0].0.clone(),
                partitions: same.iter().map(lookup).collect(),
            });
            ListOffsetsRequest {
                replica_id: -1,
                isolation_level: level.code(),
                topics: topics.collect(),
                ..Default::default()
            }
            .into()
        }
        ReadRequest::Watermarks { partitions, .. } => watermarks_request(partitions).into(),
        ReadRequest::Fetch(ScanFetch { topic, topic_id, level, partitions, .. }) => {
            let partitions = partitions.iter().map(|&(partition, fetch_offset, partition_max_bytes)| FetchPartition {
                partition,
                current_leader_epoch: -1,
                fetch_offset,
                partition_max_bytes,
                ..FetchPartition::default()
            });
            FetchRequest {
                // A scan fetches only offsets that exist, so the broker waits only for memory or for its storage.
                max_wait_ms: 500,
                min_bytes: 1,
                max_bytes: FETCH_BYTES_MAX,
                isolation_level: level.code(),
                topics: vec![FetchTopic {
                    topic: topic.clone(),
                    topic_id: *topic_id,
                    partitions: partitions.collect(),
                }],
                ..FetchRequest::default()
            }
            .into()
        }
    }
}

/// Fetches beyond the end of the current leader epoch. The leader responds at once that the logs diverge (KIP-595),
/// with its watermarks and without records.
fn watermarks_request(partitions: &[(String, i32, i32)]) -> FetchRequest {
    let probe = |&(_, partition, last_fetched_epoch): &(String, i32, i32)| FetchPartition {
        partition,
        current_leader_epoch: -1,
        fetch_offset: i64::MAX,
        last_fetched_epoch,
        ..FetchPartition::default()
    };
    let topics = partitions.chunk_by(|a, b| a.0 == b.0).map(|same| FetchTopic {
        topic: same[0].0.clone(),
        partitions: same.iter().map(probe).collect(),
        ..FetchTopic::default()
    });
    FetchRequest { topics: topics.collect(), ..FetchRequest::default() }
}

fn watermarks(response: &FetchResponse) -> Outcome {
    // At a feature level without leader epochs the offset is out of range instead, and the watermarks are valid too.
    let from_leader = [ErrorCode::None, ErrorCode::OffsetOutOfRange].map(ErrorCode::code);
    let partitions = response.responses.iter().flat_map(|topic| {
        let valid = topic.partitions.iter().filter(|it| from_leader.contains(&it.error_code) && it.high_watermark >= 0);
        valid
            .map(|it| (topic.topic.clone(), it.partition_index, Offset(it.log_start_offset)..Offset(it.high_watermark)))
    });
    Outcome::Watermarks { partitions: partitions.collect() }
}

pub(super) fn interpret(request: &ReadRequest, body: &ResponseBody) -> AdminReply {
    match (request, body) {
        (ReadRequest::Offsets { .. }, ResponseBody::ListOffsets(response)) => {
            let offsets = response.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|found| PartitionOffset {
                    topic: topic.name.clone(),
                    partition: found.partition_index,
                    offset: check(found.error_code).map(|()| Some(Offset(found.offset)).filter(|it| it.0 >= 0)),
                })
            });
            AdminReply::Done(Outcome::PartitionOffsets { offsets: offsets.collect() })
        }
        (ReadRequest::Watermarks { .. }, ResponseBody::Fetch(response)) => AdminReply::Done(watermarks(response)),
        (ReadRequest::Fetch(fetch), ResponseBody::Fetch(response)) if is_loading(fetch, response) => {
            let message = "the broker has not loaded the records yet; its object store may be slow".to_owned();
            AdminReply::Retry { error: ErrorCode::RequestTimedOut, message, maybe_applied: false }
        }
        (ReadRequest::Fetch(fetch), ResponseBody::Fetch(response)) => {
            classify_error(response.error_code, None, &fetch.topic, true)
                .unwrap_or_else(|| AdminReply::Done(Outcome::ScanFetched { response: chunks(fetch, response) }))
        }
        _ => incomplete_response(),
    }
}

/// Returns whether a response has neither records nor errors, although the requested offsets exist.
fn is_loading(fetch: &ScanFetch, response: &FetchResponse) -> bool {
    let all = || response.responses.iter().flat_map(|topic| &topic.partitions);
    let exists = |&(partition, from, _): &(i32, i64, i32)| {
        let end = |data: &PartitionData| match fetch.level {
            IsolationLevel::ReadCommitted => data.last_stable_offset,
            _ => data.high_watermark,
        };
        all().any(|data| data.partition_index == partition && from < end(data))
    };
    all().all(|data| data.error_code == 0 && data.records.iter().all(|it| it.0.iter().all(bytes::Bytes::is_empty)))
        && fetch.partitions.iter().any(exists)
}

fn check(code: i16) -> Result<(), Failure> {
    match ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => Ok(()),
        error => Err(Failure::definite(error, "the broker returned an error")),
    }
}

fn chunks(fetch: &ScanFetch, response: &FetchResponse) -> ScanFetched {
    let (mut fetched, mut budget) = (ScanFetched { partitions: Vec::new(), bytes: 0 }, DECODED_BYTES_MAX);
    for &(partition, from, _) in &fetch.partitions {
        let mut all = response.responses.iter().flat_map(|topic| &topic.partitions);
        let Some(data) = all.find(|data| data.partition_index == partition) else { continue };
        let chunk = check(data.error_code).and_then(|()| {
            let aborted = data.aborted_transactions.as_deref().filter(|_| fetch.level == IsolationLevel::ReadCommitted);
            let aborted = AbortedTransactions::new(aborted.unwrap_or_default());
            let batches = data.records.as_ref().map(|records| records.to_bytes()).unwrap_or_default();
            let (size, tp) = (batches.len(), (fetch.topic.clone(), partition));
            let decoded = decode(&tp, fetch.topic_id, from, batches, aborted, &mut budget).map_err(|damage| {
                Failure::definite(ErrorCode::CorruptMessage, format!("cannot read offset {from}: {damage}"))
            })?;
            fetched.bytes += size.max(decoded.records.iter().map(record_bytes).sum());
            Ok(Chunk { records: decoded.records.into(), next: decoded.next })
        });
        fetched.partitions.push((partition, chunk));
    }
    fetched
}

/// Estimates the size of a record in an uncompressed batch.
pub(super) fn record_bytes(record: &Consumed) -> usize {
    const OVERHEAD: usize = 8;
    let length = |bytes: &Option<bytes::Bytes>| bytes.as_ref().map_or(0, bytes::Bytes::len);
    let headers = record.headers.iter().map(|(name, value)| OVERHEAD + name.len() + length(value));
    OVERHEAD + length(&record.key) + length(&record.value) + headers.sum::<usize>()
}
