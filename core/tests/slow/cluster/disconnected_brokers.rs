//! A broker whose connection ended is taken for down: no client is sent to it, and its groups elect without waiting for long.

use tidelog_broker::effect::Input;
use tidelog_protocol::id::{NodeId, RaftGroupId, Term};
use tidelog_protocol::time::Duration;

use crate::support::test_cluster::TestCluster;

/// Less than any replica waits for a leader it does not take for lost: eight ticks, and a heartbeat ago.
const SOON: Duration = Duration::from_millis(90);

/// Three brokers with a topic of six partitions.
fn three() -> TestCluster {
    let mut cluster = TestCluster::new(3);
    let conn = cluster.open(NodeId(1), 1);
    assert_eq!(cluster.create(NodeId(1), conn, ("orders", 6, 3), &[]), 0);
    cluster.ready();
    // Until every partition is led by its preferred leader.
    cluster.pass(Duration::from_secs(30));
    cluster
}

/// The leader that serves each group, and its term.
fn leaders(cluster: &TestCluster) -> Vec<(RaftGroupId, NodeId, Term)> {
    let mut leaders = cluster.leaders();
    leaders.sort();
    leaders
}

/// A broker that leads more than one group.
fn busy(cluster: &TestCluster) -> NodeId {
    let leaders = leaders(cluster);
    let count = |node: &NodeId| leaders.iter().filter(|(_, leader, _)| leader == node).count();
    cluster.nodes.keys().copied().max_by_key(count).expect("three")
}

fn lose(cluster: &mut TestCluster, node: NodeId) {
    cluster.lose(node);
    cluster.settle();
}

#[test]
fn what_a_lost_broker_led_has_no_leader_and_then_a_new_one_soon() {
    let mut cluster = three();
    let lost = busy(&cluster);
    cluster.nodes.remove(&lost);
    cluster.pass(Duration::from_millis(1));
    assert!(cluster.nodes.values().all(|node| node.broker.status().ready), "nobody noticed yet");
    let before = leaders(&cluster).len();
    lose(&mut cluster, lost);
    for node in cluster.nodes.values() {
        let waits = node.broker.status().waiting_for;
        assert!(waits.starts_with("a leader of"), "{waits}");
    }
    cluster.pass(SOON);
    assert!(leaders(&cluster).len() > before, "some are elected long before an election timeout");
    cluster.pass(Duration::from_millis(300));
    assert_eq!(leaders(&cluster).len(), 7, "all are elected");
    assert!(cluster.nodes.values().all(|node| node.broker.status().ready));
}

#[test]
fn a_leader_that_one_follower_takes_for_lost_leads_on() {
    let mut cluster = three();
    let before = leaders(&cluster);
    let lost = busy(&cluster);
    let one = cluster.nodes.keys().copied().find(|node| *node != lost).expect("three");
    for _ in 0..20 {
        cluster.inputs.push_back((one, Input::Lost { node: lost }));
        cluster.settle();
        cluster.pass(Duration::from_millis(70));
    }
    cluster.pass(Duration::from_secs(1));
    assert_eq!(leaders(&cluster), before);
    assert!(cluster.nodes[&one].broker.status().ready);
}

#[test]
fn a_leader_that_all_take_for_lost_costs_an_election_at_most() {
    let mut cluster = three();
    let lost = busy(&cluster);
    lose(&mut cluster, lost);
    cluster.pass(Duration::from_secs(1));
    assert_eq!(leaders(&cluster).len(), 7);
    assert!(cluster.nodes.values().all(|node| node.broker.status().ready));
}

#[test]
fn a_broker_that_is_left_alone_names_no_leader() {
    let mut cluster = three();
    let alone = NodeId(1);
    cluster.nodes.retain(|node, _| *node == alone);
    cluster.pass(Duration::from_secs(2));
    let status = cluster.nodes[&alone].broker.status();
    assert!(!status.ready, "it can not take a write");
    assert_eq!(status.waiting_for, "a leader of the controller");
}
