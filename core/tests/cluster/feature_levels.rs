//! Brokers of two versions in one cluster: nothing is written that the older one does not know, until an operator raises the feature level.
//! From then on the older version is refused, by the others and by its own disk.

use tidelog_core::disk::DiskCommand;
use tidelog_core::halt::Halt;
use tidelog_core::id::{ConnId, FileKind, NodeId};
use tidelog_core::kafka::messages::{
    ApiVersionsRequest, CreatableTopic, CreateTopicsRequest, FeatureUpdateKey, UpdateFeaturesRequest,
};
use tidelog_core::kafka::{ErrorCode, ResponseBody};
use tidelog_core::level::{FEATURE, FeatureLevel};
use tidelog_core::time::Duration;

use crate::support::disk::MemoryDisk;
use crate::support::peers::others;
use crate::support::test_cluster::TestCluster;

const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// Three brokers that have formed a cluster, each of the version that knows this level.
fn cluster(newest: [FeatureLevel; 3]) -> TestCluster {
    let mut house = TestCluster::empty(3);
    house.newest.extend(NODES.into_iter().zip(newest));
    for node in NODES {
        house.start(node, MemoryDisk::default(), 1);
    }
    house.settle();
    house.ready();
    house
}

/// A new connection to a broker.
fn connect(house: &mut TestCluster, at: NodeId) -> ConnId {
    house.pass(Duration::from_millis(1));
    house.open(at, house.now.mono.0)
}

fn controller(house: &TestCluster) -> NodeId {
    let leads = |node: &NodeId| {
        house.homes[node].broker.status().groups.iter().any(|group| group.group.0 == 0 && group.serving)
    };
    NODES.into_iter().filter(|node| house.homes.contains_key(node)).find(leads).expect("there is a controller")
}

/// Asks the controller to raise the level; the error, and what it says.
fn upgrade(house: &mut TestCluster) -> (ErrorCode, String) {
    raise(house, 1, false)
}

/// The same to this level, or whether it would.
fn raise(house: &mut TestCluster, max_version_level: i16, validate_only: bool) -> (ErrorCode, String) {
    let at = controller(house);
    let update = FeatureUpdateKey { feature: FEATURE.into(), max_version_level, ..FeatureUpdateKey::default() };
    let request = UpdateFeaturesRequest { timeout_ms: 5_000, feature_updates: vec![update], validate_only };
    let conn = connect(house, at);
    let ResponseBody::UpdateFeatures(response) = house.ask(at, conn, 2, request) else { panic!("another answer") };
    let error = ErrorCode::from_code(response.error_code).expect("a known code");
    (error, response.error_message.unwrap_or_default())
}

/// The level in force, as a broker tells its clients.
fn level(house: &mut TestCluster, at: NodeId, conn: ConnId) -> i16 {
    let ResponseBody::ApiVersions(response) = house.ask(at, conn, 4, ApiVersionsRequest::default()) else {
        panic!("another answer")
    };
    response.finalized_features.first().map_or(0, |feature| feature.max_version_level)
}

fn create(house: &mut TestCluster, at: NodeId, name: &str) {
    let topic =
        CreatableTopic { name: name.into(), num_partitions: 2, replication_factor: 3, ..CreatableTopic::default() };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 5_000, validate_only: false };
    let conn = connect(house, at);
    let ResponseBody::CreateTopics(response) = house.ask(at, conn, 7, request) else { panic!("another answer") };
    assert_eq!(response.topics[0].error_code, 0, "{response:?}");
}

fn digests(house: &TestCluster) -> Vec<u64> {
    let digest = |node: &NodeId| house.homes[node].broker.status().groups[0].digest;
    NODES.iter().map(digest).collect()
}

fn replace(house: &mut TestCluster, node: NodeId, newest: FeatureLevel) {
    house.newest.insert(node, newest);
    house.restart(node);
    house.pass(Duration::from_secs(2));
}

#[test]
fn a_cluster_is_born_at_the_level_that_all_its_founders_know() {
    for (newest, born) in [([1, 1, 1], 1), ([1, 0, 1], 0), ([0, 1, 1], 0)] {
        let mut house = cluster(newest.map(FeatureLevel));
        for node in NODES {
            let conn = connect(&mut house, node);
            assert_eq!(level(&mut house, node, conn), born, "{newest:?}");
        }
    }
}

#[test]
fn a_version_is_replaced_broker_by_broker_and_back_until_the_level_is_raised() {
    let (older, newer) = (FeatureLevel(0), FeatureLevel(1));
    let mut house = cluster([older; 3]);
    create(&mut house, NODES[0], "before");
    for (nth, node) in NODES.into_iter().enumerate() {
        replace(&mut house, node, newer);
        create(&mut house, node, &format!("by-{node}"));
        if nth < 2 {
            let (error, message) = upgrade(&mut house);
            assert_eq!(error, ErrorCode::InvalidUpdateVersion);
            assert!(message.contains("Restart it with a newer version"), "{message}");
        }
    }
    replace(&mut house, NODES[1], older);
    assert_eq!(upgrade(&mut house).0, ErrorCode::InvalidUpdateVersion);
    assert!(house.homes.values().all(|home| home.halted.is_none()));
    replace(&mut house, NODES[1], newer);

    assert_eq!(upgrade(&mut house), (ErrorCode::None, String::new()));
    assert_eq!(upgrade(&mut house), (ErrorCode::None, String::new()), "it may be asked for again");
    house.pass(Duration::from_secs(2));
    create(&mut house, NODES[2], "after");
    house.pass(Duration::from_secs(2));
    let digests = digests(&house);
    assert!(digests.iter().all(|digest| *digest == digests[0]), "{digests:?}");

    replace(&mut house, NODES[1], older);
    let halted = house.homes[&NODES[1]].halted.clone();
    assert!(matches!(&halted, Some(Halt::Newer(_))), "{halted:?}");
    house.newest.insert(NODES[1], newer);
    let home = house.stop(NODES[1]);
    house.start_again(NODES[1], home);
    house.ready();
}

/// A broker that does not answer may come back as any version.
#[test]
fn the_level_is_not_raised_while_a_broker_is_away() {
    let mut house = cluster([FeatureLevel(0); 3]);
    for node in NODES {
        replace(&mut house, node, FeatureLevel(1));
    }
    let away = NODES.into_iter().find(|node| *node != controller(&house)).expect("there are three");
    let home = house.stop(away);
    house.lose(away);
    house.pass(Duration::from_secs(1));
    let (error, message) = upgrade(&mut house);
    assert_eq!(error, ErrorCode::InvalidUpdateVersion);
    assert!(message.contains(&format!("Broker {away} is unreachable")), "{message}");
    house.start_again(away, home);
    house.ready();
    assert_eq!(upgrade(&mut house).0, ErrorCode::None);
}

#[test]
fn a_level_may_be_asked_for_that_is_in_force_and_none_below_it() {
    let mut house = cluster([FeatureLevel(0); 3]);
    assert_eq!(raise(&mut house, 0, false).0, ErrorCode::None);
    assert_eq!(raise(&mut house, -1, false).0, ErrorCode::InvalidUpdateVersion);
    let mut house = cluster([FeatureLevel(1); 3]);
    assert_eq!(raise(&mut house, 0, false).0, ErrorCode::InvalidUpdateVersion);
}

#[test]
fn a_level_that_is_only_validated_is_not_in_force() {
    let mut house = cluster([0, 1, 1].map(FeatureLevel));
    house.strict = true;
    assert_eq!(raise(&mut house, 1, true).0, ErrorCode::InvalidUpdateVersion);
    replace(&mut house, NODES[0], FeatureLevel(1));
    assert_eq!(raise(&mut house, 1, true).0, ErrorCode::None);
    house.pass(Duration::from_secs(1));
    let conn = connect(&mut house, NODES[0]);
    assert_eq!(level(&mut house, NODES[0], conn), 0);
}

#[test]
fn the_level_is_not_raised_while_a_broker_is_away_that_was_lost_during_a_recovery() {
    let mut house = cluster([FeatureLevel(0); 3]);
    house.newest.clear();
    for node in NODES {
        house.restart(node);
        house.ready();
    }
    let away = controller(&house);
    let [slow, other] = others(away);
    house.slow = |command| matches!(command, DiskCommand::Read { file, .. } if file.kind() == FileKind::Journal);
    house.restart(slow);
    house.pass(Duration::from_secs(1));
    house.stop(away);
    house.lose(away);
    house.settle();
    house.release_disk_commands();
    house.ready();
    while controller(&house) != slow {
        house.restart(other);
        house.ready();
    }
    assert_eq!(upgrade(&mut house).0, ErrorCode::InvalidUpdateVersion, "broker {away} is away");
}
