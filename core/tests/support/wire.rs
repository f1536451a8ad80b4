//! Connects a Kafka client's effects to the brokers of a [`TestCluster`].

use std::collections::BTreeMap;

use tidelog_broker::effect;
use tidelog_client::{Effect, Input};
use tidelog_protocol::id::{ConnId, NodeId};
use tidelog_protocol::kafka::{FrameReader, decode_request};

use super::test_cluster::{Seen, TestCluster, joined};

/// The size of each wire's range of the cluster's connection ids.
const CONNS_PER_WIRE: u64 = 1_000_000;

/// The connections of one client.
pub(crate) struct Wire {
    last: ConnId,
    /// The client's id, the broker and the unsent bytes of each connection.
    conns: BTreeMap<ConnId, (u64, NodeId, FrameReader)>,
    /// The client's correlation id of each request in flight, by connection and the cluster's correlation id.
    correlation_ids: BTreeMap<(ConnId, i32), i32>,
}

impl Wire {
    /// `number` must be positive and differ from that of the cluster's other wires.
    pub(crate) fn new(cluster: &mut TestCluster, number: u64) -> Self {
        cluster.watch = Some(|_, _, seen| match seen {
            Seen::Effect(effect::Effect::Close { conn, .. }) => Some(conn.0.to_string()),
            _ => None,
        });
        Self { last: ConnId(number * CONNS_PER_WIRE), conns: BTreeMap::new(), correlation_ids: BTreeMap::new() }
    }

    /// Performs a network effect. Returns the input that follows at once, if there is one.
    pub(crate) fn execute(&mut self, cluster: &mut TestCluster, effect: Effect) -> Option<Input> {
        match effect {
            Effect::Connect { conn, host, .. } => {
                let node = NodeId(host.trim_start_matches("host").parse().expect("a broker's host name"));
                self.last.0 += 1;
                self.conns.insert(cluster.open(node, self.last.0), (conn, node, FrameReader::new()));
                return Some(Input::Connected { conn });
            }
            Effect::Transmit { conn, bytes } => {
                let open =
                    self.conns.iter_mut().find(|(_, (own, node, _))| *own == conn && cluster.nodes.contains_key(node));
                let (id, (_, node, reader)) = open?;
                bytes.iter().for_each(|bytes| reader.feed(bytes));
                let request = decode_request(reader.next_frame().expect("a frame").expect("a whole frame"));
                let request = request.expect("a valid request");
                let sent = cluster.send(*node, *id, request.header.api_version, &request.body);
                self.correlation_ids.insert((*id, sent.0 as i32), request.header.correlation_id);
            }
            Effect::Disconnect { conn } => self.conns.retain(|_, (own, ..)| *own != conn),
            Effect::RenewLogin { .. } => unreachable!("this host supplies no login"),
            Effect::WakeAt(_) | Effect::Completed { .. } => panic!("{effect:?} is not a network effect"),
        }
        None
    }

    /// Breaks all connections, which loses their unread responses. Returns the inputs for the client.
    pub(crate) fn disconnect(&mut self, cluster: &mut TestCluster) -> Vec<Input> {
        let mut inputs = Vec::new();
        for (id, (conn, node, _)) in std::mem::take(&mut self.conns) {
            cluster.inputs.push_back((node, effect::Input::Closed { conn: id }));
            inputs.push(Input::Disconnected { conn });
        }
        inputs
    }

    /// Returns the next response, or the next connection that a broker has closed.
    pub(crate) fn next_input(&mut self, cluster: &mut TestCluster) -> Option<Input> {
        if let Some(at) = cluster.answers.iter().position(|(_, id, _)| self.conns.contains_key(id)) {
            let (_, id, mut response) = cluster.answers.remove(at);
            response.correlation_id = self.correlation_ids.remove(&(id, response.correlation_id))?;
            return Some(Input::Received { conn: self.conns[&id].0, bytes: joined(response.encode()).freeze() });
        }
        let is_closed = |id: &ConnId, node| {
            !cluster.nodes.contains_key(node) || cluster.log.iter().any(|it| it.parse() == Ok(id.0))
        };
        let (&id, _) = self.conns.iter().find(|(id, (_, node, _))| is_closed(id, node))?;
        self.conns.remove(&id).map(|(conn, ..)| Input::Disconnected { conn })
    }
}
