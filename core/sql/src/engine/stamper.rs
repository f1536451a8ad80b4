//! Decides which records of a query get the header of [`super::watermark`].

use super::records::{OutputRecord, payload_size};
use super::watermark::{HEADER, SourcePartition};

pub(super) struct Stamper {
    /// Whether the query gives its records new keys.
    pub(super) has_new_keys: bool,
    /// Whether a partition of the output has got the records of another partition of the input.
    pub(super) is_mixed: bool,
    /// For each partition of the output, a stream time that its readers have reached.
    pub(super) stream_times: Vec<i64>,
    pub(super) record_bytes: usize,
}

impl Stamper {
    /// The topic is `is_shared` if other queries may write to it too, whose records can be older.
    pub(super) fn stamp(&mut self, record: &mut OutputRecord, partition: u32, partitions: u32, is_shared: bool) {
        let Some((mut origin, source)) = record.origin else { return };
        let own = SourcePartition { index: partition, count: partitions };
        self.is_mixed |= source.is_none_or(|source| source.count > 1 && (self.has_new_keys || source != own));
        if is_shared {
            origin.least = i64::MIN;
        } else if !self.is_mixed {
            // The partition follows one partition of the input, so only a record that is out of order may need more.
            self.stream_times.resize(partitions as usize, i64::MIN);
            let known = std::mem::replace(&mut self.stream_times[partition as usize], origin.stream_time);
            if known.max(record.timestamp) >= origin.stream_time {
                return;
            }
            origin.least = origin.stream_time;
            origin.active = origin.stream_time;
        }
        record.headers.push((HEADER.to_owned(), Some(origin.encode(record.timestamp).into())));
        if payload_size(&record.key, &record.value, &record.headers) > self.record_bytes {
            record.headers.pop();
        }
    }
}
