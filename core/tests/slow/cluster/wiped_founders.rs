//! A founder that has lost its disk runs no cluster beside the one that has grown from it.

use tidelog_broker::formation::Membership;
use tidelog_broker::membership::PeerAddress;
use tidelog_protocol::id::{DirectoryId, FileId, NodeId};
use tidelog_protocol::time::Duration;

use crate::support::members::promote;
use crate::support::test_cluster::{ONE, TestCluster};

/// Returns a cluster of so many founders with peer ports, which two more nodes have joined.
fn grown(founders: u32) -> TestCluster {
    let mut cluster =
        TestCluster::with(founders, |it| it.settings.membership.peer_address = Some(PeerAddress::new("a", 1)));
    cluster.join([founders + 1, founders + 2]);
    cluster.wait_until("there are three voters", |cluster| cluster.running_voters().len() == 3);
    cluster
}

/// Restarts the founders on empty disks, with their usual settings.
fn wipe(cluster: &mut TestCluster, founders: u32) {
    for id in 1..=founders {
        cluster.stop(NodeId(id));
        cluster.lose(NodeId(id));
    }
    for id in 1..=founders {
        cluster.directories.insert(NodeId(id), DirectoryId([100 + id as u8; 16]));
        cluster.start_empty(NodeId(id));
    }
    cluster.settle();
}

/// Returns a grown cluster whose wiped founder was cut off, and has founded another one with a topic.
fn with_second_cluster() -> TestCluster {
    let mut cluster = grown(1);
    cluster.cut_off.insert(ONE);
    wipe(&mut cluster, 1);
    cluster.wait_until("the founder is ready", |cluster| cluster.waiting_for(ONE).is_empty());
    let conn = cluster.connect_to(ONE);
    assert_eq!(cluster.create(ONE, conn, ("second", 1, 1), &[]), 0);
    cluster.cut_off.clear();
    cluster.pass(Duration::from_secs(1));
    cluster
}

#[test]
fn wiped_founder_awaits_admission() {
    let mut cluster = grown(1);
    assert_eq!(
        cluster.members().iter().map(|it| it.warnings.concat().contains("--join")).collect::<Vec<_>>(),
        [true, false, false]
    );
    wipe(&mut cluster, 1);
    cluster.pass(Duration::from_secs(5));
    assert_eq!(cluster.nodes[&ONE].broker.status().membership, Membership::Observer);
    assert_eq!(promote(&mut cluster, 1), Ok(()));
    cluster.ready();
    assert_eq!(cluster.cluster_id(ONE), cluster.cluster_id(NodeId(2)));
}

#[test]
fn founder_that_is_called_late_stops_serving_also_after_a_restart() {
    let mut cluster = with_second_cluster();
    assert!(cluster.waiting_for(ONE).contains("has founded a second cluster"), "{}", cluster.waiting_for(ONE));
    cluster.restart(ONE);
    for _ in 0..50 {
        assert_ne!(cluster.waiting_for(ONE), "");
        cluster.pass(Duration::from_millis(100));
    }
    assert!(cluster.waiting_for(ONE).contains("has founded a second cluster"));
}

#[test]
fn second_cluster_keeps_its_data_and_serves_again_once_the_first_has_stopped() {
    let mut cluster = with_second_cluster();
    let is_marked = |cluster: &TestCluster| cluster.nodes[&ONE].disk.files.contains_key(&FileId::SECOND_CLUSTER);
    assert!(is_marked(&cluster));
    for id in [2, 3] {
        cluster.stop(NodeId(id));
    }
    cluster.restart(ONE);
    cluster.ready();
    assert_eq!(cluster.append("second", "a"), 0);
    assert!(!is_marked(&cluster));
}

#[test]
fn founders_that_are_wiped_together_do_not_serve() {
    let mut cluster = grown(3);
    wipe(&mut cluster, 3);
    cluster.pass(Duration::from_secs(5));
    for id in 1..=3 {
        assert_ne!(cluster.waiting_for(NodeId(id)), "", "node {id}");
    }
}

#[test]
fn late_call_does_not_stop_a_cluster_of_several_founders() {
    let mut cluster = grown(3);
    cluster.cut_off.extend([NodeId(4), NodeId(5)]);
    wipe(&mut cluster, 3);
    cluster.pass(Duration::from_secs(5));
    cluster.cut_off.clear();
    cluster.pass(Duration::from_secs(2));
    assert_eq!(cluster.waiting_for(ONE), "");
}
