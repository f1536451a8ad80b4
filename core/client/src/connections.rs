//! Broker connections. They are opened on demand, start with ApiVersions, and are closed when a response is late or
//! invalid.
//!
//! Every request that expects a response gets exactly one result, either the response or [`Lost`], in send order per
//! connection. Invalid bytes from a broker affect only that connection. Reconnects use exponential backoff.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;

use bytes::Bytes;

use super::api::{Config, Effect};
use super::limits;
use tidelog_protocol::kafka::messages::{ApiVersionsRequest, ApiVersionsResponse};
use tidelog_protocol::kafka::{
    ApiKey, ErrorCode, FrameReader, RequestBody, RequestHeader, ResponseBody, SUPPORTED, decode_response,
    encode_request,
};
use tidelog_protocol::mutants::{Mutant, Mutants};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::{Duration, Instant};

/// A broker id. Negative values are placeholders for the bootstrap addresses.
pub(super) type Node = i32;

/// One of the connections to a broker. Responses arrive in order, so Fetch, group and transaction requests, which can
/// wait at the broker, have their own connections.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Channel {
    Main,
    Fetch,
    Group,
    Transaction,
}

/// The kind of a consumer group request. At most one of each kind is in flight.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum GroupApi {
    FindCoordinator,
    Join,
    Sync,
    Heartbeat,
    Leave,
    OffsetFetch,
    Commit,
}

/// Routes a response to the component that sent the request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum RequestTag {
    Versions,
    Metadata,
    ProducerId,
    Produce(u64),
    Fetch(u64),
    Call(u64),
    Group(GroupApi, u64),
    /// The transactional producer's coordinator lookup.
    FindCoordinator,
    Transaction,
}

/// The reason why a request got no response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Lost {
    /// The connection failed. The broker may have processed the request.
    Connection(String),
    /// The client and broker have no version of this API in common. The request was not sent.
    Unsupported(ApiKey),
}

impl fmt::Display for Lost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Connection(reason) => f.write_str(reason),
            Self::Unsupported(api) => {
                write!(
                    f,
                    "the broker supports no {api:?} version that this client can use; it may run an older \
                         version than this client"
                )
            }
        }
    }
}

/// The response to a request, or the reason why there is none.
#[derive(Clone, Debug)]
pub(super) struct RequestResult {
    pub(super) tag: RequestTag,
    pub(super) result: Result<ResponseBody, Lost>,
}

#[derive(Debug)]
struct Sent {
    correlation_id: i32,
    api_key: ApiKey,
    api_version: i16,
    tag: RequestTag,
    deadline: Instant,
}

#[derive(Debug, Default)]
struct Stream {
    reader: FrameReader,
    next_correlation_id: i32,
    in_flight: VecDeque<Sent>,
}

#[derive(Debug)]
enum State {
    Idle,
    Connecting { conn: u64, deadline: Instant },
    Negotiating { conn: u64, stream: Stream },
    Ready { conn: u64, stream: Stream, versions: BTreeMap<ApiKey, (i16, i16)>, transaction_version: i16 },
}

#[derive(Debug)]
struct Connection {
    state: State,
    /// Failures since the last response other than the ApiVersions handshake.
    failures: u32,
    not_before: Instant,
    /// Whether a request is waiting for the backoff to end.
    wanted: bool,
}

#[derive(Debug)]
pub(super) struct Connections {
    client_id: String,
    request_timeout: Duration,
    retry_backoff: Duration,
    mutants: Mutants,
    rng: Rng,
    last_conn: u64,
    addresses: BTreeMap<Node, (String, u16)>,
    connections: BTreeMap<(Node, Channel), Connection>,
    by_conn: BTreeMap<u64, (Node, Channel)>,
    results: VecDeque<RequestResult>,
}

impl Connections {
    pub(super) fn new(config: &Config) -> Self {
        let bootstrap = config.bootstrap.iter().enumerate();
        Self {
            client_id: config.client_id.clone(),
            request_timeout: config.request_timeout,
            retry_backoff: config.retry_backoff,
            mutants: config.mutants,
            rng: Rng::stream(config.seed, &[super::STREAM_BACKOFF]),
            last_conn: 0,
            addresses: bootstrap.map(|(i, address)| (-1 - i as i32, address.clone())).collect(),
            connections: BTreeMap::new(),
            by_conn: BTreeMap::new(),
            results: VecDeque::new(),
        }
    }

    /// Replaces the list of brokers. Closes the connections to brokers that were removed or changed their address.
    pub(super) fn set_brokers(&mut self, now: Instant, brokers: &BTreeMap<Node, (String, u16)>, out: &mut Vec<Effect>) {
        let moved: Vec<Node> = (self.addresses.iter())
            .filter(|(node, address)| **node >= 0 && brokers.get(node) != Some(address))
            .map(|(node, _)| *node)
            .collect();
        for node in moved {
            for channel in [Channel::Main, Channel::Fetch, Channel::Group, Channel::Transaction] {
                self.drop_connection(now, (node, channel), "the broker was removed or changed its address", out);
                self.connections.remove(&(node, channel));
            }
            self.addresses.remove(&node);
        }
        self.addresses.extend(brokers.iter().map(|(node, address)| (*node, address.clone())));
    }

    /// Returns the candidates for a request that any broker can serve. They include the bootstrap addresses only while
    /// every known broker is failing.
    pub(super) fn candidates(&self) -> Vec<Node> {
        let failing = |node: &Node| self.is_failing(*node, Channel::Main);
        let known = self.addresses.keys().filter(|node| **node >= 0);
        let lost = known.clone().all(failing);
        self.addresses.keys().filter(|node| lost || **node >= 0).copied().collect()
    }

    pub(super) fn is_ready(&self, node: Node, channel: Channel) -> bool {
        matches!(self.connections.get(&(node, channel)), Some(Connection { state: State::Ready { .. }, .. }))
    }

    /// Returns the finalized `transaction.version` that a ready connection's broker reported, or else 0.
    pub(super) fn transaction_version(&self, node: Node, channel: Channel) -> i16 {
        match self.connections.get(&(node, channel)) {
            Some(Connection { state: State::Ready { transaction_version, .. }, .. }) => *transaction_version,
            _ => 0,
        }
    }

    /// Whether the last connection attempt or request failed.
    pub(super) fn is_failing(&self, node: Node, channel: Channel) -> bool {
        self.connections.get(&(node, channel)).is_some_and(|connection| connection.failures > 0)
    }

    /// Returns whether the connection is ready for requests. If it is closed, starts connecting once the backoff has
    /// passed.
    pub(super) fn ready(&mut self, now: Instant, node: Node, channel: Channel, out: &mut Vec<Effect>) -> bool {
        let Some((host, port)) = self.addresses.get(&node) else {
            return false;
        };
        let connection = self.connections.entry((node, channel)).or_insert_with(|| Connection {
            state: State::Idle,
            failures: 0,
            not_before: Instant(0),
            wanted: false,
        });
        match connection.state {
            State::Ready { .. } => true,
            State::Connecting { .. } | State::Negotiating { .. } => false,
            State::Idle if now < connection.not_before => {
                connection.wanted = true;
                false
            }
            State::Idle => {
                self.last_conn += 1;
                let conn = self.last_conn;
                connection.wanted = false;
                connection.state = State::Connecting { conn, deadline: now + self.request_timeout };
                self.by_conn.insert(conn, (node, channel));
                out.push(Effect::Connect { conn, host: host.clone(), port: *port });
                false
            }
        }
    }

    /// Sends a request on a ready connection, in the highest of its versions that both sides support.
    ///
    /// Returns whether it was sent. If not, a [`Lost`] result is queued for it.
    pub(super) fn send(
        &mut self,
        now: Instant,
        to: (Node, Channel),
        tag: RequestTag,
        request: Outgoing,
        out: &mut Vec<Effect>,
    ) -> bool {
        let api_key = request.body.api_key();
        let Some(Connection { state: State::Ready { conn, stream, versions, .. }, .. }) = self.connections.get_mut(&to)
        else {
            let reason = "the connection closed before the request was sent".to_owned();
            self.results.push_back(RequestResult { tag, result: Err(Lost::Connection(reason)) });
            return false;
        };
        let version = (versions.get(&api_key))
            .map(|(low, high)| ((*low).max(request.version_min), (*high).min(request.version_max)));
        let Some((_, api_version)) = version.filter(|(low, high)| low <= high) else {
            self.results.push_back(RequestResult { tag, result: Err(Lost::Unsupported(api_key)) });
            return false;
        };
        let deadline = now + self.request_timeout + request.extra_timeout;
        let expects_response = request.expects_response.then_some((tag, deadline));
        let bytes = stream.send(&self.client_id, api_key, api_version, &request.body, expects_response);
        out.push(Effect::Transmit { conn: *conn, bytes });
        true
    }

    pub(super) fn next_result(&mut self) -> Option<RequestResult> {
        self.results.pop_front()
    }

    pub(super) fn has_results(&self) -> bool {
        !self.results.is_empty()
    }

    pub(super) fn connected(&mut self, now: Instant, conn: u64, out: &mut Vec<Effect>) {
        let Some(connection) = self.by_conn.get(&conn).and_then(|key| self.connections.get_mut(key)) else {
            return;
        };
        if !matches!(connection.state, State::Connecting { .. }) {
            return;
        }
        let mut stream = Stream::default();
        let version = *ApiKey::ApiVersions.served().end();
        let bytes = stream.send_api_versions(&self.client_id, version, now + self.request_timeout);
        connection.state = State::Negotiating { conn, stream };
        out.push(Effect::Transmit { conn, bytes });
    }

    pub(super) fn received(&mut self, now: Instant, conn: u64, bytes: &Bytes, out: &mut Vec<Effect>) {
        let Some(key) = self.by_conn.get(&conn).copied() else {
            return;
        };
        if let Some(Connection { state: State::Negotiating { stream, .. } | State::Ready { stream, .. }, .. }) =
            self.connections.get_mut(&key)
        {
            stream.reader.feed(bytes);
        }
        if let Err(reason) = self.read(now, key, out) {
            self.drop_connection(now, key, &reason, out);
        }
    }

    fn read(&mut self, now: Instant, key: (Node, Channel), out: &mut Vec<Effect>) -> Result<(), String> {
        while let Some(connection) = self.connections.get_mut(&key) {
            let (State::Negotiating { stream, .. } | State::Ready { stream, .. }) = &mut connection.state else {
                return Err("received bytes before the connection was established".to_owned());
            };
            let frame = stream.reader.next_frame().map_err(|e| format!("the broker sent an invalid frame: {e}"))?;
            let Some(frame) = frame else { return Ok(()) };
            let first = stream.in_flight.front().ok_or("the broker sent a response with no request in flight")?;
            let response = decode_response(frame, first.api_key, first.api_version)
                .map_err(|e| format!("cannot decode the broker's response: {e}"))?;
            if response.correlation_id != first.correlation_id {
                return Err("the broker's response has an unexpected correlation id".to_owned());
            }
            let tag = stream.in_flight.pop_front().map(|sent| (sent.tag, sent.api_version));
            match (response.body, tag) {
                (ResponseBody::ApiVersions(versions), Some((RequestTag::Versions, requested_version))) => {
                    connection.on_api_versions(
                        &self.client_id,
                        &versions,
                        requested_version,
                        now + self.request_timeout,
                        out,
                    )?;
                }
                (body, Some((tag, _))) => {
                    connection.failures = 0;
                    self.results.push_back(RequestResult { tag, result: Ok(body) });
                }
                (_, None) => return Ok(()),
            }
        }
        Ok(())
    }

    pub(super) fn disconnected(&mut self, now: Instant, conn: u64) {
        if let Some(key) = self.by_conn.get(&conn).copied() {
            self.reset(now, key, "the connection was lost");
        }
    }

    /// Closes the connections on which a connect or a request has timed out.
    pub(super) fn expire(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let late: Vec<(Node, Channel)> = (self.connections.iter())
            .filter(|(_, connection)| connection.deadline().is_some_and(|deadline| deadline <= now))
            .map(|(key, _)| *key)
            .collect();
        for key in late {
            self.drop_connection(now, key, "the broker did not respond in time", out);
        }
    }

    /// Returns the earliest timeout or end of a backoff after `now`.
    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        let late = self.connections.values().filter_map(Connection::deadline);
        let forgets = self.mutants.planted(Mutant::BackoffForgotten);
        let again = self
            .connections
            .values()
            .filter(|connection| connection.wanted && !forgets)
            .map(|connection| connection.not_before);
        late.chain(again).filter(|at| *at > now).min()
    }

    fn drop_connection(&mut self, now: Instant, key: (Node, Channel), reason: &str, out: &mut Vec<Effect>) {
        if let Some(conn) = self.reset(now, key, reason) {
            out.push(Effect::Disconnect { conn });
        }
    }

    /// Marks a connection as closed and fails its requests in flight. Returns its id if it was open.
    fn reset(&mut self, now: Instant, key: (Node, Channel), reason: &str) -> Option<u64> {
        let connection = self.connections.get_mut(&key)?;
        let (conn, stream, was_ready) = match std::mem::replace(&mut connection.state, State::Idle) {
            State::Idle => return None,
            State::Connecting { conn, .. } => (conn, Stream::default(), false),
            State::Negotiating { conn, stream } => (conn, stream, false),
            State::Ready { conn, stream, .. } => (conn, stream, true),
        };
        self.by_conn.remove(&conn);
        // Brokers may close idle connections, so that does not count as a failure.
        let was_idle = was_ready && stream.in_flight.is_empty();
        if !was_idle {
            connection.failures = connection.failures.saturating_add(1);
            let doubled = self.retry_backoff.0.saturating_mul(1 << (connection.failures - 1).min(10));
            let backoff = doubled.min(limits::BACKOFF_MAX.0).max(self.retry_backoff.0);
            connection.not_before = now + Duration(backoff) + Duration(self.rng.below(backoff / 4 + 1));
        }
        for sent in stream.in_flight {
            if sent.tag != RequestTag::Versions {
                self.results
                    .push_back(RequestResult { tag: sent.tag, result: Err(Lost::Connection(reason.to_owned())) });
            }
        }
        Some(conn)
    }
}

/// A request to send. `extra_timeout` extends the request timeout by the time that the broker may hold the request.
#[derive(Debug)]
pub(super) struct Outgoing {
    pub(super) body: RequestBody,
    pub(super) extra_timeout: Duration,
    pub(super) version_min: i16,
    pub(super) version_max: i16,
    /// False for a Produce request with `acks` 0.
    pub(super) expects_response: bool,
}

impl Outgoing {
    pub(super) fn new(body: impl Into<RequestBody>) -> Self {
        Self {
            body: body.into(),
            extra_timeout: Duration::ZERO,
            version_min: 0,
            version_max: i16::MAX,
            expects_response: true,
        }
    }
}

impl Connection {
    fn deadline(&self) -> Option<Instant> {
        match &self.state {
            State::Idle => None,
            State::Connecting { deadline, .. } => Some(*deadline),
            State::Negotiating { stream, .. } | State::Ready { stream, .. } => {
                stream.in_flight.iter().map(|sent| sent.deadline).min()
            }
        }
    }

    fn on_api_versions(
        &mut self,
        client_id: &str,
        response: &ApiVersionsResponse,
        requested_version: i16,
        deadline: Instant,
        out: &mut Vec<Effect>,
    ) -> Result<(), String> {
        let State::Negotiating { conn, stream } = &mut self.state else {
            return Err("the broker sent an unexpected ApiVersions response".to_owned());
        };
        let mut versions = BTreeMap::new();
        for (ours, ..) in SUPPORTED {
            for entry in response.api_keys.iter().filter(|entry| entry.api_key == ours.code()) {
                let low = entry.min_version.max(*ours.served().start());
                let high = entry.max_version.min(*ours.served().end());
                if low <= high {
                    versions.insert(*ours, (low, high));
                }
            }
        }
        if response.error_code == ErrorCode::UnsupportedVersion.code() {
            // KIP-511: the response lists the ApiVersions versions that the broker supports.
            let best = versions.get(&ApiKey::ApiVersions).map_or(0, |(_, high)| *high);
            if best >= requested_version {
                return Err("the broker rejected every ApiVersions version".to_owned());
            }
            let bytes = stream.send_api_versions(client_id, best, deadline);
            out.push(Effect::Transmit { conn: *conn, bytes });
            return Ok(());
        }
        if response.error_code != 0 {
            return Err(format!("the broker rejected ApiVersions with error code {}", response.error_code));
        }
        if let State::Negotiating { conn, stream } = std::mem::replace(&mut self.state, State::Idle) {
            let feature = response.finalized_features.iter().find(|feature| feature.name == "transaction.version");
            let transaction_version = feature.map_or(0, |feature| feature.max_version_level);
            self.state = State::Ready { conn, stream, versions, transaction_version };
        }
        Ok(())
    }
}

impl Stream {
    fn send_api_versions(&mut self, client_id: &str, version: i16, deadline: Instant) -> Vec<Bytes> {
        let body = RequestBody::ApiVersions(ApiVersionsRequest {
            client_software_name: "tidelog".to_owned(),
            client_software_version: env!("CARGO_PKG_VERSION").to_owned(),
        });
        self.send(client_id, ApiKey::ApiVersions, version, &body, Some((RequestTag::Versions, deadline)))
    }

    fn send(
        &mut self,
        client_id: &str,
        api_key: ApiKey,
        api_version: i16,
        body: &RequestBody,
        expects_response: Option<(RequestTag, Instant)>,
    ) -> Vec<Bytes> {
        let correlation_id = self.next_correlation_id;
        self.next_correlation_id = self.next_correlation_id.wrapping_add(1);
        if let Some((tag, deadline)) = expects_response {
            self.in_flight.push_back(Sent { correlation_id, api_key, api_version, tag, deadline });
        }
        let client_id = Some(client_id.to_owned());
        encode_request(&RequestHeader { api_key, api_version, correlation_id, client_id }, body)
    }
}
