//! Of DescribeCluster, DescribeQuorum, ApiVersions, InitProducerId, AddRaftVoter and OffsetForLeaderEpoch.

use tidelog_core::id::{Index, NodeId, RaftGroupId, TopicId};
use tidelog_core::kafka::messages::*;
use tidelog_core::kafka::{RequestBody, ResponseBody, SUPPORTED};

use super::{Wrong, ask, breaks, broker, reads};

/// Its founder may lose its disk before another broker has heard of it, and found another.
#[test]
fn a_cluster_without_brokers_may_come_to_nothing() {
    let asked = RequestBody::DescribeCluster(DescribeClusterRequest { endpoint_type: 1, ..Default::default() });
    let told = |cluster_id: &str, brokers: &[i32]| {
        let one = |id: &i32| DescribeClusterBroker { broker_id: *id, host: "h".to_owned(), port: 9_092, rack: None };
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
    ask(&mut fields, asked.clone(), told("founded", &[]));
    ask(&mut fields, asked.clone(), told("this", &[1]));
    breaks(&fields, &[], "another cluster than the one that came to nothing");
    ask(&mut fields, asked, told("another", &[1]));
    breaks(&fields, &["wrong-field"], "another cluster than the one that has a broker");
}

#[test]
fn of_describe_cluster() {
    let asked = RequestBody::DescribeCluster(DescribeClusterRequest { endpoint_type: 1, ..Default::default() });
    let one = |broker_id| DescribeClusterBroker { broker_id, host: "h".to_owned(), port: 9_092, rack: None };
    let right = DescribeClusterResponse {
        endpoint_type: 1,
        cluster_id: "c".to_owned(),
        controller_id: 1,
        brokers: vec![one(1), one(2)],
        ..DescribeClusterResponse::default()
    };
    reads(
        &asked,
        &right,
        ResponseBody::DescribeCluster,
        &[
            ("throttled", |told| told.throttle_time_ms = 1),
            ("other endpoints", |told| told.endpoint_type = 2),
            ("words without an error", |told| told.error_message = Some(String::new())),
            ("an error without words", |told| told.error_code = 1),
            ("a broker twice", |told| told.brokers[0].broker_id = 2),
            ("a broker without a port", |told| told.brokers[0].port = 0),
            ("no controller", |told| told.controller_id = -1),
            ("a controller that is no broker", |told| told.controller_id = 3),
            ("what may be done", |told| told.cluster_authorized_operations = 0),
        ],
    );

    // What was said before, and which broker was elected.
    let changes: [fn(&mut DescribeClusterResponse); 4] = [
        |told| told.cluster_id = "d".to_owned(),
        |told| told.brokers[1].port = 9_093,
        |told| told.brokers.truncate(1),
        |told| told.controller_id = 2,
    ];
    for change in changes {
        let (mut fields, mut told) = (broker(), right.clone());
        fields.elected(100, RaftGroupId::CONTROLLER, NodeId(1), 1);
        ask(&mut fields, asked.clone(), ResponseBody::DescribeCluster(right.clone()));
        breaks(&fields, &[], "the right answer");
        change(&mut told);
        ask(&mut fields, asked.clone(), ResponseBody::DescribeCluster(told));
        breaks(&fields, &["wrong-field"], "another answer than before");
    }
}

#[test]
fn of_describe_quorum() {
    let partitions = vec![DescribeQuorumPartition { partition_index: 0 }];
    let asked = DescribeQuorumRequest { topics: vec![DescribeQuorumTopic { topic_name: "m".to_owned(), partitions }] };
    let asked = RequestBody::DescribeQuorum(asked);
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
    fn told_of(told: &mut DescribeQuorumResponse) -> &mut DescribeQuorumPartitionState {
        &mut told.topics[0].partitions[0]
    }
    let changes: [Wrong<DescribeQuorumResponse>; 12] = [
        ("an error without words", |told| told.error_code = 1),
        ("another topic", |told| told.topics[0].topic_name.clear()),
        ("nothing", |told| told.topics.clear()),
        ("a broker without a host", |told| told.nodes[0].listeners[0].host.clear()),
        ("a member twice", |told| told_of(told).observers[0].replica_id = 1),
        ("a member without a disk", |told| told_of(told).observers[0].replica_directory_id = TopicId::ZERO),
        ("no voters", |told| told_of(told).current_voters.clear()),
        ("another leader", |told| told_of(told).leader_id = 1),
        ("another epoch", |told| told_of(told).leader_epoch = 5),
        ("less is committed", |told| told_of(told).high_watermark = 29),
        ("more is committed than voters hold", |told| told_of(told).high_watermark = 31),
        ("a member has what it never had", |told| told_of(told).current_voters[2].log_end_offset = 8),
    ];
    for (what, change) in changes {
        let (mut fields, mut told) = (broker(), right.clone());
        fields.elected(100, RaftGroupId::CONTROLLER, NodeId(2), 4);
        fields.held(NodeId(3), Index(7));
        ask(&mut fields, asked.clone(), ResponseBody::DescribeQuorum(right.clone()));
        breaks(&fields, &[], "the right answer");
        change(&mut told);
        ask(&mut fields, asked.clone(), ResponseBody::DescribeQuorum(told));
        breaks(&fields, &["wrong-field"], what);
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
    reads(
        &RequestBody::ApiVersions(ApiVersionsRequest::default()),
        &right,
        ResponseBody::ApiVersions,
        &[
            ("throttled", |told| told.throttle_time_ms = 1),
            ("an error", |told| told.error_code = 35),
            ("another version", |told| told.api_keys[2].max_version += 1),
            ("one API less", |told| told.api_keys.truncate(3)),
        ],
    );
}

#[test]
fn of_init_producer_id() {
    reads(
        &RequestBody::InitProducerId(InitProducerIdRequest::default()),
        &InitProducerIdResponse { producer_id: 8, ..InitProducerIdResponse::default() },
        ResponseBody::InitProducerId,
        &[
            ("throttled", |told| told.throttle_time_ms = 1),
            ("no id", |told| told.producer_id = -1),
            ("another epoch than the first", |told| told.producer_epoch = 1),
            ("an id beside an error", |told| told.error_code = 7),
        ],
    );
}

#[test]
fn of_add_raft_voter() {
    reads(
        &RequestBody::AddRaftVoter(AddRaftVoterRequest::default()),
        &AddRaftVoterResponse::default(),
        ResponseBody::AddRaftVoter,
        &[
            ("throttled", |told| told.throttle_time_ms = 1),
            ("words without an error", |told| told.error_message = Some(String::new())),
            ("an error without words", |told| told.error_code = 1),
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
        let told = OffsetForLeaderPartitionResult { error_code: 0, partition: 0, leader_epoch, end_offset };
        let topic = OffsetForLeaderTopicResult { topic: "t".to_owned(), partitions: vec![told] };
        OffsetForLeaderEpochResponse { topics: vec![topic], ..OffsetForLeaderEpochResponse::default() }
    };
    fn told_of(told: &mut OffsetForLeaderEpochResponse) -> &mut OffsetForLeaderPartitionResult {
        &mut told.topics[0].partitions[0]
    }
    let body = ResponseBody::OffsetForLeaderEpoch;
    reads(
        &at(2),
        &right(1, 9),
        body,
        &[
            ("throttled", |told| told.throttle_time_ms = 1),
            ("another topic", |told| told.topics[0].topic = "u".to_owned()),
            ("another partition", |told| told_of(told).partition = 1),
            ("an end beside an error", |told| told_of(told).error_code = 6),
            ("a later epoch", |told| told_of(told).leader_epoch = 3),
            ("an epoch without records", |told| told_of(told).leader_epoch = 0),
            ("a later end", |told| told_of(told).end_offset = 10),
            ("an earlier end", |told| told_of(told).end_offset = 8),
            ("nothing", |told| (told_of(told).leader_epoch, told_of(told).end_offset) = (-1, -1)),
        ],
    );
    reads(&at(3), &right(3, 19), body, &[("an end that is not committed", |told| told_of(told).end_offset = 21)]);
    reads(&at(4), &right(-1, -1), body, &[]);
}
