//! Reads whole topics with `read_committed`, for the checks that compare what another client received with them.

use std::collections::BTreeMap;

use tidelog_client::{Assignment, Config, Consumed, IsolationLevel, OffsetSpec, Operation, Outcome};
use tidelog_properties::transactions::Partition;
use tidelog_protocol::time::Duration;

/// After this many consecutive polls without records, a read starts again, because a topic may have been deleted.
const EMPTY_POLLS_MAX: u32 = 20;

/// The committed records of a partition, from its log start offset up to its last stable offset.
#[derive(Debug, Default)]
pub(super) struct Log {
    pub(super) start: i64,
    pub(super) end: i64,
    pub(super) records: Vec<Consumed>,
    position: i64,
}

impl Log {
    /// Returns the records that every earlier consumer of the whole partition must have received. Replicas compact at
    /// different times, so in a compacted topic those are only the latest values.
    pub(super) fn lasting_records(&self, is_compacted: bool) -> Vec<&Consumed> {
        if !is_compacted {
            return self.records.iter().collect();
        }
        let latest: BTreeMap<_, _> = self.records.iter().map(|record| (&record.key, record.offset)).collect();
        self.records.iter().filter(|record| latest[&record.key] == record.offset && record.value.is_some()).collect()
    }
}

#[derive(Debug)]
enum Stage {
    Isolate,
    Describe,
    /// Holds the partitions whose end is not known yet.
    ListEnds(Vec<Partition>),
    Poll {
        empty: u32,
    },
    Done,
}

/// One read. It leaves out the topics that do not exist. After a failed call, the caller must start a new one.
#[derive(Debug)]
pub(super) struct LogReader {
    topics: Vec<String>,
    stage: Stage,
    pub(super) logs: BTreeMap<Partition, Log>,
}

impl LogReader {
    pub(super) fn new(topics: Vec<String>) -> Self {
        Self { topics, stage: Stage::Isolate, logs: BTreeMap::new() }
    }

    /// Adapts the settings of a client to reading whole topics.
    pub(super) fn configure(mut config: Config) -> Config {
        config.fetch_partition_max_bytes = config.fetch_partition_max_bytes.max(64 * 1024);
        config.fetch_max_wait = Duration::from_millis(20);
        config.delivery_timeout = Duration::from_secs(3);
        config
    }

    /// Returns the next call, or `None` if the read is complete.
    pub(super) fn next(&self) -> Option<Operation> {
        Some(match &self.stage {
            Stage::Isolate => Operation::SetIsolationLevel { level: IsolationLevel::ReadCommitted },
            Stage::Describe => Operation::Describe { topics: Some(self.topics.clone()) },
            Stage::ListEnds(partitions) => match partitions.last().cloned() {
                Some((topic, partition)) => Operation::ListOffsets { topic, partition, at: OffsetSpec::Latest },
                None => {
                    let start =
                        |(topic, partition): Partition| Assignment { topic, partition, from: OffsetSpec::Earliest };
                    Operation::Assign { partitions: self.logs.keys().cloned().map(start).collect() }
                }
            },
            Stage::Poll { .. } if self.logs.values().all(|log| log.position >= log.end) => {
                Operation::Assign { partitions: Vec::new() }
            }
            Stage::Done => return None,
            Stage::Poll { .. } => Operation::Poll { max_records: 5_000, max_wait: Duration::from_millis(100) },
        })
    }

    pub(super) fn completed(&mut self, outcome: Outcome) {
        match (&mut self.stage, outcome) {
            (Stage::Isolate, _) => self.stage = Stage::Describe,
            (Stage::Describe, Outcome::Cluster { topics, .. }) => {
                let all = topics
                    .iter()
                    .flat_map(|topic| topic.partitions.iter().map(|it| (topic.name.clone(), it.partition)));
                self.stage = Stage::ListEnds(all.collect());
            }
            (Stage::ListEnds(partitions), Outcome::Offset { offset, .. }) => {
                let log = Log { end: offset.map_or(0, |end| end.0), ..Log::default() };
                self.logs.extend(partitions.pop().map(|partition| (partition, log)));
            }
            (Stage::ListEnds(_), Outcome::Assigned { progress }) => {
                for at in progress {
                    let log = self.logs.entry((at.topic, at.partition)).or_default();
                    (log.start, log.position) = (at.position.0, at.position.0);
                }
                self.stage = Stage::Poll { empty: 0 };
            }
            (Stage::Poll { .. }, Outcome::Assigned { .. }) => self.stage = Stage::Done,
            (Stage::Poll { empty: EMPTY_POLLS_MAX.. }, _) => *self = Self::new(std::mem::take(&mut self.topics)),
            (Stage::Poll { empty }, Outcome::Polled { records, progress }) => {
                *empty = if records.is_empty() { *empty + 1 } else { 0 };
                for record in records {
                    let log = self.logs.entry((record.topic.clone(), record.partition)).or_default();
                    if record.offset.0 < log.end {
                        log.records.push(record);
                    }
                }
                for at in progress {
                    self.logs.entry((at.topic, at.partition)).or_default().position = at.position.0;
                }
            }
            (stage, outcome) => panic!("unexpected outcome in stage {stage:?}: {outcome:?}"),
        }
    }
}
