//! FindCoordinator names the broker that coordinates a group. The first question has the topic made whose partitions do, if it can be.

use tidelog_protocol::id::{Index, NodeId, RaftGroupId};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::level::FeatureLevel;

use super::support::*;
use crate::support::requests::body_of;

/// Error, broker, host and port, wherever the version has them.
fn found(fixture: &mut GroupFixture, version: i16, key_type: i8) -> (i16, i32, String, i32) {
    let answer = body_of!(FindCoordinator, fixture.ask(version, FindCoordinatorRequest { key_type, ..find("g") }));
    match &answer.coordinators[..] {
        [] if version <= 3 => (answer.error_code, answer.node_id, answer.host, answer.port),
        [one] if one.key == "g" => (one.error_code, one.node_id, one.host.clone(), one.port),
        other => panic!("version {version}: {other:?}"),
    }
}

fn nobody(error: ErrorCode) -> (i16, i32, String, i32) {
    (error.code(), -1, String::new(), -1)
}

/// How long the log of the controller is.
fn commands(fixture: &GroupFixture) -> Index {
    let groups = fixture.cluster.nodes[&fixture.node].broker.status().groups;
    groups.iter().find(|it| it.group == RaftGroupId::CONTROLLER).expect("it is a controller").commit
}

#[test]
fn every_version_finds_group_and_transaction_coordinators() {
    let mut fixture = GroupFixture::bare(1, |_| {});
    for version in 1..=6 {
        assert_eq!(found(&mut fixture, version, 0), (0, 1, "host1".into(), 9092));
        assert_eq!(found(&mut fixture, version, 1), (0, 1, "host1".into(), 9092));
        assert_eq!(found(&mut fixture, version, 9), nobody(ErrorCode::InvalidRequest));
    }
}

#[test]
fn the_topic_is_not_asked_for_below_the_level_of_groups_nor_with_too_few_brokers() {
    for (level, replicas) in [(FeatureLevel(2), 1), (FeatureLevel::NEWEST, 2)] {
        let mut fixture = GroupFixture::bare(1, |cluster| {
            cluster.newest.insert(NodeId(1), level);
            cluster.settings.groups.offsets_replicas = replicas;
        });
        fixture.create("t");
        let before = commands(&fixture);
        assert_eq!(found(&mut fixture, 4, 0), nobody(ErrorCode::CoordinatorNotAvailable));
        assert_eq!(commands(&fixture), before, "level {level}, {replicas} replicas");
    }
}

#[test]
fn the_topic_is_asked_for_once_however_many_look_for_a_coordinator() {
    let [one, many] = [1, 5].map(|consumers| {
        let mut fixture = GroupFixture::bare(1, |_| {});
        fixture.cluster.slow = |_| true;
        let conns: Vec<_> = (0..consumers).map(|_| fixture.send(3, find("g"))).collect();
        fixture.cluster.release_disk_commands();
        for conn in conns {
            let (answer, waited) = fixture.awaits(conn);
            assert_eq!(body_of!(FindCoordinator, answer).node_id, 1);
            assert!(waited < 500, "it is answered when the topic is there");
        }
        commands(&fixture)
    });
    assert_eq!(one, many);
}

#[test]
fn the_topic_is_compacted_from_the_level_on_that_can() {
    for (level, policy) in [(3, "delete"), (4, "compact")] {
        let mut fixture = GroupFixture::bare(1, |cluster| cluster.newest = [(NodeId(1), FeatureLevel(level))].into());
        assert_eq!(found(&mut fixture, 4, 0).0, 0, "level {level}");
        let resource = DescribeConfigsResource {
            resource_type: 2,
            resource_name: OFFSETS.into(),
            configuration_keys: Some(vec!["cleanup.policy".into()]),
        };
        let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
        let answer = body_of!(DescribeConfigs, fixture.ask(4, request));
        assert_eq!(answer.results[0].configs[0].value.as_deref(), Some(policy));
    }
}

#[test]
fn the_topic_has_three_replicas_in_a_larger_cluster() {
    let fixture = GroupFixture::new(4, |_| {});
    let partition = fixture.replica(fixture.node).group;
    let replicas = fixture.cluster.nodes.values().flat_map(|node| node.broker.status().groups);
    assert_eq!(replicas.filter(|replica| replica.group == partition).count(), 3);
}
