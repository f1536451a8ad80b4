//! The administrator of the share group. It sets the group's configs, creates its dead letter topic, resets its offsets
//! from time to time, and finally waits until the group has finished every record.

use std::collections::BTreeMap;

use tidelog_client::{Config, Failure, GroupOperation, Operation, Outcome, ShareOffset};
use tidelog_properties::transactions::Partition;
use tidelog_protocol::id::Offset;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::rng::Rng;

use super::RETRY_BACKOFF;
use crate::scenario::{DeadLetterSpec, SECOND, Scenario, ShareGroupSpec};
use crate::workload::log_reader::LogReader;
use crate::workload::process::{CallResult, Process, Workload};
use crate::workload::shared_state::CommittedOffsets;
use crate::workload::shared_topics::workload_topics;
use crate::workload::topic_names::is_compacted;

/// How long the members wait after the configs are set, so that all brokers have them, in microseconds.
const CONFIG_DELAY: u64 = SECOND / 4;
/// The most by which a reset moves a start offset, in either direction.
const RESET_DISTANCE_MAX: u64 = 40;

type Logs = BTreeMap<Partition, CommittedOffsets>;

pub(super) fn workload(scenario: &Scenario, spec: ShareGroupSpec, (config, rng): (Config, Rng)) -> Box<Workload> {
    let lasting = scenario.topics.iter().filter(|topic| topic.deletions == 0);
    let admin = Admin {
        spec,
        dead_letters: scenario.dead_letters(),
        plain_topics: lasting.map(|topic| topic.name.clone()).collect(),
        other_topics: workload_topics(scenario),
        rng,
        next_reset_at: None,
        reset: None,
        logs: None,
        has_passed: false,
    };
    Workload::new("share group admin", LogReader::configure(config), admin, Admin::run)
}

struct Admin {
    spec: ShareGroupSpec,
    dead_letters: Option<DeadLetterSpec>,
    /// The topics of the plain producers that are never deleted, and those of the other workloads.
    plain_topics: Vec<String>,
    other_topics: Vec<String>,
    rng: Rng,
    /// `None` until the group is set up.
    next_reset_at: Option<u64>,
    /// A reset that is repeated until it succeeds or the members return.
    reset: Option<GroupOperation>,
    /// The logs after the faults, and whether the group's start offsets have reached their ends.
    logs: Option<Logs>,
    has_passed: bool,
}

impl Admin {
    async fn run(&mut self, process: Process) {
        report_obstacle(&process, "it is not set up");
        if self.next_reset_at.is_none() {
            self.set_up(&process).await;
            self.schedule_reset(&process);
            process.wait(RETRY_BACKOFF).await;
        }
        while self.reset.is_some() || !process.is_draining() {
            report_obstacle(&process, "its offsets are being reset");
            if let Some(reset) = self.reset.clone() {
                self.attempt_reset(&process, reset).await;
            } else if self.next_reset_at <= Some(process.time())
                && let Ok(offsets) = list_start_offsets(&process).await
            {
                self.schedule_reset(&process);
                self.reset = self.draw_reset(offsets);
                if self.reset.is_some() {
                    // A member that has crashed stays in the group until its session ends.
                    admit_members_after(&process, self.spec.session + SECOND);
                }
            }
            process.wait(RETRY_BACKOFF).await;
        }
        self.await_records(&process).await;
    }

    async fn set_up(&self, process: &Process) {
        if process.shared(|shared| shared.share_group.admits_from.is_none()) {
            while call(process, self.configs()).await.is_err() {
                process.wait(RETRY_BACKOFF).await;
            }
            admit_members_after(process, CONFIG_DELAY);
            if let Some(DeadLetterSpec { partitions: 1.., delay, .. }) = self.dead_letters {
                process.wait(RETRY_BACKOFF + delay).await;
            }
        }
        while let Some(DeadLetterSpec { partitions: partitions @ 1.., .. }) = self.dead_letters {
            match process.call(create_dead_letter_topic(partitions)).await {
                Ok(_) | Err(Failure::Definite { error: ErrorCode::TopicAlreadyExists, .. }) => return,
                Err(_) => process.wait(RETRY_BACKOFF).await,
            }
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

    fn schedule_reset(&mut self, process: &Process) {
        let mean = self.spec.resets;
        let at = if mean == 0 { u64::MAX } else { process.time() + self.rng.between(mean / 2, mean * 3 / 2) };
        self.next_reset_at = Some(at);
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

    async fn attempt_reset(&mut self, process: &Process, reset: GroupOperation) {
        if process.shared(|shared| shared.share_group.admits_from > Some(process.time())) {
            if call(process, reset).await.is_err() {
                return;
            }
            admit_members_after(process, CONFIG_DELAY);
        }
        self.reset = None;
        self.schedule_reset(process);
    }

    /// Waits until the group has passed the ends of the logs, and gives their records to the oracle.
    async fn await_records(&mut self, process: &Process) {
        let mut topics = [&self.plain_topics[..], &self.other_topics].concat();
        let keeps_records = self.dead_letters.is_some();
        let logs = match &mut self.logs {
            Some(logs) => logs,
            unread => unread.insert(read(process, &topics, keeps_records).await),
        };
        while !self.has_passed {
            match list_start_offsets(process).await.map(|offsets| lagging(logs, &offsets)) {
                Ok(None) => self.has_passed = true,
                Ok(Some(obstacle)) => report_obstacle(process, &obstacle),
                Err(_) => report_obstacle(process, "its start offsets cannot be listed"),
            }
            process.wait(RETRY_BACKOFF).await;
        }
        topics.retain(|topic| is_compacted(topic));
        if self.dead_letters.is_some() {
            topics.push(ShareGroupSpec::DEAD_LETTER_TOPIC.to_owned());
        }
        // Compaction may have removed a record before the group reached it.
        for (partition, later) in read(process, &topics, keeps_records).await {
            if let Some(log) = logs.get_mut(&partition) {
                log.offsets.retain(|offset| later.offsets.binary_search(offset).is_ok());
            } else if partition.0 == ShareGroupSpec::DEAD_LETTER_TOPIC {
                process.shared(|shared| shared.share_group.dead_letters.push(later));
            }
        }
        process.shared(|shared| shared.share_group.passed = self.logs.take());
    }
}

fn report_obstacle(process: &Process, obstacle: &str) {
    process.waits_for(format!("the share group to finish its records ({obstacle})"));
}

fn admit_members_after(process: &Process, delay: u64) {
    process.shared(|shared| shared.share_group.admits_from = Some(process.time() + delay));
}

async fn call(process: &Process, operation: GroupOperation) -> CallResult {
    process.call(Operation::Groups(Box::new(operation))).await
}

async fn list_start_offsets(process: &Process) -> Result<Vec<ShareOffset>, Failure> {
    match call(process, GroupOperation::ListShareOffsets(ShareGroupSpec::GROUP.to_owned())).await? {
        Outcome::ShareOffsets { offsets } => Ok(offsets),
        other => panic!("unexpected outcome for a listing of start offsets: {other:?}"),
    }
}

async fn read(process: &Process, topics: &[String], keeps_records: bool) -> Logs {
    report_obstacle(process, "it cannot read the logs");
    let mut reader = LogReader::new(topics.to_vec());
    while let Some(operation) = reader.next() {
        if let Ok(outcome) = process.call(operation).await {
            reader.completed(outcome);
            process.wait(1).await;
        } else {
            reader = LogReader::new(topics.to_vec());
            process.wait(RETRY_BACKOFF).await;
        }
    }
    let logs = reader.logs.into_iter().map(|(partition, log)| {
        let offsets = log.records.iter().map(|record| record.offset.0).collect();
        let records = if keeps_records { log.records } else { Vec::new() };
        (partition, CommittedOffsets { range: log.start..log.end, offsets, records })
    });
    logs.collect()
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
fn lagging(logs: &Logs, offsets: &[ShareOffset]) -> Option<String> {
    logs.iter().find_map(|((topic, index), log)| {
        let start = offsets.iter().find(|it| it.topic == *topic && it.partition == *index).and_then(|it| it.start);
        let end = log.range.end;
        let start = start.map_or(-1, |start| start.0);
        (start < end).then(|| format!("the start offset of {topic}-{index} is {start}, and its log ends at {end}"))
    })
}
