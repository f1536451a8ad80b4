//! Connections for workloads that speak the Kafka protocol directly, without a Kafka client.
//!
//! Each request carries a tag that is returned with its response. There is no handshake, timeout or retry: those are up
//! to the workload.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use tidelog_core::client::{Effect, Input};
use tidelog_core::kafka::{
    ApiKey, FrameReader, RequestBody, RequestHeader, ResponseBody, decode_response, encode_request,
};

#[derive(Debug)]
struct PendingRequest<A> {
    correlation_id: i32,
    api_key: ApiKey,
    api_version: i16,
    tag: A,
}

#[derive(Debug)]
struct Connection<A> {
    node: i32,
    connected: bool,
    reader: FrameReader,
    next: i32,
    waiting: VecDeque<PendingRequest<A>>,
    /// Bytes to send once the connection is established.
    unsent: Vec<Bytes>,
}

/// A set of connections to brokers. `A` is the type of the request tags.
#[derive(Debug)]
pub(super) struct RawConnections<A> {
    connections: BTreeMap<u64, Connection<A>>,
    last: u64,
    client_id: &'static str,
    port: u16,
}

impl<A> RawConnections<A> {
    pub(super) fn new() -> Self {
        Self::named("raw")
    }

    /// Creates an empty set whose requests carry this client id.
    pub(super) fn named(client_id: &'static str) -> Self {
        Self { connections: BTreeMap::new(), last: 0, client_id, port: 9092 }
    }

    pub(super) fn on_port(self, port: u16) -> Self {
        Self { port, ..self }
    }

    /// Returns a connection to a broker, and opens one if there is none.
    pub(super) fn get_or_open(&mut self, node: i32, out: &mut Vec<Effect>) -> u64 {
        let known = self.connections.iter().find(|(_, connection)| connection.node == node).map(|(conn, _)| *conn);
        known.unwrap_or_else(|| self.open(node, out))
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

    pub(super) fn close_all(&mut self, out: &mut Vec<Effect>) {
        self.all().into_iter().for_each(|conn| self.close(conn, out));
    }

    /// Returns the number of requests on a connection that wait for their responses.
    pub(super) fn pending_on(&self, conn: u64) -> usize {
        self.connections.get(&conn).map_or(0, |connection| connection.waiting.len())
    }

    /// Returns the ids of all connections, oldest first.
    pub(super) fn all(&self) -> Vec<u64> {
        self.connections.keys().copied().collect()
    }

    /// Discards all connections after the process was killed.
    pub(super) fn reset(&mut self) {
        self.connections.clear();
    }

    /// Whether any request is waiting for its response.
    pub(super) fn has_pending(&self) -> bool {
        self.connections.values().any(|connection| !connection.waiting.is_empty())
    }

    /// Sends a request. Responses arrive in request order.
    pub(super) fn send(&mut self, conn: u64, api_version: i16, body: &RequestBody, tag: A, out: &mut Vec<Effect>) {
        let Some(connection) = self.connections.get_mut(&conn) else { return };
        let (api_key, correlation_id) = (body.api_key(), connection.next);
        connection.next += 1;
        let client_id = Some(self.client_id.to_owned());
        let bytes = encode_request(&RequestHeader { api_key, api_version, correlation_id, client_id }, body);
        connection.waiting.push_back(PendingRequest { correlation_id, api_key, api_version, tag });
        match connection.connected {
            true => out.push(Effect::Transmit { conn, bytes }),
            false => connection.unsent.extend(bytes),
        }
    }

    /// Handles a network event, and returns the responses that it completes.
    pub(super) fn handle(&mut self, input: Input, out: &mut Vec<Effect>) -> Vec<(A, ResponseBody)> {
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
                self.connections.get_mut(&conn).map_or_else(Vec::new, |connection| connection.read(&bytes))
            }
            Input::Authenticate { .. } | Input::Rejected { .. } => unreachable!("this host uses neither TLS nor SASL"),
            Input::Wake | Input::Call { .. } | Input::Calls(_) => {
                unreachable!("a raw program receives only network input")
            }
        }
    }
}

impl<A> Connection<A> {
    fn read(&mut self, bytes: &Bytes) -> Vec<(A, ResponseBody)> {
        self.reader.feed(bytes);
        let mut responses = Vec::new();
        while let Some(frame) = self.reader.next_frame().expect("the broker sent a valid frame") {
            let Some(PendingRequest { correlation_id, api_key, api_version, tag }) = self.waiting.pop_front() else {
                panic!("a broker sent a response without a pending request");
            };
            let response = decode_response(frame, api_key, api_version).expect("the broker sent a valid response");
            assert_eq!(response.correlation_id, correlation_id, "responses must arrive in request order");
            responses.push((tag, response.body));
        }
        responses
    }
}
