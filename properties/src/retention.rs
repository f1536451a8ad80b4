//! Checks that retention and compaction remove a record only when the topic's configs allow it: `cleanup.policy`,
//! `retention.ms`, `tidelog.retention.by`, `retention.bytes`, `min.compaction.lag.ms` and `delete.retention.ms`.
//!
//! A [`Retention`] follows one partition. Call it with every batch in offset order, and with every decision of a leader
//! to remove records. A decision is checked against the latest time that the cluster may assume, and against the
//! replicated configs as that leader knew them. The checker then verifies that no more is removed than was decided. It
//! does not know where segments end, and does not require that anything is ever removed.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_protocol::kafka::batch::Record;
use tidelog_protocol::time::{Duration, Instant, Timestamp};

use crate::{DetailedViolation, Details, ReplicaField, Stamp, Subject};

const DAY_MS: i64 = 86_400_000;

/// The topic configs that allow records to be removed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Policy {
    deletes: bool,
    compacts: bool,
    retention_ms: i64,
    /// Whether a record may expire by its timestamp alone, however recently it was appended.
    by_timestamp: bool,
    retention_bytes: i64,
    min_compaction_lag_ms: i64,
    delete_retention_ms: i64,
}

impl Policy {
    /// Parses a topic's config overrides, independently of the broker. Missing configs have the built-in defaults.
    pub fn of(overrides: &BTreeMap<String, String>) -> Self {
        let number = |name, default| overrides.get(name).and_then(|value| value.trim().parse().ok()).unwrap_or(default);
        let cleanup = overrides.get("cleanup.policy").map_or("delete", String::as_str);
        let includes = |policy| cleanup.split(',').any(|part| part.trim() == policy);
        Self {
            deletes: includes("delete"),
            compacts: includes("compact"),
            retention_ms: number("retention.ms", 7 * DAY_MS),
            by_timestamp: overrides.get("tidelog.retention.by").is_some_and(|by| by.trim() == "timestamp"),
            retention_bytes: number("retention.bytes", -1),
            min_compaction_lag_ms: number("min.compaction.lag.ms", 0),
            delete_retention_ms: number("delete.retention.ms", DAY_MS),
        }
    }

    fn is_past_retention(&self, since: Timestamp, now: Timestamp) -> bool {
        self.retention_ms >= 0 && age_ms(since, now) > self.retention_ms
    }
}

/// The circumstances in which a leader decided to remove records.
#[derive(Clone, Copy, Debug)]
pub struct Decision<'a> {
    wall: Timestamp,
    mono: Instant,
    policies: &'a [Policy],
}

impl<'a> Decision<'a> {
    /// Describes a decision for which the leader may assume the time `wall`. `mono` is read from one clock for all
    /// decisions, which must advance at least as fast as the monotonic clock of every broker. `policies` holds the
    /// topic's configs as the leader knew them: more than one if they changed at that moment.
    pub fn new(wall: Timestamp, mono: Instant, policies: &'a [Policy]) -> Self {
        Self { wall, mono, policies }
    }

    /// Describes the leader's configs: its cleanup policy, followed by `others`.
    fn configs(&self, others: impl Fn(&Policy) -> String) -> String {
        let describe = |policy: &Policy| {
            let cleanup = [policy.compacts.then_some("compact"), policy.deletes.then_some("delete")];
            let cleanup: Vec<&str> = cleanup.into_iter().flatten().collect();
            format!("cleanup.policy={}, {}", cleanup.join(","), others(policy))
        };
        self.policies.iter().map(describe).collect::<Vec<_>>().join(" or ")
    }
}

/// The checker's summary of a record.
#[derive(Clone, Copy, Debug)]
struct StoredRecord {
    stamp: Stamp,
    timestamp: Timestamp,
    /// The leader's wall clock at the append.
    appended: Timestamp,
    /// The size of the log up to and including the record's batch, before any compaction.
    log_bytes: u64,
    /// The length of the value. `None` for a tombstone.
    value_bytes: Option<usize>,
    /// Whether a later record has the same key.
    superseded: bool,
}

impl StoredRecord {
    fn is_latest_tombstone(&self) -> bool {
        self.value_bytes.is_none() && !self.superseded
    }
}

/// The retention and compaction checker for one partition. See the [module documentation](self).
#[derive(Debug, Default)]
pub struct Retention {
    now: Stamp,
    name: String,
    /// All records, indexed by offset.
    records: Vec<StoredRecord>,
    /// The latest offset of each key.
    latest: BTreeMap<Vec<u8>, usize>,
    /// A DeleteRecords request or an earlier decision allows deleting the records below this offset.
    deletable_below: i64,
    log_start: i64,
    /// The ascending offsets up to which leaders decided to compact, each with the time of the first such decision.
    compactions: Vec<(i64, Instant, Stamp)>,
    /// The ascending offsets below which leaders decided to remove tombstones.
    tombstone_removals: Vec<(i64, Stamp)>,
    situations: BTreeSet<&'static str>,
}

impl Retention {
    /// Creates a checker for an empty partition. Messages refer to it by `name`.
    pub fn new(name: String) -> Self {
        Self { name, ..Self::default() }
    }

    /// Sets the time and actor of the following events, for the facts of a violation.
    pub fn at(&mut self, now: Stamp) {
        self.now = now;
    }

    /// Returns the offset at which the next batch must start.
    pub fn end(&self) -> i64 {
        self.records.len() as i64
    }

    /// Records the next batch, which takes `bytes` in the log and was appended at `at` on the leader's wall clock.
    pub fn appended(&mut self, records: &[Record], bytes: u64, at: Timestamp) {
        let log_bytes = self.log_bytes() + bytes;
        for Record { timestamp, key, value, .. } in records {
            if let Some(earlier) = key.as_ref().and_then(|key| self.latest.insert(key.to_vec(), self.records.len())) {
                self.records[earlier].superseded = true;
            }
            let (timestamp, value_bytes) = (*timestamp, value.as_deref().map(<[u8]>::len));
            self.records.push(StoredRecord {
                stamp: self.now,
                timestamp,
                appended: at,
                log_bytes,
                value_bytes,
                superseded: false,
            });
        }
    }

    /// Records that a DeleteRecords request reached a broker. An offset of -1 means the end of the log.
    pub fn deletion_requested(&mut self, before: i64) {
        self.deletable_below = self.deletable_below.max(if before == -1 { self.end() } else { before });
    }

    /// Checks a leader's decision to delete the records below `before`.
    ///
    /// # Errors
    ///
    /// `deleted-early`, if neither DeleteRecords nor retention allows deleting one of them.
    pub fn deletion_decided(&mut self, before: i64, decision: &Decision<'_>) -> Result<(), Box<DetailedViolation>> {
        let from = self.deletable_below;
        if before <= from {
            return Ok(());
        }
        self.deletable_below = before;
        self.situations.insert("records_expired");
        let now = decision.wall;
        // A segment whose largest timestamp is in the future ages from its last append instead. The leader's time may
        // be earlier than `now`, but it is past the retention of that append.
        let postdated =
            self.between(0, before).map(|(_, record)| age_ms(record.appended.min(now), record.timestamp)).max();
        let is_allowed = |offset: i64, record: &StoredRecord, policy: &Policy| {
            let by_size = u64::try_from(policy.retention_bytes).is_ok_and(|kept| self.bytes_after(record) >= kept);
            let by_timestamp = policy.is_past_retention(record.timestamp, now);
            let by_append = policy.is_past_retention(record.appended, now);
            let has_future = postdated > Some(policy.retention_ms);
            let by_age = (by_timestamp && policy.by_timestamp) || (by_append && (by_timestamp || has_future));
            // A record that compaction has removed no longer keeps its segment.
            let compacted = offset < self.compacted_below() && (record.superseded || record.value_bytes.is_none());
            policy.deletes && (by_size || by_age || compacted)
        };
        let early = self
            .between(from, before)
            .filter(|(offset, record)| !decision.policies.iter().any(|policy| is_allowed(*offset, record, policy)));
        let Some((offset, record)) = early.last() else { return Ok(()) };
        let age = age_ms(record.timestamp.max(record.appended), now);
        let sentence = format!(
            "The leader of {} deletes the records below offset {before}, although the topic's configs retain the \
             record at offset {offset}: it is {age} ms old, and {} bytes follow it.",
            self.name,
            self.bytes_after(record)
        );
        let configs =
            decision.configs(|it| format!("retention.ms={}, retention.bytes={}", it.retention_ms, it.retention_bytes));
        let details = Details::new(
            format!("offset {offset} is kept under {configs}"),
            format!("it is deleted at an age of {age} ms, with {} bytes after it", self.bytes_after(record)),
        );
        let action = format!("The leader decides to delete the records below offset {before} ({configs})");
        Err(self.violation("deleted-early", sentence, offset, details, action))
    }

    /// Checks the log start offset of a replica.
    ///
    /// # Errors
    ///
    /// `deleted-early`, if it is above every offset that was requested or decided.
    pub fn log_starts_at(&mut self, offset: i64) -> Result<(), Box<DetailedViolation>> {
        self.log_start = self.log_start.max(offset);
        if offset <= self.deletable_below {
            return Ok(());
        }
        let sentence = format!(
            "The log start offset of {} is {offset}, but only the records below offset {} were to be deleted.",
            self.name, self.deletable_below
        );
        let details =
            Details::new(format!("a log start offset up to {}", self.deletable_below), format!("offset {offset}"))
                .field(ReplicaField::LogStart);
        let action = format!("A replica moves its log start offset to {offset} without a decision of its leader");
        Err(self.violation("deleted-early", sentence, offset - 1, details, action))
    }

    /// Checks a leader's decision to compact the records below `to`, and to remove the tombstones below
    /// `tombstones_to`.
    ///
    /// # Errors
    ///
    /// `compacted-early` if a record is younger than `min.compaction.lag.ms`, and `tombstone-early` if a tombstone was
    /// first compacted less than `delete.retention.ms` ago (KIP-534).
    pub fn compaction_decided(
        &mut self,
        to: i64,
        tombstones_to: i64,
        decision: &Decision<'_>,
    ) -> Result<(), Box<DetailedViolation>> {
        let result = self.check_lag(to, decision).and_then(|()| self.check_tombstones(tombstones_to, decision));
        if to > self.compacted_below() {
            self.compactions.push((to, decision.mono, self.now));
        }
        if tombstones_to > self.tombstones_below() {
            self.tombstone_removals.push((tombstones_to, self.now));
        }
        let is_old = |policy: &Policy| {
            self.records.first().is_some_and(|first| policy.is_past_retention(first.timestamp, decision.wall))
        };
        if decision.policies.iter().any(|policy| !policy.deletes && is_old(policy)) {
            self.situations.insert("compacted_past_retention");
        }
        result
    }

    fn check_lag(&self, to: i64, decision: &Decision<'_>) -> Result<(), Box<DetailedViolation>> {
        let is_allowed = |record: &StoredRecord, policy: &Policy| {
            let lag = policy.min_compaction_lag_ms;
            policy.compacts && (lag == 0 || age_ms(record.appended, decision.wall) >= lag)
        };
        let early = self
            .between(self.compacted_below().max(self.log_start), to)
            .filter(|(_, record)| !decision.policies.iter().any(|policy| is_allowed(record, policy)));
        let Some((offset, record)) = early.last() else { return Ok(()) };
        let sentence = format!(
            "The leader of {} compacts the records below offset {to}, although the topic's configs exclude the record \
             at offset {offset}: it was appended {} ms ago.",
            self.name,
            age_ms(record.appended, decision.wall)
        );
        let configs = decision.configs(|it| format!("min.compaction.lag.ms={}", it.min_compaction_lag_ms));
        let details = Details::new(
            format!("offset {offset} is not compacted yet under {configs}"),
            format!("it is compacted {} ms after its append", age_ms(record.appended, decision.wall)),
        );
        let action = format!("The leader decides to compact the records below offset {to} ({configs})");
        Err(self.violation("compacted-early", sentence, offset, details, action))
    }

    fn check_tombstones(&self, to: i64, decision: &Decision<'_>) -> Result<(), Box<DetailedViolation>> {
        let records = self.between(self.tombstones_below().max(self.log_start), to);
        let Some((offset, _)) = records.filter(|(_, record)| record.is_latest_tombstone()).last() else {
            return Ok(());
        };
        let first_compaction = self.compactions.iter().find(|(to, ..)| offset < *to);
        let kept = first_compaction.map_or(Duration(0), |(_, at, _)| decision.mono.since(*at)).as_millis();
        if decision.policies.iter().any(|policy| kept >= policy.delete_retention_ms.unsigned_abs()) {
            return Ok(());
        }
        let sentence = format!(
            "The leader of {} removes the tombstone at offset {offset} at most {kept} ms after it was first compacted, \
             which is less than delete.retention.ms.",
            self.name
        );
        let configs = decision.configs(|it| format!("delete.retention.ms={}", it.delete_retention_ms));
        let details =
            Details::new(format!("the tombstone is kept under {configs}"), format!("it is removed after {kept} ms"));
        let action = format!("The leader decides to remove the tombstones below offset {to} ({configs})");
        Err(self.violation("tombstone-early", sentence, offset, details, action))
    }

    /// Checks a fetch at offset `from` that returned the records at the ascending `offsets`.
    ///
    /// # Errors
    ///
    /// `lost-key` if the fetch skipped the latest value of a key. `compacted-early` or `tombstone-early` if it skipped
    /// another record that no decision covers.
    pub fn fetched(&mut self, from: i64, offsets: &[i64]) -> Result<(), Box<DetailedViolation>> {
        let mut next = from.max(0);
        for &offset in offsets.iter().filter(|offset| **offset >= from) {
            (next..offset.min(self.end())).try_for_each(|skipped| self.check_skipped(skipped))?;
            next = offset + 1;
            let is_empty = self.between(offset, next).any(|(_, record)| record.value_bytes == Some(0));
            if is_empty && offset < self.tombstones_below() {
                self.situations.insert("empty_value_kept");
            }
        }
        Ok(())
    }

    fn check_skipped(&mut self, offset: i64) -> Result<(), Box<DetailedViolation>> {
        let record = self.records[offset as usize];
        let (kind, problem) = match record.value_bytes {
            _ if offset >= self.compacted_below() => ("compacted-early", "no leader decided to compact".to_owned()),
            _ if record.superseded => return Ok(()),
            Some(bytes) => ("lost-key", format!("holds the latest value of its key ({bytes} bytes)")),
            None if offset >= self.tombstones_below() => {
                ("tombstone-early", "is a tombstone that is not due".to_owned())
            }
            None => {
                self.situations.insert("tombstone_removed");
                return Ok(());
            }
        };
        let sentence = format!("A fetch from {} skipped the record at offset {offset}, which {problem}.", self.name);
        let details = Details::new(
            format!("offset {offset} is returned: {}", self.describe(offset, &record)),
            "the record is gone",
        );
        Err(self.violation(
            kind,
            sentence,
            offset,
            details,
            format!("A fetch from {} skips offset {offset}", self.name),
        ))
    }

    fn describe(&self, offset: i64, record: &StoredRecord) -> String {
        let value = record.value_bytes.map_or("a tombstone".to_owned(), |bytes| format!("a value of {bytes} bytes"));
        match self.latest.iter().find(|(_, latest)| **latest as i64 == offset) {
            Some((key, _)) => {
                format!("{value}, the latest record of key \"{}\"", key[..key.len().min(40)].escape_ascii())
            }
            None => value,
        }
    }

    /// Builds a violation with the history of the record at `offset`, followed by the current `action`.
    fn violation(
        &self,
        kind: &'static str,
        sentence: String,
        offset: i64,
        details: Details,
        action: String,
    ) -> Box<DetailedViolation> {
        let appended = self.between(offset, offset + 1).map(|(_, record)| {
            record.stamp.fact(format!(
                "Offset {offset} of {} is appended: {}",
                self.name,
                self.describe(offset, record)
            ))
        });
        let compacted = self.compactions.iter().find(|(to, ..)| offset < *to);
        let cleaned = self.tombstone_removals.iter().find(|(to, _)| offset < *to);
        let details = details
            .about([Subject::Offset(offset)])
            .facts(appended)
            .facts(
                compacted
                    .map(|(to, _, at)| at.fact(format!("The leader decides to compact the records below offset {to}"))),
            )
            .facts(
                cleaned
                    .map(|(to, at)| at.fact(format!("The leader decides to remove the tombstones below offset {to}"))),
            )
            .fact(self.now.fact(action));
        Box::new(DetailedViolation::new(kind, sentence, details))
    }

    fn tombstones_below(&self) -> i64 {
        self.tombstone_removals.last().map_or(0, |(to, _)| *to)
    }

    /// Returns the names of the situations that have occurred, which show that the checks were not vacuous.
    pub fn situations(&self) -> impl Iterator<Item = &'static str> + '_ {
        self.situations.iter().copied()
    }

    fn compacted_below(&self) -> i64 {
        self.compactions.last().map_or(0, |(to, ..)| *to)
    }

    fn log_bytes(&self) -> u64 {
        self.records.last().map_or(0, |last| last.log_bytes)
    }

    fn bytes_after(&self, record: &StoredRecord) -> u64 {
        self.log_bytes() - record.log_bytes
    }

    /// Returns the records in `from..to`, with their offsets.
    fn between(&self, from: i64, to: i64) -> impl Iterator<Item = (i64, &StoredRecord)> {
        (from.max(0)..to.min(self.end())).map(|offset| (offset, &self.records[offset as usize]))
    }
}

fn age_ms(since: Timestamp, now: Timestamp) -> i64 {
    now.0.saturating_sub(since.0)
}
