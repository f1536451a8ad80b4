//! Checks DescribeTopicPartitions responses: a page continues at its cursor, leaves nothing out, and keeps its limit.

use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::kafka::messages::{
    DescribeTopicPartitionsPartition, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse,
    DescribeTopicPartitionsResult, MetadataResponsePartition,
};

use super::{Connection, Fields, Groups, Topic, WrongField, expect_eq};

impl Fields {
    /// Assumes that the broker's own limit is at least that of the request.
    pub(super) fn page(
        &mut self,
        connection: Connection,
        request: &DescribeTopicPartitionsRequest,
        response: &DescribeTopicPartitionsResponse,
        settled_before: u64,
        groups: Groups<'_>,
    ) -> Result<(), WrongField> {
        expect_eq("throttle_time_ms", response.throttle_time_ms, 0)?;
        if response.topics.iter().any(|topic| topic.error_code == ErrorCode::InvalidRequest.code()) {
            return expect_eq("a cursor in the rejected request", request.cursor.is_some(), true);
        }
        check_bounds(request, response)?;
        for topic in response.topics.iter().filter(|topic| topic.error_code == 0) {
            let name = name_of(topic);
            let first = request.cursor.as_ref().filter(|it| it.topic_name == name).map_or(0, |it| it.partition_index);
            for (partition, index) in topic.partitions.iter().zip(first..) {
                expect_eq("partition_index", partition.partition_index, index)?;
                expect_eq("error_code of a partition", partition.error_code, 0)?;
                let group = groups(Topic::of(name, topic.topic_id), index);
                let checked = self.partition(connection, &as_metadata(partition), settled_before, group);
                checked.map_err(|problem| problem.in_partition(name, index))?;
            }
            let Some(last) = topic.partitions.last() else { continue };
            let end = last.partition_index + 1;
            match response.next_cursor.as_ref().filter(|it| it.topic_name == name) {
                Some(next) => expect_eq("the partition of the next cursor", next.partition_index, end)?,
                None => {
                    let count = end.unsigned_abs() as usize;
                    self.topics.check_topic(topic.topic_id, name, count, last.replica_nodes.len())?;
                }
            }
        }
        Ok(())
    }
}

fn name_of(topic: &DescribeTopicPartitionsResult) -> &str {
    topic.name.as_deref().unwrap_or_default()
}

/// Checks the size of the page, and that it has the topics between the two cursors.
fn check_bounds(
    request: &DescribeTopicPartitionsRequest,
    response: &DescribeTopicPartitionsResponse,
) -> Result<(), WrongField> {
    let limit = request.response_partition_limit.max(1).unsigned_abs() as usize;
    let size: usize = response.topics.iter().map(|topic| topic.partitions.len()).sum();
    let expected = if response.next_cursor.is_some() { limit } else { size.min(limit) };
    expect_eq("number of partitions on the page", size, expected)?;

    let names: Vec<&str> = response.topics.iter().map(name_of).collect();
    let first = request.cursor.as_ref().map_or("", |it| &it.topic_name);
    let is_on_page = |name: &&str| {
        let is_before_next =
            response.next_cursor.as_ref().is_none_or(|it| (*name, 0) < (it.topic_name.as_str(), it.partition_index));
        *name >= first && is_before_next
    };
    let mut wanted: Vec<&str> = request.topics.iter().map(|topic| topic.name.as_str()).collect();
    if wanted.is_empty() {
        wanted.clone_from(&names);
    }
    wanted.retain(is_on_page);
    wanted.sort_unstable();
    wanted.dedup();
    expect_eq("the topics of the page", names.join(","), wanted.join(","))
}

fn as_metadata(partition: &DescribeTopicPartitionsPartition) -> MetadataResponsePartition {
    let error = if partition.leader_id == -1 { ErrorCode::LeaderNotAvailable } else { ErrorCode::None };
    MetadataResponsePartition {
        error_code: error.code(),
        partition_index: partition.partition_index,
        leader_id: partition.leader_id,
        leader_epoch: partition.leader_epoch,
        replica_nodes: partition.replica_nodes.clone(),
        isr_nodes: partition.isr_nodes.clone(),
        offline_replicas: partition.offline_replicas.clone(),
    }
}
