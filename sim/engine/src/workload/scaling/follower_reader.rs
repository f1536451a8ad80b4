//! A consumer with a `client.rack` (KIP-392). It follows the leader's redirects, and often fetches from other brokers
//! too, as one with outdated metadata would. The `moves` and `fields` oracles check the responses.

use std::collections::BTreeMap;

use tidelog_client::{CallId, Config, Failure, Input, Outcome};
use tidelog_protocol::kafka::batch::{Check, views};
use tidelog_protocol::kafka::messages::{FetchPartition, FetchRequest, FetchTopic, PartitionData};
use tidelog_protocol::kafka::{ErrorCode, ResponseBody};
use tidelog_protocol::rng::Rng;

use crate::machine::host::rack_of;
use crate::scenario::{SECOND, Scenario};
use crate::workload::program::{Program, WorkloadContext};
use crate::workload::raw_connections::RawConnections;

/// The mean pause between two fetches, in microseconds.
const PAUSE: u64 = SECOND / 8;
/// The last version of Fetch that names topics.
const FETCH_VERSION: i16 = 12;

type Partition = (String, i32);

#[derive(Debug)]
pub(super) struct FollowerReader {
    brokers: u32,
    racks: u32,
    config: Config,
    rng: Rng,
    connections: RawConnections<Partition>,
    positions: BTreeMap<Partition, i64>,
    /// The broker to which a leader has just redirected the consumer.
    redirect: Option<(Partition, i32)>,
    is_draining: bool,
}

impl FollowerReader {
    pub(super) fn new(scenario: &Scenario, racks: u32, config: Config, rng: Rng) -> Self {
        Self {
            brokers: scenario.brokers,
            racks,
            config,
            rng,
            connections: RawConnections::named("follower-reader"),
            positions: BTreeMap::new(),
            redirect: None,
            is_draining: false,
        }
    }

    fn fetch(&mut self, (topic, partition): Partition, node: i32, rack_id: String, cx: &mut WorkloadContext<'_>) {
        let position = self.positions.get(&(topic.clone(), partition)).copied().unwrap_or(0);
        let fetch_offset = match self.rng.below(10) {
            0 => self.rng.below(position.unsigned_abs() + 1).cast_signed(),
            1 => position + self.rng.below(50).cast_signed(),
            _ => position,
        };
        let wanted = FetchPartition { partition, fetch_offset, partition_max_bytes: 8_192, ..Default::default() };
        let request = FetchRequest {
            max_wait_ms: self.rng.below(300) as i32,
            min_bytes: 1,
            isolation_level: self.rng.below(2) as i8,
            topics: vec![FetchTopic { topic: topic.clone(), partitions: vec![wanted], ..Default::default() }],
            rack_id,
            ..FetchRequest::default()
        };
        let conn = self.connections.get_or_open(node, &mut cx.net_effects);
        if self.connections.pending_on(conn) == 0 {
            self.connections.send(conn, FETCH_VERSION, &request.into(), (topic, partition), &mut cx.net_effects);
        }
    }

    fn on_fetched(&mut self, partition: Partition, data: &PartitionData) {
        if data.preferred_read_replica >= 0 {
            self.redirect = Some((partition, data.preferred_read_replica));
        } else if data.error_code == ErrorCode::OffsetOutOfRange.code() {
            self.positions.insert(partition, data.log_start_offset.max(0));
        } else if let Some(records) = &data.records
            && let Some(last) = views(records.to_bytes(), Check::Header).flatten().last()
        {
            self.positions.insert(partition, last.last_offset().0 + 1);
        }
    }
}

impl Program for FollowerReader {
    fn label(&self) -> String {
        "rack-aware consumer".to_owned()
    }

    fn config(&self) -> Config {
        Config { client_id: "follower-reader".to_owned(), ..self.config.clone() }
    }

    fn restarted(&mut self, _: u64) -> Config {
        self.connections.reset();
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
        let (partition, node, rack) = match self.redirect.take() {
            Some((partition, node)) => (partition, node, node),
            None => {
                let Some(partition) = self.rng.pick(&cx.shared.partitions()).cloned() else { return };
                let [node, rack] = [(); 2].map(|()| self.rng.between(1, self.brokers.into()) as i32);
                (partition, node, rack)
            }
        };
        self.fetch(partition, node, rack_of(rack.cast_unsigned(), self.racks), cx);
    }

    fn completed(&mut self, call: CallId, _: Result<Outcome, Failure>, _: &mut WorkloadContext<'_>) {
        unreachable!("a raw program makes no calls, but {call:?} completed");
    }

    fn is_raw(&self) -> bool {
        true
    }

    fn on_network_input(&mut self, input: Input, cx: &mut WorkloadContext<'_>) {
        for (partition, response) in self.connections.handle(input, &mut cx.net_effects) {
            let ResponseBody::Fetch(fetch) = response else { continue };
            if let Some(data) = fetch.responses.first().and_then(|topic| topic.partitions.first()) {
                self.on_fetched(partition, data);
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
        "a Fetch response (rack-aware consumer)".to_owned()
    }
}
