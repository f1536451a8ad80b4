//! Generates random messages that are valid in a given version, for tests.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use tidelog_core::id::TopicId;
use tidelog_core::kafka::messages::*;
use tidelog_core::kafka::{ApiKey, RequestBody, ResponseBody};

use super::draw::{Draw, Drawer};

/// Generates a random request for this API in the drawer's version.
pub(crate) fn draw_request(api_key: ApiKey, d: &mut Drawer) -> RequestBody {
    match api_key {
        ApiKey::Produce => RequestBody::Produce(d.draw()),
        ApiKey::Fetch => RequestBody::Fetch(d.draw()),
        ApiKey::ListOffsets => RequestBody::ListOffsets(d.draw()),
        ApiKey::Metadata => RequestBody::Metadata(d.draw()),
        ApiKey::OffsetCommit => RequestBody::OffsetCommit(d.draw()),
        ApiKey::OffsetFetch => RequestBody::OffsetFetch(d.draw()),
        ApiKey::FindCoordinator => RequestBody::FindCoordinator(d.draw()),
        ApiKey::JoinGroup => RequestBody::JoinGroup(d.draw()),
        ApiKey::Heartbeat => RequestBody::Heartbeat(d.draw()),
        ApiKey::LeaveGroup => RequestBody::LeaveGroup(d.draw()),
        ApiKey::SyncGroup => RequestBody::SyncGroup(d.draw()),
        ApiKey::DescribeGroups => RequestBody::DescribeGroups(d.draw()),
        ApiKey::ListGroups => RequestBody::ListGroups(d.draw()),
        ApiKey::SaslHandshake => RequestBody::SaslHandshake(d.draw()),
        ApiKey::ApiVersions => RequestBody::ApiVersions(d.draw()),
        ApiKey::CreateTopics => RequestBody::CreateTopics(d.draw()),
        ApiKey::DeleteTopics => RequestBody::DeleteTopics(d.draw()),
        ApiKey::DeleteRecords => RequestBody::DeleteRecords(d.draw()),
        ApiKey::InitProducerId => RequestBody::InitProducerId(d.draw()),
        ApiKey::OffsetForLeaderEpoch => RequestBody::OffsetForLeaderEpoch(d.draw()),
        ApiKey::AddPartitionsToTxn => RequestBody::AddPartitionsToTxn(d.draw()),
        ApiKey::AddOffsetsToTxn => RequestBody::AddOffsetsToTxn(d.draw()),
        ApiKey::EndTxn => RequestBody::EndTxn(d.draw()),
        ApiKey::WriteTxnMarkers => RequestBody::WriteTxnMarkers(d.draw()),
        ApiKey::TxnOffsetCommit => RequestBody::TxnOffsetCommit(d.draw()),
        ApiKey::DescribeAcls => RequestBody::DescribeAcls(d.draw()),
        ApiKey::CreateAcls => RequestBody::CreateAcls(d.draw()),
        ApiKey::DeleteAcls => RequestBody::DeleteAcls(d.draw()),
        ApiKey::DescribeConfigs => RequestBody::DescribeConfigs(d.draw()),
        ApiKey::AlterConfigs => RequestBody::AlterConfigs(d.draw()),
        ApiKey::AlterReplicaLogDirs => RequestBody::AlterReplicaLogDirs(d.draw()),
        ApiKey::DescribeLogDirs => RequestBody::DescribeLogDirs(d.draw()),
        ApiKey::SaslAuthenticate => RequestBody::SaslAuthenticate(d.draw()),
        ApiKey::CreatePartitions => RequestBody::CreatePartitions(d.draw()),
        ApiKey::DeleteGroups => RequestBody::DeleteGroups(d.draw()),
        ApiKey::ElectLeaders => RequestBody::ElectLeaders(d.draw()),
        ApiKey::IncrementalAlterConfigs => RequestBody::IncrementalAlterConfigs(d.draw()),
        ApiKey::AlterPartitionReassignments => RequestBody::AlterPartitionReassignments(d.draw()),
        ApiKey::ListPartitionReassignments => RequestBody::ListPartitionReassignments(d.draw()),
        ApiKey::OffsetDelete => RequestBody::OffsetDelete(d.draw()),
        ApiKey::DescribeClientQuotas => RequestBody::DescribeClientQuotas(d.draw()),
        ApiKey::AlterClientQuotas => RequestBody::AlterClientQuotas(d.draw()),
        ApiKey::DescribeUserScramCredentials => RequestBody::DescribeUserScramCredentials(d.draw()),
        ApiKey::AlterUserScramCredentials => RequestBody::AlterUserScramCredentials(d.draw()),
        ApiKey::DescribeQuorum => RequestBody::DescribeQuorum(d.draw()),
        ApiKey::UpdateFeatures => RequestBody::UpdateFeatures(d.draw()),
        ApiKey::DescribeCluster => RequestBody::DescribeCluster(d.draw()),
        ApiKey::DescribeProducers => RequestBody::DescribeProducers(d.draw()),
        ApiKey::UnregisterBroker => RequestBody::UnregisterBroker(d.draw()),
        ApiKey::DescribeTransactions => RequestBody::DescribeTransactions(d.draw()),
        ApiKey::ListTransactions => RequestBody::ListTransactions(d.draw()),
        ApiKey::ConsumerGroupHeartbeat => RequestBody::ConsumerGroupHeartbeat(d.draw()),
        ApiKey::ConsumerGroupDescribe => RequestBody::ConsumerGroupDescribe(d.draw()),
        ApiKey::ListConfigResources => RequestBody::ListConfigResources(d.draw()),
        ApiKey::DescribeTopicPartitions => RequestBody::DescribeTopicPartitions(d.draw()),
        ApiKey::ShareGroupHeartbeat => RequestBody::ShareGroupHeartbeat(d.draw()),
        ApiKey::ShareGroupDescribe => RequestBody::ShareGroupDescribe(d.draw()),
        ApiKey::ShareFetch => RequestBody::ShareFetch(d.draw()),
        ApiKey::ShareAcknowledge => RequestBody::ShareAcknowledge(d.draw()),
        ApiKey::AddRaftVoter => RequestBody::AddRaftVoter(d.draw()),
        ApiKey::RemoveRaftVoter => RequestBody::RemoveRaftVoter(d.draw()),
        ApiKey::DescribeShareGroupOffsets => RequestBody::DescribeShareGroupOffsets(d.draw()),
        ApiKey::AlterShareGroupOffsets => RequestBody::AlterShareGroupOffsets(d.draw()),
        ApiKey::DeleteShareGroupOffsets => RequestBody::DeleteShareGroupOffsets(d.draw()),
    }
}

/// Generates a random response for this API in the drawer's version.
pub(crate) fn draw_response(api_key: ApiKey, d: &mut Drawer) -> ResponseBody {
    match api_key {
        ApiKey::Produce => ResponseBody::Produce(d.draw()),
        ApiKey::Fetch => ResponseBody::Fetch(d.draw()),
        ApiKey::ListOffsets => ResponseBody::ListOffsets(d.draw()),
        ApiKey::Metadata => ResponseBody::Metadata(d.draw()),
        ApiKey::OffsetCommit => ResponseBody::OffsetCommit(d.draw()),
        ApiKey::OffsetFetch => ResponseBody::OffsetFetch(d.draw()),
        ApiKey::FindCoordinator => ResponseBody::FindCoordinator(d.draw()),
        ApiKey::JoinGroup => ResponseBody::JoinGroup(d.draw()),
        ApiKey::Heartbeat => ResponseBody::Heartbeat(d.draw()),
        ApiKey::LeaveGroup => ResponseBody::LeaveGroup(d.draw()),
        ApiKey::SyncGroup => ResponseBody::SyncGroup(d.draw()),
        ApiKey::DescribeGroups => ResponseBody::DescribeGroups(d.draw()),
        ApiKey::ListGroups => ResponseBody::ListGroups(d.draw()),
        ApiKey::SaslHandshake => ResponseBody::SaslHandshake(d.draw()),
        ApiKey::ApiVersions => ResponseBody::ApiVersions(d.draw()),
        ApiKey::CreateTopics => ResponseBody::CreateTopics(d.draw()),
        ApiKey::DeleteTopics => ResponseBody::DeleteTopics(d.draw()),
        ApiKey::DeleteRecords => ResponseBody::DeleteRecords(d.draw()),
        ApiKey::InitProducerId => ResponseBody::InitProducerId(d.draw()),
        ApiKey::OffsetForLeaderEpoch => ResponseBody::OffsetForLeaderEpoch(d.draw()),
        ApiKey::AddPartitionsToTxn => ResponseBody::AddPartitionsToTxn(d.draw()),
        ApiKey::AddOffsetsToTxn => ResponseBody::AddOffsetsToTxn(d.draw()),
        ApiKey::EndTxn => ResponseBody::EndTxn(d.draw()),
        ApiKey::WriteTxnMarkers => ResponseBody::WriteTxnMarkers(d.draw()),
        ApiKey::TxnOffsetCommit => ResponseBody::TxnOffsetCommit(d.draw()),
        ApiKey::DescribeAcls => ResponseBody::DescribeAcls(d.draw()),
        ApiKey::CreateAcls => ResponseBody::CreateAcls(d.draw()),
        ApiKey::DeleteAcls => ResponseBody::DeleteAcls(d.draw()),
        ApiKey::DescribeConfigs => ResponseBody::DescribeConfigs(d.draw()),
        ApiKey::AlterConfigs => ResponseBody::AlterConfigs(d.draw()),
        ApiKey::AlterReplicaLogDirs => ResponseBody::AlterReplicaLogDirs(d.draw()),
        ApiKey::DescribeLogDirs => ResponseBody::DescribeLogDirs(d.draw()),
        ApiKey::SaslAuthenticate => ResponseBody::SaslAuthenticate(d.draw()),
        ApiKey::CreatePartitions => ResponseBody::CreatePartitions(d.draw()),
        ApiKey::DeleteGroups => ResponseBody::DeleteGroups(d.draw()),
        ApiKey::ElectLeaders => ResponseBody::ElectLeaders(d.draw()),
        ApiKey::IncrementalAlterConfigs => ResponseBody::IncrementalAlterConfigs(d.draw()),
        ApiKey::AlterPartitionReassignments => ResponseBody::AlterPartitionReassignments(d.draw()),
        ApiKey::ListPartitionReassignments => ResponseBody::ListPartitionReassignments(d.draw()),
        ApiKey::OffsetDelete => ResponseBody::OffsetDelete(d.draw()),
        ApiKey::DescribeClientQuotas => ResponseBody::DescribeClientQuotas(d.draw()),
        ApiKey::AlterClientQuotas => ResponseBody::AlterClientQuotas(d.draw()),
        ApiKey::DescribeUserScramCredentials => ResponseBody::DescribeUserScramCredentials(d.draw()),
        ApiKey::AlterUserScramCredentials => ResponseBody::AlterUserScramCredentials(d.draw()),
        ApiKey::DescribeQuorum => ResponseBody::DescribeQuorum(d.draw()),
        ApiKey::UpdateFeatures => ResponseBody::UpdateFeatures(d.draw()),
        ApiKey::DescribeCluster => ResponseBody::DescribeCluster(d.draw()),
        ApiKey::DescribeProducers => ResponseBody::DescribeProducers(d.draw()),
        ApiKey::UnregisterBroker => ResponseBody::UnregisterBroker(d.draw()),
        ApiKey::DescribeTransactions => ResponseBody::DescribeTransactions(d.draw()),
        ApiKey::ListTransactions => ResponseBody::ListTransactions(d.draw()),
        ApiKey::ConsumerGroupHeartbeat => ResponseBody::ConsumerGroupHeartbeat(d.draw()),
        ApiKey::ConsumerGroupDescribe => ResponseBody::ConsumerGroupDescribe(d.draw()),
        ApiKey::ListConfigResources => ResponseBody::ListConfigResources(d.draw()),
        ApiKey::DescribeTopicPartitions => ResponseBody::DescribeTopicPartitions(d.draw()),
        ApiKey::ShareGroupHeartbeat => ResponseBody::ShareGroupHeartbeat(d.draw()),
        ApiKey::ShareGroupDescribe => ResponseBody::ShareGroupDescribe(d.draw()),
        ApiKey::ShareFetch => ResponseBody::ShareFetch(d.draw()),
        ApiKey::ShareAcknowledge => ResponseBody::ShareAcknowledge(d.draw()),
        ApiKey::AddRaftVoter => ResponseBody::AddRaftVoter(d.draw()),
        ApiKey::RemoveRaftVoter => ResponseBody::RemoveRaftVoter(d.draw()),
        ApiKey::DescribeShareGroupOffsets => ResponseBody::DescribeShareGroupOffsets(d.draw()),
        ApiKey::AlterShareGroupOffsets => ResponseBody::AlterShareGroupOffsets(d.draw()),
        ApiKey::DeleteShareGroupOffsets => ResponseBody::DeleteShareGroupOffsets(d.draw()),
    }
}

impl Draw for ProduceRequest {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            transactional_id: d.draw(),
            acks: d.draw(),
            timeout_ms: d.draw(),
            topic_data: d.draw(),
        }
    }
}

impl Draw for TopicProduceData {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            name: d.draw_if(v <= 12, String::new()),
            topic_id: d.draw_if(v >= 13, TopicId::ZERO),
            partition_data: d.draw(),
        }
    }
}

impl Draw for PartitionProduceData {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            index: d.draw(),
            records: d.draw(),
        }
    }
}

impl Draw for ProduceResponse {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            responses: d.draw(),
            throttle_time_ms: d.draw(),
            node_endpoints: d.draw_if(v >= 10, Vec::new()),
        }
    }
}

impl Draw for TopicProduceResponse {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            name: d.draw_if(v <= 12, String::new()),
            topic_id: d.draw_if(v >= 13, TopicId::ZERO),
            partition_responses: d.draw(),
        }
    }
}

impl Draw for PartitionProduceResponse {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            index: d.draw(),
            error_code: d.draw(),
            base_offset: d.draw(),
            log_append_time_ms: d.draw(),
            log_start_offset: d.draw_if(v >= 5, -1),
            record_errors: d.draw_if(v >= 8, Vec::new()),
            error_message: d.draw_if(v >= 8, None),
            current_leader: d.draw_if(v >= 10, LeaderIdAndEpoch::default()),
        }
    }
}

impl Draw for BatchIndexAndErrorMessage {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            batch_index: d.draw(),
            batch_index_error_message: d.draw(),
        }
    }
}

impl Draw for LeaderIdAndEpoch {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            leader_id: d.draw(),
            leader_epoch: d.draw(),
        }
    }
}

impl Draw for NodeEndpoint {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            node_id: d.draw(),
            host: d.draw(),
            port: d.draw(),
            rack: d.draw(),
        }
    }
}

impl Draw for FetchRequest {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            replica_id: d.draw_if(v <= 14, -1),
            max_wait_ms: d.draw(),
            min_bytes: d.draw(),
            max_bytes: d.draw(),
            isolation_level: d.draw(),
            session_id: d.draw_if(v >= 7, 0),
            session_epoch: d.draw_if(v >= 7, -1),
            topics: d.draw(),
            forgotten_topics_data: d.draw_if(v >= 7, Vec::new()),
            rack_id: d.draw_if(v >= 11, String::new()),
            cluster_id: d.draw_if(v >= 12, None),
            replica_state: d.draw_if(v >= 15, ReplicaState::default()),
        }
    }
}

impl Draw for ReplicaState {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            replica_id: d.draw(),
            replica_epoch: d.draw(),
        }
    }
}

impl Draw for FetchTopic {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            topic: d.draw_if(v <= 12, String::new()),
            topic_id: d.draw_if(v >= 13, TopicId::ZERO),
            partitions: d.draw(),
        }
    }
}

impl Draw for FetchPartition {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            partition: d.draw(),
            current_leader_epoch: d.draw_if(v >= 9, -1),
            fetch_offset: d.draw(),
            last_fetched_epoch: d.draw_if(v >= 12, -1),
            log_start_offset: d.draw_if(v >= 5, -1),
            partition_max_bytes: d.draw(),
        }
    }
}

impl Draw for ForgottenTopic {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            topic: d.draw_if((7..=12).contains(&v), String::new()),
            topic_id: d.draw_if(v >= 13, TopicId::ZERO),
            partitions: d.draw(),
        }
    }
}

impl Draw for FetchResponse {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            throttle_time_ms: d.draw(),
            error_code: d.draw_if(v >= 7, 0),
            session_id: d.draw_if(v >= 7, 0),
            responses: d.draw(),
            node_endpoints: d.draw_if(v >= 16, Vec::new()),
        }
    }
}

impl Draw for FetchableTopicResponse {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            topic: d.draw_if(v <= 12, String::new()),
            topic_id: d.draw_if(v >= 13, TopicId::ZERO),
            partitions: d.draw(),
        }
    }
}

impl Draw for PartitionData {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            partition_index: d.draw(),
            error_code: d.draw(),
            high_watermark: d.draw(),
            last_stable_offset: d.draw(),
            log_start_offset: d.draw_if(v >= 5, -1),
            aborted_transactions: d.draw(),
            preferred_read_replica: d.draw_if(v >= 11, -1),
            records: d.draw(),
            diverging_epoch: d.draw_if(v >= 12, EpochEndOffset::default()),
            current_leader: d.draw_if(v >= 12, LeaderIdAndEpoch::default()),
            snapshot_id: d.draw_if(v >= 12, SnapshotId::default()),
        }
    }
}

impl Draw for AbortedTransaction {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            producer_id: d.draw(),
            first_offset: d.draw(),
        }
    }
}

impl Draw for EpochEndOffset {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            epoch: d.draw(),
            end_offset: d.draw(),
        }
    }
}

impl Draw for SnapshotId {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            end_offset: d.draw(),
            epoch: d.draw(),
        }
    }
}

impl Draw for ListOffsetsRequest {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            replica_id: d.draw(),
            isolation_level: d.draw_if(v >= 2, 0),
            topics: d.draw(),
        }
    }
}

impl Draw for ListOffsetsV10Request {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        let mut this = Self::default();
        this.replica_id = d.draw();
        this.isolation_level = d.draw_if(v >= 2, 0);
        this.topics = d.draw();
        this.timeout_ms = d.draw_if(v >= 10, 0);
        this
    }
}

impl Draw for ListOffsetsTopic {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            name: d.draw(),
            partitions: d.draw(),
        }
    }
}

impl Draw for ListOffsetsPartition {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            partition_index: d.draw(),
            current_leader_epoch: d.draw_if(v >= 4, -1),
            timestamp: d.draw(),
        }
    }
}

impl Draw for ListOffsetsResponse {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            throttle_time_ms: d.draw_if(v >= 2, 0),
            topics: d.draw(),
        }
    }
}

impl Draw for ListOffsetsTopicResponse {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            name: d.draw(),
            partitions: d.draw(),
        }
    }
}

impl Draw for ListOffsetsPartitionResponse {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            partition_index: d.draw(),
            error_code: d.draw(),
            timestamp: d.draw(),
            offset: d.draw(),
            leader_epoch: d.draw_if(v >= 4, -1),
        }
    }
}

impl Draw for MetadataRequest {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            topics: d.draw_nullable(v >= 1),
            allow_auto_topic_creation: d.draw_if(v >= 4, true),
            include_cluster_authorized_operations: d.draw_if((8..=10).contains(&v), false),
            include_topic_authorized_operations: d.draw_if(v >= 8, false),
        }
    }
}

impl Draw for MetadataRequestTopic {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            topic_id: d.draw_if(v >= 10, TopicId::ZERO),
            name: d.draw_nullable(v >= 10),
        }
    }
}

impl Draw for MetadataResponse {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            throttle_time_ms: d.draw_if(v >= 3, 0),
            brokers: d.draw(),
            cluster_id: d.draw_if(v >= 2, None),
            controller_id: d.draw_if(v >= 1, -1),
            topics: d.draw(),
            cluster_authorized_operations: d.draw_if((8..=10).contains(&v), i32::MIN),
            error_code: d.draw_if(v >= 13, 0),
        }
    }
}

impl Draw for MetadataResponseBroker {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            node_id: d.draw(),
            host: d.draw(),
            port: d.draw(),
            rack: d.draw_if(v >= 1, None),
        }
    }
}

impl Draw for MetadataResponseTopic {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            error_code: d.draw(),
            name: d.draw_nullable(v >= 12),
            topic_id: d.draw_if(v >= 10, TopicId::ZERO),
            is_internal: d.draw_if(v >= 1, false),
            partitions: d.draw(),
            topic_authorized_operations: d.draw_if(v >= 8, i32::MIN),
        }
    }
}

impl Draw for MetadataResponsePartition {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            error_code: d.draw(),
            partition_index: d.draw(),
            leader_id: d.draw(),
            leader_epoch: d.draw_if(v >= 7, -1),
            replica_nodes: d.draw(),
            isr_nodes: d.draw(),
            offline_replicas: d.draw_if(v >= 5, Vec::new()),
        }
    }
}

impl Draw for OffsetCommitRequest {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            group_id: d.draw(),
            generation_id: d.draw(),
            member_id: d.draw(),
            group_instance_id: d.draw_if(v >= 7, None),
            retention_time_ms: d.draw_if(v <= 4, -1),
            topics: d.draw(),
        }
    }
}

impl Draw for OffsetCommitRequestTopic {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            name: d.draw_if(v <= 9, String::new()),
            topic_id: d.draw_if(v >= 10, TopicId::ZERO),
            partitions: d.draw(),
        }
    }
}

impl Draw for OffsetCommitRequestPartition {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            partition_index: d.draw(),
            committed_offset: d.draw(),
            committed_leader_epoch: d.draw_if(v >= 6, -1),
            committed_metadata: d.draw(),
        }
    }
}

impl Draw for OffsetCommitResponse {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            throttle_time_ms: d.draw_if(v >= 3, 0),
            topics: d.draw(),
        }
    }
}

impl Draw for OffsetCommitResponseTopic {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            name: d.draw_if(v <= 9, String::new()),
            topic_id: d.draw_if(v >= 10, TopicId::ZERO),
            partitions: d.draw(),
        }
    }
}

impl Draw for OffsetCommitResponsePartition {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            partition_index: d.draw(),
            error_code: d.draw(),
        }
    }
}

impl Draw for OffsetFetchRequest {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            group_id: d.draw_if(v <= 7, String::new()),
            topics: if v <= 7 { d.draw_nullable((2..=7).contains(&v)) } else { None },
            groups: d.draw_if(v >= 8, Vec::new()),
            require_stable: d.draw_if(v >= 7, false),
        }
    }
}

impl Draw for OffsetFetchRequestTopic {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            name: d.draw_if(v <= 7, String::new()),
            partition_indexes: d.draw_if(v <= 7, Vec::new()),
        }
    }
}

impl Draw for OffsetFetchRequestGroup {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            group_id: d.draw_if(v >= 8, String::new()),
            member_id: d.draw_if(v >= 9, None),
            member_epoch: d.draw_if(v >= 9, -1),
            topics: d.draw_if(v >= 8, None),
        }
    }
}

impl Draw for OffsetFetchRequestTopics {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            name: d.draw_if((8..=9).contains(&v), String::new()),
            topic_id: d.draw_if(v >= 10, TopicId::ZERO),
            partition_indexes: d.draw_if(v >= 8, Vec::new()),
        }
    }
}

impl Draw for OffsetFetchResponse {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            throttle_time_ms: d.draw_if(v >= 3, 0),
            topics: d.draw_if(v <= 7, Vec::new()),
            error_code: d.draw_if((2..=7).contains(&v), 0),
            groups: d.draw_if(v >= 8, Vec::new()),
        }
    }
}

impl Draw for OffsetFetchResponseTopic {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            name: d.draw_if(v <= 7, String::new()),
            partitions: d.draw_if(v <= 7, Vec::new()),
        }
    }
}

impl Draw for OffsetFetchResponsePartition {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            partition_index: d.draw_if(v <= 7, 0),
            committed_offset: d.draw_if(v <= 7, 0),
            committed_leader_epoch: d.draw_if((5..=7).contains(&v), -1),
            metadata: d.draw_if(v <= 7, None),
            error_code: d.draw_if(v <= 7, 0),
        }
    }
}

impl Draw for OffsetFetchResponseGroup {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            group_id: d.draw_if(v >= 8, String::new()),
            topics: d.draw_if(v >= 8, Vec::new()),
            error_code: d.draw_if(v >= 8, 0),
        }
    }
}

impl Draw for OffsetFetchResponseTopics {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            name: d.draw_if((8..=9).contains(&v), String::new()),
            topic_id: d.draw_if(v >= 10, TopicId::ZERO),
            partitions: d.draw_if(v >= 8, Vec::new()),
        }
    }
}

impl Draw for OffsetFetchResponsePartitions {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            partition_index: d.draw_if(v >= 8, 0),
            committed_offset: d.draw_if(v >= 8, 0),
            committed_leader_epoch: d.draw_if(v >= 8, -1),
            metadata: d.draw_if(v >= 8, None),
            error_code: d.draw_if(v >= 8, 0),
        }
    }
}

impl Draw for FindCoordinatorRequest {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            key: d.draw_if(v <= 3, String::new()),
            key_type: d.draw_if(v >= 1, 0),
            coordinator_keys: d.draw_if(v >= 4, Vec::new()),
        }
    }
}

impl Draw for FindCoordinatorResponse {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            throttle_time_ms: d.draw_if(v >= 1, 0),
            error_code: d.draw_if(v <= 3, 0),
            error_message: d.draw_if((1..=3).contains(&v), None),
            node_id: d.draw_if(v <= 3, 0),
            host: d.draw_if(v <= 3, String::new()),
            port: d.draw_if(v <= 3, 0),
            coordinators: d.draw_if(v >= 4, Vec::new()),
        }
    }
}

impl Draw for Coordinator {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            key: d.draw_if(v >= 4, String::new()),
            node_id: d.draw_if(v >= 4, 0),
            host: d.draw_if(v >= 4, String::new()),
            port: d.draw_if(v >= 4, 0),
            error_code: d.draw_if(v >= 4, 0),
            error_message: d.draw_if(v >= 4, None),
        }
    }
}

impl Draw for JoinGroupRequest {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            group_id: d.draw(),
            session_timeout_ms: d.draw(),
            rebalance_timeout_ms: d.draw_if(v >= 1, -1),
            member_id: d.draw(),
            group_instance_id: d.draw_if(v >= 5, None),
            protocol_type: d.draw(),
            protocols: d.draw(),
            reason: d.draw_if(v >= 8, None),
        }
    }
}

impl Draw for JoinGroupRequestProtocol {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            name: d.draw(),
            metadata: d.draw(),
        }
    }
}

impl Draw for JoinGroupResponse {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            throttle_time_ms: d.draw_if(v >= 2, 0),
            error_code: d.draw(),
            generation_id: d.draw(),
            protocol_type: d.draw_if(v >= 7, None),
            protocol_name: d.draw_nullable(v >= 7),
            leader: d.draw(),
            skip_assignment: d.draw_if(v >= 9, false),
            member_id: d.draw(),
            members: d.draw(),
        }
    }
}

impl Draw for JoinGroupResponseMember {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            member_id: d.draw(),
            group_instance_id: d.draw_if(v >= 5, None),
            metadata: d.draw(),
        }
    }
}

impl Draw for HeartbeatRequest {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            group_id: d.draw(),
            generation_id: d.draw(),
            member_id: d.draw(),
            group_instance_id: d.draw_if(v >= 3, None),
        }
    }
}

impl Draw for HeartbeatResponse {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            throttle_time_ms: d.draw_if(v >= 1, 0),
            error_code: d.draw(),
        }
    }
}

impl Draw for LeaveGroupRequest {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            group_id: d.draw(),
            member_id: d.draw_if(v <= 2, String::new()),
            members: d.draw_if(v >= 3, Vec::new()),
        }
    }
}

impl Draw for MemberIdentity {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            member_id: d.draw_if(v >= 3, String::new()),
            group_instance_id: d.draw_if(v >= 3, None),
            reason: d.draw_if(v >= 5, None),
        }
    }
}

impl Draw for LeaveGroupResponse {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            throttle_time_ms: d.draw_if(v >= 1, 0),
            error_code: d.draw(),
            members: d.draw_if(v >= 3, Vec::new()),
        }
    }
}

impl Draw for MemberResponse {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            member_id: d.draw_if(v >= 3, String::new()),
            group_instance_id: d.draw_if(v >= 3, None),
            error_code: d.draw_if(v >= 3, 0),
        }
    }
}

impl Draw for SyncGroupRequest {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            group_id: d.draw(),
            generation_id: d.draw(),
            member_id: d.draw(),
            group_instance_id: d.draw_if(v >= 3, None),
            protocol_type: d.draw_if(v >= 5, None),
            protocol_name: d.draw_if(v >= 5, None),
            assignments: d.draw(),
        }
    }
}

impl Draw for SyncGroupRequestAssignment {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            member_id: d.draw(),
            assignment: d.draw(),
        }
    }
}

impl Draw for SyncGroupResponse {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            throttle_time_ms: d.draw_if(v >= 1, 0),
            error_code: d.draw(),
            protocol_type: d.draw_if(v >= 5, None),
            protocol_name: d.draw_if(v >= 5, None),
            assignment: d.draw(),
        }
    }
}

impl Draw for DescribeGroupsRequest {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            groups: d.draw(),
            include_authorized_operations: d.draw_if(v >= 3, false),
        }
    }
}

impl Draw for DescribeGroupsResponse {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            throttle_time_ms: d.draw_if(v >= 1, 0),
            groups: d.draw(),
        }
    }
}

impl Draw for DescribedGroup {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            error_code: d.draw(),
            error_message: d.draw_if(v >= 6, None),
            group_id: d.draw(),
            group_state: d.draw(),
            protocol_type: d.draw(),
            protocol_data: d.draw(),
            members: d.draw(),
            authorized_operations: d.draw_if(v >= 3, i32::MIN),
        }
    }
}

impl Draw for DescribedGroupMember {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            member_id: d.draw(),
            group_instance_id: d.draw_if(v >= 4, None),
            client_id: d.draw(),
            client_host: d.draw(),
            member_metadata: d.draw(),
            member_assignment: d.draw(),
        }
    }
}

impl Draw for ListGroupsRequest {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            states_filter: d.draw_if(v >= 4, Vec::new()),
            types_filter: d.draw_if(v >= 5, Vec::new()),
        }
    }
}

impl Draw for ListGroupsResponse {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            throttle_time_ms: d.draw_if(v >= 1, 0),
            error_code: d.draw(),
            groups: d.draw(),
        }
    }
}

impl Draw for ListedGroup {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            group_id: d.draw(),
            protocol_type: d.draw(),
            group_state: d.draw_if(v >= 4, String::new()),
            group_type: d.draw_if(v >= 5, String::new()),
        }
    }
}

impl Draw for SaslHandshakeRequest {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.mechanism = d.draw();
        this
    }
}

impl Draw for SaslHandshakeResponse {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.error_code = d.draw();
        this.mechanisms = d.draw();
        this
    }
}

impl Draw for ApiVersionsRequest {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            client_software_name: d.draw_if(v >= 3, String::new()),
            client_software_version: d.draw_if(v >= 3, String::new()),
        }
    }
}

impl Draw for ApiVersionsV5Request {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        let mut this = Self::default();
        this.client_software_name = d.draw_if(v >= 3, String::new());
        this.client_software_version = d.draw_if(v >= 3, String::new());
        this.cluster_id = d.draw_if(v >= 5, None);
        this.node_id = d.draw_if(v >= 5, -1);
        this
    }
}

impl Draw for ApiVersionsResponse {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            error_code: d.draw(),
            api_keys: d.draw(),
            throttle_time_ms: d.draw_if(v >= 1, 0),
            supported_features: d.draw_if(v >= 3, Vec::new()),
            finalized_features_epoch: d.draw_if(v >= 3, -1),
            finalized_features: d.draw_if(v >= 3, Vec::new()),
            zk_migration_ready: d.draw_if(v >= 3, false),
        }
    }
}

impl Draw for ApiVersion {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            api_key: d.draw(),
            min_version: d.draw(),
            max_version: d.draw(),
        }
    }
}

impl Draw for SupportedFeatureKey {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            name: d.draw(),
            min_version: d.draw(),
            max_version: d.draw(),
        }
    }
}

impl Draw for FinalizedFeatureKey {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            name: d.draw(),
            max_version_level: d.draw(),
            min_version_level: d.draw(),
        }
    }
}

impl Draw for CreateTopicsRequest {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            topics: d.draw(),
            timeout_ms: d.draw(),
            validate_only: d.draw(),
        }
    }
}

impl Draw for CreatableTopic {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            name: d.draw(),
            num_partitions: d.draw(),
            replication_factor: d.draw(),
            assignments: d.draw(),
            configs: d.draw(),
        }
    }
}

impl Draw for CreatableReplicaAssignment {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            partition_index: d.draw(),
            broker_ids: d.draw(),
        }
    }
}

impl Draw for CreatableTopicConfig {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            name: d.draw(),
            value: d.draw(),
        }
    }
}

impl Draw for CreateTopicsResponse {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            throttle_time_ms: d.draw(),
            topics: d.draw(),
        }
    }
}

impl Draw for CreatableTopicResult {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            name: d.draw(),
            topic_id: d.draw_if(v >= 7, TopicId::ZERO),
            error_code: d.draw(),
            error_message: d.draw(),
            num_partitions: d.draw_if(v >= 5, -1),
            replication_factor: d.draw_if(v >= 5, -1),
            configs: d.draw_if(v >= 5, None),
            topic_config_error_code: d.draw_if(v >= 5, 0),
        }
    }
}

impl Draw for CreatableTopicConfigs {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            name: d.draw(),
            value: d.draw(),
            read_only: d.draw(),
            config_source: d.draw(),
            is_sensitive: d.draw(),
        }
    }
}

impl Draw for DeleteTopicsRequest {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            topics: d.draw_if(v >= 6, Vec::new()),
            topic_names: d.draw_if(v <= 5, Vec::new()),
            timeout_ms: d.draw(),
        }
    }
}

impl Draw for DeleteTopicState {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            name: d.draw(),
            topic_id: d.draw(),
        }
    }
}

impl Draw for DeleteTopicsResponse {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            throttle_time_ms: d.draw(),
            responses: d.draw(),
        }
    }
}

impl Draw for DeletableTopicResult {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            name: d.draw_nullable(v >= 6),
            topic_id: d.draw_if(v >= 6, TopicId::ZERO),
            error_code: d.draw(),
            error_message: d.draw_if(v >= 5, None),
        }
    }
}

impl Draw for DeleteRecordsRequest {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            topics: d.draw(),
            timeout_ms: d.draw(),
        }
    }
}

impl Draw for DeleteRecordsTopic {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            name: d.draw(),
            partitions: d.draw(),
        }
    }
}

impl Draw for DeleteRecordsPartition {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            partition_index: d.draw(),
            offset: d.draw(),
        }
    }
}

impl Draw for DeleteRecordsResponse {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            throttle_time_ms: d.draw(),
            topics: d.draw(),
        }
    }
}

impl Draw for DeleteRecordsTopicResult {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            name: d.draw(),
            partitions: d.draw(),
        }
    }
}

impl Draw for DeleteRecordsPartitionResult {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            partition_index: d.draw(),
            low_watermark: d.draw(),
            error_code: d.draw(),
        }
    }
}

impl Draw for InitProducerIdRequest {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            transactional_id: d.draw(),
            transaction_timeout_ms: d.draw(),
            producer_id: d.draw_if(v >= 3, -1),
            producer_epoch: d.draw_if(v >= 3, -1),
        }
    }
}

impl Draw for InitProducerIdResponse {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            throttle_time_ms: d.draw(),
            error_code: d.draw(),
            producer_id: d.draw(),
            producer_epoch: d.draw(),
        }
    }
}

impl Draw for OffsetForLeaderEpochRequest {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            replica_id: d.draw_if(v >= 3, -2),
            topics: d.draw(),
        }
    }
}

impl Draw for OffsetForLeaderTopic {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            topic: d.draw(),
            partitions: d.draw(),
        }
    }
}

impl Draw for OffsetForLeaderPartition {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            partition: d.draw(),
            current_leader_epoch: d.draw(),
            leader_epoch: d.draw(),
        }
    }
}

impl Draw for OffsetForLeaderEpochResponse {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            throttle_time_ms: d.draw(),
            topics: d.draw(),
        }
    }
}

impl Draw for OffsetForLeaderTopicResult {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            topic: d.draw(),
            partitions: d.draw(),
        }
    }
}

impl Draw for OffsetForLeaderPartitionResult {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            error_code: d.draw(),
            partition: d.draw(),
            leader_epoch: d.draw(),
            end_offset: d.draw(),
        }
    }
}

impl Draw for AddPartitionsToTxnRequest {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        let mut this = Self::default();
        this.transactions = d.draw_if(v >= 4, Vec::new());
        this.v3_and_below_transactional_id = d.draw_if(v <= 3, String::new());
        this.v3_and_below_producer_id = d.draw_if(v <= 3, 0);
        this.v3_and_below_producer_epoch = d.draw_if(v <= 3, 0);
        this.v3_and_below_topics = d.draw_if(v <= 3, Vec::new());
        this
    }
}

impl Draw for AddPartitionsToTxnTransaction {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.transactional_id = d.draw();
        this.producer_id = d.draw();
        this.producer_epoch = d.draw();
        this.verify_only = d.draw();
        this.topics = d.draw();
        this
    }
}

impl Draw for TxnTopic {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.name = d.draw();
        this.partitions = d.draw();
        this
    }
}

impl Draw for AddPartitionsToTxnResponse {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        let mut this = Self::default();
        this.throttle_time_ms = d.draw();
        this.error_code = d.draw_if(v >= 4, 0);
        this.results_by_transaction = d.draw_if(v >= 4, Vec::new());
        this.results_by_topic_v3_and_below = d.draw_if(v <= 3, Vec::new());
        this
    }
}

impl Draw for AddPartitionsToTxnResult {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.transactional_id = d.draw();
        this.topic_results = d.draw();
        this
    }
}

impl Draw for TxnPartitionResult {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.partition_index = d.draw();
        this.error_code = d.draw();
        this
    }
}

impl Draw for AddOffsetsToTxnRequest {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.transactional_id = d.draw();
        this.producer_id = d.draw();
        this.producer_epoch = d.draw();
        this.group_id = d.draw();
        this
    }
}

impl Draw for AddOffsetsToTxnResponse {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.throttle_time_ms = d.draw();
        this.error_code = d.draw();
        this
    }
}

impl Draw for EndTxnRequest {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.transactional_id = d.draw();
        this.producer_id = d.draw();
        this.producer_epoch = d.draw();
        this.committed = d.draw();
        this
    }
}

impl Draw for EndTxnResponse {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        let mut this = Self::default();
        this.throttle_time_ms = d.draw();
        this.error_code = d.draw();
        this.producer_id = d.draw_if(v >= 5, -1);
        this.producer_epoch = d.draw_if(v >= 5, -1);
        this
    }
}

impl Draw for WriteTxnMarkersRequest {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.markers = d.draw();
        this
    }
}

impl Draw for WritableTxnMarker {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        let mut this = Self::default();
        this.producer_id = d.draw();
        this.producer_epoch = d.draw();
        this.transaction_result = d.draw();
        this.topics = d.draw();
        this.coordinator_epoch = d.draw();
        this.transaction_version = d.draw_if(v >= 2, 0);
        this
    }
}

impl Draw for WriteTxnMarkersResponse {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.markers = d.draw();
        this
    }
}

impl Draw for WritableTxnMarkerResult {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.producer_id = d.draw();
        this.topics = d.draw();
        this
    }
}

impl Draw for TxnOffsetCommitRequest {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        let mut this = Self::default();
        this.transactional_id = d.draw();
        this.group_id = d.draw();
        this.producer_id = d.draw();
        this.producer_epoch = d.draw();
        this.generation_id = d.draw_if(v >= 3, -1);
        this.member_id = d.draw_if(v >= 3, String::new());
        this.group_instance_id = d.draw_if(v >= 3, None);
        this.topics = d.draw();
        this
    }
}

impl Draw for TxnOffsetCommitRequestTopic {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        let mut this = Self::default();
        this.name = d.draw_if(v <= 5, String::new());
        this.topic_id = d.draw_if(v >= 6, TopicId::ZERO);
        this.partitions = d.draw();
        this
    }
}

impl Draw for TxnOffsetCommitRequestPartition {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        let mut this = Self::default();
        this.partition_index = d.draw();
        this.committed_offset = d.draw();
        this.committed_leader_epoch = d.draw_if(v >= 2, -1);
        this.committed_metadata = d.draw();
        this
    }
}

impl Draw for TxnOffsetCommitResponse {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.throttle_time_ms = d.draw();
        this.topics = d.draw();
        this
    }
}

impl Draw for TxnTopicResult {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        let mut this = Self::default();
        this.name = d.draw_if(v <= 5, String::new());
        this.topic_id = d.draw_if(v >= 6, TopicId::ZERO);
        this.partitions = d.draw();
        this
    }
}

impl Draw for DescribeAclsRequest {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            resource_type_filter: d.draw(),
            resource_name_filter: d.draw(),
            pattern_type_filter: d.draw(),
            principal_filter: d.draw(),
            host_filter: d.draw(),
            operation: d.draw(),
            permission_type: d.draw(),
        }
    }
}

impl Draw for DescribeAclsResponse {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            throttle_time_ms: d.draw(),
            error_code: d.draw(),
            error_message: d.draw(),
            resources: d.draw(),
        }
    }
}

impl Draw for DescribeAclsResource {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            resource_type: d.draw(),
            resource_name: d.draw(),
            pattern_type: d.draw(),
            acls: d.draw(),
        }
    }
}

impl Draw for AclDescription {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            principal: d.draw(),
            host: d.draw(),
            operation: d.draw(),
            permission_type: d.draw(),
        }
    }
}

impl Draw for CreateAclsRequest {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.creations = d.draw();
        this
    }
}

impl Draw for AclCreation {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.resource_type = d.draw();
        this.resource_name = d.draw();
        this.resource_pattern_type = d.draw();
        this.principal = d.draw();
        this.host = d.draw();
        this.operation = d.draw();
        this.permission_type = d.draw();
        this
    }
}

impl Draw for CreateAclsResponse {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.throttle_time_ms = d.draw();
        this.results = d.draw();
        this
    }
}

impl Draw for AclCreationResult {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.error_code = d.draw();
        this.error_message = d.draw();
        this
    }
}

impl Draw for DeleteAclsRequest {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.filters = d.draw();
        this
    }
}

impl Draw for DeleteAclsFilter {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.resource_type_filter = d.draw();
        this.resource_name_filter = d.draw();
        this.pattern_type_filter = d.draw();
        this.principal_filter = d.draw();
        this.host_filter = d.draw();
        this.operation = d.draw();
        this.permission_type = d.draw();
        this
    }
}

impl Draw for DeleteAclsResponse {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.throttle_time_ms = d.draw();
        this.filter_results = d.draw();
        this
    }
}

impl Draw for DeleteAclsFilterResult {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.error_code = d.draw();
        this.error_message = d.draw();
        this.matching_acls = d.draw();
        this
    }
}

impl Draw for DeleteAclsMatchingAcl {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.error_code = d.draw();
        this.error_message = d.draw();
        this.resource_type = d.draw();
        this.resource_name = d.draw();
        this.pattern_type = d.draw();
        this.principal = d.draw();
        this.host = d.draw();
        this.operation = d.draw();
        this.permission_type = d.draw();
        this
    }
}

impl Draw for DescribeConfigsRequest {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            resources: d.draw(),
            include_synonyms: d.draw(),
            include_documentation: d.draw_if(v >= 3, false),
        }
    }
}

impl Draw for DescribeConfigsResource {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            resource_type: d.draw(),
            resource_name: d.draw(),
            configuration_keys: d.draw(),
        }
    }
}

impl Draw for DescribeConfigsResponse {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            throttle_time_ms: d.draw(),
            results: d.draw(),
        }
    }
}

impl Draw for DescribeConfigsResult {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            error_code: d.draw(),
            error_message: d.draw(),
            resource_type: d.draw(),
            resource_name: d.draw(),
            configs: d.draw(),
        }
    }
}

impl Draw for DescribeConfigsResourceResult {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            name: d.draw(),
            value: d.draw(),
            read_only: d.draw(),
            config_source: d.draw(),
            is_sensitive: d.draw(),
            synonyms: d.draw(),
            config_type: d.draw_if(v >= 3, 0),
            documentation: d.draw_if(v >= 3, None),
        }
    }
}

impl Draw for DescribeConfigsSynonym {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            name: d.draw(),
            value: d.draw(),
            source: d.draw(),
        }
    }
}

impl Draw for AlterConfigsRequest {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            resources: d.draw(),
            validate_only: d.draw(),
        }
    }
}

impl Draw for AlterConfigsResource {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            resource_type: d.draw(),
            resource_name: d.draw(),
            configs: d.draw(),
        }
    }
}

impl Draw for AlterableConfig {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            name: d.draw(),
            value: d.draw(),
        }
    }
}

impl Draw for AlterConfigsResponse {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            throttle_time_ms: d.draw(),
            responses: d.draw(),
        }
    }
}

impl Draw for AlterConfigsResourceResponse {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            error_code: d.draw(),
            error_message: d.draw(),
            resource_type: d.draw(),
            resource_name: d.draw(),
        }
    }
}

impl Draw for AlterReplicaLogDirsRequest {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.dirs = d.draw();
        this
    }
}

impl Draw for AlterReplicaLogDir {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.path = d.draw();
        this.topics = d.draw();
        this
    }
}

impl Draw for AlterReplicaLogDirTopic {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.name = d.draw();
        this.partitions = d.draw();
        this
    }
}

impl Draw for AlterReplicaLogDirsResponse {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.throttle_time_ms = d.draw();
        this.results = d.draw();
        this
    }
}

impl Draw for AlterReplicaLogDirTopicResult {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.topic_name = d.draw();
        this.partitions = d.draw();
        this
    }
}

impl Draw for AlterReplicaLogDirPartitionResult {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.partition_index = d.draw();
        this.error_code = d.draw();
        this
    }
}

impl Draw for DescribeLogDirsRequest {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            topics: d.draw(),
        }
    }
}

impl Draw for DescribableLogDirTopic {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            topic: d.draw(),
            partitions: d.draw(),
        }
    }
}

impl Draw for DescribeLogDirsResponse {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            throttle_time_ms: d.draw(),
            error_code: d.draw_if(v >= 3, 0),
            results: d.draw(),
        }
    }
}

impl Draw for DescribeLogDirsResult {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            error_code: d.draw(),
            log_dir: d.draw(),
            topics: d.draw(),
            total_bytes: d.draw_if(v >= 4, -1),
            usable_bytes: d.draw_if(v >= 4, -1),
            is_cordoned: d.draw_if(v >= 5, false),
        }
    }
}

impl Draw for DescribeLogDirsTopic {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            name: d.draw(),
            partitions: d.draw(),
        }
    }
}

impl Draw for DescribeLogDirsPartition {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            partition_index: d.draw(),
            partition_size: d.draw(),
            offset_lag: d.draw(),
            is_future_key: d.draw(),
            compacted_to: d.draw_if(v >= 2, 0),
            compacted_bytes: d.draw_if(v >= 2, 0),
        }
    }
}

impl Draw for SaslAuthenticateRequest {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.auth_bytes = d.draw();
        this
    }
}

impl Draw for SaslAuthenticateResponse {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        let mut this = Self::default();
        this.error_code = d.draw();
        this.error_message = d.draw();
        this.auth_bytes = d.draw();
        this.session_lifetime_ms = d.draw_if(v >= 1, 0);
        this
    }
}

impl Draw for CreatePartitionsRequest {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            topics: d.draw(),
            timeout_ms: d.draw(),
            validate_only: d.draw(),
        }
    }
}

impl Draw for CreatePartitionsTopic {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            name: d.draw(),
            count: d.draw(),
            assignments: d.draw(),
        }
    }
}

impl Draw for CreatePartitionsAssignment {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            broker_ids: d.draw(),
        }
    }
}

impl Draw for CreatePartitionsResponse {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            throttle_time_ms: d.draw(),
            results: d.draw(),
        }
    }
}

impl Draw for CreatePartitionsTopicResult {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            name: d.draw(),
            error_code: d.draw(),
            error_message: d.draw(),
        }
    }
}

impl Draw for DeleteGroupsRequest {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            groups_names: d.draw(),
        }
    }
}

impl Draw for DeleteGroupsResponse {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            throttle_time_ms: d.draw(),
            results: d.draw(),
        }
    }
}

impl Draw for DeletableGroupResult {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            group_id: d.draw(),
            error_code: d.draw(),
        }
    }
}

impl Draw for DeleteGroupsV3Response {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.throttle_time_ms = d.draw();
        this.results = d.draw();
        this
    }
}

impl Draw for DeleteGroupsV3Result {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        let mut this = Self::default();
        this.group_id = d.draw();
        this.error_code = d.draw();
        this.error_message = d.draw_if(v >= 3, None);
        this
    }
}

impl Draw for ElectLeadersRequest {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        let mut this = Self::default();
        this.election_type = d.draw_if(v >= 1, 0);
        this.topic_partitions = d.draw();
        this.timeout_ms = d.draw();
        this
    }
}

impl Draw for ElectLeadersTopic {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.topic = d.draw();
        this.partitions = d.draw();
        this
    }
}

impl Draw for ElectLeadersResponse {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        let mut this = Self::default();
        this.throttle_time_ms = d.draw();
        this.error_code = d.draw_if(v >= 1, 0);
        this.replica_election_results = d.draw();
        this
    }
}

impl Draw for ElectLeadersTopicResult {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.topic = d.draw();
        this.partition_result = d.draw();
        this
    }
}

impl Draw for ElectLeadersPartitionResult {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        let mut this = Self::default();
        this.partition_id = d.draw();
        this.error_code = d.draw();
        this.error_message = d.draw();
        this.new_leader = d.draw_if(v >= 2, -1);
        this.replicas = d.draw_if(v >= 2, Vec::new());
        this
    }
}

impl Draw for ElectLeadersReplica {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.broker_id = d.draw();
        this.is_running = d.draw();
        this.log_end_offset = d.draw();
        this.is_damaged = d.draw();
        this.gap_start_offset = d.draw();
        this.gap_end_offset = d.draw();
        this
    }
}

impl Draw for IncrementalAlterConfigsRequest {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            resources: d.draw(),
            validate_only: d.draw(),
        }
    }
}

impl Draw for IncrementalAlterConfigsResource {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            resource_type: d.draw(),
            resource_name: d.draw(),
            configs: d.draw(),
        }
    }
}

impl Draw for IncrementalAlterableConfig {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            name: d.draw(),
            config_operation: d.draw(),
            value: d.draw(),
        }
    }
}

impl Draw for IncrementalAlterConfigsResponse {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            throttle_time_ms: d.draw(),
            responses: d.draw(),
        }
    }
}

impl Draw for AlterPartitionReassignmentsRequest {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        let mut this = Self::default();
        this.timeout_ms = d.draw();
        this.allow_replication_factor_change = d.draw_if(v >= 1, true);
        this.topics = d.draw();
        this
    }
}

impl Draw for ReassignableTopic {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.name = d.draw();
        this.partitions = d.draw();
        this
    }
}

impl Draw for ReassignablePartition {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.partition_index = d.draw();
        this.replicas = d.draw();
        this.replication_factor = d.draw();
        this.unpin = d.draw();
        this
    }
}

impl Draw for AlterPartitionReassignmentsResponse {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        let mut this = Self::default();
        this.throttle_time_ms = d.draw();
        this.allow_replication_factor_change = d.draw_if(v >= 1, true);
        this.error_code = d.draw();
        this.error_message = d.draw();
        this.responses = d.draw();
        this
    }
}

impl Draw for ReassignableTopicResponse {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.name = d.draw();
        this.partitions = d.draw();
        this
    }
}

impl Draw for ReassignablePartitionResponse {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.partition_index = d.draw();
        this.error_code = d.draw();
        this.error_message = d.draw();
        this
    }
}

impl Draw for ListPartitionReassignmentsRequest {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            timeout_ms: d.draw(),
            topics: d.draw(),
        }
    }
}

impl Draw for ListPartitionReassignmentsTopics {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            name: d.draw(),
            partition_indexes: d.draw(),
        }
    }
}

impl Draw for ListPartitionReassignmentsResponse {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            throttle_time_ms: d.draw(),
            error_code: d.draw(),
            error_message: d.draw(),
            topics: d.draw(),
        }
    }
}

impl Draw for OngoingTopicReassignment {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            name: d.draw(),
            partitions: d.draw(),
        }
    }
}

impl Draw for OngoingPartitionReassignment {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            partition_index: d.draw(),
            replicas: d.draw(),
            adding_replicas: d.draw(),
            removing_replicas: d.draw(),
        }
    }
}

impl Draw for DescribeMovesRequest {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.timeout_ms = d.draw();
        this.topics = d.draw();
        this.include_progress = d.draw();
        this
    }
}

impl Draw for DescribeMovesResponse {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.throttle_time_ms = d.draw();
        this.error_code = d.draw();
        this.error_message = d.draw();
        this.topics = d.draw();
        this.balancer = d.draw();
        this.is_balancer_blocked = d.draw();
        this.pinned_partitions = d.draw();
        this.balancer_rate = d.draw();
        this.broker_rates = d.draw();
        this.heal_delay_ms = d.draw();
        this.past_disk_limit = d.draw();
        this.growing_topics = d.draw();
        this
    }
}

impl Draw for DescribeMovesRate {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.broker_id = d.draw();
        this.name = d.draw();
        this.rate = d.draw();
        this
    }
}

impl Draw for DescribeMovesTopic {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.name = d.draw();
        this.partitions = d.draw();
        this
    }
}

impl Draw for DescribeMovesPartition {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.partition_index = d.draw();
        this.replicas = d.draw();
        this.adding_replicas = d.draw();
        this.removing_replicas = d.draw();
        this.cause = d.draw();
        this.state = d.draw();
        this.is_stalled = d.draw();
        this.remaining_bytes = d.draw();
        this
    }
}

impl Draw for OffsetDeleteRequest {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            group_id: d.draw(),
            topics: d.draw(),
        }
    }
}

impl Draw for OffsetDeleteRequestTopic {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            name: d.draw(),
            partitions: d.draw(),
        }
    }
}

impl Draw for OffsetDeleteRequestPartition {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            partition_index: d.draw(),
        }
    }
}

impl Draw for OffsetDeleteResponse {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            error_code: d.draw(),
            throttle_time_ms: d.draw(),
            topics: d.draw(),
        }
    }
}

impl Draw for OffsetDeleteResponseTopic {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            name: d.draw(),
            partitions: d.draw(),
        }
    }
}

impl Draw for OffsetDeleteResponsePartition {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            partition_index: d.draw(),
            error_code: d.draw(),
        }
    }
}

impl Draw for DescribeClientQuotasRequest {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            components: d.draw(),
            strict: d.draw(),
        }
    }
}

impl Draw for ComponentData {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            entity_type: d.draw(),
            match_type: d.draw(),
            match_name: d.draw(),
        }
    }
}

impl Draw for DescribeClientQuotasResponse {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            throttle_time_ms: d.draw(),
            error_code: d.draw(),
            error_message: d.draw(),
            entries: d.draw(),
        }
    }
}

impl Draw for EntryData {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            entity: d.draw(),
            values: d.draw(),
        }
    }
}

impl Draw for EntityData {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            entity_type: d.draw(),
            entity_name: d.draw(),
        }
    }
}

impl Draw for ValueData {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            key: d.draw(),
            value: d.draw(),
        }
    }
}

impl Draw for AlterClientQuotasRequest {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.entries = d.draw();
        this.validate_only = d.draw();
        this
    }
}

impl Draw for ClientQuotaAlteration {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.entity = d.draw();
        this.ops = d.draw();
        this
    }
}

impl Draw for ClientQuotaOperation {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.key = d.draw();
        this.value = d.draw();
        this.remove = d.draw();
        this
    }
}

impl Draw for AlterClientQuotasResponse {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.throttle_time_ms = d.draw();
        this.entries = d.draw();
        this
    }
}

impl Draw for ClientQuotaAlterationResult {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.error_code = d.draw();
        this.error_message = d.draw();
        this.entity = d.draw();
        this
    }
}

impl Draw for DescribeUserScramCredentialsRequest {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            users: d.draw(),
        }
    }
}

impl Draw for UserName {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            name: d.draw(),
        }
    }
}

impl Draw for DescribeUserScramCredentialsResponse {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            throttle_time_ms: d.draw(),
            error_code: d.draw(),
            error_message: d.draw(),
            results: d.draw(),
        }
    }
}

impl Draw for DescribeUserScramCredentialsResult {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            user: d.draw(),
            error_code: d.draw(),
            error_message: d.draw(),
            credential_infos: d.draw(),
        }
    }
}

impl Draw for CredentialInfo {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            mechanism: d.draw(),
            iterations: d.draw(),
        }
    }
}

impl Draw for AlterUserScramCredentialsRequest {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.deletions = d.draw();
        this.upsertions = d.draw();
        this
    }
}

impl Draw for ScramCredentialDeletion {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.name = d.draw();
        this.mechanism = d.draw();
        this
    }
}

impl Draw for ScramCredentialUpsertion {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.name = d.draw();
        this.mechanism = d.draw();
        this.iterations = d.draw();
        this.salt = d.draw();
        this.salted_password = d.draw();
        this
    }
}

impl Draw for AlterUserScramCredentialsResponse {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.throttle_time_ms = d.draw();
        this.results = d.draw();
        this
    }
}

impl Draw for AlterUserScramCredentialsResult {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.user = d.draw();
        this.error_code = d.draw();
        this.error_message = d.draw();
        this
    }
}

impl Draw for DescribeQuorumRequest {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            topics: d.draw(),
        }
    }
}

impl Draw for DescribeQuorumTopic {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            topic_name: d.draw(),
            partitions: d.draw(),
        }
    }
}

impl Draw for DescribeQuorumPartition {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            partition_index: d.draw(),
        }
    }
}

impl Draw for DescribeQuorumResponse {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            error_code: d.draw(),
            error_message: d.draw_if(v >= 2, None),
            topics: d.draw(),
            nodes: d.draw_if(v >= 2, Vec::new()),
        }
    }
}

impl Draw for DescribeQuorumTopicState {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            topic_name: d.draw(),
            partitions: d.draw(),
        }
    }
}

impl Draw for DescribeQuorumPartitionState {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            partition_index: d.draw(),
            error_code: d.draw(),
            error_message: d.draw_if(v >= 2, None),
            leader_id: d.draw(),
            leader_epoch: d.draw(),
            high_watermark: d.draw(),
            current_voters: d.draw(),
            observers: d.draw(),
        }
    }
}

impl Draw for DescribeQuorumReplica {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            replica_id: d.draw(),
            replica_directory_id: d.draw_if(v >= 2, TopicId::ZERO),
            log_end_offset: d.draw(),
            last_fetch_timestamp: d.draw_if(v >= 1, -1),
            last_caught_up_timestamp: d.draw_if(v >= 1, -1),
        }
    }
}

impl Draw for DescribeQuorumNode {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            node_id: d.draw(),
            listeners: d.draw(),
        }
    }
}

impl Draw for DescribeQuorumListener {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            name: d.draw(),
            host: d.draw(),
            port: d.draw(),
        }
    }
}

impl Draw for UpdateFeaturesRequest {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            timeout_ms: d.draw(),
            feature_updates: d.draw(),
            validate_only: d.draw_if(v >= 1, false),
        }
    }
}

impl Draw for FeatureUpdateKey {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            feature: d.draw(),
            max_version_level: d.draw(),
            allow_downgrade: d.draw_if(v <= 0, false),
            upgrade_type: d.draw_if(v >= 1, 1),
        }
    }
}

impl Draw for UpdateFeaturesResponse {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            throttle_time_ms: d.draw(),
            error_code: d.draw(),
            error_message: d.draw(),
            results: d.draw_if(v <= 1, Vec::new()),
        }
    }
}

impl Draw for UpdatableFeatureResult {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            feature: d.draw(),
            error_code: d.draw(),
            error_message: d.draw(),
        }
    }
}

impl Draw for DescribeClusterRequest {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            include_cluster_authorized_operations: d.draw(),
            endpoint_type: d.draw_if(v >= 1, 1),
        }
    }
}

impl Draw for DescribeClusterResponse {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        Self {
            throttle_time_ms: d.draw(),
            error_code: d.draw(),
            error_message: d.draw(),
            endpoint_type: d.draw_if(v >= 1, 1),
            cluster_id: d.draw(),
            controller_id: d.draw(),
            brokers: d.draw(),
            cluster_authorized_operations: d.draw(),
        }
    }
}

impl Draw for DescribeClusterBroker {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            broker_id: d.draw(),
            host: d.draw(),
            port: d.draw(),
            rack: d.draw(),
        }
    }
}

impl Draw for DescribeClusterV2Request {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        let mut this = Self::default();
        this.include_cluster_authorized_operations = d.draw();
        this.endpoint_type = d.draw_if(v >= 1, 1);
        this.include_fenced_brokers = d.draw_if(v >= 2, false);
        this.include_members = d.draw();
        this.include_tiers = d.draw();
        this.include_pause = d.draw();
        this.backup = d.draw();
        this
    }
}

impl Draw for DescribeClusterV2Response {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        let mut this = Self::default();
        this.throttle_time_ms = d.draw();
        this.error_code = d.draw();
        this.error_message = d.draw();
        this.endpoint_type = d.draw_if(v >= 1, 1);
        this.cluster_id = d.draw();
        this.controller_id = d.draw();
        this.brokers = d.draw();
        this.cluster_authorized_operations = d.draw();
        this.members = d.draw();
        this.wanted_voters = d.draw();
        this.tiers = d.draw();
        this.is_paused = d.draw();
        this.backup = d.draw();
        this
    }
}

impl Draw for DescribeClusterTiers {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.topic = d.draw();
        this.partition_index = d.draw();
        this.is_leader = d.draw();
        this.log_start_offset = d.draw();
        this.local_start_offset = d.draw();
        this.tiered_end_offset = d.draw();
        this.local_bytes = d.draw();
        this.remote_bytes = d.draw();
        this.remote_segments = d.draw();
        this.pending_bytes = d.draw();
        this
    }
}

impl Draw for DescribeClusterMember {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.node_id = d.draw();
        this.roles = d.draw();
        this.rack = d.draw();
        this.peer_address = d.draw();
        this.is_running = d.draw();
        this.is_draining = d.draw();
        this.is_disk_full = d.draw();
        this.draining_replicas = d.draw();
        this.problem = d.draw();
        this.store_health = d.draw();
        this.store_error = d.draw();
        this.store_error_age_ms = d.draw();
        this.unreachable_from = d.draw();
        this.warnings = d.draw();
        this
    }
}

impl Draw for DescribeClusterV2Broker {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        let mut this = Self::default();
        this.broker_id = d.draw();
        this.host = d.draw();
        this.port = d.draw();
        this.rack = d.draw();
        this.is_fenced = d.draw_if(v >= 2, false);
        this
    }
}

impl Draw for DescribeProducersRequest {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            topics: d.draw(),
        }
    }
}

impl Draw for TopicRequest {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            name: d.draw(),
            partition_indexes: d.draw(),
        }
    }
}

impl Draw for DescribeProducersResponse {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            throttle_time_ms: d.draw(),
            topics: d.draw(),
        }
    }
}

impl Draw for TopicResponse {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            name: d.draw(),
            partitions: d.draw(),
        }
    }
}

impl Draw for PartitionResponse {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            partition_index: d.draw(),
            error_code: d.draw(),
            error_message: d.draw(),
            active_producers: d.draw(),
        }
    }
}

impl Draw for ProducerState {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            producer_id: d.draw(),
            producer_epoch: d.draw(),
            last_sequence: d.draw(),
            last_timestamp: d.draw(),
            coordinator_epoch: d.draw(),
            current_txn_start_offset: d.draw(),
        }
    }
}

impl Draw for UnregisterBrokerRequest {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.broker_id = d.draw();
        this.action = d.draw();
        this
    }
}

impl Draw for UnregisterBrokerResponse {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.throttle_time_ms = d.draw();
        this.error_code = d.draw();
        this.error_message = d.draw();
        this
    }
}

impl Draw for DescribeTransactionsRequest {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.transactional_ids = d.draw();
        this
    }
}

impl Draw for DescribeTransactionsResponse {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.throttle_time_ms = d.draw();
        this.transaction_states = d.draw();
        this
    }
}

impl Draw for DescribedTransaction {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.error_code = d.draw();
        this.transactional_id = d.draw();
        this.transaction_state = d.draw();
        this.transaction_timeout_ms = d.draw();
        this.transaction_start_time_ms = d.draw();
        this.producer_id = d.draw();
        this.producer_epoch = d.draw();
        this.topics = d.draw();
        this
    }
}

impl Draw for ListTransactionsRequest {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        let mut this = Self::default();
        this.state_filters = d.draw();
        this.producer_id_filters = d.draw();
        this.duration_filter = d.draw_if(v >= 1, -1);
        this.transactional_id_pattern = d.draw_if(v >= 2, None);
        this
    }
}

impl Draw for ListTransactionsResponse {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.throttle_time_ms = d.draw();
        this.error_code = d.draw();
        this.unknown_state_filters = d.draw();
        this.transaction_states = d.draw();
        this
    }
}

impl Draw for ListedTransaction {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.transactional_id = d.draw();
        this.producer_id = d.draw();
        this.transaction_state = d.draw();
        this
    }
}

impl Draw for ConsumerGroupHeartbeatRequest {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        let mut this = Self::default();
        this.group_id = d.draw();
        this.member_id = d.draw();
        this.member_epoch = d.draw();
        this.instance_id = d.draw();
        this.rack_id = d.draw();
        this.rebalance_timeout_ms = d.draw();
        this.subscribed_topic_names = d.draw();
        this.subscribed_topic_regex = d.draw_if(v >= 1, None);
        this.server_assignor = d.draw();
        this.topic_partitions = d.draw();
        this
    }
}

impl Draw for GroupHeartbeatTopic {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.topic_id = d.draw();
        this.partitions = d.draw();
        this
    }
}

impl Draw for ConsumerGroupHeartbeatResponse {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.throttle_time_ms = d.draw();
        this.error_code = d.draw();
        this.error_message = d.draw();
        this.member_id = d.draw();
        this.member_epoch = d.draw();
        this.heartbeat_interval_ms = d.draw();
        this.assignment = d.draw();
        this
    }
}

impl Draw for GroupHeartbeatAssignment {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.topic_partitions = d.draw();
        this
    }
}

impl Draw for ConsumerGroupDescribeRequest {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.group_ids = d.draw();
        this.include_authorized_operations = d.draw();
        this
    }
}

impl Draw for ConsumerGroupDescribeResponse {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.throttle_time_ms = d.draw();
        this.groups = d.draw();
        this
    }
}

impl Draw for DescribedConsumerGroup {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.error_code = d.draw();
        this.error_message = d.draw();
        this.group_id = d.draw();
        this.group_state = d.draw();
        this.group_epoch = d.draw();
        this.assignment_epoch = d.draw();
        this.assignor_name = d.draw();
        this.members = d.draw();
        this.authorized_operations = d.draw();
        this
    }
}

impl Draw for DescribedConsumerGroupMember {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        let mut this = Self::default();
        this.member_id = d.draw();
        this.instance_id = d.draw();
        this.rack_id = d.draw();
        this.member_epoch = d.draw();
        this.client_id = d.draw();
        this.client_host = d.draw();
        this.subscribed_topic_names = d.draw();
        this.subscribed_topic_regex = d.draw();
        this.assignment = d.draw();
        this.target_assignment = d.draw();
        this.member_type = d.draw_if(v >= 1, -1);
        this
    }
}

impl Draw for DescribedAssignment {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.topic_partitions = d.draw();
        this
    }
}

impl Draw for DescribedAssignmentTopic {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.topic_id = d.draw();
        this.topic_name = d.draw();
        this.partitions = d.draw();
        this
    }
}

impl Draw for ListConfigResourcesRequest {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        let mut this = Self::default();
        this.resource_types = d.draw_if(v >= 1, Vec::new());
        this
    }
}

impl Draw for ListConfigResourcesResponse {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.throttle_time_ms = d.draw();
        this.error_code = d.draw();
        this.config_resources = d.draw();
        this
    }
}

impl Draw for ListedConfigResource {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        let mut this = Self::default();
        this.resource_name = d.draw();
        this.resource_type = d.draw_if(v >= 1, 16);
        this
    }
}

impl Draw for DescribeTopicPartitionsRequest {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.topics = d.draw();
        this.response_partition_limit = d.draw();
        this.cursor = d.draw();
        this
    }
}

impl Draw for DescribeTopicPartitionsTopic {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.name = d.draw();
        this
    }
}

impl Draw for PartitionCursor {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.topic_name = d.draw();
        this.partition_index = d.draw();
        this
    }
}

impl Draw for DescribeTopicPartitionsResponse {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.throttle_time_ms = d.draw();
        this.topics = d.draw();
        this.next_cursor = d.draw();
        this
    }
}

impl Draw for DescribeTopicPartitionsResult {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.error_code = d.draw();
        this.name = d.draw();
        this.topic_id = d.draw();
        this.is_internal = d.draw();
        this.partitions = d.draw();
        this.topic_authorized_operations = d.draw();
        this
    }
}

impl Draw for DescribeTopicPartitionsPartition {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.error_code = d.draw();
        this.partition_index = d.draw();
        this.leader_id = d.draw();
        this.leader_epoch = d.draw();
        this.replica_nodes = d.draw();
        this.isr_nodes = d.draw();
        this.eligible_leader_replicas = d.draw();
        this.last_known_elr = d.draw();
        this.offline_replicas = d.draw();
        this
    }
}

impl Draw for ShareGroupHeartbeatRequest {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.group_id = d.draw();
        this.member_id = d.draw();
        this.member_epoch = d.draw();
        this.rack_id = d.draw();
        this.subscribed_topic_names = d.draw();
        this
    }
}

impl Draw for ShareGroupHeartbeatResponse {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.throttle_time_ms = d.draw();
        this.error_code = d.draw();
        this.error_message = d.draw();
        this.member_id = d.draw();
        this.member_epoch = d.draw();
        this.heartbeat_interval_ms = d.draw();
        this.assignment = d.draw();
        this
    }
}

impl Draw for ShareGroupDescribeRequest {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.group_ids = d.draw();
        this.include_authorized_operations = d.draw();
        this
    }
}

impl Draw for ShareGroupDescribeResponse {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.throttle_time_ms = d.draw();
        this.groups = d.draw();
        this
    }
}

impl Draw for DescribedShareGroup {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.error_code = d.draw();
        this.error_message = d.draw();
        this.group_id = d.draw();
        this.group_state = d.draw();
        this.group_epoch = d.draw();
        this.assignment_epoch = d.draw();
        this.assignor_name = d.draw();
        this.members = d.draw();
        this.authorized_operations = d.draw();
        this
    }
}

impl Draw for DescribedShareGroupMember {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.member_id = d.draw();
        this.rack_id = d.draw();
        this.member_epoch = d.draw();
        this.client_id = d.draw();
        this.client_host = d.draw();
        this.subscribed_topic_names = d.draw();
        this.assignment = d.draw();
        this
    }
}

impl Draw for ShareFetchRequest {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        let mut this = Self::default();
        this.group_id = d.draw();
        this.member_id = d.draw();
        this.share_session_epoch = d.draw();
        this.max_wait_ms = d.draw();
        this.min_bytes = d.draw();
        this.max_bytes = d.draw();
        this.max_records = d.draw();
        this.batch_size = d.draw();
        this.share_acquire_mode = d.draw_if(v >= 2, 0);
        this.is_renew_ack = d.draw_if(v >= 2, false);
        this.topics = d.draw();
        this.forgotten_topics_data = d.draw();
        this
    }
}

impl Draw for ShareFetchTopic {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.topic_id = d.draw();
        this.partitions = d.draw();
        this
    }
}

impl Draw for ShareFetchPartition {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.partition_index = d.draw();
        this.acknowledgement_batches = d.draw();
        this
    }
}

impl Draw for AcknowledgementBatch {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.first_offset = d.draw();
        this.last_offset = d.draw();
        this.acknowledge_types = d.draw();
        this
    }
}

impl Draw for ShareForgottenTopic {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.topic_id = d.draw();
        this.partitions = d.draw();
        this
    }
}

impl Draw for ShareFetchResponse {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.throttle_time_ms = d.draw();
        this.error_code = d.draw();
        this.error_message = d.draw();
        this.acquisition_lock_timeout_ms = d.draw();
        this.responses = d.draw();
        this.node_endpoints = d.draw();
        this.is_loading = d.draw();
        this
    }
}

impl Draw for ShareFetchTopicResponse {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.topic_id = d.draw();
        this.partitions = d.draw();
        this
    }
}

impl Draw for ShareFetchPartitionResponse {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.partition_index = d.draw();
        this.error_code = d.draw();
        this.error_message = d.draw();
        this.acknowledge_error_code = d.draw();
        this.acknowledge_error_message = d.draw();
        this.current_leader = d.draw();
        this.records = d.draw();
        this.acquired_records = d.draw();
        this
    }
}

impl Draw for AcquiredRecords {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.first_offset = d.draw();
        this.last_offset = d.draw();
        this.delivery_count = d.draw();
        this
    }
}

impl Draw for ShareAcknowledgeRequest {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        let mut this = Self::default();
        this.group_id = d.draw();
        this.member_id = d.draw();
        this.share_session_epoch = d.draw();
        this.is_renew_ack = d.draw_if(v >= 2, false);
        this.topics = d.draw();
        this
    }
}

impl Draw for ShareAcknowledgeResponse {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        let mut this = Self::default();
        this.throttle_time_ms = d.draw();
        this.error_code = d.draw();
        this.error_message = d.draw();
        this.acquisition_lock_timeout_ms = d.draw_if(v >= 2, 0);
        this.responses = d.draw();
        this.node_endpoints = d.draw();
        this
    }
}

impl Draw for ShareAcknowledgeTopicResponse {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.topic_id = d.draw();
        this.partitions = d.draw();
        this
    }
}

impl Draw for ShareAcknowledgePartitionResponse {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.partition_index = d.draw();
        this.error_code = d.draw();
        this.error_message = d.draw();
        this.current_leader = d.draw();
        this
    }
}

impl Draw for AddRaftVoterRequest {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            cluster_id: d.draw(),
            timeout_ms: d.draw(),
            voter_id: d.draw(),
            voter_directory_id: d.draw(),
            listeners: d.draw(),
        }
    }
}

impl Draw for AddRaftVoterListener {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            name: d.draw(),
            host: d.draw(),
            port: d.draw(),
        }
    }
}

impl Draw for AddRaftVoterResponse {
    fn draw(d: &mut Drawer) -> Self {
        Self {
            throttle_time_ms: d.draw(),
            error_code: d.draw(),
            error_message: d.draw(),
        }
    }
}

impl Draw for RemoveRaftVoterRequest {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.cluster_id = d.draw();
        this.voter_id = d.draw();
        this.voter_directory_id = d.draw();
        this
    }
}

impl Draw for RemoveRaftVoterResponse {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.throttle_time_ms = d.draw();
        this.error_code = d.draw();
        this.error_message = d.draw();
        this
    }
}

impl Draw for DescribeShareGroupOffsetsRequest {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.groups = d.draw();
        this
    }
}

impl Draw for DescribeShareGroupOffsetsRequestGroup {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.group_id = d.draw();
        this.topics = d.draw();
        this
    }
}

impl Draw for DescribeShareGroupOffsetsRequestTopic {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.topic_name = d.draw();
        this.partitions = d.draw();
        this
    }
}

impl Draw for DescribeShareGroupOffsetsResponse {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.throttle_time_ms = d.draw();
        this.groups = d.draw();
        this
    }
}

impl Draw for DescribeShareGroupOffsetsResponseGroup {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.group_id = d.draw();
        this.topics = d.draw();
        this.error_code = d.draw();
        this.error_message = d.draw();
        this
    }
}

impl Draw for DescribeShareGroupOffsetsResponseTopic {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.topic_name = d.draw();
        this.topic_id = d.draw();
        this.partitions = d.draw();
        this
    }
}

impl Draw for DescribeShareGroupOffsetsResponsePartition {
    fn draw(d: &mut Drawer) -> Self {
        let v = d.version;
        let mut this = Self::default();
        this.partition_index = d.draw();
        this.start_offset = d.draw();
        this.leader_epoch = d.draw();
        this.lag = d.draw_if(v >= 1, -1);
        this.error_code = d.draw();
        this.error_message = d.draw();
        this
    }
}

impl Draw for AlterShareGroupOffsetsRequest {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.group_id = d.draw();
        this.topics = d.draw();
        this
    }
}

impl Draw for AlterShareGroupOffsetsRequestTopic {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.topic_name = d.draw();
        this.partitions = d.draw();
        this
    }
}

impl Draw for AlterShareGroupOffsetsRequestPartition {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.partition_index = d.draw();
        this.start_offset = d.draw();
        this
    }
}

impl Draw for AlterShareGroupOffsetsResponse {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.throttle_time_ms = d.draw();
        this.error_code = d.draw();
        this.error_message = d.draw();
        this.responses = d.draw();
        this
    }
}

impl Draw for AlterShareGroupOffsetsResponseTopic {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.topic_name = d.draw();
        this.topic_id = d.draw();
        this.partitions = d.draw();
        this
    }
}

impl Draw for AlterShareGroupOffsetsResponsePartition {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.partition_index = d.draw();
        this.error_code = d.draw();
        this.error_message = d.draw();
        this
    }
}

impl Draw for DeleteShareGroupOffsetsRequest {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.group_id = d.draw();
        this.topics = d.draw();
        this
    }
}

impl Draw for DeleteShareGroupOffsetsRequestTopic {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.topic_name = d.draw();
        this
    }
}

impl Draw for DeleteShareGroupOffsetsResponse {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.throttle_time_ms = d.draw();
        this.error_code = d.draw();
        this.error_message = d.draw();
        this.responses = d.draw();
        this
    }
}

impl Draw for DeleteShareGroupOffsetsResponseTopic {
    fn draw(d: &mut Drawer) -> Self {
        let mut this = Self::default();
        this.topic_name = d.draw();
        this.topic_id = d.draw();
        this.error_code = d.draw();
        this.error_message = d.draw();
        this
    }
}
