//! The supported APIs, their versions, and their request and response bodies.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use std::ops::RangeInclusive;

use crate::kafka::messages::*;
use crate::kafka::wire::{Flaw, Reader, Writer};

/// A supported Kafka API. The discriminant is its API key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[repr(i16)]
pub enum ApiKey {
    /// Produce (0).
    Produce = 0,
    /// Fetch (1).
    Fetch = 1,
    /// ListOffsets (2).
    ListOffsets = 2,
    /// Metadata (3).
    Metadata = 3,
    /// OffsetCommit (8).
    OffsetCommit = 8,
    /// OffsetFetch (9).
    OffsetFetch = 9,
    /// FindCoordinator (10).
    FindCoordinator = 10,
    /// JoinGroup (11).
    JoinGroup = 11,
    /// Heartbeat (12).
    Heartbeat = 12,
    /// LeaveGroup (13).
    LeaveGroup = 13,
    /// SyncGroup (14).
    SyncGroup = 14,
    /// DescribeGroups (15).
    DescribeGroups = 15,
    /// ListGroups (16).
    ListGroups = 16,
    /// SaslHandshake (17).
    SaslHandshake = 17,
    /// ApiVersions (18).
    ApiVersions = 18,
    /// CreateTopics (19).
    CreateTopics = 19,
    /// DeleteTopics (20).
    DeleteTopics = 20,
    /// DeleteRecords (21).
    DeleteRecords = 21,
    /// InitProducerId (22).
    InitProducerId = 22,
    /// OffsetForLeaderEpoch (23).
    OffsetForLeaderEpoch = 23,
    /// AddPartitionsToTxn (24).
    AddPartitionsToTxn = 24,
    /// AddOffsetsToTxn (25).
    AddOffsetsToTxn = 25,
    /// EndTxn (26).
    EndTxn = 26,
    /// WriteTxnMarkers (27).
    WriteTxnMarkers = 27,
    /// TxnOffsetCommit (28).
    TxnOffsetCommit = 28,
    /// DescribeAcls (29).
    DescribeAcls = 29,
    /// CreateAcls (30).
    CreateAcls = 30,
    /// DeleteAcls (31).
    DeleteAcls = 31,
    /// DescribeConfigs (32).
    DescribeConfigs = 32,
    /// AlterConfigs (33).
    AlterConfigs = 33,
    /// AlterReplicaLogDirs (34).
    AlterReplicaLogDirs = 34,
    /// DescribeLogDirs (35).
    DescribeLogDirs = 35,
    /// SaslAuthenticate (36).
    SaslAuthenticate = 36,
    /// CreatePartitions (37).
    CreatePartitions = 37,
    /// DeleteGroups (42).
    DeleteGroups = 42,
    /// ElectLeaders (43).
    ElectLeaders = 43,
    /// IncrementalAlterConfigs (44).
    IncrementalAlterConfigs = 44,
    /// AlterPartitionReassignments (45).
    AlterPartitionReassignments = 45,
    /// ListPartitionReassignments (46).
    ListPartitionReassignments = 46,
    /// OffsetDelete (47).
    OffsetDelete = 47,
    /// DescribeClientQuotas (48).
    DescribeClientQuotas = 48,
    /// AlterClientQuotas (49).
    AlterClientQuotas = 49,
    /// DescribeUserScramCredentials (50).
    DescribeUserScramCredentials = 50,
    /// AlterUserScramCredentials (51).
    AlterUserScramCredentials = 51,
    /// DescribeQuorum (55).
    DescribeQuorum = 55,
    /// UpdateFeatures (57).
    UpdateFeatures = 57,
    /// DescribeCluster (60).
    DescribeCluster = 60,
    /// DescribeProducers (61).
    DescribeProducers = 61,
    /// UnregisterBroker (64).
    UnregisterBroker = 64,
    /// DescribeTransactions (65).
    DescribeTransactions = 65,
    /// ListTransactions (66).
    ListTransactions = 66,
    /// ConsumerGroupHeartbeat (68).
    ConsumerGroupHeartbeat = 68,
    /// ConsumerGroupDescribe (69).
    ConsumerGroupDescribe = 69,
    /// ListConfigResources (74).
    ListConfigResources = 74,
    /// DescribeTopicPartitions (75).
    DescribeTopicPartitions = 75,
    /// ShareGroupHeartbeat (76).
    ShareGroupHeartbeat = 76,
    /// ShareGroupDescribe (77).
    ShareGroupDescribe = 77,
    /// ShareFetch (78).
    ShareFetch = 78,
    /// ShareAcknowledge (79).
    ShareAcknowledge = 79,
    /// AddRaftVoter (80).
    AddRaftVoter = 80,
    /// RemoveRaftVoter (81).
    RemoveRaftVoter = 81,
    /// DescribeShareGroupOffsets (90).
    DescribeShareGroupOffsets = 90,
    /// AlterShareGroupOffsets (91).
    AlterShareGroupOffsets = 91,
    /// DeleteShareGroupOffsets (92).
    DeleteShareGroupOffsets = 92,
}

/// The APIs advertised in ApiVersions, in key order, with their lowest and highest versions.
pub const SUPPORTED: &[(ApiKey, i16, i16)] = &[
    (ApiKey::Produce, 0, 13),
    (ApiKey::Fetch, 4, 16),
    (ApiKey::ListOffsets, 1, 11),
    (ApiKey::Metadata, 0, 13),
    (ApiKey::OffsetCommit, 2, 10),
    (ApiKey::OffsetFetch, 1, 10),
    (ApiKey::FindCoordinator, 0, 6),
    (ApiKey::JoinGroup, 0, 9),
    (ApiKey::Heartbeat, 0, 4),
    (ApiKey::LeaveGroup, 0, 5),
    (ApiKey::SyncGroup, 0, 5),
    (ApiKey::DescribeGroups, 0, 6),
    (ApiKey::ListGroups, 0, 5),
    (ApiKey::SaslHandshake, 0, 1),
    (ApiKey::ApiVersions, 0, 5),
    (ApiKey::CreateTopics, 2, 7),
    (ApiKey::DeleteTopics, 1, 6),
    (ApiKey::DeleteRecords, 0, 2),
    (ApiKey::InitProducerId, 0, 5),
    (ApiKey::OffsetForLeaderEpoch, 2, 4),
    (ApiKey::AddPartitionsToTxn, 0, 5),
    (ApiKey::AddOffsetsToTxn, 0, 4),
    (ApiKey::EndTxn, 0, 5),
    (ApiKey::WriteTxnMarkers, 1, 2),
    (ApiKey::TxnOffsetCommit, 0, 6),
    (ApiKey::DescribeAcls, 1, 3),
    (ApiKey::CreateAcls, 1, 3),
    (ApiKey::DeleteAcls, 1, 3),
    (ApiKey::DescribeConfigs, 1, 4),
    (ApiKey::AlterConfigs, 0, 2),
    (ApiKey::AlterReplicaLogDirs, 1, 2),
    (ApiKey::DescribeLogDirs, 1, 5),
    (ApiKey::SaslAuthenticate, 0, 2),
    (ApiKey::CreatePartitions, 0, 3),
    (ApiKey::DeleteGroups, 0, 3),
    (ApiKey::ElectLeaders, 0, 2),
    (ApiKey::IncrementalAlterConfigs, 0, 1),
    (ApiKey::AlterPartitionReassignments, 0, 1),
    (ApiKey::ListPartitionReassignments, 0, 0),
    (ApiKey::OffsetDelete, 0, 0),
    (ApiKey::DescribeClientQuotas, 0, 1),
    (ApiKey::AlterClientQuotas, 0, 1),
    (ApiKey::DescribeUserScramCredentials, 0, 0),
    (ApiKey::AlterUserScramCredentials, 0, 0),
    (ApiKey::DescribeQuorum, 0, 2),
    (ApiKey::UpdateFeatures, 0, 2),
    (ApiKey::DescribeCluster, 0, 2),
    (ApiKey::DescribeProducers, 0, 0),
    (ApiKey::UnregisterBroker, 0, 0),
    (ApiKey::DescribeTransactions, 0, 0),
    (ApiKey::ListTransactions, 0, 2),
    (ApiKey::ConsumerGroupHeartbeat, 0, 1),
    (ApiKey::ConsumerGroupDescribe, 0, 1),
    (ApiKey::ListConfigResources, 0, 1),
    (ApiKey::DescribeTopicPartitions, 0, 0),
    (ApiKey::ShareGroupHeartbeat, 1, 1),
    (ApiKey::ShareGroupDescribe, 1, 1),
    (ApiKey::ShareFetch, 1, 2),
    (ApiKey::ShareAcknowledge, 1, 2),
    (ApiKey::AddRaftVoter, 0, 0),
    (ApiKey::RemoveRaftVoter, 0, 0),
    (ApiKey::DescribeShareGroupOffsets, 0, 1),
    (ApiKey::AlterShareGroupOffsets, 0, 0),
    (ApiKey::DeleteShareGroupOffsets, 0, 0),
];

impl ApiKey {
    /// Returns the API with this key, if it is supported.
    pub const fn from_code(code: i16) -> Option<Self> {
        match code {
            0 => Some(Self::Produce),
            1 => Some(Self::Fetch),
            2 => Some(Self::ListOffsets),
            3 => Some(Self::Metadata),
            8 => Some(Self::OffsetCommit),
            9 => Some(Self::OffsetFetch),
            10 => Some(Self::FindCoordinator),
            11 => Some(Self::JoinGroup),
            12 => Some(Self::Heartbeat),
            13 => Some(Self::LeaveGroup),
            14 => Some(Self::SyncGroup),
            15 => Some(Self::DescribeGroups),
            16 => Some(Self::ListGroups),
            17 => Some(Self::SaslHandshake),
            18 => Some(Self::ApiVersions),
            19 => Some(Self::CreateTopics),
            20 => Some(Self::DeleteTopics),
            21 => Some(Self::DeleteRecords),
            22 => Some(Self::InitProducerId),
            23 => Some(Self::OffsetForLeaderEpoch),
            24 => Some(Self::AddPartitionsToTxn),
            25 => Some(Self::AddOffsetsToTxn),
            26 => Some(Self::EndTxn),
            27 => Some(Self::WriteTxnMarkers),
            28 => Some(Self::TxnOffsetCommit),
            29 => Some(Self::DescribeAcls),
            30 => Some(Self::CreateAcls),
            31 => Some(Self::DeleteAcls),
            32 => Some(Self::DescribeConfigs),
            33 => Some(Self::AlterConfigs),
            34 => Some(Self::AlterReplicaLogDirs),
            35 => Some(Self::DescribeLogDirs),
            36 => Some(Self::SaslAuthenticate),
            37 => Some(Self::CreatePartitions),
            42 => Some(Self::DeleteGroups),
            43 => Some(Self::ElectLeaders),
            44 => Some(Self::IncrementalAlterConfigs),
            45 => Some(Self::AlterPartitionReassignments),
            46 => Some(Self::ListPartitionReassignments),
            47 => Some(Self::OffsetDelete),
            48 => Some(Self::DescribeClientQuotas),
            49 => Some(Self::AlterClientQuotas),
            50 => Some(Self::DescribeUserScramCredentials),
            51 => Some(Self::AlterUserScramCredentials),
            55 => Some(Self::DescribeQuorum),
            57 => Some(Self::UpdateFeatures),
            60 => Some(Self::DescribeCluster),
            61 => Some(Self::DescribeProducers),
            64 => Some(Self::UnregisterBroker),
            65 => Some(Self::DescribeTransactions),
            66 => Some(Self::ListTransactions),
            68 => Some(Self::ConsumerGroupHeartbeat),
            69 => Some(Self::ConsumerGroupDescribe),
            74 => Some(Self::ListConfigResources),
            75 => Some(Self::DescribeTopicPartitions),
            76 => Some(Self::ShareGroupHeartbeat),
            77 => Some(Self::ShareGroupDescribe),
            78 => Some(Self::ShareFetch),
            79 => Some(Self::ShareAcknowledge),
            80 => Some(Self::AddRaftVoter),
            81 => Some(Self::RemoveRaftVoter),
            90 => Some(Self::DescribeShareGroupOffsets),
            91 => Some(Self::AlterShareGroupOffsets),
            92 => Some(Self::DeleteShareGroupOffsets),
            _ => None,
        }
    }

    /// The accepted versions. Produce also advertises versions below 3 (KAFKA-18659).
    pub const fn served(self) -> RangeInclusive<i16> {
        match self {
            Self::Produce => 3..=13,
            Self::Fetch => 4..=16,
            Self::ListOffsets => 1..=11,
            Self::Metadata => 0..=13,
            Self::OffsetCommit => 2..=10,
            Self::OffsetFetch => 1..=10,
            Self::FindCoordinator => 0..=6,
            Self::JoinGroup => 0..=9,
            Self::Heartbeat => 0..=4,
            Self::LeaveGroup => 0..=5,
            Self::SyncGroup => 0..=5,
            Self::DescribeGroups => 0..=6,
            Self::ListGroups => 0..=5,
            Self::SaslHandshake => 0..=1,
            Self::ApiVersions => 0..=5,
            Self::CreateTopics => 2..=7,
            Self::DeleteTopics => 1..=6,
            Self::DeleteRecords => 0..=2,
            Self::InitProducerId => 0..=5,
            Self::OffsetForLeaderEpoch => 2..=4,
            Self::AddPartitionsToTxn => 0..=5,
            Self::AddOffsetsToTxn => 0..=4,
            Self::EndTxn => 0..=5,
            Self::WriteTxnMarkers => 1..=2,
            Self::TxnOffsetCommit => 0..=6,
            Self::DescribeAcls => 1..=3,
            Self::CreateAcls => 1..=3,
            Self::DeleteAcls => 1..=3,
            Self::DescribeConfigs => 1..=4,
            Self::AlterConfigs => 0..=2,
            Self::AlterReplicaLogDirs => 1..=2,
            Self::DescribeLogDirs => 1..=5,
            Self::SaslAuthenticate => 0..=2,
            Self::CreatePartitions => 0..=3,
            Self::DeleteGroups => 0..=3,
            Self::ElectLeaders => 0..=2,
            Self::IncrementalAlterConfigs => 0..=1,
            Self::AlterPartitionReassignments => 0..=1,
            Self::ListPartitionReassignments => 0..=0,
            Self::OffsetDelete => 0..=0,
            Self::DescribeClientQuotas => 0..=1,
            Self::AlterClientQuotas => 0..=1,
            Self::DescribeUserScramCredentials => 0..=0,
            Self::AlterUserScramCredentials => 0..=0,
            Self::DescribeQuorum => 0..=2,
            Self::UpdateFeatures => 0..=2,
            Self::DescribeCluster => 0..=2,
            Self::DescribeProducers => 0..=0,
            Self::UnregisterBroker => 0..=0,
            Self::DescribeTransactions => 0..=0,
            Self::ListTransactions => 0..=2,
            Self::ConsumerGroupHeartbeat => 0..=1,
            Self::ConsumerGroupDescribe => 0..=1,
            Self::ListConfigResources => 0..=1,
            Self::DescribeTopicPartitions => 0..=0,
            Self::ShareGroupHeartbeat => 1..=1,
            Self::ShareGroupDescribe => 1..=1,
            Self::ShareFetch => 1..=2,
            Self::ShareAcknowledge => 1..=2,
            Self::AddRaftVoter => 0..=0,
            Self::RemoveRaftVoter => 0..=0,
            Self::DescribeShareGroupOffsets => 0..=1,
            Self::AlterShareGroupOffsets => 0..=0,
            Self::DeleteShareGroupOffsets => 0..=0,
        }
    }

    /// The first version with compact lengths and tagged fields (KIP-482).
    pub const fn flexible_from(self) -> i16 {
        match self {
            Self::Produce => 9,
            Self::Fetch => 12,
            Self::ListOffsets => 6,
            Self::Metadata => 9,
            Self::OffsetCommit => 8,
            Self::OffsetFetch => 6,
            Self::FindCoordinator => 3,
            Self::JoinGroup => 6,
            Self::Heartbeat => 4,
            Self::LeaveGroup => 4,
            Self::SyncGroup => 4,
            Self::DescribeGroups => 5,
            Self::ListGroups => 3,
            Self::SaslHandshake => 2,
            Self::ApiVersions => 3,
            Self::CreateTopics => 5,
            Self::DeleteTopics => 4,
            Self::DeleteRecords => 2,
            Self::InitProducerId => 2,
            Self::OffsetForLeaderEpoch => 4,
            Self::AddPartitionsToTxn => 3,
            Self::AddOffsetsToTxn => 3,
            Self::EndTxn => 3,
            Self::WriteTxnMarkers => 1,
            Self::TxnOffsetCommit => 3,
            Self::DescribeAcls => 2,
            Self::CreateAcls => 2,
            Self::DeleteAcls => 2,
            Self::DescribeConfigs => 4,
            Self::AlterConfigs => 2,
            Self::AlterReplicaLogDirs => 2,
            Self::DescribeLogDirs => 2,
            Self::SaslAuthenticate => 2,
            Self::CreatePartitions => 2,
            Self::DeleteGroups => 2,
            Self::ElectLeaders => 2,
            Self::IncrementalAlterConfigs => 1,
            Self::AlterPartitionReassignments => 0,
            Self::ListPartitionReassignments => 0,
            Self::OffsetDelete => 1,
            Self::DescribeClientQuotas => 1,
            Self::AlterClientQuotas => 1,
            Self::DescribeUserScramCredentials => 0,
            Self::AlterUserScramCredentials => 0,
            Self::DescribeQuorum => 0,
            Self::UpdateFeatures => 0,
            Self::DescribeCluster => 0,
            Self::DescribeProducers => 0,
            Self::UnregisterBroker => 0,
            Self::DescribeTransactions => 0,
            Self::ListTransactions => 0,
            Self::ConsumerGroupHeartbeat => 0,
            Self::ConsumerGroupDescribe => 0,
            Self::ListConfigResources => 0,
            Self::DescribeTopicPartitions => 0,
            Self::ShareGroupHeartbeat => 0,
            Self::ShareGroupDescribe => 0,
            Self::ShareFetch => 0,
            Self::ShareAcknowledge => 0,
            Self::AddRaftVoter => 0,
            Self::RemoveRaftVoter => 0,
            Self::DescribeShareGroupOffsets => 0,
            Self::AlterShareGroupOffsets => 0,
            Self::DeleteShareGroupOffsets => 0,
        }
    }
}

/// The body of a request.
#[derive(Clone, Debug, PartialEq)]
pub enum RequestBody {
    /// Produce (0).
    Produce(ProduceRequest),
    /// Fetch (1).
    Fetch(FetchRequest),
    /// ListOffsets (2).
    ListOffsets(ListOffsetsRequest),
    /// ListOffsets (2) with a field that [`ListOffsetsRequest`] cannot hold.
    ListOffsetsV10(ListOffsetsV10Request),
    /// Metadata (3).
    Metadata(MetadataRequest),
    /// OffsetCommit (8).
    OffsetCommit(OffsetCommitRequest),
    /// OffsetFetch (9).
    OffsetFetch(OffsetFetchRequest),
    /// FindCoordinator (10).
    FindCoordinator(FindCoordinatorRequest),
    /// JoinGroup (11).
    JoinGroup(JoinGroupRequest),
    /// Heartbeat (12).
    Heartbeat(HeartbeatRequest),
    /// LeaveGroup (13).
    LeaveGroup(LeaveGroupRequest),
    /// SyncGroup (14).
    SyncGroup(SyncGroupRequest),
    /// DescribeGroups (15).
    DescribeGroups(DescribeGroupsRequest),
    /// ListGroups (16).
    ListGroups(ListGroupsRequest),
    /// SaslHandshake (17).
    SaslHandshake(SaslHandshakeRequest),
    /// ApiVersions (18).
    ApiVersions(ApiVersionsRequest),
    /// ApiVersions (18) with a field that [`ApiVersionsRequest`] cannot hold.
    ApiVersionsV5(ApiVersionsV5Request),
    /// CreateTopics (19).
    CreateTopics(CreateTopicsRequest),
    /// DeleteTopics (20).
    DeleteTopics(DeleteTopicsRequest),
    /// DeleteRecords (21).
    DeleteRecords(DeleteRecordsRequest),
    /// InitProducerId (22).
    InitProducerId(InitProducerIdRequest),
    /// OffsetForLeaderEpoch (23).
    OffsetForLeaderEpoch(OffsetForLeaderEpochRequest),
    /// AddPartitionsToTxn (24).
    AddPartitionsToTxn(AddPartitionsToTxnRequest),
    /// AddOffsetsToTxn (25).
    AddOffsetsToTxn(AddOffsetsToTxnRequest),
    /// EndTxn (26).
    EndTxn(EndTxnRequest),
    /// WriteTxnMarkers (27).
    WriteTxnMarkers(WriteTxnMarkersRequest),
    /// TxnOffsetCommit (28).
    TxnOffsetCommit(TxnOffsetCommitRequest),
    /// DescribeAcls (29).
    DescribeAcls(DescribeAclsRequest),
    /// CreateAcls (30).
    CreateAcls(CreateAclsRequest),
    /// DeleteAcls (31).
    DeleteAcls(DeleteAclsRequest),
    /// DescribeConfigs (32).
    DescribeConfigs(DescribeConfigsRequest),
    /// AlterConfigs (33).
    AlterConfigs(AlterConfigsRequest),
    /// AlterReplicaLogDirs (34).
    AlterReplicaLogDirs(AlterReplicaLogDirsRequest),
    /// DescribeLogDirs (35).
    DescribeLogDirs(DescribeLogDirsRequest),
    /// SaslAuthenticate (36).
    SaslAuthenticate(SaslAuthenticateRequest),
    /// CreatePartitions (37).
    CreatePartitions(CreatePartitionsRequest),
    /// DeleteGroups (42).
    DeleteGroups(DeleteGroupsRequest),
    /// ElectLeaders (43).
    ElectLeaders(ElectLeadersRequest),
    /// IncrementalAlterConfigs (44).
    IncrementalAlterConfigs(IncrementalAlterConfigsRequest),
    /// AlterPartitionReassignments (45).
    AlterPartitionReassignments(AlterPartitionReassignmentsRequest),
    /// ListPartitionReassignments (46).
    ListPartitionReassignments(ListPartitionReassignmentsRequest),
    /// ListPartitionReassignments (46) with a field that [`ListPartitionReassignmentsRequest`] cannot hold.
    DescribeMoves(DescribeMovesRequest),
    /// OffsetDelete (47).
    OffsetDelete(OffsetDeleteRequest),
    /// DescribeClientQuotas (48).
    DescribeClientQuotas(DescribeClientQuotasRequest),
    /// AlterClientQuotas (49).
    AlterClientQuotas(AlterClientQuotasRequest),
    /// DescribeUserScramCredentials (50).
    DescribeUserScramCredentials(DescribeUserScramCredentialsRequest),
    /// AlterUserScramCredentials (51).
    AlterUserScramCredentials(AlterUserScramCredentialsRequest),
    /// DescribeQuorum (55).
    DescribeQuorum(DescribeQuorumRequest),
    /// UpdateFeatures (57).
    UpdateFeatures(UpdateFeaturesRequest),
    /// DescribeCluster (60).
    DescribeCluster(DescribeClusterRequest),
    /// DescribeCluster (60) with a field that [`DescribeClusterRequest`] cannot hold.
    DescribeClusterV2(DescribeClusterV2Request),
    /// DescribeProducers (61).
    DescribeProducers(DescribeProducersRequest),
    /// UnregisterBroker (64).
    UnregisterBroker(UnregisterBrokerRequest),
    /// DescribeTransactions (65).
    DescribeTransactions(DescribeTransactionsRequest),
    /// ListTransactions (66).
    ListTransactions(ListTransactionsRequest),
    /// ConsumerGroupHeartbeat (68).
    ConsumerGroupHeartbeat(ConsumerGroupHeartbeatRequest),
    /// ConsumerGroupDescribe (69).
    ConsumerGroupDescribe(ConsumerGroupDescribeRequest),
    /// ListConfigResources (74).
    ListConfigResources(ListConfigResourcesRequest),
    /// DescribeTopicPartitions (75).
    DescribeTopicPartitions(DescribeTopicPartitionsRequest),
    /// ShareGroupHeartbeat (76).
    ShareGroupHeartbeat(ShareGroupHeartbeatRequest),
    /// ShareGroupDescribe (77).
    ShareGroupDescribe(ShareGroupDescribeRequest),
    /// ShareFetch (78).
    ShareFetch(ShareFetchRequest),
    /// ShareAcknowledge (79).
    ShareAcknowledge(ShareAcknowledgeRequest),
    /// AddRaftVoter (80).
    AddRaftVoter(AddRaftVoterRequest),
    /// RemoveRaftVoter (81).
    RemoveRaftVoter(RemoveRaftVoterRequest),
    /// DescribeShareGroupOffsets (90).
    DescribeShareGroupOffsets(DescribeShareGroupOffsetsRequest),
    /// AlterShareGroupOffsets (91).
    AlterShareGroupOffsets(AlterShareGroupOffsetsRequest),
    /// DeleteShareGroupOffsets (92).
    DeleteShareGroupOffsets(DeleteShareGroupOffsetsRequest),
    /// An unsupported ApiVersions version. It gets error 35 in a version 0 response (KIP-511).
    ApiVersionsUnsupported,
}

impl RequestBody {
    /// Returns the API of this message.
    pub const fn api_key(&self) -> ApiKey {
        match self {
            Self::Produce(_) => ApiKey::Produce,
            Self::Fetch(_) => ApiKey::Fetch,
            Self::ListOffsets(_) => ApiKey::ListOffsets,
            Self::ListOffsetsV10(_) => ApiKey::ListOffsets,
            Self::Metadata(_) => ApiKey::Metadata,
            Self::OffsetCommit(_) => ApiKey::OffsetCommit,
            Self::OffsetFetch(_) => ApiKey::OffsetFetch,
            Self::FindCoordinator(_) => ApiKey::FindCoordinator,
            Self::JoinGroup(_) => ApiKey::JoinGroup,
            Self::Heartbeat(_) => ApiKey::Heartbeat,
            Self::LeaveGroup(_) => ApiKey::LeaveGroup,
            Self::SyncGroup(_) => ApiKey::SyncGroup,
            Self::DescribeGroups(_) => ApiKey::DescribeGroups,
            Self::ListGroups(_) => ApiKey::ListGroups,
            Self::SaslHandshake(_) => ApiKey::SaslHandshake,
            Self::ApiVersions(_) => ApiKey::ApiVersions,
            Self::ApiVersionsV5(_) => ApiKey::ApiVersions,
            Self::CreateTopics(_) => ApiKey::CreateTopics,
            Self::DeleteTopics(_) => ApiKey::DeleteTopics,
            Self::DeleteRecords(_) => ApiKey::DeleteRecords,
            Self::InitProducerId(_) => ApiKey::InitProducerId,
            Self::OffsetForLeaderEpoch(_) => ApiKey::OffsetForLeaderEpoch,
            Self::AddPartitionsToTxn(_) => ApiKey::AddPartitionsToTxn,
            Self::AddOffsetsToTxn(_) => ApiKey::AddOffsetsToTxn,
            Self::EndTxn(_) => ApiKey::EndTxn,
            Self::WriteTxnMarkers(_) => ApiKey::WriteTxnMarkers,
            Self::TxnOffsetCommit(_) => ApiKey::TxnOffsetCommit,
            Self::DescribeAcls(_) => ApiKey::DescribeAcls,
            Self::CreateAcls(_) => ApiKey::CreateAcls,
            Self::DeleteAcls(_) => ApiKey::DeleteAcls,
            Self::DescribeConfigs(_) => ApiKey::DescribeConfigs,
            Self::AlterConfigs(_) => ApiKey::AlterConfigs,
            Self::AlterReplicaLogDirs(_) => ApiKey::AlterReplicaLogDirs,
            Self::DescribeLogDirs(_) => ApiKey::DescribeLogDirs,
            Self::SaslAuthenticate(_) => ApiKey::SaslAuthenticate,
            Self::CreatePartitions(_) => ApiKey::CreatePartitions,
            Self::DeleteGroups(_) => ApiKey::DeleteGroups,
            Self::ElectLeaders(_) => ApiKey::ElectLeaders,
            Self::IncrementalAlterConfigs(_) => ApiKey::IncrementalAlterConfigs,
            Self::AlterPartitionReassignments(_) => ApiKey::AlterPartitionReassignments,
            Self::ListPartitionReassignments(_) => ApiKey::ListPartitionReassignments,
            Self::DescribeMoves(_) => ApiKey::ListPartitionReassignments,
            Self::OffsetDelete(_) => ApiKey::OffsetDelete,
            Self::DescribeClientQuotas(_) => ApiKey::DescribeClientQuotas,
            Self::AlterClientQuotas(_) => ApiKey::AlterClientQuotas,
            Self::DescribeUserScramCredentials(_) => ApiKey::DescribeUserScramCredentials,
            Self::AlterUserScramCredentials(_) => ApiKey::AlterUserScramCredentials,
            Self::DescribeQuorum(_) => ApiKey::DescribeQuorum,
            Self::UpdateFeatures(_) => ApiKey::UpdateFeatures,
            Self::DescribeCluster(_) => ApiKey::DescribeCluster,
            Self::DescribeClusterV2(_) => ApiKey::DescribeCluster,
            Self::DescribeProducers(_) => ApiKey::DescribeProducers,
            Self::UnregisterBroker(_) => ApiKey::UnregisterBroker,
            Self::DescribeTransactions(_) => ApiKey::DescribeTransactions,
            Self::ListTransactions(_) => ApiKey::ListTransactions,
            Self::ConsumerGroupHeartbeat(_) => ApiKey::ConsumerGroupHeartbeat,
            Self::ConsumerGroupDescribe(_) => ApiKey::ConsumerGroupDescribe,
            Self::ListConfigResources(_) => ApiKey::ListConfigResources,
            Self::DescribeTopicPartitions(_) => ApiKey::DescribeTopicPartitions,
            Self::ShareGroupHeartbeat(_) => ApiKey::ShareGroupHeartbeat,
            Self::ShareGroupDescribe(_) => ApiKey::ShareGroupDescribe,
            Self::ShareFetch(_) => ApiKey::ShareFetch,
            Self::ShareAcknowledge(_) => ApiKey::ShareAcknowledge,
            Self::AddRaftVoter(_) => ApiKey::AddRaftVoter,
            Self::RemoveRaftVoter(_) => ApiKey::RemoveRaftVoter,
            Self::DescribeShareGroupOffsets(_) => ApiKey::DescribeShareGroupOffsets,
            Self::AlterShareGroupOffsets(_) => ApiKey::AlterShareGroupOffsets,
            Self::DeleteShareGroupOffsets(_) => ApiKey::DeleteShareGroupOffsets,
            Self::ApiVersionsUnsupported => ApiKey::ApiVersions,
        }
    }

    pub(crate) fn write(&self, w: &mut Writer) {
        match self {
            Self::Produce(body) => w.put(body),
            Self::Fetch(body) => w.put(body),
            Self::ListOffsets(body) => w.put(body),
            Self::ListOffsetsV10(body) => w.put(body),
            Self::Metadata(body) => w.put(body),
            Self::OffsetCommit(body) => w.put(body),
            Self::OffsetFetch(body) => w.put(body),
            Self::FindCoordinator(body) => w.put(body),
            Self::JoinGroup(body) => w.put(body),
            Self::Heartbeat(body) => w.put(body),
            Self::LeaveGroup(body) => w.put(body),
            Self::SyncGroup(body) => w.put(body),
            Self::DescribeGroups(body) => w.put(body),
            Self::ListGroups(body) => w.put(body),
            Self::SaslHandshake(body) => w.put(body),
            Self::ApiVersions(body) => w.put(body),
            Self::ApiVersionsV5(body) => w.put(body),
            Self::CreateTopics(body) => w.put(body),
            Self::DeleteTopics(body) => w.put(body),
            Self::DeleteRecords(body) => w.put(body),
            Self::InitProducerId(body) => w.put(body),
            Self::OffsetForLeaderEpoch(body) => w.put(body),
            Self::AddPartitionsToTxn(body) => w.put(body),
            Self::AddOffsetsToTxn(body) => w.put(body),
            Self::EndTxn(body) => w.put(body),
            Self::WriteTxnMarkers(body) => w.put(body),
            Self::TxnOffsetCommit(body) => w.put(body),
            Self::DescribeAcls(body) => w.put(body),
            Self::CreateAcls(body) => w.put(body),
            Self::DeleteAcls(body) => w.put(body),
            Self::DescribeConfigs(body) => w.put(body),
            Self::AlterConfigs(body) => w.put(body),
            Self::AlterReplicaLogDirs(body) => w.put(body),
            Self::DescribeLogDirs(body) => w.put(body),
            Self::SaslAuthenticate(body) => w.put(body),
            Self::CreatePartitions(body) => w.put(body),
            Self::DeleteGroups(body) => w.put(body),
            Self::ElectLeaders(body) => w.put(body),
            Self::IncrementalAlterConfigs(body) => w.put(body),
            Self::AlterPartitionReassignments(body) => w.put(body),
            Self::ListPartitionReassignments(body) => w.put(body),
            Self::DescribeMoves(body) => w.put(body),
            Self::OffsetDelete(body) => w.put(body),
            Self::DescribeClientQuotas(body) => w.put(body),
            Self::AlterClientQuotas(body) => w.put(body),
            Self::DescribeUserScramCredentials(body) => w.put(body),
            Self::AlterUserScramCredentials(body) => w.put(body),
            Self::DescribeQuorum(body) => w.put(body),
            Self::UpdateFeatures(body) => w.put(body),
            Self::DescribeCluster(body) => w.put(body),
            Self::DescribeClusterV2(body) => w.put(body),
            Self::DescribeProducers(body) => w.put(body),
            Self::UnregisterBroker(body) => w.put(body),
            Self::DescribeTransactions(body) => w.put(body),
            Self::ListTransactions(body) => w.put(body),
            Self::ConsumerGroupHeartbeat(body) => w.put(body),
            Self::ConsumerGroupDescribe(body) => w.put(body),
            Self::ListConfigResources(body) => w.put(body),
            Self::DescribeTopicPartitions(body) => w.put(body),
            Self::ShareGroupHeartbeat(body) => w.put(body),
            Self::ShareGroupDescribe(body) => w.put(body),
            Self::ShareFetch(body) => w.put(body),
            Self::ShareAcknowledge(body) => w.put(body),
            Self::AddRaftVoter(body) => w.put(body),
            Self::RemoveRaftVoter(body) => w.put(body),
            Self::DescribeShareGroupOffsets(body) => w.put(body),
            Self::AlterShareGroupOffsets(body) => w.put(body),
            Self::DeleteShareGroupOffsets(body) => w.put(body),
            Self::ApiVersionsUnsupported => {}
        }
    }

    pub(crate) fn read(api_key: ApiKey, r: &mut Reader) -> Result<Self, Flaw> {
        match api_key {
            ApiKey::Produce => r.get().map(Self::Produce),
            ApiKey::Fetch => r.get().map(Self::Fetch),
            ApiKey::ListOffsets => r.get().map(Self::ListOffsetsV10),
            ApiKey::Metadata => r.get().map(Self::Metadata),
            ApiKey::OffsetCommit => r.get().map(Self::OffsetCommit),
            ApiKey::OffsetFetch => r.get().map(Self::OffsetFetch),
            ApiKey::FindCoordinator => r.get().map(Self::FindCoordinator),
            ApiKey::JoinGroup => r.get().map(Self::JoinGroup),
            ApiKey::Heartbeat => r.get().map(Self::Heartbeat),
            ApiKey::LeaveGroup => r.get().map(Self::LeaveGroup),
            ApiKey::SyncGroup => r.get().map(Self::SyncGroup),
            ApiKey::DescribeGroups => r.get().map(Self::DescribeGroups),
            ApiKey::ListGroups => r.get().map(Self::ListGroups),
            ApiKey::SaslHandshake => r.get().map(Self::SaslHandshake),
            ApiKey::ApiVersions => r.get().map(Self::ApiVersionsV5),
            ApiKey::CreateTopics => r.get().map(Self::CreateTopics),
            ApiKey::DeleteTopics => r.get().map(Self::DeleteTopics),
            ApiKey::DeleteRecords => r.get().map(Self::DeleteRecords),
            ApiKey::InitProducerId => r.get().map(Self::InitProducerId),
            ApiKey::OffsetForLeaderEpoch => r.get().map(Self::OffsetForLeaderEpoch),
            ApiKey::AddPartitionsToTxn => r.get().map(Self::AddPartitionsToTxn),
            ApiKey::AddOffsetsToTxn => r.get().map(Self::AddOffsetsToTxn),
            ApiKey::EndTxn => r.get().map(Self::EndTxn),
            ApiKey::WriteTxnMarkers => r.get().map(Self::WriteTxnMarkers),
            ApiKey::TxnOffsetCommit => r.get().map(Self::TxnOffsetCommit),
            ApiKey::DescribeAcls => r.get().map(Self::DescribeAcls),
            ApiKey::CreateAcls => r.get().map(Self::CreateAcls),
            ApiKey::DeleteAcls => r.get().map(Self::DeleteAcls),
            ApiKey::DescribeConfigs => r.get().map(Self::DescribeConfigs),
            ApiKey::AlterConfigs => r.get().map(Self::AlterConfigs),
            ApiKey::AlterReplicaLogDirs => r.get().map(Self::AlterReplicaLogDirs),
            ApiKey::DescribeLogDirs => r.get().map(Self::DescribeLogDirs),
            ApiKey::SaslAuthenticate => r.get().map(Self::SaslAuthenticate),
            ApiKey::CreatePartitions => r.get().map(Self::CreatePartitions),
            ApiKey::DeleteGroups => r.get().map(Self::DeleteGroups),
            ApiKey::ElectLeaders => r.get().map(Self::ElectLeaders),
            ApiKey::IncrementalAlterConfigs => r.get().map(Self::IncrementalAlterConfigs),
            ApiKey::AlterPartitionReassignments => r.get().map(Self::AlterPartitionReassignments),
            ApiKey::ListPartitionReassignments => r.get().map(Self::DescribeMoves),
            ApiKey::OffsetDelete => r.get().map(Self::OffsetDelete),
            ApiKey::DescribeClientQuotas => r.get().map(Self::DescribeClientQuotas),
            ApiKey::AlterClientQuotas => r.get().map(Self::AlterClientQuotas),
            ApiKey::DescribeUserScramCredentials => r.get().map(Self::DescribeUserScramCredentials),
            ApiKey::AlterUserScramCredentials => r.get().map(Self::AlterUserScramCredentials),
            ApiKey::DescribeQuorum => r.get().map(Self::DescribeQuorum),
            ApiKey::UpdateFeatures => r.get().map(Self::UpdateFeatures),
            ApiKey::DescribeCluster => r.get().map(Self::DescribeClusterV2),
            ApiKey::DescribeProducers => r.get().map(Self::DescribeProducers),
            ApiKey::UnregisterBroker => r.get().map(Self::UnregisterBroker),
            ApiKey::DescribeTransactions => r.get().map(Self::DescribeTransactions),
            ApiKey::ListTransactions => r.get().map(Self::ListTransactions),
            ApiKey::ConsumerGroupHeartbeat => r.get().map(Self::ConsumerGroupHeartbeat),
            ApiKey::ConsumerGroupDescribe => r.get().map(Self::ConsumerGroupDescribe),
            ApiKey::ListConfigResources => r.get().map(Self::ListConfigResources),
            ApiKey::DescribeTopicPartitions => r.get().map(Self::DescribeTopicPartitions),
            ApiKey::ShareGroupHeartbeat => r.get().map(Self::ShareGroupHeartbeat),
            ApiKey::ShareGroupDescribe => r.get().map(Self::ShareGroupDescribe),
            ApiKey::ShareFetch => r.get().map(Self::ShareFetch),
            ApiKey::ShareAcknowledge => r.get().map(Self::ShareAcknowledge),
            ApiKey::AddRaftVoter => r.get().map(Self::AddRaftVoter),
            ApiKey::RemoveRaftVoter => r.get().map(Self::RemoveRaftVoter),
            ApiKey::DescribeShareGroupOffsets => r.get().map(Self::DescribeShareGroupOffsets),
            ApiKey::AlterShareGroupOffsets => r.get().map(Self::AlterShareGroupOffsets),
            ApiKey::DeleteShareGroupOffsets => r.get().map(Self::DeleteShareGroupOffsets),
        }
    }
}

impl From<ProduceRequest> for RequestBody {
    fn from(body: ProduceRequest) -> Self {
        Self::Produce(body)
    }
}

impl From<FetchRequest> for RequestBody {
    fn from(body: FetchRequest) -> Self {
        Self::Fetch(body)
    }
}

impl From<ListOffsetsRequest> for RequestBody {
    fn from(body: ListOffsetsRequest) -> Self {
        Self::ListOffsets(body)
    }
}

impl From<ListOffsetsV10Request> for RequestBody {
    fn from(body: ListOffsetsV10Request) -> Self {
        Self::ListOffsetsV10(body)
    }
}

impl From<MetadataRequest> for RequestBody {
    fn from(body: MetadataRequest) -> Self {
        Self::Metadata(body)
    }
}

impl From<OffsetCommitRequest> for RequestBody {
    fn from(body: OffsetCommitRequest) -> Self {
        Self::OffsetCommit(body)
    }
}

impl From<OffsetFetchRequest> for RequestBody {
    fn from(body: OffsetFetchRequest) -> Self {
        Self::OffsetFetch(body)
    }
}

impl From<FindCoordinatorRequest> for RequestBody {
    fn from(body: FindCoordinatorRequest) -> Self {
        Self::FindCoordinator(body)
    }
}

impl From<JoinGroupRequest> for RequestBody {
    fn from(body: JoinGroupRequest) -> Self {
        Self::JoinGroup(body)
    }
}

impl From<HeartbeatRequest> for RequestBody {
    fn from(body: HeartbeatRequest) -> Self {
        Self::Heartbeat(body)
    }
}

impl From<LeaveGroupRequest> for RequestBody {
    fn from(body: LeaveGroupRequest) -> Self {
        Self::LeaveGroup(body)
    }
}

impl From<SyncGroupRequest> for RequestBody {
    fn from(body: SyncGroupRequest) -> Self {
        Self::SyncGroup(body)
    }
}

impl From<DescribeGroupsRequest> for RequestBody {
    fn from(body: DescribeGroupsRequest) -> Self {
        Self::DescribeGroups(body)
    }
}

impl From<ListGroupsRequest> for RequestBody {
    fn from(body: ListGroupsRequest) -> Self {
        Self::ListGroups(body)
    }
}

impl From<SaslHandshakeRequest> for RequestBody {
    fn from(body: SaslHandshakeRequest) -> Self {
        Self::SaslHandshake(body)
    }
}

impl From<ApiVersionsRequest> for RequestBody {
    fn from(body: ApiVersionsRequest) -> Self {
        Self::ApiVersions(body)
    }
}

impl From<ApiVersionsV5Request> for RequestBody {
    fn from(body: ApiVersionsV5Request) -> Self {
        Self::ApiVersionsV5(body)
    }
}

impl From<CreateTopicsRequest> for RequestBody {
    fn from(body: CreateTopicsRequest) -> Self {
        Self::CreateTopics(body)
    }
}

impl From<DeleteTopicsRequest> for RequestBody {
    fn from(body: DeleteTopicsRequest) -> Self {
        Self::DeleteTopics(body)
    }
}

impl From<DeleteRecordsRequest> for RequestBody {
    fn from(body: DeleteRecordsRequest) -> Self {
        Self::DeleteRecords(body)
    }
}

impl From<InitProducerIdRequest> for RequestBody {
    fn from(body: InitProducerIdRequest) -> Self {
        Self::InitProducerId(body)
    }
}

impl From<OffsetForLeaderEpochRequest> for RequestBody {
    fn from(body: OffsetForLeaderEpochRequest) -> Self {
        Self::OffsetForLeaderEpoch(body)
    }
}

impl From<AddPartitionsToTxnRequest> for RequestBody {
    fn from(body: AddPartitionsToTxnRequest) -> Self {
        Self::AddPartitionsToTxn(body)
    }
}

impl From<AddOffsetsToTxnRequest> for RequestBody {
    fn from(body: AddOffsetsToTxnRequest) -> Self {
        Self::AddOffsetsToTxn(body)
    }
}

impl From<EndTxnRequest> for RequestBody {
    fn from(body: EndTxnRequest) -> Self {
        Self::EndTxn(body)
    }
}

impl From<WriteTxnMarkersRequest> for RequestBody {
    fn from(body: WriteTxnMarkersRequest) -> Self {
        Self::WriteTxnMarkers(body)
    }
}

impl From<TxnOffsetCommitRequest> for RequestBody {
    fn from(body: TxnOffsetCommitRequest) -> Self {
        Self::TxnOffsetCommit(body)
    }
}

impl From<DescribeAclsRequest> for RequestBody {
    fn from(body: DescribeAclsRequest) -> Self {
        Self::DescribeAcls(body)
    }
}

impl From<CreateAclsRequest> for RequestBody {
    fn from(body: CreateAclsRequest) -> Self {
        Self::CreateAcls(body)
    }
}

impl From<DeleteAclsRequest> for RequestBody {
    fn from(body: DeleteAclsRequest) -> Self {
        Self::DeleteAcls(body)
    }
}

impl From<DescribeConfigsRequest> for RequestBody {
    fn from(body: DescribeConfigsRequest) -> Self {
        Self::DescribeConfigs(body)
    }
}

impl From<AlterConfigsRequest> for RequestBody {
    fn from(body: AlterConfigsRequest) -> Self {
        Self::AlterConfigs(body)
    }
}

impl From<AlterReplicaLogDirsRequest> for RequestBody {
    fn from(body: AlterReplicaLogDirsRequest) -> Self {
        Self::AlterReplicaLogDirs(body)
    }
}

impl From<DescribeLogDirsRequest> for RequestBody {
    fn from(body: DescribeLogDirsRequest) -> Self {
        Self::DescribeLogDirs(body)
    }
}

impl From<SaslAuthenticateRequest> for RequestBody {
    fn from(body: SaslAuthenticateRequest) -> Self {
        Self::SaslAuthenticate(body)
    }
}

impl From<CreatePartitionsRequest> for RequestBody {
    fn from(body: CreatePartitionsRequest) -> Self {
        Self::CreatePartitions(body)
    }
}

impl From<DeleteGroupsRequest> for RequestBody {
    fn from(body: DeleteGroupsRequest) -> Self {
        Self::DeleteGroups(body)
    }
}

impl From<ElectLeadersRequest> for RequestBody {
    fn from(body: ElectLeadersRequest) -> Self {
        Self::ElectLeaders(body)
    }
}

impl From<IncrementalAlterConfigsRequest> for RequestBody {
    fn from(body: IncrementalAlterConfigsRequest) -> Self {
        Self::IncrementalAlterConfigs(body)
    }
}

impl From<AlterPartitionReassignmentsRequest> for RequestBody {
    fn from(body: AlterPartitionReassignmentsRequest) -> Self {
        Self::AlterPartitionReassignments(body)
    }
}

impl From<ListPartitionReassignmentsRequest> for RequestBody {
    fn from(body: ListPartitionReassignmentsRequest) -> Self {
        Self::ListPartitionReassignments(body)
    }
}

impl From<DescribeMovesRequest> for RequestBody {
    fn from(body: DescribeMovesRequest) -> Self {
        Self::DescribeMoves(body)
    }
}

impl From<OffsetDeleteRequest> for RequestBody {
    fn from(body: OffsetDeleteRequest) -> Self {
        Self::OffsetDelete(body)
    }
}

impl From<DescribeClientQuotasRequest> for RequestBody {
    fn from(body: DescribeClientQuotasRequest) -> Self {
        Self::DescribeClientQuotas(body)
    }
}

impl From<AlterClientQuotasRequest> for RequestBody {
    fn from(body: AlterClientQuotasRequest) -> Self {
        Self::AlterClientQuotas(body)
    }
}

impl From<DescribeUserScramCredentialsRequest> for RequestBody {
    fn from(body: DescribeUserScramCredentialsRequest) -> Self {
        Self::DescribeUserScramCredentials(body)
    }
}

impl From<AlterUserScramCredentialsRequest> for RequestBody {
    fn from(body: AlterUserScramCredentialsRequest) -> Self {
        Self::AlterUserScramCredentials(body)
    }
}

impl From<DescribeQuorumRequest> for RequestBody {
    fn from(body: DescribeQuorumRequest) -> Self {
        Self::DescribeQuorum(body)
    }
}

impl From<UpdateFeaturesRequest> for RequestBody {
    fn from(body: UpdateFeaturesRequest) -> Self {
        Self::UpdateFeatures(body)
    }
}

impl From<DescribeClusterRequest> for RequestBody {
    fn from(body: DescribeClusterRequest) -> Self {
        Self::DescribeCluster(body)
    }
}

impl From<DescribeClusterV2Request> for RequestBody {
    fn from(body: DescribeClusterV2Request) -> Self {
        Self::DescribeClusterV2(body)
    }
}

impl From<DescribeProducersRequest> for RequestBody {
    fn from(body: DescribeProducersRequest) -> Self {
        Self::DescribeProducers(body)
    }
}

impl From<UnregisterBrokerRequest> for RequestBody {
    fn from(body: UnregisterBrokerRequest) -> Self {
        Self::UnregisterBroker(body)
    }
}

impl From<DescribeTransactionsRequest> for RequestBody {
    fn from(body: DescribeTransactionsRequest) -> Self {
        Self::DescribeTransactions(body)
    }
}

impl From<ListTransactionsRequest> for RequestBody {
    fn from(body: ListTransactionsRequest) -> Self {
        Self::ListTransactions(body)
    }
}

impl From<ConsumerGroupHeartbeatRequest> for RequestBody {
    fn from(body: ConsumerGroupHeartbeatRequest) -> Self {
        Self::ConsumerGroupHeartbeat(body)
    }
}

impl From<ConsumerGroupDescribeRequest> for RequestBody {
    fn from(body: ConsumerGroupDescribeRequest) -> Self {
        Self::ConsumerGroupDescribe(body)
    }
}

impl From<ListConfigResourcesRequest> for RequestBody {
    fn from(body: ListConfigResourcesRequest) -> Self {
        Self::ListConfigResources(body)
    }
}

impl From<DescribeTopicPartitionsRequest> for RequestBody {
    fn from(body: DescribeTopicPartitionsRequest) -> Self {
        Self::DescribeTopicPartitions(body)
    }
}

impl From<ShareGroupHeartbeatRequest> for RequestBody {
    fn from(body: ShareGroupHeartbeatRequest) -> Self {
        Self::ShareGroupHeartbeat(body)
    }
}

impl From<ShareGroupDescribeRequest> for RequestBody {
    fn from(body: ShareGroupDescribeRequest) -> Self {
        Self::ShareGroupDescribe(body)
    }
}

impl From<ShareFetchRequest> for RequestBody {
    fn from(body: ShareFetchRequest) -> Self {
        Self::ShareFetch(body)
    }
}

impl From<ShareAcknowledgeRequest> for RequestBody {
    fn from(body: ShareAcknowledgeRequest) -> Self {
        Self::ShareAcknowledge(body)
    }
}

impl From<AddRaftVoterRequest> for RequestBody {
    fn from(body: AddRaftVoterRequest) -> Self {
        Self::AddRaftVoter(body)
    }
}

impl From<RemoveRaftVoterRequest> for RequestBody {
    fn from(body: RemoveRaftVoterRequest) -> Self {
        Self::RemoveRaftVoter(body)
    }
}

impl From<DescribeShareGroupOffsetsRequest> for RequestBody {
    fn from(body: DescribeShareGroupOffsetsRequest) -> Self {
        Self::DescribeShareGroupOffsets(body)
    }
}

impl From<AlterShareGroupOffsetsRequest> for RequestBody {
    fn from(body: AlterShareGroupOffsetsRequest) -> Self {
        Self::AlterShareGroupOffsets(body)
    }
}

impl From<DeleteShareGroupOffsetsRequest> for RequestBody {
    fn from(body: DeleteShareGroupOffsetsRequest) -> Self {
        Self::DeleteShareGroupOffsets(body)
    }
}

/// The body of a response.
#[derive(Clone, Debug, PartialEq)]
pub enum ResponseBody {
    /// Produce (0).
    Produce(ProduceResponse),
    /// Fetch (1).
    Fetch(FetchResponse),
    /// ListOffsets (2).
    ListOffsets(ListOffsetsResponse),
    /// Metadata (3).
    Metadata(MetadataResponse),
    /// OffsetCommit (8).
    OffsetCommit(OffsetCommitResponse),
    /// OffsetFetch (9).
    OffsetFetch(OffsetFetchResponse),
    /// FindCoordinator (10).
    FindCoordinator(FindCoordinatorResponse),
    /// JoinGroup (11).
    JoinGroup(JoinGroupResponse),
    /// Heartbeat (12).
    Heartbeat(HeartbeatResponse),
    /// LeaveGroup (13).
    LeaveGroup(LeaveGroupResponse),
    /// SyncGroup (14).
    SyncGroup(SyncGroupResponse),
    /// DescribeGroups (15).
    DescribeGroups(DescribeGroupsResponse),
    /// ListGroups (16).
    ListGroups(ListGroupsResponse),
    /// SaslHandshake (17).
    SaslHandshake(SaslHandshakeResponse),
    /// ApiVersions (18).
    ApiVersions(ApiVersionsResponse),
    /// CreateTopics (19).
    CreateTopics(CreateTopicsResponse),
    /// DeleteTopics (20).
    DeleteTopics(DeleteTopicsResponse),
    /// DeleteRecords (21).
    DeleteRecords(DeleteRecordsResponse),
    /// InitProducerId (22).
    InitProducerId(InitProducerIdResponse),
    /// OffsetForLeaderEpoch (23).
    OffsetForLeaderEpoch(OffsetForLeaderEpochResponse),
    /// AddPartitionsToTxn (24).
    AddPartitionsToTxn(AddPartitionsToTxnResponse),
    /// AddOffsetsToTxn (25).
    AddOffsetsToTxn(AddOffsetsToTxnResponse),
    /// EndTxn (26).
    EndTxn(EndTxnResponse),
    /// WriteTxnMarkers (27).
    WriteTxnMarkers(WriteTxnMarkersResponse),
    /// TxnOffsetCommit (28).
    TxnOffsetCommit(TxnOffsetCommitResponse),
    /// DescribeAcls (29).
    DescribeAcls(DescribeAclsResponse),
    /// CreateAcls (30).
    CreateAcls(CreateAclsResponse),
    /// DeleteAcls (31).
    DeleteAcls(DeleteAclsResponse),
    /// DescribeConfigs (32).
    DescribeConfigs(DescribeConfigsResponse),
    /// AlterConfigs (33).
    AlterConfigs(AlterConfigsResponse),
    /// AlterReplicaLogDirs (34).
    AlterReplicaLogDirs(AlterReplicaLogDirsResponse),
    /// DescribeLogDirs (35).
    DescribeLogDirs(DescribeLogDirsResponse),
    /// SaslAuthenticate (36).
    SaslAuthenticate(SaslAuthenticateResponse),
    /// CreatePartitions (37).
    CreatePartitions(CreatePartitionsResponse),
    /// DeleteGroups (42).
    DeleteGroups(DeleteGroupsResponse),
    /// DeleteGroups (42) with a field that [`DeleteGroupsResponse`] cannot hold.
    DeleteGroupsV3(DeleteGroupsV3Response),
    /// ElectLeaders (43).
    ElectLeaders(ElectLeadersResponse),
    /// IncrementalAlterConfigs (44).
    IncrementalAlterConfigs(IncrementalAlterConfigsResponse),
    /// AlterPartitionReassignments (45).
    AlterPartitionReassignments(AlterPartitionReassignmentsResponse),
    /// ListPartitionReassignments (46).
    ListPartitionReassignments(ListPartitionReassignmentsResponse),
    /// ListPartitionReassignments (46) with a field that [`ListPartitionReassignmentsResponse`] cannot hold.
    DescribeMoves(DescribeMovesResponse),
    /// OffsetDelete (47).
    OffsetDelete(OffsetDeleteResponse),
    /// DescribeClientQuotas (48).
    DescribeClientQuotas(DescribeClientQuotasResponse),
    /// AlterClientQuotas (49).
    AlterClientQuotas(AlterClientQuotasResponse),
    /// DescribeUserScramCredentials (50).
    DescribeUserScramCredentials(DescribeUserScramCredentialsResponse),
    /// AlterUserScramCredentials (51).
    AlterUserScramCredentials(AlterUserScramCredentialsResponse),
    /// DescribeQuorum (55).
    DescribeQuorum(DescribeQuorumResponse),
    /// UpdateFeatures (57).
    UpdateFeatures(UpdateFeaturesResponse),
    /// DescribeCluster (60).
    DescribeCluster(DescribeClusterResponse),
    /// DescribeCluster (60) with a field that [`DescribeClusterResponse`] cannot hold.
    DescribeClusterV2(DescribeClusterV2Response),
    /// DescribeProducers (61).
    DescribeProducers(DescribeProducersResponse),
    /// UnregisterBroker (64).
    UnregisterBroker(UnregisterBrokerResponse),
    /// DescribeTransactions (65).
    DescribeTransactions(DescribeTransactionsResponse),
    /// ListTransactions (66).
    ListTransactions(ListTransactionsResponse),
    /// ConsumerGroupHeartbeat (68).
    ConsumerGroupHeartbeat(ConsumerGroupHeartbeatResponse),
    /// ConsumerGroupDescribe (69).
    ConsumerGroupDescribe(ConsumerGroupDescribeResponse),
    /// ListConfigResources (74).
    ListConfigResources(ListConfigResourcesResponse),
    /// DescribeTopicPartitions (75).
    DescribeTopicPartitions(DescribeTopicPartitionsResponse),
    /// ShareGroupHeartbeat (76).
    ShareGroupHeartbeat(ShareGroupHeartbeatResponse),
    /// ShareGroupDescribe (77).
    ShareGroupDescribe(ShareGroupDescribeResponse),
    /// ShareFetch (78).
    ShareFetch(ShareFetchResponse),
    /// ShareAcknowledge (79).
    ShareAcknowledge(ShareAcknowledgeResponse),
    /// AddRaftVoter (80).
    AddRaftVoter(AddRaftVoterResponse),
    /// RemoveRaftVoter (81).
    RemoveRaftVoter(RemoveRaftVoterResponse),
    /// DescribeShareGroupOffsets (90).
    DescribeShareGroupOffsets(DescribeShareGroupOffsetsResponse),
    /// AlterShareGroupOffsets (91).
    AlterShareGroupOffsets(AlterShareGroupOffsetsResponse),
    /// DeleteShareGroupOffsets (92).
    DeleteShareGroupOffsets(DeleteShareGroupOffsetsResponse),
}

impl ResponseBody {
    /// Returns the API of this message.
    pub const fn api_key(&self) -> ApiKey {
        match self {
            Self::Produce(_) => ApiKey::Produce,
            Self::Fetch(_) => ApiKey::Fetch,
            Self::ListOffsets(_) => ApiKey::ListOffsets,
            Self::Metadata(_) => ApiKey::Metadata,
            Self::OffsetCommit(_) => ApiKey::OffsetCommit,
            Self::OffsetFetch(_) => ApiKey::OffsetFetch,
            Self::FindCoordinator(_) => ApiKey::FindCoordinator,
            Self::JoinGroup(_) => ApiKey::JoinGroup,
            Self::Heartbeat(_) => ApiKey::Heartbeat,
            Self::LeaveGroup(_) => ApiKey::LeaveGroup,
            Self::SyncGroup(_) => ApiKey::SyncGroup,
            Self::DescribeGroups(_) => ApiKey::DescribeGroups,
            Self::ListGroups(_) => ApiKey::ListGroups,
            Self::SaslHandshake(_) => ApiKey::SaslHandshake,
            Self::ApiVersions(_) => ApiKey::ApiVersions,
            Self::CreateTopics(_) => ApiKey::CreateTopics,
            Self::DeleteTopics(_) => ApiKey::DeleteTopics,
            Self::DeleteRecords(_) => ApiKey::DeleteRecords,
            Self::InitProducerId(_) => ApiKey::InitProducerId,
            Self::OffsetForLeaderEpoch(_) => ApiKey::OffsetForLeaderEpoch,
            Self::AddPartitionsToTxn(_) => ApiKey::AddPartitionsToTxn,
            Self::AddOffsetsToTxn(_) => ApiKey::AddOffsetsToTxn,
            Self::EndTxn(_) => ApiKey::EndTxn,
            Self::WriteTxnMarkers(_) => ApiKey::WriteTxnMarkers,
            Self::TxnOffsetCommit(_) => ApiKey::TxnOffsetCommit,
            Self::DescribeAcls(_) => ApiKey::DescribeAcls,
            Self::CreateAcls(_) => ApiKey::CreateAcls,
            Self::DeleteAcls(_) => ApiKey::DeleteAcls,
            Self::DescribeConfigs(_) => ApiKey::DescribeConfigs,
            Self::AlterConfigs(_) => ApiKey::AlterConfigs,
            Self::AlterReplicaLogDirs(_) => ApiKey::AlterReplicaLogDirs,
            Self::DescribeLogDirs(_) => ApiKey::DescribeLogDirs,
            Self::SaslAuthenticate(_) => ApiKey::SaslAuthenticate,
            Self::CreatePartitions(_) => ApiKey::CreatePartitions,
            Self::DeleteGroups(_) => ApiKey::DeleteGroups,
            Self::DeleteGroupsV3(_) => ApiKey::DeleteGroups,
            Self::ElectLeaders(_) => ApiKey::ElectLeaders,
            Self::IncrementalAlterConfigs(_) => ApiKey::IncrementalAlterConfigs,
            Self::AlterPartitionReassignments(_) => ApiKey::AlterPartitionReassignments,
            Self::ListPartitionReassignments(_) => ApiKey::ListPartitionReassignments,
            Self::DescribeMoves(_) => ApiKey::ListPartitionReassignments,
            Self::OffsetDelete(_) => ApiKey::OffsetDelete,
            Self::DescribeClientQuotas(_) => ApiKey::DescribeClientQuotas,
            Self::AlterClientQuotas(_) => ApiKey::AlterClientQuotas,
            Self::DescribeUserScramCredentials(_) => ApiKey::DescribeUserScramCredentials,
            Self::AlterUserScramCredentials(_) => ApiKey::AlterUserScramCredentials,
            Self::DescribeQuorum(_) => ApiKey::DescribeQuorum,
            Self::UpdateFeatures(_) => ApiKey::UpdateFeatures,
            Self::DescribeCluster(_) => ApiKey::DescribeCluster,
            Self::DescribeClusterV2(_) => ApiKey::DescribeCluster,
            Self::DescribeProducers(_) => ApiKey::DescribeProducers,
            Self::UnregisterBroker(_) => ApiKey::UnregisterBroker,
            Self::DescribeTransactions(_) => ApiKey::DescribeTransactions,
            Self::ListTransactions(_) => ApiKey::ListTransactions,
            Self::ConsumerGroupHeartbeat(_) => ApiKey::ConsumerGroupHeartbeat,
            Self::ConsumerGroupDescribe(_) => ApiKey::ConsumerGroupDescribe,
            Self::ListConfigResources(_) => ApiKey::ListConfigResources,
            Self::DescribeTopicPartitions(_) => ApiKey::DescribeTopicPartitions,
            Self::ShareGroupHeartbeat(_) => ApiKey::ShareGroupHeartbeat,
            Self::ShareGroupDescribe(_) => ApiKey::ShareGroupDescribe,
            Self::ShareFetch(_) => ApiKey::ShareFetch,
            Self::ShareAcknowledge(_) => ApiKey::ShareAcknowledge,
            Self::AddRaftVoter(_) => ApiKey::AddRaftVoter,
            Self::RemoveRaftVoter(_) => ApiKey::RemoveRaftVoter,
            Self::DescribeShareGroupOffsets(_) => ApiKey::DescribeShareGroupOffsets,
            Self::AlterShareGroupOffsets(_) => ApiKey::AlterShareGroupOffsets,
            Self::DeleteShareGroupOffsets(_) => ApiKey::DeleteShareGroupOffsets,
        }
    }

    pub(crate) fn write(&self, w: &mut Writer) {
        match self {
            Self::Produce(body) => w.put(body),
            Self::Fetch(body) => w.put(body),
            Self::ListOffsets(body) => w.put(body),
            Self::Metadata(body) => w.put(body),
            Self::OffsetCommit(body) => w.put(body),
            Self::OffsetFetch(body) => w.put(body),
            Self::FindCoordinator(body) => w.put(body),
            Self::JoinGroup(body) => w.put(body),
            Self::Heartbeat(body) => w.put(body),
            Self::LeaveGroup(body) => w.put(body),
            Self::SyncGroup(body) => w.put(body),
            Self::DescribeGroups(body) => w.put(body),
            Self::ListGroups(body) => w.put(body),
            Self::SaslHandshake(body) => w.put(body),
            Self::ApiVersions(body) => w.put(body),
            Self::CreateTopics(body) => w.put(body),
            Self::DeleteTopics(body) => w.put(body),
            Self::DeleteRecords(body) => w.put(body),
            Self::InitProducerId(body) => w.put(body),
            Self::OffsetForLeaderEpoch(body) => w.put(body),
            Self::AddPartitionsToTxn(body) => w.put(body),
            Self::AddOffsetsToTxn(body) => w.put(body),
            Self::EndTxn(body) => w.put(body),
            Self::WriteTxnMarkers(body) => w.put(body),
            Self::TxnOffsetCommit(body) => w.put(body),
            Self::DescribeAcls(body) => w.put(body),
            Self::CreateAcls(body) => w.put(body),
            Self::DeleteAcls(body) => w.put(body),
            Self::DescribeConfigs(body) => w.put(body),
            Self::AlterConfigs(body) => w.put(body),
            Self::AlterReplicaLogDirs(body) => w.put(body),
            Self::DescribeLogDirs(body) => w.put(body),
            Self::SaslAuthenticate(body) => w.put(body),
            Self::CreatePartitions(body) => w.put(body),
            Self::DeleteGroups(body) => w.put(body),
            Self::DeleteGroupsV3(body) => w.put(body),
            Self::ElectLeaders(body) => w.put(body),
            Self::IncrementalAlterConfigs(body) => w.put(body),
            Self::AlterPartitionReassignments(body) => w.put(body),
            Self::ListPartitionReassignments(body) => w.put(body),
            Self::DescribeMoves(body) => w.put(body),
            Self::OffsetDelete(body) => w.put(body),
            Self::DescribeClientQuotas(body) => w.put(body),
            Self::AlterClientQuotas(body) => w.put(body),
            Self::DescribeUserScramCredentials(body) => w.put(body),
            Self::AlterUserScramCredentials(body) => w.put(body),
            Self::DescribeQuorum(body) => w.put(body),
            Self::UpdateFeatures(body) => w.put(body),
            Self::DescribeCluster(body) => w.put(body),
            Self::DescribeClusterV2(body) => w.put(body),
            Self::DescribeProducers(body) => w.put(body),
            Self::UnregisterBroker(body) => w.put(body),
            Self::DescribeTransactions(body) => w.put(body),
            Self::ListTransactions(body) => w.put(body),
            Self::ConsumerGroupHeartbeat(body) => w.put(body),
            Self::ConsumerGroupDescribe(body) => w.put(body),
            Self::ListConfigResources(body) => w.put(body),
            Self::DescribeTopicPartitions(body) => w.put(body),
            Self::ShareGroupHeartbeat(body) => w.put(body),
            Self::ShareGroupDescribe(body) => w.put(body),
            Self::ShareFetch(body) => w.put(body),
            Self::ShareAcknowledge(body) => w.put(body),
            Self::AddRaftVoter(body) => w.put(body),
            Self::RemoveRaftVoter(body) => w.put(body),
            Self::DescribeShareGroupOffsets(body) => w.put(body),
            Self::AlterShareGroupOffsets(body) => w.put(body),
            Self::DeleteShareGroupOffsets(body) => w.put(body),
        }
    }

    pub(crate) fn read(api_key: ApiKey, r: &mut Reader) -> Result<Self, Flaw> {
        match api_key {
            ApiKey::Produce => r.get().map(Self::Produce),
            ApiKey::Fetch => r.get().map(Self::Fetch),
            ApiKey::ListOffsets => r.get().map(Self::ListOffsets),
            ApiKey::Metadata => r.get().map(Self::Metadata),
            ApiKey::OffsetCommit => r.get().map(Self::OffsetCommit),
            ApiKey::OffsetFetch => r.get().map(Self::OffsetFetch),
            ApiKey::FindCoordinator => r.get().map(Self::FindCoordinator),
            ApiKey::JoinGroup => r.get().map(Self::JoinGroup),
            ApiKey::Heartbeat => r.get().map(Self::Heartbeat),
            ApiKey::LeaveGroup => r.get().map(Self::LeaveGroup),
            ApiKey::SyncGroup => r.get().map(Self::SyncGroup),
            ApiKey::DescribeGroups => r.get().map(Self::DescribeGroups),
            ApiKey::ListGroups => r.get().map(Self::ListGroups),
            ApiKey::SaslHandshake => r.get().map(Self::SaslHandshake),
            ApiKey::ApiVersions => r.get().map(Self::ApiVersions),
            ApiKey::CreateTopics => r.get().map(Self::CreateTopics),
            ApiKey::DeleteTopics => r.get().map(Self::DeleteTopics),
            ApiKey::DeleteRecords => r.get().map(Self::DeleteRecords),
            ApiKey::InitProducerId => r.get().map(Self::InitProducerId),
            ApiKey::OffsetForLeaderEpoch => r.get().map(Self::OffsetForLeaderEpoch),
            ApiKey::AddPartitionsToTxn => r.get().map(Self::AddPartitionsToTxn),
            ApiKey::AddOffsetsToTxn => r.get().map(Self::AddOffsetsToTxn),
            ApiKey::EndTxn => r.get().map(Self::EndTxn),
            ApiKey::WriteTxnMarkers => r.get().map(Self::WriteTxnMarkers),
            ApiKey::TxnOffsetCommit => r.get().map(Self::TxnOffsetCommit),
            ApiKey::DescribeAcls => r.get().map(Self::DescribeAcls),
            ApiKey::CreateAcls => r.get().map(Self::CreateAcls),
            ApiKey::DeleteAcls => r.get().map(Self::DeleteAcls),
            ApiKey::DescribeConfigs => r.get().map(Self::DescribeConfigs),
            ApiKey::AlterConfigs => r.get().map(Self::AlterConfigs),
            ApiKey::AlterReplicaLogDirs => r.get().map(Self::AlterReplicaLogDirs),
            ApiKey::DescribeLogDirs => r.get().map(Self::DescribeLogDirs),
            ApiKey::SaslAuthenticate => r.get().map(Self::SaslAuthenticate),
            ApiKey::CreatePartitions => r.get().map(Self::CreatePartitions),
            ApiKey::DeleteGroups => r.get().map(Self::DeleteGroupsV3),
            ApiKey::ElectLeaders => r.get().map(Self::ElectLeaders),
            ApiKey::IncrementalAlterConfigs => r.get().map(Self::IncrementalAlterConfigs),
            ApiKey::AlterPartitionReassignments => r.get().map(Self::AlterPartitionReassignments),
            ApiKey::ListPartitionReassignments => r.get().map(Self::DescribeMoves),
            ApiKey::OffsetDelete => r.get().map(Self::OffsetDelete),
            ApiKey::DescribeClientQuotas => r.get().map(Self::DescribeClientQuotas),
            ApiKey::AlterClientQuotas => r.get().map(Self::AlterClientQuotas),
            ApiKey::DescribeUserScramCredentials => r.get().map(Self::DescribeUserScramCredentials),
            ApiKey::AlterUserScramCredentials => r.get().map(Self::AlterUserScramCredentials),
            ApiKey::DescribeQuorum => r.get().map(Self::DescribeQuorum),
            ApiKey::UpdateFeatures => r.get().map(Self::UpdateFeatures),
            ApiKey::DescribeCluster => r.get().map(Self::DescribeClusterV2),
            ApiKey::DescribeProducers => r.get().map(Self::DescribeProducers),
            ApiKey::UnregisterBroker => r.get().map(Self::UnregisterBroker),
            ApiKey::DescribeTransactions => r.get().map(Self::DescribeTransactions),
            ApiKey::ListTransactions => r.get().map(Self::ListTransactions),
            ApiKey::ConsumerGroupHeartbeat => r.get().map(Self::ConsumerGroupHeartbeat),
            ApiKey::ConsumerGroupDescribe => r.get().map(Self::ConsumerGroupDescribe),
            ApiKey::ListConfigResources => r.get().map(Self::ListConfigResources),
            ApiKey::DescribeTopicPartitions => r.get().map(Self::DescribeTopicPartitions),
            ApiKey::ShareGroupHeartbeat => r.get().map(Self::ShareGroupHeartbeat),
            ApiKey::ShareGroupDescribe => r.get().map(Self::ShareGroupDescribe),
            ApiKey::ShareFetch => r.get().map(Self::ShareFetch),
            ApiKey::ShareAcknowledge => r.get().map(Self::ShareAcknowledge),
            ApiKey::AddRaftVoter => r.get().map(Self::AddRaftVoter),
            ApiKey::RemoveRaftVoter => r.get().map(Self::RemoveRaftVoter),
            ApiKey::DescribeShareGroupOffsets => r.get().map(Self::DescribeShareGroupOffsets),
            ApiKey::AlterShareGroupOffsets => r.get().map(Self::AlterShareGroupOffsets),
            ApiKey::DeleteShareGroupOffsets => r.get().map(Self::DeleteShareGroupOffsets),
        }
    }
}

impl From<ProduceResponse> for ResponseBody {
    fn from(body: ProduceResponse) -> Self {
        Self::Produce(body)
    }
}

impl From<FetchResponse> for ResponseBody {
    fn from(body: FetchResponse) -> Self {
        Self::Fetch(body)
    }
}

impl From<ListOffsetsResponse> for ResponseBody {
    fn from(body: ListOffsetsResponse) -> Self {
        Self::ListOffsets(body)
    }
}

impl From<MetadataResponse> for ResponseBody {
    fn from(body: MetadataResponse) -> Self {
        Self::Metadata(body)
    }
}

impl From<OffsetCommitResponse> for ResponseBody {
    fn from(body: OffsetCommitResponse) -> Self {
        Self::OffsetCommit(body)
    }
}

impl From<OffsetFetchResponse> for ResponseBody {
    fn from(body: OffsetFetchResponse) -> Self {
        Self::OffsetFetch(body)
    }
}

impl From<FindCoordinatorResponse> for ResponseBody {
    fn from(body: FindCoordinatorResponse) -> Self {
        Self::FindCoordinator(body)
    }
}

impl From<JoinGroupResponse> for ResponseBody {
    fn from(body: JoinGroupResponse) -> Self {
        Self::JoinGroup(body)
    }
}

impl From<HeartbeatResponse> for ResponseBody {
    fn from(body: HeartbeatResponse) -> Self {
        Self::Heartbeat(body)
    }
}

impl From<LeaveGroupResponse> for ResponseBody {
    fn from(body: LeaveGroupResponse) -> Self {
        Self::LeaveGroup(body)
    }
}

impl From<SyncGroupResponse> for ResponseBody {
    fn from(body: SyncGroupResponse) -> Self {
        Self::SyncGroup(body)
    }
}

impl From<DescribeGroupsResponse> for ResponseBody {
    fn from(body: DescribeGroupsResponse) -> Self {
        Self::DescribeGroups(body)
    }
}

impl From<ListGroupsResponse> for ResponseBody {
    fn from(body: ListGroupsResponse) -> Self {
        Self::ListGroups(body)
    }
}

impl From<SaslHandshakeResponse> for ResponseBody {
    fn from(body: SaslHandshakeResponse) -> Self {
        Self::SaslHandshake(body)
    }
}

impl From<ApiVersionsResponse> for ResponseBody {
    fn from(body: ApiVersionsResponse) -> Self {
        Self::ApiVersions(body)
    }
}

impl From<CreateTopicsResponse> for ResponseBody {
    fn from(body: CreateTopicsResponse) -> Self {
        Self::CreateTopics(body)
    }
}

impl From<DeleteTopicsResponse> for ResponseBody {
    fn from(body: DeleteTopicsResponse) -> Self {
        Self::DeleteTopics(body)
    }
}

impl From<DeleteRecordsResponse> for ResponseBody {
    fn from(body: DeleteRecordsResponse) -> Self {
        Self::DeleteRecords(body)
    }
}

impl From<InitProducerIdResponse> for ResponseBody {
    fn from(body: InitProducerIdResponse) -> Self {
        Self::InitProducerId(body)
    }
}

impl From<OffsetForLeaderEpochResponse> for ResponseBody {
    fn from(body: OffsetForLeaderEpochResponse) -> Self {
        Self::OffsetForLeaderEpoch(body)
    }
}

impl From<AddPartitionsToTxnResponse> for ResponseBody {
    fn from(body: AddPartitionsToTxnResponse) -> Self {
        Self::AddPartitionsToTxn(body)
    }
}

impl From<AddOffsetsToTxnResponse> for ResponseBody {
    fn from(body: AddOffsetsToTxnResponse) -> Self {
        Self::AddOffsetsToTxn(body)
    }
}

impl From<EndTxnResponse> for ResponseBody {
    fn from(body: EndTxnResponse) -> Self {
        Self::EndTxn(body)
    }
}

impl From<WriteTxnMarkersResponse> for ResponseBody {
    fn from(body: WriteTxnMarkersResponse) -> Self {
        Self::WriteTxnMarkers(body)
    }
}

impl From<TxnOffsetCommitResponse> for ResponseBody {
    fn from(body: TxnOffsetCommitResponse) -> Self {
        Self::TxnOffsetCommit(body)
    }
}

impl From<DescribeAclsResponse> for ResponseBody {
    fn from(body: DescribeAclsResponse) -> Self {
        Self::DescribeAcls(body)
    }
}

impl From<CreateAclsResponse> for ResponseBody {
    fn from(body: CreateAclsResponse) -> Self {
        Self::CreateAcls(body)
    }
}

impl From<DeleteAclsResponse> for ResponseBody {
    fn from(body: DeleteAclsResponse) -> Self {
        Self::DeleteAcls(body)
    }
}

impl From<DescribeConfigsResponse> for ResponseBody {
    fn from(body: DescribeConfigsResponse) -> Self {
        Self::DescribeConfigs(body)
    }
}

impl From<AlterConfigsResponse> for ResponseBody {
    fn from(body: AlterConfigsResponse) -> Self {
        Self::AlterConfigs(body)
    }
}

impl From<AlterReplicaLogDirsResponse> for ResponseBody {
    fn from(body: AlterReplicaLogDirsResponse) -> Self {
        Self::AlterReplicaLogDirs(body)
    }
}

impl From<DescribeLogDirsResponse> for ResponseBody {
    fn from(body: DescribeLogDirsResponse) -> Self {
        Self::DescribeLogDirs(body)
    }
}

impl From<SaslAuthenticateResponse> for ResponseBody {
    fn from(body: SaslAuthenticateResponse) -> Self {
        Self::SaslAuthenticate(body)
    }
}

impl From<CreatePartitionsResponse> for ResponseBody {
    fn from(body: CreatePartitionsResponse) -> Self {
        Self::CreatePartitions(body)
    }
}

impl From<DeleteGroupsResponse> for ResponseBody {
    fn from(body: DeleteGroupsResponse) -> Self {
        Self::DeleteGroups(body)
    }
}

impl From<DeleteGroupsV3Response> for ResponseBody {
    fn from(body: DeleteGroupsV3Response) -> Self {
        Self::DeleteGroupsV3(body)
    }
}

impl From<ElectLeadersResponse> for ResponseBody {
    fn from(body: ElectLeadersResponse) -> Self {
        Self::ElectLeaders(body)
    }
}

impl From<IncrementalAlterConfigsResponse> for ResponseBody {
    fn from(body: IncrementalAlterConfigsResponse) -> Self {
        Self::IncrementalAlterConfigs(body)
    }
}

impl From<AlterPartitionReassignmentsResponse> for ResponseBody {
    fn from(body: AlterPartitionReassignmentsResponse) -> Self {
        Self::AlterPartitionReassignments(body)
    }
}

impl From<ListPartitionReassignmentsResponse> for ResponseBody {
    fn from(body: ListPartitionReassignmentsResponse) -> Self {
        Self::ListPartitionReassignments(body)
    }
}

impl From<DescribeMovesResponse> for ResponseBody {
    fn from(body: DescribeMovesResponse) -> Self {
        Self::DescribeMoves(body)
    }
}

impl From<OffsetDeleteResponse> for ResponseBody {
    fn from(body: OffsetDeleteResponse) -> Self {
        Self::OffsetDelete(body)
    }
}

impl From<DescribeClientQuotasResponse> for ResponseBody {
    fn from(body: DescribeClientQuotasResponse) -> Self {
        Self::DescribeClientQuotas(body)
    }
}

impl From<AlterClientQuotasResponse> for ResponseBody {
    fn from(body: AlterClientQuotasResponse) -> Self {
        Self::AlterClientQuotas(body)
    }
}

impl From<DescribeUserScramCredentialsResponse> for ResponseBody {
    fn from(body: DescribeUserScramCredentialsResponse) -> Self {
        Self::DescribeUserScramCredentials(body)
    }
}

impl From<AlterUserScramCredentialsResponse> for ResponseBody {
    fn from(body: AlterUserScramCredentialsResponse) -> Self {
        Self::AlterUserScramCredentials(body)
    }
}

impl From<DescribeQuorumResponse> for ResponseBody {
    fn from(body: DescribeQuorumResponse) -> Self {
        Self::DescribeQuorum(body)
    }
}

impl From<UpdateFeaturesResponse> for ResponseBody {
    fn from(body: UpdateFeaturesResponse) -> Self {
        Self::UpdateFeatures(body)
    }
}

impl From<DescribeClusterResponse> for ResponseBody {
    fn from(body: DescribeClusterResponse) -> Self {
        Self::DescribeCluster(body)
    }
}

impl From<DescribeClusterV2Response> for ResponseBody {
    fn from(body: DescribeClusterV2Response) -> Self {
        Self::DescribeClusterV2(body)
    }
}

impl From<DescribeProducersResponse> for ResponseBody {
    fn from(body: DescribeProducersResponse) -> Self {
        Self::DescribeProducers(body)
    }
}

impl From<UnregisterBrokerResponse> for ResponseBody {
    fn from(body: UnregisterBrokerResponse) -> Self {
        Self::UnregisterBroker(body)
    }
}

impl From<DescribeTransactionsResponse> for ResponseBody {
    fn from(body: DescribeTransactionsResponse) -> Self {
        Self::DescribeTransactions(body)
    }
}

impl From<ListTransactionsResponse> for ResponseBody {
    fn from(body: ListTransactionsResponse) -> Self {
        Self::ListTransactions(body)
    }
}

impl From<ConsumerGroupHeartbeatResponse> for ResponseBody {
    fn from(body: ConsumerGroupHeartbeatResponse) -> Self {
        Self::ConsumerGroupHeartbeat(body)
    }
}

impl From<ConsumerGroupDescribeResponse> for ResponseBody {
    fn from(body: ConsumerGroupDescribeResponse) -> Self {
        Self::ConsumerGroupDescribe(body)
    }
}

impl From<ListConfigResourcesResponse> for ResponseBody {
    fn from(body: ListConfigResourcesResponse) -> Self {
        Self::ListConfigResources(body)
    }
}

impl From<DescribeTopicPartitionsResponse> for ResponseBody {
    fn from(body: DescribeTopicPartitionsResponse) -> Self {
        Self::DescribeTopicPartitions(body)
    }
}

impl From<ShareGroupHeartbeatResponse> for ResponseBody {
    fn from(body: ShareGroupHeartbeatResponse) -> Self {
        Self::ShareGroupHeartbeat(body)
    }
}

impl From<ShareGroupDescribeResponse> for ResponseBody {
    fn from(body: ShareGroupDescribeResponse) -> Self {
        Self::ShareGroupDescribe(body)
    }
}

impl From<ShareFetchResponse> for ResponseBody {
    fn from(body: ShareFetchResponse) -> Self {
        Self::ShareFetch(body)
    }
}

impl From<ShareAcknowledgeResponse> for ResponseBody {
    fn from(body: ShareAcknowledgeResponse) -> Self {
        Self::ShareAcknowledge(body)
    }
}

impl From<AddRaftVoterResponse> for ResponseBody {
    fn from(body: AddRaftVoterResponse) -> Self {
        Self::AddRaftVoter(body)
    }
}

impl From<RemoveRaftVoterResponse> for ResponseBody {
    fn from(body: RemoveRaftVoterResponse) -> Self {
        Self::RemoveRaftVoter(body)
    }
}

impl From<DescribeShareGroupOffsetsResponse> for ResponseBody {
    fn from(body: DescribeShareGroupOffsetsResponse) -> Self {
        Self::DescribeShareGroupOffsets(body)
    }
}

impl From<AlterShareGroupOffsetsResponse> for ResponseBody {
    fn from(body: AlterShareGroupOffsetsResponse) -> Self {
        Self::AlterShareGroupOffsets(body)
    }
}

impl From<DeleteShareGroupOffsetsResponse> for ResponseBody {
    fn from(body: DeleteShareGroupOffsetsResponse) -> Self {
        Self::DeleteShareGroupOffsets(body)
    }
}
