//! Workloads on a compacted topic.
//!
//! [`Writer`] overwrites and deletes a small set of keys, and [`Reader`] repeatedly reads the topic from start to end.
//! After the faults have ended, [`CompactionCheck`] writes until all earlier records have been compacted.

use std::collections::BTreeSet;

use bytes::Bytes;
use tidelog_client::{Assignment, CallId, Config, Consumed, Failure, OffsetSpec, Operation, Outcome, Record};
use tidelog_protocol::id::Offset;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use crate::random::streams;
use crate::scenario::{Scenario, TableSpec, Variations};
use crate::workload::program::{PendingCalls, Program, WorkloadContext, config_for_incarnation};

const TOPIC: &str = TableSpec::TOPIC;
/// The header that holds the version of a record's key. It cannot be in the value, because tombstones have none.
const VERSION: &str = "version";
/// The delay before a retry, in microseconds.
const RETRY_BACKOFF: u64 = 300_000;

#[derive(Debug)]
enum WriterCall {
    Creating,
    Record {
        key: u64,
        name: String,
        version: u64,
        deletes: bool,
    },
    /// Deletes all records below this offset.
    DeleteRecords(i64),
    Alter,
}

/// Creates the topic and writes to it.
#[derive(Debug)]
pub(super) struct Writer {
    spec: TableSpec,
    replicas: i16,
    config: Config,
    rng: Rng,
    variations: Variations,
    variations_rng: Rng,
    topic_created: bool,
    /// A suffix for each key. It changes after a write with an unknown outcome, so that the key is never written again.
    /// The keys in use are followed by [`Writer::lasting_key`] and [`Writer::empty_key`].
    names: Vec<u64>,
    pending: PendingCalls<WriterCall>,
    /// The highest acknowledged offset.
    last: Option<Offset>,
    draining: bool,
}

impl Writer {
    pub(super) fn new(scenario: &Scenario, spec: TableSpec, mut config: Config, rng: Rng) -> Self {
        config.idempotent = true;
        config.acks = -1;
        config.linger = Duration::from_millis(0);
        let names = vec![0; spec.keys as usize + 2];
        let replicas = scenario.brokers.min(3) as i16;
        Self {
            spec,
            replicas,
            config,
            rng,
            variations: scenario.variations,
            variations_rng: Rng::stream(scenario.seed, &[streams::VARIATIONS, 1]),
            topic_created: false,
            names,
            pending: PendingCalls::default(),
            last: None,
            draining: false,
        }
    }

    /// The key whose suffix changes with every write, so that each of its values must stay forever.
    fn lasting_key(&self) -> u64 {
        self.spec.keys
    }

    /// The key that is empty until its suffix changes.
    fn empty_key(&self) -> u64 {
        self.spec.keys + 1
    }

    fn create(&self) -> Operation {
        let Variations { table_retention_ms, table_retention_bytes, compaction_lag_ms, .. } = self.variations;
        let dirty = format!("0.{:03}", self.spec.dirty);
        let policy = if self.spec.cuts > 0 { "compact,delete" } else { "compact" };
        let configs = [
            ("cleanup.policy", policy.to_owned()),
            ("retention.ms", if table_retention_ms > 0 { table_retention_ms.to_string() } else { "-1".to_owned() }),
            ("delete.retention.ms", self.spec.tombstones_stay_ms.to_string()),
            ("min.cleanable.dirty.ratio", dirty),
            ("segment.ms", self.spec.segment_ms.to_string()),
            ("message.timestamp.after.max.ms", i64::MAX.to_string()),
        ];
        let optional = [("retention.bytes", table_retention_bytes), ("min.compaction.lag.ms", compaction_lag_ms)];
        let optional =
            optional.into_iter().filter(|(_, value)| *value > 0).map(|(name, value)| (name, value.to_string()));
        Operation::CreateTopic {
            name: TOPIC.to_owned(),
            partitions: 1,
            replication_factor: self.replicas,
            configs: configs.into_iter().chain(optional).map(|(name, value)| (name.to_owned(), value)).collect(),
        }
    }

    /// Changes one of the limits that the topic was created with. `delete.retention.ms` never falls below its first
    /// value, on which the reader relies.
    fn alter(&mut self, cx: &mut WorkloadContext<'_>) {
        let Variations { table_retention_ms, table_retention_bytes, compaction_lag_ms, .. } = self.variations;
        let mut limits = vec![
            ("delete.retention.ms", self.spec.tombstones_stay_ms, self.spec.tombstones_stay_ms),
            ("retention.ms", table_retention_ms / 2, table_retention_ms),
            ("retention.bytes", table_retention_bytes / 2, table_retention_bytes),
            ("min.compaction.lag.ms", 0, compaction_lag_ms),
        ];
        limits.retain(|(.., first)| *first > 0);
        let change = self.variations_rng.pick(&limits).map(|(name, least, first)| {
            ((*name).to_owned(), Some(self.variations_rng.between(*least, 2 * first).to_string()))
        });
        let operation = Operation::AlterTopic { name: TOPIC.to_owned(), configs: change.into_iter().collect() };
        self.pending.begin(WriterCall::Alter, operation, cx);
    }

    fn write(&mut self, key: u64, cx: &mut WorkloadContext<'_>) {
        let suffix = self.names[key as usize];
        let name = if key == self.empty_key() && suffix == 0 { String::new() } else { format!("{key}.{suffix}") };
        self.names[key as usize] += u64::from(key == self.lasting_key());
        let version = cx.recorder.value();
        let deletes = self.rng.per_mille(self.spec.deletions) && key < self.spec.keys;
        let len = if self.rng.per_mille(50) { self.rng.between(1_000, 6_000) } else { self.rng.between(0, 300) };
        let len = if self.variations_rng.per_mille(self.variations.empty_values) { 0 } else { len };
        let record = Record {
            key: Some(Bytes::from(name.clone())),
            value: (!deletes).then(|| Bytes::from(vec![b'v'; len as usize])),
            headers: vec![(VERSION.to_owned(), Some(Bytes::copy_from_slice(&version.to_be_bytes())))],
            timestamp: Some(cx.clocks.wall),
        };
        cx.recorder.tables().sent(&name, version, deletes);
        let operation = Operation::Produce { topic: TOPIC.to_owned(), partition: Some(0), record };
        self.pending.begin(WriterCall::Record { key, name, version, deletes }, operation, cx);
    }

    /// Deletes all records except up to 39 of the newest.
    fn delete_records(&mut self, last: Offset, cx: &mut WorkloadContext<'_>) {
        let before = (last.0 + 1 - self.rng.below(40) as i64).max(0);
        cx.recorder.tables().deletes(before);
        let before = Offset(before);
        let operation = Operation::DeleteRecords { topic: TOPIC.to_owned(), partition: 0, before: Some(before) };
        self.pending.begin(WriterCall::DeleteRecords(before.0), operation, cx);
    }
}

impl Program for Writer {
    fn label(&self) -> String {
        "keyed producer".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn restarted(&mut self, incarnation: u64) -> Config {
        for pending in self.pending.forget() {
            if let WriterCall::Record { key, .. } = pending {
                self.names[key as usize] += 1;
            }
        }
        config_for_incarnation(&self.config, incarnation)
    }

    fn pause(&self) -> Option<u64> {
        Some(self.spec.pause)
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if !self.pending.is_idle() || self.draining {
            return;
        }
        if !self.topic_created {
            let create = self.create();
            return self.pending.begin(WriterCall::Creating, create, cx);
        }
        if let Some(last) = self.last.take().filter(|_| self.spec.cuts > 0 && self.rng.per_mille(self.spec.cuts)) {
            return self.delete_records(last, cx);
        }
        if self.variations_rng.per_mille(self.variations.table_alterations) {
            return self.alter(cx);
        }
        let is_first = self.variations.lasting_keys > 0 && self.names[self.lasting_key() as usize] == 0;
        if is_first || self.variations_rng.per_mille(self.variations.lasting_keys) {
            self.write(self.lasting_key(), cx);
        }
        if self.variations_rng.per_mille(self.variations.empty_keys) {
            self.write(self.empty_key(), cx);
        }
        // Records that are written together form one batch, which compaction later removes in part.
        let several = if self.rng.per_mille(300) { self.rng.between(2, 8) } else { 1 };
        let first = self.rng.below(self.spec.keys);
        (first..self.spec.keys).take(several as usize).for_each(|key| self.write(key, cx));
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        let pending = self.pending.end(call);
        cx.wake = Some(cx.now + self.rng.between(self.spec.pause / 2, self.spec.pause * 3 / 2));
        match (pending, result) {
            (WriterCall::Creating, Ok(_) | Err(Failure::Definite { error: ErrorCode::TopicAlreadyExists, .. })) => {
                self.topic_created = true;
            }
            (WriterCall::Creating, Err(_)) => cx.wake = Some(cx.now + RETRY_BACKOFF),
            (WriterCall::DeleteRecords(before), Ok(_)) => cx.recorder.tables().deleted(before),
            // The records may or may not have been deleted.
            (WriterCall::DeleteRecords(_), Err(_)) | (WriterCall::Alter, _) => {}
            (WriterCall::Record { key, name, version, deletes }, Ok(outcome)) => {
                if let Outcome::Produced { offset, .. } = outcome {
                    cx.recorder.tables().acked(&name, version, offset.map(|offset| offset.0));
                    cx.shared.count_work("table_record_written", 1);
                    self.last = self.last.max(offset);
                }
                // Most deleted keys are never written again, because only then is a lost tombstone detectable.
                self.names[key as usize] += u64::from(deletes && self.rng.per_mille(800));
            }
            // The failed write could still be applied after the next one.
            (WriterCall::Record { key, .. }, Err(_)) => self.names[key as usize] += 1,
        }
    }

    fn drain(&mut self) {
        self.draining = true;
    }

    fn idle(&self) -> bool {
        self.draining && self.pending.is_idle()
    }

    fn waiting_for(&self) -> String {
        format!("{:?} (compacted topic writer)", self.pending.first())
    }
}

#[derive(Debug)]
enum ReaderCall {
    End,
    Assign,
    Poll,
}

/// One read of the whole topic.
#[derive(Clone, Copy, Debug)]
struct Scan {
    /// When the read started.
    since: u64,
    /// The most recently listed end offset. On reaching it, the reader lists it again until it stops moving, because
    /// the record that superseded a compacted one may be at the very end.
    end: Offset,
    position: Option<Offset>,
}

impl Scan {
    fn is_complete(&self) -> bool {
        self.position.is_some_and(|position| position >= self.end)
    }

    /// Restarts from the log start offset if the position is out of range.
    fn on_failure(this: Option<&mut Self>, failure: &Failure) {
        if let (Some(read), Failure::Definite { error: ErrorCode::OffsetOutOfRange, .. }) = (this, failure) {
            read.position = None;
        }
    }

    /// Returns the next call of the current read, or the first call of a new one.
    fn next(this: Option<&Self>, max_records: usize) -> (ReaderCall, Operation) {
        let (topic, partition) = (TOPIC.to_owned(), 0);
        match this {
            Some(Self { position: None, .. }) => {
                let partitions = vec![Assignment { topic, partition, from: OffsetSpec::Earliest }];
                (ReaderCall::Assign, Operation::Assign { partitions })
            }
            Some(read) if !read.is_complete() => {
                (ReaderCall::Poll, Operation::Poll { max_records, max_wait: Duration::from_millis(200) })
            }
            Some(_) | None => (ReaderCall::End, Operation::ListOffsets { topic, partition, at: OffsetSpec::Latest }),
        }
    }
}

/// Repeatedly reads the topic from start to end.
#[derive(Debug)]
pub(super) struct Reader {
    spec: TableSpec,
    config: Config,
    rng: Rng,
    pending: PendingCalls<ReaderCall>,
    read: Option<Scan>,
    offsets: BTreeSet<Offset>,
    /// Whether retention deletes from the topic. The `cleanup` oracle checks that it deletes only what it may.
    has_retention: bool,
    draining: bool,
}

impl Reader {
    pub(super) fn new(scenario: &Scenario, spec: TableSpec, config: Config, rng: Rng) -> Self {
        let Variations { table_retention_ms, table_retention_bytes, .. } = scenario.variations;
        Self {
            has_retention: spec.cuts > 0 && (table_retention_ms > 0 || table_retention_bytes > 0),
            spec,
            config,
            rng,
            pending: PendingCalls::default(),
            read: None,
            offsets: BTreeSet::new(),
            draining: false,
        }
    }

    fn record_seen(&mut self, record: &Consumed, reader: u64, cx: &mut WorkloadContext<'_>) {
        assert!(self.offsets.insert(record.offset), "a consumer received offset {} twice", record.offset);
        let version = record.headers.iter().find(|(name, _)| name == VERSION).and_then(|(_, value)| value.as_deref());
        let version = version.and_then(|value| value.try_into().ok()).map_or(0, u64::from_be_bytes);
        let key = String::from_utf8_lossy(record.key.as_deref().unwrap_or(b"(null)")).into_owned();
        cx.recorder.tables().check_value(&key, version, record.value.is_none());
        cx.recorder.tables().seen(reader, &key, version, record.offset.0);
    }
}

/// The id of the only reader, for the checker.
const READER: u64 = 0;

impl Program for Reader {
    fn label(&self) -> String {
        "keyed consumer".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn restarted(&mut self, incarnation: u64) -> Config {
        (self.pending, self.read) = (PendingCalls::default(), None);
        config_for_incarnation(&self.config, incarnation)
    }

    fn pause(&self) -> Option<u64> {
        Some(self.spec.reads)
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if !self.pending.is_idle() || (self.draining && self.read.is_none()) {
            return;
        }
        if self.read.is_none() {
            cx.recorder.tables().read_begins(READER);
        }
        let max_records = if self.draining { 500 } else { self.spec.takes as usize };
        let (pending, operation) = Scan::next(self.read.as_ref(), max_records);
        self.pending.begin(pending, operation, cx);
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        let pending = self.pending.end(call);
        cx.wake = Some(cx.now + 1);
        match (pending, result) {
            (ReaderCall::End, Ok(Outcome::Offset { offset, .. })) => {
                let end = offset.unwrap_or(Offset(0));
                if self.read.is_none() {
                    self.offsets.clear();
                }
                self.read = Some(match self.read {
                    Some(read) => Scan { end, ..read },
                    None => Scan { since: cx.now, end, position: None },
                });
                if let Some(read) = self.read.take_if(|read| read.is_complete()) {
                    let in_time = (cx.now - read.since) / 1_000 < self.spec.tombstones_stay_ms;
                    cx.recorder.tables().read_ends(READER, in_time);
                    cx.wake = Some(cx.now + self.rng.between(self.spec.reads / 2, self.spec.reads * 3 / 2));
                }
            }
            (ReaderCall::Assign, Ok(Outcome::Assigned { progress })) => {
                if let Some(start) = progress.first().filter(|_| self.has_retention) {
                    cx.recorder.tables().deletes(start.position.0);
                }
                if let Some(read) = &mut self.read {
                    read.position = progress.first().map(|progress| progress.position);
                }
            }
            (ReaderCall::Poll, Ok(Outcome::Polled { records, progress })) => {
                records.iter().for_each(|record| self.record_seen(record, READER, cx));
                // Sometimes stall for most of `delete.retention.ms`.
                let stalls = self.rng.per_mille(30);
                let stall = if stalls { self.spec.tombstones_stay_ms * self.rng.between(300, 800) } else { 0 };
                // The end of the run waits for the last read, so do not pause.
                let pause = if self.draining { 1 } else { self.spec.thinks + stall };
                cx.wake = Some(cx.now + pause);
                if let Some(read) = &mut self.read {
                    read.position = progress.first().map(|progress| progress.position);
                }
            }
            (pending, Ok(other)) => panic!("unexpected outcome for {pending:?}: {other:?}"),
            (_, Err(failure)) => {
                Scan::on_failure(self.read.as_mut(), &failure);
                cx.wake = Some(cx.now + RETRY_BACKOFF);
            }
        }
    }

    fn drain(&mut self) {
        self.draining = true;
    }

    fn idle(&self) -> bool {
        self.draining && self.pending.is_idle() && self.read.is_none()
    }

    fn waiting_for(&self) -> String {
        format!("{:?}, read {:?} (compacted topic reader)", self.pending.first(), self.read)
    }
}

/// The number and the size of the records written between two reads. They are enough to exceed any dirty ratio.
const FILLER_RECORDS: u64 = 25;
const FILLER_BYTES: usize = 5_000;
/// The interval between those records, in microseconds.
const FILLER_PAUSE: u64 = 20_000;

#[derive(Debug)]
enum CheckCall {
    /// Lists the initial end offset.
    End,
    Write,
    Scan(ReaderCall),
}

/// Writes to the topic until the records that preceded the check are compacted to at most one per key, without
/// tombstones.
#[derive(Debug)]
pub(super) struct CompactionCheck {
    config: Config,
    pending: PendingCalls<CheckCall>,
    /// The end offset when the check started.
    initial_end: Option<Offset>,
    written: u64,
    read: Option<Scan>,
    /// The keys that the current read has found below `initial_end`. `uncompacted` is the last record there that
    /// compaction must still remove.
    keys: BTreeSet<Bytes>,
    uncompacted: Option<Offset>,
    done: bool,
}

impl CompactionCheck {
    pub(super) fn new(config: Config) -> Self {
        let (pending, keys) = (PendingCalls::default(), BTreeSet::new());
        Self { config, pending, initial_end: None, written: 0, read: None, keys, uncompacted: None, done: false }
    }
}

impl Program for CompactionCheck {
    fn label(&self) -> String {
        "compaction check".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if !self.pending.is_idle() || self.done {
            return;
        }
        let (pending, operation) = if self.initial_end.is_none() {
            (CheckCall::End, Scan::next(None, 0).1)
        } else if self.read.is_none() && self.written < FILLER_RECORDS {
            let key = Some(Bytes::from(format!("sweep-{}", self.written % 2)));
            let value = Some(Bytes::from(vec![b's'; FILLER_BYTES]));
            let record = Record { key, value, headers: Vec::new(), timestamp: Some(cx.clocks.wall) };
            (CheckCall::Write, Operation::Produce { topic: TOPIC.to_owned(), partition: Some(0), record })
        } else {
            let (reading, operation) = Scan::next(self.read.as_ref(), 500);
            (CheckCall::Scan(reading), operation)
        };
        self.pending.begin(pending, operation, cx);
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        cx.wake = Some(cx.now + 1);
        match (self.pending.end(call), result) {
            (CheckCall::End, Ok(Outcome::Offset { offset, .. })) => {
                self.initial_end = Some(offset.unwrap_or(Offset(0)));
            }
            // The writer never created the topic.
            (_, Err(Failure::Definite { error: ErrorCode::UnknownTopicOrPartition, .. })) => self.done = true,
            (CheckCall::Write, Ok(Outcome::Produced { .. })) => {
                self.written += 1;
                cx.wake = Some(cx.now + FILLER_PAUSE);
            }
            (CheckCall::Scan(ReaderCall::End), Ok(Outcome::Offset { offset, .. })) => {
                // Records written during the read are irrelevant.
                if self.read.take().is_some() {
                    (self.done, self.written) = (self.uncompacted.is_none(), 0);
                } else {
                    self.read = Some(Scan { since: cx.now, end: offset.unwrap_or(Offset(0)), position: None });
                    (self.keys, self.uncompacted) = (BTreeSet::new(), None);
                }
            }
            (CheckCall::Scan(ReaderCall::Assign), Ok(Outcome::Assigned { progress })) => {
                if let Some(read) = &mut self.read {
                    read.position = progress.first().map(|progress| progress.position);
                }
            }
            (CheckCall::Scan(ReaderCall::Poll), Ok(Outcome::Polled { records, progress })) => {
                for record in records.into_iter().filter(|record| Some(record.offset) < self.initial_end) {
                    let duplicate = !self.keys.insert(record.key.unwrap_or_default());
                    if duplicate || record.value.is_none() {
                        self.uncompacted = Some(record.offset);
                    }
                }
                if let Some(read) = &mut self.read {
                    read.position = progress.first().map(|progress| progress.position);
                }
            }
            (pending, Ok(other)) => panic!("unexpected outcome for {pending:?}: {other:?}"),
            (_, Err(failure)) => {
                Scan::on_failure(self.read.as_mut(), &failure);
                cx.wake = Some(cx.now + RETRY_BACKOFF);
            }
        }
    }

    fn drain(&mut self) {}

    fn idle(&self) -> bool {
        self.done
    }

    fn waiting_for(&self) -> String {
        match self.uncompacted {
            Some(offset) => format!("compaction to remove the record at offset {offset} of table-0"),
            None => "the compacted topic to be written and read".to_owned(),
        }
    }
}
