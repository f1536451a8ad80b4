//! The final read of a lab run. It reads the committed records of one partition after another, so that a partition
//! without a majority does not hide the others.

use std::collections::VecDeque;

use tidelog_client::{Assignment, CallId, Config, Consumed, Failure, IsolationLevel, OffsetSpec, Operation, Outcome};
use tidelog_protocol::time::{Duration, Timestamp};

use super::RETRY_BACKOFF;
use crate::scenario::lab::LabSpec;
use crate::workload::ledger::{Partition, SendResult};
use crate::workload::program::{PendingCalls, Program, WorkloadContext};

#[derive(Clone, Copy, Debug)]
enum Step {
    SetIsolation,
    FindEnd,
    Assign { end: i64 },
    Poll { start: i64, position: i64, end: i64 },
}

#[derive(Debug)]
struct Unread {
    topic: String,
    partition: Partition,
    /// The offset up to which an earlier attempt has counted the records.
    counted: i64,
}

#[derive(Debug)]
pub(super) struct FinalRead {
    config: Config,
    left: VecDeque<Unread>,
    /// Whether a partition that fails is skipped instead of retried.
    gives_up: bool,
    step: Step,
    pending: PendingCalls<()>,
    last_failure: Option<Failure>,
}

impl FinalRead {
    pub(super) fn new(config: Config, spec: &LabSpec) -> Self {
        let partitions = spec.topics.iter().enumerate().flat_map(|(position, topic)| {
            (0..topic.partitions).map(move |index| Unread {
                topic: topic.name.clone(),
                partition: (position, index),
                counted: 0,
            })
        });
        Self {
            config: Config { fetch_max_wait: Duration::from_millis(10), ..config },
            left: partitions.collect(),
            gives_up: spec.allow_data_loss,
            step: Step::SetIsolation,
            pending: PendingCalls::default(),
            last_failure: None,
        }
    }

    /// Passes the lab's own records to the ledger and to the history.
    fn on_records(&mut self, mut records: Vec<Consumed>, from: i64, next: i64, cx: &mut WorkloadContext<'_>) {
        let Unread { topic, partition, counted } = &mut self.left[0];
        let ledger = &mut cx.shared.lab;
        records.retain_mut(|record| {
            let Some(id) = ledger.identify(partition.0, record) else { return false };
            if record.offset.0 >= *counted {
                ledger.entries.entry(id).and_modify(|entry| entry.copies += 1);
                ledger.stored.push((id, record.offset.0));
            }
            // With `acks = 0`, this is the first news of the record's offset.
            if matches!(ledger.entries[&id].result, Some((_, SendResult::Acknowledged(None)))) {
                ledger.expect_offset(*partition, record.offset.0);
            }
            // The history has no timestamp for a send, because the client or the broker chooses it.
            record.timestamp = Timestamp(0);
            true
        });
        *counted = next.max(*counted);
        let op = cx.recorder.poll(topic, partition.1, from, true);
        cx.recorder.polled(op, records.iter(), next);
    }

    /// Returns the step that follows a successful call.
    fn on_outcome(&mut self, outcome: Outcome, cx: &mut WorkloadContext<'_>) -> Step {
        match (self.step, outcome) {
            (Step::FindEnd, Outcome::Offset { offset: Some(end), .. }) => Step::Assign { end: end.0 },
            (Step::Assign { end }, Outcome::Assigned { progress }) => {
                cx.recorder.assigned(&self.left[0].topic, self.left[0].partition.1);
                let start = progress[0].position.0;
                Step::Poll { start, position: start, end }
            }
            (Step::Poll { start, position, end }, Outcome::Polled { records, progress }) => {
                let next = progress[0].position.0;
                self.on_records(records, position, next, cx);
                if next < end {
                    return Step::Poll { start, position: next, end };
                }
                cx.shared.lab.log_starts.extend(self.left.pop_front().map(|read| (read.partition, start)));
                Step::FindEnd
            }
            _ => Step::FindEnd,
        }
    }
}

impl Program for FinalRead {
    fn label(&self) -> String {
        "final consumer".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        let Some(unread) = self.left.front() else { return };
        let topic = unread.topic.clone();
        let partition = unread.partition.1;
        let operation = match self.step {
            Step::SetIsolation => Operation::SetIsolationLevel { level: IsolationLevel::ReadCommitted },
            // The markers of a committed transaction may still be on their way, so the read ends at the high watermark.
            Step::FindEnd => {
                let level = IsolationLevel::ReadUncommitted;
                Operation::ListOffsetsWithIsolation { topic, partition, at: OffsetSpec::Latest, level }
            }
            Step::Assign { .. } => {
                Operation::Assign { partitions: vec![Assignment { topic, partition, from: OffsetSpec::Earliest }] }
            }
            Step::Poll { position, end, .. } => {
                let max_wait = Duration::from_millis(if position < end { 200 } else { 0 });
                Operation::Poll { max_records: 5_000, max_wait }
            }
        };
        self.pending.begin((), operation, cx);
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        self.pending.end(call);
        cx.wake = Some(if result.is_ok() { cx.now } else { cx.now + RETRY_BACKOFF });
        match result {
            Ok(outcome) => self.step = self.on_outcome(outcome, cx),
            Err(failure) => {
                self.last_failure = Some(failure);
                self.step = Step::FindEnd;
                if self.gives_up {
                    self.left.pop_front();
                }
            }
        }
    }

    fn drain(&mut self) {}

    fn idle(&self) -> bool {
        self.left.is_empty()
    }

    fn waiting_for(&self) -> String {
        let name = self.left.front().map(|it| format!("{}-{}", it.topic, it.partition.1)).unwrap_or_default();
        super::waiting_for(&format!("the records of {name}"), &self.label(), self.last_failure.as_ref())
    }
}
