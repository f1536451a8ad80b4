//! The `read_committed` consumers: one that follows the transactional topics and sometimes goes back, and one that
//! reads them from start to end after all transactions have ended.

use std::collections::BTreeMap;

use tidelog_client::{Assignment, Config, Consumed, Failure, IsolationLevel, OffsetSpec, Operation, Outcome, Progress};
use tidelog_properties::transactions::Partition;
use tidelog_protocol::id::Offset;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use super::{COPY_GROUP, RETRY_BACKOFF, checked_partitions};
use crate::scenario::TransactionSpec;
use crate::workload::incarnations::number;
use crate::workload::process::{CallResult, Process, Workload};

/// The share of the reader's turns in which it seeks backwards.
const SEEKS_PER_MILLE: u64 = 60;

pub(super) const READ_COMMITTED: Operation = Operation::SetIsolationLevel { level: IsolationLevel::ReadCommitted };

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
    fn advance(&mut self, records: &[Consumed], progress: Vec<Progress>, process: &Process) {
        process.history(|history| history.reads(records.len()));
        for (partition, next) in Self::of(progress).0 {
            let values = values(records, &partition);
            let from = self.0.insert(partition.clone(), next).unwrap_or(next);
            if from < next || !values.is_empty() {
                process.with(|cx| cx.transactions().polled(&partition, from..next, &values));
            }
        }
    }
}

/// The result of a read of some partitions up to their high watermarks.
#[derive(Default)]
pub(super) struct Scan {
    starts: Positions,
    positions: Positions,
    pub(super) records: Vec<Consumed>,
}

/// Reads partitions up to their high watermarks, and so waits for the transactions that are open below them. `call`
/// makes each call.
pub(super) async fn scan<E>(
    process: &Process,
    partitions: &[Partition],
    mut call: impl AsyncFnMut(Operation) -> Result<Outcome, E>,
) -> Result<Scan, E> {
    let mut ends = Vec::new();
    while let Some((topic, partition)) = partitions.get(ends.len()).cloned() {
        let level = IsolationLevel::ReadUncommitted;
        let list = Operation::ListOffsetsWithIsolation { topic, partition, at: OffsetSpec::Latest, level };
        if let Outcome::Offset { offset: Some(end), .. } = call(list).await? {
            ends.push(end.0);
        }
    }
    let mut scan = Scan::default();
    if let Outcome::Assigned { progress } = call(assign(partitions)).await? {
        scan.starts = Positions::of(progress);
        scan.positions = scan.starts.clone();
    }
    while partitions.iter().zip(&ends).any(|(partition, end)| scan.positions.0[partition] < *end) {
        let poll = Operation::Poll { max_records: 500, max_wait: Duration::from_millis(100) };
        if let Outcome::Polled { records, progress } = call(poll).await? {
            scan.positions.advance(&records, progress, process);
            scan.records.extend(records);
        }
    }
    Ok(scan)
}

/// Creates the consumer that follows the transactional topics during the fault phase.
pub(super) fn workload(spec: TransactionSpec, (config, rng): (Config, Rng)) -> Box<Workload> {
    let workload = Workload::new("read_committed consumer", config, Reader { spec, rng }, Reader::run);
    workload.until_drained().with_turns(spec.pause)
}

struct Reader {
    spec: TransactionSpec,
    rng: Rng,
}

impl Reader {
    async fn run(&mut self, process: Process) {
        process.waits_for("a call");
        let mut positions = Positions::default();
        while !process.is_draining() {
            if !process.shared(|shared| shared.transactions.has_topics) {
                process.rest(RETRY_BACKOFF).await;
                continue;
            }
            let partitions = checked_partitions(&self.spec, process.shared(|shared| shared.transactions.has_grown));
            let result = if positions.0.len() < partitions.len() {
                self.assign(&process, &partitions).await
            } else {
                process.call(self.draw_call(&positions)).await
            };
            let pause = if result.is_ok() { self.draw_pause() } else { RETRY_BACKOFF };
            match result {
                Ok(Outcome::Assigned { progress }) => positions = Positions::of(progress),
                Ok(Outcome::Polled { records, progress }) => positions.advance(&records, progress, &process),
                Ok(_) => {}
                Err(_) => positions = Positions::default(),
            }
            process.rest(pause).await;
        }
    }

    async fn assign(&mut self, process: &Process, partitions: &[Partition]) -> CallResult {
        let isolation = process.call(READ_COMMITTED);
        let assignment = process.call(assign(partitions));
        isolation.await?;
        // Saved runs number the turns, and one follows each call. This one has nothing to do.
        let _turn = process.wait(self.draw_pause());
        assignment.await
    }

    fn draw_pause(&mut self) -> u64 {
        self.rng.between(1, self.spec.pause / 2)
    }

    fn draw_call(&mut self, positions: &Positions) -> Operation {
        let seek = if self.rng.per_mille(SEEKS_PER_MILLE) { self.draw_seek(positions) } else { None };
        let max_records = self.rng.between(1, 300) as usize;
        seek.unwrap_or(Operation::Poll { max_records, max_wait: Duration::from_millis(300) })
    }

    /// Draws a seek to the start of a partition, or to an offset that may lie inside a transaction.
    fn draw_seek(&mut self, positions: &Positions) -> Option<Operation> {
        let nth = self.rng.below(positions.0.len() as u64) as usize;
        let ((topic, partition), position) = positions.0.iter().nth(nth)?;
        let from = match self.rng.per_mille(500) {
            true => OffsetSpec::Earliest,
            false => OffsetSpec::Offset(Offset(self.rng.below(position.unsigned_abs() + 1) as i64)),
        };
        Some(Operation::Seek { to: Assignment { topic: topic.clone(), partition: *partition, from } })
    }
}

/// Creates the consumer that reads every transactional partition to its end, and then the committed offsets of the copy
/// loop.
pub(super) fn final_reader(spec: TransactionSpec, has_grown: bool, mut config: Config) -> Box<Workload> {
    config.fetch_partition_max_bytes = config.fetch_partition_max_bytes.max(8_192);
    let partitions = checked_partitions(&spec, has_grown);
    let run = async move |(): &mut (), process: Process| {
        process.waits_for("the committed records and offsets of the transactional topics");
        while read_to_end(&process, &partitions, spec.copies).await.is_err() {
            process.wait(RETRY_BACKOFF).await;
        }
    };
    Workload::new("final read_committed consumer", config, (), run)
}

async fn read_to_end(process: &Process, partitions: &[Partition], has_copies: bool) -> Result<(), Failure> {
    process.call(READ_COMMITTED);
    let mut next_call_at = 0;
    let call = async |operation: Operation| {
        process.rest_until(next_call_at).await;
        let result = process.call(operation).await;
        next_call_at = process.time() + 1;
        result
    };
    let Scan { starts, positions, records } = scan(process, partitions, call).await?;
    process.wait(1).await;
    let mut offsets = BTreeMap::new();
    if has_copies
        && let Outcome::Positions { positions } =
            process.call(Operation::GroupPositions { group: COPY_GROUP.to_owned() }).await?
    {
        offsets.extend(positions.into_iter().map(|(topic, index, next)| ((topic, index), next.0)));
    }
    for partition in partitions {
        let range = starts.0[partition]..positions.0[partition];
        process.with(|cx| cx.transactions().read_to_end(partition, range, &values(&records, partition)));
    }
    process.with(|cx| cx.transactions().finish(offsets));
    Ok(())
}
