//! A new consumer that runs at the end of a simulation. It lists the end offset of every partition, then reads each
//! from its start to that offset.

use std::collections::BTreeMap;

use tidelog_client::{Assignment, CallId, Config, Failure, OffsetSpec, Operation, Outcome};
use tidelog_properties::history::{self, OpId, Which};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::time::Duration;

use crate::workload::program::{PendingCalls, Program, WorkloadContext};

/// The delay before a retry, in microseconds.
const RETRY_BACKOFF: u64 = 200_000;

type PartitionName = (String, i32);

#[derive(Debug)]
enum Call {
    End(PartitionName, OpId),
    Assign,
    Poll(Vec<(PartitionName, OpId)>),
}

#[derive(Debug)]
pub(super) struct FinalReader {
    config: Config,
    topic_partitions: Option<Vec<PartitionName>>,
    ends: BTreeMap<PartitionName, i64>,
    positions: BTreeMap<PartitionName, i64>,
    /// Whether retention deleted records at the reader's position, and no poll has yet recorded the new position in the
    /// history.
    overtaken: bool,
    pending: PendingCalls<Call>,
    last_failure: String,
}

impl FinalReader {
    pub(super) fn new(config: Config) -> Self {
        Self {
            config,
            topic_partitions: None,
            ends: BTreeMap::new(),
            positions: BTreeMap::new(),
            overtaken: false,
            pending: PendingCalls::default(),
            last_failure: "no call has failed".to_owned(),
        }
    }

    fn unfinished(&self) -> Option<PartitionName> {
        let behind = |(topic_partition, end): &(&PartitionName, &i64)| {
            self.positions.get(*topic_partition).is_none_or(|at| at < end)
        };
        self.ends.iter().find(behind).map(|(topic_partition, _)| topic_partition.clone())
    }
}

impl Program for FinalReader {
    fn label(&self) -> String {
        "final consumer".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if !self.pending.is_idle() {
            return;
        }
        let topic_partitions = self.topic_partitions.get_or_insert_with(|| cx.shared.partitions()).clone();
        let (pending, operation) = if let Some(topic_partition) =
            topic_partitions.iter().find(|topic_partition| !self.ends.contains_key(*topic_partition))
        {
            let op = cx.recorder.offsets(&topic_partition.0, topic_partition.1, Which::Latest);
            let (topic, partition) = topic_partition.clone();
            let at = OffsetSpec::Latest;
            (Call::End(topic_partition.clone(), op), Operation::ListOffsets { topic, partition, at })
        } else if self.positions.is_empty() && !topic_partitions.is_empty() {
            let from = OffsetSpec::Earliest;
            let partitions =
                topic_partitions.into_iter().map(|(topic, partition)| Assignment { topic, partition, from }).collect();
            (Call::Assign, Operation::Assign { partitions })
        } else if self.overtaken || self.unfinished().is_some() {
            let polls = self
                .positions
                .iter()
                .map(|(topic_partition, from)| {
                    (topic_partition.clone(), cx.recorder.poll(&topic_partition.0, topic_partition.1, *from, true))
                })
                .collect();
            let operation = Operation::Poll { max_records: 500, max_wait: Duration::from_millis(200) };
            (Call::Poll(polls), operation)
        } else {
            return;
        };
        self.pending.begin(pending, operation, cx);
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        let pending = self.pending.end(call);
        cx.wake = Some(cx.now + 1);
        match (pending, result) {
            (Call::End(topic_partition, op), Ok(Outcome::Offset { offset, timestamp, .. })) => {
                let outcome = history::Outcome::Offsets {
                    offset: offset.map(|offset| offset.0),
                    timestamp: timestamp.map(|timestamp| timestamp.0),
                };
                cx.recorder.end(op, outcome);
                if let Some(end) = offset {
                    self.ends.insert(topic_partition, end.0);
                }
            }
            (Call::Assign, Ok(Outcome::Assigned { progress })) => {
                for at in &progress {
                    cx.recorder.assigned(&at.topic, at.partition);
                }
                self.positions = progress.into_iter().map(|at| ((at.topic, at.partition), at.position.0)).collect();
            }
            (Call::Poll(polls), Ok(Outcome::Polled { records, progress })) => {
                self.overtaken = false;
                self.positions = progress.into_iter().map(|at| ((at.topic, at.partition), at.position.0)).collect();
                for (topic_partition, op) in polls {
                    let Some(next) = self.positions.get(&topic_partition).copied() else {
                        panic!("the poll result has no position for {topic_partition:?}");
                    };
                    let here = records
                        .iter()
                        .filter(|record| record.topic == topic_partition.0 && record.partition == topic_partition.1);
                    cx.recorder.polled(op, here, next);
                }
            }
            (pending, Ok(other)) => panic!("unexpected outcome for {pending:?}: {other:?}"),
            (pending, Err(failure)) => {
                self.last_failure = failure.to_string();
                cx.wake = Some(cx.now + RETRY_BACKOFF);
                if matches!(failure, Failure::Definite { error: ErrorCode::OffsetOutOfRange, .. }) {
                    // The records at its position have been deleted.
                    self.positions.clear();
                    self.overtaken = true;
                }
                let ops: Vec<OpId> = match pending {
                    Call::End(_, op) => vec![op],
                    Call::Assign => Vec::new(),
                    Call::Poll(polls) => polls.into_iter().map(|(_, op)| op).collect(),
                };
                ops.into_iter().for_each(|op| cx.recorder.fail_poll(op, &failure));
            }
        }
    }

    fn drain(&mut self) {}

    fn idle(&self) -> bool {
        let known =
            self.topic_partitions.as_ref().is_some_and(|topic_partitions| topic_partitions.len() == self.ends.len());
        known && self.pending.is_idle() && !self.overtaken && self.unfinished().is_none()
    }

    fn waiting_for(&self) -> String {
        let description = match self.unfinished() {
            Some((topic, partition)) => format!("the records of {topic}-{partition}"),
            None => "the end offsets of the partitions".to_owned(),
        };
        format!("{description} (final reader; {})", self.last_failure)
    }
}
