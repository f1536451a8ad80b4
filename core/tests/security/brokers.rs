//! Brokers with different listeners and security settings, restarts and upgrades.

use tidelog_broker::security::Endpoint;
use tidelog_protocol::level::{FEATURE, FeatureLevel};
use tidelog_protocol::time::Duration;

use super::*;
use crate::support::requests::{batch, body_of};

fn accepts_clients_after_restart(cluster: &mut TestCluster) -> bool {
    cluster.restart(ONE);
    cluster.pass(Duration::from_secs(3));
    cluster.nodes[&ONE].broker.accepts_clients()
}

#[test]
fn restarted_broker_serves_no_client_until_it_has_the_current_acls() {
    let mut cluster = secured(3, |_| {});
    cluster.pass(Duration::from_secs(1));
    cluster.cut_off.insert(ONE);
    assert!(!accepts_clients_after_restart(&mut cluster));
    cluster.cut_off.clear();
    assert!(accepts_clients_after_restart(&mut cluster));
}

#[test]
fn broker_without_the_authorizer_halts_unless_overridden() {
    let mut cluster = secured(1, |_| {});
    cluster.settings.security.authorizer = false;
    assert!(!accepts_clients_after_restart(&mut cluster));
    assert!(format!("{:?}", cluster.nodes[&ONE].halted).contains("authorizer.class.name"));
    cluster.settings.security.allow_without_authorizer = true;
    assert!(accepts_clients_after_restart(&mut cluster));
    cluster.settings.security.allow_without_authorizer = false;
    assert!(accepts_clients_after_restart(&mut cluster), "no broker enforces ACLs any more");
}

#[test]
fn acls_need_an_upgrade_and_then_survive_a_restart() {
    let mut cluster = secured(1, |cluster| _ = cluster.newest.insert(ONE, FeatureLevel(4)));
    cluster.newest.clear();
    cluster.restart(ONE);
    connect(&mut cluster);
    let request = allowing(AclOperation::Read, ResourceType::Topic, "hid");
    assert_eq!(administer(&mut cluster, request.clone()), [ErrorCode::UnsupportedVersion]);
    assert_eq!(cluster.fetch(ONE, TENANT, "hidden", 0, 0).error_code, ErrorCode::TopicAuthorizationFailed.code());
    let update =
        FeatureUpdateKey { feature: FEATURE.into(), max_version_level: 7, upgrade_type: 1, allow_downgrade: false };
    assert_eq!(
        administer(&mut cluster, UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() }),
        []
    );
    assert_eq!(administer(&mut cluster, request), []);
    cluster.restart(ONE);
    connect(&mut cluster);
    assert_eq!(cluster.fetch(ONE, TENANT, "hidden", 0, 0).error_code, 0);
}

#[test]
fn clients_get_the_addresses_of_their_listener() {
    let mut cluster = TestCluster::empty(3);
    for node in [3, 2, 1] {
        if node < 3 {
            cluster.settings.listeners = vec![
                Endpoint::new("INSIDE", format!("host{node}"), 9092),
                Endpoint::new("OUTSIDE", "public", node as u16),
            ];
        }
        cluster.start_empty(NodeId(node));
    }
    connect(&mut cluster);
    assert_eq!(cluster.create(ONE, ADMIN, ("t", 3, 1), &[]), 0);
    identify(&mut cluster, ConnId(3), Identity::new("OUTSIDE", ANONYMOUS, Login::None));
    let all = MetadataRequest { topics: None, ..Default::default() };
    let mut brokers = |conn| {
        let response = body_of!(Metadata, cluster.ask(ONE, conn, 12, all.clone()));
        response.brokers.iter().map(|it| format!("{}:{}", it.host, it.port)).collect::<Vec<_>>()
    };
    assert_eq!(brokers(ADMIN), ["host1:9092", "host2:9092", "host3:9092"]);
    assert_eq!(brokers(ConnId(3)), ["public:1", "public:2"]);
    assert_eq!(errors(&mut cluster, ConnId(3), 12, all.clone().into()), [ErrorCode::ListenerNotFound]);
    assert_eq!(errors(&mut cluster, ConnId(3), 5, all.into()), [ErrorCode::LeaderNotAvailable]);
}

#[test]
fn broker_zero_forms_a_cluster_and_leads() {
    let (mut cluster, nodes) = (TestCluster::empty(3), [0, 1, 2].map(NodeId));
    cluster.directories.insert(nodes[0], tidelog_protocol::id::DirectoryId([9; 16]));
    for node in nodes {
        cluster.lists.insert(node, nodes.to_vec());
        cluster.start_empty(node);
    }
    connect(&mut cluster);
    assert_eq!(cluster.create(ONE, ADMIN, ("t", 1, 3), &[]), 0);
    cluster.restart(nodes[0]);
    cluster.ready();
    cluster.until_leads(nodes[0]);
    let conn = cluster.open(nodes[0], 9);
    assert_eq!(cluster.produce(nodes[0], conn, "t", batch(None, &["a"], 1)).error_code, 0);
}

fn upgrade_to_newest() -> UpdateFeaturesRequest {
    let max_version_level = FeatureLevel::NEWEST.0 as i16;
    let update =
        FeatureUpdateKey { feature: FEATURE.into(), max_version_level, upgrade_type: 1, allow_downgrade: false };
    UpdateFeaturesRequest { timeout_ms: 5_000, feature_updates: vec![update], ..Default::default() }
}

/// Brokers of this version in a cluster at the last level without a choice of TLS for peers.
fn before_the_upgrade(brokers: u32) -> TestCluster {
    let mut cluster = secured(brokers, |cluster| _ = cluster.newest.insert(ONE, FeatureLevel(16)));
    cluster.newest.clear();
    assert!(accepts_clients_after_restart(&mut cluster));
    connect(&mut cluster);
    cluster
}

#[test]
fn any_broker_without_a_choice_of_peer_tls_runs_but_blocks_the_upgrade() {
    let mut cluster = before_the_upgrade(3);
    let nodes = [1, 2, 3].map(NodeId);
    let mut conns = 100..;
    let mut upgrade = |cluster: &mut TestCluster| {
        let responses = nodes.map(|node| {
            let conn = ConnId(conns.next().unwrap());
            cluster.open(node, conn.0);
            cluster.ask(node, conn, 2, upgrade_to_newest())
        });
        format!("{responses:?}")
    };
    let restart = |cluster: &mut TestCluster, node: NodeId, lacks_choice: bool| {
        cluster.settings.security.lacks_peer_tls_choice = lacks_choice;
        cluster.restart(node);
        cluster.pass(Duration::from_secs(5));
        assert!(cluster.nodes[&node].broker.accepts_clients());
    };
    for node in nodes {
        restart(&mut cluster, node, true);
        let responses = upgrade(&mut cluster);
        assert!(
            responses.contains(&format!("Broker {node} ")) && responses.contains("tidelog.peer.tls"),
            "{responses}"
        );
        restart(&mut cluster, node, false);
    }
    let responses = upgrade(&mut cluster);
    assert!(responses.contains("error_code: 0, error_message: None"), "{responses}");
}

#[test]
fn broker_without_a_choice_of_peer_tls_halts_in_an_upgraded_cluster() {
    let mut cluster = secured(1, |_| {});
    cluster.settings.security.lacks_peer_tls_choice = true;
    assert!(!accepts_clients_after_restart(&mut cluster));
    assert!(format!("{:?}", cluster.nodes[&ONE].halted).contains("tidelog.peer.tls"));
}

#[test]
fn acl_is_created_only_if_every_broker_will_enforce_its_host() {
    let mut cluster = before_the_upgrade(1);
    let from = |host: &str| {
        let mut request = allowing(AclOperation::Read, ResourceType::Topic, "hid");
        request.creations[0].host = host.into();
        request
    };
    assert_eq!(administer(&mut cluster, from("10.0.0.0/8")), [ErrorCode::UnsupportedVersion]);
    assert_eq!(administer(&mut cluster, upgrade_to_newest()), []);
    assert_eq!(administer(&mut cluster, from("10.0.0.0/8")), []);
    for host in ["", "localhost", "10.0.0.*", "0.0.0.0", "10.0.0.0/33", "::/129", "10.0.0.0/", "::ffff:10.0.0.0/104"] {
        assert_eq!(administer(&mut cluster, from(host)), [ErrorCode::InvalidRequest], "{host}");
    }
}
