//! Connections for workloads that speak the Kafka protocol directly, without a Kafka client.
//!
//! Each request carries a tag that is returned with its response. There is no handshake, timeout or retry: those are up
//! to the workload. Only the tags are generic, so all workloads share the code for the connections.

use std::collections::{BTreeMap, VecDeque};
use std::ops::{Deref, DerefMut};

use bytes::Bytes;
use tidelog_client::{Effect, Input};
use tidelog_protocol::kafka::{
    ApiKey, FrameReader, RequestBody, RequestHeader, ResponseBody, decode_response, encode_request,
};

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

/// A set of connections to brokers. `A` is the type of the request tags.
#[derive(Debug)]
pub(super) struct RawConnections<A> {
    connections: Connections,
    /// The connection and the tag of each request without a response, oldest first.
    tags: Vec<(u64, A)>,
}

/// The part of [`RawConnections`] that does not depend on the tags.
#[derive(Debug)]
pub(super) struct Connections {
    connections: BTreeMap<u64, Connection>,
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
        Self {
            connections: Connections { connections: BTreeMap::new(), last: 0, client_id, port: 9092 },
            tags: Vec::new(),
        }
    }

    pub(super) fn on_port(mut self, port: u16) -> Self {
        self.connections.port = port;
        self
    }

    /// The first connection gets the id that follows `id`.
    pub(super) fn with_ids_after(mut self, id: u64) -> Self {
        self.connections.last = id;
        self
    }

    /// Sends a request. Responses arrive in request order.
    pub(super) fn send(&mut self, conn: u64, api_version: i16, body: &RequestBody, tag: A, out: &mut Vec<Effect>) {
        self.connections.transmit(conn, api_version, body, out);
        self.tags.push((conn, tag));
    }

    /// Handles a network event, and returns the responses that it completes.
    pub(super) fn handle(&mut self, input: Input, out: &mut Vec<Effect>) -> Vec<(A, ResponseBody)> {
        let mut tagged = Vec::new();
        for (conn, response) in self.connections.receive(input, out) {
            let at = self.tags.iter().position(|(of, _)| *of == conn).expect("every request has a tag");
            tagged.push((self.tags.remove(at).1, response));
        }
        self.tags.retain(|(conn, _)| self.connections.pending_on(*conn) > 0);
        tagged
    }
}

impl<A> Deref for RawConnections<A> {
    type Target = Connections;

    fn deref(&self) -> &Connections {
        &self.connections
    }
}

impl<A> DerefMut for RawConnections<A> {
    fn deref_mut(&mut self) -> &mut Connections {
        &mut self.connections
    }
}

impl Connections {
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
