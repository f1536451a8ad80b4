//! Encodes the requests and decodes the responses on the raw connections of a process.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use tidelog_client::link::CONN_IDS;
use tidelog_client::{Effect, Input};
use tidelog_protocol::kafka::{
    ApiKey, FrameReader, RequestBody, RequestHeader, ResponseBody, decode_response, encode_request,
};

/// The ids of raw connections follow this one. Those of a process's Kafka clients lie below it.
pub(super) const RAW_IDS: u64 = CONN_IDS << 16;

#[derive(Debug)]
struct PendingRequest {
    correlation_id: i32,
    api_key: ApiKey,
    api_version: i16,
}

#[derive(Debug)]
struct Connection {
    node: i32,
    connected: bool,
    reader: FrameReader,
    next: i32,
    waiting: VecDeque<PendingRequest>,
    /// Bytes to send once the connection is established.
    unsent: Vec<Bytes>,
}

/// A set of connections to brokers.
#[derive(Debug)]
pub(super) struct RawConnections {
    connections: BTreeMap<u64, Connection>,
    last: u64,
    client_id: &'static str,
    port: u16,
}

impl RawConnections {
    /// Creates an empty set whose connections go to `port`, and whose requests carry `client_id`.
    pub(super) fn new(client_id: &'static str, port: u16) -> Self {
        Self { connections: BTreeMap::new(), last: RAW_IDS, client_id, port }
    }

    /// Returns the connections to a broker, oldest first.
    pub(super) fn to(&self, node: i32) -> Vec<u64> {
        self.connections.iter().filter(|(_, connection)| connection.node == node).map(|(conn, _)| *conn).collect()
    }

    /// Returns a connection to a broker, and opens one if there is none.
    pub(super) fn get_or_open(&mut self, node: i32, out: &mut Vec<Effect>) -> u64 {
        self.to(node).first().copied().unwrap_or_else(|| self.open(node, out))
    }

    /// Opens a new connection to a broker.
    pub(super) fn open(&mut self, node: i32, out: &mut Vec<Effect>) -> u64 {
        self.last += 1;
        let (reader, waiting, unsent) = (FrameReader::new(), VecDeque::new(), Vec::new());
        self.connections.insert(self.last, Connection { node, connected: false, reader, next: 0, waiting, unsent });
        out.push(Effect::Connect { conn: self.last, host: format!("broker-{node}"), port: self.port });
        self.last
    }

    /// Closes a connection. The responses to its pending requests are lost.
    pub(super) fn close(&mut self, conn: u64, out: &mut Vec<Effect>) {
        if self.connections.remove(&conn).is_some() {
            out.push(Effect::Disconnect { conn });
        }
    }

    /// Returns the number of requests on a connection that wait for their responses.
    pub(super) fn pending_on(&self, conn: u64) -> usize {
        self.connections.get(&conn).map_or(0, |connection| connection.waiting.len())
    }

    /// Returns the ids of all connections, oldest first.
    pub(super) fn all(&self) -> Vec<u64> {
        self.connections.keys().copied().collect()
    }

    pub(super) fn transmit(&mut self, conn: u64, api_version: i16, body: &RequestBody, out: &mut Vec<Effect>) {
        let Some(connection) = self.connections.get_mut(&conn) else { return };
        let (api_key, correlation_id) = (body.api_key(), connection.next);
        connection.next += 1;
        let client_id = Some(self.client_id.to_owned());
        let bytes = encode_request(&RequestHeader { api_key, api_version, correlation_id, client_id }, body);
        connection.waiting.push_back(PendingRequest { correlation_id, api_key, api_version });
        match connection.connected {
            true => out.push(Effect::Transmit { conn, bytes }),
            false => connection.unsent.extend(bytes),
        }
    }

    pub(super) fn receive(&mut self, input: Input, out: &mut Vec<Effect>) -> Vec<(u64, ResponseBody)> {
        match input {
            Input::Connected { conn } => {
                if let Some(connection) = self.connections.get_mut(&conn) {
                    connection.connected = true;
                    let bytes = std::mem::take(&mut connection.unsent);
                    if !bytes.is_empty() {
                        out.push(Effect::Transmit { conn, bytes });
                    }
                }
                Vec::new()
            }
            Input::Disconnected { conn } => {
                self.connections.remove(&conn);
                Vec::new()
            }
            Input::Received { conn, bytes } => {
                self.connections.get_mut(&conn).map_or_else(Vec::new, |connection| connection.read(conn, &bytes))
            }
            Input::Authenticate { .. } | Input::Rejected { .. } => unreachable!("this host uses neither TLS nor SASL"),
            Input::Wake | Input::Call { .. } | Input::Calls(_) => {
                unreachable!("a raw program receives only network input")
            }
        }
    }
}

impl Connection {
    fn read(&mut self, conn: u64, bytes: &Bytes) -> Vec<(u64, ResponseBody)> {
        self.reader.feed(bytes);
        let mut responses = Vec::new();
        while let Some(frame) = self.reader.next_frame().expect("the broker sent a valid frame") {
            let Some(PendingRequest { correlation_id, api_key, api_version }) = self.waiting.pop_front() else {
                panic!("a broker sent a response without a pending request");
            };
            let response = decode_response(frame, api_key, api_version).expect("the broker sent a valid response");
            assert_eq!(response.correlation_id, correlation_id, "responses must arrive in request order");
            responses.push((conn, response.body));
        }
        responses
    }
}
