//! Stands in for the state machine of a transactional partition: decides what to append to a log, and remembers it.

use std::collections::BTreeMap;

use bytes::Bytes;
use tidelog_broker::log::{AbortedTxn, Done, Log, Read, ReadError};
use tidelog_protocol::id::{Offset, ProducerId};
use tidelog_protocol::kafka::batch::{Batch, Builder, Check, Marker, Stored, StoredView, views};
use tidelog_protocol::time::Timestamp;

use super::replica::{END, Replica};

/// A change to a log, which can be applied again after a restart.
#[derive(Clone, Debug)]
pub(crate) enum Entry {
    Append(Stored),
    Abort(Stored, AbortedTxn),
    Roll,
    LogStart(Offset),
}

impl Entry {
    pub(crate) fn apply(&self, log: &mut Log) {
        let now = Timestamp(log.next_offset().0);
        match self {
            Self::Append(batch) => log.append(batch.clone(), now),
            Self::Abort(marker, aborted) => log.append_abort(marker.clone(), now, *aborted),
            Self::Roll => log.roll(),
            Self::LogStart(to) => log.set_log_start(*to),
        }
    }
}

#[derive(Default, Debug)]
pub(crate) struct History {
    pub(crate) entries: Vec<Entry>,
    pub(crate) aborted: Vec<AbortedTxn>,
    /// The first offset of each producer's open transaction.
    open: BTreeMap<ProducerId, Offset>,
}

impl History {
    pub(crate) fn apply(&mut self, log: &mut Log, entry: Entry) {
        entry.apply(log);
        self.entries.push(entry);
    }

    /// Appends a batch, in the transaction of `producer` if there is one. A record is a key and whether it has a value.
    pub(crate) fn produce(&mut self, log: &mut Log, producer: Option<ProducerId>, records: &[(u8, bool)]) {
        let mut builder = Builder::new();
        if let Some(producer) = producer {
            self.open.entry(producer).or_insert(log.next_offset());
            builder = builder.producer(producer, 0, 0).transactional();
        }
        for (key, has_value) in records {
            builder.push(Timestamp(1), Some(&[*key]), has_value.then_some(b"value"), &[]);
        }
        let batch = Batch::parse(builder.build()).expect("a built batch is valid");
        self.apply(log, Entry::Append(batch.assign(log.next_offset(), 1)));
    }

    /// Ends the producer's transaction, if it has one.
    pub(crate) fn end(&mut self, log: &mut Log, producer: ProducerId, committed: bool) {
        let Some(first_offset) = self.open.remove(&producer) else { return };
        let offset = log.next_offset();
        let marker = Marker::new(producer, 0, committed, 1).to_batch(Timestamp(1)).assign(offset, 1);
        if committed {
            return self.apply(log, Entry::Append(marker));
        }
        let last_stable = self.first_open().unwrap_or(Offset(offset.0 + 1)).max(log.log_start());
        let aborted = AbortedTxn::new(producer, first_offset, offset, last_stable);
        self.aborted.push(aborted);
        self.apply(log, Entry::Abort(marker, aborted));
    }

    fn first_open(&self) -> Option<Offset> {
        self.open.values().min().copied()
    }

    pub(crate) fn last_stable(&self, log: &Log) -> Offset {
        self.first_open().unwrap_or(log.next_offset()).max(log.log_start())
    }

    /// Appends one offset for each word of `script`, except that `|` rolls the segment. `a` is a plain record with key
    /// `a`, and `1a` is one in the transaction of producer 1. `1+` commits that transaction and `1-` aborts it.
    pub(crate) fn run(&mut self, log: &mut Log, script: &str) {
        let producer = |digit: u8| ProducerId((digit - b'0').into());
        for word in script.split_whitespace() {
            match *word.as_bytes() {
                [b'|'] => self.apply(log, Entry::Roll),
                [key] => self.produce(log, None, &[(key, true)]),
                [digit, end @ (b'+' | b'-')] => self.end(log, producer(digit), end == b'+'),
                [digit, key] => self.produce(log, Some(producer(digit)), &[(key, true)]),
                _ => panic!("unknown word {word}"),
            }
        }
    }
}

pub(crate) fn batches_of(slices: &[Bytes]) -> Vec<StoredView> {
    views(slices.concat().into(), Check::Crc).map(|view| view.expect("a read returns valid batches")).collect()
}

/// The base offsets of the batches of a read, and the producer and first offset of its aborted transactions.
pub(crate) type Summary = (Vec<i64>, Vec<(i64, i64)>);

pub(crate) fn summary(batches: &[Bytes], aborted: &[AbortedTxn]) -> Summary {
    let offsets = batches_of(batches).iter().map(|batch| batch.base_offset().0).collect();
    (offsets, aborted.iter().map(|txn| (txn.producer.0, txn.first_offset.0)).collect())
}

impl Replica {
    /// Returns a replica whose log holds the result of [`History::run`] in memory.
    pub(crate) fn of_script(boot: u64, script: &str) -> Self {
        let mut replica = Self::new(boot, 0);
        History::default().run(&mut replica.log, script);
        replica
    }

    /// Like [`Replica::of_script`], but the log is checkpointed and reads go to disk.
    pub(crate) fn on_disk(boot: u64, script: &str) -> Self {
        let mut replica = Self::of_script(boot, script);
        replica.checkpoint();
        replica.log.evict_tail(0);
        replica
    }

    pub(crate) fn read_committed(&mut self, from: i64, below: i64) -> Result<Summary, ReadError> {
        match self.log.read_committed(Offset(from), Offset(below), 10_000, true) {
            (Read::Ready(batches), aborted) => Ok(summary(&batches, &aborted)),
            (Read::Pending(_), _) => self.finish_read(),
            (Read::AtEnd, _) => Ok(Summary::default()),
            (Read::OutOfRange, _) => Err(ReadError::OutOfRange),
        }
    }

    /// Runs the log until its one pending `read_committed` read completes.
    pub(crate) fn finish_read(&mut self) -> Result<Summary, ReadError> {
        match self.settle().pop() {
            Some(Done::ReadCommitted(_, fetched)) => fetched.map(|it| summary(&it.batches, &it.aborted)),
            other => panic!("expected the result of a read, got {other:?}"),
        }
    }

    /// Reads a log of single-record batches to its end. Lists each aborted transaction once.
    pub(crate) fn read_all_committed(&mut self) -> Summary {
        let (mut offsets, mut aborted) = Summary::default();
        loop {
            let from = offsets.last().map_or(self.log.first_readable().0, |last| last + 1);
            let (more, listed) = self.read_committed(from, END.0).expect("the log is readable");
            if more.is_empty() {
                aborted.sort_unstable();
                aborted.dedup();
                return (offsets, aborted);
            }
            offsets.extend(more);
            aborted.extend(listed);
        }
    }
}
