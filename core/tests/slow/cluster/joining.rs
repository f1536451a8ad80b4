//! New nodes join a running cluster, as brokers or as separate controllers, or are refused with the reason.

use tidelog_broker::broker::Settings;
use tidelog_broker::effect::Effect;
use tidelog_broker::event::Event;
use tidelog_broker::formation::Membership;
use tidelog_broker::halt::Halt;
use tidelog_broker::membership::{NodeRole, PeerAddress};
use tidelog_broker::security::Endpoint;
use tidelog_protocol::id::{DirectoryId, NodeId};
use tidelog_protocol::kafka::messages::{FeatureUpdateKey, UpdateFeaturesRequest};
use tidelog_protocol::kafka::{ErrorCode, ResponseBody};
use tidelog_protocol::level::{FEATURE, FeatureLevel};
use tidelog_protocol::security::ANONYMOUS;
use tidelog_protocol::time::Duration;

use crate::support::members::{DECOMMISSION, assert_refused, demote, promote};
use crate::support::test_cluster::{ONE, Seen, TWO, TestCluster};

/// Starts node 2, and asserts that it stays outside and that its log gives the reason once.
#[track_caller]
fn assert_join_is_refused(cluster: &mut TestCluster, configure: impl FnOnce(&mut Settings), reason: &str) {
    cluster.start_joiner(2, None, configure);
    cluster.pass(Duration::from_secs(3));
    assert_eq!(cluster.note_count(TWO, reason), 1, "{:?}", cluster.notes);
    let status = cluster.nodes[&TWO].broker.status();
    assert!(status.waiting_for.contains(reason) && status.groups.is_empty(), "{status:?}");
    assert_eq!(cluster.member_ids(), [1]);
}

#[test]
fn single_node_grows_to_five_with_three_voters() {
    let mut cluster = TestCluster::with(1, |cluster| cluster.strict = true);
    cluster.join([2]);
    cluster.pass(Duration::from_secs(3));
    assert_eq!(cluster.running_voters(), [1], "two voters would both be needed");
    cluster.join(3..=5);
    cluster.wait_for_voters(&[1, 2, 3]);
    assert_eq!(cluster.metadata_at(NodeId(5)).brokers.len(), 5);
    assert_eq!(cluster.create_topic("wide", 1, 5), 0);
    assert_eq!(cluster.append("wide", "a"), 0);
    assert_eq!(cluster.note_count(ONE, "would found a second cluster"), 1);

    let stopped: Vec<_> = (1..=5).map(|id| (id, cluster.stop(NodeId(id)))).collect();
    for (id, node) in stopped {
        cluster.start_joiner(id, Some(node), |_| {});
    }
    cluster.ready();
    assert_eq!(cluster.append("wide", "b"), 1);
    assert_eq!(cluster.running_voters(), [1, 2, 3]);
}

#[test]
fn joining_node_never_founds_a_cluster() {
    let mut cluster = TestCluster::empty(0);
    cluster.start_joiner(1, None, |_| {});
    cluster.start_joiner(2, None, |_| {});
    cluster.pass(Duration::from_secs(10));
    for node in cluster.nodes.values() {
        assert_eq!(node.broker.status().membership, Membership::Forming);
    }
}

#[test]
fn host_receives_the_addresses_of_the_members() {
    let mut cluster =
        TestCluster::with(1, |cluster| cluster.settings.membership.peer_address = Some(PeerAddress::new("a", 1)));
    cluster.watch = Some(|_, node, seen| match seen {
        Seen::Effect(Effect::Peers(table)) if node == TWO => {
            let members = table.members.iter().flatten();
            Some(members.filter_map(|(id, it)| Some(format!("{id}@{} ", it.address.as_ref()?))).collect())
        }
        _ => None,
    });
    cluster.join([2, 3]);
    assert_eq!(cluster.log.last().map(String::as_str), Some("1@a:1 3@host3:9192 "));
    let stopped = cluster.stop(NodeId(3));
    cluster
        .start_joiner(3, Some(stopped), |settings| settings.membership.peer_address = Some(PeerAddress::new("b", 2)));
    cluster.wait_until("the new address arrives", |cluster| cluster.log.last().is_some_and(|it| it == "1@a:1 3@b:2 "));
}

#[test]
fn member_passes_on_the_address_of_a_node_that_reaches_no_other() {
    for (level, is_passed_on) in [(FeatureLevel::SHARE_GROUPS, false), (FeatureLevel::MEMBER_GOSSIP, true)] {
        let mut cluster = TestCluster::with(3, |cluster| {
            cluster.settings.membership.peer_address = Some(PeerAddress::new("a", 1));
            cluster.newest.extend((1..=3).map(|id| (NodeId(id), level)));
        });
        cluster.join([4, 5]);
        let stopped = cluster.stop(NodeId(5));
        cluster.lose(NodeId(5));
        cluster.loses = |from, to, _| [from.0, to.0].contains(&5) && ![from.0, to.0].contains(&4);
        cluster.watch = Some(|_, node, seen| match seen {
            Seen::Effect(Effect::Peers(table)) if node == TWO => {
                Some(table.members.as_ref()?[&NodeId(5)].address.as_ref()?.to_string())
            }
            _ => None,
        });
        cluster.start_joiner(5, Some(stopped), |settings| {
            settings.membership.peer_address = Some(PeerAddress::new("b", 2))
        });
        cluster.pass(Duration::from_secs(3));
        assert_eq!(cluster.log.last().is_some_and(|it| it == "b:2"), is_passed_on, "level {level}");
    }
}

#[test]
fn cluster_of_an_earlier_release_grows_after_its_upgrade() {
    let mut cluster = TestCluster::with(1, |cluster| {
        cluster.newest = [(ONE, FeatureLevel(8))].into();
        cluster.settings.membership.peer_address = Some(PeerAddress::new("host1", 9192));
    });
    assert_eq!(cluster.create_topic("old", 1, 1), 0);
    cluster.newest.clear();
    cluster.restart(ONE);
    cluster.ready();
    assert_refused(cluster.unregister(1, DECOMMISSION), ErrorCode::UnsupportedVersion, "tidelog cluster upgrade");
    assert_join_is_refused(&mut cluster, |_| {}, "tidelog cluster upgrade");

    raise_level(&mut cluster);
    cluster.join([3]);
    cluster.wait_for_voters(&[1, 2, 3]);
    assert_eq!(cluster.append("old", "a"), 0);
}

fn raise_level(cluster: &mut TestCluster) {
    let update = FeatureUpdateKey { feature: FEATURE.into(), max_version_level: 9, ..FeatureUpdateKey::default() };
    let request = UpdateFeaturesRequest { timeout_ms: 5_000, feature_updates: vec![update], validate_only: false };
    let response = cluster.request(ONE, 2, request);
    assert!(matches!(&response, ResponseBody::UpdateFeatures(it) if it.error_code == 0), "{response:?}");
    cluster.ready();
}

#[test]
fn node_that_is_removed_before_it_learns_the_feature_level_stops() {
    let mut cluster = TestCluster::with(1, |cluster| {
        cluster.newest = [(ONE, FeatureLevel(8))].into();
        cluster.settings.membership.peer_address = Some(PeerAddress::new("host1", 9192));
    });
    cluster.newest.clear();
    cluster.restart(ONE);
    cluster.ready();
    raise_level(&mut cluster);
    cluster.loses = |_, to, envelope| to == TWO && envelope.formation.is_none();
    cluster.start_joiner(2, None, |_| {});
    cluster.wait_until("the node is a member", |it| it.nodes[&TWO].broker.status().membership == Membership::Member);
    assert_eq!(cluster.member_ids(), [1, 2]);

    let newcomer = cluster.stop(TWO);
    cluster.lose(TWO);
    assert_eq!(cluster.unregister(2, DECOMMISSION), Ok(()));
    cluster.wait_until("the node is removed", |cluster| cluster.member_ids() == [1]);
    cluster.loses = |_, _, _| false;
    cluster.start_joiner(2, Some(newcomer), |_| {});
    cluster.wait_until("the node stops", |cluster| cluster.nodes[&TWO].stopped);
    let halted = &cluster.nodes[&TWO].halted;
    assert!(matches!(halted, Some(Halt::Foreign(reason)) if reason.contains("was removed")), "{halted:?}");
}

#[test]
fn node_of_an_earlier_release_is_not_added() {
    let mut cluster = TestCluster::with(3, |_| {});
    cluster.newest.insert(NodeId(4), FeatureLevel(8));
    cluster.start_empty(NodeId(4));
    cluster.pass(Duration::from_secs(3));
    assert_eq!(cluster.member_ids(), [1, 2, 3]);
    assert_eq!(cluster.note_count(ONE, "dropping messages from broker 4"), 1, "{:?}", cluster.notes);
}

#[test]
fn broker_without_the_authorizer_is_refused() {
    let mut cluster = TestCluster::with(1, |cluster| {
        cluster.settings.security.authorizer = true;
        cluster.settings.security.super_users.insert(ANONYMOUS.to_owned());
    });
    assert_join_is_refused(&mut cluster, |settings| settings.security.authorizer = false, "authorizer.class.name");
    let stopped = cluster.stop(TWO);
    cluster.start_joiner(2, Some(stopped), |_| {});
    cluster.ready();
    assert_eq!(cluster.member_ids(), [1, 2]);
}

#[test]
fn broker_without_a_common_listener_is_refused() {
    let endpoints = vec![Endpoint::new("INSIDE", "a", 1), Endpoint::new("OUTSIDE", "a", 2)];
    let mut cluster = TestCluster::with(1, |cluster| cluster.settings.listeners = endpoints);
    assert_join_is_refused(&mut cluster, |settings| settings.listeners.truncate(1), "a listener named OUTSIDE");
}

#[test]
fn known_node_id_with_an_empty_disk_waits_for_an_operator() {
    let mut cluster = TestCluster::with(3, |_| {});
    cluster.join([4]);
    cluster.stop(NodeId(4));
    cluster.directories.insert(NodeId(4), DirectoryId([44; 16]));
    cluster.start_joiner(4, None, |_| {});
    cluster.pass(Duration::from_secs(5));
    let status = cluster.nodes[&NodeId(4)].broker.status();
    assert_eq!(status.membership, Membership::Observer);
    assert!(status.waiting_for.contains("tidelog cluster admit 4"), "{}", status.waiting_for);
}

#[test]
fn new_node_that_loses_its_contacts_names_join_and_the_controller() {
    let mut cluster = TestCluster::with(3, |_| {});
    cluster.stop(TWO);
    cluster.stop(NodeId(3));
    cluster.start_joiner(4, None, |_| {});
    cluster.wait_until("node 4 observes the cluster", |cluster| {
        cluster.nodes[&NodeId(4)].broker.status().membership == Membership::Observer
    });
    cluster.stop(ONE);
    cluster.pass(Duration::from_secs(5));
    let reason = cluster.waiting_for(NodeId(4));
    assert!(reason.contains("--join") && reason.contains("the controller has a leader"), "{reason}");
}

#[test]
fn returning_broker_follows_a_leader_that_joined_while_it_was_down() {
    let mut cluster = TestCluster::with(3, |_| {});
    let stopped = cluster.stop(NodeId(3));
    cluster.join(4..=6);
    cluster.wait_until("node 3 is fenced", |cluster| !cluster.members()[2].is_running);
    assert_eq!(demote(&mut cluster, 3), Ok(()));
    cluster.decommission(1);
    cluster.decommission(2);
    assert_eq!(cluster.create_topic("new", 1, 3), 0);
    cluster.start_again(NodeId(3), stopped);
    cluster.ready();
    let metadata = cluster.metadata_at(NodeId(3));
    assert_eq!(metadata.brokers.iter().map(|it| it.node_id).collect::<Vec<_>>(), [3, 4, 5, 6]);
    assert_eq!(metadata.topics.len(), 1);
}

#[test]
fn joins_and_removals_are_audited() {
    let mut cluster = TestCluster::with(1, |cluster| cluster.settings.security.audit = true);
    cluster.watch = Some(|_, node, seen| match seen {
        Seen::Event(Event::Audit(record)) if node == ONE => Some(format!("{:?} {}", record.api, record.detail)),
        _ => None,
    });
    cluster.join([2]);
    cluster.decommission(2);
    let has = |start: &str| cluster.log.iter().filter(|line| line.starts_with(start)).count();
    assert_eq!(has("AddRaftVoter node 2 at host2:9192 joined"), 1, "{:?}", cluster.log);
    assert_eq!(has("UnregisterBroker node 2 with directory"), 1, "{:?}", cluster.log);
}

#[test]
fn separate_controllers_vote_and_brokers_hold_the_partitions() {
    let mut cluster = TestCluster::with(3, |cluster| cluster.settings.membership.role = NodeRole::Controller);
    for id in 4..=6 {
        cluster.start_joiner(id, None, |settings| settings.membership.role = NodeRole::Broker);
    }
    cluster.ready();
    let at = NodeId(4);
    let conn = cluster.connect_to(at);
    assert_eq!(cluster.create(at, conn, ("t", 4, 3), &[]), 0);
    assert_eq!(cluster.create(at, conn, ("wide", 1, 4), &[]), ErrorCode::InvalidReplicationFactor.code());
    assert_eq!(cluster.replica_lists("t"), vec![vec![4, 5, 6]; 4]);
    let metadata = cluster.metadata_at(at);
    assert_eq!(metadata.brokers.iter().map(|it| it.node_id).collect::<Vec<_>>(), [4, 5, 6]);
    assert!((4..=6).contains(&metadata.controller_id), "clients must be able to reach {}", metadata.controller_id);
    assert_refused(promote(&mut cluster, 4), ErrorCode::InvalidRequest, "process.roles=broker");

    let leader = cluster.controller_leader();
    cluster.stop(leader);
    cluster.pass(Duration::from_secs(5));
    assert_eq!(cluster.append("t", "a"), 0);
    assert!(cluster.running_voters().iter().all(|id| *id <= 3));
}

#[test]
fn node_with_replicas_cannot_become_a_separate_controller() {
    let mut cluster = TestCluster::with(3, |_| {});
    assert_eq!(cluster.create_topic("t", 1, 3), 0);
    let stopped = cluster.stop(TWO);
    cluster.start_joiner(2, Some(stopped), |settings| settings.membership.role = NodeRole::Controller);
    cluster.wait_until("the node stops", |cluster| cluster.nodes[&TWO].stopped);
    let stopped = cluster.stop(TWO);
    assert!(matches!(&stopped.halted, Some(Halt::Foreign(why)) if why.contains("holds replicas")));
    cluster.start_joiner(2, Some(stopped), |_| {});
    cluster.ready();
}
