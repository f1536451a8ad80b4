//! After the heal: a consumer that has read everything and waits for more, in fetches that wait for long. What it is given, and when,
//! it posts on the board.

use std::collections::BTreeMap;

use tidelog_core::client::{Assignment, CallId, Config, Failure, OffsetSpec, Operation, Outcome};
use tidelog_core::kafka::ErrorCode;
use tidelog_core::time::Duration;
use tidelog_properties::history::OpId;

use crate::workload::program::{Program, Underway, WorkloadContext};

/// Microseconds between a failure and the next attempt.
const AGAIN: u64 = 100_000;

#[derive(Debug)]
enum Doing {
    Assign,
    Poll(Vec<(String, i32, OpId)>),
}

/// See the module.
#[derive(Debug)]
pub(super) struct Listener {
    config: Config,
    wait: u64,
    doing: Underway<Doing>,
    positions: BTreeMap<(String, i32), i64>,
    from: OffsetSpec,
}

impl Listener {
    pub(super) fn new(config: Config, wait: u64) -> Self {
        Self { config, wait, doing: Underway::default(), positions: BTreeMap::new(), from: OffsetSpec::Latest }
    }
}

impl Program for Listener {
    fn config(&self) -> Config {
        self.config.clone()
    }

    fn wake(&mut self, desk: &mut WorkloadContext<'_>) {
        if !self.doing.is_idle() {
            return;
        }
        if self.positions.is_empty() {
            let from = self.from;
            let all = desk.shared.partitions().into_iter();
            let partitions = all.map(|(topic, partition)| Assignment { topic, partition, from }).collect();
            self.doing.begin(Doing::Assign, Operation::Assign { partitions }, desk);
            return;
        }
        let polls = self.positions.iter().map(|((topic, partition), from)| {
            (topic.clone(), *partition, desk.recorder.poll(topic, *partition, *from, false))
        });
        let (polls, max_wait) = (Doing::Poll(polls.collect()), Duration::from_micros(self.wait));
        self.doing.begin(polls, Operation::Poll { max_records: 500, max_wait }, desk);
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, desk: &mut WorkloadContext<'_>) {
        let doing = self.doing.end(call);
        desk.wake = Some(desk.now + 1);
        match (doing, result) {
            (Doing::Assign, Ok(Outcome::Assigned { progress })) => {
                for at in &progress {
                    desk.recorder.assigned(&at.topic, at.partition);
                    if self.from == OffsetSpec::Earliest {
                        desk.shared.set_log_start(&at.topic, at.partition, at.position.0);
                    }
                }
                self.positions = progress.into_iter().map(|at| ((at.topic, at.partition), at.position.0)).collect();
            }
            (Doing::Poll(polls), Ok(Outcome::Polled { records, progress })) => {
                self.positions = progress.into_iter().map(|at| ((at.topic, at.partition), at.position.0)).collect();
                for (topic, partition, op) in polls {
                    let Some(next) = self.positions.get(&(topic.clone(), partition)).copied() else {
                        panic!("a poll of {topic}-{partition} gave no progress there");
                    };
                    let here = records.iter().filter(|record| record.topic == topic && record.partition == partition);
                    desk.recorder.polled(op, here, next);
                }
                for record in records {
                    desk.shared.received((record.topic, record.partition, record.offset.0), desk.now);
                }
            }
            (doing, Ok(other)) => panic!("{doing:?} gave {other:?}"),
            (doing, Err(failure)) => {
                desk.wake = Some(desk.now + AGAIN);
                if matches!(failure, Failure::Definite { error: ErrorCode::OffsetOutOfRange, .. }) {
                    // What it waited for is over already.
                    self.positions.clear();
                    self.from = OffsetSpec::Earliest;
                }
                match doing {
                    Doing::Assign => {}
                    Doing::Poll(polls) => {
                        polls.into_iter().for_each(|(_, _, op)| desk.recorder.fail_poll(op, &failure));
                    }
                }
            }
        }
    }

    fn drain(&mut self) {}

    fn idle(&self) -> bool {
        // It listens for as long as the act lasts.
        true
    }

    fn ready(&self) -> bool {
        matches!(self.doing.first(), Some(Doing::Poll(_)))
    }

    fn waiting_for(&self) -> String {
        "more records".to_owned()
    }
}
