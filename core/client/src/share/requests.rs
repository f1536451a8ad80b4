//! Builds ShareFetch and ShareAcknowledge requests, and reads the results that both responses have.

use std::collections::BTreeMap;

use super::acknowledgements::Range;
use crate::api::{AcknowledgeType, Config, Rejection, ShareConfig};
use crate::connections::{Lost, Outgoing};
use crate::coordinator_link::error_of;
use crate::heartbeat::PartitionId;
use tidelog_protocol::collections::group_by_key;
use tidelog_protocol::kafka::messages::{
    AcknowledgementBatch, LeaderIdAndEpoch, ShareAcknowledgeRequest, ShareFetchPartition, ShareFetchRequest,
    ShareFetchTopic, ShareForgottenTopic,
};
use tidelog_protocol::kafka::{ErrorCode, ResponseBody};
use tidelog_protocol::time::Duration;

/// The first version of both APIs with renewals (KIP-1222).
const VERSION_WITH_RENEWALS: i16 = 2;
/// The acquire mode in which the leader locks no more than `max_records` (KIP-1206).
const RECORD_LIMIT: i8 = 1;

/// The partitions that a request names, each with its acknowledgements.
pub(super) type Named = BTreeMap<PartitionId, Vec<Range>>;

/// The fields that all requests of a member have.
#[derive(Debug)]
pub(super) struct RequestBuilder {
    fetch: ShareFetchRequest,
}

impl RequestBuilder {
    pub(super) fn new(member_id: &str, config: &ShareConfig, client: &Config) -> Self {
        let fetch = ShareFetchRequest {
            group_id: Some(config.group.clone()),
            member_id: Some(member_id.to_owned()),
            min_bytes: client.fetch_min_bytes,
            max_bytes: client.fetch_max_bytes,
            share_acquire_mode: if config.acquires_whole_batches { 0 } else { RECORD_LIMIT },
            ..Default::default()
        };
        Self { fetch }
    }

    /// Builds a ShareFetch request that adds `named` to its session and removes `forgotten`.
    pub(super) fn fetch(
        &self,
        epoch: i32,
        (max_records, wait): (usize, Duration),
        named: Named,
        forgotten: &[PartitionId],
    ) -> Outgoing {
        let mut request = self.fetch.clone();
        request.share_session_epoch = epoch;
        request.max_wait_ms = i32::try_from(wait.as_millis()).unwrap_or(i32::MAX);
        request.max_records = i32::try_from(max_records).unwrap_or(i32::MAX);
        request.batch_size = request.max_records;
        request.topics = topics(named);
        for of_topic in forgotten.chunk_by(|a, b| a.0 == b.0) {
            let topic = ShareForgottenTopic {
                topic_id: of_topic[0].0,
                partitions: of_topic.iter().map(|(_, index)| *index).collect(),
            };
            request.forgotten_topics_data.push(topic);
        }
        Outgoing { extra_timeout: wait, ..Outgoing::new(request) }
    }

    pub(super) fn acknowledge(&self, epoch: i32, named: Named) -> Outgoing {
        let request = ShareAcknowledgeRequest {
            group_id: self.fetch.group_id.clone(),
            member_id: self.fetch.member_id.clone(),
            share_session_epoch: epoch,
            is_renew_ack: named.values().flatten().any(|range| range.code == AcknowledgeType::Renew.code()),
            topics: topics(named),
        };
        let version_min = if request.is_renew_ack { VERSION_WITH_RENEWALS } else { 0 };
        Outgoing { version_min, ..Outgoing::new(request) }
    }
}

fn topics(named: Named) -> Vec<ShareFetchTopic> {
    let mut partitions = Vec::new();
    for ((id, index), ranges) in named {
        let mut partition = ShareFetchPartition { partition_index: index, ..Default::default() };
        for range in ranges {
            let batch = AcknowledgementBatch {
                first_offset: range.first,
                last_offset: range.last,
                acknowledge_types: vec![range.code],
            };
            partition.acknowledgement_batches.push(batch);
        }
        partitions.push((id, partition));
    }
    let topics =
        group_by_key(partitions).into_iter().map(|(id, partitions)| ShareFetchTopic { topic_id: id, partitions });
    topics.collect()
}

/// Returns the error of a request as a whole, with its message.
pub(super) fn request_error(result: &Result<ResponseBody, Lost>) -> Option<(ErrorCode, String)> {
    let (error, message) = match result {
        Ok(ResponseBody::ShareFetch(it)) => (error_of(it.error_code), it.error_message.clone()),
        Ok(ResponseBody::ShareAcknowledge(it)) => (error_of(it.error_code), it.error_message.clone()),
        Ok(_) => (ErrorCode::UnknownServerError, None),
        Err(lost @ Lost::Connection(_)) => (ErrorCode::NetworkException, Some(lost.to_string())),
        Err(lost @ Lost::Unsupported(_)) => (ErrorCode::UnsupportedVersion, Some(lost.to_string())),
        Err(Lost::Rejected(Rejection { error, message })) => (*error, Some(message.clone())),
    };
    (error != ErrorCode::None).then(|| (error, message.unwrap_or_else(|| error.name().to_owned())))
}

/// The result of one partition's acknowledgements.
pub(super) struct Acknowledged<'a> {
    pub(super) error: ErrorCode,
    pub(super) message: Option<&'a str>,
    pub(super) leader: &'a LeaderIdAndEpoch,
}

pub(super) fn acknowledged(body: &ResponseBody) -> BTreeMap<PartitionId, Acknowledged<'_>> {
    let mut all = BTreeMap::new();
    match body {
        ResponseBody::ShareFetch(response) => {
            for (id, it) in response.responses.iter().flat_map(|it| it.partitions.iter().map(|one| (it.topic_id, one)))
            {
                let error = error_of(it.acknowledge_error_code);
                let message = it.acknowledge_error_message.as_deref();
                all.insert((id, it.partition_index), Acknowledged { error, message, leader: &it.current_leader });
            }
        }
        ResponseBody::ShareAcknowledge(response) => {
            for (id, it) in response.responses.iter().flat_map(|it| it.partitions.iter().map(|one| (it.topic_id, one)))
            {
                let error = error_of(it.error_code);
                let message = it.error_message.as_deref();
                all.insert((id, it.partition_index), Acknowledged { error, message, leader: &it.current_leader });
            }
        }
        _ => {}
    }
    all
}
