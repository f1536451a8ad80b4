//! One attempt of a task: its Kafka client, the flow of its records, and the detection of stalls.
//!
//! A transactional attempt first fences the previous producer, and then has the worker confirm its assignment and read
//! its offsets. In the other order, a former owner could fence the current one and go on.

use tidelog_spi::contract::{FromConnector, ToConnector};

use super::api::{FromTask, Ownership, State, TaskEffect, TaskSpec};
use super::bad_records::bad_records;
use super::metrics::TaskMetrics;
use super::pipeline::clipped;
use super::registry::RegistryConverters;
use super::sink::Sink;
use super::source::Source;
use super::transactions::{self, INIT_CALL};
use super::{Actions, End};
use crate::SourceOffsets;
use crate::client::{self, CallId, Client, Failure, Operation, Outcome, TransactionConfig};
use crate::kafka::ErrorCode;
use crate::kafka::batch::Compression;
use crate::link::Link;
use crate::mutants::Mutant;
use crate::offsets::topic::StoredOffsets;
use crate::time::{Duration, Instant, Now};

/// The shortest interval between progress reports. A distributed worker writes each one to its status topic.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// Leaves room for the number of skipped records in the status.
const PROGRESS_CHARS_MAX: usize = 440;
/// The interval between stall checks. A stall is reported when two consecutive checks find it.
const STALL_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The interval between checks after a stall has been reported.
const RECOVERY_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a source that has never used transactions waits for the brokers to name a coordinator. Apache Kafka never
/// does if it has fewer brokers than `transaction.state.log.replication.factor`.
const COORDINATOR_WAIT: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) enum Flow {
    Source(Box<Source>),
    Sink(Box<Sink>),
}

/// A step that an attempt must complete before it launches the connector.
#[derive(Debug)]
enum Prerequisite {
    Fence(TransactionConfig),
    Confirm,
}

/// Whether a sink's connector may be writing to the external system.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Writes {
    None,
    Unflushed,
    /// The flush in flight covers all records.
    Flushing,
}

#[derive(Debug)]
pub(super) struct Attempt {
    pub(super) number: u32,
    pub(super) started_at: Instant,
    pub(super) link: Link,
    /// The remaining prerequisites. The first one is in progress.
    prerequisites: Vec<Prerequisite>,
    /// Whether the attempt ends if the brokers have no transaction coordinator, and since when they have had none.
    doubts_coordinator: bool,
    no_coordinator_since: Option<Instant>,
    /// A source's offsets or a sink's history, until the connector is launched.
    start_offsets: Option<SourceOffsets>,
    is_exactly_once: bool,
    writes: Writes,
    /// The time of the next stall check.
    check_at: Instant,
    standstill: Stall,
    /// The progress counter at the last stall check.
    progress: u64,
    /// The last lag that was reported to the worker.
    lag: Option<u64>,
    /// The connector's progress and the number of skipped records, which the task's status shows.
    progress_text: String,
    skipped: u64,
    /// A lasting warning that the status shows after those.
    caveat: Option<String>,
    /// Whether those have changed since they were reported, and the earliest time to do so again.
    is_progress_stale: bool,
    progress_text_at: Instant,
    pub(super) flow: Flow,
}

/// The result of the recent stall checks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stall {
    No,
    /// One check has found a stall.
    Suspected,
    /// The stall has been reported to the worker.
    Reported,
}

impl Attempt {
    /// Begins an attempt. Without an `ownership`, the connector starts from `offsets`.
    pub(super) fn new(
        (now, number): (Instant, u32),
        spec: &TaskSpec,
        ownership: Option<&Ownership>,
        offsets: SourceOffsets,
        out: &mut Vec<TaskEffect>,
    ) -> Self {
        let exactly_once = ownership.and_then(|ownership| ownership.exactly_once.as_ref());
        let flow = match spec.builtin.is_sink() {
            true => Flow::Sink(Box::new(Sink::new(spec))),
            false => Flow::Source(Box::new(Source::new(spec, number, exactly_once))),
        };
        let seed = spec.client.seed.wrapping_add(number.into());
        let mut link = Link::new(number.into(), client::Config { seed, ..spec.client.clone() });
        link.client.set_compressor(spec.overrides.compressor());
        if !spec.builtin.is_sink() {
            link.client.isolate_rejected_records();
        }
        let fence = exactly_once.map(|exactly_once| {
            let mut config = TransactionConfig::new(&exactly_once.transactional_id);
            config.timeout = spec.transaction_timeout();
            Prerequisite::Fence(config)
        });
        let mut prerequisites: Vec<_> = fence.into_iter().chain(ownership.map(|_| Prerequisite::Confirm)).collect();
        if spec.client.mutants.planted(Mutant::ConfirmBeforeInit) {
            prerequisites.reverse();
        }
        let mut attempt = Self {
            number,
            started_at: now,
            link,
            prerequisites,
            doubts_coordinator: exactly_once.is_some_and(|it| it.is_optional && it.is_untried),
            no_coordinator_since: None,
            start_offsets: Some(offsets),
            is_exactly_once: exactly_once.is_some(),
            writes: Writes::None,
            check_at: now + STALL_CHECK_INTERVAL,
            standstill: Stall::No,
            progress: 0,
            lag: None,
            progress_text: String::new(),
            skipped: 0,
            caveat: None,
            is_progress_stale: false,
            progress_text_at: now,
            flow,
        };
        attempt.begin_next(out);
        attempt
    }

    /// Begins the next prerequisite, or launches the connector if there is none.
    fn begin_next(&mut self, out: &mut Vec<TaskEffect>) {
        let attempt = self.number;
        match self.prerequisites.first() {
            Some(Prerequisite::Fence(config)) => {
                self.link.call_all(vec![(INIT_CALL, Operation::InitTransactions { config: config.clone() })]);
            }
            Some(Prerequisite::Confirm) => out.push(TaskEffect::Worker(FromTask::Confirm { attempt })),
            None => {
                let mut offsets = self.start_offsets.take().unwrap_or_default();
                if let Flow::Sink(sink) = &mut self.flow {
                    sink.continuity.history.load(std::mem::take(&mut offsets));
                }
                out.push(TaskEffect::Launch { attempt });
                let message = ToConnector::Open { offsets, is_exactly_once: self.is_exactly_once };
                out.push(TaskEffect::Connector { attempt, message });
                out.push(TaskEffect::Worker(FromTask::Is(State::Running)));
            }
        }
    }

    pub(super) fn on_confirmed(&mut self, offsets: StoredOffsets, out: &mut Vec<TaskEffect>) {
        if let Some(Prerequisite::Confirm) = self.prerequisites.first() {
            self.start_offsets = Some(offsets.to_vec());
            if let Flow::Source(source) = &mut self.flow {
                source.set_stored_offsets(offsets);
            }
            self.prerequisites.remove(0);
            self.begin_next(out);
        }
    }

    pub(super) fn show_caveat(&mut self, caveat: &str) {
        self.caveat = Some(caveat.to_owned());
        self.is_progress_stale = true;
    }

    /// Fails if the brokers have long been without a transaction coordinator, and may never have had one.
    fn check_coordinator(&mut self, now: Instant) -> Result<(), End> {
        if !self.doubts_coordinator || !matches!(self.prerequisites.first(), Some(Prerequisite::Fence(_))) {
            return Ok(());
        }
        let is_missing =
            self.link.client.blocking_error().is_some_and(|it| it.error == ErrorCode::CoordinatorNotAvailable);
        self.no_coordinator_since = is_missing.then(|| self.no_coordinator_since.unwrap_or(now));
        if self.no_coordinator_since.is_some_and(|since| since + COORDINATOR_WAIT <= now) {
            let why =
                "no transaction coordinator: check the feature level and transaction.state.log.replication.factor";
            return Err(End::Refused(why.to_owned()));
        }
        Ok(())
    }

    pub(super) fn is_launched(&self) -> bool {
        self.prerequisites.is_empty()
    }

    /// Returns whether a sink's connector may write to the external system without a further message.
    pub(super) fn has_unflushed_records(&self) -> bool {
        self.writes != Writes::None
    }

    /// Handles a network event, unless it belongs to a connection of an earlier attempt.
    pub(super) fn on_net(&mut self, now: Now, input: &client::Input, out: &mut Vec<TaskEffect>) {
        self.link.on_net(now, input, &mut |effect| out.push(TaskEffect::Net(effect)));
    }

    pub(super) fn on_message(
        &mut self,
        now: Now,
        message: FromConnector,
        spec: &TaskSpec,
        actions: &mut Actions,
    ) -> Result<(), End> {
        if let FromConnector::Compression { partition, codec } = &message {
            let compressor = spec.overrides.compressor_or(Compression::named(codec).unwrap_or(Compression::None));
            self.link.client.set_partition_compressor(&partition.topic, partition.partition, compressor);
            // A transform may route the records to any other partition.
            if !spec.transforms.is_empty() {
                self.link.client.set_compressor(compressor);
            }
            return Ok(());
        }
        if let FromConnector::Progress(text) = message {
            self.progress_text = text;
            self.is_progress_stale = true;
            return Ok(());
        }
        if matches!(message, FromConnector::Flushed) && self.writes == Writes::Flushing {
            self.writes = Writes::None;
        }
        self.flow.on_message(now, message, actions)
    }

    /// Steps the flow and the client until neither has more work, and emits the messages in `actions`. `result` is
    /// that of handling the current input.
    pub(super) fn drive(
        &mut self,
        now: Now,
        result: Result<(), End>,
        mut actions: Actions,
        out: &mut Vec<TaskEffect>,
    ) -> Result<(), End> {
        let result = result.and_then(|()| self.advance(now, &mut actions, out));
        if result.is_ok() {
            self.flow.registry_mut().send_requests(self.number, out);
        }
        self.check_stall(now.mono, &mut actions);
        self.report_continuity(&mut actions);
        self.report_activity(&mut actions);
        self.report_progress(now.mono, &mut actions);
        for message in actions.connector {
            match message {
                ToConnector::Put { .. } => self.writes = Writes::Unflushed,
                ToConnector::Flush if self.writes == Writes::Unflushed => self.writes = Writes::Flushing,
                _ => {}
            }
            out.push(TaskEffect::Connector { attempt: self.number, message });
        }
        out.extend(actions.worker.into_iter().map(TaskEffect::Worker));
        result
    }

    fn advance(&mut self, now: Now, actions: &mut Actions, out: &mut Vec<TaskEffect>) -> Result<(), End> {
        loop {
            if let Flow::Sink(sink) = &mut self.flow {
                sink.follow_consumer(now, &mut self.link.client, actions)?;
            }
            for (call, result) in self.link.take_completed() {
                if call == INIT_CALL {
                    result.map_err(|failure| transactions::init_failure(&failure))?;
                    self.prerequisites.remove(0);
                    self.begin_next(out);
                } else {
                    self.flow.on_completed(now, call, result, &self.link.client, actions)?;
                }
            }
            self.flow.drive(now.mono, actions)?;
            if let Flow::Sink(sink) = &mut self.flow
                && let Some(metadata) = sink.continuity.metadata.take()
            {
                self.link.client.set_commit_metadata(metadata);
            }
            self.link.call_all(std::mem::take(&mut actions.calls));
            if !self.link.flush(now, &mut |effect| out.push(TaskEffect::Net(effect))) {
                return self.check_coordinator(now.mono);
            }
        }
    }

    /// Notifies a source that the attempt is about to close for a pause.
    pub(super) fn announce_pause(&self, actions: &mut Actions) {
        if self.is_launched() {
            actions.connector.push(ToConnector::Pausing);
        }
    }

    /// Stops taking new records and finishes those in flight.
    pub(super) fn close(&mut self, actions: &mut Actions) {
        if self.is_launched() {
            self.flow.close(&self.link.client, actions);
        }
    }

    /// Returns whether closing has completed.
    pub(super) fn is_finished(&self) -> bool {
        !self.is_launched() || self.flow.is_finished()
    }

    /// Terminates the connector and closes the connections.
    pub(super) fn end(&self, out: &mut Vec<TaskEffect>) {
        out.extend(self.is_launched().then_some(TaskEffect::Kill { attempt: self.number }));
        self.link.close(&mut |effect| out.push(TaskEffect::Net(effect)));
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let registry = self.flow.registry();
        let check = (self.standstill != Stall::No || registry.is_blocked()).then_some(self.check_at);
        let progress = self.is_progress_stale.then_some(self.progress_text_at);
        let flow = if self.is_launched() { self.flow.deadline() } else { None };
        [self.link.deadline(), registry.deadline(), check, progress, flow].into_iter().flatten().min()
    }

    /// Passes a sink's warning and the additions to its history on to the worker.
    fn report_continuity(&mut self, actions: &mut Actions) {
        let Flow::Sink(sink) = &mut self.flow else { return };
        let positions = std::mem::take(&mut sink.continuity.history.unsaved);
        if !positions.is_empty() {
            actions.worker.push(FromTask::Save { attempt: self.number, through: 0, positions });
        }
        if let Some(caveat) = sink.take_caveat() {
            self.show_caveat(&caveat);
            actions.worker.push(FromTask::Warning(caveat));
        }
    }

    /// Reports the metrics and the active topics to the worker if they have changed.
    fn report_activity(&mut self, actions: &mut Actions) {
        let Some(lag) = self.flow.lag() else { return };
        if self.lag.replace(lag) != Some(lag) || actions.metrics != TaskMetrics::default() || !actions.topics.is_empty()
        {
            let metrics = TaskMetrics { lag, ..actions.metrics };
            actions.worker.push(FromTask::Activity { metrics, topics: std::mem::take(&mut actions.topics) });
        }
    }

    fn report_progress(&mut self, now: Instant, actions: &mut Actions) {
        self.skipped += actions.metrics.skipped;
        self.is_progress_stale |= actions.metrics.skipped > 0;
        if !self.is_progress_stale || now < self.progress_text_at {
            return;
        }
        self.is_progress_stale = false;
        self.progress_text_at = now + PROGRESS_INTERVAL;
        let text = match (self.skipped, self.progress_text.clone()) {
            (0, text) => text,
            (count, text) if text.is_empty() => format!("skipped {}: see the worker's log", bad_records(count)),
            (count, text) => format!("{}; skipped {}", clipped(text, PROGRESS_CHARS_MAX), bad_records(count)),
        };
        actions.worker.push(FromTask::Progress(match &self.caveat {
            Some(caveat) if text.is_empty() => caveat.clone(),
            Some(caveat) => format!("{}; {caveat}", clipped(text, PROGRESS_CHARS_MAX / 3)),
            None => text,
        }));
    }

    /// Reports a persistent stall to the worker, and later the recovery from it.
    fn check_stall(&mut self, now: Instant, actions: &mut Actions) {
        if now < self.check_at {
            return;
        }
        let progress = std::mem::replace(&mut self.progress, self.flow.progress());
        let broker_error = || {
            self.link.client.blocking_error().map(|it| {
                let hint = match it.error {
                    ErrorCode::CoordinatorNotAvailable => {
                        "; if it is below feature level 3, consumer groups need `tidelog cluster upgrade`"
                    }
                    _ => "",
                };
                format!("the brokers are not serving its requests ({it}): check the cluster{hint}")
            })
        };
        let stall_reason = self.flow.stall_reason().or_else(broker_error).filter(|_| progress == self.progress);
        self.standstill = match (stall_reason, self.standstill) {
            (None, Stall::Reported) => {
                actions.worker.extend(self.is_launched().then_some(FromTask::Is(State::Running)));
                Stall::No
            }
            (None, _) => Stall::No,
            (Some(_), Stall::No) => Stall::Suspected,
            (Some(why), Stall::Suspected) => {
                actions.worker.push(FromTask::Is(State::Waiting { why }));
                Stall::Reported
            }
            (Some(_), Stall::Reported) => Stall::Reported,
        };
        self.check_at =
            now + if self.standstill == Stall::Reported { RECOVERY_CHECK_INTERVAL } else { STALL_CHECK_INTERVAL };
    }
}

impl Flow {
    fn registry(&self) -> &RegistryConverters {
        match self {
            Self::Source(source) => &source.pipeline.registry,
            Self::Sink(sink) => &sink.batches.pipeline.registry,
        }
    }

    pub(super) fn registry_mut(&mut self) -> &mut RegistryConverters {
        match self {
            Self::Source(source) => &mut source.pipeline.registry,
            Self::Sink(sink) => &mut sink.batches.pipeline.registry,
        }
    }

    fn on_completed(
        &mut self,
        now: Now,
        call: CallId,
        result: Result<Outcome, Failure>,
        client: &Client,
        actions: &mut Actions,
    ) -> Result<(), End> {
        match self {
            Self::Source(source) => source.on_completed(now.mono, call, result, actions),
            Self::Sink(sink) => sink.on_completed(now, call, result, client, actions),
        }
    }

    fn on_message(&mut self, now: Now, message: FromConnector, actions: &mut Actions) -> Result<(), End> {
        match message {
            FromConnector::Warning(text) => {
                actions.worker.push(FromTask::Warning(text));
                Ok(())
            }
            FromConnector::Note(text) => {
                actions.worker.push(FromTask::Note(text));
                Ok(())
            }
            FromConnector::Failed { class, why } => match self {
                Self::Source(source) => {
                    source.on_connector_failed(End::Failed(class, why));
                    Ok(())
                }
                Self::Sink(_) => Err(End::Failed(class, why)),
            },
            message => match self {
                Self::Source(source) => source.on_message(now.wall, message, actions),
                Self::Sink(sink) => sink.on_message(message, actions),
            },
        }
    }

    fn drive(&mut self, now: Instant, actions: &mut Actions) -> Result<(), End> {
        match self {
            Self::Source(source) => source.drive(now, actions),
            Self::Sink(sink) => sink.drive(now, actions),
        }
    }

    fn close(&mut self, client: &Client, actions: &mut Actions) {
        match self {
            Self::Source(source) => source.close(actions),
            Self::Sink(sink) => sink.close(client),
        }
    }

    fn is_finished(&self) -> bool {
        match self {
            Self::Source(source) => source.is_finished(),
            Self::Sink(sink) => sink.is_finished(),
        }
    }

    /// Returns the cause of a stall, other than unavailable brokers.
    fn stall_reason(&self) -> Option<String> {
        self.registry().stall_reason().or_else(|| match self {
            Self::Source(source) => source.stall_reason(),
            Self::Sink(sink) => sink.stall_reason(),
        })
    }

    /// Returns a counter that increases as records are processed.
    fn progress(&self) -> u64 {
        match self {
            Self::Source(source) => source.progress(),
            Self::Sink(sink) => sink.progress(),
        }
    }

    /// Returns the number of records that the attempt knows of and has not delivered yet, or `None` before a
    /// sink has polled.
    fn lag(&self) -> Option<u64> {
        match self {
            Self::Source(source) => Some(source.lag()),
            Self::Sink(sink) => sink.lag(),
        }
    }

    /// Returns whether this attempt has committed any offsets.
    pub(super) fn has_committed(&self) -> bool {
        match self {
            Self::Source(source) => source.has_committed(),
            Self::Sink(sink) => sink.has_committed(),
        }
    }

    fn deadline(&self) -> Option<Instant> {
        match self {
            Self::Source(source) => source.deadline(),
            Self::Sink(sink) => sink.deadline(),
        }
    }
}
