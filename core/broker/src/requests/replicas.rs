//! DescribeProducers and the tiers in DescribeCluster: reports on this broker's replicas.

use std::collections::BTreeSet;

use super::{Caller, Cx};
use crate::controller::image::Image;
use crate::controller::names;
use crate::id::ProducerId;
use crate::kafka::ErrorCode;
use crate::kafka::messages::{
    DescribeClusterTiers, DescribeProducersRequest, DescribeProducersResponse, PartitionResponse, ProducerState,
    TopicResponse,
};
use crate::partition::producers::Producers;
use crate::time::Timestamp;

/// Once a DescribeProducers response has this many producers, a partition that the request repeats gets an error.
/// Otherwise a small request could list the same producers a million times.
const REPEATED_PRODUCERS_MAX: usize = 10_000;

/// Reports the tiers of the local replicas of tiered partitions.
pub(super) fn describe_tiers(cx: &Cx<'_>, image: &Image) -> Vec<DescribeClusterTiers> {
    let describe = |(group, _)| {
        let sizes = cx.view.tier_sizes(group)?;
        let replica = cx.view.partition(group).ok()?;
        let (topic, partition, _) = image.partition_of(group)?;
        Some(DescribeClusterTiers {
            topic: topic.name.clone(),
            partition_index: partition,
            is_leader: replica.serving_term.is_ok(),
            log_start_offset: replica.log_start.0,
            local_start_offset: replica.local_start.0,
            tiered_end_offset: replica.tiered_end.map_or(-1, |end| end.0),
            local_bytes: cx.view.bytes(group).unwrap_or(0).cast_signed(),
            remote_bytes: sizes.remote_bytes.cast_signed(),
            remote_segments: sizes.remote_segments.cast_signed(),
            pending_bytes: sizes.pending_bytes.cast_signed(),
        })
    };
    image.replicas_on(cx.config.node).filter_map(describe).collect()
}

/// Reports the producer state of this broker's replicas. Kafka's `find-hanging` tool also asks followers (KIP-664).
pub(super) fn describe_producers(cx: &mut Cx<'_>, caller: &Caller, request: DescribeProducersRequest) {
    let mut seen = BTreeSet::new();
    let mut listed = 0;
    let mut partition = |topic: &str, index: i32| {
        let group = cx.view.group_of(topic, index).ok_or_else(|| match names::validate(topic) {
            Ok(_) => ErrorCode::UnknownTopicOrPartition,
            Err(_) => ErrorCode::InvalidTopicException,
        });
        let mut served = group.and_then(|group| cx.view.partition(group).map(|_| group));
        if served.is_ok_and(|group| !seen.insert(group)) && listed >= REPEATED_PRODUCERS_MAX {
            served = Err(ErrorCode::InvalidRequest);
        }
        let producers = served.ok().and_then(|group| cx.view.producers(group));
        listed += producers.map_or(0, Producers::len);
        let state = |(id, epoch, sequence, time): (ProducerId, i16, i32, Timestamp)| {
            let latest = producers.and_then(|producers| producers.transaction(id)).map(|(_, latest)| latest);
            ProducerState {
                producer_id: id.0,
                producer_epoch: epoch.into(),
                last_sequence: sequence,
                last_timestamp: time.0,
                coordinator_epoch: latest.map_or(-1, |latest| latest.coordinator_epoch),
                current_txn_start_offset: latest.and_then(|latest| latest.first_offset()).map_or(-1, |offset| offset.0),
            }
        };
        PartitionResponse {
            partition_index: index,
            error_code: served.as_ref().err().map_or(0, |error| error.code()),
            error_message: served.as_ref().err().map(ToString::to_string),
            active_producers: producers.into_iter().flat_map(Producers::iter).map(state).collect(),
        }
    };
    let topics = request.topics.into_iter().map(|topic| TopicResponse {
        partitions: topic.partition_indexes.iter().map(|index| partition(&topic.name, *index)).collect(),
        name: topic.name,
    });
    let topics = topics.collect();
    cx.respond(caller, DescribeProducersResponse { topics, throttle_time_ms: 0 });
}
