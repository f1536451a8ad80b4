//! TLS between brokers.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener};
use std::process::Stdio;
use std::sync::mpsc::{TryRecvError, channel};

use tidelog_testkit::{connect, eventually};

use super::fixture::{Fixture, Node, STORES, get};

/// Three brokers with the IDs 0, 1 and 2.
struct TestCluster {
    fixture: Fixture,
    /// The client, peer and admin addresses of each broker.
    addresses: [[SocketAddr; 3]; 3],
}

impl TestCluster {
    /// Each test has its own loopback address, so that no other test takes the port of a restarting broker.
    fn new(host: &str) -> Self {
        let fixture = Fixture::new();
        fixture.run(&format!("cert --dir . --force --host {host} broker alice")).unwrap();
        let sockets = [[(); 3]; 3].map(|ports| ports.map(|()| TcpListener::bind((host, 0)).unwrap()));
        Self { fixture, addresses: sockets.map(|ports| ports.map(|socket| socket.local_addr().unwrap())) }
    }

    fn spawn(&self, id: usize, settings: &str) -> Node {
        let voters = [0, 1, 2].map(|id| format!("{id}@{}", self.addresses[id][1])).join(",");
        let [client, _, admin] = self.addresses[id];
        let flags = format!("--node-id {id} --cluster {voters} --listen {client} --admin-listen {admin} --console off");
        self.fixture.spawn(&format!("node{id}"), &flags, settings)
    }

    fn get(&self, id: usize, path: &str) -> io::Result<String> {
        get(connect(self.addresses[id][2])?, path)
    }

    fn expect_connections(&self, id: usize, tls: usize, plaintext: usize) {
        eventually(|| {
            let peers = self.get(id, "/peers")?;
            let found = (peers.matches("TLS").count(), peers.matches("plaintext").count());
            let has_metric =
                self.get(id, "/metrics")?.contains(&format!("\ntidelog_peer_plaintext_connections {plaintext}\n"));
            if found == (tls, plaintext) && has_metric { Ok(()) } else { Err(io::Error::other(peers)) }
        });
    }
}

fn peer_tls(mode: &str) -> String {
    format!("{STORES}tidelog.peer.principals=User:CN=broker\ntidelog.peer.tls={mode}\n")
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs more loopback addresses")]
fn cluster_switches_to_required_tls_under_load_and_loses_nothing() {
    let cluster = TestCluster::new("127.0.0.48");
    let mut nodes = [0, 1, 2].map(|id| cluster.spawn(id, "")).map(|node| node.ready().unwrap());
    let servers = format!("--bootstrap-server {}", cluster.addresses.map(|ports| ports[0].to_string()).join(","));
    eventually(|| cluster.fixture.run(&format!("topic create load --replication-factor 3 {servers}")));
    cluster.expect_connections(0, 0, 4);

    // Some records span several TLS records.
    let record =
        |number: usize| format!("{}{number}\n", "0".repeat(if number.is_multiple_of(64) { 200_000 } else { 0 }));
    let mut command = cluster.fixture.command(&format!("produce load --verbose {servers}"));
    let mut producer = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
    let (mut input, output) = (producer.take_stdin(), producer.take_stdout());
    let ((acknowledge, acknowledged), (running, stopped)) = (channel(), channel::<()>());
    let load = std::thread::spawn(move || {
        let (mut receipts, mut count) = (BufReader::new(output).lines(), 0);
        while stopped.try_recv() == Err(TryRecvError::Empty) {
            input.write_all(record(count).as_bytes()).unwrap();
            let _ = acknowledge.send(receipts.next().expect("the producer runs").unwrap());
            count += 1;
        }
        drop(input);
        receipts.for_each(drop);
        count
    });
    for (mode, tls_connections) in [("optional", [0, 2, 4]), ("required", [4; 3])] {
        for (id, tls) in tls_connections.into_iter().enumerate() {
            nodes[id].stop();
            nodes[id] = cluster.spawn(id, &peer_tls(mode)).ready().unwrap();
            eventually(|| cluster.get(id, "/readyz"));
            cluster.expect_connections(id, tls, 4 - tls);
            acknowledged.try_iter().for_each(drop);
            assert_eq!(acknowledged.iter().take(20).count(), 20, "writes continue");
        }
    }
    drop(running);
    let expected: String = (0..load.join().unwrap()).map(record).collect();
    assert!(producer.wait().success());
    let read = cluster.fixture.run(&format!("consume load --from-beginning --exit-at-end {servers}")).unwrap();
    assert!(read == expected, "read {} of {} records", read.lines().count(), expected.lines().count());
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs more loopback addresses")]
fn required_tls_rejects_plaintext_and_the_certificates_of_clients() {
    let cluster = TestCluster::new("127.0.0.49");
    let by_listener = "listener.security.protocol.map=CONTROLLER:SSL\nsuper.users=User:CN=broker";
    let strict = cluster.spawn(0, &format!("{STORES}{by_listener}"));
    let plaintext = cluster.spawn(1, "");
    let as_client = "ssl.keystore.location=alice.pem\ntidelog.peer.principals=User:CN=broker;User:CN=alice";
    let client = cluster.spawn(2, &(peer_tls("required") + as_client));
    plaintext.expect_log("the peer requires TLS");
    plaintext.expect_log("tidelog.peer.tls is off");
    client.expect_log("does not have this broker in its tidelog.peer.principals");
    strict.expect_log("\"User:CN=alice\" is not in tidelog.peer.principals");
    strict.expect_log("which this broker requires");
    cluster.expect_connections(0, 0, 0);
}
