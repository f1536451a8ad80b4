//! A member of the share group. It accepts, releases, rejects, renews or abandons each record, and sometimes leaves or
//! crashes while it holds records.

use std::collections::BTreeMap;

use tidelog_client::{
    AcknowledgeType, AcquiredRecord, CallId, Config, Failure, Outcome, ShareConfig, ShareConsumerOperation,
};
use tidelog_protocol::id::{Offset, TopicId};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use super::RETRY_BACKOFF;
use crate::scenario::ShareGroupSpec;
use crate::workload::program::{PendingCalls, Program, WorkloadContext, config_for_incarnation};

/// A member polls only while fewer acknowledgement calls than this are pending.
const ACKNOWLEDGING_MAX: u32 = 3;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Call {
    Subscribe,
    Poll,
    Acknowledge,
    Leave,
}

/// The state that a crash loses.
#[derive(Debug, Default)]
struct Process {
    pending: PendingCalls<Call>,
    /// The pending call other than an acknowledgement.
    call: Option<Call>,
    acknowledging: u32,
    is_subscribed: bool,
    /// Whether its subscription lacks a topic.
    is_partial: bool,
    wants_to_leave: bool,
    /// The records to decide on, each with the time from which that is due.
    held: BTreeMap<(TopicId, i32, Offset), (u64, AcquiredRecord)>,
    exits_for: Option<u64>,
}

#[derive(Debug)]
pub(super) struct Member {
    spec: ShareGroupSpec,
    topics: Vec<String>,
    config: Config,
    rng: Rng,
    process: Process,
    draining: bool,
    is_done: bool,
    last_failure: Option<Failure>,
}

impl Member {
    pub(super) fn new(spec: ShareGroupSpec, topics: Vec<String>, (config, rng): (Config, Rng)) -> Self {
        let process = Process::default();
        Self { spec, topics, config, rng, process, draining: false, is_done: false, last_failure: None }
    }

    fn begin(&mut self, call: Call, operation: ShareConsumerOperation, cx: &mut WorkloadContext<'_>) {
        match call {
            Call::Acknowledge => self.process.acknowledging += 1,
            Call::Subscribe | Call::Poll | Call::Leave => self.process.call = Some(call),
        }
        self.process.pending.begin(call, operation.into(), cx);
    }

    /// Draws what to do with a record. `None` abandons it.
    fn decide(&mut self) -> Option<AcknowledgeType> {
        let ShareGroupSpec { releases, rejects, renewals, abandons, .. } = self.spec;
        let choices = [
            (releases, Some(AcknowledgeType::Release)),
            (rejects, Some(AcknowledgeType::Reject)),
            (renewals, Some(AcknowledgeType::Renew)),
            (abandons, None),
        ];
        let choice = choices.into_iter().find(|(share, _)| !self.draining && self.rng.per_mille(*share));
        choice.map_or(Some(AcknowledgeType::Accept), |(_, kind)| kind)
    }

    fn acknowledge_due(&mut self, cx: &mut WorkloadContext<'_>) {
        let mut acknowledgements = Vec::new();
        for (key, (due, record)) in std::mem::take(&mut self.process.held) {
            if due > cx.now {
                self.process.held.insert(key, (due, record));
                continue;
            }
            let Some(kind) = self.decide() else { continue };
            acknowledgements.push(record.acknowledge(kind));
            if kind == AcknowledgeType::Renew {
                let due = self.draw_slow_decision(cx.now);
                self.process.held.insert(key, (due, record));
            }
        }
        if !acknowledgements.is_empty() {
            let linger = Duration::from_millis(if self.rng.per_mille(500) { 50 } else { 0 });
            self.begin(Call::Acknowledge, ShareConsumerOperation::Acknowledge { acknowledgements, linger }, cx);
        }
    }

    /// Returns a time at which much of a lock is used up, and sometimes all of it.
    fn draw_slow_decision(&mut self, now: u64) -> u64 {
        now + self.rng.between(self.spec.lock / 3, self.spec.lock * 11 / 10)
    }

    fn hold(&mut self, records: Vec<AcquiredRecord>, cx: &mut WorkloadContext<'_>) {
        cx.recorder.reads(records.len());
        cx.shared.count_work("share_records_acquired", records.len() as u64);
        if !records.is_empty() && !self.draining {
            self.process.wants_to_leave = self.rng.per_mille(self.spec.leaves);
            if self.rng.per_mille(self.spec.crashes) {
                self.process.exits_for = Some(self.rng.between(1, self.spec.session));
            }
        }
        for acquired in records {
            let is_slow = !self.draining && self.rng.per_mille(self.spec.renewals);
            let due = if is_slow { self.draw_slow_decision(cx.now) } else { cx.now };
            let key = (acquired.record.topic_id, acquired.record.partition, acquired.record.offset);
            self.process.held.insert(key, (due, acquired));
        }
    }
}

impl Program for Member {
    fn label(&self) -> String {
        "share group member".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn restarted(&mut self, incarnation: u64) -> Config {
        self.process = Process::default();
        config_for_incarnation(&self.config, incarnation)
    }

    fn exits_for(&self) -> Option<u64> {
        self.process.exits_for
    }

    fn pause(&self) -> Option<u64> {
        Some(self.spec.pause)
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if self.process.call.is_some() || self.process.exits_for.is_some() {
            return;
        }
        let shared = &cx.shared.share_group;
        let is_finished = shared.passed.is_some();
        let must_stay_out = is_finished || shared.admits_from.is_none_or(|from| cx.now < from);
        if self.process.is_subscribed && (must_stay_out || self.process.wants_to_leave) {
            self.begin(Call::Leave, ShareConsumerOperation::Unsubscribe, cx);
        } else if must_stay_out || self.process.acknowledging >= ACKNOWLEDGING_MAX {
            self.is_done = is_finished;
            cx.wake = (!is_finished).then_some(cx.now + RETRY_BACKOFF);
        } else if self.process.is_subscribed {
            self.acknowledge_due(cx);
            let max_records = if self.draining { 1_000 } else { self.rng.between(1, 40) as usize };
            let max_wait = Duration::from_millis(self.rng.between(10, 300));
            self.begin(Call::Poll, ShareConsumerOperation::Poll { max_records, max_wait }, cx);
        } else {
            let mut topics = self.topics.clone();
            // Members with different subscriptions take another path through the assignor.
            self.process.is_partial = topics.len() > 1 && !self.draining && self.rng.per_mille(300);
            if self.process.is_partial {
                topics.swap_remove(self.rng.below(topics.len() as u64) as usize);
            }
            let mut config = ShareConfig::new(ShareGroupSpec::GROUP, topics);
            config.acquires_whole_batches = self.rng.per_mille(500);
            self.begin(Call::Subscribe, ShareConsumerOperation::Subscribe(config), cx);
        }
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        let call = self.process.pending.end(call);
        let mut pause = if self.draining { 1 } else { self.rng.between(1, self.spec.pause) };
        match (call, result) {
            (Call::Acknowledge, _) => {
                self.process.acknowledging -= 1;
                return;
            }
            (Call::Subscribe, Ok(_)) => self.process.is_subscribed = true,
            (Call::Poll, Ok(Outcome::Acquired { records, .. })) => {
                if self.spec.stalls > 0 && !records.is_empty() && !self.draining && self.rng.per_mille(self.spec.stalls)
                {
                    pause = self.rng.between(self.spec.lock * 19 / 20, self.spec.lock * 5 / 4);
                }
                self.hold(records, cx);
            }
            (Call::Leave, _) => {
                self.process.is_subscribed = false;
                self.process.wants_to_leave = false;
                self.process.held.clear();
            }
            (Call::Poll, Ok(other)) => panic!("unexpected outcome of a poll: {other:?}"),
            (Call::Subscribe | Call::Poll, Err(failure)) => {
                // An error that the client does not retry has ended the membership, unless it came from a partition.
                let has_left = matches!(failure, Failure::Definite { error: ErrorCode::InvalidRequest, .. });
                self.process.wants_to_leave |= has_left && self.process.is_subscribed;
                self.last_failure = Some(failure);
                pause = RETRY_BACKOFF;
            }
        }
        self.process.call = None;
        cx.wake = Some(cx.now + pause);
    }

    fn drain(&mut self) {
        self.draining = true;
        self.process.wants_to_leave |= std::mem::take(&mut self.process.is_partial);
    }

    fn idle(&self) -> bool {
        self.is_done && self.process.pending.is_idle()
    }

    fn waiting_for(&self) -> String {
        format!("the share group to finish (pending: {:?}; last failure: {:?})", self.process.call, self.last_failure)
    }
}
