//! The `read_committed` consumers: one that follows the transactional topics and sometimes goes back, and one that
//! reads them from start to end after all transactions have ended.

use std::collections::BTreeMap;

use tidelog_client::{
    Assignment, CallId, Config, Consumed, Failure, IsolationLevel, OffsetSpec, Operation, Outcome, Progress,
};
use tidelog_properties::transactions::Partition;
use tidelog_protocol::id::Offset;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use super::{COPY_GROUP, RETRY_BACKOFF, checked_partitions};
use crate::scenario::TransactionSpec;
use crate::workload::incarnations::number;
use crate::workload::program::{PendingCalls, Program, WorkloadContext, config_for_incarnation};

/// The share of the reader's turns in which it seeks backwards.
const SEEKS_PER_MILLE: u64 = 60;

const READ_COMMITTED: Operation = Operation::SetIsolationLevel { level: IsolationLevel::ReadCommitted };

/// Returns the offset and the unique value of each transactional record of a partition.
fn values(records: &[Consumed], (topic, index): &Partition) -> Vec<(i64, u64)> {
    let here = records.iter().filter(|record| record.partition == *index && record.topic == *topic);
    here.filter_map(|record| Some((record.offset.0, number(record.value.as_deref())?))).collect()
}

fn assign(partitions: &[Partition]) -> Operation {
    let from_start = |(topic, partition): Partition| Assignment { topic, partition, from: OffsetSpec::Earliest };
    Operation::Assign { partitions: partitions.iter().cloned().map(from_start).collect() }
}

/// A consumer's position in each assigned partition.
#[derive(Clone, Debug, Default)]
struct Positions(BTreeMap<Partition, i64>);

impl Positions {
    fn of(progress: Vec<Progress>) -> Self {
        Self(progress.into_iter().map(|at| ((at.topic, at.partition), at.position.0)).collect())
    }

    /// Reports a poll to the checker, and moves the positions.
    fn advance(&mut self, records: &[Consumed], progress: Vec<Progress>, cx: &mut WorkloadContext<'_>) {
        cx.recorder.reads(records.len());
        for (partition, next) in Self::of(progress).0 {
            let values = values(records, &partition);
            let from = self.0.insert(partition.clone(), next).unwrap_or(next);
            if from < next || !values.is_empty() {
                cx.transactions().polled(&partition, from..next, &values);
            }
        }
    }
}

/// A read of some partitions up to their high watermarks, which waits for the transactions that are open below them.
#[derive(Debug)]
pub(super) struct Scan {
    partitions: Vec<Partition>,
    /// The high watermarks of the first of `partitions`.
    ends: Vec<i64>,
    starts: Positions,
    positions: Positions,
    records: Vec<Consumed>,
}

impl Scan {
    pub(super) fn new(partitions: Vec<Partition>) -> Self {
        let (starts, positions) = Default::default();
        Self { partitions, ends: Vec::new(), starts, positions, records: Vec::new() }
    }

    /// Returns the next call, or `None` if the read is complete.
    pub(super) fn next(&self) -> Option<Operation> {
        if let Some((topic, partition)) = self.partitions.get(self.ends.len()).cloned() {
            let (at, level) = (OffsetSpec::Latest, IsolationLevel::ReadUncommitted);
            return Some(Operation::ListOffsetsWithIsolation { topic, partition, at, level });
        }
        if self.positions.0.is_empty() {
            return Some(assign(&self.partitions));
        }
        let is_behind = self.partitions.iter().zip(&self.ends).any(|(it, end)| self.positions.0[it] < *end);
        is_behind.then_some(Operation::Poll { max_records: 500, max_wait: Duration::from_millis(100) })
    }

    /// Handles the outcome of a call. After a failure, the read must start again.
    pub(super) fn completed(&mut self, outcome: Outcome, cx: &mut WorkloadContext<'_>) {
        match outcome {
            Outcome::Offset { offset, .. } => self.ends.extend(offset.map(|end| end.0)),
            Outcome::Assigned { progress } => {
                self.positions = Positions::of(progress);
                self.starts = self.positions.clone();
            }
            Outcome::Polled { records, progress } => {
                self.positions.advance(&records, progress, cx);
                self.records.extend(records);
            }
            _ => {}
        }
    }

    pub(super) fn records(&self) -> &[Consumed] {
        &self.records
    }
}

/// Follows the transactional topics during the fault phase.
#[derive(Debug)]
pub(super) struct Reader {
    spec: TransactionSpec,
    config: Config,
    rng: Rng,
    pending: PendingCalls<()>,
    positions: Positions,
    draining: bool,
}

impl Reader {
    pub(super) fn new(spec: TransactionSpec, (config, rng): (Config, Rng)) -> Self {
        Self { spec, config, rng, pending: PendingCalls::default(), positions: Positions::default(), draining: false }
    }

    /// Draws a seek to the start of a partition, or to an offset that may lie inside a transaction.
    fn seek(&mut self) -> Option<Operation> {
        let nth = self.rng.below(self.positions.0.len() as u64) as usize;
        let ((topic, partition), position) = self.positions.0.iter().nth(nth)?;
        let from = match self.rng.per_mille(500) {
            true => OffsetSpec::Earliest,
            false => OffsetSpec::Offset(Offset(self.rng.below(position.unsigned_abs() + 1) as i64)),
        };
        Some(Operation::Seek { to: Assignment { topic: topic.clone(), partition: *partition, from } })
    }
}

impl Program for Reader {
    fn label(&self) -> String {
        "read_committed consumer".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn restarted(&mut self, incarnation: u64) -> Config {
        (self.pending, self.positions) = Default::default();
        config_for_incarnation(&self.config, incarnation)
    }

    fn pause(&self) -> Option<u64> {
        Some(self.spec.pause)
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if self.draining || !self.pending.is_idle() {
            return;
        }
        let partitions = checked_partitions(&self.spec, cx.shared.transactions.has_grown);
        if !cx.shared.transactions.has_topics {
            cx.wake = Some(cx.now + RETRY_BACKOFF);
        } else if self.positions.0.len() < partitions.len() {
            self.pending.begin((), READ_COMMITTED, cx);
            self.pending.begin((), assign(&partitions), cx);
        } else {
            let seek = if self.rng.per_mille(SEEKS_PER_MILLE) { self.seek() } else { None };
            let (max_records, max_wait) = (self.rng.between(1, 300) as usize, Duration::from_millis(300));
            self.pending.begin((), seek.unwrap_or(Operation::Poll { max_records, max_wait }), cx);
        }
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        self.pending.end(call);
        cx.wake = Some(cx.now + if result.is_ok() { self.rng.between(1, self.spec.pause / 2) } else { RETRY_BACKOFF });
        match result {
            Ok(Outcome::Assigned { progress }) => self.positions = Positions::of(progress),
            Ok(Outcome::Polled { records, progress }) => self.positions.advance(&records, progress, cx),
            Ok(_) => {}
            Err(_) => self.positions = Positions::default(),
        }
    }

    fn drain(&mut self) {
        self.draining = true;
    }

    fn idle(&self) -> bool {
        self.draining && self.pending.is_idle()
    }

    fn waiting_for(&self) -> String {
        "a call of the read_committed consumer".to_owned()
    }
}

/// Reads every transactional partition to its end, and then the committed offsets of the copy loop.
#[derive(Debug)]
pub(super) struct FinalReader {
    spec: TransactionSpec,
    config: Config,
    pending: PendingCalls<()>,
    scan: Scan,
    last_failure: String,
    finished: bool,
}

impl FinalReader {
    pub(super) fn new(spec: TransactionSpec, has_grown: bool, mut config: Config) -> Self {
        config.fetch_partition_max_bytes = config.fetch_partition_max_bytes.max(8_192);
        let scan = Scan::new(checked_partitions(&spec, has_grown));
        let last_failure = "no call has failed".to_owned();
        Self { spec, config, pending: PendingCalls::default(), scan, last_failure, finished: false }
    }

    fn finish(&mut self, offsets: Vec<(String, i32, Offset)>, cx: &mut WorkloadContext<'_>) {
        let Scan { partitions, starts, positions, records, .. } = &self.scan;
        for partition in partitions {
            let range = starts.0[partition]..positions.0[partition];
            cx.transactions().read_to_end(partition, range, &values(records, partition));
        }
        cx.transactions().finish(offsets.into_iter().map(|(topic, index, next)| ((topic, index), next.0)).collect());
        self.finished = true;
    }
}

impl Program for FinalReader {
    fn label(&self) -> String {
        "final read_committed consumer".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if self.finished || !self.pending.is_idle() {
            return;
        }
        if self.scan.ends.is_empty() {
            self.pending.begin((), READ_COMMITTED, cx);
        }
        let offsets = self.spec.copies.then(|| Operation::GroupPositions { group: COPY_GROUP.to_owned() });
        match self.scan.next().or(offsets) {
            Some(operation) => self.pending.begin((), operation, cx),
            None => self.finish(Vec::new(), cx),
        }
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        self.pending.end(call);
        cx.wake = Some(cx.now + if result.is_ok() { 1 } else { RETRY_BACKOFF });
        match result {
            Ok(Outcome::Positions { positions }) => self.finish(positions, cx),
            Ok(outcome) => self.scan.completed(outcome, cx),
            Err(failure) => {
                (self.scan, self.last_failure) = (Scan::new(self.scan.partitions.clone()), failure.to_string());
            }
        }
    }

    fn drain(&mut self) {}

    fn idle(&self) -> bool {
        self.finished
    }

    fn waiting_for(&self) -> String {
        format!("the committed records and offsets of the transactional topics ({})", self.last_failure)
    }
}
