//! Brokers of two versions in one cluster: nothing is written that the older one does not know, until an operator raises the feature level.
//! From then on the older version is refused, by the others and by its own disk.

use tidelog_broker::disk::DiskCommand;
use tidelog_broker::effect::Input;
use tidelog_broker::halt::Halt;
use tidelog_protocol::id::{ConnId, FileKind, NodeId, RaftGroupId};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::kafka::messages::{ApiVersionsRequest, FeatureUpdateKey, UpdateFeaturesRequest};
use tidelog_protocol::level::{FEATURE, FeatureLevel};
use tidelog_protocol::time::Duration;

use crate::support::peers::others;
use crate::support::requests::{body_of, error_of};
use crate::support::test_cluster::TestCluster;

const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// Three brokers that have formed a cluster, each of the version that knows this level.
fn new_cluster(newest: [FeatureLevel; 3]) -> TestCluster {
    let mut cluster = TestCluster::empty(3);
    cluster.newest.extend(NODES.into_iter().zip(newest));
    cluster.start_all();
    cluster
}

/// A new connection to a broker.
fn connect(cluster: &mut TestCluster, at: NodeId) -> ConnId {
    cluster.pass(Duration::from_millis(1));
    cluster.open(at, cluster.now.mono.0)
}

/// Asks the controller to raise the level; the error, and what it says.
fn upgrade(cluster: &mut TestCluster) -> (ErrorCode, String) {
    raise(cluster, 1, false)
}

/// The same to this level, or whether it would.
fn raise(cluster: &mut TestCluster, max_version_level: i16, validate_only: bool) -> (ErrorCode, String) {
    let at = cluster.leader_of(RaftGroupId::CONTROLLER);
    let update = FeatureUpdateKey { feature: FEATURE.into(), max_version_level, ..FeatureUpdateKey::default() };
    let request = UpdateFeaturesRequest { timeout_ms: 5_000, feature_updates: vec![update], validate_only };
    let conn = connect(cluster, at);
    let response = body_of!(UpdateFeatures, cluster.ask(at, conn, 2, request));
    let error = error_of(response.error_code);
    (error, response.error_message.unwrap_or_default())
}

/// The level in force, as a broker tells its clients.
fn level(cluster: &mut TestCluster, at: NodeId, conn: ConnId) -> i16 {
    let response = body_of!(ApiVersions, cluster.ask(at, conn, 4, ApiVersionsRequest::default()));
    response.finalized_features.iter().find(|it| it.name == FEATURE).map_or(0, |it| it.max_version_level)
}

fn create(cluster: &mut TestCluster, at: NodeId, name: &str) {
    let conn = connect(cluster, at);
    assert_eq!(cluster.create(at, conn, (name, 2, 3), &[]), 0);
}

fn digests(cluster: &TestCluster) -> Vec<u64> {
    let digest = |node: &NodeId| cluster.nodes[node].broker.status().groups[0].digest;
    NODES.iter().map(digest).collect()
}

fn replace(cluster: &mut TestCluster, node: NodeId, newest: FeatureLevel) {
    cluster.newest.insert(node, newest);
    cluster.restart(node);
    cluster.pass(Duration::from_secs(2));
}

#[test]
fn a_cluster_is_born_at_the_level_that_all_its_founders_know() {
    for (newest, born) in [([1, 1, 1], 1), ([1, 0, 1], 0), ([0, 1, 1], 0)] {
        let mut cluster = new_cluster(newest.map(FeatureLevel));
        for node in NODES {
            let conn = connect(&mut cluster, node);
            assert_eq!(level(&mut cluster, node, conn), born, "{newest:?}");
        }
    }
}

#[test]
fn a_version_is_replaced_broker_by_broker_and_back_until_the_level_is_raised() {
    let (older, newer) = (FeatureLevel(0), FeatureLevel(1));
    let mut cluster = new_cluster([older; 3]);
    create(&mut cluster, NODES[0], "before");
    for (nth, node) in NODES.into_iter().enumerate() {
        replace(&mut cluster, node, newer);
        create(&mut cluster, node, &format!("by-{node}"));
        if nth < 2 {
            let (error, message) = upgrade(&mut cluster);
            assert_eq!(error, ErrorCode::InvalidUpdateVersion);
            assert!(message.contains("Restart it with a newer version"), "{message}");
        }
    }
    replace(&mut cluster, NODES[1], older);
    assert_eq!(upgrade(&mut cluster).0, ErrorCode::InvalidUpdateVersion);
    assert!(cluster.nodes.values().all(|test_node| test_node.halted.is_none()));
    replace(&mut cluster, NODES[1], newer);

    assert_eq!(upgrade(&mut cluster), (ErrorCode::None, String::new()));
    assert_eq!(upgrade(&mut cluster), (ErrorCode::None, String::new()), "it may be asked for again");
    cluster.pass(Duration::from_secs(2));
    create(&mut cluster, NODES[2], "after");
    cluster.pass(Duration::from_secs(2));
    let digests = digests(&cluster);
    assert!(digests.iter().all(|digest| *digest == digests[0]), "{digests:?}");

    replace(&mut cluster, NODES[1], older);
    let halted = cluster.nodes[&NODES[1]].halted.clone();
    assert!(matches!(&halted, Some(Halt::Newer(_))), "{halted:?}");
    cluster.newest.insert(NODES[1], newer);
    let test_node = cluster.stop(NODES[1]);
    cluster.start_again(NODES[1], test_node);
    cluster.ready();
}

/// A broker that does not answer may come back as any version.
#[test]
fn the_level_is_not_raised_while_a_broker_is_away() {
    let mut cluster = new_cluster([FeatureLevel(0); 3]);
    for node in NODES {
        replace(&mut cluster, node, FeatureLevel(1));
    }
    let away =
        NODES.into_iter().find(|node| *node != cluster.leader_of(RaftGroupId::CONTROLLER)).expect("there are three");
    let test_node = cluster.stop(away);
    cluster.lose(away);
    cluster.pass(Duration::from_secs(1));
    let (error, message) = upgrade(&mut cluster);
    assert_eq!(error, ErrorCode::InvalidUpdateVersion);
    assert!(message.contains(&format!("Broker {away} is unreachable")), "{message}");
    cluster.start_again(away, test_node);
    cluster.ready();
    assert_eq!(upgrade(&mut cluster).0, ErrorCode::None);
}

#[test]
fn a_level_may_be_asked_for_that_is_in_force_and_none_below_it() {
    let mut cluster = new_cluster([FeatureLevel(0); 3]);
    assert_eq!(raise(&mut cluster, 0, false).0, ErrorCode::None);
    assert_eq!(raise(&mut cluster, -1, false).0, ErrorCode::InvalidUpdateVersion);
    let mut cluster = new_cluster([FeatureLevel(1); 3]);
    assert_eq!(raise(&mut cluster, 0, false).0, ErrorCode::InvalidUpdateVersion);
}

#[test]
fn a_level_that_is_only_validated_is_not_in_force() {
    let mut cluster = new_cluster([0, 1, 1].map(FeatureLevel));
    cluster.strict = true;
    assert_eq!(raise(&mut cluster, 1, true).0, ErrorCode::InvalidUpdateVersion);
    replace(&mut cluster, NODES[0], FeatureLevel(1));
    assert_eq!(raise(&mut cluster, 1, true).0, ErrorCode::None);
    cluster.pass(Duration::from_secs(1));
    let conn = connect(&mut cluster, NODES[0]);
    assert_eq!(level(&mut cluster, NODES[0], conn), 0);
}

#[test]
fn the_level_is_not_raised_while_a_broker_is_away_that_was_lost_during_a_recovery() {
    let mut cluster = new_cluster([FeatureLevel(0); 3]);
    cluster.newest.clear();
    for node in NODES {
        cluster.restart(node);
        cluster.ready();
    }
    let away = cluster.leader_of(RaftGroupId::CONTROLLER);
    let [slow, other] = others(away);
    cluster.slow = |command| matches!(command, DiskCommand::Read { file, .. } if file.kind() == FileKind::Journal);
    cluster.restart(slow);
    cluster.pass(Duration::from_secs(1));
    cluster.stop(away);
    cluster.lose(away);
    cluster.settle();
    cluster.release_disk_commands();
    cluster.ready();
    while cluster.leader_of(RaftGroupId::CONTROLLER) != slow {
        cluster.restart(other);
        cluster.ready();
    }
    assert_eq!(upgrade(&mut cluster).0, ErrorCode::InvalidUpdateVersion, "broker {away} is away");
}

#[test]
fn older_member_makes_a_broker_unready_only_below_the_level_of_the_previous_release() {
    let [one, two, _] = NODES;
    let stranger = NodeId(9);
    for (level, peer, is_ready) in [(13, two, false), (13, stranger, true), (16, two, true)] {
        let mut cluster = new_cluster([FeatureLevel(level); 3]);
        cluster.cut_off.insert(two);
        cluster.wait_until("the others are ready", |it| it.nodes[&one].broker.status().ready);
        for _ in 0..2 {
            cluster.inputs.push_back((one, Input::OlderPeer { node: peer }));
            cluster.settle();
        }
        let waiting_for = cluster.nodes[&one].broker.status().waiting_for;
        assert_eq!(waiting_for.is_empty(), is_ready, "level {level}, broker {peer}: {waiting_for}");
        assert!(is_ready || waiting_for.contains("cluster upgrade") && waiting_for.contains("stop all nodes"));
        assert_eq!(cluster.notes.iter().filter(|(_, note)| note.contains("older protocol")).count(), 1);

        cluster.wait_until("the silent peer is forgotten", |it| it.nodes[&one].broker.status().ready);

        cluster.inputs.push_back((one, Input::OlderPeer { node: peer }));
        cluster.cut_off.clear();
        cluster.pass(Duration::from_secs(3));
        assert!(cluster.nodes[&one].broker.status().ready, "the peer has sent a supported envelope");
    }
}
