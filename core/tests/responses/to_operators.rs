//! What admin clients and user interfaces ask: what a broker holds, what it does not have at all, and changes that cannot be made in time.

use tidelog_protocol::id::{DirectoryId, NodeId, TopicId};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::level::{FEATURE, FeatureLevel};

use super::{Client, ONE, T0, T1, ms, trimming};
use crate::support::requests::{batch, body_of, error_of};
use crate::support::test_cluster::TestCluster;

impl Client {
    /// The leader of the controller is asked from now on.
    fn turn_to_controller(&mut self) {
        let cluster = body_of!(DescribeCluster, self.ask(0, DescribeClusterRequest::default()));
        self.node = NodeId(cluster.controller_id.cast_unsigned());
    }

    fn quorum(&mut self) -> DescribeQuorumPartitionState {
        let partitions = vec![DescribeQuorumPartition { partition_index: 0 }];
        let topics = vec![DescribeQuorumTopic { topic_name: "__cluster_metadata".into(), partitions }];
        body_of!(DescribeQuorum, self.ask(2, DescribeQuorumRequest { topics })).topics.remove(0).partitions.remove(0)
    }
}

fn upgrading(level: FeatureLevel) -> UpdateFeaturesRequest {
    let update = FeatureUpdateKey { feature: FEATURE.into(), max_version_level: level.0 as i16, ..Default::default() };
    UpdateFeaturesRequest { timeout_ms: 70, feature_updates: vec![update], validate_only: false }
}

#[test]
fn permissions_quotas_credentials_and_reassignments_are_as_in_a_kafka_that_has_none() {
    let mut client = Client::of_one();
    let acls = body_of!(DescribeAcls, client.ask(2, DescribeAclsRequest::default()));
    assert_eq!(error_of(acls.error_code), ErrorCode::SecurityDisabled);
    let quotas = body_of!(DescribeClientQuotas, client.ask(1, DescribeClientQuotasRequest::default()));
    assert_eq!((quotas.error_code, quotas.entries), (0, Some(Vec::new())));
    let request = DescribeUserScramCredentialsRequest { users: Some(vec![UserName { name: "ann".into() }]) };
    let users = body_of!(DescribeUserScramCredentials, client.ask(0, request)).results;
    let users: Vec<_> = users.iter().map(|it| (it.user.as_str(), error_of(it.error_code))).collect();
    assert_eq!(users, [("ann", ErrorCode::ResourceNotFound)]);
    let moves = body_of!(ListPartitionReassignments, client.ask(0, ListPartitionReassignmentsRequest::default()));
    assert_eq!((moves.error_code, moves.topics), (0, Vec::new()));
}

#[test]
fn log_dirs_have_the_sizes_of_all_replicas_or_of_those_asked_for() {
    let mut client = Client::of_one();
    client.create(("u", 2, 1), &[]);
    let records = batch(None, &["a"], 1);
    let size = records.len() as i64;
    client.write(T1, records);
    let mut sizes = |topics| {
        let directory = body_of!(DescribeLogDirs, client.ask(4, DescribeLogDirsRequest { topics })).results.remove(0);
        let mut sizes = Vec::new();
        for DescribeLogDirsTopic { name, partitions } in directory.topics {
            assert!(partitions.iter().all(|it| it.offset_lag == 0 && !it.is_future_key), "{partitions:?}");
            sizes.extend(partitions.iter().map(|it| format!("{name}-{}: {}", it.partition_index, it.partition_size)));
        }
        sizes
    };
    let written = format!("t-1: {size}");
    assert_eq!(sizes(None), ["t-0: 0", &written, "u-0: 0", "u-1: 0"]);
    assert_eq!(sizes(Some(vec![DescribableLogDirTopic { topic: "t".into(), partitions: vec![1, 2] }])), [written]);
}

#[test]
fn producers_are_described_as_their_partition_remembers_them() {
    let mut client = Client::of_one();
    let now = client.cluster.now.wall.0;
    client.write(T0, batch(Some((7, 2, 0)), &["a", "b", "c"], now));
    let topics = vec![TopicRequest { name: "t".into(), partition_indexes: vec![0, 1, 2] }];
    let response = body_of!(DescribeProducers, client.ask(0, DescribeProducersRequest { topics }));
    let producer = ProducerState {
        producer_id: 7,
        producer_epoch: 2,
        last_sequence: 2,
        last_timestamp: now,
        coordinator_epoch: -1,
        current_txn_start_offset: -1,
    };
    let told: Vec<_> =
        response.topics[0].partitions.iter().map(|it| (error_of(it.error_code), &it.active_producers[..])).collect();
    assert_eq!(
        told,
        [(ErrorCode::None, &[producer][..]), (ErrorCode::None, &[]), (ErrorCode::UnknownTopicOrPartition, &[])]
    );
    assert_eq!(response.throttle_time_ms, 0);
}

#[test]
fn records_are_deleted_only_of_topics_whose_policy_is_to_delete() {
    let mut client = Client::of_one();
    client.create(("compacted", 1, 1), &[("cleanup.policy", "compact")]);
    client.create(("both", 1, 1), &[("cleanup.policy", "compact,delete")]);
    client.create_offsets_topic();
    client.write(T0, batch(None, &["a", "b"], 1));
    let request =
        trimming(&[(T0, 2), (T1, -2), (("compacted", 0), 0), (("both", 0), 0), (("__consumer_offsets", 0), 0)]);
    let response = body_of!(DeleteRecords, client.ask(2, request));
    let start = |it: &DeleteRecordsPartitionResult| (error_of(it.error_code), it.low_watermark);
    let starts: Vec<Vec<_>> =
        response.topics.iter().map(|topic| topic.partitions.iter().map(start).collect()).collect();
    let expected = [
        vec![(ErrorCode::None, 2), (ErrorCode::OffsetOutOfRange, -1)],
        vec![(ErrorCode::PolicyViolation, -1)],
        vec![(ErrorCode::None, 0)],
        vec![(ErrorCode::InvalidTopicException, -1)],
    ];
    assert_eq!(starts, expected);
}

/// Each ends at its own time, whatever else is under way.
#[test]
fn changes_that_the_disk_does_not_take_time_out() {
    let mut client = Client::of_one();
    let late = ErrorCode::RequestTimedOut;
    client.cluster.slow = |_| true;
    let topic = CreatableTopic { name: "u".into(), num_partitions: 1, replication_factor: 1, ..Default::default() };
    client.send(7, CreateTopicsRequest { topics: vec![topic], timeout_ms: 100, validate_only: false });
    let topics = vec![CreatePartitionsTopic { name: "t".into(), count: 3, assignments: None }];
    client.send(3, CreatePartitionsRequest { topics, timeout_ms: 200, validate_only: false });
    client.send(5, DeleteTopicsRequest { topic_names: vec!["t".into()], timeout_ms: 300, topics: Vec::new() });
    client.send(3, FindCoordinatorRequest { key: "group".into(), ..FindCoordinatorRequest::default() });
    client.send(2, DeleteRecordsRequest { timeout_ms: 1_500, ..trimming(&[(T0, 0)]) });

    let created = body_of!(CreateTopics, client.answer_after(ms(100))).topics.remove(0);
    assert_eq!((error_of(created.error_code), created.num_partitions, created.replication_factor), (late, -1, -1));
    assert_eq!(error_of(body_of!(CreatePartitions, client.answer_after(ms(100))).results[0].error_code), late);
    assert_eq!(error_of(body_of!(DeleteTopics, client.answer_after(ms(100))).responses[0].error_code), late);
    client.cluster.pass(ms(1_000));
    assert_eq!(error_of(body_of!(FindCoordinator, client.answer()).error_code), ErrorCode::CoordinatorNotAvailable);
    let trimmed = body_of!(DeleteRecords, client.answer_after(ms(200))).topics.remove(0).partitions.remove(0);
    assert_eq!((error_of(trimmed.error_code), trimmed.low_watermark), (late, -1));
}

#[test]
fn a_level_is_raised_by_the_leader_of_the_controller_alone_and_never_called_a_downgrade() {
    let mut client = Client::new(3, 1, |_| {});
    client.turn_to_controller();
    // Version 0 has a flag for it, later ones a type.
    for (version, allow_downgrade, upgrade_type) in [(0, true, 1), (1, false, 2)] {
        let mut request = upgrading(FeatureLevel::NEWEST);
        let update = &mut request.feature_updates[0];
        (update.allow_downgrade, update.upgrade_type) = (allow_downgrade, upgrade_type);
        let response = body_of!(UpdateFeatures, client.ask(version, request));
        assert_eq!(
            (response.error_code, error_of(response.results[0].error_code)),
            (0, ErrorCode::InvalidUpdateVersion)
        );
    }
    for level in [-1, 1] {
        let mut request = UpdateFeaturesRequest { validate_only: true, ..upgrading(FeatureLevel::NEWEST) };
        request.feature_updates[0].max_version_level = level;
        assert_eq!(
            error_of(body_of!(UpdateFeatures, client.ask(2, request)).error_code),
            ErrorCode::InvalidUpdateVersion
        );
    }
    // Clients look for the controller anew only if the whole request fails.
    client.node = client.other();
    for version in 0..=2 {
        let response = body_of!(UpdateFeatures, client.ask(version, upgrading(FeatureLevel::NEWEST)));
        assert_eq!(error_of(response.error_code), ErrorCode::NotController);
    }
}

#[test]
fn metadata_version_is_that_of_kafka_4_0_and_cannot_be_changed() {
    let mut client = Client::new(1, 1, |_| {});
    let name = "metadata.version";
    let versions = body_of!(ApiVersions, client.ask(4, ApiVersionsRequest::default()));
    let supported = SupportedFeatureKey { name: name.into(), min_version: 25, max_version: 25 };
    assert!(versions.supported_features.contains(&supported));
    assert!(versions.finalized_features.iter().any(|it| it.name == name && it.max_version_level == 25));
    for (level, expected) in
        [(24, ErrorCode::InvalidUpdateVersion), (25, ErrorCode::None), (26, ErrorCode::InvalidUpdateVersion)]
    {
        let mut request = upgrading(FeatureLevel(level));
        request.feature_updates[0].feature = name.into();
        let result = body_of!(UpdateFeatures, client.ask(1, request)).results.remove(0);
        assert_eq!((&*result.feature, error_of(result.error_code)), (name, expected));
        assert!(result.error_message.is_none_or(|it| it.contains("tidelog cluster upgrade")));
    }
}

#[test]
fn an_upgrade_that_times_out_may_still_come_into_force() {
    let mut cluster = TestCluster::empty(1);
    cluster.newest.insert(ONE, FeatureLevel::FIRST);
    cluster.start_all();
    let mut client = Client { cluster, node: ONE };
    client.connect(ONE);
    let oldest = body_of!(ApiVersions, client.ask(4, ApiVersionsRequest::default()));
    assert_eq!(oldest.supported_features, [], "Kafka's clients know no level 0");
    client.cluster.newest.clear();
    client.restart();
    let newest = FeatureLevel::NEWEST.0 as i16;
    let supported = body_of!(ApiVersions, client.ask(4, ApiVersionsRequest::default()));
    assert_eq!(
        supported.supported_features[0],
        SupportedFeatureKey { name: FEATURE.into(), min_version: 1, max_version: newest }
    );
    assert!(supported.finalized_features.iter().all(|feature| feature.name == "metadata.version"));
    client.cluster.slow = |_| true;
    let in_force = body_of!(UpdateFeatures, client.ask(2, upgrading(FeatureLevel::FIRST)));
    assert_eq!(in_force.error_code, 0, "that needs no disk");
    client.send(2, upgrading(FeatureLevel::NEWEST));
    assert_eq!(error_of(body_of!(UpdateFeatures, client.answer_after(ms(70))).error_code), ErrorCode::RequestTimedOut);
    client.cluster.release_disk_commands();
    let raised = body_of!(ApiVersions, client.ask(4, ApiVersionsRequest::default()));
    assert_eq!(raised.finalized_features[0].max_version_level, newest);
    assert!(raised.finalized_features_epoch > supported.finalized_features_epoch, "clients keep the newer of two");
}

#[test]
fn every_broker_reports_the_quorum_leader_and_the_log_end_of_each_voter() {
    let mut client = Client::new(3, 1, |_| {});
    client.cluster.pass(ms(1_000));
    client.turn_to_controller();
    let leader = client.node.0.cast_signed();
    for node in [client.node, client.other()] {
        client.node = node;
        let quorum = client.quorum();
        let expected = [1, 2, 3].map(|voter| (voter, quorum.high_watermark));
        let voters: Vec<_> = quorum.current_voters.iter().map(|it| (it.replica_id, it.log_end_offset)).collect();
        assert_eq!((quorum.leader_id, voters), (leader, expected.to_vec()));
    }
    client.cluster.cut_off.insert(client.node);
    client.cluster.restart(client.node);
    client.cluster.pass(ms(500));
    client.connect(client.node);
    let quorum = client.quorum();
    assert_eq!((quorum.leader_id, quorum.leader_epoch), (-1, -1));
}

/// Which is which does not depend on the broker that is asked.
#[test]
fn member_can_be_admitted_again_and_a_negative_id_is_rejected() {
    let mut client = Client::new(3, 1, |_| {});
    client.turn_to_controller();
    client.node = client.other();
    let member = AddRaftVoterRequest {
        timeout_ms: 1_000,
        voter_id: 3,
        voter_directory_id: TopicId([3; 16]),
        ..Default::default()
    };
    assert_eq!(body_of!(AddRaftVoter, client.ask(0, member)).error_code, 0);
    let response = body_of!(AddRaftVoter, client.ask(0, AddRaftVoterRequest { voter_id: -1, ..Default::default() }));
    assert_eq!(error_of(response.error_code), ErrorCode::InvalidRequest);
}

/// A request to give a topic the default configuration, in either way.
fn resetting(topic: &str, validate_only: bool) -> (AlterConfigsRequest, IncrementalAlterConfigsRequest) {
    let whole = AlterConfigsResource { resource_type: 2, resource_name: topic.into(), configs: Vec::new() };
    let part = IncrementalAlterConfigsResource { resource_type: 2, resource_name: topic.into(), configs: Vec::new() };
    (
        AlterConfigsRequest { resources: vec![whole], validate_only },
        IncrementalAlterConfigsRequest { resources: vec![part], validate_only },
    )
}

#[test]
fn what_needs_no_command_is_answered_at_once_and_nobody_is_throttled() {
    let mut client = Client::of_one();
    let topic = CreatableTopic { name: "u".into(), num_partitions: 1, replication_factor: 1, ..Default::default() };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 1_000, validate_only: true };
    assert_eq!(body_of!(CreateTopics, client.ask(7, request)).topics[0].error_code, 0);
    let request =
        DeleteTopicsRequest { topics: vec![DeleteTopicState::default()], timeout_ms: 1_000, ..Default::default() };
    assert_eq!(
        error_of(body_of!(DeleteTopics, client.ask(6, request)).responses[0].error_code),
        ErrorCode::InvalidRequest
    );
    let (whole, part) = resetting("t", true);
    let altered = body_of!(AlterConfigs, client.ask(2, whole));
    assert_eq!((altered.responses[0].error_code, altered.throttle_time_ms), (0, 0));
    let altered = body_of!(IncrementalAlterConfigs, client.ask(1, part));
    assert_eq!((altered.responses[0].error_code, altered.throttle_time_ms), (0, 0));
    let topics = vec![CreatePartitionsTopic { name: "t".into(), count: 3, assignments: None }];
    let grown = body_of!(
        CreatePartitions,
        client.ask(3, CreatePartitionsRequest { topics, timeout_ms: 1_000, validate_only: true })
    );
    assert_eq!((grown.results[0].error_code, grown.throttle_time_ms), (0, 0));
}

/// Only new partitions are waited for.
#[test]
fn a_topic_is_configured_although_a_partition_of_it_has_no_leader() {
    let mut client = Client::new(3, 1, |_| {});
    client.create(("spread", 3, 1), &[]);
    client.turn_to_controller();
    let away = client.other();
    client.cluster.stop(away);
    client.cluster.lose(away);
    client.cluster.pass(ms(2_000));
    assert!((0..3).any(|partition| client.leader(("spread", partition)).leader_id == -1));
    assert_eq!(body_of!(AlterConfigs, client.ask(2, resetting("spread", false).0)).responses[0].error_code, 0);
}

#[test]
fn a_topic_is_created_by_asking_for_it_only_where_that_is_allowed() {
    // The cluster allows it of a single broker.
    for (brokers, creates, first) in
        [(1, true, ErrorCode::LeaderNotAvailable), (3, false, ErrorCode::UnknownTopicOrPartition)]
    {
        let mut client = Client::new(brokers, 1, |_| {});
        let topics = Some(vec![MetadataRequestTopic { name: Some("u".into()), ..MetadataRequestTopic::default() }]);
        let request = MetadataRequest { topics, allow_auto_topic_creation: true, ..MetadataRequest::default() };
        assert_eq!(error_of(body_of!(Metadata, client.ask(12, request)).topics[0].error_code), first);
        assert_eq!(client.id_of("u").is_some(), creates);
    }
}

/// Tools tell it by that from a member that only listens, which has some log.
#[test]
fn a_broker_that_asks_to_be_admitted_has_no_log_in_the_quorum() {
    let mut client = Client::new(3, 1, |_| {});
    client.turn_to_controller();
    let wiped = client.other();
    client.cluster.stop(wiped);
    client.cluster.directories.insert(wiped, DirectoryId([77; 16]));
    client.cluster.start_empty(wiped);
    client.cluster.settle();
    client.cluster.pass(ms(1_000));
    let observers = client.quorum().observers;
    let observers: Vec<_> = observers.iter().map(|it| (it.replica_directory_id, it.log_end_offset)).collect();
    assert_eq!(observers, [(TopicId([77; 16]), -1)]);
}

#[test]
fn fenced_broker_is_described_only_on_request() {
    let mut client = Client::new(3, 1, |_| {});
    let with_fenced = DescribeClusterRequest { include_fenced_brokers: true, ..Default::default() };
    assert_eq!(body_of!(DescribeCluster, client.ask(2, with_fenced.clone())).brokers.len(), 3);

    let lost = client.other();
    client.cluster.cut_off.insert(lost);
    client.cluster.pass(ms(15_000));
    assert_eq!(body_of!(DescribeCluster, client.ask(2, DescribeClusterRequest::default())).brokers.len(), 2);
    let brokers = body_of!(DescribeCluster, client.ask(2, with_fenced)).brokers;
    let fenced: Vec<_> = brokers.iter().filter(|it| it.is_fenced).map(|it| it.broker_id.cast_unsigned()).collect();
    assert_eq!((brokers.len(), fenced), (3, vec![lost.0]));
}

#[test]
fn malformed_admin_requests_get_the_error_codes_of_kafka() {
    let mut client = Client::of_one();
    let created = client.cluster.create(client.node, super::ASIDE, ("__cluster_metadata", 1, 1), &[]);
    assert_eq!(error_of(created), ErrorCode::InvalidRequest);

    let topics = vec![TopicRequest { name: "a name".into(), partition_indexes: vec![0] }];
    let response = body_of!(DescribeProducers, client.ask(0, DescribeProducersRequest { topics }));
    assert_eq!(error_of(response.topics[0].partitions[0].error_code), ErrorCode::InvalidTopicException);

    let users = Some(vec![UserName { name: "ann".into() }; 2]);
    let results =
        body_of!(DescribeUserScramCredentials, client.ask(0, DescribeUserScramCredentialsRequest { users })).results;
    assert_eq!(results.iter().map(|it| error_of(it.error_code)).collect::<Vec<_>>(), [ErrorCode::DuplicateResource]);

    for request in [
        InitProducerIdRequest { producer_id: 5, ..Default::default() },
        InitProducerIdRequest { producer_epoch: 5, ..Default::default() },
        InitProducerIdRequest { transactional_id: Some(String::new()), ..Default::default() },
    ] {
        assert_eq!(error_of(body_of!(InitProducerId, client.ask(4, request)).error_code), ErrorCode::InvalidRequest);
    }
}

#[test]
fn client_that_expects_another_broker_or_cluster_must_bootstrap_again() {
    let mut client = Client::of_one();
    let own = body_of!(Metadata, client.ask(12, MetadataRequest::default())).cluster_id;
    let another = Some("another".to_owned());
    for (cluster_id, node_id, expected) in [
        (&own, 1, ErrorCode::None),
        (&None, -1, ErrorCode::None),
        (&own, 2, ErrorCode::RebootstrapRequired),
        (&own, -2, ErrorCode::RebootstrapRequired),
        (&another, 1, ErrorCode::RebootstrapRequired),
        (&own, -1, ErrorCode::InvalidRequest),
        (&None, 1, ErrorCode::InvalidRequest),
    ] {
        let request = ApiVersionsRequest { cluster_id: cluster_id.clone(), node_id, ..Default::default() };
        let response = body_of!(ApiVersions, client.ask(5, request));
        assert_eq!(error_of(response.error_code), expected, "{cluster_id:?} {node_id}");
        assert_eq!(response.api_keys.is_empty(), expected != ErrorCode::None);
    }
}
