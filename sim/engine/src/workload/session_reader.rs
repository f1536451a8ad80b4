//! A consumer with a fetch session (KIP-227) on each broker. It pauses and resumes partitions, seeks, reads with small
//! limits, keeps a deleted topic in its requests, and sometimes gets its session wrong. The `sessions` oracle checks
//! the responses.

use std::collections::BTreeMap;

use tidelog_protocol::id::TopicId;
use tidelog_protocol::kafka::batch::{Check, views};
use tidelog_protocol::kafka::messages::{
    FetchPartition, FetchRequest, FetchResponse, FetchTopic, ForgottenTopic, MetadataRequest, MetadataResponse,
};
use tidelog_protocol::kafka::{ErrorCode, RequestBody, ResponseBody};
use tidelog_protocol::rng::Rng;

use super::process::{Connection, InFlight, Process, Workload};
use super::program::{Program, client_config};
use crate::machine::host::rack_of;
use crate::random::streams;
use crate::scenario::{SECOND, Scenario};

pub(crate) const CLIENT_ID: &str = "session-reader";
/// The mean pause between two requests, in microseconds.
const PAUSE: u64 = SECOND / 20;
const METADATA_VERSION: i16 = 12;
const FETCH_BY_NAME: i16 = 12;
const FETCH_BY_ID: i16 = 16;
/// The most partitions that the consumer reads.
const PARTITIONS_MAX: usize = 40;
/// The name and the id of a topic that does not exist.
pub(crate) const DELETED: &str = "session-reader-deleted";
pub(crate) const DELETED_ID: TopicId = TopicId([0xde; 16]);

/// A partition as a request names it. Either the topic's name or its id is unset.
pub(crate) type Partition = (String, TopicId, i32);

/// The consumer's side of a session.
#[derive(Debug, Default)]
struct Session {
    /// The number of the connection that carried the last request.
    conn: u64,
    id: i32,
    /// The epoch of the next request.
    epoch: i32,
    by_id: bool,
    isolation_level: i8,
    rack: String,
    /// Whether the consumer reads a backlog with one batch in each response, so that the partitions must take turns.
    is_tight: bool,
    partitions: BTreeMap<Partition, FetchPartition>,
}

/// A partition of the latest metadata.
#[derive(Debug)]
struct Route {
    partition: Partition,
    leader: i32,
    leader_epoch: i32,
}

struct SessionReader {
    brokers: u32,
    racks: u32,
    has_tight_sessions: bool,
    rng: Rng,
    /// The last connection to each broker, and its number.
    connections: BTreeMap<i32, (Connection, u64)>,
    connections_opened: u64,
    routes: Vec<Route>,
    sessions: BTreeMap<i32, Session>,
    positions: BTreeMap<Partition, i64>,
}

/// Creates the consumer, if the scenario has one.
pub(super) fn program(scenario: &Scenario) -> Option<Box<dyn Program>> {
    scenario.variations.fetch_session_slots?;
    let mut rng = Rng::stream(scenario.seed, &[streams::FETCH_SESSIONS]);
    let config = client_config(scenario, CLIENT_ID, &mut rng);
    let reader = SessionReader {
        brokers: scenario.brokers,
        racks: scenario.variations.scaling.map_or(0, |spec| spec.racks),
        has_tight_sessions: scenario.variations.stubborn_clients,
        rng,
        connections: BTreeMap::new(),
        connections_opened: 0,
        routes: Vec::new(),
        sessions: BTreeMap::new(),
        positions: BTreeMap::new(),
    };
    let workload = Workload::new("consumer with fetch sessions", config, reader, SessionReader::run);
    Some(workload.connecting_as(CLIENT_ID, 9092).until_drained().with_turns(PAUSE))
}

impl SessionReader {
    async fn run(&mut self, process: Process) {
        process.waits_for("a response");
        self.connections.clear();
        self.sessions.clear();
        let mut requests = InFlight::new();
        while !process.is_draining() {
            let mut pause = process.rest(self.rng.between(1, 2 * PAUSE));
            let node = self.draw_broker();
            let (connection, number) = self.connection_to(&process, node);
            if self.rng.per_mille(10) {
                connection.close();
            } else if connection.pending_requests() == 0 {
                let (version, body) = self.next_request(node, number);
                requests.push(node, connection.request(version, &body));
            }
            while let Some((node, response)) = requests.next_before(&mut pause).await {
                match response {
                    Some(ResponseBody::Fetch(response)) => self.on_fetched(node, &response),
                    Some(ResponseBody::Metadata(response)) => self.on_metadata(&response),
                    _ => {}
                }
            }
        }
        process.close_connections();
    }

    /// Draws a broker, mostly one that leads a partition.
    fn draw_broker(&mut self) -> i32 {
        let any = self.rng.between(1, self.brokers.into()) as i32;
        let leader = self.rng.pick(&self.routes).map_or(any, |route| route.leader);
        if (1..=self.brokers as i32).contains(&leader) && self.rng.per_mille(800) { leader } else { any }
    }

    /// Returns an open connection to a broker, and its number.
    fn connection_to(&mut self, process: &Process, node: i32) -> (Connection, u64) {
        if self.connections.get(&node).is_none_or(|(connection, _)| !connection.is_open()) {
            self.connections_opened += 1;
            self.connections.insert(node, (process.connect(node), self.connections_opened));
        }
        self.connections[&node].clone()
    }

    fn next_request(&mut self, node: i32, conn: u64) -> (i16, RequestBody) {
        if self.routes.is_empty() || self.rng.per_mille(80) {
            return (METADATA_VERSION, MetadataRequest { topics: None, ..MetadataRequest::default() }.into());
        }
        self.next_fetch(node, conn)
    }

    /// Draws what to read from a broker: mostly the partitions that it leads, or with a rack all of them.
    fn draw_partitions(&mut self, node: i32, session: &Session) -> BTreeMap<Partition, FetchPartition> {
        let mut wanted = BTreeMap::new();
        for Route { partition: (name, id, index), leader, leader_epoch } in &self.routes {
            let is_served = *leader == node || !session.rack.is_empty();
            if !self.rng.per_mille(if is_served { 970 } else { 5 }) {
                continue;
            }
            let key = if session.by_id { (String::new(), *id, *index) } else { (name.clone(), TopicId::ZERO, *index) };
            let position = self.positions.entry(key.clone()).or_default();
            if self.rng.per_mille(10) {
                *position = self.rng.below(position.unsigned_abs() + 20).cast_signed();
            }
            let request = FetchPartition {
                partition: *index,
                fetch_offset: *position,
                current_leader_epoch: if session.by_id { *leader_epoch } else { -1 },
                partition_max_bytes: 8_192,
                ..FetchPartition::default()
            };
            wanted.insert(key, request);
        }
        // Like franz-go after a deletion.
        if session.conn.is_multiple_of(3) {
            let key = if session.by_id { (String::new(), DELETED_ID, 0) } else { (DELETED.into(), TopicId::ZERO, 0) };
            wanted.insert(key, FetchPartition::default());
        }
        wanted
    }

    /// Draws the next request of the session with a broker, and its version.
    fn next_fetch(&mut self, node: i32, conn: u64) -> (i16, RequestBody) {
        let mut session = self.sessions.remove(&node).unwrap_or_default();
        // The consumer sometimes tries to continue a session on a new connection.
        if session.epoch == 0 || self.rng.per_mille(if session.conn == conn { 10 } else { 700 }) {
            let has_rack = self.racks > 0 && self.rng.per_mille(400);
            let rack = if has_rack { rack_of(node.cast_unsigned(), self.racks) } else { String::new() };
            session = Session { id: session.id, by_id: self.rng.per_mille(500), rack, ..Session::default() };
            session.is_tight = self.has_tight_sessions && self.rng.per_mille(400);
            if session.is_tight {
                self.positions.clear();
            }
        }
        session.conn = conn;
        if session.epoch == 0 || self.rng.per_mille(20) {
            session.isolation_level = self.rng.below(2) as i8;
        }
        let wanted = self.draw_partitions(node, &session);
        let changed = wanted.iter().filter(|(key, request)| session.partitions.get(*key) != Some(request));
        let topic = |((topic, topic_id, _), request): (&Partition, &FetchPartition)| FetchTopic {
            topic: topic.clone(),
            topic_id: *topic_id,
            partitions: vec![request.clone()],
        };
        let forgotten = |(topic, topic_id, index): &Partition| ForgottenTopic {
            topic: topic.clone(),
            topic_id: *topic_id,
            partitions: vec![*index],
        };
        let dropped = session.partitions.keys().filter(|key| !wanted.contains_key(*key));
        let request = FetchRequest {
            max_wait_ms: self.rng.below(300) as i32,
            min_bytes: if self.rng.per_mille(100) { 2_000 } else { 1 },
            max_bytes: if session.is_tight || self.rng.per_mille(400) { 1 } else { 32_768 },
            isolation_level: session.isolation_level,
            session_id: session.id,
            session_epoch: session.epoch + i32::from(session.epoch > 0 && self.rng.per_mille(5)),
            topics: changed.map(topic).collect(),
            forgotten_topics_data: dropped.map(forgotten).collect(),
            rack_id: session.rack.clone(),
            ..FetchRequest::default()
        };
        let version = if session.by_id { FETCH_BY_ID } else { FETCH_BY_NAME };
        session.partitions = wanted;
        self.sessions.insert(node, session);
        (version, request.into())
    }

    fn on_fetched(&mut self, node: i32, response: &FetchResponse) {
        let Some(session) = self.sessions.get_mut(&node) else { return };
        session.id = response.session_id;
        session.epoch = if response.session_id == 0 { 0 } else { session.epoch + 1 };
        for topic in &response.responses {
            for data in &topic.partitions {
                let key = (topic.topic.clone(), topic.topic_id, data.partition_index);
                if data.error_code == ErrorCode::OffsetOutOfRange.code() {
                    self.positions.insert(key, data.log_start_offset.max(0));
                } else if let Some(records) = &data.records
                    && let Some(last) = views(records.to_bytes(), Check::Header).flatten().last()
                {
                    self.positions.insert(key, last.last_offset().0 + 1);
                }
            }
        }
    }

    fn on_metadata(&mut self, response: &MetadataResponse) {
        let topics = response.topics.iter().filter(|topic| !topic.is_internal);
        let routes = topics.flat_map(|topic| {
            topic.partitions.iter().map(|it| Route {
                partition: (topic.name.clone().unwrap_or_default(), topic.topic_id, it.partition_index),
                leader: it.leader_id,
                leader_epoch: it.leader_epoch,
            })
        });
        self.routes = routes.take(PARTITIONS_MAX).collect();
    }
}
