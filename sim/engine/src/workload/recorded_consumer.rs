//! The calls of a consumer without a group, each recorded in the history.

use std::collections::BTreeMap;

use tidelog_client::{Assignment, Consumed, Failure, OffsetSpec, Operation, Outcome, Progress};
use tidelog_properties::history::{self, Which};
use tidelog_properties::transactions::Partition;
use tidelog_protocol::id::Offset;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::time::{Duration, Timestamp};

use super::process::Process;

#[derive(Default)]
pub(super) struct RecordedConsumer {
    /// The position in each assigned partition. Empty if the consumer needs a new assignment.
    pub(super) positions: BTreeMap<Partition, i64>,
    /// Whether its polls are the final read of the history.
    pub(super) is_final: bool,
}

impl RecordedConsumer {
    /// Replaces the assignment.
    pub(super) async fn assign(
        &mut self,
        process: &Process,
        partitions: Vec<Partition>,
        from: OffsetSpec,
    ) -> Result<(), Failure> {
        let partitions = partitions.into_iter().map(|(topic, partition)| Assignment { topic, partition, from });
        self.assign_each(process, partitions.collect()).await
    }

    /// Restores the assignment and the positions after a restart.
    pub(super) async fn resume(&mut self, process: &Process) -> Result<(), Failure> {
        let mut partitions = Vec::new();
        for ((topic, partition), position) in self.positions.clone() {
            partitions.push(Assignment { topic, partition, from: OffsetSpec::Offset(Offset(position)) });
        }
        self.assign_each(process, partitions).await
    }

    async fn assign_each(&mut self, process: &Process, partitions: Vec<Assignment>) -> Result<(), Failure> {
        self.positions.clear();
        let progress = match process.call(Operation::Assign { partitions }).await? {
            Outcome::Assigned { progress } => progress,
            other => panic!("unexpected outcome for an assignment: {other:?}"),
        };
        // A failed call assigns nothing, so the history records only successes.
        for at in &progress {
            process.history(|history| history.assigned(&at.topic, at.partition));
        }
        self.set_positions(progress);
        Ok(())
    }

    pub(super) async fn seek(&mut self, process: &Process, to: Assignment) -> Result<(), Failure> {
        let result = process.call(Operation::Seek { to: to.clone() }).await;
        match result.inspect_err(|_| self.positions.clear())? {
            Outcome::Assigned { progress } => self.set_positions(progress),
            other => panic!("unexpected outcome for a seek: {other:?}"),
        }
        let offset = if let OffsetSpec::Offset(Offset(offset)) = to.from { offset } else { -1 };
        process.history(|history| history.seeked(&to.topic, to.partition, offset));
        Ok(())
    }

    /// Polls once. If a position is out of range, the call fails and the assignment is lost.
    pub(super) async fn poll(
        &mut self,
        process: &Process,
        max_records: usize,
        max_wait: Duration,
    ) -> Result<Vec<Consumed>, Failure> {
        let mut polls = Vec::new();
        for (partition, from) in &self.positions {
            let op = process.history(|history| history.poll(&partition.0, partition.1, *from, self.is_final));
            polls.push((partition.clone(), op));
        }
        match process.call(Operation::Poll { max_records, max_wait }).await {
            Ok(Outcome::Polled { records, progress }) => {
                self.set_positions(progress);
                for (partition, op) in polls {
                    let (topic, index) = &partition;
                    let Some(next) = self.positions.get(&partition) else {
                        panic!("the poll result has no position for {topic}-{index}");
                    };
                    let here = records.iter().filter(|record| record.topic == *topic && record.partition == *index);
                    process.history(|history| history.polled(op, here, *next));
                }
                Ok(records)
            }
            Ok(other) => panic!("unexpected outcome for a poll: {other:?}"),
            Err(failure) => {
                for (_, op) in polls {
                    process.history(|history| history.fail_poll(op, &failure));
                }
                if matches!(failure, Failure::Definite { error: ErrorCode::OffsetOutOfRange, .. }) {
                    self.positions.clear();
                }
                Err(failure)
            }
        }
    }

    fn set_positions(&mut self, progress: Vec<Progress>) {
        self.positions = progress.into_iter().map(|at| ((at.topic, at.partition), at.position.0)).collect();
    }
}

/// Lists an offset of a partition. The result is `None` if the partition has no such offset.
pub(super) async fn list_offset(
    process: &Process,
    (topic, partition): Partition,
    which: Which,
) -> Result<Option<i64>, Failure> {
    let at = match which {
        Which::Earliest => OffsetSpec::Earliest,
        Which::Latest => OffsetSpec::Latest,
        Which::Time(time) => OffsetSpec::Timestamp(Timestamp(time)),
    };
    let op = process.history(|history| history.offsets(&topic, partition, which));
    match process.call(Operation::ListOffsets { topic, partition, at }).await {
        Ok(Outcome::Offset { offset, timestamp, .. }) => {
            let offset = offset.map(|offset| offset.0);
            let timestamp = timestamp.map(|timestamp| timestamp.0);
            process.history(|history| history.end(op, history::Outcome::Offsets { offset, timestamp }));
            Ok(offset)
        }
        Ok(other) => panic!("unexpected outcome for a ListOffsets call: {other:?}"),
        Err(failure) => {
            process.history(|history| history.fail(op, &failure));
            Err(failure)
        }
    }
}
