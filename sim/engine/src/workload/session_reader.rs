//! A consumer with a fetch session (KIP-227) on each broker. It pauses and resumes partitions, seeks, reads with small
//! limits, keeps a deleted topic in its requests, and sometimes gets its session wrong. The `sessions` oracle checks
//! the responses.

use std::collections::BTreeMap;

use tidelog_client::{CallId, Config, Failure, Input, Outcome};
use tidelog_protocol::id::TopicId;
use tidelog_protocol::kafka::batch::{Check, views};
use tidelog_protocol::kafka::messages::{
    FetchPartition, FetchRequest, FetchResponse, FetchTopic, ForgottenTopic, MetadataRequest, MetadataResponse,
};
use tidelog_protocol::kafka::{ErrorCode, ResponseBody};
use tidelog_protocol::rng::Rng;

use super::client_config;
use super::program::{Program, WorkloadContext};
use super::raw_connections::RawConnections;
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

#[derive(Debug)]
struct SessionReader {
    brokers: u32,
    racks: u32,
    has_tight_sessions: bool,
    config: Config,
    rng: Rng,
    /// Each request is tagged with its broker.
    connections: RawConnections<i32>,
    routes: Vec<Route>,
    sessions: BTreeMap<i32, Session>,
    positions: BTreeMap<Partition, i64>,
    is_draining: bool,
}

/// Creates the consumer, if the brokers of the scenario cache sessions.
pub(super) fn program(scenario: &Scenario) -> Option<Box<dyn Program>> {
    scenario.variations.fetch_session_slots?;
    let mut rng = Rng::stream(scenario.seed, &[streams::FETCH_SESSIONS]);
    Some(Box::new(SessionReader {
        brokers: scenario.brokers,
        racks: scenario.variations.scaling.map_or(0, |spec| spec.racks),
        has_tight_sessions: scenario.variations.stubborn_clients,
        config: client_config(scenario, CLIENT_ID, &mut rng),
        rng,
        connections: RawConnections::named(CLIENT_ID),
        routes: Vec::new(),
        sessions: BTreeMap::new(),
        positions: BTreeMap::new(),
        is_draining: false,
    }))
}

impl SessionReader {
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

    fn fetch(&mut self, node: i32, conn: u64, cx: &mut WorkloadContext<'_>) {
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
        self.connections.send(conn, version, &request.into(), node, &mut cx.net_effects);
        session.partitions = wanted;
        self.sessions.insert(node, session);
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

impl Program for SessionReader {
    fn label(&self) -> String {
        "consumer with fetch sessions".to_owned()
    }

    fn config(&self) -> Config {
        Config { client_id: CLIENT_ID.to_owned(), ..self.config.clone() }
    }

    fn restarted(&mut self, _: u64) -> Config {
        self.connections.reset();
        self.sessions.clear();
        self.config()
    }

    fn pause(&self) -> Option<u64> {
        Some(PAUSE)
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if self.is_draining {
            return self.connections.close_all(&mut cx.net_effects);
        }
        cx.wake = Some(cx.now + self.rng.between(1, 2 * PAUSE));
        let any = self.rng.between(1, self.brokers.into()) as i32;
        let leader = self.rng.pick(&self.routes).map_or(any, |route| route.leader);
        let node = if (1..=self.brokers as i32).contains(&leader) && self.rng.per_mille(800) { leader } else { any };
        let conn = self.connections.get_or_open(node, &mut cx.net_effects);
        if self.rng.per_mille(10) {
            return self.connections.close(conn, &mut cx.net_effects);
        }
        if self.connections.pending_on(conn) > 0 {
            return;
        }
        if self.routes.is_empty() || self.rng.per_mille(80) {
            let request = MetadataRequest { topics: None, ..MetadataRequest::default() };
            self.connections.send(conn, METADATA_VERSION, &request.into(), node, &mut cx.net_effects);
        } else {
            self.fetch(node, conn, cx);
        }
    }

    fn completed(&mut self, call: CallId, _: Result<Outcome, Failure>, _: &mut WorkloadContext<'_>) {
        unreachable!("a raw program makes no calls, but {call:?} completed");
    }

    fn is_raw(&self) -> bool {
        true
    }

    fn on_network_input(&mut self, input: Input, cx: &mut WorkloadContext<'_>) {
        for (node, response) in self.connections.handle(input, &mut cx.net_effects) {
            match response {
                ResponseBody::Fetch(response) => self.on_fetched(node, &response),
                ResponseBody::Metadata(response) => self.on_metadata(&response),
                _ => {}
            }
        }
    }

    fn drain(&mut self) {
        self.is_draining = true;
    }

    fn idle(&self) -> bool {
        self.is_draining && !self.connections.has_pending()
    }

    fn waiting_for(&self) -> String {
        "a response (consumer with fetch sessions)".to_owned()
    }
}
