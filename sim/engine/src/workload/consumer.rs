//! A consumer without a group. It assigns itself partitions and polls them, and sometimes seeks or lists offsets.

use tidelog_client::{Assignment, Config, Failure, Kafka, OffsetSpec};
use tidelog_properties::history::Which;
use tidelog_properties::transactions::Partition;
use tidelog_protocol::id::Offset;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use super::process::{Process, Workload};
use super::recorded_consumer::{RecordedConsumer, list_offset};
use crate::scenario::ConsumerSpec;

/// The delay before a retry, in microseconds.
const RETRY_BACKOFF: u64 = 150_000;
/// The share of turns in which the consumer replaces its assignment.
const REASSIGN_PER_MILLE: u64 = 4;

pub(super) fn workload(spec: ConsumerSpec, max_poll_wait: Option<u64>, config: Config, rng: Rng) -> Box<Workload> {
    let pause = spec.pause;
    let consumer = Consumer { spec, max_poll_wait, rng, recorded: RecordedConsumer::default(), known_partitions: 0 };
    Workload::new("consumer", config, consumer, Consumer::run).until_drained().with_turns(pause)
}

struct Consumer {
    spec: ConsumerSpec,
    /// The maximum wait of a poll in microseconds, if the consumer uses long timeouts.
    max_poll_wait: Option<u64>,
    rng: Rng,
    recorded: RecordedConsumer,
    /// The number of partitions from which the assignment was drawn.
    known_partitions: usize,
}

impl Consumer {
    async fn run(&mut self, process: Process) {
        if !self.recorded.positions.is_empty() && !process.is_draining() {
            process.waits_for("an assignment");
            let result = self.recorded.resume(&process).await;
            self.rest_after(&process, result).await;
        }
        while !process.is_draining() {
            let all = process.shared(|shared| shared.partitions());
            let result = if self.recorded.positions.is_empty()
                || (self.known_partitions < all.len() && self.rng.per_mille(100))
                || self.rng.per_mille(REASSIGN_PER_MILLE)
            {
                let partitions = self.draw_assignment(&all);
                if partitions.is_empty() {
                    process.rest(RETRY_BACKOFF).await;
                    continue;
                }
                self.assign(&process, partitions).await
            } else if self.rng.per_mille(self.spec.seeks) {
                self.seek(&process).await
            } else if self.rng.per_mille(self.spec.asks) {
                self.list_offset(&process).await
            } else {
                self.poll(&process).await
            };
            self.rest_after(&process, result).await;
        }
    }

    async fn rest_after(&mut self, process: &Process, result: Result<(), Failure>) {
        let pause = self.rng.between(1, self.spec.pause);
        process.rest(if result.is_ok() { pause } else { RETRY_BACKOFF }).await;
    }

    /// Returns some of `all`, and at least one if there are any.
    fn draw_assignment(&mut self, all: &[Partition]) -> Vec<Partition> {
        self.known_partitions = all.len();
        let mut chosen = Vec::new();
        for partition in all {
            if self.rng.per_mille(700) {
                chosen.push(partition.clone());
            }
        }
        if chosen.is_empty() {
            chosen.extend(self.rng.pick(all).cloned());
        }
        chosen
    }

    async fn assign(&mut self, process: &Process, partitions: Vec<Partition>) -> Result<(), Failure> {
        let from = if self.rng.per_mille(850) { OffsetSpec::Earliest } else { OffsetSpec::Latest };
        process.waits_for("an assignment");
        self.recorded.assign(process, partitions, from).await
    }

    async fn poll(&mut self, process: &Process) -> Result<(), Failure> {
        let max_records = self.rng.between(1, 200) as usize;
        let max_wait = match self.max_poll_wait {
            Some(longest) => Duration::from_micros(self.rng.between(longest / 10, longest)),
            None => Duration::from_millis(self.rng.between(10, 300)),
        };
        process.waits_for("a poll");
        self.recorded.poll(process, max_records, max_wait).await.map(drop)
    }

    /// Picks an assigned partition, and returns it with its position.
    fn some_partition(&mut self) -> (Partition, i64) {
        let nth = self.rng.below(self.recorded.positions.len() as u64) as usize;
        let (partition, position) = self.recorded.positions.iter().nth(nth).expect("a partition is assigned");
        (partition.clone(), *position)
    }

    async fn seek(&mut self, process: &Process) -> Result<(), Failure> {
        let ((topic, partition), position) = self.some_partition();
        let from = match self.rng.below(4) {
            0 => OffsetSpec::Earliest,
            1 => OffsetSpec::Latest,
            _ => OffsetSpec::Offset(Offset(self.rng.below(position.max(0) as u64 + 1) as i64)),
        };
        process.waits_for("a seek");
        self.recorded.seek(process, Assignment { topic, partition, from }).await
    }

    async fn list_offset(&mut self, process: &Process) -> Result<(), Failure> {
        let (partition, _) = self.some_partition();
        let which = match self.rng.below(4) {
            0 => Which::Earliest,
            1 | 2 => Which::Latest,
            _ => Which::Time(process.now().wall.0 - self.rng.below(20_000) as i64),
        };
        process.waits_for("a ListOffsets response");
        list_offset(process, partition, which).await.map(drop)
    }
}
