//! Builds DescribeTopicPartitions requests, and shows their responses as text.

use tidelog_protocol::kafka::messages::{
    DescribeTopicPartitionsRequest, DescribeTopicPartitionsTopic, PartitionCursor,
};
use tidelog_protocol::kafka::{ErrorCode, RequestBody, ResponseBody};

use super::requests::{body_of, error_of};

pub(crate) fn request(topics: &[&str], limit: i32, cursor: Option<(&str, i32)>) -> RequestBody {
    let mut request = DescribeTopicPartitionsRequest { response_partition_limit: limit, ..Default::default() };
    for name in topics {
        let topic = DescribeTopicPartitionsTopic { name: (*name).into() };
        request.topics.push(topic);
    }
    if let Some((name, index)) = cursor {
        let cursor = request.cursor.insert(PartitionCursor::default());
        (cursor.topic_name, cursor.partition_index) = (name.into(), index);
    }
    request.into()
}

/// Returns text such as `a[0, 1] b:INVALID_REQUEST next c-0`.
pub(crate) fn summary(body: &ResponseBody) -> String {
    let response = body_of!(DescribeTopicPartitions, body);
    let topics = response.topics.iter().map(|topic| {
        let name = topic.name.as_deref().expect("a topic has a name");
        match error_of(topic.error_code) {
            ErrorCode::None => {
                format!("{name}{:?}", Vec::from_iter(topic.partitions.iter().map(|it| it.partition_index)))
            }
            error => format!("{name}:{error}"),
        }
    });
    let next = response.next_cursor.iter().map(|it| format!("next {}-{}", it.topic_name, it.partition_index));
    Vec::from_iter(topics.chain(next)).join(" ")
}
