//! Authorizes the APIs of idempotent and transactional producers.

use tidelog_protocol::security::AclOperation::{Alter, ClusterAction, Describe, IdempotentWrite, Read, Write};
use tidelog_protocol::security::ResourceType;

use super::check::{Access, Check, Decision, denied};
use crate::kafka::ErrorCode;
use crate::kafka::messages::*;
use crate::mutants::Mutant;
use crate::requests::groups::txn_offsets::IDS_FROM;

/// From this version on, Kafka reserves AddPartitionsToTxn for brokers.
const BROKERS_ONLY_FROM: i16 = 4;

fn topic_result(name: &str, partitions: impl Iterator<Item = (i32, i16)>) -> TxnTopicResult {
    let result = |(partition_index, error_code)| TxnPartitionResult { partition_index, error_code };
    TxnTopicResult { name: name.to_owned(), partitions: partitions.map(result).collect(), ..Default::default() }
}

pub(super) fn init_producer_id(check: &mut Check<'_>, request: &InitProducerIdRequest) -> Decision {
    let access = match &request.transactional_id {
        Some(id) => check.transactional_id(Write, id),
        None if check.authorizer.allows_on_any(Write, ResourceType::Topic) => Ok(()),
        None => check.cluster(IdempotentWrite),
    };
    Decision::whole(access, |error_code| InitProducerIdResponse {
        error_code,
        producer_id: -1,
        producer_epoch: -1,
        throttle_time_ms: 0,
    })
}

/// Adds all partitions or none.
pub(super) fn add_partitions(check: &mut Check<'_>, request: &AddPartitionsToTxnRequest) -> Decision {
    if check.version() >= BROKERS_ONLY_FROM {
        return denied!(check.cluster(ClusterAction), AddPartitionsToTxnResponse);
    }
    let (id, topics) =
        (check.transactional_id(Write, &request.v3_and_below_transactional_id), &request.v3_and_below_topics);
    let accesses: Vec<Access> = topics.iter().map(|topic| id.and_then(|()| check.topic(Write, &topic.name))).collect();
    let results = topics.iter().zip(&accesses).map(|(topic, access)| {
        let count = check.image.topic_named(&topic.name).map_or(0, |topic| topic.partition_count());
        let error = |index: &i32| match access {
            Err(error) => *error,
            Ok(()) if (0..count).contains(index) => ErrorCode::OperationNotAttempted,
            Ok(()) => ErrorCode::UnknownTopicOrPartition,
        };
        topic_result(&topic.name, topic.partitions.iter().map(|index| (*index, error(index).code())))
    });
    Decision::whole(id.and(accesses.iter().copied().collect()), |_| AddPartitionsToTxnResponse {
        results_by_topic_v3_and_below: results.collect(),
        ..Default::default()
    })
}

/// Checks that a transaction may commit the offsets of a group.
pub(super) fn offsets(check: &mut Check<'_>, transactional_id: &str, group: &str) -> Access {
    let operation = if check.config.mutants.planted(Mutant::TxnOffsetsNeedDescribe) { Describe } else { Read };
    check.transactional_id(Write, transactional_id).and_then(|()| check.group(operation, group))
}

pub(super) fn commit_offsets(check: &mut Check<'_>, request: &mut TxnOffsetCommitRequest) -> Decision {
    let access = offsets(check, &request.transactional_id, &request.group_id);
    if request.topics.is_empty() {
        return Decision::whole(access, |_| TxnOffsetCommitResponse::default());
    }
    let denial = |topic: &TxnOffsetCommitRequestTopic| {
        let code = access.and_then(|()| check.topic_or_id(Read, &topic.name, topic.topic_id, IDS_FROM)).err()?.code();
        let mut result = topic_result(&topic.name, topic.partitions.iter().map(|it| (it.partition_index, code)));
        result.topic_id = topic.topic_id;
        Some(result)
    };
    Decision::per_item(&mut request.topics, |it: &mut TxnOffsetCommitResponse| &mut it.topics, denial)
}

pub(super) fn write_markers(check: &mut Check<'_>, request: &WriteTxnMarkersRequest) -> Decision {
    let access = if check.has_cluster_right(ClusterAction) { Ok(()) } else { check.cluster(Alter) };
    Decision::whole(access, |code| {
        let topic = |topic: &TxnTopic| topic_result(&topic.name, topic.partitions.iter().map(|index| (*index, code)));
        let markers = request.markers.iter().map(|marker| {
            let topics = marker.topics.iter().map(topic).collect();
            WritableTxnMarkerResult { producer_id: marker.producer_id, topics }
        });
        WriteTxnMarkersResponse { markers: markers.collect() }
    })
}

pub(super) fn describe(check: &mut Check<'_>, request: &mut DescribeTransactionsRequest) -> Decision {
    let denial = |id: &String| {
        let code = check.transactional_id(Describe, id).err()?.code();
        Some(DescribedTransaction { error_code: code, transactional_id: id.clone(), ..Default::default() })
    };
    Decision::per_item(
        &mut request.transactional_ids,
        |it: &mut DescribeTransactionsResponse| &mut it.transaction_states,
        denial,
    )
}
