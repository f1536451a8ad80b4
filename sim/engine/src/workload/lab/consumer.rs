//! A consumer that polls without a pause until the run ends.
//!
//! In a group it commits in the background, like a Kafka consumer with `enable.auto.commit`. Without one it reads all
//! partitions, and resumes at its last positions after a restart.

use std::collections::BTreeMap;

use tidelog_core::client::{
    Assignment, CallId, Config, ConsumerGroupConfig, Failure, GroupProtocol, OffsetSpec, Operation, Outcome, Progress,
};
use tidelog_core::id::Offset;
use tidelog_core::kafka::ErrorCode;
use tidelog_core::time::Duration;

use super::RETRY_BACKOFF;
use crate::scenario::lab::clients::Consumer;
use crate::scenario::lab::cluster::Topic;
use crate::workload::program::{PendingCalls, Program, WorkloadContext, config_for_incarnation};

/// How long a poll waits for a record.
const POLL_WAIT: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Call {
    SetIsolation,
    Subscribe,
    Poll,
    Commit,
    Leave,
}

#[derive(Debug)]
pub(super) struct SteadyConsumer {
    /// The consumer's position in the ledger's subscribers.
    subscriber: usize,
    spec: Consumer,
    topic: Topic,
    pending: PendingCalls<Call>,
    /// The next call other than a commit. `None` while one is pending.
    next: Option<Call>,
    has_subscribed: bool,
    /// When the next commit is due. `None` while one is pending.
    commit_at: Option<u64>,
    positions: BTreeMap<i32, Offset>,
    last_failure: Option<Failure>,
}

impl SteadyConsumer {
    pub(super) fn new(subscriber: usize, spec: Consumer, topic: Topic) -> Self {
        Self {
            subscriber,
            spec,
            topic,
            pending: PendingCalls::default(),
            next: Some(Call::SetIsolation),
            has_subscribed: false,
            commit_at: None,
            positions: BTreeMap::new(),
            last_failure: None,
        }
    }

    fn subscription(&self) -> Operation {
        let topic = &self.topic.name;
        if let Some(group) = &self.spec.group {
            if group.protocol == GroupProtocol::Classic {
                return Operation::Subscribe { topics: vec![topic.clone()], group: group.config.clone() };
            }
            let mut config = ConsumerGroupConfig::new(vec![topic.clone()], group.config.clone());
            config.assignor = group.remote_assignor.map(str::to_owned);
            return config.into();
        }
        let assignment = |partition| {
            let from = self.positions.get(&partition).map_or(OffsetSpec::Earliest, |at| OffsetSpec::Offset(*at));
            Assignment { topic: topic.clone(), partition, from }
        };
        Operation::AssignEach { partitions: (0..self.topic.partitions).map(assignment).collect() }
    }

    fn schedule_commit(&mut self, now: u64) {
        self.commit_at = self.spec.group.as_ref().map(|group| now + group.commit_every.0);
    }

    fn on_progress(&mut self, progress: &[Progress], cx: &mut WorkloadContext<'_>) {
        for at in progress.iter().filter(|at| at.position.0 >= 0) {
            self.positions.insert(at.partition, at.position);
            let highest = cx.shared.lab.subscribers[self.subscriber].positions.entry(at.partition).or_default();
            *highest = at.position.0.max(*highest);
        }
    }

    /// Returns the call that follows a failed one.
    fn on_failure(&mut self, call: Call, failure: Failure) -> Call {
        let is_out_of_range = matches!(failure, Failure::Definite { error: ErrorCode::OffsetOutOfRange, .. });
        if call == Call::Leave {
            return Call::Subscribe;
        }
        self.last_failure = Some(failure);
        if self.spec.group.is_some() {
            // The client retries what it can, so the error may have ended the membership. An application would restart
            // its consumer.
            return Call::Leave;
        }
        if is_out_of_range {
            // Retention has overtaken the consumer.
            self.positions.clear();
            return Call::Subscribe;
        }
        call
    }
}

impl Program for SteadyConsumer {
    fn label(&self) -> String {
        format!("consumer {}", self.spec.name)
    }

    fn config(&self) -> Config {
        self.spec.config.clone()
    }

    fn restarted(&mut self, incarnation: u64) -> Config {
        self.pending = PendingCalls::default();
        self.next = Some(Call::SetIsolation);
        self.commit_at = None;
        config_for_incarnation(&self.spec.config, incarnation)
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        let Some(call) = self.next.take() else { return };
        let operation = match call {
            Call::SetIsolation => Operation::SetIsolationLevel { level: self.spec.isolation },
            Call::Subscribe => self.subscription(),
            Call::Leave => Operation::Unsubscribe { for_good: false },
            Call::Poll | Call::Commit => {
                if self.commit_at.take_if(|at| *at <= cx.now).is_some() {
                    self.pending.begin(Call::Commit, Operation::Commit { at: None }, cx);
                }
                Operation::Poll { max_records: self.spec.poll_records, max_wait: POLL_WAIT }
            }
        };
        self.pending.begin(call, operation, cx);
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        let call = self.pending.end(call);
        if call == Call::Commit {
            return self.schedule_commit(cx.now);
        }
        cx.wake = Some(if result.is_ok() { cx.now } else { cx.now + RETRY_BACKOFF });
        self.next = Some(match (call, result) {
            (_, Err(failure)) => self.on_failure(call, failure),
            (Call::SetIsolation | Call::Leave, Ok(_)) => Call::Subscribe,
            (_, Ok(Outcome::Polled { records, progress })) => {
                cx.recorder.reads(records.len());
                records.iter().for_each(|record| cx.shared.lab.receive(self.subscriber, record, cx.now));
                self.on_progress(&progress, cx);
                self.has_subscribed = true;
                Call::Poll
            }
            (Call::Subscribe, Ok(_)) => {
                self.schedule_commit(cx.now);
                Call::Poll
            }
            (Call::Poll | Call::Commit, Ok(_)) => Call::Poll,
        });
    }

    fn drain(&mut self) {}

    fn idle(&self) -> bool {
        // Only the ledger knows whether the whole group has caught up.
        true
    }

    fn ready(&self) -> bool {
        self.has_subscribed
    }

    fn waiting_for(&self) -> String {
        let awaited = if self.pending.first() == Some(&Call::Poll) { "records" } else { "its partitions" };
        super::waiting_for(awaited, &self.label(), self.last_failure.as_ref())
    }
}
