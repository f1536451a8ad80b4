//! Requests that many tests make: create a topic, write a record, read records, find the leader.
//!
//! Everything concerns partition 0 of one topic. Requests of a single test are in that test.

use bytes::Bytes;
use tidelog_broker::broker::GroupStatus;
use tidelog_protocol::id::{ConnId, NodeId, ProducerId, RaftGroupId};
use tidelog_protocol::kafka::batch::Builder;
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::kafka::{ErrorCode, Records, RequestBody, ResponseBody};
use tidelog_protocol::time::{Duration, Timestamp};

use super::test_cluster::TestCluster;

/// A batch of these values; `producer` is its id, epoch and first sequence.
pub(crate) fn batch(producer: Option<(i64, i16, i32)>, values: &[&str], timestamp: i64) -> Bytes {
    let mut builder = Builder::new();
    if let Some((id, epoch, sequence)) = producer {
        builder = builder.producer(ProducerId(id), epoch, sequence);
    }
    for value in values {
        builder.push(Timestamp(timestamp), None, Some(value.as_bytes()), &[]);
    }
    builder.build()
}

/// A request to write a batch, `acks=all`.
pub(crate) fn produce(topic: &str, records: Bytes) -> RequestBody {
    RequestBody::Produce(ProduceRequest {
        acks: -1,
        timeout_ms: 5_000,
        topic_data: vec![TopicProduceData {
            name: topic.into(),
            partition_data: vec![PartitionProduceData { index: 0, records: Some(Records(vec![records])) }],
            ..TopicProduceData::default()
        }],
        ..ProduceRequest::default()
    })
}

/// A request to read up to a megabyte from `offset`, for which the client waits so long.
pub(crate) fn fetch(topic: &str, offset: i64, max_wait_ms: i32) -> RequestBody {
    RequestBody::Fetch(FetchRequest {
        max_wait_ms,
        min_bytes: 1,
        max_bytes: 1 << 20,
        session_epoch: -1,
        topics: vec![FetchTopic {
            topic: topic.into(),
            partitions: vec![FetchPartition {
                partition: 0,
                fetch_offset: offset,
                partition_max_bytes: 1 << 20,
                ..FetchPartition::default()
            }],
            ..FetchTopic::default()
        }],
        ..FetchRequest::default()
    })
}

impl TestCluster {
    /// Creates a topic and gives the error code.
    pub(crate) fn create(
        &mut self,
        node: NodeId,
        conn: ConnId,
        (name, partitions, replicas): (&str, i32, i16),
        configs: &[(&str, &str)],
    ) -> i16 {
        let config =
            |(name, value): &(&str, &str)| CreatableTopicConfig { name: (*name).into(), value: Some((*value).into()) };
        let topic = CreatableTopic {
            name: name.into(),
            num_partitions: partitions,
            replication_factor: replicas,
            configs: configs.iter().map(config).collect(),
            ..CreatableTopic::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 5_000, ..CreateTopicsRequest::default() };
        let ResponseBody::CreateTopics(response) = self.ask(node, conn, 7, request) else { panic!("another answer") };
        response.topics[0].error_code
    }

    /// Writes a batch, `acks=all`.
    pub(crate) fn produce(
        &mut self,
        node: NodeId,
        conn: ConnId,
        topic: &str,
        records: Bytes,
    ) -> PartitionProduceResponse {
        let answer = self.ask(node, conn, 11, produce(topic, records));
        let ResponseBody::Produce(response) = answer else { panic!("another answer") };
        response.responses[0].partition_responses[0].clone()
    }

    /// Reads up to a megabyte from `offset`.
    pub(crate) fn fetch(
        &mut self,
        node: NodeId,
        conn: ConnId,
        topic: &str,
        offset: i64,
        max_wait_ms: i32,
    ) -> PartitionData {
        let answer = self.ask(node, conn, 12, fetch(topic, offset, max_wait_ms));
        let ResponseBody::Fetch(response) = answer else { panic!("another answer") };
        response.responses[0].partitions[0].clone()
    }

    /// The leader of the first partition that has one.
    pub(crate) fn leader(&self) -> NodeId {
        let serves = |node: &super::test_cluster::TestNode| {
            let groups = node.broker.status().groups;
            groups.iter().any(|group| group.group != RaftGroupId::CONTROLLER && group.serving)
        };
        *self.nodes.iter().find(|(_, node)| serves(node)).expect("there is a leader").0
    }

    /// Lets leaders fail, one after the other, until `node` leads; it lives on.
    pub(crate) fn until_leads(&mut self, node: NodeId) {
        for _ in 0..20 {
            let first = self.leader();
            if first == node {
                return;
            }
            let test_node = self.stop(first);
            self.pass(Duration::from_secs(3));
            self.start_again(first, test_node);
            self.pass(Duration::from_secs(2));
        }
        panic!("{node:?} never led");
    }

    /// The first partition a broker holds.
    pub(crate) fn partition(&self, node: NodeId) -> GroupStatus {
        let groups = self.nodes[&node].broker.status().groups;
        groups.into_iter().find(|group| group.group != RaftGroupId::CONTROLLER).expect("it is there")
    }
}

/// Sets a config, or deletes it if `value` is `None`. Returns the error and its message.
pub(crate) fn set_config(
    cluster: &mut TestCluster,
    (node, conn): (NodeId, ConnId),
    (resource_type, resource): (i8, &str),
    (name, value): (&str, Option<&str>),
) -> Result<(), (ErrorCode, String)> {
    let (name, config_operation, value) = (name.into(), value.is_none().into(), value.map(Into::into));
    let configs = vec![IncrementalAlterableConfig { name, config_operation, value }];
    let resources = vec![IncrementalAlterConfigsResource { resource_type, resource_name: resource.into(), configs }];
    let response = cluster.ask(node, conn, 1, IncrementalAlterConfigsRequest { resources, validate_only: false });
    let ResponseBody::IncrementalAlterConfigs(mut response) = response else { panic!("{response:?}") };
    let AlterConfigsResourceResponse { error_code, error_message, .. } = response.responses.remove(0);
    error_message.map_or(Ok(()), |message| Err((ErrorCode::from_code(error_code).expect("a known code"), message)))
}

/// A request to have the log of `t` start at this offset.
pub(crate) fn start_at(offset: i64) -> DeleteRecordsRequest {
    let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset }];
    DeleteRecordsRequest { topics: vec![DeleteRecordsTopic { name: "t".into(), partitions }], timeout_ms: 5_000 }
}

/// Deletes the topic `t` through the first broker.
pub(crate) fn delete_topic(cluster: &mut TestCluster) {
    let conn = cluster.open(NodeId(1), 1_000 + cluster.nodes[&NodeId(1)].next_request);
    let topics = vec![DeleteTopicState { name: Some("t".into()), ..DeleteTopicState::default() }];
    let request = DeleteTopicsRequest { topics, timeout_ms: 5_000, ..DeleteTopicsRequest::default() };
    let ResponseBody::DeleteTopics(response) = cluster.ask(NodeId(1), conn, 6, request) else {
        panic!("another answer")
    };
    assert_eq!(response.responses[0].error_code, 0);
    cluster.pass(Duration::from_secs(1));
}
