//! Recognizes the messages that take milliseconds to decode or encode.
//!
//! That work belongs on a blocking thread. While a task computes, its thread serves no other connection, and the
//! runtime may poll no socket at all.

use tidelog_protocol::kafka::{ApiKey, ResponseBody};

/// A request above this size is large, unless it holds records.
const REQUEST_BYTES: usize = 256 * 1024;
/// Records are only checked, so a Produce request is large above this size.
const PRODUCE_BYTES: usize = 4 * 1024 * 1024;
/// A response with more topics, partitions, configs, groups or members than this is large.
const RESPONSE_ITEMS: usize = 5_000;

/// Whether a frame, without its length prefix, takes long to decode, apart from any decompression.
pub(super) fn is_large_request(frame: &[u8]) -> bool {
    frame.len() > REQUEST_BYTES && (frame.len() > PRODUCE_BYTES || !is_produce(frame))
}

pub(super) fn is_produce(frame: &[u8]) -> bool {
    frame.starts_with(&ApiKey::Produce.code().to_be_bytes())
}

/// Whether a response takes long to encode and free. It covers the APIs whose responses can be much larger than their
/// requests.
pub(super) fn is_large_response(body: &ResponseBody) -> bool {
    match body {
        ResponseBody::Metadata(it) => has_many(&it.topics, |topic| topic.partitions.len()),
        ResponseBody::DescribeTopicPartitions(it) => has_many(&it.topics, |topic| topic.partitions.len()),
        ResponseBody::CreateTopics(it) => has_many(&it.topics, |topic| topic.configs.as_deref().map_or(0, Vec::len)),
        ResponseBody::DescribeConfigs(it) => has_many(&it.results, |result| result.configs.len()),
        ResponseBody::DescribeLogDirs(it) => {
            it.results.iter().any(|directory| has_many(&directory.topics, |topic| topic.partitions.len()))
        }
        ResponseBody::ElectLeaders(it) => has_many(&it.replica_election_results, |topic| topic.partition_result.len()),
        ResponseBody::ListConfigResources(it) => it.config_resources.len() > RESPONSE_ITEMS,
        ResponseBody::ListGroups(it) => it.groups.len() > RESPONSE_ITEMS,
        ResponseBody::ListTransactions(it) => it.transaction_states.len() > RESPONSE_ITEMS,
        ResponseBody::DescribeGroups(it) => has_many(&it.groups, |group| group.members.len()),
        ResponseBody::ConsumerGroupDescribe(it) => has_many(&it.groups, |group| group.members.len()),
        ResponseBody::ShareGroupDescribe(it) => has_many(&it.groups, |group| group.members.len()),
        ResponseBody::OffsetFetch(it) => {
            has_many(&it.topics, |topic| topic.partitions.len())
                || has_many(&it.groups, |group| group.topics.iter().map(|topic| topic.partitions.len()).sum())
        }
        _ => false,
    }
}

/// Whether the elements of a list and their `children` exceed [`RESPONSE_ITEMS`]. It stops counting there.
fn has_many<T>(list: &[T], children: impl Fn(&T) -> usize) -> bool {
    let mut count = 0;
    list.iter().any(|element| {
        count += 1 + children(element);
        count > RESPONSE_ITEMS
    })
}

#[cfg(test)]
mod tests {
    use tidelog_protocol::kafka::messages::{MetadataResponse, MetadataResponseTopic};

    use super::*;

    #[test]
    fn response_is_large_with_many_topics_or_many_partitions() {
        let is_large = |topics: usize, partitions: usize| {
            let topic =
                MetadataResponseTopic { partitions: vec![Default::default(); partitions].into(), ..Default::default() };
            is_large_response(&MetadataResponse { topics: vec![topic; topics].into(), ..Default::default() }.into())
        };
        assert!(!is_large(2_500, 1) && is_large(2_501, 1));
        assert!(!is_large(1, 4_999) && is_large(1, 5_000));
    }

    #[test]
    fn produce_request_has_a_higher_limit() {
        assert!(is_large_request(&vec![0; PRODUCE_BYTES + 1]));
        let mut frame = vec![0; REQUEST_BYTES + 1];
        assert!(!is_large_request(&frame));
        frame[1] = ApiKey::OffsetFetch as u8;
        assert!(is_large_request(&frame) && !is_large_request(&frame[..REQUEST_BYTES]));
    }
}
