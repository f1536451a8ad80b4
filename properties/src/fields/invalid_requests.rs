//! Requests that a broker must reject in any cluster state, each with the error code that Kafka returns.
//!
//! Where tidelog has a limit of its own (partitions per topic), the expected error is one that clients treat as final.
//! Clients branch on the code, so accepting such a request or returning another code misleads them.

mod transactions;

use std::sync::LazyLock;

use tidelog_protocol::id::TopicId;
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::kafka::{ErrorCode, RequestBody, ResponseBody};

use super::{WrongField, wrong};

/// A request with one defect, in the newest supported version, and the expected error.
type Case = (RequestBody, ErrorCode);

/// Errors that a broker may return instead if it cannot process the request at the moment.
const TRANSIENT_ERRORS: [ErrorCode; 5] = [
    ErrorCode::NotController,
    ErrorCode::RequestTimedOut,
    ErrorCode::NotCoordinator,
    ErrorCode::CoordinatorLoadInProgress,
    ErrorCode::CoordinatorNotAvailable,
];

/// The name of a topic or group that no client creates.
const MISSING: &str = "never-made";
const METADATA_LOG: &str = "__cluster_metadata";
/// An id that no topic or data directory has.
const UNKNOWN_ID: TopicId = TopicId([7; 16]);

static ALL: LazyLock<Vec<Case>> = LazyLock::new(|| {
    let topics = creations().into_iter().chain(deletions());
    let topics = topics.chain(changes());
    let others = queries().into_iter().chain(cluster_requests()).chain(group_requests()).chain(missing_features());
    topics.chain(others).chain(transactions::cases()).collect()
});

/// Returns all invalid requests, for a test client to send.
pub fn all() -> impl ExactSizeIterator<Item = &'static RequestBody> {
    ALL.iter().map(|(request, _)| request)
}

/// Checks that an invalid request is rejected with the expected error. Other requests always pass.
pub(super) fn check(request: &RequestBody, response: &ResponseBody) -> Result<(), WrongField> {
    let Some((_, error)) = ALL.iter().find(|(invalid, _)| invalid == request) else { return Ok(()) };
    // A coordinator that is still loading accepts every heartbeat.
    let may_succeed = matches!(request, RequestBody::Heartbeat(_));
    // A cluster below the feature level of transactions does not look at the timeout.
    let may_lack_transactions = *error == ErrorCode::InvalidTransactionTimeout;
    let allowed = |code: &i16| {
        *code == error.code()
            || (*code == ErrorCode::TransactionalIdAuthorizationFailed.code() && may_lack_transactions)
            || (*code == 0 && may_succeed)
            || TRANSIENT_ERRORS.iter().any(|transient| transient.code() == *code)
    };
    match errors(response).iter().find(|code| !allowed(code)) {
        Some(code) => {
            Err(wrong(format!("error {error}"), format!("error code {code} for the invalid request {request:?}")))
        }
        None => Ok(()),
    }
}

/// Collects the error codes of a response, from whichever level its API reports them at.
fn errors(response: &ResponseBody) -> Vec<i16> {
    match response {
        ResponseBody::CreateTopics(response) => response.topics.iter().map(|topic| topic.error_code).collect(),
        ResponseBody::DeleteTopics(response) => response.responses.iter().map(|topic| topic.error_code).collect(),
        ResponseBody::DescribeConfigs(response) => response.results.iter().map(|result| result.error_code).collect(),
        ResponseBody::Metadata(response) => response.topics.iter().map(|topic| topic.error_code).collect(),
        ResponseBody::ListOffsets(response) => {
            response.topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.error_code).collect()
        }
        ResponseBody::OffsetForLeaderEpoch(response) => {
            response.topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.error_code).collect()
        }
        ResponseBody::DescribeQuorum(response) => vec![response.error_code],
        ResponseBody::DescribeCluster(response) => vec![response.error_code],
        ResponseBody::AddRaftVoter(response) => vec![response.error_code],
        ResponseBody::RemoveRaftVoter(response) => vec![response.error_code],
        ResponseBody::UnregisterBroker(response) => vec![response.error_code],
        ResponseBody::UpdateFeatures(response) => vec![response.error_code],
        ResponseBody::InitProducerId(response) => vec![response.error_code],
        ResponseBody::Fetch(response) => vec![response.error_code],
        ResponseBody::FindCoordinator(response) => response.coordinators.iter().map(|one| one.error_code).collect(),
        ResponseBody::JoinGroup(response) => vec![response.error_code],
        ResponseBody::SyncGroup(response) => vec![response.error_code],
        ResponseBody::Heartbeat(response) => vec![response.error_code],
        ResponseBody::LeaveGroup(response) if response.error_code != 0 => vec![response.error_code],
        ResponseBody::LeaveGroup(response) => response.members.iter().map(|member| member.error_code).collect(),
        ResponseBody::DescribeGroups(response) => response.groups.iter().map(|group| group.error_code).collect(),
        ResponseBody::DeleteGroups(response) => response.results.iter().map(|result| result.error_code).collect(),
        ResponseBody::OffsetDelete(response) => vec![response.error_code],
        ResponseBody::AlterConfigs(response) => response.responses.iter().map(|result| result.error_code).collect(),
        ResponseBody::IncrementalAlterConfigs(response) => {
            response.responses.iter().map(|result| result.error_code).collect()
        }
        ResponseBody::CreatePartitions(response) => response.results.iter().map(|result| result.error_code).collect(),
        ResponseBody::DeleteRecords(response) => {
            response.topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.error_code).collect()
        }
        ResponseBody::DescribeProducers(response) => {
            response.topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.error_code).collect()
        }
        ResponseBody::DescribeAcls(response) => vec![response.error_code],
        ResponseBody::DescribeUserScramCredentials(response) => {
            response.results.iter().map(|user| user.error_code).collect()
        }
        ResponseBody::SaslHandshake(response) => vec![response.error_code],
        ResponseBody::ConsumerGroupHeartbeat(response) => vec![response.error_code],
        ResponseBody::ShareGroupHeartbeat(response) => vec![response.error_code],
        ResponseBody::CreateAcls(response) => response.results.iter().map(|result| result.error_code).collect(),
        ResponseBody::DeleteAcls(response) => response.filter_results.iter().map(|result| result.error_code).collect(),
        ResponseBody::AlterClientQuotas(response) => response.entries.iter().map(|entry| entry.error_code).collect(),
        ResponseBody::AlterUserScramCredentials(response) => response.results.iter().map(|it| it.error_code).collect(),
        ResponseBody::AlterPartitionReassignments(response) => {
            response.responses.iter().flat_map(|topic| &topic.partitions).map(|it| it.error_code).collect()
        }
        ResponseBody::AlterReplicaLogDirs(response) => {
            response.results.iter().flat_map(|topic| &topic.partitions).map(|it| it.error_code).collect()
        }
        ResponseBody::ElectLeaders(response) => {
            let topics = response.replica_election_results.iter();
            topics.flat_map(|topic| &topic.partition_result).map(|partition| partition.error_code).collect()
        }
        other => transactions::errors(other),
    }
}

/// Builds a message that is `non_exhaustive`.
fn with<T: Default>(set: impl FnOnce(&mut T)) -> T {
    let mut message = T::default();
    set(&mut message);
    message
}

fn create(topics: Vec<CreatableTopic>) -> RequestBody {
    CreateTopicsRequest { topics, timeout_ms: 5_000, validate_only: false }.into()
}

fn creations() -> Vec<Case> {
    let valid =
        || CreatableTopic { name: MISSING.into(), num_partitions: 1, replication_factor: 1, ..Default::default() };
    let named = |name: &str| CreatableTopic { name: name.to_owned(), ..valid() };
    let sized = |num_partitions, replication_factor| CreatableTopic { num_partitions, replication_factor, ..valid() };
    let set = |name: &str, value: Option<&str>| {
        let config = CreatableTopicConfig { name: name.to_owned(), value: value.map(str::to_owned) };
        CreatableTopic { configs: vec![config], ..valid() }
    };
    let placed = |assignment: &[(i32, &[i32])]| {
        let assignments = assignment.iter().map(|(partition_index, brokers)| CreatableReplicaAssignment {
            partition_index: *partition_index,
            broker_ids: brokers.to_vec(),
        });
        CreatableTopic { assignments: assignments.collect(), ..sized(-1, -1) }
    };
    let counted = CreatableTopic { num_partitions: 1, ..placed(&[(0, &[1])]) };
    let one = [
        (named(""), ErrorCode::InvalidTopicException),
        (named(".."), ErrorCode::InvalidTopicException),
        (named("a name"), ErrorCode::InvalidTopicException),
        (named(&"n".repeat(250)), ErrorCode::InvalidTopicException),
        (named(METADATA_LOG), ErrorCode::InvalidRequest),
        (sized(0, 1), ErrorCode::InvalidPartitions),
        (sized(-2, 1), ErrorCode::InvalidPartitions),
        (sized(i32::MAX, 1), ErrorCode::PolicyViolation),
        (sized(1, 0), ErrorCode::InvalidReplicationFactor),
        (sized(1, -2), ErrorCode::InvalidReplicationFactor),
        (sized(1, 99), ErrorCode::InvalidReplicationFactor),
        (set("no.such.config", Some("1")), ErrorCode::InvalidConfig),
        (set("min.insync.replicas", Some("some")), ErrorCode::InvalidConfig),
        (set("min.insync.replicas", Some("0")), ErrorCode::InvalidConfig),
        (set("min.insync.replicas", None), ErrorCode::InvalidConfig),
        (placed(&[(0, &[1, 1])]), ErrorCode::InvalidReplicaAssignment),
        (placed(&[(0, &[99])]), ErrorCode::InvalidReplicaAssignment),
        (placed(&[(0, &[])]), ErrorCode::InvalidReplicaAssignment),
        (placed(&[(1, &[1])]), ErrorCode::InvalidReplicaAssignment),
        (placed(&[(0, &[1]), (0, &[1])]), ErrorCode::InvalidReplicaAssignment),
        (counted, ErrorCode::InvalidRequest),
    ];
    let one = one.map(|(topic, error)| (create(vec![topic]), error));
    one.into_iter().chain([(create(vec![valid(), valid()]), ErrorCode::InvalidRequest)]).collect()
}

fn deletions() -> Vec<Case> {
    let delete = |topics: &[(Option<&str>, TopicId)]| {
        let topics = topics
            .iter()
            .map(|(name, topic_id)| DeleteTopicState { name: name.map(str::to_owned), topic_id: *topic_id });
        DeleteTopicsRequest { topics: topics.collect(), timeout_ms: 5_000, ..Default::default() }.into()
    };
    vec![
        (delete(&[(None, TopicId::ZERO)]), ErrorCode::InvalidRequest),
        (delete(&[(Some(MISSING), UNKNOWN_ID)]), ErrorCode::InvalidRequest),
        (delete(&[(Some(MISSING), TopicId::ZERO), (Some(MISSING), TopicId::ZERO)]), ErrorCode::InvalidRequest),
        (delete(&[(None, UNKNOWN_ID), (None, UNKNOWN_ID)]), ErrorCode::InvalidRequest),
        (delete(&[(Some("a name"), TopicId::ZERO)]), ErrorCode::UnknownTopicOrPartition),
        (delete(&[(Some(MISSING), TopicId::ZERO)]), ErrorCode::UnknownTopicOrPartition),
        (delete(&[(None, UNKNOWN_ID)]), ErrorCode::UnknownTopicId),
    ]
}

/// Malformed changes, and changes to topics that do not exist.
fn changes() -> Vec<Case> {
    let resource = |resource_type, name: &str, configs: &[(&str, i8, Option<&str>)]| {
        let configs = configs.iter().map(|(name, config_operation, value)| IncrementalAlterableConfig {
            name: (*name).to_owned(),
            config_operation: *config_operation,
            value: value.map(str::to_owned),
        });
        IncrementalAlterConfigsResource { resource_type, resource_name: name.to_owned(), configs: configs.collect() }
    };
    let alter = |resources| IncrementalAlterConfigsRequest { resources, validate_only: false }.into();
    let replace = |resource_type, name: &str, value: Option<&str>| {
        let configs = vec![AlterableConfig { name: "retention.ms".into(), value: value.map(str::to_owned) }];
        let resource = AlterConfigsResource { resource_type, resource_name: name.to_owned(), configs };
        AlterConfigsRequest { resources: vec![resource], validate_only: false }.into()
    };
    let grow = |names: &[&str]| {
        let topic = |name: &&str| CreatePartitionsTopic { name: (*name).to_owned(), count: 3, assignments: None };
        let topics = names.iter().map(topic).collect();
        CreatePartitionsRequest { topics, timeout_ms: 5_000, validate_only: false }.into()
    };
    let kept: (&str, i8, Option<&str>) = ("retention.ms", 0, Some("1"));
    let records = DeleteRecordsPartition { partition_index: 0, offset: 1 };
    let records = DeleteRecordsTopic { name: MISSING.into(), partitions: vec![records] };
    let producers = TopicRequest { name: MISSING.into(), partition_indexes: vec![0] };
    vec![
        (alter(vec![resource(2, MISSING, &[kept])]), ErrorCode::UnknownTopicOrPartition),
        (alter(vec![resource(2, "a name", &[kept])]), ErrorCode::InvalidTopicException),
        (alter(vec![resource(2, MISSING, &[kept, kept])]), ErrorCode::InvalidRequest),
        (alter(vec![resource(2, MISSING, &[("retention.ms", 0, None)])]), ErrorCode::InvalidRequest),
        (alter(vec![resource(2, MISSING, &[("retention.ms", 9, Some("1"))])]), ErrorCode::InvalidRequest),
        (alter(vec![resource(2, MISSING, &[kept]), resource(2, MISSING, &[])]), ErrorCode::InvalidRequest),
        (alter(vec![resource(4, "one", &[kept])]), ErrorCode::InvalidRequest),
        (alter(vec![resource(3, "1", &[kept])]), ErrorCode::InvalidRequest),
        (replace(2, MISSING, Some("1")), ErrorCode::UnknownTopicOrPartition),
        (replace(2, MISSING, None), ErrorCode::InvalidRequest),
        (replace(4, "one", Some("1")), ErrorCode::InvalidRequest),
        (grow(&[MISSING]), ErrorCode::UnknownTopicOrPartition),
        (grow(&[MISSING, MISSING]), ErrorCode::InvalidRequest),
        (DeleteRecordsRequest { topics: vec![records], timeout_ms: 5_000 }.into(), ErrorCode::UnknownTopicOrPartition),
        (DescribeProducersRequest { topics: vec![producers] }.into(), ErrorCode::UnknownTopicOrPartition),
        (DescribeAclsRequest::default().into(), ErrorCode::SecurityDisabled),
        (
            DescribeUserScramCredentialsRequest { users: Some(vec![UserName { name: "nobody".into() }]) }.into(),
            ErrorCode::ResourceNotFound,
        ),
    ]
}

/// Malformed read requests, and reads of topics that do not exist.
fn queries() -> Vec<Case> {
    let configs = |resource_type, name: &str| {
        let resource =
            DescribeConfigsResource { resource_type, resource_name: name.to_owned(), configuration_keys: None };
        DescribeConfigsRequest { resources: vec![resource], ..Default::default() }.into()
    };
    let metadata = |name: Option<&str>, topic_id| {
        let topic = MetadataRequestTopic { topic_id, name: name.map(str::to_owned) };
        MetadataRequest { topics: Some(vec![topic]), allow_auto_topic_creation: false, ..Default::default() }.into()
    };
    let partition = ListOffsetsPartition { timestamp: -1, ..Default::default() };
    let offsets = ListOffsetsTopic { name: MISSING.into(), partitions: vec![partition] };
    let epochs = OffsetForLeaderTopic { topic: MISSING.into(), partitions: vec![OffsetForLeaderPartition::default()] };
    vec![
        (configs(2, ""), ErrorCode::InvalidTopicException),
        (configs(2, MISSING), ErrorCode::UnknownTopicOrPartition),
        (configs(3, "1"), ErrorCode::InvalidRequest),
        (configs(4, "one"), ErrorCode::InvalidRequest),
        (configs(4, "99"), ErrorCode::InvalidRequest),
        (metadata(Some("a name"), TopicId::ZERO), ErrorCode::InvalidTopicException),
        (metadata(Some(MISSING), TopicId::ZERO), ErrorCode::UnknownTopicOrPartition),
        (metadata(None, UNKNOWN_ID), ErrorCode::UnknownTopicId),
        (
            ListOffsetsRequest { replica_id: -1, topics: vec![offsets], ..Default::default() }.into(),
            ErrorCode::UnknownTopicOrPartition,
        ),
        (
            OffsetForLeaderEpochRequest { replica_id: -1, topics: vec![epochs] }.into(),
            ErrorCode::UnknownTopicOrPartition,
        ),
        // The connection has opened no fetch session.
        (
            FetchRequest { session_id: 7, session_epoch: 3, ..Default::default() }.into(),
            ErrorCode::FetchSessionIdNotFound,
        ),
    ]
}

fn cluster_requests() -> Vec<Case> {
    let quorum = |topics: &[(&str, &[i32])]| {
        let topics = topics.iter().map(|(name, partitions)| DescribeQuorumTopic {
            topic_name: (*name).to_owned(),
            partitions: partitions.iter().map(|index| DescribeQuorumPartition { partition_index: *index }).collect(),
        });
        DescribeQuorumRequest { topics: topics.collect() }.into()
    };
    let cluster = |endpoint_type| DescribeClusterRequest { endpoint_type, ..Default::default() }.into();
    let voter = |cluster: Option<&str>, voter_id| {
        let (cluster_id, voter_directory_id) = (cluster.map(str::to_owned), UNKNOWN_ID);
        AddRaftVoterRequest { cluster_id, timeout_ms: 5_000, voter_id, voter_directory_id, ..Default::default() }.into()
    };
    let feature = |name: &str, max_version_level| FeatureUpdateKey {
        feature: name.to_owned(),
        max_version_level,
        ..Default::default()
    };
    let update =
        |feature_updates| UpdateFeaturesRequest { timeout_ms: 5_000, feature_updates, ..Default::default() }.into();
    let level = tidelog_protocol::level::FEATURE;
    vec![
        (quorum(&[(MISSING, &[0])]), ErrorCode::UnknownTopicOrPartition),
        (quorum(&[(METADATA_LOG, &[1])]), ErrorCode::UnknownTopicOrPartition),
        (quorum(&[(METADATA_LOG, &[0, 0])]), ErrorCode::UnknownTopicOrPartition),
        (quorum(&[(METADATA_LOG, &[0]), (METADATA_LOG, &[0])]), ErrorCode::UnknownTopicOrPartition),
        (cluster(2), ErrorCode::MismatchedEndpointType),
        (cluster(3), ErrorCode::UnsupportedEndpointType),
        (voter(Some("another"), 1), ErrorCode::InconsistentClusterId),
        (voter(None, -1), ErrorCode::InvalidRequest),
        (voter(None, 99), ErrorCode::InvalidRequest),
        (update(Vec::new()), ErrorCode::InvalidRequest),
        (update(vec![feature("no.such.feature", 1)]), ErrorCode::InvalidUpdateVersion),
        (update(vec![feature(level, -1)]), ErrorCode::InvalidUpdateVersion),
        (update(vec![feature(level, i16::MAX)]), ErrorCode::InvalidUpdateVersion),
        (InitProducerIdRequest { producer_id: 5, ..Default::default() }.into(), ErrorCode::InvalidRequest),
    ]
}

/// Malformed group requests, and requests for unknown groups or members.
fn group_requests() -> Vec<Case> {
    let join = |group_id: &str, session_timeout_ms, protocols: &[&str], member_id: &str| {
        let named =
            |name: &&str| JoinGroupRequestProtocol { name: (*name).to_owned(), metadata: b"any".as_slice().into() };
        JoinGroupRequest {
            group_id: group_id.to_owned(),
            session_timeout_ms,
            rebalance_timeout_ms: 5_000,
            member_id: member_id.to_owned(),
            protocol_type: "consumer".to_owned(),
            protocols: protocols.iter().map(named).collect(),
            ..Default::default()
        }
        .into()
    };
    let find = |key_type| {
        FindCoordinatorRequest { key_type, coordinator_keys: vec![MISSING.into()], ..Default::default() }.into()
    };
    let (group_id, member_id) = (|| MISSING.to_owned(), || "nobody".to_owned());
    let sync = |protocol: Option<String>| {
        let (protocol_type, protocol_name) = (protocol.clone(), protocol);
        let (group_id, member_id) = (group_id(), member_id());
        SyncGroupRequest { group_id, member_id, protocol_type, protocol_name, ..Default::default() }.into()
    };
    let leaves = vec![MemberIdentity { member_id: member_id(), ..Default::default() }];
    vec![
        (join("", 10_000, &["range"], ""), ErrorCode::InvalidGroupId),
        (join(MISSING, 1, &["range"], ""), ErrorCode::InvalidSessionTimeout),
        (join(MISSING, 10_000, &[], ""), ErrorCode::InconsistentGroupProtocol),
        (join(MISSING, 10_000, &["range"], "nobody"), ErrorCode::UnknownMemberId),
        (sync(None), ErrorCode::InconsistentGroupProtocol),
        (sync(Some("any".to_owned())), ErrorCode::UnknownMemberId),
        (
            HeartbeatRequest { group_id: group_id(), member_id: member_id(), ..Default::default() }.into(),
            ErrorCode::UnknownMemberId,
        ),
        (
            LeaveGroupRequest { group_id: group_id(), members: leaves, ..Default::default() }.into(),
            ErrorCode::UnknownMemberId,
        ),
        (DescribeGroupsRequest { groups: vec![group_id()], ..Default::default() }.into(), ErrorCode::GroupIdNotFound),
        (DeleteGroupsRequest { groups_names: vec![group_id()] }.into(), ErrorCode::GroupIdNotFound),
        (OffsetDeleteRequest { group_id: group_id(), topics: Vec::new() }.into(), ErrorCode::GroupIdNotFound),
        (find(9), ErrorCode::InvalidRequest),
    ]
}

/// Requests for features that tidelog does not have.
fn missing_features() -> Vec<Case> {
    let moved = with::<ReassignableTopic>(|it| (it.name, it.partitions) = (MISSING.into(), vec![Default::default()]));
    let elected = with::<ElectLeadersTopic>(|it| (it.topic, it.partitions) = (MISSING.into(), vec![0]));
    let placed = with::<AlterReplicaLogDirTopic>(|it| (it.name, it.partitions) = (MISSING.into(), vec![0]));
    let directory = with::<AlterReplicaLogDir>(|it| (it.path, it.topics) = ("/missing".into(), vec![placed]));
    let disabled = ErrorCode::SecurityDisabled;
    let unknown = ErrorCode::UnknownTopicOrPartition;
    vec![
        (SaslHandshakeRequest::default().into(), ErrorCode::IllegalSaslState),
        (with::<CreateAclsRequest>(|it| it.creations.push(Default::default())).into(), disabled),
        (with::<DeleteAclsRequest>(|it| it.filters.push(Default::default())).into(), disabled),
        (with::<AlterClientQuotasRequest>(|it| it.entries.push(Default::default())).into(), ErrorCode::InvalidRequest),
        (
            with::<AlterUserScramCredentialsRequest>(|it| it.deletions.push(Default::default())).into(),
            ErrorCode::UnacceptableCredential,
        ),
        (with::<AlterPartitionReassignmentsRequest>(|it| it.topics.push(moved)).into(), unknown),
        (with::<ElectLeadersRequest>(|it| it.topic_partitions = Some(vec![elected])).into(), unknown),
        (with::<AlterReplicaLogDirsRequest>(|it| it.dirs.push(directory)).into(), ErrorCode::LogDirNotFound),
    ]
}
