//! Tests the retention checker against a model of a segmented log, which decides either correctly or with a bug.

use std::collections::BTreeMap;

use proptest::prelude::*;
use tidelog_properties::retention::{Decision, Policy};
use tidelog_properties::{DetailedViolation, Retention};
use tidelog_protocol::id::Offset;
use tidelog_protocol::kafka::batch::Record;
use tidelog_protocol::time::{Instant, Timestamp};

/// The wall clock at the start of a run. No clock jump takes it below zero.
const START_MS: i64 = 1_000_000;

#[derive(Clone, Copy, Debug)]
struct Configs {
    deletes: bool,
    retention_ms: i64,
    retention_bytes: i64,
    lag_ms: i64,
    tombstones_ms: i64,
}

impl Configs {
    fn policy(self, compacts: bool) -> Policy {
        let cleanup = [("delete", self.deletes), ("compact", compacts)].into_iter().filter(|(_, is_set)| *is_set);
        let overrides = [
            ("cleanup.policy", cleanup.map(|(name, _)| name).collect::<Vec<_>>().join(", ")),
            ("retention.ms", self.retention_ms.to_string()),
            ("retention.bytes", self.retention_bytes.to_string()),
            ("min.compaction.lag.ms", self.lag_ms.to_string()),
            ("delete.retention.ms", self.tombstones_ms.to_string()),
        ];
        Policy::of(&overrides.map(|(name, value)| (name.to_owned(), value)).into())
    }
}

#[derive(Clone, Debug)]
enum Step {
    /// Appends a batch with one record, whose timestamp is `skew` ms ahead of the clock.
    Append {
        key: u8,
        is_tombstone: bool,
        bytes: u64,
        skew: i64,
        rolls: bool,
    },
    Wait(u64),
    /// The wall clock jumps, or a broker with another clock becomes leader.
    Jump(i64),
    Alter(Configs),
    /// Deletes this percentage of the log with DeleteRecords.
    DeleteRecords(i64),
    Clean,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Bug {
    RetentionHalved,
    RetentionInSeconds,
    OldestTimestamp,
    OneSegmentMore,
    SizeIncludesSegment,
    PolicyIgnored,
    LagFromFirstAppend,
    TombstonesHalved,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    offset: i64,
    key: u8,
    is_tombstone: bool,
    bytes: u64,
    timestamp: i64,
}

#[derive(Debug)]
struct Segment {
    entries: Vec<Entry>,
    end: i64,
    /// The times of the first and the last append.
    appended: (i64, i64),
}

impl Segment {
    fn bytes(&self) -> u64 {
        self.entries.iter().map(|entry| entry.bytes).sum()
    }
}

struct Log {
    checker: Retention,
    configs: Configs,
    compacts: bool,
    bug: Option<Bug>,
    /// Whether the bug has changed a decision.
    misbehaved: bool,
    segments: Vec<Segment>,
    start: i64,
    wall: i64,
    mono_ms: u64,
    /// The latest time of any append, which a clock that jumps back does not lower.
    log_time: i64,
    /// Each compaction's end offset and time.
    compactions: Vec<(i64, u64)>,
    tombstones_to: i64,
}

impl Log {
    fn new(configs: Configs, compacts: bool, bug: Option<Bug>) -> Self {
        Self {
            checker: Retention::new("t-0".to_owned()),
            configs,
            compacts,
            bug,
            misbehaved: false,
            segments: Vec::new(),
            start: 0,
            wall: START_MS,
            mono_ms: 0,
            log_time: 0,
            compactions: Vec::new(),
            tombstones_to: 0,
        }
    }

    fn run(&mut self, steps: &[Step]) -> Result<(), Box<DetailedViolation>> {
        for step in steps {
            match *step {
                Step::Append { key, is_tombstone, bytes, skew, rolls } => {
                    let (offset, timestamp) = (self.checker.end(), self.wall + skew);
                    self.append(Entry { offset, key, is_tombstone, bytes, timestamp }, rolls);
                }
                Step::Wait(ms) => (self.wall, self.mono_ms) = (self.wall + ms as i64, self.mono_ms + ms),
                Step::Jump(ms) => self.wall += ms,
                Step::Alter(configs) => self.configs = configs,
                Step::DeleteRecords(percent) => {
                    let before = self.checker.end() * percent / 100;
                    self.checker.deletion_requested(before);
                    self.delete(before)?;
                }
                Step::Clean => {
                    let (correct, actual) = (self.expired(None), self.expired(self.bug));
                    self.misbehaved |= actual > correct;
                    self.delete(actual)?;
                    self.compact()?;
                }
            }
        }
        Ok(())
    }

    fn append(&mut self, entry: Entry, rolls: bool) {
        self.log_time = self.log_time.max(self.wall);
        if rolls || self.segments.is_empty() {
            self.segments.push(Segment { entries: Vec::new(), end: 0, appended: (self.log_time, 0) });
        }
        let active = self.segments.last_mut().expect("there is an active segment");
        active.entries.push(entry);
        (active.end, active.appended.1) = (entry.offset + 1, self.log_time);
        let record = record(entry.offset, entry.timestamp, entry.key, (!entry.is_tombstone).then_some(""));
        self.checker.appended(&[record], entry.bytes, Timestamp(self.wall));
    }

    /// Returns the log start offset that retention chooses.
    fn expired(&self, bug: Option<Bug>) -> i64 {
        let Configs { deletes, retention_ms, retention_bytes, .. } = self.configs;
        let limit = match bug {
            Some(Bug::RetentionHalved) => retention_ms / 2,
            Some(Bug::RetentionInSeconds) => retention_ms / 1_000,
            _ => retention_ms,
        };
        let is_expired = |(at, segment): &(usize, &Segment)| {
            let timestamps = segment.entries.iter().map(|entry| entry.timestamp);
            let newest = if bug == Some(Bug::OldestTimestamp) { timestamps.min() } else { timestamps.max() };
            let appended = if bug == Some(Bug::OldestTimestamp) { segment.appended.0 } else { segment.appended.1 };
            let since = newest.filter(|newest| *newest <= self.wall).map_or(appended, |newest| newest.max(appended));
            let rest = &self.segments[at + usize::from(bug != Some(Bug::SizeIncludesSegment))..];
            let rest = rest.iter().map(Segment::bytes).sum::<u64>() as i64;
            (retention_ms >= 0 && self.wall - since > limit) || (0..=rest).contains(&retention_bytes)
        };
        let count = self.segments.iter().enumerate().take_while(is_expired).count();
        let count = if deletes || bug == Some(Bug::PolicyIgnored) { count } else { 0 };
        let count = count + usize::from(count > 0 && bug == Some(Bug::OneSegmentMore));
        self.segments.iter().take(count).next_back().map_or(self.start, |segment| segment.end)
    }

    fn delete(&mut self, before: i64) -> Result<(), Box<DetailedViolation>> {
        let policies = [self.configs.policy(self.compacts)];
        self.checker.deletion_decided(before, &decision(self.wall, self.mono_ms, &policies))?;
        self.start = self.start.max(before);
        self.segments.retain(|segment| segment.end > self.start);
        self.checker.log_starts_at(self.start)
    }

    /// Returns the offsets below which compaction removes superseded records and tombstones.
    fn compaction_target(&self, bug: Option<Bug>) -> (i64, i64) {
        let Configs { lag_ms, tombstones_ms, .. } = self.configs;
        let from = self.compactions.last().map_or(0, |(to, _)| *to);
        let is_old = |segment: &&Segment| {
            let since = if bug == Some(Bug::LagFromFirstAppend) { segment.appended.0 } else { segment.appended.1 };
            lag_ms == 0 || self.wall - since >= lag_ms
        };
        let dirty = self.segments.iter().rev().skip(1).rev().filter(|segment| segment.end > from);
        let to = dirty.take_while(is_old).last().map_or(from, |segment| segment.end);
        let kept = tombstones_ms.unsigned_abs() >> u8::from(bug == Some(Bug::TombstonesHalved));
        let due = self.compactions.iter().rfind(|(_, at)| self.mono_ms - at >= kept);
        (to, due.map_or(0, |(to, _)| *to).max(self.tombstones_to))
    }

    fn compact(&mut self) -> Result<(), Box<DetailedViolation>> {
        if !self.compacts {
            return Ok(());
        }
        let (correct, (to, tombstones_to)) = (self.compaction_target(None), self.compaction_target(self.bug));
        let entries = || self.segments.iter().flat_map(|segment| &segment.entries);
        let latest: BTreeMap<u8, i64> = entries().map(|entry| (entry.key, entry.offset)).collect();
        let is_early = |entry: &Entry| {
            let is_last_tombstone = entry.is_tombstone && latest[&entry.key] == entry.offset;
            is_last_tombstone && (correct.1.max(self.start)..tombstones_to).contains(&entry.offset)
        };
        self.misbehaved |= to > correct.0 || entries().any(is_early);
        let policies = [self.configs.policy(true)];
        self.checker.compaction_decided(to, tombstones_to, &decision(self.wall, self.mono_ms, &policies))?;
        self.compactions.push((to, self.mono_ms));
        self.tombstones_to = tombstones_to;
        let scanned: BTreeMap<u8, i64> =
            self.entries().filter(|it| it.offset < to).map(|it| (it.key, it.offset)).collect();
        let survives = |entry: &Entry| {
            let is_expired = entry.is_tombstone && entry.offset < tombstones_to;
            entry.offset >= to || (scanned[&entry.key] == entry.offset && !is_expired)
        };
        self.segments.iter_mut().for_each(|segment| segment.entries.retain(survives));
        let offsets: Vec<i64> = self.entries().map(|entry| entry.offset).collect();
        self.checker.fetched(self.start, &offsets)
    }

    fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.segments.iter().flat_map(|segment| &segment.entries)
    }
}

fn record(offset: i64, timestamp: i64, key: u8, value: Option<&'static str>) -> Record {
    let (key, value) = (Some(vec![key].into()), value.map(Into::into));
    Record { offset: Offset(offset), timestamp: Timestamp(timestamp), key, value, headers: Vec::new() }
}

fn decision(wall: i64, mono_ms: u64, policies: &[Policy]) -> Decision<'_> {
    Decision::new(Timestamp(wall), Instant(mono_ms * 1_000), policies)
}

fn configs() -> impl Strategy<Value = Configs> {
    let limit = |most: i64| prop_oneof![1 => Just(-1), 2 => 0..most];
    (prop::bool::weighted(0.7), limit(400), limit(600), prop_oneof![Just(0), 0..200_i64], 0..300_i64).prop_map(
        |(deletes, retention_ms, retention_bytes, lag_ms, tombstones_ms)| Configs {
            deletes,
            retention_ms,
            retention_bytes,
            lag_ms,
            tombstones_ms,
        },
    )
}

/// Generates runs in which clocks and timestamps are off by up to `error` ms.
fn steps(error: i64) -> impl Strategy<Value = Vec<Step>> {
    let append = (0..12_u8, prop::bool::weighted(0.3), 1..60_u64, -error..=error, prop::bool::weighted(0.4));
    let step = prop_oneof![
        20 => append.prop_map(|(key, is_tombstone, bytes, skew, rolls)| {
            Step::Append { key, is_tombstone, bytes, skew, rolls }
        }),
        14 => (1..80_u64).prop_map(Step::Wait),
        2 => (-error..=error).prop_map(Step::Jump),
        1 => configs().prop_map(Step::Alter),
        1 => (0..=100_i64).prop_map(Step::DeleteRecords),
        10 => Just(Step::Clean),
    ];
    prop::collection::vec(step, 0..150)
}

fn assert_reported_iff_wrong(mut log: Log, steps: &[Step], kind: &'static str) -> Result<(), TestCaseError> {
    let found = log.run(steps).err().map(|violation| violation.kind);
    prop_assert_eq!(found, log.misbehaved.then_some(kind));
    Ok(())
}

proptest! {
    #[test]
    fn correct_log_passes_despite_wrong_clocks(configs in configs(), compacts: bool, steps in steps(500)) {
        prop_assert_eq!(Log::new(configs, compacts, None).run(&steps), Ok(()));
    }

    #[test]
    fn every_early_deletion_is_reported(
        configs in configs(),
        steps in steps(0),
        bug in prop::sample::select(vec![
            Bug::RetentionHalved,
            Bug::RetentionInSeconds,
            Bug::OldestTimestamp,
            Bug::OneSegmentMore,
            Bug::SizeIncludesSegment,
            Bug::PolicyIgnored,
        ]),
    ) {
        assert_reported_iff_wrong(Log::new(configs, false, Some(bug)), &steps, "deleted-early")?;
    }

    #[test]
    fn every_early_compaction_is_reported(configs in configs(), steps in steps(0)) {
        assert_reported_iff_wrong(Log::new(configs, true, Some(Bug::LagFromFirstAppend)), &steps, "compacted-early")?;
    }

    #[test]
    fn every_early_tombstone_removal_is_reported(configs in configs(), steps in steps(0)) {
        assert_reported_iff_wrong(Log::new(configs, true, Some(Bug::TombstonesHalved)), &steps, "tombstone-early")?;
    }
}

const CONFIGS: Configs = Configs { deletes: true, retention_ms: 100, retention_bytes: -1, lag_ms: 0, tombstones_ms: 0 };

/// Returns a checker with one batch that was appended at time 0: a value, another value and a tombstone.
fn three_records(timestamp: i64) -> Retention {
    let mut checker = Retention::new("t-0".to_owned());
    let records =
        [record(0, timestamp, 1, Some("a")), record(1, timestamp, 1, Some("")), record(2, timestamp, 2, None)];
    checker.appended(&records, 100, Timestamp(0));
    checker
}

fn kind(result: Result<(), Box<DetailedViolation>>) -> Option<&'static str> {
    result.err().map(|violation| violation.kind)
}

#[test]
fn later_timestamp_counts_unless_it_is_beyond_the_retention() {
    let policies = [CONFIGS.policy(false)];
    let delete = |(timestamp, wall)| kind(three_records(timestamp).deletion_decided(3, &decision(wall, 0, &policies)));
    let early = Some("deleted-early");
    assert_eq!([(100, 200), (100, 201), (101, 100), (101, 101)].map(delete), [early, None, early, None]);
}

#[test]
fn old_timestamp_counts_only_if_the_topic_expires_by_timestamp() {
    let delete = |by: &str, wall| {
        let overrides = [("retention.ms", "100"), ("tidelog.retention.by", by)];
        let policies = [Policy::of(&overrides.map(|(name, value)| (name.to_owned(), value.to_owned())).into())];
        kind(three_records(-500).deletion_decided(3, &decision(wall, 0, &policies)))
    };
    assert_eq!([delete("append", 100), delete("append", 101)], [Some("deleted-early"), None]);
    assert_eq!(delete("timestamp", 0), None);
}

#[test]
fn either_config_counts_at_the_moment_of_a_change() {
    let (short, long) = (CONFIGS.policy(false), Policy::of(&BTreeMap::new()));
    let delete = |policies| kind(three_records(0).deletion_decided(3, &decision(200, 0, policies)));
    let both = [short, long];
    assert_eq!([delete(&both), delete(&both[1..])], [None, Some("deleted-early")]);
}

#[test]
fn replicas_remove_no_more_than_was_decided() {
    let mut checker = three_records(0);
    checker.appended(&[record(3, 0, 3, Some("b"))], 50, Timestamp(0));
    assert_eq!(kind(checker.fetched(0, &[1, 2, 3])), Some("compacted-early"));
    assert_eq!(kind(checker.compaction_decided(3, 0, &decision(0, 0, &[CONFIGS.policy(true)]))), None);
    assert_eq!(kind(checker.fetched(0, &[1, 2, 3])), None);
    assert_eq!(kind(checker.fetched(0, &[1, 3])), Some("tombstone-early"));
    assert_eq!(kind(checker.fetched(0, &[2, 3])), Some("lost-key"), "an empty value is not a tombstone");
    checker.deletion_requested(1);
    assert_eq!([1, 2].map(|offset| kind(checker.log_starts_at(offset))), [None, Some("deleted-early")]);
}
