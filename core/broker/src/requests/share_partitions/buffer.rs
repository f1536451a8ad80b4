//! The batches that a leader has read for a share group, and the choice of the records that a fetch acquires from them.
//!
//! One read serves many members. The choice follows Kafka's: a fetch gets whole batches unless its limit is strict, and
//! records that have failed repeatedly are delivered in ever smaller groups, the last time alone. A record that crashes
//! its consumers therefore does not take others with it to the delivery limit.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;

use super::request::FetchLimits;
use crate::collections::CollectTree;
use crate::id::Offset;
use crate::kafka::batch::Header;
use crate::log::{AbortedTxn, Fetched};
use crate::partition::share::{OffsetRange, ShareRecords, Step};

#[derive(Debug)]
struct BufferedBatch {
    offsets: OffsetRange,
    /// The batch's place in [`Buffer::slices`].
    slices: Range<usize>,
    bytes: u64,
    /// False for a control batch, an empty batch, and a batch of an aborted transaction.
    has_records: bool,
}

/// All batches of the log in a range of offsets.
#[derive(Debug)]
pub(super) struct Buffer {
    pub(super) offsets: OffsetRange,
    /// Whether the log had more batches that did not fit.
    pub(super) is_partial: bool,
    /// Whether aborted transactions are marked.
    pub(super) is_committed: bool,
    pub(super) bytes: u64,
    batches: Vec<BufferedBatch>,
    slices: Vec<Bytes>,
}

/// The limits of one acquisition.
#[derive(Clone, Copy, Debug)]
pub(super) struct Demand {
    /// The remaining limits of the fetch.
    pub(super) limits: FetchLimits,
    /// Whether the fetch has no records yet. It then gets one batch, however large.
    pub(super) is_first: bool,
    /// How many records the lock limit allows to be delivered for the first time. The last batch may exceed this.
    pub(super) free_locks: u64,
    /// How many such records the partition's state has space for.
    pub(super) capacity: u64,
    pub(super) delivery_limit: u16,
}

/// The result of [`Buffer::choose`].
#[derive(Debug, Default)]
pub(super) struct Choice {
    pub(super) steps: Vec<(OffsetRange, Step)>,
    /// The batches that contain the delivered records.
    pub(super) slices: Vec<Bytes>,
    pub(super) records: u64,
    pub(super) bytes: u64,
    /// Whether the fetch must get no other records, because these have failed repeatedly.
    pub(super) is_exclusive: bool,
    first_deliveries: u64,
    last_batch: Option<usize>,
}

impl Buffer {
    /// Indexes the result of a read of `requested`. Returns `None` if it has no batches.
    pub(super) fn new(requested: OffsetRange, is_committed: bool, fetched: Fetched) -> Option<Self> {
        let aborted = fetched.aborted.iter().map(|txn| ((txn.producer.0, txn.marker_offset.0), *txn)).collect_map();
        let mut batches: Vec<BufferedBatch> = Vec::new();
        let mut slices = Vec::new();
        // A batch may span slices, but its header does not.
        let mut missing = 0;
        for mut slice in fetched.batches {
            while !slice.is_empty() {
                if missing == 0 {
                    let header = Header::read(&slice).expect("a read returns verified batches");
                    missing = header.total_bytes();
                    let end = Offset(header.last_offset().saturating_add(1));
                    batches.push(BufferedBatch {
                        offsets: OffsetRange::new(Offset(header.base_offset), end),
                        slices: slices.len()..slices.len(),
                        bytes: missing as u64,
                        has_records: header.record_count > 0 && !header.is_control() && !is_aborted(&header, &aborted),
                    });
                }
                let piece = slice.split_to(missing.min(slice.len()));
                missing -= piece.len();
                slices.push(piece);
                batches.last_mut()?.slices.end += 1;
            }
        }
        let offsets = OffsetRange::new(requested.start, batches.last()?.offsets.end);
        let bytes = batches.iter().map(|batch| batch.bytes).sum();
        Some(Self { offsets, is_partial: offsets.end < requested.end, is_committed, bytes, batches, slices })
    }

    pub(super) fn contains(&self, offset: Offset) -> bool {
        self.offsets.start <= offset && offset < self.offsets.end
    }

    /// Returns the position of the first batch that ends after `offset`.
    fn position(&self, offset: Offset) -> usize {
        self.batches.partition_point(|batch| batch.offsets.end <= offset)
    }

    /// Returns the size of the batches from `offset` on.
    pub(super) fn bytes_from(&self, offset: Offset) -> u64 {
        self.batches[self.position(offset)..].iter().map(|batch| batch.bytes).sum()
    }

    /// Chooses available records in offset order. The buffer must contain the first available offset.
    pub(super) fn choose(&self, records: &ShareRecords, mut demand: Demand) -> Choice {
        let released = records.ranges().filter(|(_, state)| state.is_available());
        let released = released.map(|(range, state)| (range, Some(state.deliveries)));
        let new = (OffsetRange::new(records.end(), self.offsets.end), None);
        let mut choice = Choice::default();
        for (mut rest, deliveries) in released.chain([new]) {
            while !rest.is_empty() {
                let position = self.position(rest.start);
                let Some(batch) = self.batches.get(position) else { return choice };
                let piece = rest.below(batch.offsets.end);
                let (range, step) = if batch.offsets.start > rest.start {
                    (rest.below(batch.offsets.start), Step::Archive)
                } else if !batch.has_records || deliveries >= Some(demand.delivery_limit) {
                    (piece, Step::Archive)
                } else {
                    (self.deliver(position, (piece, deliveries), &mut demand, &mut choice), Step::Deliver)
                };
                if range.is_empty() {
                    return choice;
                }
                match choice.steps.last_mut() {
                    Some((last, last_step))
                        if (last.end, *last_step) == (range.start, step)
                            && (step == Step::Archive || last.len() < demand.limits.batch_size) =>
                    {
                        last.end = range.end;
                    }
                    _ => choice.steps.push((range, step)),
                }
                rest.start = range.end;
            }
        }
        choice
    }

    /// Adds as many records of `piece` as the limits allow, and returns their offsets. `deliveries` is `None` if they
    /// have never been acquired.
    fn deliver(
        &self,
        position: usize,
        (piece, deliveries): (OffsetRange, Option<u16>),
        demand: &mut Demand,
        choice: &mut Choice,
    ) -> OffsetRange {
        let batch = &self.batches[position];
        let is_first = demand.is_first && choice.records == 0;
        let is_new_batch = choice.last_batch != Some(position);
        if is_new_batch && !is_first && choice.bytes + batch.bytes > demand.limits.max_bytes {
            return piece.take(0);
        }
        if let Some(group_size) = deliveries.and_then(|deliveries| demand.group_size_after(deliveries)) {
            if is_first {
                demand.limits.max_records = group_size;
                demand.limits.is_strict = true;
                choice.is_exclusive = true;
            } else if !choice.is_exclusive || group_size < demand.limits.max_records {
                return piece.take(0);
            }
        }
        let mut wanted = demand.limits.max_records.saturating_sub(choice.records);
        let mut allowed = u64::MAX;
        if deliveries.is_none() {
            wanted = if choice.is_exclusive { 0 } else { wanted };
            wanted = wanted.min(demand.free_locks.saturating_sub(choice.first_deliveries));
            allowed = demand.capacity - choice.first_deliveries;
        }
        let range = piece.take(if demand.limits.is_strict || wanted == 0 { wanted.min(allowed) } else { allowed });
        choice.records += range.len();
        if deliveries.is_none() {
            choice.first_deliveries += range.len();
        }
        if is_new_batch && !range.is_empty() {
            choice.last_batch = Some(position);
            choice.bytes += batch.bytes;
            choice.slices.extend_from_slice(&self.slices[batch.slices.clone()]);
        }
        range
    }
}

impl Demand {
    /// Returns how many records a fetch may get if they have already been delivered so often, or `None` if that needs
    /// no special limit.
    fn group_size_after(&self, deliveries: u16) -> Option<u64> {
        let threshold = self.delivery_limit.div_ceil(2).max(2);
        let halvings = u32::from(deliveries.checked_sub(threshold)?) + 1;
        let is_last_attempt = deliveries + 1 >= self.delivery_limit;
        let halved = self.limits.batch_size.checked_shr(halvings).unwrap_or(0);
        Some(if is_last_attempt { 1 } else { halved.clamp(1, self.limits.max_records.max(1)) })
    }
}

/// `aborted` holds the transactions by their producer and the offset of their marker.
fn is_aborted(header: &Header, aborted: &BTreeMap<(i64, i64), AbortedTxn>) -> bool {
    let next = aborted.range((header.producer_id, header.base_offset)..).next();
    header.is_transactional()
        && next.is_some_and(|(_, txn)| txn.producer.0 == header.producer_id && txn.first_offset.0 <= header.base_offset)
}
