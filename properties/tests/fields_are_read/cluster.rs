//! Of DescribeCluster, DescribeQuorum, ApiVersions, InitProducerId, AddRaftVoter and OffsetForLeaderEpoch.

use tidelog_protocol::id::{Index, NodeId, RaftGroupId, TopicId};
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::kafka::{ErrorCode, RequestBody, ResponseBody, SUPPORTED};

use super::{Mutation, TOPIC, assert_checked, assert_violations, broker, round_trip};

/// Its founder may lose its disk before another broker has heard of it, and found another.
#[test]
fn a_cluster_without_brokers_may_come_to_nothing() {
    let request = RequestBody::DescribeCluster(DescribeClusterRequest { endpoint_type: 1, ..Default::default() });
    let response = |cluster_id: &str, brokers: &[i32]| {
        let one = |id: &i32| DescribeClusterBroker {
            broker_id: *id,
            host: "h".to_owned(),
            port: 9_092,
            rack: None,
            ..Default::default()
        };
        let (cluster_id, controller_id) = (cluster_id.to_owned(), brokers.first().copied().unwrap_or(-1));
        let brokers = brokers.iter().map(one).collect();
        let rest = DescribeClusterResponse::default();
        ResponseBody::DescribeCluster(DescribeClusterResponse {
            endpoint_type: 1,
            cluster_id,
            controller_id,
            brokers,
            ..rest
        })
    };
    let mut fields = broker();
    round_trip(&mut fields, request.clone(), response("founded", &[]));
    round_trip(&mut fields, request.clone(), response("this", &[1]));
    assert_violations(&fields, &[], "another cluster than the one that came to nothing");
    round_trip(&mut fields, request, response("another", &[1]));
    assert_violations(&fields, &["wrong-field"], "another cluster than the one that has a broker");
}

#[test]
fn of_describe_cluster() {
    let request = RequestBody::DescribeCluster(DescribeClusterRequest { endpoint_type: 1, ..Default::default() });
    let one = |broker_id| DescribeClusterBroker {
        broker_id,
        host: "h".to_owned(),
        port: 9_092,
        rack: None,
        ..Default::default()
    };
    let right = DescribeClusterResponse {
        endpoint_type: 1,
        cluster_id: "c".to_owned(),
        controller_id: 1,
        brokers: vec![one(1), one(2)],
        ..DescribeClusterResponse::default()
    };
    assert_checked(
        &request,
        &right,
        ResponseBody::DescribeCluster,
        &[
            ("throttled", |response| response.throttle_time_ms = 1),
            ("other endpoints", |response| response.endpoint_type = 2),
            ("words without an error", |response| response.error_message = Some(String::new())),
            ("an error without words", |response| response.error_code = 1),
            ("a broker twice", |response| response.brokers[0].broker_id = 2),
            ("a broker without a port", |response| response.brokers[0].port = 0),
            ("no controller", |response| response.controller_id = -1),
            ("a controller that is no broker", |response| response.controller_id = 3),
            ("what may be done", |response| response.cluster_authorized_operations = 0),
        ],
    );

    // A response must agree with earlier responses, and name the elected controller.
    let changes: [fn(&mut DescribeClusterResponse); 4] = [
        |response| response.cluster_id = "d".to_owned(),
        |response| response.brokers[1].port = 9_093,
        |response| response.brokers.truncate(1),
        |response| response.controller_id = 2,
    ];
    for change in changes {
        let (mut fields, mut response) = (broker(), right.clone());
        fields.elected(100, RaftGroupId::CONTROLLER, NodeId(1), 1);
        round_trip(&mut fields, request.clone(), ResponseBody::DescribeCluster(right.clone()));
        assert_violations(&fields, &[], "the right answer");
        change(&mut response);
        round_trip(&mut fields, request.clone(), ResponseBody::DescribeCluster(response));
        assert_violations(&fields, &["wrong-field"], "another answer than before");
    }
}

#[test]
fn of_describe_quorum() {
    let partitions = vec![DescribeQuorumPartition { partition_index: 0 }];
    let request =
        DescribeQuorumRequest { topics: vec![DescribeQuorumTopic { topic_name: "m".to_owned(), partitions }] };
    let request = RequestBody::DescribeQuorum(request);
    let replica = |replica_id, log_end_offset| DescribeQuorumReplica {
        replica_id,
        replica_directory_id: TopicId([9; 16]),
        log_end_offset,
        ..DescribeQuorumReplica::default()
    };
    let state = DescribeQuorumPartitionState {
        leader_id: 2,
        leader_epoch: 4,
        high_watermark: 30,
        current_voters: vec![replica(1, 30), replica(2, 31), replica(3, 7)],
        observers: vec![replica(4, -1)],
        ..DescribeQuorumPartitionState::default()
    };
    let listeners = vec![DescribeQuorumListener { name: "L".to_owned(), host: "h".to_owned(), port: 9_092 }];
    let right = DescribeQuorumResponse {
        topics: vec![DescribeQuorumTopicState { topic_name: "m".to_owned(), partitions: vec![state] }],
        nodes: vec![DescribeQuorumNode { node_id: 1, listeners }],
        ..DescribeQuorumResponse::default()
    };
    fn result_of(response: &mut DescribeQuorumResponse) -> &mut DescribeQuorumPartitionState {
        &mut response.topics[0].partitions[0]
    }
    let changes: [Mutation<DescribeQuorumResponse>; 12] = [
        ("an error without words", |response| response.error_code = 1),
        ("another topic", |response| response.topics[0].topic_name.clear()),
        ("nothing", |response| response.topics.clear()),
        ("a broker without a host", |response| response.nodes[0].listeners[0].host.clear()),
        ("a member twice", |response| result_of(response).observers[0].replica_id = 1),
        ("a member without a disk", |response| result_of(response).observers[0].replica_directory_id = TopicId::ZERO),
        ("no voters", |response| result_of(response).current_voters.clear()),
        ("another leader", |response| result_of(response).leader_id = 1),
        ("another epoch", |response| result_of(response).leader_epoch = 5),
        ("less is committed", |response| result_of(response).high_watermark = 29),
        ("more is committed than voters hold", |response| result_of(response).high_watermark = 31),
        ("a member has what it never had", |response| result_of(response).current_voters[2].log_end_offset = 8),
    ];
    for (what, change) in changes {
        let (mut fields, mut response) = (broker(), right.clone());
        fields.elected(100, RaftGroupId::CONTROLLER, NodeId(2), 4);
        fields.held(NodeId(3), Index(7));
        round_trip(&mut fields, request.clone(), ResponseBody::DescribeQuorum(right.clone()));
        assert_violations(&fields, &[], "the right answer");
        change(&mut response);
        round_trip(&mut fields, request.clone(), ResponseBody::DescribeQuorum(response));
        assert_violations(&fields, &["wrong-field"], what);
    }
}

#[test]
fn of_api_versions() {
    let api_keys = SUPPORTED.iter().map(|(api, low, high)| ApiVersion {
        api_key: api.code(),
        min_version: *low,
        max_version: *high,
    });
    let right = ApiVersionsResponse { api_keys: api_keys.collect(), ..ApiVersionsResponse::default() };
    assert_checked(
        &RequestBody::ApiVersions(ApiVersionsRequest::default()),
        &right,
        ResponseBody::ApiVersions,
        &[
            ("throttled", |response| response.throttle_time_ms = 1),
            ("an error", |response| response.error_code = 35),
            ("another version", |response| response.api_keys[2].max_version += 1),
            ("one API less", |response| response.api_keys.truncate(3)),
        ],
    );
}

#[test]
fn of_init_producer_id() {
    assert_checked(
        &RequestBody::InitProducerId(InitProducerIdRequest::default()),
        &InitProducerIdResponse { producer_id: 8, ..InitProducerIdResponse::default() },
        ResponseBody::InitProducerId,
        &[
            ("throttled", |response| response.throttle_time_ms = 1),
            ("no id", |response| response.producer_id = -1),
            ("another epoch than the first", |response| response.producer_epoch = 1),
            ("an id beside an error", |response| response.error_code = 7),
        ],
    );
}

#[test]
fn of_add_raft_voter() {
    assert_checked(
        &RequestBody::AddRaftVoter(AddRaftVoterRequest::default()),
        &AddRaftVoterResponse::default(),
        ResponseBody::AddRaftVoter,
        &[
            ("throttled", |response| response.throttle_time_ms = 1),
            ("words without an error", |response| response.error_message = Some(String::new())),
            ("an error without words", |response| response.error_code = 1),
        ],
    );
}

#[test]
fn of_offset_for_leader_epoch() {
    let at = |leader_epoch| {
        let partitions = vec![OffsetForLeaderPartition { partition: 0, current_leader_epoch: -1, leader_epoch }];
        let topics = vec![OffsetForLeaderTopic { topic: "t".to_owned(), partitions }];
        RequestBody::OffsetForLeaderEpoch(OffsetForLeaderEpochRequest { replica_id: -1, topics })
    };
    let right = |leader_epoch, end_offset| {
        let response = OffsetForLeaderPartitionResult { error_code: 0, partition: 0, leader_epoch, end_offset };
        let topic = OffsetForLeaderTopicResult { topic: "t".to_owned(), partitions: vec![response] };
        OffsetForLeaderEpochResponse { topics: vec![topic], ..OffsetForLeaderEpochResponse::default() }
    };
    fn result_of(response: &mut OffsetForLeaderEpochResponse) -> &mut OffsetForLeaderPartitionResult {
        &mut response.topics[0].partitions[0]
    }
    let body = ResponseBody::OffsetForLeaderEpoch;
    assert_checked(
        &at(2),
        &right(1, 9),
        body,
        &[
            ("throttled", |response| response.throttle_time_ms = 1),
            ("another topic", |response| response.topics[0].topic = "u".to_owned()),
            ("another partition", |response| result_of(response).partition = 1),
            ("an end beside an error", |response| result_of(response).error_code = 6),
            ("a later epoch", |response| result_of(response).leader_epoch = 3),
            ("an epoch without records", |response| result_of(response).leader_epoch = 0),
            ("a later end", |response| result_of(response).end_offset = 10),
            ("an earlier end", |response| result_of(response).end_offset = 8),
            ("nothing", |response| (result_of(response).leader_epoch, result_of(response).end_offset) = (-1, -1)),
        ],
    );
    assert_checked(
        &at(3),
        &right(3, 19),
        body,
        &[("an end that is not committed", |response| result_of(response).end_offset = 21)],
    );
    assert_checked(&at(4), &right(-1, -1), body, &[]);
    assert_checked(
        &at(0),
        &right(0, 20),
        body,
        &[
            ("the log start", |response| result_of(response).end_offset = 5),
            ("an end that is not committed", |response| result_of(response).end_offset = 21),
        ],
    );
}

#[test]
fn of_api_versions_for_another_broker() {
    let request = ApiVersionsRequest { cluster_id: Some("c".to_owned()), node_id: 3, ..Default::default() };
    let right = ApiVersionsResponse { error_code: ErrorCode::RebootstrapRequired.code(), ..Default::default() };
    assert_checked(&request.into(), &right, ResponseBody::ApiVersions, &[("accepted", |it| it.error_code = 0)]);
}

#[test]
fn of_describe_topic_partitions() {
    fn cursor(partition_index: i32) -> Option<PartitionCursor> {
        let cursor = PartitionCursor { topic_name: "t".to_owned(), partition_index };
        Some(cursor)
    }
    let request =
        DescribeTopicPartitionsRequest { cursor: cursor(1), response_partition_limit: 1, ..Default::default() };
    let partition = DescribeTopicPartitionsPartition {
        partition_index: 1,
        leader_id: 2,
        leader_epoch: 3,
        replica_nodes: vec![2],
        isr_nodes: vec![2],
        ..Default::default()
    };
    let topic = DescribeTopicPartitionsResult {
        name: Some("t".to_owned()),
        topic_id: TOPIC,
        partitions: vec![partition],
        ..Default::default()
    };
    let right = DescribeTopicPartitionsResponse { topics: vec![topic], next_cursor: cursor(2), ..Default::default() };
    assert_checked(
        &request.into(),
        &right,
        ResponseBody::DescribeTopicPartitions,
        &[
            ("a partition before the cursor", |it| it.topics[0].partitions[0].partition_index = 0),
            ("a topic before the cursor", |it| it.topics[0].name = Some("s".to_owned())),
            ("a cursor that skips a partition", |it| it.next_cursor = cursor(3)),
            ("a cursor after an empty page", |it| it.topics[0].partitions.clear()),
            ("an old epoch", |it| it.topics[0].partitions[0].leader_epoch = 1),
            ("a page above the limit", |it| it.topics[0].partitions.push(Default::default())),
        ],
    );
}
