//! A consumer without a group. It assigns itself partitions and polls them, and sometimes seeks or lists offsets.

use std::collections::BTreeMap;

use tidelog_client::{Assignment, CallId, Config, Failure, OffsetSpec, Operation, Outcome, Progress};
use tidelog_properties::history::{self, OpId, Which};
use tidelog_protocol::id::Offset;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::{Duration, Timestamp};

use crate::scenario::ConsumerSpec;
use crate::workload::program::{PendingCalls, Program, WorkloadContext, config_for_incarnation};

/// The delay before a retry, in microseconds.
const RETRY_BACKOFF: u64 = 150_000;
/// The share of turns in which the consumer replaces its assignment.
const REASSIGN_PER_MILLE: u64 = 4;

#[derive(Debug)]
enum Call {
    Assign,
    Seek { topic: String, partition: i32, offset_hint: i64 },
    Poll(Vec<(String, i32, OpId)>),
    Offsets(OpId),
}

#[derive(Debug)]
pub(super) struct Consumer {
    spec: ConsumerSpec,
    /// The maximum wait of a poll in microseconds, if the consumer uses long timeouts.
    max_poll_wait: Option<u64>,
    config: Config,
    rng: Rng,
    pending: PendingCalls<Call>,
    positions: BTreeMap<(String, i32), i64>,
    known_partitions: usize,
    /// Whether the consumer was restarted and has yet to restore its positions.
    resumes: bool,
    draining: bool,
}

fn positions_of(progress: &[Progress]) -> BTreeMap<(String, i32), i64> {
    progress.iter().map(|at| ((at.topic.clone(), at.partition), at.position.0)).collect()
}

impl Consumer {
    pub(super) fn new(spec: ConsumerSpec, max_poll_wait: Option<u64>, config: Config, rng: Rng) -> Self {
        Self {
            spec,
            max_poll_wait,
            config,
            rng,
            pending: PendingCalls::default(),
            positions: BTreeMap::new(),
            known_partitions: 0,
            resumes: false,
            draining: false,
        }
    }

    fn assign(&mut self, cx: &mut WorkloadContext<'_>) {
        let all = cx.shared.partitions();
        self.known_partitions = all.len();
        let mut chosen: Vec<(String, i32)> = all.iter().filter(|_| self.rng.per_mille(700)).cloned().collect();
        if chosen.is_empty() {
            chosen.extend(self.rng.pick(&all).cloned());
        }
        if chosen.is_empty() {
            return;
        }
        let from = if self.rng.per_mille(850) { OffsetSpec::Earliest } else { OffsetSpec::Latest };
        let partitions = chosen.into_iter().map(|(topic, partition)| Assignment { topic, partition, from }).collect();
        self.positions.clear();
        self.pending.begin(Call::Assign, Operation::Assign { partitions }, cx);
    }

    /// Restores the assignment and the positions of the previous incarnation.
    fn resume(&mut self, cx: &mut WorkloadContext<'_>) {
        let positions = std::mem::take(&mut self.positions);
        let from = |at| OffsetSpec::Offset(Offset(at));
        let partitions = positions
            .into_iter()
            .map(|((topic, partition), at)| Assignment { topic, partition, from: from(at) })
            .collect();
        self.pending.begin(Call::Assign, Operation::Assign { partitions }, cx);
    }

    fn poll(&mut self, cx: &mut WorkloadContext<'_>) {
        let polls = self
            .positions
            .iter()
            .map(|((topic, partition), from)| {
                (topic.clone(), *partition, cx.recorder.poll(topic, *partition, *from, false))
            })
            .collect();
        let max_records = self.rng.between(1, 200) as usize;
        let max_wait = match self.max_poll_wait {
            Some(longest) => Duration::from_micros(self.rng.between(longest / 10, longest)),
            None => Duration::from_millis(self.rng.between(10, 300)),
        };
        self.pending.begin(Call::Poll(polls), Operation::Poll { max_records, max_wait }, cx);
    }

    /// Picks an assigned partition, and returns it with its position.
    fn some_partition(&mut self) -> Option<((String, i32), i64)> {
        let nth = self.rng.below(self.positions.len() as u64) as usize;
        self.positions.iter().nth(nth).map(|(topic_partition, at)| (topic_partition.clone(), *at))
    }

    fn seek(&mut self, cx: &mut WorkloadContext<'_>) {
        let Some(((topic, partition), at)) = self.some_partition() else {
            return;
        };
        let (offset_hint, from) = match self.rng.below(4) {
            0 => (-1, OffsetSpec::Earliest),
            1 => (-1, OffsetSpec::Latest),
            _ => {
                let to = self.rng.below(at.max(0) as u64 + 1) as i64;
                (to, OffsetSpec::Offset(Offset(to)))
            }
        };
        let pending = Call::Seek { topic: topic.clone(), partition, offset_hint };
        let to = Assignment { topic, partition, from };
        self.pending.begin(pending, Operation::Seek { to }, cx);
    }

    fn list_offsets(&mut self, cx: &mut WorkloadContext<'_>) {
        let Some(((topic, partition), _)) = self.some_partition() else {
            return;
        };
        let (which, at) = match self.rng.below(4) {
            0 => (Which::Earliest, OffsetSpec::Earliest),
            1 | 2 => (Which::Latest, OffsetSpec::Latest),
            _ => {
                let time = cx.clocks.wall.0 - self.rng.below(20_000) as i64;
                (Which::Time(time), OffsetSpec::Timestamp(Timestamp(time)))
            }
        };
        let op = cx.recorder.offsets(&topic, partition, which);
        self.pending.begin(Call::Offsets(op), Operation::ListOffsets { topic, partition, at }, cx);
    }
}

impl Program for Consumer {
    fn label(&self) -> String {
        "consumer".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn restarted(&mut self, incarnation: u64) -> Config {
        self.pending = PendingCalls::default();
        self.resumes = true;
        config_for_incarnation(&self.config, incarnation)
    }

    fn pause(&self) -> Option<u64> {
        Some(self.spec.pause)
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if !self.pending.is_idle() || self.draining {
            return;
        }
        let partitions = cx.shared.partitions().len();
        if std::mem::take(&mut self.resumes) && !self.positions.is_empty() {
            self.resume(cx);
        } else if self.positions.is_empty()
            || (self.known_partitions < partitions && self.rng.per_mille(100))
            || self.rng.per_mille(REASSIGN_PER_MILLE)
        {
            self.assign(cx);
        } else if self.rng.per_mille(self.spec.seeks) {
            self.seek(cx);
        } else if self.rng.per_mille(self.spec.asks) {
            self.list_offsets(cx);
        } else {
            self.poll(cx);
        }
        if self.pending.is_idle() {
            cx.wake = Some(cx.now + RETRY_BACKOFF);
        }
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        let pending = self.pending.end(call);
        let mut pause = self.rng.between(1, self.spec.pause);
        match (pending, result) {
            (Call::Assign, Ok(Outcome::Assigned { progress })) => {
                // A failed call assigns nothing, so the history records only successes.
                for at in &progress {
                    cx.recorder.assigned(&at.topic, at.partition);
                }
                self.positions = positions_of(&progress);
            }
            (Call::Seek { topic, partition, offset_hint }, Ok(Outcome::Assigned { progress })) => {
                cx.recorder.seeked(&topic, partition, offset_hint);
                self.positions = positions_of(&progress);
            }
            (Call::Poll(polls), Ok(Outcome::Polled { records, progress })) => {
                self.positions = positions_of(&progress);
                for (topic, partition, op) in polls {
                    let next = self.positions.get(&(topic.clone(), partition)).copied();
                    let Some(next) = next else {
                        panic!("the poll result has no position for {topic}-{partition}");
                    };
                    let here = records.iter().filter(|record| record.topic == topic && record.partition == partition);
                    cx.recorder.polled(op, here, next);
                }
            }
            (Call::Offsets(op), Ok(Outcome::Offset { offset, timestamp, .. })) => {
                let outcome = history::Outcome::Offsets {
                    offset: offset.map(|offset| offset.0),
                    timestamp: timestamp.map(|timestamp| timestamp.0),
                };
                cx.recorder.end(op, outcome);
            }
            (pending, Ok(other)) => panic!("unexpected outcome for {pending:?}: {other:?}"),
            (pending, Err(failure)) => {
                pause = RETRY_BACKOFF;
                let out_of_range = matches!(failure, Failure::Definite { error: ErrorCode::OffsetOutOfRange, .. });
                match pending {
                    Call::Assign | Call::Seek { .. } => self.positions.clear(),
                    Call::Poll(polls) => {
                        polls.into_iter().for_each(|(_, _, op)| cx.recorder.fail_poll(op, &failure));
                        if out_of_range {
                            self.positions.clear();
                        }
                    }
                    Call::Offsets(op) => cx.recorder.fail(op, &failure),
                }
            }
        }
        cx.wake = Some(cx.now + pause);
    }

    fn drain(&mut self) {
        self.draining = true;
    }

    fn idle(&self) -> bool {
        self.draining && self.pending.is_idle()
    }

    fn waiting_for(&self) -> String {
        let description = match self.pending.first() {
            Some(Call::Assign) => "an assignment",
            Some(Call::Seek { .. }) => "a seek",
            Some(Call::Poll(_)) => "a poll",
            Some(Call::Offsets(_)) => "a ListOffsets response",
            None => "nothing",
        };
        format!("{description} (consumer)")
    }
}
