//! Timestamp searches for ListOffsets. On compressed batches they are slow enough to need a background thread.
//!
//! A batch is decompressed only if the maximum timestamp in its header can match. A batch that cannot be decoded is
//! skipped, since no consumer could read it either.

use bytes::Bytes;

use super::header::Damage;
use super::stored::{Check, StoredView, views};
use crate::id::Offset;
use crate::time::Timestamp;

/// Finds the first record with a timestamp of `at_least` or later. In a `LogAppendTime` batch, that is the first
/// record.
pub fn find_timestamp(batches: Bytes, at_least: Timestamp) -> Option<(Offset, Timestamp)> {
    find_timestamp_from(batches, Offset(0), at_least)
}

/// Like [`find_timestamp`], but skips records below `from`, because the log start offset can lie inside a batch.
pub fn find_timestamp_from(batches: Bytes, from: Offset, at_least: Timestamp) -> Option<(Offset, Timestamp)> {
    views(batches, Check::Header)
        .map_while(Result::ok)
        .filter(|batch| batch.max_timestamp() >= at_least && batch.last_offset() >= from)
        .find_map(|batch| first_in(&batch, from, at_least).unwrap_or(None))
}

fn first_in(batch: &StoredView, from: Offset, at_least: Timestamp) -> Result<Option<(Offset, Timestamp)>, Damage> {
    if batch.header().is_log_append_time() {
        return Ok(Some((batch.base_offset().max(from), batch.max_timestamp())));
    }
    let payload = batch.payload()?;
    for record in batch.walk(&payload) {
        let (offset, timestamp) = batch.offset_and_timestamp(&record?)?;
        if offset >= from && timestamp >= at_least {
            return Ok(Some((offset, timestamp)));
        }
    }
    Ok(None)
}

/// Finds the first record at or after `from` that has the largest timestamp (KIP-734). Returns `None` if no record has
/// a timestamp.
pub fn find_max_timestamp(batches: Bytes, from: Offset) -> Option<(Offset, Timestamp)> {
    let mut best: Option<(Offset, Timestamp)> = None;
    for batch in views(batches, Check::Header).map_while(Result::ok) {
        let threshold = best.map_or(Timestamp(-1), |(_, timestamp)| timestamp);
        if batch.max_timestamp() > threshold && batch.last_offset() >= from {
            best = largest_in(&batch, from, threshold).unwrap_or(None).or(best);
        }
    }
    best
}

/// Like [`find_max_timestamp`] for one batch, considering only timestamps above `threshold`.
fn largest_in(batch: &StoredView, from: Offset, threshold: Timestamp) -> Result<Option<(Offset, Timestamp)>, Damage> {
    if batch.header().is_log_append_time() {
        return Ok(Some((batch.base_offset().max(from), batch.max_timestamp())));
    }
    let payload = batch.payload()?;
    let mut best = (Offset(-1), threshold);
    for record in batch.walk(&payload) {
        let found = batch.offset_and_timestamp(&record?)?;
        if found.0 >= from && found.1 > best.1 {
            best = found;
        }
    }
    Ok((best.0 >= Offset(0)).then_some(best))
}
