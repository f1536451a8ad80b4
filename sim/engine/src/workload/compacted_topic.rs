//! Workloads on a compacted topic.
//!
//! [`Writer`] overwrites and deletes a small set of keys, and [`Reader`] repeatedly reads the topic from start to end.
//! After the faults have ended, [`compaction_check`] writes until all earlier records have been compacted.

use std::collections::BTreeSet;

use bytes::Bytes;
use tidelog_client::{Assignment, Config, Consumed, Failure, Kafka, OffsetSpec, Operation, Outcome, Record};
use tidelog_protocol::id::Offset;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use crate::random::streams;
use crate::scenario::{Scenario, TableSpec, Variations};
use crate::workload::process::{CallResult, InFlight, Process, Workload};

const TOPIC: &str = TableSpec::TOPIC;
/// The header that holds the version of a record's key. It cannot be in the value, because tombstones have none.
const VERSION: &str = "version";
/// The delay before a retry, in microseconds.
const RETRY_BACKOFF: u64 = 300_000;

pub(super) fn writer(scenario: &Scenario, spec: TableSpec, mut config: Config, rng: Rng) -> Box<Workload> {
    config.idempotent = true;
    config.acks = -1;
    config.linger = Duration::from_millis(0);
    let pause = spec.pause;
    let writer = Writer {
        names: vec![0; spec.keys as usize + 2],
        spec,
        replicas: scenario.brokers.min(3) as i16,
        rng,
        variations: scenario.variations,
        variations_rng: Rng::stream(scenario.seed, &[streams::VARIATIONS, 1]),
        topic_created: false,
        unacknowledged: BTreeSet::new(),
        last: None,
    };
    Workload::new("keyed producer", config, writer, Writer::run).until_drained().with_turns(pause)
}

/// Creates the topic and writes to it.
struct Writer {
    spec: TableSpec,
    replicas: i16,
    rng: Rng,
    variations: Variations,
    variations_rng: Rng,
    topic_created: bool,
    /// A suffix for each key. It changes after a write with an unknown outcome, so that the key is never written again.
    /// The keys in use are followed by [`Writer::lasting_key`] and [`Writer::empty_key`].
    names: Vec<u64>,
    /// The keys whose last write is pending or has failed.
    unacknowledged: BTreeSet<u64>,
    /// The highest acknowledged offset.
    last: Option<Offset>,
}

/// A record that the writer has sent.
struct Write {
    key: u64,
    name: String,
    version: u64,
    deletes: bool,
}

impl Writer {
    async fn run(&mut self, process: Process) {
        while !self.topic_created && !process.is_draining() {
            process.waits_for("the creation of the compacted topic");
            let result = process.call(self.create()).await;
            self.topic_created =
                matches!(result, Ok(_) | Err(Failure::Definite { error: ErrorCode::TopicAlreadyExists, .. }));
            let pause = self.draw_pause();
            process.rest(if self.topic_created { pause } else { RETRY_BACKOFF }).await;
        }
        while !process.is_draining() {
            if let Some(last) = self.last.take()
                && self.spec.cuts > 0
                && self.rng.per_mille(self.spec.cuts)
            {
                self.delete_records(&process, last).await;
            } else if self.variations_rng.per_mille(self.variations.table_alterations) {
                self.alter(&process).await;
            } else {
                self.write_batch(&process).await;
            }
        }
    }

    fn draw_pause(&mut self) -> u64 {
        self.rng.between(self.spec.pause / 2, self.spec.pause * 3 / 2)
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
    async fn alter(&mut self, process: &Process) {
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
        process.waits_for("a config change of the compacted topic");
        let _ =
            process.call(Operation::AlterTopic { name: TOPIC.to_owned(), configs: change.into_iter().collect() }).await;
        process.rest(self.draw_pause()).await;
    }

    /// Deletes all records except up to 39 of the newest.
    async fn delete_records(&mut self, process: &Process, last: Offset) {
        let before = (last.0 + 1 - self.rng.below(40) as i64).max(0);
        process.history(|history| history.tables().deletes(before));
        process.waits_for("the deletion of records from the compacted topic");
        let delete = Operation::DeleteRecords { topic: TOPIC.to_owned(), partition: 0, before: Some(Offset(before)) };
        // After a failure, the records may or may not have been deleted.
        if process.call(delete).await.is_ok() {
            process.history(|history| history.tables().deleted(before));
        }
        process.rest(self.draw_pause()).await;
    }

    /// Writes several keys together. They form one batch, which compaction later removes in part.
    async fn write_batch(&mut self, process: &Process) {
        // An unacknowledged write could still be applied after the next one.
        for key in std::mem::take(&mut self.unacknowledged) {
            self.names[key as usize] += 1;
        }
        let mut writes = InFlight::new();
        let is_first = self.variations.lasting_keys > 0 && self.names[self.lasting_key() as usize] == 0;
        if is_first || self.variations_rng.per_mille(self.variations.lasting_keys) {
            self.send(process, self.lasting_key(), &mut writes);
        }
        if self.variations_rng.per_mille(self.variations.empty_keys) {
            self.send(process, self.empty_key(), &mut writes);
        }
        let several = if self.rng.per_mille(300) { self.rng.between(2, 8) } else { 1 };
        let first = self.rng.below(self.spec.keys);
        for key in first..self.spec.keys.min(first + several) {
            self.send(process, key, &mut writes);
        }

        process.waits_for("the acknowledgement of its records");
        // Each result restarts the pause. Saved runs number the turns, including those that pass during the batch.
        let mut next_turn = None;
        while let Some((write, result)) = writes.next().await {
            let pause = self.draw_pause();
            next_turn = Some(if writes.is_empty() { process.rest(pause) } else { process.wait(pause) });
            if let Ok(Outcome::Produced { offset, .. }) = result {
                self.on_acknowledged(process, &write, offset);
            }
        }
        next_turn.expect("a batch has a record").await;
    }

    fn send(&mut self, process: &Process, key: u64, writes: &mut InFlight<Write>) {
        let suffix = self.names[key as usize];
        let name = if key == self.empty_key() && suffix == 0 { String::new() } else { format!("{key}.{suffix}") };
        self.names[key as usize] += u64::from(key == self.lasting_key());
        let version = process.history(|history| history.value());
        let deletes = self.rng.per_mille(self.spec.deletions) && key < self.spec.keys;
        let len = if self.rng.per_mille(50) { self.rng.between(1_000, 6_000) } else { self.rng.between(0, 300) };
        let len = if self.variations_rng.per_mille(self.variations.empty_values) { 0 } else { len };
        let record = Record {
            key: Some(Bytes::from(name.clone())),
            value: (!deletes).then(|| Bytes::from(vec![b'v'; len as usize])),
            headers: vec![(VERSION.to_owned(), Some(Bytes::copy_from_slice(&version.to_be_bytes())))],
            timestamp: Some(process.now().wall),
        };
        process.history(|history| history.tables().sent(&name, version, deletes));
        self.unacknowledged.insert(key);
        let call = process.call(Operation::Produce { topic: TOPIC.to_owned(), partition: Some(0), record });
        writes.push(Write { key, name, version, deletes }, call);
    }

    fn on_acknowledged(&mut self, process: &Process, write: &Write, offset: Option<Offset>) {
        process.history(|history| history.tables().acked(&write.name, write.version, offset.map(|offset| offset.0)));
        process.shared(|shared| shared.count_work("table_record_written", 1));
        self.unacknowledged.remove(&write.key);
        self.last = self.last.max(offset);
        // Most deleted keys are never written again, because only then is a lost tombstone detectable.
        if write.deletes && self.rng.per_mille(800) {
            self.names[write.key as usize] += 1;
        }
    }
}

async fn list_end(process: &Process) -> Result<Offset, Failure> {
    match process.call(Operation::ListOffsets { topic: TOPIC.to_owned(), partition: 0, at: OffsetSpec::Latest }).await?
    {
        Outcome::Offset { offset, .. } => Ok(offset.unwrap_or(Offset(0))),
        other => panic!("unexpected outcome for a ListOffsets call: {other:?}"),
    }
}

/// One read of the topic from its start.
#[derive(Default)]
struct Scan {
    /// `None` if the read must start or restart at the log start offset.
    position: Option<Offset>,
}

impl Scan {
    fn has_reached(&self, end: Offset) -> bool {
        self.position.is_some_and(|position| position >= end)
    }

    /// Polls, or assigns the partition and returns no records if there is no position.
    async fn advance(&mut self, process: &Process, max_records: usize) -> Result<Vec<Consumed>, Failure> {
        let operation = if self.position.is_some() {
            Operation::Poll { max_records, max_wait: Duration::from_millis(200) }
        } else {
            let start = Assignment { topic: TOPIC.to_owned(), partition: 0, from: OffsetSpec::Earliest };
            Operation::Assign { partitions: vec![start] }
        };
        let result = process.call(operation).await;
        if matches!(result, Err(Failure::Definite { error: ErrorCode::OffsetOutOfRange, .. })) {
            self.position = None;
        }
        let (records, progress) = match result? {
            Outcome::Assigned { progress } => (Vec::new(), progress),
            Outcome::Polled { records, progress } => (records, progress),
            other => panic!("unexpected outcome for a read: {other:?}"),
        };
        self.position = progress.first().map(|progress| progress.position);
        Ok(records)
    }
}

/// The id of the only reader, for the checker.
const READER: u64 = 0;

pub(super) fn reader(scenario: &Scenario, spec: TableSpec, config: Config, rng: Rng) -> Box<Workload> {
    let Variations { table_retention_ms, table_retention_bytes, .. } = scenario.variations;
    let has_retention = spec.cuts > 0 && (table_retention_ms > 0 || table_retention_bytes > 0);
    let pause = spec.reads;
    let reader = Reader { spec, rng, has_retention };
    Workload::new("keyed consumer", config, reader, Reader::run).until_drained().with_turns(pause)
}

/// Repeatedly reads the topic from start to end.
struct Reader {
    spec: TableSpec,
    rng: Rng,
    /// Whether retention deletes from the topic. The `cleanup` oracle checks that it deletes only what it may.
    has_retention: bool,
}

impl Reader {
    async fn run(&mut self, process: Process) {
        while !process.is_draining() {
            process.history(|history| history.tables().read_begins(READER));
            process.waits_for("the end offset of the compacted topic");
            let Ok(end) = list_end(&process).await else {
                process.rest(RETRY_BACKOFF).await;
                continue;
            };
            let since = process.time();
            self.read_to_end(&process, end).await;
            let in_time = (process.time() - since) / 1_000 < self.spec.tombstones_stay_ms;
            process.history(|history| history.tables().read_ends(READER, in_time));
            process.rest(self.rng.between(self.spec.reads / 2, self.spec.reads * 3 / 2)).await;
        }
    }

    /// On reaching `end`, the reader lists it again until it stops moving, because the record that superseded a
    /// compacted one may be at the very end.
    async fn read_to_end(&mut self, process: &Process, mut end: Offset) {
        let mut scan = Scan::default();
        let mut offsets = BTreeSet::new();
        let mut pause = 1;
        loop {
            process.waits_for(format!("the records of the compacted topic below offset {end}"));
            process.wait(pause).await;
            if !scan.has_reached(end) {
                pause = self.advance(process, &mut scan, &mut offsets).await.unwrap_or(RETRY_BACKOFF);
            } else if let Ok(latest) = list_end(process).await {
                if scan.has_reached(latest) {
                    return;
                }
                end = latest;
                pause = 1;
            } else {
                pause = RETRY_BACKOFF;
            }
        }
    }

    /// Advances the scan, checks its records, and returns the pause before the next call.
    async fn advance(
        &mut self,
        process: &Process,
        scan: &mut Scan,
        offsets: &mut BTreeSet<Offset>,
    ) -> Result<u64, Failure> {
        let is_starting = scan.position.is_none();
        let max_records = if process.is_draining() { 500 } else { self.spec.takes as usize };
        for record in scan.advance(process, max_records).await? {
            assert!(offsets.insert(record.offset), "a consumer received offset {} twice", record.offset);
            check_record(process, &record);
        }
        if is_starting {
            if self.has_retention
                && let Some(start) = scan.position
            {
                process.history(|history| history.tables().deletes(start.0));
            }
            return Ok(1);
        }
        // Sometimes stall for most of `delete.retention.ms`.
        let stalls = self.rng.per_mille(30);
        let stall = if stalls { self.spec.tombstones_stay_ms * self.rng.between(300, 800) } else { 0 };
        // The end of the run waits for the last read, so do not pause.
        Ok(if process.is_draining() { 1 } else { self.spec.thinks + stall })
    }
}

fn check_record(process: &Process, record: &Consumed) {
    let version = record.headers.iter().find(|(name, _)| name == VERSION).and_then(|(_, value)| value.as_deref());
    let version = version.and_then(|value| value.try_into().ok()).map_or(0, u64::from_be_bytes);
    let key = String::from_utf8_lossy(record.key.as_deref().unwrap_or(b"(null)"));
    process.history(|history| {
        history.tables().check_value(&key, version, record.value.is_none());
        history.tables().seen(READER, &key, version, record.offset.0);
    });
}

/// The number and the size of the records written between two reads. They are enough to exceed any dirty ratio.
const FILLER_RECORDS: u64 = 25;
const FILLER_BYTES: usize = 5_000;
/// The interval between those records, in microseconds.
const FILLER_PAUSE: u64 = 20_000;

/// Creates a client that writes to the topic until the records that preceded it are compacted to at most one per key,
/// without tombstones.
pub(super) fn compaction_check(config: Config) -> Box<Workload> {
    Workload::new("compaction check", config, (), async |(), process| {
        await_compaction(&process).await;
    })
}

async fn await_compaction(process: &Process) -> Option<()> {
    process.waits_for("the compacted topic to be written and read");
    let initial_end = retry(process, async || list_end(process).await).await?;
    loop {
        process.wait(1).await;
        for nth in 0..FILLER_RECORDS {
            retry(process, async || write_filler(process, nth).await).await?;
            process.wait(FILLER_PAUSE).await;
        }
        let Some(offset) = last_uncompacted(process, initial_end).await? else { return Some(()) };
        process.waits_for(format!("compaction to remove the record at offset {offset} of {TOPIC}-0"));
    }
}

async fn write_filler(process: &Process, nth: u64) -> CallResult {
    let key = Some(Bytes::from(format!("sweep-{}", nth % 2)));
    let value = Some(Bytes::from(vec![b's'; FILLER_BYTES]));
    let record = Record { key, value, headers: Vec::new(), timestamp: Some(process.now().wall) };
    process.call(Operation::Produce { topic: TOPIC.to_owned(), partition: Some(0), record }).await
}

/// Reads the topic, and returns the last record below `initial_end` that compaction must still remove.
async fn last_uncompacted(process: &Process, initial_end: Offset) -> Option<Option<Offset>> {
    let end = retry(process, async || list_end(process).await).await?;
    process.wait(1).await;
    let mut scan = Scan::default();
    let mut keys = BTreeSet::new();
    let mut uncompacted = None;
    while !scan.has_reached(end) {
        let records = retry(process, async || scan.advance(process, 500).await).await?;
        for record in records.into_iter().filter(|record| record.offset < initial_end) {
            let is_duplicate = !keys.insert(record.key.unwrap_or_default());
            if is_duplicate || record.value.is_none() {
                uncompacted = Some(record.offset);
            }
        }
        process.wait(1).await;
    }
    // Saved runs contain this call, although the records written during the read are irrelevant.
    retry(process, async || list_end(process).await).await?;
    Some(uncompacted)
}

/// Repeats a call of the check until it succeeds. Returns `None` if the writer never created the topic.
async fn retry<T>(process: &Process, mut call: impl AsyncFnMut() -> Result<T, Failure>) -> Option<T> {
    loop {
        match call().await {
            Ok(output) => return Some(output),
            Err(Failure::Definite { error: ErrorCode::UnknownTopicOrPartition, .. }) => return None,
            Err(_) => process.wait(RETRY_BACKOFF).await,
        }
    }
}
