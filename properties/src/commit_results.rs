//! Matches the results of an OffsetCommit response to its request. A broker may list the topics in another order.

use tidelog_protocol::id::TopicId;
use tidelog_protocol::kafka::messages::{OffsetCommitRequestTopic, OffsetCommitResponse, OffsetCommitResponseTopic};

/// Returns the error codes in the order of the requested partitions. If the response does not name them all, the codes
/// keep its own order.
pub(crate) fn error_codes(requested: &[OffsetCommitRequestTopic], response: &OffsetCommitResponse) -> Vec<i16> {
    let results = || response.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)));
    let mut unmatched: Vec<_> = results().collect();
    let mut codes = Vec::new();
    for topic in requested {
        for partition in &topic.partitions {
            let index = partition.partition_index;
            match unmatched.iter().position(|(of, it)| is_same_topic(topic, of) && it.partition_index == index) {
                Some(at) => codes.push(unmatched.remove(at).1.error_code),
                None => return results().map(|(_, it)| it.error_code).collect(),
            }
        }
    }
    codes
}

fn is_same_topic(requested: &OffsetCommitRequestTopic, result: &OffsetCommitResponseTopic) -> bool {
    if requested.topic_id == TopicId::ZERO {
        requested.name == result.name
    } else {
        requested.topic_id == result.topic_id
    }
}
