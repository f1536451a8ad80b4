//! Nodes that run as processes join and leave a cluster.

use std::net::{SocketAddr, TcpListener};

use tidelog_testkit::{connect, eventually};

use super::fixture::{Fixture, Node, STORES, get};

/// The addresses of the nodes 0 to 4.
struct Nodes {
    fixture: Fixture,
    /// The client, peer and admin addresses of each node.
    addresses: [[SocketAddr; 3]; 5],
}

impl Nodes {
    /// Each test has its own loopback address, so that no other test takes the port of a restarting node.
    fn new(host: &str) -> Self {
        let fixture = Fixture::new();
        fixture.run(&format!("cert --dir . --force --host {host} broker alice")).unwrap();
        let sockets = [[(); 3]; 5].map(|ports| ports.map(|()| TcpListener::bind((host, 0)).unwrap()));
        Self { fixture, addresses: sockets.map(|ports| ports.map(|socket| socket.local_addr().unwrap())) }
    }

    /// Starts a node on the addresses and the data directory of `slot`.
    fn spawn(&self, slot: usize, flags: &str, settings: &str) -> Node {
        let [client, peer, admin] = self.addresses[slot];
        let flags = format!("--listen {client} --peer-listen {peer} --admin-listen {admin} --console off {flags}");
        self.fixture.spawn(&format!("node{slot}"), &flags, settings)
    }

    fn found(&self, id: usize, settings: &str) -> Node {
        self.spawn(id, &format!("--node-id {id}"), settings).ready().unwrap()
    }

    fn join(&self, id: usize, member: usize, settings: &str) -> Node {
        self.spawn(id, &format!("--node-id {id} --join {}", self.addresses[member][1]), settings)
    }

    fn run(&self, id: usize, command: &str) -> Result<String, String> {
        self.fixture.run(&format!("{command} -b {}", self.addresses[id][0]))
    }

    fn expect_status(&self, id: usize, text: &str, count: usize) {
        eventually(|| {
            let status = self.run(id, "cluster status")?;
            if status.matches(text).count() == count { Ok(()) } else { Err(status) }
        });
    }

    fn members(&self, id: usize) -> String {
        get(connect(self.addresses[id][2]).unwrap(), "/members").unwrap().split_whitespace().collect()
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs more loopback addresses")]
fn founder_leaves_and_cannot_return() {
    let nodes = Nodes::new("127.0.0.61");
    let founder = nodes.found(1, "");
    let _others = [2, 3].map(|id| nodes.join(id, 1, "")).map(|node| node.ready().unwrap());
    let mut last = nodes.join(4, 3, "").ready().unwrap();
    founder.expect_log("would found a second cluster");
    nodes.expect_status(4, "  voter", 3);
    assert!(nodes.run(2, "cluster decommission 9").unwrap_err().contains("whose nodes are 1, 2, 3, 4"));
    assert!(nodes.run(2, "cluster decommission 1").unwrap().contains("certificate stays valid"));
    assert!(founder.exit().unwrap().contains("node 1 was removed"));
    nodes.expect_status(4, "  voter", 3);
    assert_eq!(nodes.members(4), "234");

    nodes.run(2, "cluster demote 4").unwrap();
    nodes.expect_status(2, "  voter", 2);
    nodes.run(2, "topic create single --replication-factor 1").unwrap();
    nodes.expect_status(2, "topics with one replica: single", 1);
    nodes.run(2, "topic create pair _schemas --replication-factor 2").unwrap();
    let health = nodes.run(2, "cluster health --wait").unwrap();
    assert!(health.contains("warning: topics with one replica: single"), "{health}");
    assert!(health.contains("two replicas, which tolerate no failure: _schemas, pair"), "{health}");
    let lowered =
        nodes.fixture.command(&format!("partition move pair --to 2 --wait -b {}", nodes.addresses[2][0])).output();
    let warning = String::from_utf8_lossy(&lowered.stderr);
    assert!(lowered.status.success() && warning.contains("replication factor of pair from 2 to 1"), "{lowered:?}");
    let error = nodes.join(1, 2, "").ready().err().expect("the directory was removed");
    assert!(error.contains("was removed from the cluster"), "{error}");

    // The node returns at another address, and the one in its --join has gone.
    last.stop();
    let [client, peer, _] = nodes.addresses[0];
    let flags = format!("--node-id 4 --listen {client} --peer-listen {peer} --join {}", nodes.addresses[1][1]);
    let _moved = nodes.fixture.spawn("node4", &flags, "").ready().unwrap();
    nodes.run(2, "cluster promote 4").unwrap();
    nodes.expect_status(2, "  voter", 3);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs more loopback addresses")]
fn grown_cluster_adds_replicas_and_its_wiped_founder_awaits_admission() {
    let nodes = Nodes::new("127.0.0.145");
    let tls = format!("{STORES}tidelog.peer.tls=required\ntidelog.peer.principals=User:CN=broker");
    let mut founder = nodes.found(1, &tls);
    nodes.run(1, "topic create orders").unwrap();
    let _others = [2, 3].map(|id| nodes.join(id, 1, &tls)).map(|node| node.ready().unwrap());
    nodes.expect_status(2, "  voter", 3);
    nodes.expect_status(2, "topics with one replica", 0);
    let health = nodes.run(2, "cluster health --wait").unwrap();
    assert!(health.contains("warning: node 1 would found a second cluster"), "{health}");

    founder.stop();
    let [client, peer, _] = nodes.addresses[1];
    let founder = nodes.fixture.spawn("empty", &format!("--node-id 1 --listen {client} --peer-listen {peer}"), &tls);
    nodes.expect_status(2, "waiting for admission", 1);
    nodes.run(2, "cluster admit 1").unwrap();
    let _founder = founder.ready().unwrap();
    nodes.run(1, "topic describe orders").unwrap();
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs more loopback addresses")]
fn admission_over_a_sole_replica_needs_consent() {
    let nodes = Nodes::new("127.0.0.147");
    let _founder = nodes.found(1, "");
    let [_second, mut third] = [2, 3].map(|id| nodes.join(id, 1, "")).map(|node| node.ready().unwrap());
    nodes.expect_status(1, "  voter", 3);
    nodes.run(1, "topic create sole --partitions 3 --replication-factor 1").unwrap();
    nodes.run(1, "topic create pair --partitions 3 --replication-factor 2").unwrap();

    third.stop();
    let [client, peer, _] = nodes.addresses[3];
    let flags = format!("--node-id 3 --listen {client} --peer-listen {peer} --join {}", nodes.addresses[1][1]);
    let empty = nodes.fixture.spawn("empty", &flags, "");
    nodes.expect_status(1, "waiting for admission", 1);
    let refusal = nodes.run(1, "cluster admit 3").unwrap_err();
    assert!(refusal.contains("has the only replica of partitions of sole"), "{refusal}");
    nodes.run(1, "topic delete sole").unwrap();
    let refusal = nodes.run(1, "cluster admit 3").unwrap_err();
    assert!(refusal.contains("lack a majority in sync on other brokers: pair"), "{refusal}");
    nodes.run(1, "cluster admit 3 --accept-data-loss").unwrap();
    empty.ready().unwrap();
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs more loopback addresses")]
fn second_cluster_refuses_clients_once_a_member_of_the_first_calls() {
    let nodes = Nodes::new("127.0.0.146");
    let mut founder = nodes.found(1, "");
    let mut member = nodes.join(2, 1, "").ready().unwrap();
    member.stop();
    founder.stop();
    let [client, peer, _] = nodes.addresses[1];
    let flags = format!("--node-id 1 --listen {client} --peer-listen {peer}");
    let second = nodes.fixture.spawn("empty", &flags, "").ready().unwrap();

    // A node that only wants to join proves nothing.
    nodes.found(3, "").stop();
    assert!(nodes.join(3, 1, "").exit().unwrap_err().contains("belongs to another cluster"));
    nodes.run(1, "topic create orders").unwrap();

    let _member = nodes.join(2, 1, "");
    second.expect_log("has founded a second cluster");
    nodes.run(1, "topic list --timeout 1").unwrap_err();
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs more loopback addresses")]
fn foreign_node_and_reused_id_are_refused() {
    let nodes = Nodes::new("127.0.0.62");
    let _founder = nodes.found(1, "");
    let _member = nodes.join(2, 1, "").ready().unwrap();
    let join = format!("--join {}", nodes.addresses[1][1]);

    let error = nodes.spawn(0, &join, "").exit().unwrap_err();
    assert!(error.contains("also has the id 1") && error.contains("another --node-id"), "{error}");
    nodes.spawn(4, &format!("--node-id 2 {join}"), "").expect_log("give each broker its own --node-id");
    nodes.found(3, "").stop();
    let error = nodes.join(3, 1, "").exit().unwrap_err();
    assert!(error.contains("belongs to another cluster"), "{error}");
    nodes.found(3, "");

    assert_eq!(nodes.members(1), "12");
    nodes.run(1, "topic create both --replication-factor 2").unwrap();
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs more loopback addresses")]
fn node_joins_with_tls_once_its_principal_is_in_the_file() {
    let nodes = Nodes::new("127.0.0.63");
    let tls = format!("{STORES}tidelog.peer.tls=required\n");
    nodes.fixture.write("principals", "# The brokers.\r\nUser:CN=broker\r\n");
    let founder = nodes.found(1, &format!("{tls}tidelog.peer.principals.file=principals"));
    nodes.join(3, 1, "").expect_log("the peer requires TLS");
    let own = "ssl.keystore.location=alice.pem\ntidelog.peer.principals=User:CN=broker;User:CN=alice";
    let joiner = nodes.join(2, 1, &format!("{tls}{own}"));
    joiner.expect_log("does not have this broker in its tidelog.peer.principals");
    assert_eq!(nodes.members(1), "1");
    nodes.fixture.write("principals", "User:CN=broker\nUser:CN=alice");
    founder.expect_log("reloaded changed files");
    let _joiner = joiner.ready().unwrap();
    assert_eq!(nodes.members(1), "12");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs more loopback addresses")]
fn cluster_with_acls_needs_consent_for_joins_without_tls() {
    let nodes = Nodes::new("127.0.0.67");
    let acls =
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=User:ANONYMOUS";
    let consenting = format!("{acls}\ntidelog.peer.allow.unauthenticated.join=true");
    let mut founder = nodes.found(1, acls);
    let error = nodes.join(2, 1, acls).exit().unwrap_err();
    assert!(error.contains("any other process could join too"), "{error}");
    let joiner = nodes.join(2, 1, &consenting);
    joiner.expect_log("lets no node join without a certificate");
    founder.expect_log("node 2, which is not a member");
    assert_eq!(nodes.members(1), "1");

    founder.stop();
    let mut founder = nodes.found(1, &consenting);
    let mut joiner = joiner.ready().unwrap();
    joiner.stop();
    founder.stop();
    let _members = [nodes.found(1, acls), nodes.join(2, 1, acls).ready().unwrap()];
    assert_eq!(nodes.members(2), "12");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs more loopback addresses")]
fn plain_broker_joins_a_single_voter_with_both_roles() {
    let nodes = Nodes::new("127.0.0.68");
    let controller = nodes.addresses[1][1];
    let spawn = |id: usize, roles: &str, more_listeners: &str| {
        let listeners = format!("listeners=PLAINTEXT://{}{more_listeners}", nodes.addresses[id][0]);
        let settings =
            format!("node.id={id}\nprocess.roles={roles}\ncontroller.quorum.voters=1@{controller}\n{listeners}");
        let flags = if id == 1 { String::new() } else { format!("--peer-listen {}", nodes.addresses[id][1]) };
        nodes.fixture.spawn(&format!("node{id}"), &format!("--console off {flags}"), &settings).ready().unwrap()
    };
    let start_voter = || spawn(1, "broker,controller", &format!(",CONTROLLER://{controller}"));
    let occupied = TcpListener::bind(controller).unwrap();
    let mut alone = start_voter();
    alone.expect_log("no broker can join this node");
    alone.stop();
    drop(occupied);

    let _all = [start_voter(), spawn(2, "broker", "")];
    nodes.run(2, "topic create both --replication-factor 2").unwrap();
    nodes.expect_status(2, "  observer", 1);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs more loopback addresses")]
fn invalid_principals_file_stops_the_start() {
    let nodes = Nodes::new("127.0.0.64");
    let settings = format!("{STORES}tidelog.peer.tls=required\ntidelog.peer.principals.file=principals");
    for (text, reason) in [("\n", "is empty"), ("User:a\nCN=b", "line 2"), ("User:other", "add User:CN=broker")] {
        nodes.fixture.write("principals", text);
        let error = nodes.spawn(1, "", &settings).exit().unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs more loopback addresses")]
fn apaches_example_with_separate_controllers_starts() {
    let nodes = Nodes::new("127.0.0.65");
    let voters = [0, 1, 2].map(|id| format!("{id}@{}", nodes.addresses[id][1])).join(",");
    let shared = format!(
        "KAFKA_CONTROLLER_QUORUM_VOTERS={voters}\nKAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER\n\
         KAFKA_INTER_BROKER_LISTENER_NAME=PLAINTEXT\nKAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1"
    );
    let spawn = |id: usize| {
        let [client, peer, _] = nodes.addresses[id];
        let own = match id {
            ..=2 => format!("KAFKA_PROCESS_ROLES=controller\nKAFKA_LISTENERS=CONTROLLER://{peer}"),
            _ => format!(
                "KAFKA_PROCESS_ROLES=broker\nKAFKA_LISTENERS=PLAINTEXT://{peer},PLAINTEXT_HOST://{client}\n\
                 KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT"
            ),
        };
        nodes.fixture.spawn(&format!("node{id}"), "--config-env", &format!("KAFKA_NODE_ID={id}\n{shared}\n{own}"))
    };
    let _all = [0, 1, 2, 3, 4].map(spawn).map(|node| node.ready().unwrap());
    nodes.expect_status(3, "separate controller", 3);
    nodes.expect_status(3, "\nbroker ", 2);
    nodes.expect_status(3, "  voter", 3);
    nodes.run(4, "topic create both --replication-factor 2").unwrap();
    assert!(nodes.run(4, "topic create wide --replication-factor 3").is_err());
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs more loopback addresses")]
fn survivor_of_a_lost_majority_is_recovered_only_with_consent() {
    let nodes = Nodes::new("127.0.0.66");
    let founder = nodes.found(1, "");
    let mut survivor = nodes.join(2, 1, "").ready().unwrap();
    nodes.run(2, "topic create kept --replication-factor 2").unwrap();
    eventually(|| nodes.run(2, "topic describe kept"));
    let recover = |flags: &str| nodes.fixture.run(&format!("cluster recover --data-dir {flags}"));
    assert!(recover("node2").unwrap_err().contains("another process is using"));
    drop(founder);
    survivor.stop();

    assert!(recover("missing").unwrap_err().contains("not a tidelog data directory"));
    assert!(recover("node2").unwrap_err().contains("nothing was changed"));
    let report = recover("node2 --accept-data-loss").unwrap();
    for text in ["voters: 1; observers: 2", "topics: kept", "revoked may be valid again"] {
        assert!(report.contains(text), "{report}");
    }
    let _survivor = nodes.join(2, 1, "");
    nodes.expect_status(2, "leader is broker 2", 1);
}
