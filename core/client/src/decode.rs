//! Decodes the batches of one fetched partition into records.
//!
//! The records are in increasing offset order, starting at the fetch offset. Offset gaps are skipped.

use std::collections::VecDeque;

use bytes::Bytes;

use super::api::Consumed;
use super::producer::TopicPartition;
use tidelog_protocol::id::{Offset, TopicId};
use tidelog_protocol::kafka::batch::{Check, Damage, views};

#[derive(Debug)]
pub(super) struct Fetched {
    pub(super) records: VecDeque<Consumed>,
    /// The offset to fetch next.
    pub(super) next: i64,
}

/// Decodes the records at or after `from`, which may lie inside the first batch.
///
/// Stops early when `budget` bytes are used up, and leaves the rest to the next fetch. An unreadable batch is an error
/// only if no progress was made before it. Otherwise the next fetch starts there and reports it.
pub(super) fn decode(
    tp: &TopicPartition,
    topic_id: TopicId,
    from: i64,
    bytes: Bytes,
    budget: &mut usize,
) -> Result<Fetched, Damage> {
    let mut fetched = Fetched { records: VecDeque::new(), next: from };
    for view in views(bytes, Check::Crc) {
        if *budget == 0 && !fetched.records.is_empty() {
            break;
        }
        let records = view.and_then(|view| match view.last_offset().0.checked_add(1) {
            None => Err(Damage::Record("the offset overflows")),
            // Transaction markers take up an offset but are not returned to the caller.
            Some(end) if view.header().is_control() || end <= fetched.next => Ok((end, Vec::new())),
            Some(end) => view.records().map(|records| (end, records)),
        });
        let (end, records) = match records {
            Ok(records) => records,
            Err(_) if fetched.next > from => break,
            Err(damage) => return Err(damage),
        };
        for record in records {
            if record.offset.0 < fetched.next {
                continue;
            }
            if record.offset.0 >= end {
                return Err(Damage::Record("the offset is past the end of the batch"));
            }
            let part = |part: &Option<Bytes>| part.as_ref().map_or(0, Bytes::len);
            *budget = budget.saturating_sub(64 + part(&record.key) + part(&record.value));
            fetched.next = record.offset.0 + 1;
            fetched.records.push_back(Consumed {
                topic: tp.0.clone(),
                topic_id,
                partition: tp.1,
                offset: Offset(record.offset.0),
                timestamp: record.timestamp,
                key: record.key,
                value: record.value,
                headers: record.headers,
            });
        }
        fetched.next = fetched.next.max(end);
    }
    Ok(fetched)
}
