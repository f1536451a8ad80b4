//! The administrator of the share group. It sets the group's configs, creates its dead letter topic, resets its offsets
//! from time to time, and finally waits until the group has finished every record.

use std::collections::BTreeMap;

use tidelog_client::{CallId, Config, Failure, GroupOperation, Operation, Outcome, ShareOffset};
use tidelog_properties::transactions::Partition;
use tidelog_protocol::id::Offset;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::rng::Rng;

use super::RETRY_BACKOFF;
use crate::scenario::{DeadLetterSpec, SECOND, Scenario, ShareGroupSpec};
use crate::workload::log_reader::LogReader;
use crate::workload::program::{PendingCalls, Program, WorkloadContext, config_for_incarnation};
use crate::workload::shared_state::CommittedOffsets;
use crate::workload::shared_topics::workload_topics;
use crate::workload::topic_names::is_compacted;

/// How long the members wait after the configs are set, so that all brokers have them, in microseconds.
const CONFIG_DELAY: u64 = SECOND / 4;
/// The most by which a reset moves a start offset, in either direction.
const RESET_DISTANCE_MAX: u64 = 40;

#[derive(Debug)]
enum Stage {
    Configure,
    /// Creates the dead letter topic with this many partitions.
    Create(u8),
    /// Waits for the time of the next reset.
    Wait(u64),
    /// Lists the start offsets to choose a reset.
    Choose,
    /// Repeats a reset until it succeeds or the members return.
    Reset(GroupOperation),
    /// Reads the logs after the faults.
    Read(LogReader),
    /// Waits until the start offsets have reached the ends of these logs.
    Await(BTreeMap<Partition, CommittedOffsets>),
    Done,
}

#[derive(Debug)]
pub(super) struct Admin {
    spec: ShareGroupSpec,
    dead_letters: Option<DeadLetterSpec>,
    /// The topics of the plain producers that are never deleted, and those of the other workloads.
    plain_topics: Vec<String>,
    other_topics: Vec<String>,
    config: Config,
    rng: Rng,
    pending: PendingCalls<()>,
    stage: Stage,
    /// The logs whose ends the group has passed, while the compacted ones are read again.
    passed: Option<BTreeMap<Partition, CommittedOffsets>>,
    draining: bool,
    /// The reason why the stage is not over.
    obstacle: String,
}

impl Admin {
    pub(super) fn new(scenario: &Scenario, spec: ShareGroupSpec, (config, rng): (Config, Rng)) -> Self {
        let lasting = scenario.topics.iter().filter(|topic| topic.deletions == 0);
        Self {
            spec,
            dead_letters: scenario.dead_letters(),
            plain_topics: lasting.map(|topic| topic.name.clone()).collect(),
            other_topics: workload_topics(scenario),
            config: LogReader::configure(config),
            rng,
            pending: PendingCalls::default(),
            stage: Stage::Configure,
            passed: None,
            draining: false,
            obstacle: String::new(),
        }
    }

    fn configs(&self) -> GroupOperation {
        let reset = if self.spec.from_latest { "latest" } else { "earliest" };
        let isolation = if self.spec.read_committed { "read_committed" } else { "read_uncommitted" };
        let mut configs = vec![("share.auto.offset.reset", reset), ("share.isolation.level", isolation)];
        if let Some(spec) = self.dead_letters {
            configs.push(("errors.deadletterqueue.topic.name", ShareGroupSpec::DEAD_LETTER_TOPIC));
            configs.push(("errors.deadletterqueue.copy.record.enable", if spec.copies { "true" } else { "false" }));
        }
        let configs = configs.into_iter().map(|(name, value)| (name.to_owned(), Some(value.to_owned())));
        GroupOperation::AlterConfigs(ShareGroupSpec::GROUP.to_owned(), configs.collect())
    }

    fn wait(&mut self, now: u64) -> Stage {
        let resets = self.spec.resets;
        Stage::Wait(if resets == 0 { u64::MAX } else { now + self.rng.between(resets / 2, resets * 3 / 2) })
    }

    fn read(&self) -> Stage {
        let mut topics = [&self.plain_topics[..], &self.other_topics].concat();
        topics.retain(|topic| self.passed.is_none() || is_compacted(topic));
        if self.passed.is_some() && self.dead_letters.is_some() {
            topics.push(ShareGroupSpec::DEAD_LETTER_TOPIC.to_owned());
        }
        Stage::Read(LogReader::new(topics))
    }

    fn draw_reset(&mut self, mut offsets: Vec<ShareOffset>) -> Option<GroupOperation> {
        offsets.retain(|it| self.plain_topics.contains(&it.topic));
        let ShareOffset { topic, partition, start, .. } = self.rng.pick(&offsets)?.clone();
        let group = ShareGroupSpec::GROUP.to_owned();
        if self.rng.per_mille(250) {
            return Some(GroupOperation::DeleteShareOffsets(group, vec![topic]));
        }
        let moved = start?.0 + self.rng.below(2 * RESET_DISTANCE_MAX) as i64 - RESET_DISTANCE_MAX as i64;
        Some(GroupOperation::AlterShareOffsets(group, vec![(topic, partition, Offset(moved.max(0)))]))
    }

    /// Moves on from the stages that end without a call.
    fn advance(&mut self, cx: &mut WorkloadContext<'_>) {
        let admits_members = cx.shared.share_group.admits_from.is_some_and(|from| from <= cx.now);
        match &mut self.stage {
            Stage::Wait(_) | Stage::Choose if self.draining => self.stage = self.read(),
            Stage::Wait(until) if *until <= cx.now => self.stage = Stage::Choose,
            Stage::Reset(_) if admits_members => self.stage = self.wait(cx.now),
            Stage::Read(reader) if reader.next().is_none() => {
                let logs = std::mem::take(&mut reader.logs).into_iter().map(|(partition, log)| {
                    let offsets = log.records.iter().map(|record| record.offset.0).collect();
                    let records = if self.dead_letters.is_some() { log.records } else { Vec::new() };
                    (partition, CommittedOffsets { range: log.start..log.end, offsets, records })
                });
                let Some(mut passed) = self.passed.take() else { return self.stage = Stage::Await(logs.collect()) };
                // Compaction may have removed a record before the group reached it.
                for (partition, later) in logs {
                    if let Some(log) = passed.get_mut(&partition) {
                        log.offsets.retain(|offset| later.offsets.binary_search(offset).is_ok());
                    } else if partition.0 == ShareGroupSpec::DEAD_LETTER_TOPIC {
                        cx.shared.share_group.dead_letters.push(later);
                    }
                }
                cx.shared.share_group.passed = Some(passed);
                self.stage = Stage::Done;
            }
            _ => {}
        }
    }
}

fn create_dead_letter_topic(partitions: u8) -> Operation {
    let configs = [("errors.deadletterqueue.group.enable", "true"), ("retention.ms", "-1")];
    Operation::CreateTopic {
        name: ShareGroupSpec::DEAD_LETTER_TOPIC.to_owned(),
        partitions: partitions.into(),
        replication_factor: -1,
        configs: configs.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
    }
}

/// Describes a partition whose start offset is below the end of its log.
fn lagging(logs: &BTreeMap<Partition, CommittedOffsets>, offsets: &[ShareOffset]) -> Option<String> {
    logs.iter().find_map(|((topic, index), log)| {
        let start = offsets.iter().find(|it| it.topic == *topic && it.partition == *index).and_then(|it| it.start);
        let end = log.range.end;
        let start = start.map_or(-1, |start| start.0);
        (start < end).then(|| format!("the start offset of {topic}-{index} is {start}, and its log ends at {end}"))
    })
}

impl Program for Admin {
    fn label(&self) -> String {
        "share group admin".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn restarted(&mut self, incarnation: u64) -> Config {
        self.pending = PendingCalls::default();
        if matches!(self.stage, Stage::Read(_)) {
            self.stage = self.read();
        }
        config_for_incarnation(&self.config, incarnation)
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if !self.pending.is_idle() {
            return;
        }
        self.advance(cx);
        let of_group = |operation| Some(Operation::Groups(Box::new(operation)));
        let operation = match &self.stage {
            Stage::Configure => of_group(self.configs()),
            Stage::Create(partitions) => Some(create_dead_letter_topic(*partitions)),
            Stage::Choose | Stage::Await(_) => {
                of_group(GroupOperation::ListShareOffsets(ShareGroupSpec::GROUP.to_owned()))
            }
            Stage::Reset(operation) => of_group(operation.clone()),
            Stage::Read(reader) => reader.next(),
            Stage::Wait(_) => None,
            Stage::Done => return,
        };
        match operation {
            Some(operation) => self.pending.begin((), operation, cx),
            None => cx.wake = Some(cx.now + RETRY_BACKOFF),
        }
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        self.pending.end(call);
        let shared = &mut cx.shared.share_group;
        let mut pause = RETRY_BACKOFF;
        match (&mut self.stage, result) {
            (Stage::Configure | Stage::Reset(_), Ok(_)) => {
                shared.admits_from = Some(cx.now + CONFIG_DELAY);
                self.stage = match (&self.stage, self.dead_letters) {
                    (Stage::Configure, Some(DeadLetterSpec { partitions: partitions @ 1.., delay, .. })) => {
                        pause += delay;
                        Stage::Create(partitions)
                    }
                    _ => self.wait(cx.now),
                };
            }
            (Stage::Create(_), Ok(_) | Err(Failure::Definite { error: ErrorCode::TopicAlreadyExists, .. })) => {
                self.stage = self.wait(cx.now);
            }
            (Stage::Choose, Ok(Outcome::ShareOffsets { offsets })) => {
                self.stage = self.wait(cx.now);
                if let Some(operation) = self.draw_reset(offsets) {
                    // A member that has crashed stays in the group until its session ends.
                    shared.admits_from = Some(cx.now + self.spec.session + SECOND);
                    self.stage = Stage::Reset(operation);
                }
            }
            (Stage::Read(reader), Ok(outcome)) => {
                reader.completed(outcome);
                pause = 1;
            }
            (Stage::Await(logs), Ok(Outcome::ShareOffsets { offsets })) => match lagging(logs, &offsets) {
                Some(obstacle) => self.obstacle = obstacle,
                None => {
                    self.passed = Some(std::mem::take(logs));
                    self.stage = self.read();
                }
            },
            (stage, Ok(outcome)) => panic!("unexpected outcome in stage {stage:?}: {outcome:?}"),
            (Stage::Read(_), Err(failure)) => {
                self.obstacle = format!("it cannot read the logs: {failure}");
                self.stage = self.read();
            }
            (_, Err(failure)) => self.obstacle = failure.to_string(),
        }
        cx.wake = Some(cx.now + pause);
    }

    fn drain(&mut self) {
        self.draining = true;
    }

    fn idle(&self) -> bool {
        matches!(self.stage, Stage::Done)
    }

    fn waiting_for(&self) -> String {
        format!("the share group to finish its records ({})", self.obstacle)
    }
}
