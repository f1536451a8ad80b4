//! Links that fail for good, between one pair of brokers or in one direction.

use tidelog_broker::broker::Settings;
use tidelog_broker::effect::Effect;
use tidelog_broker::peer_protocol::Envelope;
use tidelog_protocol::id::NodeId;
use tidelog_protocol::kafka::messages::MetadataRequest;
use tidelog_protocol::time::Duration;

use crate::support::peers::{broken_link, others};
use crate::support::test_cluster::{Seen, TestCluster};

type Loses = fn(NodeId, NodeId, &Envelope) -> bool;

/// Returns three brokers with the topics `single` and `triple`, some seconds after the fault has begun.
fn broken(loses: Loses) -> TestCluster {
    let mut cluster = TestCluster::with(3, |cluster| cluster.settings.broker_session_timeout = Duration::from_secs(1));
    assert_eq!((cluster.create_topic("single", 3, 1), cluster.create_topic("triple", 3, 3)), (0, 0));
    cluster.pass(Duration::from_secs(2));
    cluster.loses = loses;
    cluster.pass(Duration::from_secs(8));
    cluster
}

fn leaders(cluster: &mut TestCluster, at: u32, topic: &str) -> Vec<i32> {
    let topics = cluster.metadata_at(NodeId(at)).topics.into_iter().filter(|it| it.name.as_deref() == Some(topic));
    topics.flat_map(|topic| topic.partitions).map(|partition| partition.leader_id).collect()
}

/// Returns whether each member is up, and the members whose messages do not reach it.
fn status(cluster: &mut TestCluster) -> Vec<(bool, Vec<i32>)> {
    cluster.members().into_iter().map(|member| (member.is_running, member.unreachable_from)).collect()
}

#[test]
fn every_broker_names_all_leaders_although_one_link_is_broken() {
    let pairs: [(Loses, _); 3] = [
        (|from, to, _| from.0 + to.0 == 3, [vec![2], vec![1], vec![]]),
        (|from, to, _| from.0 + to.0 == 4, [vec![3], vec![], vec![1]]),
        (|from, to, _| (from.0, to.0) == (2, 3), [vec![], vec![], vec![2]]),
    ];
    for (loses, unreachable_from) in pairs {
        let mut cluster = broken(loses);
        for topic in ["single", "triple"] {
            let named = [1, 2, 3].map(|at| leaders(&mut cluster, at, topic));
            assert!(named.iter().all(|it| it.len() == 3 && *it == named[0] && !it.contains(&-1)), "{named:?}");
        }
        assert_eq!(status(&mut cluster), unreachable_from.map(|from| (true, from)));
        cluster.loses = |_, _, _| false;
        cluster.wait_until("no link is broken", |it| status(it) == vec![(true, vec![]); 3]);
    }
}

#[test]
fn broker_that_receives_nothing_is_not_up_and_gets_no_new_replica() {
    let mut cluster = broken(|_, to, _| to.0 == 2);
    assert_eq!(status(&mut cluster), [(true, vec![]), (false, vec![1, 3]), (true, vec![])]);
    assert_eq!(cluster.create_topic("new", 3, 2), 0);
    assert_eq!(cluster.replica_lists("new"), [[1, 3]; 3]);
    cluster.loses = |_, _, _| false;
    cluster.wait_until("the broker is up", |it| status(it) == vec![(true, vec![]); 3]);
}

#[test]
fn only_a_broker_that_is_cut_off_closes_the_connection_of_a_client_that_keeps_asking() {
    let mut cluster = broken(|from, to, _| from.0 == 2 || to.0 == 2);
    cluster.watch = Some(|_, node, seen| matches!(seen, Seen::Effect(Effect::Close { .. })).then(|| node.to_string()));
    for node in [1, 2].map(NodeId) {
        let conn = cluster.connect_to(node);
        for _ in 0..2 {
            cluster.ask(node, conn, 12, MetadataRequest { topics: None, ..MetadataRequest::default() });
            cluster.pass(Duration::from_secs(4));
        }
    }
    assert_eq!(cluster.log, ["2"]);
    let conn = cluster.connect_to(NodeId(2));
    for _ in 0..2 {
        cluster.ask(NodeId(2), conn, 12, MetadataRequest { topics: Some(Vec::new()), ..MetadataRequest::default() });
        cluster.pass(Duration::from_secs(4));
    }
    assert_eq!(cluster.log.len(), 1, "this client lacks no leader");
}

#[test]
fn new_partitions_do_not_span_a_broken_link() {
    let mut cluster = broken(|from, to, _| (from.0, to.0) == (2, 3));
    assert_eq!(cluster.create_topic("new", 6, 2), 0);
    assert!(cluster.replica_lists("new").iter().all(|replicas| replicas.contains(&1)));
    cluster.loses = |_, _, _| false;
    cluster.pass(Duration::from_secs(3));
    assert_eq!(cluster.create_topic("later", 6, 2), 0);
    assert!(cluster.replica_lists("later").iter().any(|replicas| !replicas.contains(&1)));
}

/// Raft forgets in each election timeout which followers are active. That moment may coincide with every gossip round.
#[test]
fn controller_leader_hands_over_whenever_it_was_elected() {
    let mut cluster = TestCluster::with(3, |cluster| cluster.settings = Settings::node());
    for round in 0..40 {
        let leader = cluster.controller_leader();
        let [other, third] = others(leader)[..] else { panic!("there are three brokers") };
        cluster.pass(Duration::from_millis(round * 50));
        cluster.loses = broken_link(leader, other);
        cluster.pass(Duration::from_secs(8));
        assert_eq!(cluster.controller_leader(), third, "round {round}");
        cluster.loses = |_, _, _| false;
        cluster.pass(Duration::from_secs(3));
        cluster.cut_off.insert(third);
        cluster.pass(Duration::from_secs(3));
        cluster.cut_off.clear();
        cluster.pass(Duration::from_secs(3));
    }
}
