//! A consumer that polls again as soon as it has processed the records of a poll.
//!
//! In a group it commits in the background, like a Kafka consumer with `enable.auto.commit`. Without one it reads all
//! partitions, and resumes at its last positions after a restart.

use std::collections::BTreeMap;
use std::pin::pin;

use futures_util::future::{Either, select};
use tidelog_client::{
    Assignment, Consumed, ConsumerGroupConfig, Failure, GroupProtocol, OffsetSpec, Operation, Outcome, Progress,
};
use tidelog_protocol::id::Offset;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::time::Duration;

use super::RETRY_BACKOFF;
use super::instance::{self, Instance};
use crate::scenario::lab::clients::Consumer;
use crate::scenario::lab::cluster::Topic;
use crate::workload::process::{CallResult, Pending, Process, Workload};

/// How long a poll waits for a record.
const POLL_WAIT: Duration = Duration::from_millis(200);
/// How long the last commit is retried, in microseconds. Kafka's Java client takes as long to close.
const CLOSE_TIMEOUT: u64 = 30_000_000;

pub(super) fn workload(member: usize, spec: &Consumer, topic: Topic) -> Box<Workload> {
    let instance = Instance::new(member, spec);
    let consumer =
        SteadyConsumer { instance, spec: spec.clone(), topic, positions: BTreeMap::new(), progress: Vec::new() };
    instance::workload(spec, consumer, SteadyConsumer::run)
}

struct SteadyConsumer {
    instance: Instance,
    spec: Consumer,
    topic: Topic,
    positions: BTreeMap<i32, Offset>,
    /// The positions that count once the records of the latest poll are processed.
    progress: Vec<Progress>,
}

impl SteadyConsumer {
    async fn run(&mut self, process: Process) {
        self.progress.clear();
        self.instance.start(&process).await;
        if !self.instance.must_stop(&process) {
            let isolate = Operation::SetIsolationLevel { level: self.spec.isolation };
            pause_after(&process, &process.call(isolate).await).await;
        }
        while !self.instance.must_stop(&process) {
            process.waits_for("its partitions");
            self.consume(&process).await;
            if self.spec.group.is_some() {
                self.leave(&process).await;
            }
        }
        self.instance.close(&process).await;
    }

    /// Subscribes, and polls until the instance must stop or subscribe again.
    async fn consume(&mut self, process: &Process) {
        if let Err(failure) = process.call(self.subscription()).await {
            self.on_failure(process, &failure).await;
            return;
        }
        let mut commits = self.spec.group.as_ref().map(|group| AutoCommit::new(process, group.commit_every.0));
        process.rest(1).await;
        process.waits_for("records");
        while !self.instance.must_stop(process) {
            if let Some(commits) = &mut commits {
                commits.start_if_due(process);
            }
            let poll = Operation::Poll { max_records: self.max_records(process), max_wait: POLL_WAIT };
            let must_resubscribe = match process.call(poll).await {
                Ok(Outcome::Polled { records, progress }) => !self.process_in_time(process, records, progress).await,
                Ok(other) => panic!("unexpected outcome for a poll: {other:?}"),
                Err(failure) => self.on_failure(process, &failure).await,
            };
            if must_resubscribe {
                return;
            }
        }
        if let Some(commits) = commits {
            commits.finish(process).await;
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

    fn max_records(&self, process: &Process) -> usize {
        // A group whose members keep exceeding the poll interval would never catch up.
        if let Some(group) = &self.spec.group
            && process.with(|cx| cx.shared.lab.window.is_some_and(|(_, end)| cx.now >= end))
        {
            return self.spec.poll_records.min(self.instance.records_within(group.config.rebalance.0 / 2));
        }
        self.spec.poll_records
    }

    /// Backs off after a failed call. Returns whether the consumer must subscribe again.
    async fn on_failure(&mut self, process: &Process, failure: &Failure) -> bool {
        let is_out_of_range = matches!(failure, Failure::Definite { error: ErrorCode::OffsetOutOfRange, .. });
        if is_out_of_range {
            // Retention has overtaken the consumer.
            self.positions.clear();
        }
        self.instance.back_off(process, failure).await;
        // The client retries what it can, so the error may have ended a membership. An application would restart its
        // consumer.
        is_out_of_range || self.spec.group.is_some()
    }

    /// Processes the records of a poll. Returns false as soon as they have taken `max.poll.interval.ms`, because
    /// Kafka's clients then leave the group.
    async fn process_in_time(&mut self, process: &Process, records: Vec<Consumed>, progress: Vec<Progress>) -> bool {
        let has_fetched = |at: &&Progress| at.high_watermark.is_some() || !self.instance.awaits_first_fetch;
        self.instance.member(process, |member| member.fetched = progress.iter().filter(has_fetched).count());
        process.set_ready(true);
        let deadline = self.spec.group.as_ref().map_or(u64::MAX, |group| process.time() + group.config.rebalance.0);
        self.progress = progress;
        self.instance.take(process, records);
        process.rest(self.work(process).unwrap_or(1)).await;
        while let Some(time_left) = self.work(process) {
            if process.with(|cx| deadline >= cx.faults_end) {
                process.rest(time_left).await;
            } else if process.time() < deadline {
                process.rest(time_left.min(deadline - process.time())).await;
            } else {
                self.instance.report_problem(process, "exceeds max.poll.interval.ms, and leaves its group");
                return false;
            }
        }
        true
    }

    /// Leaves the group. The instance goes on with the records that it has not processed.
    async fn leave(&mut self, process: &Process) {
        process.waits_for("its partitions");
        let leave = process.call(Operation::Unsubscribe { for_good: false });
        let result = match select(leave, pin!(self.finish_records(process))).await {
            Either::Left((result, _)) => result,
            Either::Right(((), leave)) => leave.await,
        };
        pause_after(process, &result).await;
        self.finish_records(process).await;
    }

    async fn finish_records(&mut self, process: &Process) {
        while let Some(time_left) = self.work(process) {
            process.rest(time_left).await;
        }
    }

    /// Like [`Instance::work`], and also advances the positions.
    fn work(&mut self, process: &Process) -> Option<u64> {
        let time_left = self.instance.work(process, |record| {
            self.positions.insert(record.partition, Offset(record.offset.0 + 1));
        });
        if time_left.is_none() {
            let subscriber = self.instance.member(process, |member| member.subscriber);
            for at in self.progress.drain(..).filter(|at| at.position.0 >= 0) {
                self.positions.insert(at.partition, at.position);
                process.shared(|shared| {
                    let highest = shared.lab.subscribers[subscriber].positions.entry(at.partition).or_default();
                    *highest = at.position.0.max(*highest);
                });
            }
        }
        time_left
    }
}

fn pause_after(process: &Process, result: &CallResult) -> Pending<()> {
    process.rest(if result.is_ok() { 1 } else { RETRY_BACKOFF })
}

/// The commits of one membership. Times are in microseconds.
struct AutoCommit {
    interval: u64,
    due_at: u64,
    /// Gives the time at which the running commit has ended.
    running: Option<Pending<u64>>,
}

impl AutoCommit {
    fn new(process: &Process, interval: u64) -> Self {
        Self { interval, due_at: process.time() + interval, running: None }
    }

    fn start_if_due(&mut self, process: &Process) {
        if let Some(ended_at) = self.running.as_mut().and_then(Pending::take) {
            self.running = None;
            self.due_at = ended_at + self.interval;
        }
        if self.running.is_none() && self.due_at <= process.time() {
            let commit = process.call(Operation::Commit { at: None });
            self.running = Some(process.spawn(async move |process| {
                let _ = commit.await;
                process.time()
            }));
        }
    }

    /// Makes the last commit of a graceful stop.
    async fn finish(self, process: &Process) {
        // The client takes one commit at a time.
        if let Some(mut running) = self.running
            && running.take().is_none()
        {
            running.await;
            process.rest(1).await;
        }
        let mut give_up_at = None;
        loop {
            let result = process.call(Operation::Commit { at: None }).await;
            let must_retry = matches!(result, Err(Failure::Unknown { .. }))
                && process.time() < *give_up_at.get_or_insert(process.time() + CLOSE_TIMEOUT);
            pause_after(process, &result).await;
            if !must_retry {
                return;
            }
        }
    }
}
