//! A consumer in a group. Whatever polls give it counts as done; where the group stands is what it, or its client by itself, committed.
//!
//! The last one of a group comes after the heal, when all others are gone: it reads on from where they stopped, to the end of every partition.
//! What nobody did by then was skipped.

use std::collections::BTreeMap;

use tidelog_core::client::{CallId, Config, Failure, GroupConfig, OffsetSpec, Operation, Outcome, Progress};
use tidelog_core::kafka::ErrorCode;
use tidelog_core::rng::Rng;
use tidelog_core::time::Duration;

use crate::scenario::GroupSpec;
use crate::workload::incarnations::number;
use crate::workload::program::{Program, Underway, WorkloadContext, another_life};

/// Microseconds until it tries again what failed.
const AGAIN: u64 = 100_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Doing {
    Subscribe,
    Poll,
    Commit,
    Leave,
    End,
}

/// Who it is in its group.
#[derive(Clone, Debug)]
pub(super) struct Who {
    /// Which group of the run.
    pub(super) group: u32,
    /// Which of its members; none is the last one.
    pub(super) nth: Option<u32>,
}

/// See the module.
#[derive(Debug)]
pub(super) struct Member {
    who: Who,
    spec: GroupSpec,
    topics: Vec<String>,
    config: Config,
    rng: Rng,
    doing: Underway<Doing>,
    subscribed: bool,
    draining: bool,
    /// Of the last one: where partitions end, and how far it is.
    ends: BTreeMap<(String, i32), i64>,
    progress: Vec<Progress>,
}

impl Member {
    pub(super) fn new(who: Who, spec: GroupSpec, topics: Vec<String>, config: Config, rng: Rng) -> Self {
        Self {
            who,
            spec,
            topics,
            config,
            rng,
            doing: Underway::default(),
            subscribed: false,
            draining: false,
            ends: BTreeMap::new(),
            progress: Vec::new(),
        }
    }

    fn subscription(&self) -> Operation {
        let instance = self.who.nth.filter(|_| self.spec.named).map(|nth| format!("member-{nth}"));
        let session = Duration::from_micros(self.spec.session);
        let group = GroupConfig {
            instance,
            session,
            heartbeat: Duration::from_micros(self.spec.session / 4),
            rebalance: Duration::from_micros(self.spec.rebalance),
            assignors: self.spec.assignors(),
            reset: OffsetSpec::Earliest,
            ..GroupConfig::new(format!("group-{}", self.who.group))
        };
        Operation::Subscribe { topics: self.topics.clone(), group }
    }

    /// A partition whose end the last one does not know.
    fn unknown_end(&self, desk: &WorkloadContext<'_>) -> Option<(String, i32)> {
        let lasting = |(topic, _): &(String, i32)| desk.shared.topic(topic).is_some_and(|topic| !topic.recreated);
        let mut places = desk.shared.partitions().into_iter().filter(lasting);
        places.find(|place| self.who.nth.is_none() && !self.ends.contains_key(place))
    }

    /// What the last one has yet to read.
    fn unread(&self) -> Option<&(String, i32)> {
        let behind = |(place, end): &(&(String, i32), &i64)| {
            let at = self.progress.iter().find(|at| (&at.topic, at.partition) == (&place.0, place.1));
            at.is_none_or(|at| at.position.0 < **end)
        };
        self.ends.iter().find(behind).map(|(place, _)| place)
    }
}

impl Program for Member {
    fn config(&self) -> Config {
        self.config.clone()
    }

    fn restarted(&mut self, life: u64) -> Config {
        (self.doing, self.subscribed) = (Underway::default(), false);
        another_life(&self.config, life)
    }

    fn pause(&self) -> Option<u64> {
        Some(self.spec.pause)
    }

    fn wake(&mut self, desk: &mut WorkloadContext<'_>) {
        if !self.doing.is_idle() {
            return;
        }
        let max_wait = Duration::from_millis(self.rng.between(10, 300));
        // The last one reads all that is left, and has so long for it.
        let max_records = if self.who.nth.is_some() { self.rng.between(1, 200) as usize } else { 1_000 };
        let (doing, operation) = if let Some((topic, partition)) = self.unknown_end(desk) {
            (Doing::End, Operation::ListOffsets { topic, partition, at: OffsetSpec::Latest })
        } else if self.draining && !self.subscribed {
            return;
        } else if !self.subscribed {
            (Doing::Subscribe, self.subscription())
        } else if self.draining || (self.who.nth.is_some() && self.rng.per_mille(self.spec.leaves)) {
            (Doing::Leave, Operation::Unsubscribe { for_good: false })
        } else if self.rng.per_mille(self.spec.commits) {
            (Doing::Commit, Operation::Commit { at: None })
        } else {
            (Doing::Poll, Operation::Poll { max_records, max_wait })
        };
        self.doing.begin(doing, operation, desk);
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, desk: &mut WorkloadContext<'_>) {
        let doing = self.doing.end(call);
        let mut pause = self.rng.between(1, self.spec.pause);
        match (doing, result) {
            (Doing::Subscribe, Ok(Outcome::Subscribed)) => self.subscribed = true,
            (Doing::Leave, Ok(Outcome::Unsubscribed)) => {
                self.subscribed = false;
                pause = self.rng.between(1, self.spec.session);
            }
            (Doing::Commit, Ok(Outcome::Committed { .. })) => {}
            (Doing::Poll, Ok(Outcome::Polled { records, progress })) => {
                desk.recorder.reads(records.len());
                let values = records.iter().filter_map(|record| number(record.value.as_deref()));
                desk.shared.add_consumed(self.who.group, values);
                self.progress = progress;
                if self.who.nth.is_none() {
                    self.draining = self.unread().is_none();
                    pause = 1;
                } else if self.rng.per_mille(self.spec.sleeps) {
                    pause = self.spec.rebalance + self.spec.session;
                }
            }
            (Doing::End, Ok(Outcome::Offset { offset, .. })) => {
                let place = self.unknown_end(desk).expect("it was asked for");
                self.ends.extend(offset.map(|end| (place, end.0)));
                pause = 1;
            }
            (doing, Ok(other)) => panic!("{doing:?} gave {other:?}"),
            (doing, Err(failure)) => {
                pause = AGAIN;
                let ends = |error| matches!(error, ErrorCode::FencedInstanceId | ErrorCode::InvalidRequest);
                // Another of its name took its place, or it is in no group since it was told so.
                let gone = matches!(&failure, Failure::Definite { error, .. } if ends(*error));
                self.subscribed &= !(gone || matches!(doing, Doing::Subscribe | Doing::Leave));
            }
        }
        desk.wake = Some(desk.now + pause);
    }

    fn drain(&mut self) {
        self.draining |= self.who.nth.is_some();
    }

    fn idle(&self) -> bool {
        self.draining && self.doing.is_idle() && !self.subscribed
    }

    fn waiting_for(&self) -> String {
        let what = match (self.doing.first(), self.unread()) {
            (None, None) => "nothing".to_owned(),
            (_, Some((topic, partition))) => format!("the end of {topic}-{partition}"),
            (Some(doing), None) => format!("the end of {doing:?}"),
        };
        format!("{what} (member of group-{})", self.who.group)
    }
}
