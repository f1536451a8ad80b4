//! When clients may be let in: as soon as they can be told which brokers there are, and not before.

use tidelog_broker::effect::{Effect, Effects, Input};
use tidelog_broker::formation::Membership;
use tidelog_protocol::id::{DirectoryId, NodeId, RequestId};
use tidelog_protocol::kafka::messages::{ApiVersionsRequest, MetadataRequest};
use tidelog_protocol::kafka::{ApiKey, ErrorCode, ResponseBody, decode_request, decode_response};
use tidelog_protocol::time::Duration;

use crate::support::requests::body_of;
use crate::support::test_cluster::{ONE, THREE, TWO, TestCluster, joined};

fn answers(cluster: &TestCluster, node: NodeId) -> bool {
    cluster.nodes[&node].broker.accepts_clients()
}

/// The brokers that a broker tells of, to a client that connects now.
fn told(cluster: &mut TestCluster, node: NodeId) -> Vec<i32> {
    let conn = cluster.open(node, 77);
    assert!(matches!(cluster.ask(node, conn, 3, ApiVersionsRequest::default()), ResponseBody::ApiVersions(_)));
    let answer = body_of!(Metadata, cluster.ask(node, conn, 9, MetadataRequest::default()));
    answer.brokers.iter().map(|broker| broker.node_id).collect()
}

/// The first step after which it may be asked is early enough, and it is asked for good.
#[test]
fn a_broker_answers_from_when_it_says_so_on() {
    let mut cluster = TestCluster::empty(1);
    cluster.start_empty(ONE);
    let mut steps = 0;
    while !answers(&cluster, ONE) {
        if !cluster.step() {
            cluster.pass(Duration::from_millis(1));
        }
        steps += 1;
        assert!(steps < 10_000, "it never answers");
    }
    assert_eq!(told(&mut cluster, ONE), [1]);
    for _ in 0..100 {
        cluster.pass(Duration::from_millis(20));
        assert!(answers(&cluster, ONE), "it takes that back");
    }
    cluster.restart(ONE);
    cluster.ready();
    assert!(answers(&cluster, ONE));
}

/// A broker that waits for the others to form a cluster has nothing to tell.
#[test]
fn one_of_three_does_not_answer_before_the_cluster_is_formed() {
    let mut cluster = TestCluster::empty(3);
    cluster.start_empty(ONE);
    cluster.settle();
    for _ in 0..100 {
        cluster.pass(Duration::from_millis(50));
        assert!(!answers(&cluster, ONE));
    }
    cluster.start_empty(TWO);
    cluster.start_empty(THREE);
    cluster.settle();
    cluster.ready();
    for node in [ONE, TWO, THREE] {
        assert!(answers(&cluster, node));
        assert_eq!(told(&mut cluster, node), [1, 2, 3]);
    }
}

/// Operators ask the last running broker what has become of the cluster, also after a restart of it.
#[test]
fn who_is_left_of_a_cluster_answers_without_a_leader() {
    let mut cluster = TestCluster::new(3);
    cluster.stop(TWO);
    cluster.stop(THREE);
    cluster.pass(Duration::from_secs(5));
    assert!(answers(&cluster, ONE) && !cluster.nodes[&ONE].broker.status().ready);
    assert_eq!(told(&mut cluster, ONE), [1, 2, 3]);
    cluster.restart(ONE);
    cluster.pass(Duration::from_secs(5));
    assert!(answers(&cluster, ONE) && !cluster.nodes[&ONE].broker.status().ready);
    assert_eq!(told(&mut cluster, ONE), [1, 2, 3]);
}

/// Nothing is known on an empty disk, so clients are better served elsewhere until it is admitted.
#[test]
fn who_observes_does_not_answer() {
    let mut cluster = TestCluster::new(3);
    cluster.stop(THREE);
    cluster.directories.insert(THREE, DirectoryId([103; 16]));
    cluster.start_empty(THREE);
    cluster.settle();
    for _ in 0..100 {
        cluster.pass(Duration::from_millis(50));
        assert!(!answers(&cluster, THREE));
    }
    assert_eq!(cluster.nodes[&THREE].broker.status().membership, Membership::Observer);
    assert_eq!(told(&mut cluster, ONE), [1, 2, 3]);
}

/// So a client that is newer than the broker learns which version to ask in (KIP-511).
#[test]
fn an_unknown_version_of_api_versions_is_answered_in_version_0() {
    let mut cluster = TestCluster::new(1);
    let conn = cluster.open(ONE, 1);
    // Key 18, version 99, correlation id 5, no client id, no tagged fields.
    let request = decode_request(vec![0, 18, 0, 99, 0, 0, 0, 5, 0xff, 0xff, 0].into()).expect("its header can be read");
    let (node, mut out) = (cluster.nodes.get_mut(&ONE).expect("it lives"), Effects::default());
    node.broker.step(cluster.now, Input::Request { conn, id: RequestId(1), request }, &mut out);
    let Some(Effect::Respond { response, .. }) = out.effects.into_iter().next() else { panic!("no answer") };
    let frame = joined(response.encode()).split_off(4).freeze();
    let answer = body_of!(ApiVersions, decode_response(frame, ApiKey::ApiVersions, 0).expect("version 0").body);
    assert_eq!(answer.error_code, ErrorCode::UnsupportedVersion.code());
    assert!(answer.api_keys.iter().any(|api| api.api_key == 18));
}
