//! The consumer of the long-poll liveness check. It waits at the end of every partition in long fetches, and notes in
//! the shared state when it receives each record.

use std::collections::BTreeMap;

use tidelog_client::{Assignment, CallId, Config, Failure, OffsetSpec, Operation, Outcome};
use tidelog_properties::history::OpId;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::time::Duration;

use crate::workload::program::{PendingCalls, Program, WorkloadContext};

/// The delay before a retry, in microseconds.
const RETRY_BACKOFF: u64 = 100_000;

#[derive(Debug)]
enum Call {
    Assign,
    Poll(Vec<(String, i32, OpId)>),
}

#[derive(Debug)]
pub(super) struct LongPollConsumer {
    config: Config,
    wait: u64,
    pending: PendingCalls<Call>,
    positions: BTreeMap<(String, i32), i64>,
    from: OffsetSpec,
}

impl LongPollConsumer {
    pub(super) fn new(config: Config, wait: u64) -> Self {
        Self { config, wait, pending: PendingCalls::default(), positions: BTreeMap::new(), from: OffsetSpec::Latest }
    }
}

impl Program for LongPollConsumer {
    fn label(&self) -> String {
        "long-poll consumer".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if !self.pending.is_idle() {
            return;
        }
        if self.positions.is_empty() {
            let from = self.from;
            let all = cx.shared.partitions().into_iter();
            let partitions = all.map(|(topic, partition)| Assignment { topic, partition, from }).collect();
            self.pending.begin(Call::Assign, Operation::Assign { partitions }, cx);
            return;
        }
        let polls = self.positions.iter().map(|((topic, partition), from)| {
            (topic.clone(), *partition, cx.recorder.poll(topic, *partition, *from, false))
        });
        let (polls, max_wait) = (Call::Poll(polls.collect()), Duration::from_micros(self.wait));
        self.pending.begin(polls, Operation::Poll { max_records: 500, max_wait }, cx);
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        let pending = self.pending.end(call);
        cx.wake = Some(cx.now + 1);
        match (pending, result) {
            (Call::Assign, Ok(Outcome::Assigned { progress })) => {
                for at in &progress {
                    cx.recorder.assigned(&at.topic, at.partition);
                    if self.from == OffsetSpec::Earliest {
                        cx.shared.set_log_start(&at.topic, at.partition, at.position.0);
                    }
                }
                self.positions = progress.into_iter().map(|at| ((at.topic, at.partition), at.position.0)).collect();
            }
            (Call::Poll(polls), Ok(Outcome::Polled { records, progress })) => {
                self.positions = progress.into_iter().map(|at| ((at.topic, at.partition), at.position.0)).collect();
                for (topic, partition, op) in polls {
                    let Some(next) = self.positions.get(&(topic.clone(), partition)).copied() else {
                        panic!("the poll result has no position for {topic}-{partition}");
                    };
                    let here = records.iter().filter(|record| record.topic == topic && record.partition == partition);
                    cx.recorder.polled(op, here, next);
                }
                for record in records {
                    cx.shared.received((record.topic, record.partition, record.offset.0), cx.now);
                }
            }
            (pending, Ok(other)) => panic!("unexpected outcome for {pending:?}: {other:?}"),
            (pending, Err(failure)) => {
                cx.wake = Some(cx.now + RETRY_BACKOFF);
                if matches!(failure, Failure::Definite { error: ErrorCode::OffsetOutOfRange, .. }) {
                    // The records at its position have been deleted.
                    self.positions.clear();
                    self.from = OffsetSpec::Earliest;
                }
                match pending {
                    Call::Assign => {}
                    Call::Poll(polls) => {
                        polls.into_iter().for_each(|(_, _, op)| cx.recorder.fail_poll(op, &failure));
                    }
                }
            }
        }
    }

    fn drain(&mut self) {}

    fn idle(&self) -> bool {
        // It polls until the check ends, and never delays the run.
        true
    }

    fn ready(&self) -> bool {
        matches!(self.pending.first(), Some(Call::Poll(_)))
    }

    fn waiting_for(&self) -> String {
        "more records".to_owned()
    }
}
