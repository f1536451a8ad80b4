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
    /// DescribeAcls (29).
    DescribeAcls = 29,
    /// DescribeConfigs (32).
    DescribeConfigs = 32,
    /// AlterConfigs (33).
    AlterConfigs = 33,
    /// DescribeLogDirs (35).
    DescribeLogDirs = 35,
    /// CreatePartitions (37).
    CreatePartitions = 37,
    /// DeleteGroups (42).
    DeleteGroups = 42,
    /// IncrementalAlterConfigs (44).
    IncrementalAlterConfigs = 44,
    /// ListPartitionReassignments (46).
    ListPartitionReassignments = 46,
    /// OffsetDelete (47).
    OffsetDelete = 47,
    /// DescribeClientQuotas (48).
    DescribeClientQuotas = 48,
    /// DescribeUserScramCredentials (50).
    DescribeUserScramCredentials = 50,
    /// DescribeQuorum (55).
    DescribeQuorum = 55,
    /// UpdateFeatures (57).
    UpdateFeatures = 57,
    /// DescribeCluster (60).
    DescribeCluster = 60,
    /// DescribeProducers (61).
    DescribeProducers = 61,
    /// AddRaftVoter (80).
    AddRaftVoter = 80,
}

/// The APIs advertised in ApiVersions, in key order, with their lowest and highest versions.
pub const SUPPORTED: &[(ApiKey, i16, i16)] = &[
    (ApiKey::Produce, 0, 13),
    (ApiKey::Fetch, 4, 16),
    (ApiKey::ListOffsets, 1, 9),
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
    (ApiKey::ApiVersions, 0, 4),
    (ApiKey::CreateTopics, 2, 7),
    (ApiKey::DeleteTopics, 1, 6),
    (ApiKey::DeleteRecords, 0, 2),
    (ApiKey::InitProducerId, 0, 5),
    (ApiKey::OffsetForLeaderEpoch, 2, 4),
    (ApiKey::DescribeAcls, 1, 3),
    (ApiKey::DescribeConfigs, 1, 4),
    (ApiKey::AlterConfigs, 0, 2),
    (ApiKey::DescribeLogDirs, 1, 5),
    (ApiKey::CreatePartitions, 0, 3),
    (ApiKey::DeleteGroups, 0, 2),
    (ApiKey::IncrementalAlterConfigs, 0, 1),
    (ApiKey::ListPartitionReassignments, 0, 0),
    (ApiKey::OffsetDelete, 0, 0),
    (ApiKey::DescribeClientQuotas, 0, 1),
    (ApiKey::DescribeUserScramCredentials, 0, 0),
    (ApiKey::DescribeQuorum, 0, 2),
    (ApiKey::UpdateFeatures, 0, 2),
    (ApiKey::DescribeCluster, 0, 1),
    (ApiKey::DescribeProducers, 0, 0),
    (ApiKey::AddRaftVoter, 0, 0),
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
            18 => Some(Self::ApiVersions),
            19 => Some(Self::CreateTopics),
            20 => Some(Self::DeleteTopics),
            21 => Some(Self::DeleteRecords),
            22 => Some(Self::InitProducerId),
            23 => Some(Self::OffsetForLeaderEpoch),
            29 => Some(Self::DescribeAcls),
            32 => Some(Self::DescribeConfigs),
            33 => Some(Self::AlterConfigs),
            35 => Some(Self::DescribeLogDirs),
            37 => Some(Self::CreatePartitions),
            42 => Some(Self::DeleteGroups),
            44 => Some(Self::IncrementalAlterConfigs),
            46 => Some(Self::ListPartitionReassignments),
            47 => Some(Self::OffsetDelete),
            48 => Some(Self::DescribeClientQuotas),
            50 => Some(Self::DescribeUserScramCredentials),
            55 => Some(Self::DescribeQuorum),
            57 => Some(Self::UpdateFeatures),
            60 => Some(Self::DescribeCluster),
            61 => Some(Self::DescribeProducers),
            80 => Some(Self::AddRaftVoter),
            _ => None,
        }
    }

    /// The accepted versions. Produce also advertises versions below 3 (KAFKA-18659).
    pub const fn served(self) -> RangeInclusive<i16> {
        match self {
            Self::Produce => 3..=13,
            Self::Fetch => 4..=16,
            Self::ListOffsets => 1..=9,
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
            Self::ApiVersions => 0..=4,
            Self::CreateTopics => 2..=7,
            Self::DeleteTopics => 1..=6,
            Self::DeleteRecords => 0..=2,
            Self::InitProducerId => 0..=5,
            Self::OffsetForLeaderEpoch => 2..=4,
            Self::DescribeAcls => 1..=3,
            Self::DescribeConfigs => 1..=4,
            Self::AlterConfigs => 0..=2,
            Self::DescribeLogDirs => 1..=5,
            Self::CreatePartitions => 0..=3,
            Self::DeleteGroups => 0..=2,
            Self::IncrementalAlterConfigs => 0..=1,
            Self::ListPartitionReassignments => 0..=0,
            Self::OffsetDelete => 0..=0,
            Self::DescribeClientQuotas => 0..=1,
            Self::DescribeUserScramCredentials => 0..=0,
            Self::DescribeQuorum => 0..=2,
            Self::UpdateFeatures => 0..=2,
            Self::DescribeCluster => 0..=1,
            Self::DescribeProducers => 0..=0,
            Self::AddRaftVoter => 0..=0,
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
            Self::ApiVersions => 3,
            Self::CreateTopics => 5,
            Self::DeleteTopics => 4,
            Self::DeleteRecords => 2,
            Self::InitProducerId => 2,
            Self::OffsetForLeaderEpoch => 4,
            Self::DescribeAcls => 2,
            Self::DescribeConfigs => 4,
            Self::AlterConfigs => 2,
            Self::DescribeLogDirs => 2,
            Self::CreatePartitions => 2,
            Self::DeleteGroups => 2,
            Self::IncrementalAlterConfigs => 1,
            Self::ListPartitionReassignments => 0,
            Self::OffsetDelete => 1,
            Self::DescribeClientQuotas => 1,
            Self::DescribeUserScramCredentials => 0,
            Self::DescribeQuorum => 0,
            Self::UpdateFeatures => 0,
            Self::DescribeCluster => 0,
            Self::DescribeProducers => 0,
            Self::AddRaftVoter => 0,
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
    /// ApiVersions (18).
    ApiVersions(ApiVersionsRequest),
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
    /// DescribeAcls (29).
    DescribeAcls(DescribeAclsRequest),
    /// DescribeConfigs (32).
    DescribeConfigs(DescribeConfigsRequest),
    /// AlterConfigs (33).
    AlterConfigs(AlterConfigsRequest),
    /// DescribeLogDirs (35).
    DescribeLogDirs(DescribeLogDirsRequest),
    /// CreatePartitions (37).
    CreatePartitions(CreatePartitionsRequest),
    /// DeleteGroups (42).
    DeleteGroups(DeleteGroupsRequest),
    /// IncrementalAlterConfigs (44).
    IncrementalAlterConfigs(IncrementalAlterConfigsRequest),
    /// ListPartitionReassignments (46).
    ListPartitionReassignments(ListPartitionReassignmentsRequest),
    /// OffsetDelete (47).
    OffsetDelete(OffsetDeleteRequest),
    /// DescribeClientQuotas (48).
    DescribeClientQuotas(DescribeClientQuotasRequest),
    /// DescribeUserScramCredentials (50).
    DescribeUserScramCredentials(DescribeUserScramCredentialsRequest),
    /// DescribeQuorum (55).
    DescribeQuorum(DescribeQuorumRequest),
    /// UpdateFeatures (57).
    UpdateFeatures(UpdateFeaturesRequest),
    /// DescribeCluster (60).
    DescribeCluster(DescribeClusterRequest),
    /// DescribeProducers (61).
    DescribeProducers(DescribeProducersRequest),
    /// AddRaftVoter (80).
    AddRaftVoter(AddRaftVoterRequest),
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
            Self::ApiVersions(_) => ApiKey::ApiVersions,
            Self::CreateTopics(_) => ApiKey::CreateTopics,
            Self::DeleteTopics(_) => ApiKey::DeleteTopics,
            Self::DeleteRecords(_) => ApiKey::DeleteRecords,
            Self::InitProducerId(_) => ApiKey::InitProducerId,
            Self::OffsetForLeaderEpoch(_) => ApiKey::OffsetForLeaderEpoch,
            Self::DescribeAcls(_) => ApiKey::DescribeAcls,
            Self::DescribeConfigs(_) => ApiKey::DescribeConfigs,
            Self::AlterConfigs(_) => ApiKey::AlterConfigs,
            Self::DescribeLogDirs(_) => ApiKey::DescribeLogDirs,
            Self::CreatePartitions(_) => ApiKey::CreatePartitions,
            Self::DeleteGroups(_) => ApiKey::DeleteGroups,
            Self::IncrementalAlterConfigs(_) => ApiKey::IncrementalAlterConfigs,
            Self::ListPartitionReassignments(_) => ApiKey::ListPartitionReassignments,
            Self::OffsetDelete(_) => ApiKey::OffsetDelete,
            Self::DescribeClientQuotas(_) => ApiKey::DescribeClientQuotas,
            Self::DescribeUserScramCredentials(_) => ApiKey::DescribeUserScramCredentials,
            Self::DescribeQuorum(_) => ApiKey::DescribeQuorum,
            Self::UpdateFeatures(_) => ApiKey::UpdateFeatures,
            Self::DescribeCluster(_) => ApiKey::DescribeCluster,
            Self::DescribeProducers(_) => ApiKey::DescribeProducers,
            Self::AddRaftVoter(_) => ApiKey::AddRaftVoter,
            Self::ApiVersionsUnsupported => ApiKey::ApiVersions,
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
            Self::ApiVersions(body) => w.put(body),
            Self::CreateTopics(body) => w.put(body),
            Self::DeleteTopics(body) => w.put(body),
            Self::DeleteRecords(body) => w.put(body),
            Self::InitProducerId(body) => w.put(body),
            Self::OffsetForLeaderEpoch(body) => w.put(body),
            Self::DescribeAcls(body) => w.put(body),
            Self::DescribeConfigs(body) => w.put(body),
            Self::AlterConfigs(body) => w.put(body),
            Self::DescribeLogDirs(body) => w.put(body),
            Self::CreatePartitions(body) => w.put(body),
            Self::DeleteGroups(body) => w.put(body),
            Self::IncrementalAlterConfigs(body) => w.put(body),
            Self::ListPartitionReassignments(body) => w.put(body),
            Self::OffsetDelete(body) => w.put(body),
            Self::DescribeClientQuotas(body) => w.put(body),
            Self::DescribeUserScramCredentials(body) => w.put(body),
            Self::DescribeQuorum(body) => w.put(body),
            Self::UpdateFeatures(body) => w.put(body),
            Self::DescribeCluster(body) => w.put(body),
            Self::DescribeProducers(body) => w.put(body),
            Self::AddRaftVoter(body) => w.put(body),
            Self::ApiVersionsUnsupported => {}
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
            ApiKey::ApiVersions => r.get().map(Self::ApiVersions),
            ApiKey::CreateTopics => r.get().map(Self::CreateTopics),
            ApiKey::DeleteTopics => r.get().map(Self::DeleteTopics),
            ApiKey::DeleteRecords => r.get().map(Self::DeleteRecords),
            ApiKey::InitProducerId => r.get().map(Self::InitProducerId),
            ApiKey::OffsetForLeaderEpoch => r.get().map(Self::OffsetForLeaderEpoch),
            ApiKey::DescribeAcls => r.get().map(Self::DescribeAcls),
            ApiKey::DescribeConfigs => r.get().map(Self::DescribeConfigs),
            ApiKey::AlterConfigs => r.get().map(Self::AlterConfigs),
            ApiKey::DescribeLogDirs => r.get().map(Self::DescribeLogDirs),
            ApiKey::CreatePartitions => r.get().map(Self::CreatePartitions),
            ApiKey::DeleteGroups => r.get().map(Self::DeleteGroups),
            ApiKey::IncrementalAlterConfigs => r.get().map(Self::IncrementalAlterConfigs),
            ApiKey::ListPartitionReassignments => r.get().map(Self::ListPartitionReassignments),
            ApiKey::OffsetDelete => r.get().map(Self::OffsetDelete),
            ApiKey::DescribeClientQuotas => r.get().map(Self::DescribeClientQuotas),
            ApiKey::DescribeUserScramCredentials => r.get().map(Self::DescribeUserScramCredentials),
            ApiKey::DescribeQuorum => r.get().map(Self::DescribeQuorum),
            ApiKey::UpdateFeatures => r.get().map(Self::UpdateFeatures),
            ApiKey::DescribeCluster => r.get().map(Self::DescribeCluster),
            ApiKey::DescribeProducers => r.get().map(Self::DescribeProducers),
            ApiKey::AddRaftVoter => r.get().map(Self::AddRaftVoter),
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

impl From<ApiVersionsRequest> for RequestBody {
    fn from(body: ApiVersionsRequest) -> Self {
        Self::ApiVersions(body)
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

impl From<DescribeAclsRequest> for RequestBody {
    fn from(body: DescribeAclsRequest) -> Self {
        Self::DescribeAcls(body)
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

impl From<DescribeLogDirsRequest> for RequestBody {
    fn from(body: DescribeLogDirsRequest) -> Self {
        Self::DescribeLogDirs(body)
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

impl From<IncrementalAlterConfigsRequest> for RequestBody {
    fn from(body: IncrementalAlterConfigsRequest) -> Self {
        Self::IncrementalAlterConfigs(body)
    }
}

impl From<ListPartitionReassignmentsRequest> for RequestBody {
    fn from(body: ListPartitionReassignmentsRequest) -> Self {
        Self::ListPartitionReassignments(body)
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

impl From<DescribeUserScramCredentialsRequest> for RequestBody {
    fn from(body: DescribeUserScramCredentialsRequest) -> Self {
        Self::DescribeUserScramCredentials(body)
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

impl From<DescribeProducersRequest> for RequestBody {
    fn from(body: DescribeProducersRequest) -> Self {
        Self::DescribeProducers(body)
    }
}

impl From<AddRaftVoterRequest> for RequestBody {
    fn from(body: AddRaftVoterRequest) -> Self {
        Self::AddRaftVoter(body)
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
    /// DescribeAcls (29).
    DescribeAcls(DescribeAclsResponse),
    /// DescribeConfigs (32).
    DescribeConfigs(DescribeConfigsResponse),
    /// AlterConfigs (33).
    AlterConfigs(AlterConfigsResponse),
    /// DescribeLogDirs (35).
    DescribeLogDirs(DescribeLogDirsResponse),
    /// CreatePartitions (37).
    CreatePartitions(CreatePartitionsResponse),
    /// DeleteGroups (42).
    DeleteGroups(DeleteGroupsResponse),
    /// IncrementalAlterConfigs (44).
    IncrementalAlterConfigs(IncrementalAlterConfigsResponse),
    /// ListPartitionReassignments (46).
    ListPartitionReassignments(ListPartitionReassignmentsResponse),
    /// OffsetDelete (47).
    OffsetDelete(OffsetDeleteResponse),
    /// DescribeClientQuotas (48).
    DescribeClientQuotas(DescribeClientQuotasResponse),
    /// DescribeUserScramCredentials (50).
    DescribeUserScramCredentials(DescribeUserScramCredentialsResponse),
    /// DescribeQuorum (55).
    DescribeQuorum(DescribeQuorumResponse),
    /// UpdateFeatures (57).
    UpdateFeatures(UpdateFeaturesResponse),
    /// DescribeCluster (60).
    DescribeCluster(DescribeClusterResponse),
    /// DescribeProducers (61).
    DescribeProducers(DescribeProducersResponse),
    /// AddRaftVoter (80).
    AddRaftVoter(AddRaftVoterResponse),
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
            Self::ApiVersions(_) => ApiKey::ApiVersions,
            Self::CreateTopics(_) => ApiKey::CreateTopics,
            Self::DeleteTopics(_) => ApiKey::DeleteTopics,
            Self::DeleteRecords(_) => ApiKey::DeleteRecords,
            Self::InitProducerId(_) => ApiKey::InitProducerId,
            Self::OffsetForLeaderEpoch(_) => ApiKey::OffsetForLeaderEpoch,
            Self::DescribeAcls(_) => ApiKey::DescribeAcls,
            Self::DescribeConfigs(_) => ApiKey::DescribeConfigs,
            Self::AlterConfigs(_) => ApiKey::AlterConfigs,
            Self::DescribeLogDirs(_) => ApiKey::DescribeLogDirs,
            Self::CreatePartitions(_) => ApiKey::CreatePartitions,
            Self::DeleteGroups(_) => ApiKey::DeleteGroups,
            Self::IncrementalAlterConfigs(_) => ApiKey::IncrementalAlterConfigs,
            Self::ListPartitionReassignments(_) => ApiKey::ListPartitionReassignments,
            Self::OffsetDelete(_) => ApiKey::OffsetDelete,
            Self::DescribeClientQuotas(_) => ApiKey::DescribeClientQuotas,
            Self::DescribeUserScramCredentials(_) => ApiKey::DescribeUserScramCredentials,
            Self::DescribeQuorum(_) => ApiKey::DescribeQuorum,
            Self::UpdateFeatures(_) => ApiKey::UpdateFeatures,
            Self::DescribeCluster(_) => ApiKey::DescribeCluster,
            Self::DescribeProducers(_) => ApiKey::DescribeProducers,
            Self::AddRaftVoter(_) => ApiKey::AddRaftVoter,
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
            Self::ApiVersions(body) => w.put(body),
            Self::CreateTopics(body) => w.put(body),
            Self::DeleteTopics(body) => w.put(body),
            Self::DeleteRecords(body) => w.put(body),
            Self::InitProducerId(body) => w.put(body),
            Self::OffsetForLeaderEpoch(body) => w.put(body),
            Self::DescribeAcls(body) => w.put(body),
            Self::DescribeConfigs(body) => w.put(body),
            Self::AlterConfigs(body) => w.put(body),
            Self::DescribeLogDirs(body) => w.put(body),
            Self::CreatePartitions(body) => w.put(body),
            Self::DeleteGroups(body) => w.put(body),
            Self::IncrementalAlterConfigs(body) => w.put(body),
            Self::ListPartitionReassignments(body) => w.put(body),
            Self::OffsetDelete(body) => w.put(body),
            Self::DescribeClientQuotas(body) => w.put(body),
            Self::DescribeUserScramCredentials(body) => w.put(body),
            Self::DescribeQuorum(body) => w.put(body),
            Self::UpdateFeatures(body) => w.put(body),
            Self::DescribeCluster(body) => w.put(body),
            Self::DescribeProducers(body) => w.put(body),
            Self::AddRaftVoter(body) => w.put(body),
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
            ApiKey::ApiVersions => r.get().map(Self::ApiVersions),
            ApiKey::CreateTopics => r.get().map(Self::CreateTopics),
            ApiKey::DeleteTopics => r.get().map(Self::DeleteTopics),
            ApiKey::DeleteRecords => r.get().map(Self::DeleteRecords),
            ApiKey::InitProducerId => r.get().map(Self::InitProducerId),
            ApiKey::OffsetForLeaderEpoch => r.get().map(Self::OffsetForLeaderEpoch),
            ApiKey::DescribeAcls => r.get().map(Self::DescribeAcls),
            ApiKey::DescribeConfigs => r.get().map(Self::DescribeConfigs),
            ApiKey::AlterConfigs => r.get().map(Self::AlterConfigs),
            ApiKey::DescribeLogDirs => r.get().map(Self::DescribeLogDirs),
            ApiKey::CreatePartitions => r.get().map(Self::CreatePartitions),
            ApiKey::DeleteGroups => r.get().map(Self::DeleteGroups),
            ApiKey::IncrementalAlterConfigs => r.get().map(Self::IncrementalAlterConfigs),
            ApiKey::ListPartitionReassignments => r.get().map(Self::ListPartitionReassignments),
            ApiKey::OffsetDelete => r.get().map(Self::OffsetDelete),
            ApiKey::DescribeClientQuotas => r.get().map(Self::DescribeClientQuotas),
            ApiKey::DescribeUserScramCredentials => r.get().map(Self::DescribeUserScramCredentials),
            ApiKey::DescribeQuorum => r.get().map(Self::DescribeQuorum),
            ApiKey::UpdateFeatures => r.get().map(Self::UpdateFeatures),
            ApiKey::DescribeCluster => r.get().map(Self::DescribeCluster),
            ApiKey::DescribeProducers => r.get().map(Self::DescribeProducers),
            ApiKey::AddRaftVoter => r.get().map(Self::AddRaftVoter),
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

impl From<DescribeAclsResponse> for ResponseBody {
    fn from(body: DescribeAclsResponse) -> Self {
        Self::DescribeAcls(body)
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

impl From<DescribeLogDirsResponse> for ResponseBody {
    fn from(body: DescribeLogDirsResponse) -> Self {
        Self::DescribeLogDirs(body)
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

impl From<IncrementalAlterConfigsResponse> for ResponseBody {
    fn from(body: IncrementalAlterConfigsResponse) -> Self {
        Self::IncrementalAlterConfigs(body)
    }
}

impl From<ListPartitionReassignmentsResponse> for ResponseBody {
    fn from(body: ListPartitionReassignmentsResponse) -> Self {
        Self::ListPartitionReassignments(body)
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

impl From<DescribeUserScramCredentialsResponse> for ResponseBody {
    fn from(body: DescribeUserScramCredentialsResponse) -> Self {
        Self::DescribeUserScramCredentials(body)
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

impl From<DescribeProducersResponse> for ResponseBody {
    fn from(body: DescribeProducersResponse) -> Self {
        Self::DescribeProducers(body)
    }
}

impl From<AddRaftVoterResponse> for ResponseBody {
    fn from(body: AddRaftVoterResponse) -> Self {
        Self::AddRaftVoter(body)
    }
}
