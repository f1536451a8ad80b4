//! A compacted topic: one client writes it, key after key, and another reads it from its start to its end, again and again. After the heal, a third
//! writes until what was there before is compacted.

use std::collections::BTreeSet;

use bytes::Bytes;
use tidelog_core::client::{Assignment, CallId, Config, Consumed, Failure, OffsetSpec, Operation, Outcome, Record};
use tidelog_core::id::Offset;
use tidelog_core::kafka::ErrorCode;
use tidelog_core::rng::Rng;
use tidelog_core::time::Duration;

use crate::scenario::{Scenario, TableSpec};
use crate::workload::program::{Program, Underway, WorkloadContext, another_life};

/// The topic. Others do not know of it.
const TOPIC: &str = "table";
/// Says which version of its key a record is; tombstones have no value to say it.
const VERSION: &str = "version";
/// Microseconds between a failure and the next attempt.
const AGAIN: u64 = 300_000;

#[derive(Debug)]
enum Writing {
    Creating,
    Record {
        key: u64,
        name: String,
        version: u64,
        deletes: bool,
    },
    /// All records below this offset are to go.
    Cut(i64),
}

/// Makes the topic and writes to it.
#[derive(Debug)]
pub(super) struct Writer {
    spec: TableSpec,
    replicas: i16,
    config: Config,
    rng: Rng,
    made: bool,
    /// Keys whose last record has an unknown fate get other names.
    names: Vec<u64>,
    doing: Underway<Writing>,
    /// Where its last record stands.
    last: Option<Offset>,
    draining: bool,
}

impl Writer {
    pub(super) fn new(scenario: &Scenario, spec: TableSpec, mut config: Config, rng: Rng) -> Self {
        config.idempotent = true;
        config.acks = -1;
        config.linger = Duration::from_millis(0);
        let names = vec![0; spec.keys as usize];
        let replicas = scenario.brokers.min(3) as i16;
        Self {
            spec,
            replicas,
            config,
            rng,
            made: false,
            names,
            doing: Underway::default(),
            last: None,
            draining: false,
        }
    }

    fn create(&self) -> Operation {
        let dirty = format!("0.{:03}", self.spec.dirty);
        let policy = if self.spec.cuts > 0 { "compact,delete" } else { "compact" };
        let configs = [
            ("cleanup.policy", policy.to_owned()),
            ("retention.ms", "-1".to_owned()),
            ("delete.retention.ms", self.spec.tombstones_stay_ms.to_string()),
            ("min.cleanable.dirty.ratio", dirty),
            ("segment.ms", self.spec.segment_ms.to_string()),
            ("message.timestamp.after.max.ms", i64::MAX.to_string()),
        ];
        Operation::CreateTopic {
            name: TOPIC.to_owned(),
            partitions: 1,
            replication_factor: self.replicas,
            configs: configs.map(|(name, value)| (name.to_owned(), value)).into(),
        }
    }

    fn write(&mut self, key: u64, desk: &mut WorkloadContext<'_>) {
        let name = format!("{key}.{}", self.names[key as usize]);
        let version = desk.recorder.value();
        let deletes = self.rng.per_mille(self.spec.deletions);
        let len = if self.rng.per_mille(50) { self.rng.between(1_000, 6_000) } else { self.rng.between(0, 300) };
        let record = Record {
            key: Some(Bytes::from(name.clone())),
            value: (!deletes).then(|| Bytes::from(vec![b'v'; len as usize])),
            headers: vec![(VERSION.to_owned(), Some(Bytes::copy_from_slice(&version.to_be_bytes())))],
            timestamp: Some(desk.clocks.wall),
        };
        desk.recorder.tables().sent(&name, version, deletes);
        let operation = Operation::Produce { topic: TOPIC.to_owned(), partition: Some(0), record };
        self.doing.begin(Writing::Record { key, name, version, deletes }, operation, desk);
    }

    /// Deletes all but the newest records, or even those.
    fn cut(&mut self, last: Offset, desk: &mut WorkloadContext<'_>) {
        let before = (last.0 + 1 - self.rng.below(40) as i64).max(0);
        desk.recorder.tables().deletes(before);
        let before = Offset(before);
        let operation = Operation::DeleteRecords { topic: TOPIC.to_owned(), partition: 0, before: Some(before) };
        self.doing.begin(Writing::Cut(before.0), operation, desk);
    }
}

impl Program for Writer {
    fn config(&self) -> Config {
        self.config.clone()
    }

    fn restarted(&mut self, life: u64) -> Config {
        for doing in self.doing.forget() {
            if let Writing::Record { key, .. } = doing {
                self.names[key as usize] += 1;
            }
        }
        another_life(&self.config, life)
    }

    fn pause(&self) -> Option<u64> {
        Some(self.spec.pause)
    }

    fn wake(&mut self, desk: &mut WorkloadContext<'_>) {
        if !self.doing.is_idle() || self.draining {
            return;
        }
        if !self.made {
            let create = self.create();
            return self.doing.begin(Writing::Creating, create, desk);
        }
        if let Some(last) = self.last.take().filter(|_| self.spec.cuts > 0 && self.rng.per_mille(self.spec.cuts)) {
            return self.cut(last, desk);
        }
        // Several of one moment become one batch, of which some are replaced sooner than others.
        let several = if self.rng.per_mille(300) { self.rng.between(2, 8) } else { 1 };
        let first = self.rng.below(self.spec.keys);
        (first..self.spec.keys).take(several as usize).for_each(|key| self.write(key, desk));
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, desk: &mut WorkloadContext<'_>) {
        let doing = self.doing.end(call);
        desk.wake = Some(desk.now + self.rng.between(self.spec.pause / 2, self.spec.pause * 3 / 2));
        match (doing, result) {
            (Writing::Creating, Ok(_) | Err(Failure::Definite { error: ErrorCode::TopicAlreadyExists, .. })) => {
                self.made = true;
            }
            (Writing::Creating, Err(_)) => desk.wake = Some(desk.now + AGAIN),
            (Writing::Cut(before), Ok(_)) => desk.recorder.tables().deleted(before),
            // Perhaps they go, perhaps they stay.
            (Writing::Cut(_), Err(_)) => {}
            (Writing::Record { key, name, version, deletes }, Ok(outcome)) => {
                if let Outcome::Produced { offset, .. } = outcome {
                    desk.recorder.tables().acked(&name, version, offset.map(|offset| offset.0));
                    self.last = self.last.max(offset);
                }
                // Most that are deleted stay so: only then is a tombstone missed.
                self.names[key as usize] += u64::from(deletes && self.rng.per_mille(800));
            }
            // Perhaps it comes later than the next.
            (Writing::Record { key, .. }, Err(_)) => self.names[key as usize] += 1,
        }
    }

    fn drain(&mut self) {
        self.draining = true;
    }

    fn idle(&self) -> bool {
        self.draining && self.doing.is_idle()
    }

    fn waiting_for(&self) -> String {
        format!("{:?} (writer of a table)", self.doing.first())
    }
}

#[derive(Debug)]
enum Reading {
    End,
    Assign,
    Poll,
}

/// A read of the whole topic.
#[derive(Clone, Copy, Debug)]
struct Read {
    /// When it began.
    since: u64,
    /// Where the topic ended when that was last asked. When that is reached, it is asked again, until there is no more: what replaced a record that
    /// is missing may stand at the very end.
    end: Offset,
    position: Option<Offset>,
}

impl Read {
    fn is_over(&self) -> bool {
        self.position.is_some_and(|position| position >= self.end)
    }

    /// Where the topic starts later meanwhile, it goes on there.
    fn fails(this: Option<&mut Self>, failure: &Failure) {
        if let (Some(read), Failure::Definite { error: ErrorCode::OffsetOutOfRange, .. }) = (this, failure) {
            read.position = None;
        }
    }

    /// What is to be asked next, of this read or of a new one.
    fn next(this: Option<&Self>, max_records: usize) -> (Reading, Operation) {
        let (topic, partition) = (TOPIC.to_owned(), 0);
        match this {
            Some(Self { position: None, .. }) => {
                let partitions = vec![Assignment { topic, partition, from: OffsetSpec::Earliest }];
                (Reading::Assign, Operation::Assign { partitions })
            }
            Some(read) if !read.is_over() => {
                (Reading::Poll, Operation::Poll { max_records, max_wait: Duration::from_millis(200) })
            }
            Some(_) | None => (Reading::End, Operation::ListOffsets { topic, partition, at: OffsetSpec::Latest }),
        }
    }
}

/// Reads the topic from its start to its end.
#[derive(Debug)]
pub(super) struct Reader {
    spec: TableSpec,
    config: Config,
    rng: Rng,
    doing: Underway<Reading>,
    read: Option<Read>,
    offsets: BTreeSet<Offset>,
    draining: bool,
}

impl Reader {
    pub(super) fn new(spec: TableSpec, config: Config, rng: Rng) -> Self {
        Self { spec, config, rng, doing: Underway::default(), read: None, offsets: BTreeSet::new(), draining: false }
    }

    fn met(&mut self, record: &Consumed, reader: u64, desk: &mut WorkloadContext<'_>) {
        assert!(self.offsets.insert(record.offset), "a consumer was given offset {} twice", record.offset);
        let version = record.headers.iter().find(|(name, _)| name == VERSION).and_then(|(_, value)| value.as_deref());
        let version = version.and_then(|value| value.try_into().ok()).map_or(0, u64::from_be_bytes);
        let key = String::from_utf8_lossy(record.key.as_deref().unwrap_or_default()).into_owned();
        desk.recorder.tables().seen(reader, &key, version, record.offset.0);
    }
}

/// The one reader.
const READER: u64 = 0;

impl Program for Reader {
    fn config(&self) -> Config {
        self.config.clone()
    }

    fn restarted(&mut self, life: u64) -> Config {
        (self.doing, self.read) = (Underway::default(), None);
        another_life(&self.config, life)
    }

    fn pause(&self) -> Option<u64> {
        Some(self.spec.reads)
    }

    fn wake(&mut self, desk: &mut WorkloadContext<'_>) {
        if !self.doing.is_idle() || (self.draining && self.read.is_none()) {
            return;
        }
        if self.read.is_none() {
            desk.recorder.tables().read_begins(READER);
        }
        let max_records = if self.draining { 500 } else { self.spec.takes as usize };
        let (doing, operation) = Read::next(self.read.as_ref(), max_records);
        self.doing.begin(doing, operation, desk);
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, desk: &mut WorkloadContext<'_>) {
        let doing = self.doing.end(call);
        desk.wake = Some(desk.now + 1);
        match (doing, result) {
            (Reading::End, Ok(Outcome::Offset { offset, .. })) => {
                let end = offset.unwrap_or(Offset(0));
                if self.read.is_none() {
                    self.offsets.clear();
                }
                self.read = Some(match self.read {
                    Some(read) => Read { end, ..read },
                    None => Read { since: desk.now, end, position: None },
                });
                if let Some(read) = self.read.take_if(|read| read.is_over()) {
                    let in_time = (desk.now - read.since) / 1_000 < self.spec.tombstones_stay_ms;
                    desk.recorder.tables().read_ends(READER, in_time);
                    desk.wake = Some(desk.now + self.rng.between(self.spec.reads / 2, self.spec.reads * 3 / 2));
                }
            }
            (Reading::Assign, Ok(Outcome::Assigned { progress })) => {
                if let Some(read) = &mut self.read {
                    read.position = progress.first().map(|progress| progress.position);
                }
            }
            (Reading::Poll, Ok(Outcome::Polled { records, progress })) => {
                records.iter().for_each(|record| self.met(record, READER, desk));
                // Now and then it rests, for almost as long as tombstones stay.
                let rests = self.rng.per_mille(30);
                let rest = if rests { self.spec.tombstones_stay_ms * self.rng.between(300, 800) } else { 0 };
                // Others wait for the last read to end.
                let pause = if self.draining { 1 } else { self.spec.thinks + rest };
                desk.wake = Some(desk.now + pause);
                if let Some(read) = &mut self.read {
                    read.position = progress.first().map(|progress| progress.position);
                }
            }
            (doing, Ok(other)) => panic!("{doing:?} gave {other:?}"),
            (_, Err(failure)) => {
                Read::fails(self.read.as_mut(), &failure);
                desk.wake = Some(desk.now + AGAIN);
            }
        }
    }

    fn drain(&mut self) {
        self.draining = true;
    }

    fn idle(&self) -> bool {
        self.draining && self.doing.is_idle() && self.read.is_none()
    }

    fn waiting_for(&self) -> String {
        format!("{:?}, read {:?} (reader of a table)", self.doing.first(), self.read)
    }
}

/// So many records are written between two reads, each of so many bytes: enough to make any log dirty.
const SWEEP: u64 = 25;
const SWEEP_BYTES: usize = 5_000;
/// Microseconds between two of them.
const SWEEP_PAUSE: u64 = 20_000;

#[derive(Debug)]
enum Sweeping {
    /// Where the topic ends at first.
    End,
    Write,
    Read(Reading),
}

/// Writes to the topic until of what stood there before there is one record of each key left, and no tombstone.
#[derive(Debug)]
pub(super) struct Sweeper {
    config: Config,
    doing: Underway<Sweeping>,
    /// Where the topic ended at first.
    old: Option<Offset>,
    written: u64,
    read: Option<Read>,
    /// Of what stood before that, this read met these keys, and at last this record that has to go.
    keys: BTreeSet<Bytes>,
    left: Option<Offset>,
    done: bool,
}

impl Sweeper {
    pub(super) fn new(config: Config) -> Self {
        let (doing, keys) = (Underway::default(), BTreeSet::new());
        Self { config, doing, old: None, written: 0, read: None, keys, left: None, done: false }
    }
}

impl Program for Sweeper {
    fn config(&self) -> Config {
        self.config.clone()
    }

    fn wake(&mut self, desk: &mut WorkloadContext<'_>) {
        if !self.doing.is_idle() || self.done {
            return;
        }
        let (doing, operation) = if self.old.is_none() {
            (Sweeping::End, Read::next(None, 0).1)
        } else if self.read.is_none() && self.written < SWEEP {
            let key = Some(Bytes::from(format!("sweep-{}", self.written % 2)));
            let value = Some(Bytes::from(vec![b's'; SWEEP_BYTES]));
            let record = Record { key, value, headers: Vec::new(), timestamp: Some(desk.clocks.wall) };
            (Sweeping::Write, Operation::Produce { topic: TOPIC.to_owned(), partition: Some(0), record })
        } else {
            let (reading, operation) = Read::next(self.read.as_ref(), 500);
            (Sweeping::Read(reading), operation)
        };
        self.doing.begin(doing, operation, desk);
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, desk: &mut WorkloadContext<'_>) {
        desk.wake = Some(desk.now + 1);
        match (self.doing.end(call), result) {
            (Sweeping::End, Ok(Outcome::Offset { offset, .. })) => {
                self.old = Some(offset.unwrap_or(Offset(0)));
            }
            // Its writer never came to it.
            (_, Err(Failure::Definite { error: ErrorCode::UnknownTopicOrPartition, .. })) => self.done = true,
            (Sweeping::Write, Ok(Outcome::Produced { .. })) => {
                self.written += 1;
                desk.wake = Some(desk.now + SWEEP_PAUSE);
            }
            (Sweeping::Read(Reading::End), Ok(Outcome::Offset { offset, .. })) => {
                // What was written while it was read is no matter.
                if self.read.take().is_some() {
                    (self.done, self.written) = (self.left.is_none(), 0);
                } else {
                    self.read = Some(Read { since: desk.now, end: offset.unwrap_or(Offset(0)), position: None });
                    (self.keys, self.left) = (BTreeSet::new(), None);
                }
            }
            (Sweeping::Read(Reading::Assign), Ok(Outcome::Assigned { progress })) => {
                if let Some(read) = &mut self.read {
                    read.position = progress.first().map(|progress| progress.position);
                }
            }
            (Sweeping::Read(Reading::Poll), Ok(Outcome::Polled { records, progress })) => {
                for record in records.into_iter().filter(|record| Some(record.offset) < self.old) {
                    let again = !self.keys.insert(record.key.unwrap_or_default());
                    if again || record.value.is_none() {
                        self.left = Some(record.offset);
                    }
                }
                if let Some(read) = &mut self.read {
                    read.position = progress.first().map(|progress| progress.position);
                }
            }
            (doing, Ok(other)) => panic!("{doing:?} gave {other:?}"),
            (_, Err(failure)) => {
                Read::fails(self.read.as_mut(), &failure);
                desk.wake = Some(desk.now + AGAIN);
            }
        }
    }

    fn drain(&mut self) {}

    fn idle(&self) -> bool {
        self.done
    }

    fn waiting_for(&self) -> String {
        match self.left {
            Some(offset) => format!("compaction to take the record of the table at offset {offset}"),
            None => "the table to be written and read".to_owned(),
        }
    }
}
