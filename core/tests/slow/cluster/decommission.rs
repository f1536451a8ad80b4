//! Nodes leave a cluster, whether they are running or lost.

use tidelog_broker::halt::Halt;
use tidelog_protocol::id::{DirectoryId, NodeId};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::time::Duration;

use crate::support::members::{CANCEL, DECOMMISSION, UNREGISTER, assert_refused};
use crate::support::test_cluster::{TestCluster, TestNode};

/// Restarts a removed node on its disk, and asserts that it halts with the reason.
#[track_caller]
fn assert_cannot_return(cluster: &mut TestCluster, id: u32, stopped: TestNode) {
    cluster.start_joiner(id, Some(stopped), |_| {});
    cluster.wait_until("the removed node stops", |cluster| cluster.nodes[&NodeId(id)].stopped);
    let halted = cluster.stop(NodeId(id)).halted;
    assert!(matches!(&halted, Some(Halt::Foreign(why)) if why.contains("was removed")), "{halted:?}");
    assert!(!cluster.member_ids().contains(&id.cast_signed()));
}

#[test]
fn voter_is_replaced_before_it_is_removed() {
    let mut cluster = TestCluster::with(3, |cluster| cluster.strict = true);
    cluster.join([4]);
    let leader = cluster.controller_leader().0;
    let stopped = cluster.decommission(leader);
    assert_eq!(stopped.halted, Some(Halt::Stopped));
    assert_eq!(cluster.running_voters().len(), 3);
    assert_eq!(cluster.metadata_at(NodeId(4)).brokers.len(), 3);
    assert_cannot_return(&mut cluster, leader, stopped);
}

#[test]
fn cluster_shrinks_to_one_node_that_did_not_found_it() {
    let mut cluster = TestCluster::with(3, |_| {});
    cluster.join([4]);
    for id in 1..=3 {
        cluster.decommission(id);
    }
    assert_refused(cluster.unregister(4, DECOMMISSION), ErrorCode::InvalidRequest, "Add one first");
    let stopped = cluster.stop(NodeId(4));
    cluster.start_joiner(4, Some(stopped), |_| {});
    cluster.ready();
    assert_eq!(cluster.create_topic("t", 1, -1), 0);
    assert_eq!(cluster.append("t", "a"), 0);
}

#[test]
fn lost_node_is_removed_and_its_id_can_join_again_with_an_empty_disk() {
    let mut cluster = TestCluster::with(3, |_| {});
    cluster.join([4]);
    let stopped = cluster.stop(NodeId(2));
    cluster.controller_leader();
    assert_eq!(cluster.unregister(2, UNREGISTER), Ok(()));
    assert_eq!(cluster.member_ids(), [1, 3, 4]);
    assert_refused(cluster.unregister(2, UNREGISTER), ErrorCode::BrokerIdNotRegistered, "not a member");
    assert_cannot_return(&mut cluster, 2, stopped);

    cluster.directories.insert(NodeId(2), DirectoryId([22; 16]));
    cluster.join([2]);
    assert_eq!(cluster.create_topic("t", 1, 4), 0);
    assert_eq!(cluster.append("t", "a"), 0);
}

#[test]
fn removal_that_would_lose_replicas_is_refused() {
    let mut cluster = TestCluster::with(3, |_| {});
    assert_eq!(cluster.create_topic("orders", 1, 3), 0);
    assert_refused(cluster.unregister(1, DECOMMISSION), ErrorCode::InvalidReplicationFactor, "topic orders");
    assert_refused(cluster.unregister(1, UNREGISTER), ErrorCode::InvalidRequest, "still has 1 replica");
    assert_refused(cluster.unregister(-1, DECOMMISSION), ErrorCode::BrokerIdNotRegistered, "not a member");
    assert_refused(cluster.unregister(1, 9), ErrorCode::InvalidRequest, "Unknown action");
    assert!(cluster.members().iter().all(|member| !member.is_draining));
}

#[test]
fn draining_broker_gets_no_replicas_until_its_decommission_is_cancelled() {
    let mut cluster = TestCluster::with(3, |_| {});
    assert_eq!(cluster.create_topic("t", 1, 3), 0);
    cluster.join([4]);
    // The only target is down, so the replica cannot move.
    let stopped = cluster.stop(NodeId(4));
    assert_eq!(cluster.unregister(1, DECOMMISSION), Ok(()));
    assert_refused(cluster.unregister(2, DECOMMISSION), ErrorCode::InvalidReplicationFactor, "Only 2 broker(s)");
    assert_eq!(cluster.create_topic("during", 3, 2), 0);
    assert!(cluster.replica_lists("during").iter().all(|list| !list.contains(&1)));
    cluster.pass(Duration::from_secs(5));
    let member = cluster.members().remove(0);
    assert_eq!((member.is_draining, member.draining_replicas), (true, 1));

    assert_eq!(cluster.unregister(1, CANCEL), Ok(()));
    cluster.start_joiner(4, Some(stopped), |_| {});
    cluster.ready();
    assert_eq!(cluster.create_topic("after", 1, 4), 0);
    assert_eq!(cluster.member_ids(), [1, 2, 3, 4]);
}
