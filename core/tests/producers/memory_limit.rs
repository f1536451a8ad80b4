//! A broker whose memory for replicated state is full refuses new producers, transactional ids and partitions.

use tidelog_broker::broker::set_state_bytes;
use tidelog_protocol::id::NodeId;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::time::Duration;

use crate::support::requests::{batch, body_of, create_request, error_of};
use crate::support::test_cluster::TestCluster;

const NODE: NodeId = NodeId(1);
const SETTING: &str = "tidelog.memory.bytes";

fn set_limit(cluster: &mut TestCluster, node: NodeId, bytes: u64) {
    set_state_bytes(&mut cluster.nodes.get_mut(&node).expect("the broker is running").broker, bytes);
    cluster.pass(Duration::from_millis(500));
}

fn send(cluster: &mut TestCluster, topic: &str, producer: Option<(i64, i16, i32)>) -> ErrorCode {
    let conn = cluster.connect_to(NODE);
    let response = cluster.produce(NODE, conn, topic, batch(producer, &["x"], 1));
    assert_eq!(response.error_message.is_some_and(|it| it.contains(SETTING)), response.error_code != 0);
    error_of(response.error_code)
}

#[test]
fn producers_fill_the_limit_until_a_lower_expiration_frees_it() {
    const LIMIT: u64 = 48 * 1024;
    let mut cluster = TestCluster::with(1, |cluster| cluster.settings.state_bytes = LIMIT);
    cluster.create_partition("t", 1);
    let refused = (0..200).find(|producer| {
        cluster.pass(Duration::from_millis(40));
        send(&mut cluster, "t", Some((*producer, 0, 0))) == ErrorCode::NotEnoughReplicas
    });
    let refused = refused.expect("the limit is reached");
    assert!((LIMIT * 7 / 8..=LIMIT).contains(&cluster.metrics(NODE).state_bytes));
    assert_eq!(cluster.note_count(NODE, SETTING), 1);
    assert_eq!(send(&mut cluster, "t", Some((0, 0, 1))), ErrorCode::None, "a known producer continues");
    assert_eq!(send(&mut cluster, "t", None), ErrorCode::None, "a batch without a producer id needs no state");

    let conn = cluster.connect_to(NODE);
    assert_eq!(cluster.set_config((NODE, conn), (4, ""), ("producer.id.expiration.ms", Some("1000"))), Ok(()));
    cluster.pass(Duration::from_secs(1));
    assert_eq!(send(&mut cluster, "t", Some((refused, 0, 0))), ErrorCode::None);
}

#[test]
fn producers_expire_soon_after_a_start_only_if_memory_is_short() {
    for (limit, has_expired) in [(1 << 30, false), (0, true)] {
        let mut cluster = TestCluster::with(1, |it| it.settings.retention_look_every = Duration::from_secs(300));
        cluster.create_partition("t", 1);
        assert_eq!(send(&mut cluster, "t", Some((1, 0, 0))), ErrorCode::None);
        let conn = cluster.connect_to(NODE);
        assert_eq!(cluster.set_config((NODE, conn), (4, ""), ("producer.id.expiration.ms", Some("1000"))), Ok(()));
        set_limit(&mut cluster, NODE, limit);
        cluster.pass(Duration::from_secs(16));
        assert_eq!(send(&mut cluster, "t", Some((1, 0, 1))) == ErrorCode::NotEnoughReplicas, has_expired);
    }
}

#[test]
fn full_broker_reports_its_shortage_and_fails_the_validation_of_new_partitions() {
    let mut cluster = TestCluster::new(1);
    cluster.create_partition("t", 1);
    for (limit, error) in [(1 << 30, ErrorCode::None), (0, ErrorCode::ThrottlingQuotaExceeded)] {
        set_limit(&mut cluster, NODE, limit);
        let request = CreateTopicsRequest { validate_only: true, ..create_request(("new", 1, 1), &[]) };
        assert_eq!(error_of(body_of!(CreateTopics, cluster.request(NODE, 7, request)).topics[0].error_code), error);
        let topics = vec![CreatePartitionsTopic { name: "t".into(), count: 2, assignments: None }];
        let request = CreatePartitionsRequest { topics, timeout_ms: 5_000, validate_only: true };
        let response = body_of!(CreatePartitions, cluster.request(NODE, 3, request));
        assert_eq!(error_of(response.results[0].error_code), error);
        let request = DescribeClusterRequest { include_members: true, ..Default::default() };
        let members = body_of!(DescribeCluster, cluster.request(NODE, 2, request)).members;
        assert_eq!(members[0].memory_shortage.contains(SETTING), limit == 0);
    }
}

#[test]
fn full_follower_makes_its_leader_refuse_new_producers_and_keeps_replicating() {
    let mut cluster = TestCluster::new(3);
    assert_eq!(cluster.create_on(NODE, "t", &[&[1, 2, 3]], &[]), 0);
    assert_eq!(cluster.create_on(NODE, "elsewhere", &[&[1, 2]], &[]), 0);
    assert_eq!(send(&mut cluster, "t", Some((1, 0, 0))), ErrorCode::None);
    set_limit(&mut cluster, NodeId(3), 0);
    assert_eq!(send(&mut cluster, "t", Some((2, 0, 0))), ErrorCode::NotEnoughReplicas);
    assert_eq!(send(&mut cluster, "elsewhere", Some((2, 0, 0))), ErrorCode::None);
    assert_eq!(send(&mut cluster, "t", Some((1, 0, 1))), ErrorCode::None);
    cluster.pass(Duration::from_millis(500));
    assert_eq!(cluster.partition(NodeId(3)).next_offset.0, 2);

    cluster.stop(NodeId(3));
    cluster.lose(NodeId(3));
    cluster.pass(Duration::from_millis(100));
    assert_eq!(send(&mut cluster, "t", Some((2, 0, 0))), ErrorCode::None, "a broker that is down refuses nothing");
}

#[test]
fn partitions_above_the_limit_leave_memory_for_producers() {
    let mut cluster = TestCluster::new(1);
    let conn = cluster.connect_to(NODE);
    assert_eq!(cluster.create(NODE, conn, ("t", 20, 1), &[]), 0);
    set_limit(&mut cluster, NODE, 64 * 1024);
    assert_eq!(send(&mut cluster, "t", Some((1, 0, 0))), ErrorCode::None);
}

#[test]
fn concurrent_requests_on_all_brokers_create_only_the_partitions_that_fit() {
    const LIMIT: u64 = 256 * 1024;
    let mut cluster = TestCluster::with(3, |cluster| cluster.settings.state_bytes = LIMIT);
    cluster.pass(Duration::from_millis(500));
    cluster.delays = |_| true;
    let mut conns = Vec::new();
    for node in (1..=3).map(NodeId) {
        let conn = cluster.connect_to(node);
        cluster.send(node, conn, 7, &create_request((&format!("t{}", node.0), 10, 3), &[]).into());
        conns.push(conn);
    }
    cluster.delays = |_| false;
    cluster.pass(Duration::from_secs(4));
    let mut created = Vec::new();
    for conn in conns {
        let topic = body_of!(CreateTopics, cluster.take_response(conn).expect("there is a response")).topics.remove(0);
        if topic.error_code == 0 {
            created.push(topic.name);
        } else {
            assert_eq!(error_of(topic.error_code), ErrorCode::ThrottlingQuotaExceeded);
            assert!(topic.error_message.is_some_and(|it| it.contains(SETTING)));
        }
    }
    let [name] = &created[..] else { panic!("not one topic was created: {created:?}") };
    assert!(cluster.metrics(NODE).state_bytes < LIMIT);
    let conn = cluster.connect_to(NODE);
    assert_eq!(error_of(cluster.create(NODE, conn, (name, 10, 3), &[])), ErrorCode::TopicAlreadyExists);
    for (count, expected) in [(20, ErrorCode::ThrottlingQuotaExceeded), (12, ErrorCode::None)] {
        let topics = vec![CreatePartitionsTopic { name: name.clone(), count, assignments: None }];
        let request = CreatePartitionsRequest { topics, timeout_ms: 5_000, validate_only: false };
        let response = body_of!(CreatePartitions, cluster.request(NODE, 3, request));
        assert_eq!(error_of(response.results[0].error_code), expected);
    }

    assert_eq!(cluster.delete_topic(NODE, name), 0);
    cluster.pass(Duration::from_millis(500));
    assert_eq!(cluster.create(NODE, conn, ("next", 10, 3), &[]), 0);
}

#[test]
fn full_broker_creates_internal_topics_and_serves_only_known_transactional_ids() {
    let mut cluster = TestCluster::with(1, |cluster| {
        cluster.settings.transactions.log_partitions = 1;
        cluster.settings.state_bytes = 0;
    });
    let find = FindCoordinatorRequest { key: "old".into(), key_type: 1, coordinator_keys: Vec::new() };
    assert_eq!(body_of!(FindCoordinator, cluster.request(NODE, 3, find)).error_code, 0);
    let init = |cluster: &mut TestCluster, id: &str| {
        let request = InitProducerIdRequest {
            transactional_id: Some(id.into()),
            transaction_timeout_ms: 10_000,
            producer_id: -1,
            producer_epoch: -1,
        };
        error_of(body_of!(InitProducerId, cluster.request(NODE, 4, request)).error_code)
    };
    set_limit(&mut cluster, NODE, u64::MAX);
    assert_eq!(init(&mut cluster, "old"), ErrorCode::None);
    set_limit(&mut cluster, NODE, 0);
    assert_eq!(init(&mut cluster, "old"), ErrorCode::None);
    assert_eq!(init(&mut cluster, "new"), ErrorCode::CoordinatorNotAvailable);
}
