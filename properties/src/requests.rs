//! Summarizes Kafka requests for the details of a violation.

use tidelog_protocol::id::TopicId;
use tidelog_protocol::kafka::RequestBody;

use crate::Subject;
use crate::details::list;

/// The most partitions that a summary names.
const PARTITIONS_MAX: usize = 4;

/// Returns the first partitions of a request, each with what is requested of it.
fn partitions(request: &RequestBody) -> Vec<(String, i32, String)> {
    let name = |name: &String, id: TopicId| if name.is_empty() { id.to_string() } else { name.clone() };
    let mut all = Vec::new();
    match request {
        RequestBody::Produce(produce) => {
            for topic in &produce.topic_data {
                all.extend(
                    topic
                        .partition_data
                        .iter()
                        .map(|it| (name(&topic.name, topic.topic_id), it.index, format!("acks={}", produce.acks))),
                );
            }
        }
        RequestBody::Fetch(fetch) => {
            for topic in &fetch.topics {
                all.extend(topic.partitions.iter().map(|it| {
                    (name(&topic.topic, topic.topic_id), it.partition, format!("from offset {}", it.fetch_offset))
                }));
            }
        }
        RequestBody::ListOffsets(lookup) => {
            for topic in &lookup.topics {
                all.extend(
                    topic
                        .partitions
                        .iter()
                        .map(|it| (topic.name.clone(), it.partition_index, describe_lookup(it.timestamp))),
                );
            }
        }
        RequestBody::DeleteRecords(delete) => {
            for topic in &delete.topics {
                all.extend(
                    topic
                        .partitions
                        .iter()
                        .map(|it| (topic.name.clone(), it.partition_index, format!("below offset {}", it.offset))),
                );
            }
        }
        _ => {}
    }
    all.truncate(PARTITIONS_MAX);
    all
}

fn describe_lookup(timestamp: i64) -> String {
    match timestamp {
        -1 => "latest offset".to_owned(),
        -2 => "earliest offset".to_owned(),
        -3 => "record with the largest timestamp".to_owned(),
        timestamp => format!("timestamp {timestamp}"),
    }
}

/// Returns the partitions or the consumer group of a request.
pub(crate) fn subjects(request: &RequestBody) -> Vec<Subject> {
    let group = match request {
        RequestBody::JoinGroup(it) => &it.group_id,
        RequestBody::SyncGroup(it) => &it.group_id,
        RequestBody::Heartbeat(it) => &it.group_id,
        RequestBody::LeaveGroup(it) => &it.group_id,
        RequestBody::OffsetCommit(it) => &it.group_id,
        RequestBody::OffsetDelete(it) => &it.group_id,
        _ => {
            return partitions(request).into_iter().map(|(topic, index, _)| Subject::Partition(topic, index)).collect();
        }
    };
    vec![Subject::ConsumerGroup(group.clone())]
}

/// Returns a phrase such as "Fetch for orders-0 (from offset 7)".
pub(crate) fn describe(request: &RequestBody) -> String {
    let (api, partitions) = (request.api_key(), partitions(request));
    if partitions.is_empty() {
        return format!("{api:?}");
    }
    let partitions = list(partitions.iter().map(|(topic, index, what)| format!("{topic}-{index} ({what})")));
    format!("{api:?} for {partitions}")
}
