//! The coordinator's side of share groups, and group configs.

mod configs;
mod members;
mod offsets;

use tidelog_protocol::id::NodeId;
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::kafka::{ErrorCode, RequestBody};

use crate::support::requests::{self, body_of, error_of};
use crate::support::test_cluster::TestCluster;
use crate::transactions::support::{Fixture, OFFSETS, OK};

/// The type of a group among config resources.
const GROUP: i8 = 32;

/// A cluster with a group coordinator, and the topics `t` and `u` with one partition each.
struct Queues(Fixture);

impl Queues {
    fn new(nodes: u32, prepare: impl FnOnce(&mut TestCluster)) -> Self {
        let mut fixture = Fixture::new(nodes, prepare);
        fixture.cluster.request(NodeId(1), 3, FindCoordinatorRequest { key: "g".into(), ..Default::default() });
        fixture.pass(1_000);
        Self(fixture)
    }

    fn single() -> Self {
        Self::new(1, |_| {})
    }

    /// Three brokers with the topic `split`. Its partition 0 is on the coordinator, and partition 1 on the broker that
    /// is returned.
    fn split() -> (Self, NodeId) {
        let mut queues = Self::new(3, |_| {});
        let coordinator = queues.0.leader(OFFSETS);
        let other = NodeId(coordinator.0 % 3 + 1);
        let assignments = [coordinator, other].into_iter().zip(0..).map(|(node, partition_index)| {
            CreatableReplicaAssignment { partition_index, broker_ids: vec![node.0.cast_signed()] }
        });
        let topic = CreatableTopic {
            name: "split".into(),
            num_partitions: -1,
            replication_factor: -1,
            assignments: assignments.collect(),
            ..Default::default()
        };
        queues.0.request(
            OFFSETS,
            7,
            CreateTopicsRequest { topics: vec![topic], timeout_ms: 5_000, ..Default::default() },
        );
        queues.0.pass(1_000);
        (queues, other)
    }

    fn cut_off(&mut self, node: NodeId) {
        self.0.cluster.cut_off.insert(node);
        self.0.pass(2_000);
    }

    fn reconnect(&mut self) {
        self.0.cluster.cut_off.clear();
        self.0.pass(2_000);
    }

    fn produce(&mut self, node: NodeId, (topic, index): (&str, i32), records: usize, timestamp: i64) {
        let batch = requests::batch(None, &vec!["job"; records], timestamp);
        let RequestBody::Produce(mut request) = requests::produce(topic, batch) else { unreachable!() };
        request.topic_data[0].partition_data[0].index = index;
        let response = body_of!(Produce, self.0.cluster.request(node, 9, request));
        assert_eq!(error_of(response.responses[0].partition_responses[0].error_code), OK);
    }

    fn heartbeat(&mut self, group: &str, member: &str, epoch: i32, topics: &[&str]) -> ShareGroupHeartbeatResponse {
        let request = ShareGroupHeartbeatRequest {
            group_id: group.into(),
            member_id: member.into(),
            member_epoch: epoch,
            subscribed_topic_names: Some(topics.iter().map(|topic| (*topic).to_owned()).collect()),
            ..Default::default()
        };
        body_of!(ShareGroupHeartbeat, self.0.request(OFFSETS, 1, request))
    }

    /// Joins a group, or joins it again, and returns the partition indexes that the member has two seconds later.
    fn join(&mut self, group: &str, member: &str, topic: &str) -> Vec<i32> {
        let joined = self.heartbeat(group, member, 0, &[topic]);
        assert_eq!(error_of(joined.error_code), OK);
        self.0.pass(2_000);
        assigned(&self.heartbeat(group, member, joined.member_epoch, &[topic]))
    }

    fn leave(&mut self, group: &str, member: &str) {
        assert_eq!(error_of(self.heartbeat(group, member, -1, &[]).error_code), OK);
    }

    /// Lists a group's partitions as `TOPIC-INDEX START+LAG`, or with their errors.
    fn offsets(&mut self, group: &str) -> Vec<String> {
        let group = DescribeShareGroupOffsetsRequestGroup { group_id: group.into(), ..Default::default() };
        let request = DescribeShareGroupOffsetsRequest { groups: vec![group] };
        let group = body_of!(DescribeShareGroupOffsets, self.0.request(OFFSETS, 1, request)).groups.remove(0);
        assert_eq!(error_of(group.error_code), OK);
        let lines = group.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|it| match error_of(it.error_code) {
                OK => format!("{}-{} {}+{}", topic.topic_name, it.partition_index, it.start_offset, it.lag),
                error => format!("{}-{} {error}", topic.topic_name, it.partition_index),
            })
        });
        let mut lines: Vec<String> = lines.collect();
        lines.sort();
        lines
    }

    /// Returns the first error of the response.
    fn alter(&mut self, group: &str, (topic, index): (&str, i32), start: i64) -> ErrorCode {
        let mut request = AlterShareGroupOffsetsRequest { group_id: group.into(), ..Default::default() };
        request.topics.push(AlterShareGroupOffsetsRequestTopic { topic_name: topic.into(), ..Default::default() });
        let partition = AlterShareGroupOffsetsRequestPartition { partition_index: index, start_offset: start };
        request.topics[0].partitions.push(partition);
        let response = body_of!(AlterShareGroupOffsets, self.0.request(OFFSETS, 0, request));
        error_of(response.responses.first().map_or(response.error_code, |topic| topic.partitions[0].error_code))
    }

    fn delete_offsets(&mut self, group: &str, topic: &str) -> ErrorCode {
        let mut request = DeleteShareGroupOffsetsRequest { group_id: group.into(), ..Default::default() };
        request.topics.push(DeleteShareGroupOffsetsRequestTopic { topic_name: topic.into() });
        let response = body_of!(DeleteShareGroupOffsets, self.0.request(OFFSETS, 0, request));
        error_of(response.responses.first().map_or(response.error_code, |topic| topic.error_code))
    }

    fn delete(&mut self, group: &str) -> ErrorCode {
        let request = DeleteGroupsRequest { groups_names: vec![group.into()] };
        error_of(body_of!(DeleteGroups, self.0.request(OFFSETS, 2, request)).results[0].error_code)
    }

    /// Sets a group config, or deletes it if the value is empty. Returns the error and its message.
    fn configure(&mut self, group: &str, name: &str, value: &str) -> (ErrorCode, String) {
        let config_operation = value.is_empty().into();
        let configs =
            vec![IncrementalAlterableConfig { name: name.into(), config_operation, value: Some(value.into()) }];
        let resource = IncrementalAlterConfigsResource { resource_type: GROUP, resource_name: group.into(), configs };
        let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
        let result = body_of!(IncrementalAlterConfigs, self.0.request(OFFSETS, 1, request)).responses.remove(0);
        (error_of(result.error_code), result.error_message.unwrap_or_default())
    }
}

fn assigned(response: &ShareGroupHeartbeatResponse) -> Vec<i32> {
    assert_eq!(error_of(response.error_code), OK);
    let topics = &response.assignment.as_ref().expect("a full request gets the assignment").topic_partitions;
    topics.iter().flat_map(|topic| topic.partitions.clone()).collect()
}
