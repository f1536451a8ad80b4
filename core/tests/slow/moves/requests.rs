//! The requests that an operator can send, and the errors for invalid ones.

use tidelog_broker::event::Event;
use tidelog_client::{Election, Reassignment, call};
use tidelog_protocol::id::NodeId;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::time::Duration;

use super::support::{Fixture, MANY, RECEIVE_RATE, RECORD_BYTES, SEND_RATE, assert_error};
use crate::support::requests::{batch, body_of};
use crate::support::test_cluster::Seen;

/// A request that moves partition 0 of `t`.
fn move_request(brokers: &[i32]) -> AlterPartitionReassignmentsRequest {
    let partition = ReassignablePartition { replicas: Some(brokers.to_vec()), ..Default::default() };
    let mut topic = ReassignableTopic { name: "t".into(), ..Default::default() };
    topic.partitions.push(partition);
    let mut request = AlterPartitionReassignmentsRequest::default();
    request.topics.push(topic);
    request
}

#[test]
fn partition_moves_to_other_brokers_while_it_is_written() {
    let mut fixture = Fixture::new(4, &[1, 2], MANY);
    fixture.configure(SEND_RATE, Some("1"));
    fixture.move_to(&[3, 4]);
    assert!(!fixture.until_state("copying"));
    fixture.write(5);

    let listed = body_of!(
        ListPartitionReassignments,
        fixture.cluster.request(NodeId(2), 0, ListPartitionReassignmentsRequest::default())
    );
    let expected = OngoingPartitionReassignment {
        partition_index: 0,
        replicas: vec![3, 4, 1, 2],
        adding_replicas: vec![3, 4],
        removing_replicas: vec![1, 2],
        ..Default::default()
    };
    assert_eq!(listed.topics[0].partitions, [expected]);
    let described = fixture.cluster.metadata_at(NodeId(4)).topics.remove(0).partitions.remove(0);
    assert_eq!((described.replica_nodes, described.isr_nodes), (vec![3, 4, 1, 2], vec![1, 2]));
    assert!(fixture.moves().running[0].remaining_bytes > Some((MANY * RECORD_BYTES) as u64));

    fixture.configure(SEND_RATE, None);
    fixture.assert_ends_on(&[3, 4]);
    let conn = fixture.cluster.connect_to(NodeId(1));
    let response = fixture.cluster.produce(NodeId(1), conn, "t", batch(None, &["late"], 1));
    assert_eq!(response.error_code, ErrorCode::NotLeaderOrFollower.code());
    assert!([3, 4].contains(&response.current_leader.leader_id));
    (1..=4).for_each(|node| fixture.cluster.restart(NodeId(node)));
    fixture.assert_ends_on(&[3, 4]);
}

#[test]
fn replication_factor_rises_and_falls() {
    let mut fixture = Fixture::new(3, &[2], 3);
    fixture.change("t", Reassignment::ReplicationFactor(3));
    fixture.assert_ends_on(&[2, 1, 3]);
    fixture.change("t", Reassignment::ReplicationFactor(1));
    fixture.assert_ends_on(&[2]);
}

#[test]
fn cancelled_and_redirected_moves_keep_the_original_replicas() {
    let mut fixture = Fixture::new(4, &[1, 2], MANY);
    let ids = |fixture: &Fixture| [1, 2].map(|node| fixture.replica(node).map(|it| it.replica));
    let before = ids(&fixture);
    fixture.configure(SEND_RATE, Some("1"));
    fixture.move_to(&[3, 1]);
    fixture.until_state("copying");
    fixture.move_to(&[4]);
    fixture.until_state("copying");
    fixture.change("t", Reassignment::Cancel);
    fixture.assert_ends_on(&[1, 2]);
    assert_eq!(ids(&fixture), before);
    assert_error(&fixture.try_change("t", Reassignment::Cancel), ErrorCode::NoReassignmentInProgress, "");
}

#[test]
fn each_throttle_limits_the_copy() {
    for name in [SEND_RATE, RECEIVE_RATE] {
        let mut fixture = Fixture::new(2, &[1], MANY);
        fixture.configure(name, Some(&(MANY * RECORD_BYTES / 4).to_string()));
        let start = fixture.cluster.now.mono;
        fixture.move_to(&[2]);
        fixture.until("the move ends", |it| !it.is_moving());
        let elapsed = fixture.cluster.now.mono.since(start);
        assert!((Duration::from_secs(3)..Duration::from_secs(7)).contains(&elapsed), "{name}: {elapsed:?}");
    }
}

#[test]
fn throttle_holds_although_a_restarted_leader_has_the_whole_log_in_memory() {
    for name in [SEND_RATE, RECEIVE_RATE] {
        let mut fixture = Fixture::new(3, &[1, 2], 15);
        fixture.configure(name, Some("1"));
        let stopped = fixture.stop([1]);
        fixture.move_to(&[2, 3]);
        fixture.cluster.restart(NodeId(2));
        fixture.start(stopped);
        fixture.pass(10_000);
        assert!(fixture.is_moving(), "{name}");
        fixture.configure(name, None);
        fixture.assert_ends_on(&[2, 3]);
    }
}

#[test]
fn invalid_targets_are_rejected_and_change_nothing() {
    let mut fixture = Fixture::new(3, &[1], 1);
    let targets: [(&[i32], &str); 4] =
        [(&[], "empty"), (&[2, 2], "broker 2 more than once"), (&[9], "no such broker"), (&[-1], "negative")];
    for (brokers, words) in targets {
        let result = fixture.try_change("t", Reassignment::Brokers(brokers.to_vec()));
        assert_error(&result, ErrorCode::InvalidReplicaAssignment, words);
    }
    for factor in [-1, 4, i16::MAX] {
        let result = fixture.try_change("t", Reassignment::ReplicationFactor(factor));
        assert_error(&result, ErrorCode::InvalidReplicationFactor, "replication factor");
    }
    assert_error(&fixture.try_change("missing", Reassignment::Cancel), ErrorCode::UnknownTopicOrPartition, "");
    let twice = [[1], [2]].map(|brokers| ("t".to_owned(), 0, Reassignment::Brokers(brokers.into())));
    assert_error(&fixture.request(call::reassign(twice.into()))[1], ErrorCode::InvalidRequest, "more than once");

    let mut request = move_request(&[1, 2]);
    request.allow_replication_factor_change = false;
    let response = body_of!(AlterPartitionReassignments, fixture.cluster.request(NodeId(1), 1, request));
    assert_eq!(response.responses[0].partitions[0].error_code, ErrorCode::InvalidReplicationFactor.code());
    assert!(!fixture.is_moving() && fixture.targets("t") == [[1]]);
}

#[test]
fn deleting_the_topic_ends_its_move() {
    let mut fixture = Fixture::new(2, &[1], MANY);
    fixture.configure(SEND_RATE, Some("1"));
    fixture.move_to(&[2]);
    fixture.until_state("copying");
    let delete = tidelog_client::Operation::DeleteTopic { name: "t".into() };
    fixture.client().ok(&mut fixture.cluster, delete);
    for node in [NodeId(1), NodeId(2)] {
        fixture.cluster.assert_files_accounted_for(node);
        assert_eq!(fixture.cluster.nodes[&node].broker.status().groups.len(), 1);
    }
    assert_eq!(fixture.moves().running, []);
}

#[test]
fn preferred_election_returns_when_the_first_replica_leads() {
    let mut fixture = Fixture::new(3, &[1, 2, 3], 1);
    assert_error(&fixture.elect(Election::Preferred), ErrorCode::ElectionNotNeeded, "");
    fixture.move_to(&[3, 2, 1]);
    assert!(!fixture.is_moving());
    assert_error(&fixture.elect(Election::Preferred), ErrorCode::None, "");
    assert!(fixture.leads(3));
    assert_eq!(fixture.request(call::elect(Election::Preferred, None)), []);

    let _stopped = fixture.stop([3]);
    fixture.write(1);
    assert_error(&fixture.elect(Election::Preferred), ErrorCode::PreferredLeaderNotAvailable, "broker 3");
}

#[test]
fn moves_and_elections_are_audited() {
    let mut fixture = Fixture::empty(2, |cluster| cluster.settings.security.audit = true);
    fixture.create("t", &[&[1, 2]]);
    fixture.cluster.watch = Some(|_, _, seen| match seen {
        Seen::Event(Event::Audit(it)) => Some(format!("{:?} {} {}", it.api, it.result, it.detail)),
        _ => None,
    });
    fixture.cluster.request(NodeId(1), 1, move_request(&[7]));
    fixture.cluster.request(NodeId(1), 0, move_request(&[2, 1]));
    fixture.cluster.request(NodeId(1), 2, ElectLeadersRequest::default());
    let expected = [
        "AlterPartitionReassignments INVALID_REPLICA_ASSIGNMENT t-0: brokers [7]",
        "AlterPartitionReassignments NONE t-0: brokers [2, 1]",
        "ElectLeaders NONE t-0: preferred election",
    ];
    assert_eq!(fixture.cluster.log, expected);
}

#[test]
fn moves_need_the_feature_level() {
    let older = FeatureLevel(FeatureLevel::SCALING.0 - 1);
    let mut fixture = Fixture::empty(2, |cluster| cluster.newest = [(NodeId(1), older), (NodeId(2), older)].into());
    fixture.create("t", &[&[1]]);
    fixture.write(MANY);
    fixture.move_to(&[1]);
    let result = fixture.try_change("t", Reassignment::Brokers(vec![2]));
    assert_error(&result, ErrorCode::UnsupportedVersion, "tidelog cluster upgrade");

    fixture.cluster.newest.clear();
    fixture.cluster.settings.balancer = None;
    (1..=2).for_each(|node| fixture.cluster.restart(NodeId(node)));
    fixture.cluster.ready();
    fixture.pass(1_000);
    let upgrade = tidelog_client::Operation::Upgrade { level: FeatureLevel::NEWEST };
    fixture.client().ok(&mut fixture.cluster, upgrade);
    fixture.move_to(&[2]);
    fixture.assert_ends_on(&[2]);
    assert_eq!(fixture.moves().balancer.as_deref(), Some("off"), "an upgrade must not start moves");
}
