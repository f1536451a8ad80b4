//! A stopped node becomes the only voter of a controller that has lost its majority.

use tidelog_broker::halt::Halt;
use tidelog_broker::membership::{ControllerRecovery, NodeRole};
use tidelog_protocol::id::NodeId;
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::time::Duration;

use crate::support::members::{UNREGISTER, recover};
use crate::support::test_cluster::TestCluster;

#[test]
fn survivor_keeps_the_records_and_reuses_no_producer_id() {
    let controller = |settings: &mut tidelog_broker::broker::Settings| settings.membership.role = NodeRole::Controller;
    let broker = |settings: &mut tidelog_broker::broker::Settings| settings.membership.role = NodeRole::Broker;
    let mut cluster = TestCluster::with(3, |cluster| controller(&mut cluster.settings));
    (4..=6).for_each(|id| cluster.start_joiner(id, None, broker));
    cluster.ready();
    assert_eq!(cluster.create_topic("kept", 1, 3), 0);
    assert_eq!(cluster.append("kept", "a"), 0);
    cluster.pass(Duration::from_secs(1));
    let survivor = cluster.stop(NodeId(3));
    cluster.controller_leader();
    let lost_id = cluster.new_producer_id(NodeId(4));
    let brokers: Vec<_> = (4..=6).map(|id| (id, cluster.stop(NodeId(id)))).collect();
    cluster.nodes.clear();

    let survivor = recover(&mut cluster, 3, Some(survivor), ControllerRecovery::Inspect);
    let report = survivor.broker.recovery_report().expect("the log was read").clone();
    assert_eq!(report.topics, ["kept"]);
    assert_eq!(report.members.values().copied().collect::<Vec<_>>(), [true, true, true, false, false, false]);
    let survivor = recover(&mut cluster, 3, Some(survivor), ControllerRecovery::Force);
    assert_eq!(survivor.halted, Some(Halt::Stopped));
    assert_eq!(survivor.broker.recovery_report(), Some(&report), "the inspection changed nothing");

    cluster.start_joiner(3, Some(survivor), controller);
    for (id, stopped) in brokers {
        cluster.start_joiner(id, Some(stopped), broker);
    }
    cluster.ready();
    assert_eq!(cluster.running_voters(), [3]);
    assert_eq!(cluster.append("kept", "b"), 1);
    assert!(cluster.new_producer_id(NodeId(5)) > lost_id);
    for id in [1, 2] {
        assert_eq!(cluster.unregister(id, UNREGISTER), Ok(()));
    }
    for id in [7, 8] {
        cluster.start_joiner(id, None, controller);
    }
    cluster.wait_for_voters(&[3, 7, 8]);
}

#[test]
fn learner_can_be_the_survivor_and_the_recovery_can_be_repeated() {
    let mut cluster = TestCluster::with(3, |_| {});
    cluster.join([4]);
    assert_eq!(cluster.create_topic("t", 1, 4), 0);
    cluster.pass(Duration::from_secs(1));
    let mut survivor = cluster.stop(NodeId(4));
    cluster.nodes.clear();
    for _ in 0..2 {
        survivor = recover(&mut cluster, 4, Some(survivor), ControllerRecovery::Force);
    }
    cluster.start_joiner(4, Some(survivor), |_| {});
    cluster.wait_until("the survivor accepts clients", |cluster| cluster.nodes[&NodeId(4)].broker.accepts_clients());
    assert_eq!(cluster.controller_leader(), NodeId(4));
    assert_eq!(cluster.replica_lists("t"), [[1, 2, 3, 4]]);
}

#[test]
fn recovery_raises_the_feature_level_so_that_the_lost_voters_can_be_replaced() {
    let older = FeatureLevel(FeatureLevel::SCALING.0 - 1);
    let mut cluster = TestCluster::with(3, |cluster| cluster.newest = [1, 2, 3].map(|id| (NodeId(id), older)).into());
    let survivor = cluster.stop(NodeId(3));
    cluster.nodes.clear();
    cluster.newest.clear();
    let survivor = recover(&mut cluster, 3, Some(survivor), ControllerRecovery::Force);
    cluster.start_joiner(3, Some(survivor), |_| {});
    cluster.join([4, 5]);
    cluster.wait_for_voters(&[3, 4, 5]);
}

#[test]
fn recovery_on_two_nodes_halts_one_and_can_be_repeated_on_the_other() {
    let mut cluster = TestCluster::with(3, |_| {});
    cluster.join([4]);
    cluster.pass(Duration::from_secs(1));
    let [second, third, observer] = [2, 3, 4].map(|id| cluster.stop(NodeId(id)));
    cluster.nodes.clear();
    let second = recover(&mut cluster, 2, Some(second), ControllerRecovery::Force);
    let third = recover(&mut cluster, 3, Some(third), ControllerRecovery::Force);
    cluster.start_joiner(2, Some(second), |_| {});
    cluster.start_joiner(4, Some(observer), |_| {});
    cluster.ready();
    cluster.start_joiner(3, Some(third), |_| {});
    cluster.wait_until("a node halts", |cluster| cluster.running().len() < 3);
    let [second, third, observer] = [2, 3, 4].map(|id| cluster.stop(NodeId(id)));
    let halted = second.halted.as_ref().or(third.halted.as_ref());
    assert!(matches!(halted, Some(Halt::Foreign(why)) if why.contains("recovered on both")), "{halted:?}");

    let third = recover(&mut cluster, 3, Some(third), ControllerRecovery::Force);
    cluster.start_joiner(3, Some(third), |_| {});
    cluster.start_joiner(4, Some(observer), |_| {});
    cluster.ready();
    assert_eq!(cluster.create_topic("t", 1, 1), 0);
    assert_eq!(cluster.running(), [3, 4]);
}

#[test]
fn separate_controller_is_not_listed_as_a_broker_if_the_recovery_lost_its_role() {
    let controller = |settings: &mut tidelog_broker::broker::Settings| settings.membership.role = NodeRole::Controller;
    let mut cluster = TestCluster::empty(3);
    controller(&mut cluster.settings);
    cluster.loses = |from, _, envelope| from == NodeId(2) && !envelope.commands.is_empty();
    (1..=3).for_each(|id| cluster.start_empty(NodeId(id)));
    cluster.settle();
    cluster.pass(Duration::from_secs(3));
    let survivor = cluster.stop(NodeId(3));
    cluster.loses = |_, _, _| false;
    cluster.ready();
    cluster.pass(Duration::from_secs(10));
    let second = cluster.stop(NodeId(2));
    cluster.nodes.clear();

    let survivor = recover(&mut cluster, 3, Some(survivor), ControllerRecovery::Force);
    cluster.loses = |_, _, envelope| !envelope.copies.is_empty();
    cluster.start_joiner(3, Some(survivor), controller);
    cluster.start_again(NodeId(2), second);
    cluster.pass(Duration::from_secs(3));
    assert_eq!(cluster.metadata_at(NodeId(3)).brokers, []);

    cluster.loses = |_, _, _| false;
    cluster.ready();
    assert_eq!(cluster.metadata_at(NodeId(3)).brokers, []);
}

#[test]
fn former_voters_elect_no_leader_while_they_wait_for_the_recovered_snapshot() {
    let mut cluster = TestCluster::with(3, |_| {});
    cluster.pass(Duration::from_secs(1));
    let [first, second, third] = [1, 2, 3].map(|id| cluster.stop(NodeId(id)));
    cluster.nodes.clear();
    let first = recover(&mut cluster, 1, Some(first), ControllerRecovery::Force);
    cluster.loses = |_, _, envelope| !envelope.copies.is_empty();
    for (id, stopped) in [(1, first), (2, second), (3, third)] {
        cluster.start_joiner(id, Some(stopped), |_| {});
        cluster.pass(Duration::from_secs(2));
    }
    let term = |cluster: &TestCluster, id| cluster.nodes[&NodeId(id)].broker.status().groups[0].term;
    let recovered = term(&cluster, 1);

    cluster.cut_off.insert(NodeId(1));
    let second = cluster.stop(NodeId(2));
    cluster.start_joiner(2, Some(second), |_| {});
    cluster.pass(Duration::from_secs(10));
    assert_eq!([2, 3].map(|id| term(&cluster, id)), [recovered; 2]);

    cluster.cut_off.clear();
    cluster.loses = |_, _, _| false;
    cluster.wait_for_voters(&[1, 2, 3]);
    assert_eq!(cluster.create_topic("t", 1, 3), 0);
}

#[test]
fn empty_directory_cannot_be_recovered() {
    let mut cluster = TestCluster::empty(0);
    let halted = recover(&mut cluster, 1, None, ControllerRecovery::Force).halted;
    assert!(matches!(&halted, Some(Halt::Foreign(why)) if why.contains("never been a member")), "{halted:?}");
}
