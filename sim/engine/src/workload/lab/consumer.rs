//! A consumer that polls again as soon as it has processed the records of a poll.
//!
//! In a group it commits in the background, like a Kafka consumer with `enable.auto.commit`. Without one it reads all
//! partitions, and resumes at its last positions after a restart.

use std::collections::BTreeMap;

use tidelog_client::{
    Assignment, CallId, Client, Config, ConsumerGroupConfig, Failure, GroupProtocol, OffsetSpec, Operation, Outcome,
    Progress,
};
use tidelog_protocol::id::Offset;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::time::Duration;

use super::RETRY_BACKOFF;
use super::instance::Instance;
use crate::scenario::lab::clients::Consumer;
use crate::scenario::lab::cluster::Topic;
use crate::workload::program::{PendingCalls, Program, WorkloadContext, config_for_incarnation};

/// How long a poll waits for a record.
const POLL_WAIT: Duration = Duration::from_millis(200);
/// How long the last commit is retried, in microseconds. Kafka's Java client takes as long to close.
const CLOSE_TIMEOUT: u64 = 30_000_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Call {
    SetIsolation,
    Subscribe,
    Poll,
    Commit,
    Leave,
    /// The steps of a graceful stop.
    FinalCommit,
    Close,
    Exit,
}

#[derive(Debug)]
pub(super) struct SteadyConsumer {
    instance: Instance,
    spec: Consumer,
    topic: Topic,
    pending: PendingCalls<Call>,
    /// The next call other than a commit. `None` while one is pending.
    next: Option<Call>,
    has_subscribed: bool,
    /// When the next commit is due. `None` while one is pending.
    commit_at: Option<u64>,
    /// When it gives up on the last commit, once that has failed.
    close_at: Option<u64>,
    positions: BTreeMap<i32, Offset>,
    /// When the latest poll returned, and the positions that count once its records are processed.
    polled_at: u64,
    progress: Vec<Progress>,
    last_failure: Option<Failure>,
}

impl SteadyConsumer {
    pub(super) fn new(member: usize, spec: Consumer, topic: Topic) -> Self {
        Self {
            instance: Instance::new(member, &spec),
            spec,
            topic,
            pending: PendingCalls::default(),
            next: Some(Call::SetIsolation),
            has_subscribed: false,
            commit_at: None,
            close_at: None,
            positions: BTreeMap::new(),
            polled_at: 0,
            progress: Vec::new(),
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
            config.keeps_heartbeat_interval = true;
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

    fn work(&mut self, cx: &mut WorkloadContext<'_>) {
        self.instance.work(cx, |record| {
            self.positions.insert(record.partition, Offset(record.offset.0 + 1));
        });
        if self.instance.is_busy() {
            return;
        }
        let subscriber = self.instance.member(cx).subscriber;
        for at in self.progress.drain(..).filter(|at| at.position.0 >= 0) {
            self.positions.insert(at.partition, at.position);
            let highest = cx.shared.lab.subscribers[subscriber].positions.entry(at.partition).or_default();
            *highest = at.position.0.max(*highest);
        }
    }

    /// Leaves the group once the records of a poll have taken `max.poll.interval.ms`, as Kafka's clients do.
    fn check_poll_interval(&mut self, cx: &mut WorkloadContext<'_>) {
        let Some(group) = &self.spec.group else { return };
        let deadline = self.polled_at + group.config.rebalance.0;
        if self.next != Some(Call::Poll) || deadline >= cx.faults_end {
            return;
        }
        if cx.now < deadline {
            cx.wake = cx.wake.min(Some(deadline));
            return;
        }
        self.instance.report_problem(&self.spec.name, "exceeds max.poll.interval.ms, and leaves its group", cx);
        self.next = None;
        self.pending.begin(Call::Leave, Operation::Unsubscribe { for_good: false }, cx);
    }

    fn poll(&mut self, cx: &mut WorkloadContext<'_>) -> Operation {
        if self.commit_at.take_if(|at| *at <= cx.now).is_some() {
            self.pending.begin(Call::Commit, Operation::Commit { at: None }, cx);
        }
        let mut max_records = self.spec.poll_records;
        // A group whose members keep exceeding the interval would never catch up.
        if let Some(group) = &self.spec.group
            && cx.shared.lab.window.is_some_and(|(_, end)| cx.now >= end)
        {
            max_records = max_records.min(self.instance.records_within(group.config.rebalance.0 / 2));
        }
        Operation::Poll { max_records, max_wait: POLL_WAIT }
    }

    /// Returns the step of a graceful stop that takes the place of `call`.
    fn step_of_stop(&self, call: Call) -> Call {
        match call {
            _ if self.spec.group.is_none() => Call::Exit,
            Call::SetIsolation | Call::Subscribe | Call::Exit => Call::Exit,
            Call::Poll | Call::Commit | Call::FinalCommit => Call::FinalCommit,
            Call::Leave | Call::Close => Call::Close,
        }
    }

    /// Returns the call that follows a failed one.
    fn on_failure(&mut self, call: Call, failure: Failure, cx: &mut WorkloadContext<'_>) -> Call {
        let is_out_of_range = matches!(failure, Failure::Definite { error: ErrorCode::OffsetOutOfRange, .. });
        if call == Call::Leave {
            return Call::Subscribe;
        }
        self.instance.report_failure(&self.spec.name, &failure, cx);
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

    fn configure_client(&self, client: &mut Client) {
        client.set_retry_backoff_max(self.spec.retry_backoff_max);
    }

    fn restarted(&mut self, incarnation: u64) -> Config {
        self.pending = PendingCalls::default();
        self.next = Some(Call::SetIsolation);
        self.commit_at = None;
        self.close_at = None;
        self.progress.clear();
        self.instance.restarted();
        config_for_incarnation(&self.spec.config, incarnation)
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if self.instance.member(cx).is_absent {
            return;
        }
        self.work(cx);
        if self.instance.is_busy() {
            return self.check_poll_interval(cx);
        }
        let Some(mut call) = self.next.take() else { return };
        if self.instance.member(cx).must_stop {
            call = self.step_of_stop(call);
        }
        let operation = match call {
            Call::SetIsolation => Operation::SetIsolationLevel { level: self.spec.isolation },
            Call::Subscribe => self.subscription(),
            Call::Leave | Call::Close => Operation::Unsubscribe { for_good: false },
            Call::Poll | Call::Commit => self.poll(cx),
            // The client takes one commit at a time.
            Call::FinalCommit if !self.pending.is_idle() => return self.next = Some(call),
            Call::FinalCommit => Operation::Commit { at: None },
            Call::Exit => return self.instance.member(cx).has_closed = true,
        };
        self.pending.begin(call, operation, cx);
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        let call = self.pending.end(call);
        if call == Call::Commit {
            if self.next == Some(Call::FinalCommit) {
                cx.wake = Some(cx.now);
            }
            return self.schedule_commit(cx.now);
        }
        cx.wake = Some(if result.is_ok() { cx.now } else { cx.now + RETRY_BACKOFF });
        self.next = Some(match (call, result) {
            (Call::FinalCommit, Err(Failure::Unknown { .. }))
                if cx.now < *self.close_at.get_or_insert(cx.now + CLOSE_TIMEOUT) =>
            {
                Call::FinalCommit
            }
            (Call::FinalCommit, _) => Call::Close,
            (Call::Close | Call::Exit, _) => Call::Exit,
            (_, Err(failure)) => self.on_failure(call, failure, cx),
            (Call::SetIsolation | Call::Leave, Ok(_)) => Call::Subscribe,
            (_, Ok(Outcome::Polled { records, progress })) => {
                let has_fetched = |at: &&Progress| at.high_watermark.is_some() || !self.instance.awaits_first_fetch;
                self.instance.member(cx).fetched = progress.iter().filter(has_fetched).count();
                self.polled_at = cx.now;
                self.progress = progress;
                self.instance.take(records, cx);
                self.work(cx);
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
        !self.instance.is_busy()
    }

    fn ready(&self) -> bool {
        self.has_subscribed || self.spec.life.join_at.is_some()
    }

    fn waiting_for(&self) -> String {
        let awaited = if self.pending.first() == Some(&Call::Poll) { "records" } else { "its partitions" };
        super::waiting_for(awaited, &self.label(), self.last_failure.as_ref())
    }
}
