//! Producer state for idempotence (KIP-98): detects duplicate and out-of-order batches.
//!
//! The table is part of the replicated state. [`Producers::verdict`] and [`Producers::record`] run when an entry is
//! applied and use the Raft group's time, so they give the same result on every replica.
//!
//! Three cases need explanation:
//!
//! - **An unknown producer with a sequence above 0.** Sequences start at 0 in each partition, so either the producer's
//!   state was evicted or its earlier batches have not arrived. Kafka accepts the batch in both cases, and can
//!   therefore store batch n+1 of a new producer before batch n. In tidelog, producer ids increase in allocation order
//!   and the table tracks the largest evicted id. Only producers at or below that id may start at any sequence. Others
//!   get `OUT_OF_ORDER_SEQUENCE_NUMBER`, and clients then retry in order.
//! - **A topic that was deleted and recreated** while a producer was running. The producer continues with its next
//!   sequence, and librdkafka treats a rejection as fatal. A producer whose id was allocated before the *previous*
//!   topic with this name was deleted may therefore also start at any sequence. The bound is that deletion rather than
//!   the topic's creation, because most producers are older than their topics and their gaps must still be detected.
//! - **A duplicate older than the retained batches.** Its offset is no longer known, so the response is
//!   `DUPLICATE_SEQUENCE_NUMBER`, which the Java client and librdkafka treat as success without an offset. This applies
//!   only if every record of the batch lies in the contiguous run of appended sequences.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;

use bytes::Bytes;
use prost::Message;

use crate::halt::decode_exact;
use crate::id::{Offset, ProducerId};
use crate::kafka::ErrorCode;
use crate::kafka::batch::Batch;
use crate::limits::{PRODUCER_BATCHES_REMEMBERED, PRODUCER_EXPIRES_AFTER_MS, PRODUCERS_MAX};
use crate::mutants::{Mutant, Mutants};
use crate::time::Timestamp;

/// Limits on a partition's producer state. They affect which batches are appended, so they must be equal on all
/// replicas.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Bounds {
    /// The maximum number of producers. Must be positive.
    pub producers: usize,
    /// The idle time after which a producer expires, in milliseconds.
    pub silence_ms: u64,
}

impl Default for Bounds {
    fn default() -> Self {
        Self { producers: PRODUCERS_MAX as usize, silence_ms: PRODUCER_EXPIRES_AFTER_MS }
    }
}

/// The result of checking a batch's producer epoch and sequence.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// Append the batch, then call [`Producers::record`].
    Append,
    /// The batch is already in the log. Respond with the original result.
    Duplicate {
        /// The base offset of the original batch.
        base_offset: Offset,
        /// The largest timestamp of the original batch, which is the leader's time under `LogAppendTime`.
        timestamp: Timestamp,
    },
    /// Respond with this error. The batch consumes no offset.
    Reject(ErrorCode),
}

/// The metadata of an appended batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct BatchMetadata {
    first_sequence: i32,
    last_sequence: i32,
    base_offset: Offset,
    timestamp: Timestamp,
}

/// One producer in this partition. `batches` is never empty.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Producer {
    epoch: i16,
    batches: VecDeque<BatchMetadata>,
    /// The number of consecutive sequences appended in this epoch, ending at the last sequence.
    run: u64,
    last_used: Timestamp,
}

/// The producer state of one partition.
///
/// - The table holds at most `capacity` producers. The least recently used one is evicted first, and the lower id
///   breaks ties.
/// - `by_use` holds exactly the producers in `producers`, keyed by the time of their last append.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Producers {
    producers: BTreeMap<ProducerId, Producer>,
    by_use: BTreeSet<(Timestamp, ProducerId)>,
    /// The largest id that was ever evicted or expired.
    forgotten: Option<ProducerId>,
    /// Unknown producers with a lower id may start at any sequence.
    inherited_below: ProducerId,
    capacity: usize,
    /// The number of batches retained per producer.
    remembered: usize,
    mutants: Mutants,
}

impl Default for Producers {
    fn default() -> Self {
        Self::with_capacity(Bounds::default().producers)
    }
}

impl Producers {
    /// Creates an empty table for at most [`PRODUCERS_MAX`] producers.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates an empty table for at most `capacity` producers. The capacity must be equal on all replicas.
    pub fn with_capacity(capacity: usize) -> Self {
        assert!(capacity > 0, "the producer capacity must be positive");
        Self {
            producers: BTreeMap::new(),
            by_use: BTreeSet::new(),
            forgotten: None,
            inherited_below: ProducerId(0),
            capacity,
            remembered: PRODUCER_BATCHES_REMEMBERED,
            mutants: Mutants::default(),
        }
    }

    /// Returns each producer's id, epoch, last sequence and time of last append.
    pub fn iter(&self) -> impl Iterator<Item = (ProducerId, i16, i32, Timestamp)> {
        self.producers.iter().map(|(id, producer)| {
            let last = producer.batches.back().map_or(-1, |batch| batch.last_sequence);
            (*id, producer.epoch, last, producer.last_used)
        })
    }

    /// Sets the number of batches retained per producer, which must be positive. The default is
    /// [`PRODUCER_BATCHES_REMEMBERED`]. Not included in [`Producers::encode`].
    ///
    /// Exists for the planted bug `small-dedup-window`. A smaller number also disables the detection of older
    /// duplicates.
    pub fn remember(&mut self, batches: usize) {
        assert!(batches > 0, "at least one batch per producer must be retained");
        self.remembered = batches;
    }

    /// Sets the maximum number of producers, which must be positive. Not included in [`Producers::encode`].
    pub fn bound(&mut self, capacity: usize) {
        assert!(capacity > 0, "the producer capacity must be positive");
        self.capacity = capacity;
    }

    /// Enables planted bugs.
    pub(crate) fn plant(&mut self, mutants: Mutants) {
        self.mutants = mutants;
    }

    /// Lets unknown producers with an id below `inherited_below` start at any sequence, because they may have written
    /// to a deleted topic with the same name.
    ///
    /// Every replica must set the same value before it applies any entry. Not included in [`Producers::encode`].
    pub fn inherit(&mut self, inherited_below: ProducerId) {
        self.inherited_below = inherited_below;
    }

    /// Returns the number of producers.
    pub fn len(&self) -> usize {
        self.producers.len()
    }

    /// Returns whether the table has no producers.
    pub fn is_empty(&self) -> bool {
        self.producers.is_empty()
    }

    /// Returns the epoch and last sequence of a producer, if it is in the table.
    pub fn last(&self, id: ProducerId) -> Option<(i16, i32)> {
        let producer = self.producers.get(&id)?;
        Some((producer.epoch, producer.last_sequence()))
    }

    /// Checks a batch against its producer's earlier batches. A batch without a producer id is always appended.
    pub fn verdict(&self, batch: &Batch) -> Verdict {
        let Some(id) = batch.producer_id() else {
            return Verdict::Append;
        };
        let Some(producer) = self.producers.get(&id) else {
            let may_be_evicted = self.forgotten.is_some_and(|forgotten| id <= forgotten);
            return if batch.base_sequence() == 0 || may_be_evicted || id < self.inherited_below {
                Verdict::Append
            } else {
                Verdict::Reject(ErrorCode::OutOfOrderSequenceNumber)
            };
        };
        if batch.producer_epoch() < producer.epoch {
            return Verdict::Reject(ErrorCode::InvalidProducerEpoch);
        }
        if batch.producer_epoch() > producer.epoch {
            return if batch.base_sequence() == 0 || self.mutants.planted(Mutant::EpochBeginsAnywhere) {
                Verdict::Append
            } else {
                Verdict::Reject(ErrorCode::OutOfOrderSequenceNumber)
            };
        }
        let same = |metadata: &&BatchMetadata| {
            (metadata.first_sequence, metadata.last_sequence) == (batch.base_sequence(), batch.last_sequence())
        };
        let newest_only = self.mutants.planted(Mutant::NewestOnly);
        if let Some(metadata) = producer.batches.iter().rev().take(if newest_only { 1 } else { usize::MAX }).find(same)
        {
            return Verdict::Duplicate { base_offset: metadata.base_offset, timestamp: metadata.timestamp };
        }
        let next = match self.mutants.planted(Mutant::WrapAsGap) {
            true => producer.last_sequence().wrapping_add(1),
            false => next(producer.last_sequence()),
        };
        if batch.base_sequence() == next {
            return Verdict::Append;
        }
        if self.mutants.planted(Mutant::OldDuplicateTaken) && producer.was_appended(batch) {
            return Verdict::Append;
        }
        Verdict::Reject(if self.remembered >= PRODUCER_BATCHES_REMEMBERED && producer.was_appended(batch) {
            ErrorCode::DuplicateSequenceNumber
        } else {
            ErrorCode::OutOfOrderSequenceNumber
        })
    }

    /// Records a batch that was appended at `base_offset` after [`Verdict::Append`]. Ignores a batch without a producer
    /// id.
    pub fn record(&mut self, batch: &Batch, base_offset: Offset, group_time: Timestamp) {
        let Some(id) = batch.producer_id() else { return };
        let metadata = BatchMetadata {
            first_sequence: batch.base_sequence(),
            last_sequence: batch.last_sequence(),
            base_offset,
            timestamp: batch.max_timestamp(),
        };
        let count = u64::from(batch.record_count().unsigned_abs());
        let known = self.producers.remove(&id);
        if let Some(known) = &known {
            self.by_use.remove(&(known.last_used, id));
        } else if self.producers.len() >= self.capacity {
            self.evict_least_recently_used();
        }
        let mut producer = match known {
            Some(known) if known.epoch == batch.producer_epoch() => known,
            Some(_) | None => {
                Producer { epoch: batch.producer_epoch(), batches: VecDeque::new(), run: 0, last_used: group_time }
            }
        };
        producer.batches.push_back(metadata);
        while producer.batches.len() > self.remembered {
            producer.batches.pop_front();
        }
        producer.run = producer.run.saturating_add(count);
        producer.last_used = group_time;
        self.by_use.insert((group_time, id));
        self.producers.insert(id, producer);
    }

    /// Removes producers that have been idle for at least `after_ms` (Kafka: `producer.id.expiration.ms`).
    pub fn expire(&mut self, group_time: Timestamp, after_ms: u64) {
        if self.mutants.planted(Mutant::NeverExpires) {
            return;
        }
        while self.has_idle(group_time, after_ms) {
            self.evict_least_recently_used();
        }
    }

    /// Returns whether any producer has been idle for at least `after_ms`.
    pub(crate) fn has_idle(&self, now: Timestamp, after_ms: u64) -> bool {
        let idle_ms = |last_used: Timestamp| u64::try_from(now.0.saturating_sub(last_used.0)).unwrap_or(0);
        self.by_use.first().is_some_and(|(last_used, _)| idle_ms(*last_used) >= after_ms)
    }

    fn evict_least_recently_used(&mut self) {
        let newest = self.mutants.planted(Mutant::ForgetsNewest);
        if let Some((_, id)) = if newest { self.by_use.pop_last() } else { self.by_use.pop_first() } {
            self.producers.remove(&id);
            self.forgotten = self.forgotten.max(Some(id));
        }
    }
}

/// Returns the next sequence, wrapping from 2^31-1 to 0.
fn next(sequence: i32) -> i32 {
    sequence.wrapping_add(1) & i32::MAX
}

/// Returns the distance from `from` to `to`, modulo 2^31.
fn ahead(from: i32, to: i32) -> i64 {
    i64::from(to.wrapping_sub(from) & i32::MAX)
}

/// Sequences wrap around, so one that is this far behind is indistinguishable from one that is ahead.
const BEHIND_MAX: i64 = 1 << 30;

impl Producer {
    fn last_sequence(&self) -> i32 {
        self.batches.back().expect("every producer has at least one batch").last_sequence
    }

    /// Returns whether every record of the batch lies in the contiguous run of appended sequences.
    fn was_appended(&self, batch: &Batch) -> bool {
        let behind = ahead(batch.base_sequence(), self.last_sequence());
        let run = i64::try_from(self.run).unwrap_or(i64::MAX);
        behind < run && behind < BEHIND_MAX && behind >= i64::from(batch.last_offset_delta())
    }
}

const VERSION: u32 = 1;

#[derive(Clone, PartialEq, Message)]
struct TableRecord {
    #[prost(uint32, tag = "1")]
    version: u32,
    #[prost(int64, optional, tag = "2")]
    forgotten: Option<i64>,
    #[prost(message, repeated, tag = "3")]
    producers: Vec<ProducerRecord>,
}

#[derive(Clone, PartialEq, Message)]
struct ProducerRecord {
    #[prost(int64, tag = "1")]
    id: i64,
    #[prost(int32, tag = "2")]
    epoch: i32,
    #[prost(uint64, tag = "3")]
    run: u64,
    #[prost(sint64, tag = "4")]
    last_used: i64,
    #[prost(message, repeated, tag = "5")]
    batches: Vec<BatchRecord>,
}

#[derive(Clone, PartialEq, Message)]
struct BatchRecord {
    #[prost(int32, tag = "1")]
    first_sequence: i32,
    #[prost(int32, tag = "2")]
    last_sequence: i32,
    #[prost(int64, tag = "3")]
    base_offset: i64,
    #[prost(sint64, tag = "4")]
    timestamp: i64,
}

/// An error from decoding a producer table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DecodeError(pub &'static str);

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "invalid producer table: {}", self.0)
    }
}

impl std::error::Error for DecodeError {}

impl Producers {
    /// Encodes the table for a checkpoint. Equal tables give equal bytes.
    pub fn encode(&self) -> Bytes {
        let record = TableRecord {
            version: VERSION,
            forgotten: if self.mutants.planted(Mutant::ForgottenUnsaved) {
                None
            } else {
                self.forgotten.map(|id| id.0)
            },
            producers: self.producers.iter().map(|(id, producer)| producer.encode(*id)).collect(),
        };
        record.encode_to_vec().into()
    }

    /// The inverse of [`Producers::encode`]. The table gets the default capacity.
    ///
    /// # Errors
    /// If the bytes are malformed or have an unsupported version.
    pub fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
        let record: TableRecord = decode_exact(bytes).map_err(|_| DecodeError("cannot be decoded"))?;
        if record.version != VERSION {
            return Err(DecodeError("unsupported version"));
        }
        let mut table = Self { forgotten: record.forgotten.map(ProducerId), ..Self::new() };
        for record in &record.producers {
            let producer =
                Producer::decode(record).ok_or(DecodeError("a producer has an invalid epoch or batch list"))?;
            let id = ProducerId(record.id);
            table.by_use.insert((producer.last_used, id));
            if id.0 < 0 || table.producers.insert(id, producer).is_some() {
                return Err(DecodeError("a producer id is negative or duplicated"));
            }
        }
        Ok(table)
    }
}

impl Producer {
    fn encode(&self, id: ProducerId) -> ProducerRecord {
        let batches = self.batches.iter().map(|metadata| BatchRecord {
            first_sequence: metadata.first_sequence,
            last_sequence: metadata.last_sequence,
            base_offset: metadata.base_offset.0,
            timestamp: metadata.timestamp.0,
        });
        ProducerRecord {
            id: id.0,
            epoch: self.epoch.into(),
            run: self.run,
            last_used: self.last_used.0,
            batches: batches.collect(),
        }
    }

    fn decode(record: &ProducerRecord) -> Option<Self> {
        let batches: VecDeque<_> = record.batches.iter().map(BatchRecord::metadata).collect();
        let valid = |metadata: &BatchMetadata| metadata.first_sequence >= 0 && metadata.last_sequence >= 0;
        if batches.is_empty() || batches.len() > PRODUCER_BATCHES_REMEMBERED || !batches.iter().all(valid) {
            return None;
        }
        let epoch = i16::try_from(record.epoch).ok()?;
        Some(Self { epoch, batches, run: record.run, last_used: Timestamp(record.last_used) })
    }
}

impl BatchRecord {
    fn metadata(&self) -> BatchMetadata {
        BatchMetadata {
            first_sequence: self.first_sequence,
            last_sequence: self.last_sequence,
            base_offset: Offset(self.base_offset),
            timestamp: Timestamp(self.timestamp),
        }
    }
}

impl Producers {
    /// Asserts the invariants of [`Producers`] at the given Raft group time.
    pub(crate) fn check_table(&self, group_time: Timestamp) {
        assert_eq!(self.by_use.len(), self.len(), "by_use lists each producer once");
        for (last_used, id) in self.by_use.iter().rev().take(4) {
            let Producer { batches, run, last_used: used, .. } = &self.producers[id];
            assert!(used == last_used && *used <= group_time, "by_use holds each producer's last append time");
            let records = batches
                .iter()
                .map(|metadata| ahead(metadata.first_sequence, metadata.last_sequence).unsigned_abs() + 1);
            let records: u64 = records.sum();
            assert!(
                batches.len() <= PRODUCER_BATCHES_REMEMBERED && records <= *run,
                "the retained batches are bounded and lie within the run"
            );
            assert!(
                batches.len() == PRODUCER_BATCHES_REMEMBERED || records == *run,
                "the run equals the retained records until a batch is dropped"
            );
        }
    }
}
