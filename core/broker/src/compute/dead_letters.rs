//! Builds a batch of dead letters, with Kafka's headers.
//!
//! Every offset gets a letter. If its record is gone, unreadable or too large for the topic, the letter has only the
//! headers, because such a record would otherwise hold up its group forever.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;

use crate::id::Offset;
use crate::kafka::batch::{Builder, Check, HEADER_BYTES, Record, Views, views};
use crate::time::Timestamp;

/// Consecutive records that have failed in the same way.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct FailedRecords {
    pub(crate) offsets: Range<i64>,
    pub(crate) deliveries: u16,
    pub(crate) message: &'static str,
}

/// The work of building a batch of dead letters. Copying records may take decompressing them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DeadLetterJob(pub(crate) Box<Draft>);

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Draft {
    pub(crate) group: String,
    pub(crate) topic: String,
    pub(crate) partition: i32,
    /// In ascending order.
    pub(crate) failed: Vec<FailedRecords>,
    /// If records are copied, the batches from the first letter on. Without any, all the records are gone.
    pub(crate) source: Option<Vec<Bytes>>,
    pub(crate) timestamp: Timestamp,
    /// The size that only a batch of one letter may exceed.
    pub(crate) bytes_wanted: usize,
    /// The size that a batch with a copy must not exceed.
    pub(crate) bytes_max: usize,
}

/// The result of a [`DeadLetterJob`]: a batch for at least the first of its letters.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DeadLetterJobOutput {
    pub(crate) batch: Bytes,
    /// The offset after the batch's last letter.
    pub(crate) end: Offset,
    /// The offsets whose letters lack their copies.
    pub(crate) incomplete: Vec<Offset>,
}

/// Finds the records of ascending offsets, and decompresses one batch at a time.
struct Source {
    batches: Views,
    /// The end of the last batch that was decoded.
    end: Offset,
    records: BTreeMap<Offset, Record>,
}

impl Source {
    /// Decodes the batches up to `offset`. Returns false if they end before it.
    fn reach(&mut self, offset: Offset, failed: &[FailedRecords]) -> bool {
        let is_wanted = |Offset(offset)| {
            let position = failed.partition_point(|it| it.offsets.end <= offset);
            failed.get(position).is_some_and(|it| it.offsets.start <= offset)
        };
        while self.end <= offset {
            let Some(Ok(batch)) = self.batches.next() else { return false };
            self.end = Offset(batch.last_offset().0.saturating_add(1));
            self.records.clear();
            if self.end > offset && !batch.header().is_control() {
                self.records.extend(batch.select(&is_wanted).into_iter().flatten().map(|it| (it.offset, it)));
            }
        }
        true
    }
}

impl DeadLetterJob {
    pub(crate) fn run(self) -> DeadLetterJobOutput {
        let draft = *self.0;
        let mut source = draft.source.as_ref().filter(|slices| !slices.is_empty()).map(|slices| Source {
            batches: views(slices.concat().into(), Check::Header),
            end: Offset(0),
            records: BTreeMap::new(),
        });
        let mut builder = Builder::new();
        let mut end = Offset(0);
        let mut incomplete = Vec::new();
        for (offset, failure) in draft.failed.iter().flat_map(|it| it.offsets.clone().map(move |at| (Offset(at), it))) {
            let is_read = source.as_mut().is_none_or(|source| source.reach(offset, &draft.failed));
            let headers = draft.headers(offset, failure);
            let record = source.as_mut().and_then(|source| source.records.remove(&offset));
            let record = record.filter(|record| draft.fits(record, &headers));
            let (key, value) = record.as_ref().map_or((None, None), |it| (it.key.as_deref(), it.value.as_deref()));
            let bytes = record_bytes_max(key, value, &headers);
            if builder.count() > 0 && (!is_read || builder.bytes() + bytes > draft.bytes_wanted.min(draft.bytes_max)) {
                break;
            }
            builder.push(draft.timestamp, key, value, &headers);
            end = Offset(offset.0 + 1);
            if draft.source.is_some() && record.is_none() {
                incomplete.push(offset);
            }
        }
        DeadLetterJobOutput { batch: builder.build(), end, incomplete }
    }
}

type Headers = [(String, Option<Bytes>); 6];

/// Returns an upper bound on a record's size in a batch whose records have the same timestamp.
fn record_bytes_max(key: Option<&[u8]>, value: Option<&[u8]>, headers: &Headers) -> usize {
    let headers = headers.iter().map(|(name, value)| 4 + name.len() + value.as_ref().map_or(0, Bytes::len));
    23 + key.map_or(0, <[u8]>::len) + value.map_or(0, <[u8]>::len) + headers.sum::<usize>()
}

impl Draft {
    fn fits(&self, record: &Record, headers: &Headers) -> bool {
        HEADER_BYTES + record_bytes_max(record.key.as_deref(), record.value.as_deref(), headers) <= self.bytes_max
    }

    fn headers(&self, offset: Offset, failure: &FailedRecords) -> Headers {
        [
            ("__dlq.errors.topic", self.topic.clone()),
            ("__dlq.errors.partition", self.partition.to_string()),
            ("__dlq.errors.offset", offset.0.to_string()),
            ("__dlq.errors.group", self.group.clone()),
            ("__dlq.errors.delivery.count", failure.deliveries.to_string()),
            ("__dlq.errors.message", failure.message.to_owned()),
        ]
        .map(|(name, value)| (name.to_owned(), Some(value.into())))
    }
}
