//! A client that builds the batches of idempotent producers itself, to send sequences that tidelog's own client never
//! sends.
//!
//! These include five batches in flight before the first response, duplicates of any age, gaps, epochs that start at
//! any sequence number, sequence wraparound, retries on another connection, and several partitions in one request.
//!
//! The workload interprets responses only as far as it needs to continue. [`tidelog_properties::producers`] checks
//! them, using every batch received and every entry applied.

mod writer;

use std::collections::BTreeMap;

use tidelog_client::{CallId, Config, Effect, Failure, Input, Outcome};
use tidelog_protocol::kafka::messages::{
    InitProducerIdRequest, MetadataRequest, PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};
use tidelog_protocol::kafka::{ErrorCode, Records, RequestBody, ResponseBody};
use tidelog_protocol::rng::Rng;

use crate::scenario::RawSpec;
use crate::workload::program::{Program, WorkloadContext};
use crate::workload::raw_connections::RawConnections;
use writer::{BatchKey, BatchStore, PartitionName, Writer};

/// The API versions of Metadata and InitProducerId. The latter lets a producer send its current id and epoch (KIP-360).
const METADATA_VERSION: i16 = 12;
const PRODUCER_ID_VERSION: i16 = 4;
/// A roll of `0..1000` at or above this value sends an invalid `acks`.
const INVALID_ACKS_FROM: u64 = 990;
const CONNECTIONS_MAX: usize = 6;

/// The purpose of a request.
#[derive(Debug)]
enum Purpose {
    Leaders,
    ProducerId,
    Batches(Vec<BatchKey>),
}

#[derive(Debug)]
pub(super) struct RawProducer {
    spec: RawSpec,
    brokers: u32,
    config: Config,
    rng: Rng,
    connections: RawConnections<Purpose>,
    /// Producer ids that are allocated but not yet used.
    ids: Vec<i64>,
    leaders: BTreeMap<PartitionName, i32>,
    writers: Vec<Writer>,
    /// Idle writers, which may resume later.
    retired: Vec<Writer>,
    store: BatchStore,
    draining: bool,
}

impl RawProducer {
    pub(super) fn new(spec: RawSpec, brokers: u32, config: Config, rng: Rng) -> Self {
        Self {
            spec,
            brokers,
            config,
            rng,
            connections: RawConnections::new(),
            ids: Vec::new(),
            leaders: BTreeMap::new(),
            writers: Vec::new(),
            retired: Vec::new(),
            store: BatchStore::default(),
            draining: false,
        }
    }

    fn any_broker(&mut self) -> i32 {
        self.rng.between(1, u64::from(self.brokers)) as i32
    }

    /// Requests producer ids and metadata when they are needed, and sometimes when they are not.
    fn refresh_ids_and_leaders(&mut self, out: &mut Vec<Effect>) {
        if self.ids.len() < 2 || self.rng.per_mille(20) {
            let current =
                self.rng.pick(&self.writers).filter(|_| self.ids.len() == 1).map(|writer| (writer.id, writer.epoch));
            let (producer_id, producer_epoch) = current.unwrap_or((-1, -1));
            let body = InitProducerIdRequest { producer_id, producer_epoch, ..InitProducerIdRequest::default() };
            let node = self.any_broker();
            let conn = self.connections.get_or_open(node, out);
            self.connections.send(conn, PRODUCER_ID_VERSION, &body.into(), Purpose::ProducerId, out);
        }
        if self.leaders.is_empty() || self.rng.per_mille(150) {
            let body = MetadataRequest { topics: None, ..MetadataRequest::default() };
            let node = self.any_broker();
            let conn = self.connections.get_or_open(node, out);
            self.connections.send(conn, METADATA_VERSION, &body.into(), Purpose::Leaders, out);
        }
    }

    /// Fills up the active writers with new or idle ones, and sometimes retires one.
    fn rotate_writers(&mut self, cx: &WorkloadContext<'_>) {
        while self.writers.len() < self.spec.writers as usize {
            if !self.retired.is_empty() && self.rng.per_mille(600) {
                let at = self.rng.below(self.retired.len() as u64) as usize;
                let mut writer = self.retired.swap_remove(at);
                writer.resume();
                self.writers.push(writer);
                continue;
            }
            let partitions = cx.shared.partitions();
            let (Some(topic_partition), Some(id)) = (self.rng.pick(&partitions).cloned(), self.ids.pop()) else {
                return;
            };
            self.writers.push(Writer::new(topic_partition, id));
        }
        if self.rng.per_mille(120) {
            let at = self.rng.below(self.writers.len() as u64) as usize;
            let writer = self.writers.swap_remove(at);
            // Real producers use one id for several partitions.
            if self.rng.per_mille(300) {
                let partitions = cx.shared.partitions();
                let topic_partition = self.rng.pick(&partitions).cloned();
                self.retired.extend(topic_partition.map(|topic_partition| Writer::new(topic_partition, writer.id)));
            }
            self.retired.push(writer);
        }
    }

    /// Sends the next batches of one or two writers. Batches for the same broker may share requests.
    fn send_batches(&mut self, cx: &mut WorkloadContext<'_>) {
        let mut rounds: Vec<(i32, bool, Vec<BatchKey>)> = Vec::new();
        let first = self.rng.below(self.writers.len().max(1) as u64) as usize;
        let both = usize::from(self.rng.per_mille(400));
        for at in (first..=first + both).take(self.writers.len()) {
            let at = at % self.writers.len();
            let topic_partition = self.writers[at].topic_partition.clone();
            let leader = self.leaders.get(&topic_partition).copied().filter(|_| !self.rng.per_mille(30));
            let node = leader.unwrap_or_else(|| self.rng.between(1, u64::from(self.brokers)) as i32);
            let sends = self.writers[at].next_sends(&mut self.store, &mut self.rng, cx);
            rounds.push((node, sends.new_connection, sends.batches));
        }
        let mut out = std::mem::take(&mut cx.net_effects);
        if let [(one, _, first), (other, _, second)] = rounds.as_mut_slice()
            && one == other
            && self.rng.per_mille(700)
        {
            let second = std::mem::take(second);
            let (node, first) = (*one, std::mem::take(first));
            let conn = self.connections.get_or_open(node, &mut out);
            for at in 0..first.len().max(second.len()) {
                let both = first.get(at).into_iter().chain(second.get(at)).cloned().collect();
                self.send(conn, both, &mut out);
            }
        }
        for (node, new_connection, batches) in rounds {
            let mut conn = self.connections.get_or_open(node, &mut out);
            if new_connection && !batches.is_empty() {
                if self.rng.per_mille(500) {
                    self.connections.close(conn, &mut out);
                }
                conn = self.connections.open(node, &mut out);
            }
            batches.into_iter().for_each(|batch| self.send(conn, vec![batch], &mut out));
        }
        for conn in self.connections.all().iter().rev().skip(CONNECTIONS_MAX) {
            self.connections.close(*conn, &mut out);
        }
        cx.net_effects = out;
    }

    fn send(&mut self, conn: u64, batches: Vec<BatchKey>, out: &mut Vec<Effect>) {
        let mut topic_data: Vec<TopicProduceData> = Vec::new();
        for key in &batches {
            let Some(bytes) = self.store.bytes(key) else { continue };
            let (name, index) = key.topic_partition.clone();
            let data = PartitionProduceData { index, records: Some(Records(vec![bytes])) };
            match topic_data.last_mut().filter(|topic| topic.name == name) {
                Some(topic) => topic.partition_data.push(data),
                None => topic_data.push(TopicProduceData {
                    name,
                    partition_data: vec![data],
                    ..TopicProduceData::default()
                }),
            }
        }
        let acks = match self.rng.below(1_000) {
            leader if leader < self.spec.leader_acks => 1,
            INVALID_ACKS_FROM.. => 2,
            _ => -1,
        };
        let timeout_ms = self.rng.between(500, 5_000) as i32;
        let version = self.rng.between(3, 11) as i16;
        let body = ProduceRequest { transactional_id: None, acks, timeout_ms, topic_data };
        self.connections.send(conn, version, &RequestBody::Produce(body), Purpose::Batches(batches), out);
    }

    fn produced(&mut self, batches: Vec<BatchKey>, response: &ProduceResponse, cx: &mut WorkloadContext<'_>) {
        let responses = response.responses.iter().flat_map(|topic| {
            topic.partition_responses.iter().map(move |result| ((topic.name.clone(), result.index), result))
        });
        for (key, (topic_partition, result)) in batches.iter().zip(responses) {
            assert_eq!(key.topic_partition, topic_partition, "the response must list the partitions in request order");
            let error = ErrorCode::from_code(result.error_code).expect("the response has a known error code");
            if error == ErrorCode::None {
                self.store.acknowledge(key, result.base_offset, cx);
            }
            if let Some(writer) = self.writers.iter_mut().find(|writer| writer.wrote(key)) {
                writer.on_result(key, error);
            }
            if matches!(error, ErrorCode::NotLeaderOrFollower | ErrorCode::UnknownTopicOrPartition) {
                self.leaders.clear();
            }
        }
    }
}

impl Program for RawProducer {
    fn label(&self) -> String {
        "raw producer".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn is_raw(&self) -> bool {
        true
    }

    fn restarted(&mut self, _incarnation: u64) -> Config {
        self.connections.reset();
        self.config.clone()
    }

    fn pause(&self) -> Option<u64> {
        Some(self.spec.pause)
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if self.draining {
            return;
        }
        let mut out = std::mem::take(&mut cx.net_effects);
        self.refresh_ids_and_leaders(&mut out);
        cx.net_effects = out;
        self.rotate_writers(cx);
        if !self.writers.is_empty() && !self.leaders.is_empty() {
            self.send_batches(cx);
        }
        cx.wake = Some(cx.now + self.rng.between(self.spec.pause / 2, self.spec.pause * 3 / 2));
    }

    fn on_network_input(&mut self, input: Input, cx: &mut WorkloadContext<'_>) {
        let mut out = std::mem::take(&mut cx.net_effects);
        let responses = self.connections.handle(input, &mut out);
        cx.net_effects = out;
        for (purpose, body) in responses {
            match (purpose, body) {
                (Purpose::Leaders, ResponseBody::Metadata(response)) => {
                    for topic in response.topics {
                        let Some(name) = topic.name else { continue };
                        for partition in topic.partitions.iter().filter(|partition| partition.leader_id > 0) {
                            self.leaders.insert((name.clone(), partition.partition_index), partition.leader_id);
                        }
                    }
                }
                (Purpose::ProducerId, ResponseBody::InitProducerId(response)) => {
                    if response.error_code == 0 {
                        self.ids.push(response.producer_id);
                    }
                }
                (Purpose::Batches(batches), ResponseBody::Produce(response)) => {
                    cx.shared.count_work("raw_produce_answered", 1);
                    self.produced(batches, &response, cx);
                }
                (purpose, body) => panic!("unexpected response to a request for {purpose:?}: {body:?}"),
            }
        }
    }

    fn completed(&mut self, call: CallId, _result: Result<Outcome, Failure>, _cx: &mut WorkloadContext<'_>) {
        panic!("a raw program has no Kafka client that could complete {call:?}");
    }

    fn drain(&mut self) {
        self.draining = true;
    }

    fn idle(&self) -> bool {
        self.draining && !self.connections.has_pending()
    }

    fn waiting_for(&self) -> String {
        "responses to the raw producer's requests".to_owned()
    }
}
