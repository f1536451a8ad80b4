//! A consumer with a `client.rack` (KIP-392). It follows the leader's redirects, and often fetches from other brokers
//! too, as one with outdated metadata would. The `moves` and `fields` oracles check the responses.

use std::collections::BTreeMap;

use tidelog_client::Config;
use tidelog_protocol::kafka::batch::{Check, views};
use tidelog_protocol::kafka::messages::{FetchPartition, FetchRequest, FetchTopic, PartitionData};
use tidelog_protocol::kafka::{ErrorCode, ResponseBody};
use tidelog_protocol::rng::Rng;

use crate::machine::host::rack_of;
use crate::scenario::{SECOND, Scenario};
use crate::workload::process::{InFlight, Process, Workload};

const CLIENT_ID: &str = "follower-reader";
/// The mean pause between two fetches, in microseconds.
const PAUSE: u64 = SECOND / 8;
/// The last version of Fetch that names topics.
const FETCH_VERSION: i16 = 12;

type Partition = (String, i32);

pub(super) fn workload(scenario: &Scenario, racks: u32, config: Config, rng: Rng) -> Box<Workload> {
    let reader = FollowerReader { brokers: scenario.brokers, racks, rng, positions: BTreeMap::new(), redirect: None };
    let config = Config { client_id: CLIENT_ID.to_owned(), ..config };
    Workload::new("rack-aware consumer", config, reader, FollowerReader::run)
        .connecting_as(CLIENT_ID, 9092)
        .with_turns(PAUSE)
        .until_drained()
}

struct FollowerReader {
    brokers: u32,
    racks: u32,
    rng: Rng,
    positions: BTreeMap<Partition, i64>,
    /// The broker to which a leader has just redirected the consumer.
    redirect: Option<(Partition, i32)>,
}

impl FollowerReader {
    async fn run(&mut self, process: Process) {
        process.waits_for("a Fetch response");
        let mut fetches = InFlight::new();
        while !process.is_draining() {
            let mut pause = process.rest(self.rng.between(1, 2 * PAUSE));
            if let Some((partition, node, rack)) = self.next_target(&process) {
                let request = self.request(&partition, rack_of(rack.cast_unsigned(), self.racks));
                let connection = process.connection_to(node);
                if connection.pending_requests() == 0 {
                    fetches.push(partition, connection.request(FETCH_VERSION, &request.into()));
                }
            }
            while let Some((partition, response)) = fetches.next_before(&mut pause).await {
                if let Some(ResponseBody::Fetch(fetch)) = response
                    && let Some(data) = fetch.responses.first().and_then(|topic| topic.partitions.first())
                {
                    self.on_fetched(partition, data);
                }
            }
        }
        process.close_connections();
    }

    /// Returns the partition of the next fetch, its broker, and the broker in whose rack the consumer claims to be.
    fn next_target(&mut self, process: &Process) -> Option<(Partition, i32, i32)> {
        if let Some((partition, node)) = self.redirect.take() {
            return Some((partition, node, node));
        }
        let partition = process.shared(|shared| self.rng.pick(&shared.partitions()).cloned())?;
        let [node, rack] = [(); 2].map(|()| self.rng.between(1, self.brokers.into()) as i32);
        Some((partition, node, rack))
    }

    fn request(&mut self, partition: &Partition, rack_id: String) -> FetchRequest {
        let position = self.positions.get(partition).copied().unwrap_or(0);
        let (topic, partition) = partition.clone();
        let fetch_offset = match self.rng.below(10) {
            0 => self.rng.below(position.unsigned_abs() + 1).cast_signed(),
            1 => position + self.rng.below(50).cast_signed(),
            _ => position,
        };
        let wanted = FetchPartition { partition, fetch_offset, partition_max_bytes: 8_192, ..Default::default() };
        FetchRequest {
            max_wait_ms: self.rng.below(300) as i32,
            min_bytes: 1,
            isolation_level: self.rng.below(2) as i8,
            topics: vec![FetchTopic { topic, partitions: vec![wanted], ..Default::default() }],
            rack_id,
            ..FetchRequest::default()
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
