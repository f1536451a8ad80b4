//! Runs the client against real brokers in a [`TestCluster`].

use std::collections::BTreeMap;

use tidelog_core::client::{
    CallId, Client, Config, Effect, Failure, Input, Operation, Outcome, TransactionConfig, TransactionProtocol,
};
use tidelog_core::effect;
use tidelog_core::id::{ConnId, NodeId};
use tidelog_core::kafka::{FrameReader, decode_request};
use tidelog_core::time::Duration;

use super::world::{config, produce};
use crate::support::test_cluster::{Seen, TestCluster, joined};

/// The size of each client's range of connection ids.
const CONNS_PER_CLIENT: u64 = 1_000_000;

pub(crate) struct HostedClient {
    client: Client,
    first_conn: u64,
    conns: BTreeMap<u64, (NodeId, FrameReader)>,
    /// The client's correlation id of each request in flight, by connection and the cluster's correlation id.
    correlation_ids: BTreeMap<(u64, i32), i32>,
    result: Option<Result<Outcome, Failure>>,
}

impl HostedClient {
    /// Creates a client. `number` must be positive and differ from that of the cluster's other clients.
    pub(crate) fn new(cluster: &mut TestCluster, number: u64) -> Self {
        cluster.watch = Some(|_, _, seen| match seen {
            Seen::Effect(effect::Effect::Close { conn, .. }) => Some(conn.0.to_string()),
            _ => None,
        });
        let bootstrap = cluster.homes.keys().map(|node| (format!("host{}", node.0), 9092)).collect();
        Self {
            client: Client::new(Config { bootstrap, ..config() }),
            first_conn: number * CONNS_PER_CLIENT,
            conns: BTreeMap::new(),
            correlation_ids: BTreeMap::new(),
            result: None,
        }
    }

    /// Creates a transactional producer with a transaction timeout of 60 seconds.
    pub(crate) fn producer(
        cluster: &mut TestCluster,
        number: u64,
        id: &str,
        protocol: Option<TransactionProtocol>,
    ) -> Self {
        let (mut producer, mut config) = (Self::new(cluster, number), TransactionConfig::new(id));
        config.protocol = protocol;
        producer.ok(cluster, Operation::InitTransactions { config });
        producer
    }

    /// Begins a transaction, and writes `values` to partition 0 of topic `t`.
    pub(crate) fn write(&mut self, cluster: &mut TestCluster, values: &[&str]) {
        self.ok(cluster, Operation::BeginTransaction);
        for value in values {
            self.ok(cluster, produce("t", 0, value));
        }
    }

    pub(crate) fn ok(&mut self, cluster: &mut TestCluster, operation: Operation) -> Outcome {
        let description = format!("{operation:?}");
        self.run(cluster, operation).unwrap_or_else(|failure| panic!("{description}: {failure}"))
    }

    /// Runs an operation to completion. The client does nothing between operations.
    pub(crate) fn run(&mut self, cluster: &mut TestCluster, operation: Operation) -> Result<Outcome, Failure> {
        let deadline = cluster.now.mono + Duration::from_secs(60);
        self.step(cluster, Input::Call { call: CallId(1), operation });
        loop {
            while let Some(input) = self.next_input(cluster) {
                self.step(cluster, input);
            }
            if let Some(result) = self.result.take() {
                return result;
            }
            assert!(cluster.now.mono < deadline, "the operation never completes");
            cluster.pass(Duration::from_millis(10));
            self.step(cluster, Input::Wake);
        }
    }

    fn next_input(&mut self, cluster: &mut TestCluster) -> Option<Input> {
        let is_own = |conn: &ConnId| (self.first_conn..self.first_conn + CONNS_PER_CLIENT).contains(&conn.0);
        if let Some(at) = cluster.answers.iter().position(|(_, conn, _)| is_own(conn)) {
            let (_, conn, mut response) = cluster.answers.remove(at);
            let conn = conn.0 - self.first_conn;
            response.correlation_id = self.correlation_ids.remove(&(conn, response.correlation_id))?;
            return Some(Input::Received { conn, bytes: joined(response.encode()).freeze() });
        }
        let is_closed = |conn: u64, node| {
            !cluster.homes.contains_key(node) || cluster.log.contains(&(self.first_conn + conn).to_string())
        };
        let (&conn, _) = self.conns.iter().find(|(conn, (node, _))| is_closed(**conn, node))?;
        self.conns.remove(&conn);
        Some(Input::Disconnected { conn })
    }

    fn step(&mut self, cluster: &mut TestCluster, input: Input) {
        let mut effects = Vec::new();
        self.client.step(cluster.now, input, &mut effects);
        for effect in effects {
            match effect {
                Effect::Connect { conn, host, .. } => {
                    let node = NodeId(host.trim_start_matches("host").parse().expect("a broker's host name"));
                    cluster.open(node, self.first_conn + conn);
                    self.conns.insert(conn, (node, FrameReader::new()));
                    self.step(cluster, Input::Connected { conn });
                }
                Effect::Transmit { conn, bytes } => {
                    let open = self.conns.get_mut(&conn).filter(|(node, _)| cluster.homes.contains_key(node));
                    let Some((node, reader)) = open else { continue };
                    bytes.iter().for_each(|bytes| reader.feed(bytes));
                    let request = decode_request(reader.next_frame().expect("a frame").expect("a whole frame"));
                    let request = request.expect("a valid request");
                    let id =
                        cluster.send(*node, ConnId(self.first_conn + conn), request.header.api_version, &request.body);
                    self.correlation_ids.insert((conn, id.0 as i32), request.header.correlation_id);
                }
                Effect::Disconnect { conn } => _ = self.conns.remove(&conn),
                Effect::WakeAt(_) => {}
                Effect::Completed { result, .. } => self.result = Some(result),
            }
        }
    }
}
