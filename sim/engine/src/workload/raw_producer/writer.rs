//! The batch sequence of one producer id in one partition, and the choice of what it sends next.

use std::collections::BTreeMap;

use bytes::Bytes;
use tidelog_properties::history::OpId;
use tidelog_protocol::id::ProducerId;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::kafka::batch::Builder;
use tidelog_protocol::rng::Rng;

use crate::workload::history::SendOptions;
use crate::workload::producer;
use crate::workload::program::WorkloadContext;

/// A topic name and a partition index.
pub(super) type PartitionName = (String, i32);

/// Identifies a batch. A batch that is sent again with the same key has the same records.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct BatchKey {
    pub(super) topic_partition: PartitionName,
    pub(super) id: i64,
    pub(super) epoch: i16,
    pub(super) first: i32,
    pub(super) count: i32,
}

/// An encoded batch, and the history operations of its records.
#[derive(Debug)]
struct BuiltBatch {
    bytes: Bytes,
    records: Vec<OpId>,
    acknowledged: bool,
}

/// All batches built so far.
#[derive(Debug, Default)]
pub(super) struct BatchStore {
    built: BTreeMap<BatchKey, BuiltBatch>,
}

impl BatchStore {
    fn build_batch(&mut self, key: &BatchKey, cx: &mut WorkloadContext<'_>) {
        if self.built.contains_key(key) {
            return;
        }
        let mut builder = Builder::new().producer(ProducerId(key.id), key.epoch, key.first);
        let mut records = Vec::new();
        for _ in 0..key.count {
            let value = cx.recorder.value();
            let record = producer::record(value, value % 40, cx.clocks.wall, &mut Rng::stream(value, &[]));
            let (topic, partition) = (key.topic_partition.0.as_str(), key.topic_partition.1);
            // The batch may be resent after its producer state has expired, and then be stored twice.
            let how = SendOptions { idempotent: false, acks: -1, topic, partition, may_repeat: true, by_key: false };
            records.push(cx.recorder.send(&how, &record, value));
            let timestamp = record.timestamp.unwrap_or(cx.clocks.wall);
            builder.push(timestamp, record.key.as_deref(), record.value.as_deref(), &record.headers);
        }
        self.built.insert(key.clone(), BuiltBatch { bytes: builder.build(), records, acknowledged: false });
    }

    /// Returns the encoding of a batch that was built.
    pub(super) fn bytes(&self, key: &BatchKey) -> Option<Bytes> {
        self.built.get(key).map(|built| built.bytes.clone())
    }

    /// Records the first acknowledgement of a batch, at the base offset `base`.
    pub(super) fn acknowledge(&mut self, key: &BatchKey, base: i64, cx: &mut WorkloadContext<'_>) {
        let Some(built) = self.built.get_mut(key).filter(|built| !built.acknowledged) else { return };
        built.acknowledged = true;
        for (offset, record) in (base..).zip(&built.records) {
            cx.recorder.sent(*record, Some(offset), -1);
        }
    }
}

/// The batches that a writer sends next, one per request, and whether it sends them on a new connection.
#[derive(Debug, Default)]
pub(super) struct Sends {
    pub(super) batches: Vec<BatchKey>,
    pub(super) new_connection: bool,
}

#[derive(Debug)]
pub(super) struct Writer {
    pub(super) topic_partition: PartitionName,
    pub(super) id: i64,
    pub(super) epoch: i16,
    next: i32,
    /// The consecutive batches of the current epoch, and whether each was accepted.
    history: Vec<(BatchKey, bool)>,
    earlier_epochs: Vec<BatchKey>,
    /// Whether a response reported an out-of-order sequence or a stale epoch.
    broken: bool,
    /// Whether the writer is resuming after being idle.
    resuming: bool,
}

/// Returns the sequence number after a batch. Sequence numbers wrap from 2^31 - 1 to 0.
fn after(first: i32, count: i32) -> i32 {
    first.wrapping_add(count) & i32::MAX
}

impl Writer {
    pub(super) fn new(topic_partition: PartitionName, id: i64) -> Self {
        let (history, earlier_epochs) = (Vec::new(), Vec::new());
        Self { topic_partition, id, epoch: 0, next: 0, history, earlier_epochs, broken: false, resuming: false }
    }

    /// Reactivates an idle writer, whose producer state may have expired.
    pub(super) fn resume(&mut self) {
        self.resuming = true;
    }

    /// Whether the batch belongs to this writer.
    pub(super) fn wrote(&self, key: &BatchKey) -> bool {
        self.id == key.id && self.topic_partition == key.topic_partition
    }

    /// Handles the result of a batch.
    pub(super) fn on_result(&mut self, key: &BatchKey, error: ErrorCode) {
        let entry = self.history.iter_mut().find(|(known, _)| known == key);
        match (error, entry) {
            (ErrorCode::None | ErrorCode::DuplicateSequenceNumber, Some((_, accepted))) => *accepted = true,
            (ErrorCode::OutOfOrderSequenceNumber, Some((_, false))) | (ErrorCode::InvalidProducerEpoch, _) => {
                self.broken |= key.epoch == self.epoch;
            }
            _ => {}
        }
    }

    fn key(&self, epoch: i16, first: i32, count: i32) -> BatchKey {
        BatchKey { topic_partition: self.topic_partition.clone(), id: self.id, epoch, first, count }
    }

    /// Continues the sequence with new batches.
    fn next_batches(&mut self, batch_count: u64, rng: &mut Rng) -> Vec<BatchKey> {
        let mut keys = Vec::new();
        for _ in 0..batch_count {
            let key = self.key(self.epoch, self.next, rng.between(1, 4) as i32);
            self.next = after(self.next, key.count);
            self.history.push((key.clone(), false));
            keys.push(key);
        }
        keys
    }

    /// Switches to `epoch`, starting at the sequence number `first`.
    fn start_epoch(&mut self, epoch: i16, first: i32) {
        self.earlier_epochs.extend(self.history.drain(..).map(|(key, _)| key));
        (self.epoch, self.next, self.broken) = (epoch, first, false);
    }

    /// Continues just before the sequence numbers wrap. This is valid only if the broker has no state for the producer.
    fn jump_to_wraparound(&mut self, rng: &mut Rng) -> Vec<BatchKey> {
        self.start_epoch(self.epoch, i32::MAX - rng.below(12) as i32);
        let batch_count = rng.between(4, 9);
        self.next_batches(batch_count, rng)
    }

    /// Chooses and builds the batches to send next.
    pub(super) fn next_sends(&mut self, store: &mut BatchStore, rng: &mut Rng, cx: &mut WorkloadContext<'_>) -> Sends {
        let sends = match () {
            () if std::mem::take(&mut self.resuming) && !self.history.is_empty() => self.sends_after_idle(rng),
            () if self.history.is_empty() => self.sends_at_start(rng),
            () if self.broken => self.sends_after_error(rng),
            () if self.history.iter().any(|(_, accepted)| !accepted) && rng.per_mille(500) => self.retries(rng),
            () => self.random_sends(rng),
        };
        sends.batches.iter().for_each(|key| store.build_batch(key, cx));
        sends
    }

    fn sends_at_start(&mut self, rng: &mut Rng) -> Sends {
        let batches = match rng.below(10) {
            0 => {
                let far = rng.below(2) * (1 << 20);
                vec![self.key(self.epoch, (1 + far + rng.below(9)) as i32, 1)]
            }
            1 | 2 => self.jump_to_wraparound(rng),
            _ => {
                let batch_count = rng.between(1, 6);
                self.next_batches(batch_count, rng)
            }
        };
        Sends { batches, new_connection: rng.per_mille(200) }
    }

    fn sends_after_idle(&mut self, rng: &mut Rng) -> Sends {
        let batches = match rng.below(10) {
            0 | 1 => self.next_batches(2, rng),
            2..=4 => self.recent_batch(5, rng),
            5 => self.recent_batch(usize::MAX, rng),
            6 => rng.pick(&self.earlier_epochs).cloned().into_iter().collect(),
            7 => {
                self.next = after(self.next, rng.between(1, 5) as i32);
                self.next_batches(2, rng)
            }
            _ => self.jump_to_wraparound(rng),
        };
        Sends { batches, new_connection: false }
    }

    /// Picks one of the `last` most recent batches.
    fn recent_batch(&self, last: usize, rng: &mut Rng) -> Vec<BatchKey> {
        let from = self.history.len().saturating_sub(last);
        rng.pick(&self.history[from..]).map(|(key, _)| key.clone()).into_iter().collect()
    }

    fn sends_after_error(&mut self, rng: &mut Rng) -> Sends {
        self.broken = false;
        let batches = match rng.below(10) {
            // Continue after the last accepted batch, as if the rest had never been sent.
            0..=2 => {
                let accepted = self.history.iter().rposition(|(_, accepted)| *accepted);
                self.history.truncate(accepted.map_or(0, |at| at + 1));
                self.next = self.history.last().map_or(0, |(key, _)| after(key.first, key.count));
                self.next_batches(1, rng)
            }
            3 => self.next_batches(1, rng),
            _ => {
                self.start_epoch(self.epoch + 1, 0);
                self.next_batches(5, rng)
            }
        };
        Sends { batches, new_connection: rng.per_mille(200) }
    }

    /// Resends the unaccepted batches in order, sometimes on a new connection.
    fn retries(&mut self, rng: &mut Rng) -> Sends {
        let open = self.history.iter().filter(|(_, accepted)| !accepted).map(|(key, _)| key.clone());
        Sends { batches: open.take(5).collect(), new_connection: rng.per_mille(300) }
    }

    fn random_sends(&mut self, rng: &mut Rng) -> Sends {
        let mut new_connection = false;
        let batches = match rng.below(100) {
            0..=34 => {
                let batch_count = rng.between(1, 7);
                self.next_batches(batch_count, rng)
            }
            35..=39 => self.recent_batch(1, rng),
            40..=48 => self.recent_batch(5, rng),
            49..=56 => {
                let old = self.history.len().saturating_sub(5);
                rng.pick(&self.history[..old]).map(|(key, _)| key.clone()).into_iter().collect()
            }
            57..=58 => self.history.first().map(|(key, _)| key.clone()).into_iter().collect(),
            // The sequence number just before the first batch, which was never written.
            59..=60 => {
                let first = self.history.first().map_or(1, |(key, _)| key.first);
                vec![self.key(self.epoch, first.wrapping_sub(1) & i32::MAX, 1)]
            }
            61..=67 => {
                let first = after(self.next, rng.between(1, 6) as i32);
                let mut keys = vec![self.key(self.epoch, first, 1)];
                if rng.per_mille(500) {
                    keys.extend(self.next_batches(1, rng));
                }
                keys
            }
            68..=72 => {
                self.start_epoch(self.epoch + rng.between(1, 2) as i16, 0);
                let batch_count = rng.between(1, 6);
                self.next_batches(batch_count, rng)
            }
            73..=77 => {
                let first = if rng.per_mille(600) { self.next } else { rng.between(1, 9) as i32 };
                vec![self.key(self.epoch + 1, first, rng.between(1, 3) as i32)]
            }
            78..=81 => rng.pick(&self.earlier_epochs).cloned().into_iter().collect(),
            82..=84 if self.epoch > 0 => vec![self.key(self.epoch - 1, [0, self.next][rng.below(2) as usize], 1)],
            // A batch that overlaps an earlier one but has different bounds is not a duplicate.
            85..=89 => {
                let mut keys = self.recent_batch(8, rng);
                if let Some(key) = keys.first_mut() {
                    (key.first, key.count) = match rng.below(3) {
                        0 => (key.first, key.count + 1),
                        1 => (after(key.first, 1), key.count),
                        _ => (key.first, 1),
                    };
                }
                keys
            }
            90..=95 => {
                new_connection = true;
                let from = self.history.len().saturating_sub(5);
                self.history[from..].iter().map(|(key, _)| key.clone()).collect()
            }
            _ => {
                let mut keys = self.recent_batch(3, rng);
                keys.extend(self.next_batches(2, rng));
                keys.extend(self.recent_batch(1, rng));
                keys
            }
        };
        Sends { batches, new_connection }
    }
}
