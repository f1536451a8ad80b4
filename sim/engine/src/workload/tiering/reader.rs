//! Reads and searches old records of any topic, from offsets and times that it draws.

use tidelog_client::{Assignment, CallId, Config, Failure, IsolationLevel, OffsetSpec, Operation, Outcome};
use tidelog_protocol::id::Offset;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::{Duration, Timestamp};

use crate::scenario::SECOND;
use crate::workload::program::{PendingCalls, Program, WorkloadContext, config_for_incarnation};

/// The longest pause between two calls, in microseconds.
const PAUSE_MAX: u64 = SECOND / 6;
/// The most partitions that one fetch reads.
const PARTITIONS_MAX: u64 = 3;

#[derive(Debug)]
pub(super) struct HistoryReader {
    config: Config,
    rng: Rng,
    pending: PendingCalls<()>,
    partitions: Vec<(String, i32)>,
    /// The assigned partitions, each with its position.
    positions: Vec<(String, i32, i64)>,
    is_draining: bool,
}

impl HistoryReader {
    pub(super) fn new((mut config, rng): (Config, Rng)) -> Self {
        config.delivery_timeout = Duration::from_secs(2);
        let pending = PendingCalls::default();
        Self { config, rng, pending, partitions: Vec::new(), positions: Vec::new(), is_draining: false }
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

    fn next_call(&mut self, wall: Timestamp) -> Operation {
        if self.partitions.is_empty() || self.rng.per_mille(60) {
            return Operation::Describe { topics: None };
        }
        let Some((topic, partition, position)) = self.rng.pick(&self.positions).cloned() else { return self.assign() };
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

impl Program for HistoryReader {
    fn label(&self) -> String {
        "reader of old records".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn restarted(&mut self, incarnation: u64) -> Config {
        self.pending = PendingCalls::default();
        self.positions.clear();
        config_for_incarnation(&self.config, incarnation)
    }

    fn pause(&self) -> Option<u64> {
        Some(PAUSE_MAX)
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if self.pending.is_idle() && !self.is_draining {
            let operation = self.next_call(cx.clocks.wall);
            self.pending.begin((), operation, cx);
        }
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        self.pending.end(call);
        cx.wake = Some(cx.now + self.rng.between(1, PAUSE_MAX));
        match result {
            Ok(Outcome::Cluster { topics, .. }) => {
                let external = topics.iter().filter(|topic| !topic.name.starts_with("__"));
                let all =
                    external.flat_map(|topic| topic.partitions.iter().map(|it| (topic.name.clone(), it.partition)));
                self.partitions = all.collect();
            }
            Ok(Outcome::Assigned { progress } | Outcome::Polled { progress, .. }) => {
                self.positions = progress.into_iter().map(|at| (at.topic, at.partition, at.position.0)).collect();
            }
            Ok(_) => {}
            Err(_) => self.positions.clear(),
        }
    }

    fn drain(&mut self) {
        self.is_draining = true;
    }

    fn idle(&self) -> bool {
        self.is_draining && self.pending.is_idle()
    }

    fn waiting_for(&self) -> String {
        "a call of the reader of old records".to_owned()
    }
}
