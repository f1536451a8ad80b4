//! Finds the error codes in a response, at any depth.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::kafka::messages::*;
use crate::kafka::{Response, ResponseBody};

impl Response {
    /// Calls `visit` with each nonzero error code that the response carries in its version.
    pub fn for_each_error(&self, mut visit: impl FnMut(i16)) {
        let mut visit = |code| if code != 0 { visit(code) };
        match &self.body {
            ResponseBody::Produce(body) => produce_response(body, self.api_version, &mut visit),
            ResponseBody::Fetch(body) => fetch_response(body, self.api_version, &mut visit),
            ResponseBody::ListOffsets(body) => list_offsets_response(body, self.api_version, &mut visit),
            ResponseBody::Metadata(body) => metadata_response(body, self.api_version, &mut visit),
            ResponseBody::OffsetCommit(body) => offset_commit_response(body, self.api_version, &mut visit),
            ResponseBody::OffsetFetch(body) => offset_fetch_response(body, self.api_version, &mut visit),
            ResponseBody::FindCoordinator(body) => find_coordinator_response(body, self.api_version, &mut visit),
            ResponseBody::JoinGroup(body) => join_group_response(body, self.api_version, &mut visit),
            ResponseBody::Heartbeat(body) => heartbeat_response(body, self.api_version, &mut visit),
            ResponseBody::LeaveGroup(body) => leave_group_response(body, self.api_version, &mut visit),
            ResponseBody::SyncGroup(body) => sync_group_response(body, self.api_version, &mut visit),
            ResponseBody::DescribeGroups(body) => describe_groups_response(body, self.api_version, &mut visit),
            ResponseBody::ListGroups(body) => list_groups_response(body, self.api_version, &mut visit),
            ResponseBody::SaslHandshake(body) => sasl_handshake_response(body, self.api_version, &mut visit),
            ResponseBody::ApiVersions(body) => api_versions_response(body, self.api_version, &mut visit),
            ResponseBody::CreateTopics(body) => create_topics_response(body, self.api_version, &mut visit),
            ResponseBody::DeleteTopics(body) => delete_topics_response(body, self.api_version, &mut visit),
            ResponseBody::DeleteRecords(body) => delete_records_response(body, self.api_version, &mut visit),
            ResponseBody::InitProducerId(body) => init_producer_id_response(body, self.api_version, &mut visit),
            ResponseBody::OffsetForLeaderEpoch(body) => offset_for_leader_epoch_response(body, self.api_version, &mut visit),
            ResponseBody::AddPartitionsToTxn(body) => add_partitions_to_txn_response(body, self.api_version, &mut visit),
            ResponseBody::AddOffsetsToTxn(body) => add_offsets_to_txn_response(body, self.api_version, &mut visit),
            ResponseBody::EndTxn(body) => end_txn_response(body, self.api_version, &mut visit),
            ResponseBody::WriteTxnMarkers(body) => write_txn_markers_response(body, self.api_version, &mut visit),
            ResponseBody::TxnOffsetCommit(body) => txn_offset_commit_response(body, self.api_version, &mut visit),
            ResponseBody::DescribeAcls(body) => describe_acls_response(body, self.api_version, &mut visit),
            ResponseBody::CreateAcls(body) => create_acls_response(body, self.api_version, &mut visit),
            ResponseBody::DeleteAcls(body) => delete_acls_response(body, self.api_version, &mut visit),
            ResponseBody::DescribeConfigs(body) => describe_configs_response(body, self.api_version, &mut visit),
            ResponseBody::AlterConfigs(body) => alter_configs_response(body, self.api_version, &mut visit),
            ResponseBody::AlterReplicaLogDirs(body) => alter_replica_log_dirs_response(body, self.api_version, &mut visit),
            ResponseBody::DescribeLogDirs(body) => describe_log_dirs_response(body, self.api_version, &mut visit),
            ResponseBody::SaslAuthenticate(body) => sasl_authenticate_response(body, self.api_version, &mut visit),
            ResponseBody::CreatePartitions(body) => create_partitions_response(body, self.api_version, &mut visit),
            ResponseBody::DeleteGroups(body) => delete_groups_response(body, self.api_version, &mut visit),
            ResponseBody::DeleteGroupsV3(body) => delete_groups_v3_response(body, self.api_version, &mut visit),
            ResponseBody::ElectLeaders(body) => elect_leaders_response(body, self.api_version, &mut visit),
            ResponseBody::IncrementalAlterConfigs(body) => incremental_alter_configs_response(body, self.api_version, &mut visit),
            ResponseBody::AlterPartitionReassignments(body) => alter_partition_reassignments_response(body, self.api_version, &mut visit),
            ResponseBody::ListPartitionReassignments(body) => list_partition_reassignments_response(body, self.api_version, &mut visit),
            ResponseBody::DescribeMoves(body) => describe_moves_response(body, self.api_version, &mut visit),
            ResponseBody::OffsetDelete(body) => offset_delete_response(body, self.api_version, &mut visit),
            ResponseBody::DescribeClientQuotas(body) => describe_client_quotas_response(body, self.api_version, &mut visit),
            ResponseBody::AlterClientQuotas(body) => alter_client_quotas_response(body, self.api_version, &mut visit),
            ResponseBody::DescribeUserScramCredentials(body) => describe_user_scram_credentials_response(body, self.api_version, &mut visit),
            ResponseBody::AlterUserScramCredentials(body) => alter_user_scram_credentials_response(body, self.api_version, &mut visit),
            ResponseBody::DescribeQuorum(body) => describe_quorum_response(body, self.api_version, &mut visit),
            ResponseBody::UpdateFeatures(body) => update_features_response(body, self.api_version, &mut visit),
            ResponseBody::DescribeCluster(body) => describe_cluster_response(body, self.api_version, &mut visit),
            ResponseBody::DescribeClusterV2(body) => describe_cluster_v2_response(body, self.api_version, &mut visit),
            ResponseBody::DescribeProducers(body) => describe_producers_response(body, self.api_version, &mut visit),
            ResponseBody::UnregisterBroker(body) => unregister_broker_response(body, self.api_version, &mut visit),
            ResponseBody::DescribeTransactions(body) => describe_transactions_response(body, self.api_version, &mut visit),
            ResponseBody::ListTransactions(body) => list_transactions_response(body, self.api_version, &mut visit),
            ResponseBody::ConsumerGroupHeartbeat(body) => consumer_group_heartbeat_response(body, self.api_version, &mut visit),
            ResponseBody::ConsumerGroupDescribe(body) => consumer_group_describe_response(body, self.api_version, &mut visit),
            ResponseBody::ListConfigResources(body) => list_config_resources_response(body, self.api_version, &mut visit),
            ResponseBody::DescribeTopicPartitions(body) => describe_topic_partitions_response(body, self.api_version, &mut visit),
            ResponseBody::ShareGroupHeartbeat(body) => share_group_heartbeat_response(body, self.api_version, &mut visit),
            ResponseBody::ShareGroupDescribe(body) => share_group_describe_response(body, self.api_version, &mut visit),
            ResponseBody::ShareFetch(body) => share_fetch_response(body, self.api_version, &mut visit),
            ResponseBody::ShareAcknowledge(body) => share_acknowledge_response(body, self.api_version, &mut visit),
            ResponseBody::AddRaftVoter(body) => add_raft_voter_response(body, self.api_version, &mut visit),
            ResponseBody::RemoveRaftVoter(body) => remove_raft_voter_response(body, self.api_version, &mut visit),
            ResponseBody::DescribeShareGroupOffsets(body) => describe_share_group_offsets_response(body, self.api_version, &mut visit),
            ResponseBody::AlterShareGroupOffsets(body) => alter_share_group_offsets_response(body, self.api_version, &mut visit),
            ResponseBody::DeleteShareGroupOffsets(body) => delete_share_group_offsets_response(body, self.api_version, &mut visit),
        }
    }
}

fn produce_response(this: &ProduceResponse, v: i16, visit: &mut impl FnMut(i16)) {
    this.responses.iter().for_each(|it| topic_produce_response(it, v, visit));
}

fn topic_produce_response(this: &TopicProduceResponse, v: i16, visit: &mut impl FnMut(i16)) {
    this.partition_responses.iter().for_each(|it| partition_produce_response(it, v, visit));
}

fn partition_produce_response(this: &PartitionProduceResponse, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn fetch_response(this: &FetchResponse, v: i16, visit: &mut impl FnMut(i16)) {
    if v >= 7 {
        visit(this.error_code);
    }
    this.responses.iter().for_each(|it| fetchable_topic_response(it, v, visit));
}

fn fetchable_topic_response(this: &FetchableTopicResponse, v: i16, visit: &mut impl FnMut(i16)) {
    this.partitions.iter().for_each(|it| partition_data(it, v, visit));
}

fn partition_data(this: &PartitionData, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn list_offsets_response(this: &ListOffsetsResponse, v: i16, visit: &mut impl FnMut(i16)) {
    this.topics.iter().for_each(|it| list_offsets_topic_response(it, v, visit));
}

fn list_offsets_topic_response(this: &ListOffsetsTopicResponse, v: i16, visit: &mut impl FnMut(i16)) {
    this.partitions.iter().for_each(|it| list_offsets_partition_response(it, v, visit));
}

fn list_offsets_partition_response(this: &ListOffsetsPartitionResponse, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn metadata_response(this: &MetadataResponse, v: i16, visit: &mut impl FnMut(i16)) {
    this.topics.iter().for_each(|it| metadata_response_topic(it, v, visit));
    if v >= 13 {
        visit(this.error_code);
    }
}

fn metadata_response_topic(this: &MetadataResponseTopic, v: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
    this.partitions.iter().for_each(|it| metadata_response_partition(it, v, visit));
}

fn metadata_response_partition(this: &MetadataResponsePartition, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn offset_commit_response(this: &OffsetCommitResponse, v: i16, visit: &mut impl FnMut(i16)) {
    this.topics.iter().for_each(|it| offset_commit_response_topic(it, v, visit));
}

fn offset_commit_response_topic(this: &OffsetCommitResponseTopic, v: i16, visit: &mut impl FnMut(i16)) {
    this.partitions.iter().for_each(|it| offset_commit_response_partition(it, v, visit));
}

fn offset_commit_response_partition(this: &OffsetCommitResponsePartition, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn offset_fetch_response(this: &OffsetFetchResponse, v: i16, visit: &mut impl FnMut(i16)) {
    if v <= 7 {
        this.topics.iter().for_each(|it| offset_fetch_response_topic(it, v, visit));
    }
    if (2..=7).contains(&v) {
        visit(this.error_code);
    }
    if v >= 8 {
        this.groups.iter().for_each(|it| offset_fetch_response_group(it, v, visit));
    }
}

fn offset_fetch_response_topic(this: &OffsetFetchResponseTopic, v: i16, visit: &mut impl FnMut(i16)) {
    if v <= 7 {
        this.partitions.iter().for_each(|it| offset_fetch_response_partition(it, v, visit));
    }
}

fn offset_fetch_response_partition(this: &OffsetFetchResponsePartition, v: i16, visit: &mut impl FnMut(i16)) {
    if v <= 7 {
        visit(this.error_code);
    }
}

fn offset_fetch_response_group(this: &OffsetFetchResponseGroup, v: i16, visit: &mut impl FnMut(i16)) {
    if v >= 8 {
        this.topics.iter().for_each(|it| offset_fetch_response_topics(it, v, visit));
    }
    if v >= 8 {
        visit(this.error_code);
    }
}

fn offset_fetch_response_topics(this: &OffsetFetchResponseTopics, v: i16, visit: &mut impl FnMut(i16)) {
    if v >= 8 {
        this.partitions.iter().for_each(|it| offset_fetch_response_partitions(it, v, visit));
    }
}

fn offset_fetch_response_partitions(this: &OffsetFetchResponsePartitions, v: i16, visit: &mut impl FnMut(i16)) {
    if v >= 8 {
        visit(this.error_code);
    }
}

fn find_coordinator_response(this: &FindCoordinatorResponse, v: i16, visit: &mut impl FnMut(i16)) {
    if v <= 3 {
        visit(this.error_code);
    }
    if v >= 4 {
        this.coordinators.iter().for_each(|it| coordinator(it, v, visit));
    }
}

fn coordinator(this: &Coordinator, v: i16, visit: &mut impl FnMut(i16)) {
    if v >= 4 {
        visit(this.error_code);
    }
}

fn join_group_response(this: &JoinGroupResponse, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn heartbeat_response(this: &HeartbeatResponse, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn leave_group_response(this: &LeaveGroupResponse, v: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
    if v >= 3 {
        this.members.iter().for_each(|it| member_response(it, v, visit));
    }
}

fn member_response(this: &MemberResponse, v: i16, visit: &mut impl FnMut(i16)) {
    if v >= 3 {
        visit(this.error_code);
    }
}

fn sync_group_response(this: &SyncGroupResponse, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn describe_groups_response(this: &DescribeGroupsResponse, v: i16, visit: &mut impl FnMut(i16)) {
    this.groups.iter().for_each(|it| described_group(it, v, visit));
}

fn described_group(this: &DescribedGroup, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn list_groups_response(this: &ListGroupsResponse, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn sasl_handshake_response(this: &SaslHandshakeResponse, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn api_versions_response(this: &ApiVersionsResponse, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn create_topics_response(this: &CreateTopicsResponse, v: i16, visit: &mut impl FnMut(i16)) {
    this.topics.iter().for_each(|it| creatable_topic_result(it, v, visit));
}

fn creatable_topic_result(this: &CreatableTopicResult, v: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
    if v >= 5 {
        visit(this.topic_config_error_code);
    }
}

fn delete_topics_response(this: &DeleteTopicsResponse, v: i16, visit: &mut impl FnMut(i16)) {
    this.responses.iter().for_each(|it| deletable_topic_result(it, v, visit));
}

fn deletable_topic_result(this: &DeletableTopicResult, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn delete_records_response(this: &DeleteRecordsResponse, v: i16, visit: &mut impl FnMut(i16)) {
    this.topics.iter().for_each(|it| delete_records_topic_result(it, v, visit));
}

fn delete_records_topic_result(this: &DeleteRecordsTopicResult, v: i16, visit: &mut impl FnMut(i16)) {
    this.partitions.iter().for_each(|it| delete_records_partition_result(it, v, visit));
}

fn delete_records_partition_result(this: &DeleteRecordsPartitionResult, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn init_producer_id_response(this: &InitProducerIdResponse, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn offset_for_leader_epoch_response(this: &OffsetForLeaderEpochResponse, v: i16, visit: &mut impl FnMut(i16)) {
    this.topics.iter().for_each(|it| offset_for_leader_topic_result(it, v, visit));
}

fn offset_for_leader_topic_result(this: &OffsetForLeaderTopicResult, v: i16, visit: &mut impl FnMut(i16)) {
    this.partitions.iter().for_each(|it| offset_for_leader_partition_result(it, v, visit));
}

fn offset_for_leader_partition_result(this: &OffsetForLeaderPartitionResult, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn add_partitions_to_txn_response(this: &AddPartitionsToTxnResponse, v: i16, visit: &mut impl FnMut(i16)) {
    if v >= 4 {
        visit(this.error_code);
    }
    if v >= 4 {
        this.results_by_transaction.iter().for_each(|it| add_partitions_to_txn_result(it, v, visit));
    }
    if v <= 3 {
        this.results_by_topic_v3_and_below.iter().for_each(|it| txn_topic_result(it, v, visit));
    }
}

fn add_partitions_to_txn_result(this: &AddPartitionsToTxnResult, v: i16, visit: &mut impl FnMut(i16)) {
    this.topic_results.iter().for_each(|it| txn_topic_result(it, v, visit));
}

fn txn_partition_result(this: &TxnPartitionResult, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn add_offsets_to_txn_response(this: &AddOffsetsToTxnResponse, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn end_txn_response(this: &EndTxnResponse, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn write_txn_markers_response(this: &WriteTxnMarkersResponse, v: i16, visit: &mut impl FnMut(i16)) {
    this.markers.iter().for_each(|it| writable_txn_marker_result(it, v, visit));
}

fn writable_txn_marker_result(this: &WritableTxnMarkerResult, v: i16, visit: &mut impl FnMut(i16)) {
    this.topics.iter().for_each(|it| txn_topic_result(it, v, visit));
}

fn txn_offset_commit_response(this: &TxnOffsetCommitResponse, v: i16, visit: &mut impl FnMut(i16)) {
    this.topics.iter().for_each(|it| txn_topic_result(it, v, visit));
}

fn txn_topic_result(this: &TxnTopicResult, v: i16, visit: &mut impl FnMut(i16)) {
    this.partitions.iter().for_each(|it| txn_partition_result(it, v, visit));
}

fn describe_acls_response(this: &DescribeAclsResponse, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn create_acls_response(this: &CreateAclsResponse, v: i16, visit: &mut impl FnMut(i16)) {
    this.results.iter().for_each(|it| acl_creation_result(it, v, visit));
}

fn acl_creation_result(this: &AclCreationResult, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn delete_acls_response(this: &DeleteAclsResponse, v: i16, visit: &mut impl FnMut(i16)) {
    this.filter_results.iter().for_each(|it| delete_acls_filter_result(it, v, visit));
}

fn delete_acls_filter_result(this: &DeleteAclsFilterResult, v: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
    this.matching_acls.iter().for_each(|it| delete_acls_matching_acl(it, v, visit));
}

fn delete_acls_matching_acl(this: &DeleteAclsMatchingAcl, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn describe_configs_response(this: &DescribeConfigsResponse, v: i16, visit: &mut impl FnMut(i16)) {
    this.results.iter().for_each(|it| describe_configs_result(it, v, visit));
}

fn describe_configs_result(this: &DescribeConfigsResult, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn alter_configs_response(this: &AlterConfigsResponse, v: i16, visit: &mut impl FnMut(i16)) {
    this.responses.iter().for_each(|it| alter_configs_resource_response(it, v, visit));
}

fn alter_configs_resource_response(this: &AlterConfigsResourceResponse, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn alter_replica_log_dirs_response(this: &AlterReplicaLogDirsResponse, v: i16, visit: &mut impl FnMut(i16)) {
    this.results.iter().for_each(|it| alter_replica_log_dir_topic_result(it, v, visit));
}

fn alter_replica_log_dir_topic_result(this: &AlterReplicaLogDirTopicResult, v: i16, visit: &mut impl FnMut(i16)) {
    this.partitions.iter().for_each(|it| alter_replica_log_dir_partition_result(it, v, visit));
}

fn alter_replica_log_dir_partition_result(this: &AlterReplicaLogDirPartitionResult, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn describe_log_dirs_response(this: &DescribeLogDirsResponse, v: i16, visit: &mut impl FnMut(i16)) {
    if v >= 3 {
        visit(this.error_code);
    }
    this.results.iter().for_each(|it| describe_log_dirs_result(it, v, visit));
}

fn describe_log_dirs_result(this: &DescribeLogDirsResult, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn sasl_authenticate_response(this: &SaslAuthenticateResponse, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn create_partitions_response(this: &CreatePartitionsResponse, v: i16, visit: &mut impl FnMut(i16)) {
    this.results.iter().for_each(|it| create_partitions_topic_result(it, v, visit));
}

fn create_partitions_topic_result(this: &CreatePartitionsTopicResult, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn delete_groups_response(this: &DeleteGroupsResponse, v: i16, visit: &mut impl FnMut(i16)) {
    this.results.iter().for_each(|it| deletable_group_result(it, v, visit));
}

fn deletable_group_result(this: &DeletableGroupResult, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn delete_groups_v3_response(this: &DeleteGroupsV3Response, v: i16, visit: &mut impl FnMut(i16)) {
    this.results.iter().for_each(|it| delete_groups_v3_result(it, v, visit));
}

fn delete_groups_v3_result(this: &DeleteGroupsV3Result, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn elect_leaders_response(this: &ElectLeadersResponse, v: i16, visit: &mut impl FnMut(i16)) {
    if v >= 1 {
        visit(this.error_code);
    }
    this.replica_election_results.iter().for_each(|it| elect_leaders_topic_result(it, v, visit));
}

fn elect_leaders_topic_result(this: &ElectLeadersTopicResult, v: i16, visit: &mut impl FnMut(i16)) {
    this.partition_result.iter().for_each(|it| elect_leaders_partition_result(it, v, visit));
}

fn elect_leaders_partition_result(this: &ElectLeadersPartitionResult, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn incremental_alter_configs_response(this: &IncrementalAlterConfigsResponse, v: i16, visit: &mut impl FnMut(i16)) {
    this.responses.iter().for_each(|it| alter_configs_resource_response(it, v, visit));
}

fn alter_partition_reassignments_response(this: &AlterPartitionReassignmentsResponse, v: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
    this.responses.iter().for_each(|it| reassignable_topic_response(it, v, visit));
}

fn reassignable_topic_response(this: &ReassignableTopicResponse, v: i16, visit: &mut impl FnMut(i16)) {
    this.partitions.iter().for_each(|it| reassignable_partition_response(it, v, visit));
}

fn reassignable_partition_response(this: &ReassignablePartitionResponse, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn list_partition_reassignments_response(this: &ListPartitionReassignmentsResponse, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn describe_moves_response(this: &DescribeMovesResponse, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn offset_delete_response(this: &OffsetDeleteResponse, v: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
    this.topics.iter().for_each(|it| offset_delete_response_topic(it, v, visit));
}

fn offset_delete_response_topic(this: &OffsetDeleteResponseTopic, v: i16, visit: &mut impl FnMut(i16)) {
    this.partitions.iter().for_each(|it| offset_delete_response_partition(it, v, visit));
}

fn offset_delete_response_partition(this: &OffsetDeleteResponsePartition, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn describe_client_quotas_response(this: &DescribeClientQuotasResponse, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn alter_client_quotas_response(this: &AlterClientQuotasResponse, v: i16, visit: &mut impl FnMut(i16)) {
    this.entries.iter().for_each(|it| client_quota_alteration_result(it, v, visit));
}

fn client_quota_alteration_result(this: &ClientQuotaAlterationResult, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn describe_user_scram_credentials_response(this: &DescribeUserScramCredentialsResponse, v: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
    this.results.iter().for_each(|it| describe_user_scram_credentials_result(it, v, visit));
}

fn describe_user_scram_credentials_result(this: &DescribeUserScramCredentialsResult, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn alter_user_scram_credentials_response(this: &AlterUserScramCredentialsResponse, v: i16, visit: &mut impl FnMut(i16)) {
    this.results.iter().for_each(|it| alter_user_scram_credentials_result(it, v, visit));
}

fn alter_user_scram_credentials_result(this: &AlterUserScramCredentialsResult, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn describe_quorum_response(this: &DescribeQuorumResponse, v: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
    this.topics.iter().for_each(|it| describe_quorum_topic_state(it, v, visit));
}

fn describe_quorum_topic_state(this: &DescribeQuorumTopicState, v: i16, visit: &mut impl FnMut(i16)) {
    this.partitions.iter().for_each(|it| describe_quorum_partition_state(it, v, visit));
}

fn describe_quorum_partition_state(this: &DescribeQuorumPartitionState, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn update_features_response(this: &UpdateFeaturesResponse, v: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
    if v <= 1 {
        this.results.iter().for_each(|it| updatable_feature_result(it, v, visit));
    }
}

fn updatable_feature_result(this: &UpdatableFeatureResult, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn describe_cluster_response(this: &DescribeClusterResponse, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn describe_cluster_v2_response(this: &DescribeClusterV2Response, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn describe_producers_response(this: &DescribeProducersResponse, v: i16, visit: &mut impl FnMut(i16)) {
    this.topics.iter().for_each(|it| topic_response(it, v, visit));
}

fn topic_response(this: &TopicResponse, v: i16, visit: &mut impl FnMut(i16)) {
    this.partitions.iter().for_each(|it| partition_response(it, v, visit));
}

fn partition_response(this: &PartitionResponse, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn unregister_broker_response(this: &UnregisterBrokerResponse, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn describe_transactions_response(this: &DescribeTransactionsResponse, v: i16, visit: &mut impl FnMut(i16)) {
    this.transaction_states.iter().for_each(|it| described_transaction(it, v, visit));
}

fn described_transaction(this: &DescribedTransaction, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn list_transactions_response(this: &ListTransactionsResponse, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn consumer_group_heartbeat_response(this: &ConsumerGroupHeartbeatResponse, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn consumer_group_describe_response(this: &ConsumerGroupDescribeResponse, v: i16, visit: &mut impl FnMut(i16)) {
    this.groups.iter().for_each(|it| described_consumer_group(it, v, visit));
}

fn described_consumer_group(this: &DescribedConsumerGroup, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn list_config_resources_response(this: &ListConfigResourcesResponse, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn describe_topic_partitions_response(this: &DescribeTopicPartitionsResponse, v: i16, visit: &mut impl FnMut(i16)) {
    this.topics.iter().for_each(|it| describe_topic_partitions_result(it, v, visit));
}

fn describe_topic_partitions_result(this: &DescribeTopicPartitionsResult, v: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
    this.partitions.iter().for_each(|it| describe_topic_partitions_partition(it, v, visit));
}

fn describe_topic_partitions_partition(this: &DescribeTopicPartitionsPartition, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn share_group_heartbeat_response(this: &ShareGroupHeartbeatResponse, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn share_group_describe_response(this: &ShareGroupDescribeResponse, v: i16, visit: &mut impl FnMut(i16)) {
    this.groups.iter().for_each(|it| described_share_group(it, v, visit));
}

fn described_share_group(this: &DescribedShareGroup, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn share_fetch_response(this: &ShareFetchResponse, v: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
    this.responses.iter().for_each(|it| share_fetch_topic_response(it, v, visit));
}

fn share_fetch_topic_response(this: &ShareFetchTopicResponse, v: i16, visit: &mut impl FnMut(i16)) {
    this.partitions.iter().for_each(|it| share_fetch_partition_response(it, v, visit));
}

fn share_fetch_partition_response(this: &ShareFetchPartitionResponse, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
    visit(this.acknowledge_error_code);
}

fn share_acknowledge_response(this: &ShareAcknowledgeResponse, v: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
    this.responses.iter().for_each(|it| share_acknowledge_topic_response(it, v, visit));
}

fn share_acknowledge_topic_response(this: &ShareAcknowledgeTopicResponse, v: i16, visit: &mut impl FnMut(i16)) {
    this.partitions.iter().for_each(|it| share_acknowledge_partition_response(it, v, visit));
}

fn share_acknowledge_partition_response(this: &ShareAcknowledgePartitionResponse, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn add_raft_voter_response(this: &AddRaftVoterResponse, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn remove_raft_voter_response(this: &RemoveRaftVoterResponse, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn describe_share_group_offsets_response(this: &DescribeShareGroupOffsetsResponse, v: i16, visit: &mut impl FnMut(i16)) {
    this.groups.iter().for_each(|it| describe_share_group_offsets_response_group(it, v, visit));
}

fn describe_share_group_offsets_response_group(this: &DescribeShareGroupOffsetsResponseGroup, v: i16, visit: &mut impl FnMut(i16)) {
    this.topics.iter().for_each(|it| describe_share_group_offsets_response_topic(it, v, visit));
    visit(this.error_code);
}

fn describe_share_group_offsets_response_topic(this: &DescribeShareGroupOffsetsResponseTopic, v: i16, visit: &mut impl FnMut(i16)) {
    this.partitions.iter().for_each(|it| describe_share_group_offsets_response_partition(it, v, visit));
}

fn describe_share_group_offsets_response_partition(this: &DescribeShareGroupOffsetsResponsePartition, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn alter_share_group_offsets_response(this: &AlterShareGroupOffsetsResponse, v: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
    this.responses.iter().for_each(|it| alter_share_group_offsets_response_topic(it, v, visit));
}

fn alter_share_group_offsets_response_topic(this: &AlterShareGroupOffsetsResponseTopic, v: i16, visit: &mut impl FnMut(i16)) {
    this.partitions.iter().for_each(|it| alter_share_group_offsets_response_partition(it, v, visit));
}

fn alter_share_group_offsets_response_partition(this: &AlterShareGroupOffsetsResponsePartition, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}

fn delete_share_group_offsets_response(this: &DeleteShareGroupOffsetsResponse, v: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
    this.responses.iter().for_each(|it| delete_share_group_offsets_response_topic(it, v, visit));
}

fn delete_share_group_offsets_response_topic(this: &DeleteShareGroupOffsetsResponseTopic, _: i16, visit: &mut impl FnMut(i16)) {
    visit(this.error_code);
}
