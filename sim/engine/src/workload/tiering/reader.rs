//! Reads and searches old records of any topic, from offsets and times that it draws.

use tidelog_client::{Assignment, Config, IsolationLevel, OffsetSpec, Operation, Outcome};
use tidelog_protocol::id::Offset;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::{Duration, Timestamp};

use crate::scenario::SECOND;
use crate::workload::process::{Process, Workload};

/// The longest pause between two calls, in microseconds.
const PAUSE_MAX: u64 = SECOND / 6;
/// The most partitions that one fetch reads.
const PARTITIONS_MAX: u64 = 3;

pub(super) fn workload((mut config, rng): (Config, Rng)) -> Box<Workload> {
    config.delivery_timeout = Duration::from_secs(2);
    let reader = HistoryReader { rng, partitions: Vec::new() };
    Workload::new("reader of old records", config, reader, HistoryReader::run).with_turns(PAUSE_MAX).until_drained()
}

struct HistoryReader {
    rng: Rng,
    partitions: Vec<(String, i32)>,
}

impl HistoryReader {
    async fn run(&mut self, process: Process) {
        process.waits_for("a call");
        // The assigned partitions, each with its position.
        let mut positions = Vec::new();
        while !process.is_draining() {
            let operation = self.next_call(&positions, process.with(|cx| cx.clocks.wall));
            match process.call(operation).await {
                Ok(Outcome::Cluster { topics, .. }) => {
                    let external = topics.iter().filter(|topic| !topic.name.starts_with("__"));
                    let all =
                        external.flat_map(|topic| topic.partitions.iter().map(|it| (topic.name.clone(), it.partition)));
                    self.partitions = all.collect();
                }
                Ok(Outcome::Assigned { progress } | Outcome::Polled { progress, .. }) => {
                    positions = progress.into_iter().map(|at| (at.topic, at.partition, at.position.0)).collect();
                }
                Ok(_) => {}
                Err(_) => positions.clear(),
            }
            process.rest(self.rng.between(1, PAUSE_MAX)).await;
        }
    }

    fn assign(&mut self) -> Operation {
        let count = self.rng.between(1, PARTITIONS_MAX);
        let mut chosen: Vec<_> = (0..count).filter_map(|_| self.rng.pick(&self.partitions).cloned()).collect();
        chosen.sort();
        chosen.dedup();
        let assign = |(topic, partition)| {
            let from = if self.rng.per_mille(700) { OffsetSpec::Earliest } else { OffsetSpec::Latest };
            Assignment { topic, partition, from }
        };
        Operation::Assign { partitions: chosen.into_iter().map(assign).collect() }
    }

    fn next_call(&mut self, positions: &[(String, i32, i64)], wall: Timestamp) -> Operation {
        if self.partitions.is_empty() || self.rng.per_mille(60) {
            return Operation::Describe { topics: None };
        }
        let Some((topic, partition, position)) = self.rng.pick(positions).cloned() else { return self.assign() };
        match self.rng.below(20) {
            0 | 1 => self.assign(),
            2 => {
                let is_committed = self.rng.per_mille(800);
                let level = if is_committed { IsolationLevel::ReadCommitted } else { IsolationLevel::ReadUncommitted };
                Operation::SetIsolationLevel { level }
            }
            3 => Operation::ListOffsets { topic, partition, at: OffsetSpec::MaxTimestamp },
            4..=6 => {
                let at = OffsetSpec::Timestamp(Timestamp(wall.0 - self.rng.below(8_000) as i64));
                Operation::ListOffsets { topic, partition, at }
            }
            7..=10 => {
                // Offsets shortly before the position are the ones that are about to leave the disk.
                let back = self.rng.below(position.unsigned_abs() + 1) >> self.rng.below(4);
                let from = OffsetSpec::Offset(Offset(position - back as i64));
                Operation::Seek { to: Assignment { topic, partition, from } }
            }
            _ => Operation::Poll { max_records: 500, max_wait: Duration::from_millis(100) },
        }
    }
}
