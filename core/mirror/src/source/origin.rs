//! The headers that keep records from looping between topics of the same name.
//!
//! A copy names each topic that it came from, and is never copied to one of those. Applications pass headers on to new
//! records, so a copy also has a checksum. If that no longer fits, the record is new, and has come from no topic.

use bytes::Bytes;
use crc32c::crc32c_append;
use tidelog_client::Consumed;

/// Names a topic that the record has been copied from. A record has one for each hop.
const ORIGIN: &str = "tidelog.origin";
/// The CRC-32C of the copy in hexadecimal, and then `@` and its timestamp if the target topic keeps that.
const CHECKSUM: &str = "tidelog.origin.checksum";

/// The parts of a record that a copy's checksum may cover, because they reach the target topic unchanged.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Unchanged {
    /// A transform may change anything.
    Nothing,
    Content,
    ContentAndTimestamp,
}

fn is_own(name: &str) -> bool {
    name == ORIGIN || name == CHECKSUM
}

fn crc(record: &Consumed) -> u32 {
    let headers = record.headers.iter().filter(|(name, _)| !is_own(name));
    let header_parts = headers.flat_map(|(name, value)| [Some(name.as_bytes()), value.as_deref()]);
    let parts = [record.key.as_deref(), record.value.as_deref()].into_iter().chain(header_parts);
    parts.fold(0, |crc, part| {
        let length = part.map_or(-1, |part| part.len() as i64);
        crc32c_append(crc32c_append(crc, &length.to_be_bytes()), part.unwrap_or_default())
    })
}

fn checksum(record: &Consumed, has_timestamp: bool) -> String {
    let crc = crc(record);
    if has_timestamp { format!("{crc:08x}@{}", record.timestamp.0) } else { format!("{crc:08x}") }
}

/// Removes the headers of a record that an application has taken over from a copy.
pub(super) fn remove_inherited(record: &mut Consumed) {
    let Some((_, Some(stated))) = record.headers.iter().rfind(|(name, _)| name == CHECKSUM) else { return };
    if *stated != checksum(record, stated.contains(&b'@')) {
        record.headers.retain(|(name, _)| !is_own(name));
    }
}

pub(super) fn has_come_from(record: &Consumed, topic: &Bytes) -> bool {
    record.headers.iter().any(|(name, value)| name == ORIGIN && value.as_ref() == Some(topic))
}

/// Marks a record as a copy from `topic`.
pub(super) fn mark(record: &mut Consumed, topic: &Bytes, unchanged: Unchanged) {
    record.headers.retain(|(name, _)| name != CHECKSUM);
    record.headers.reserve_exact(2);
    if unchanged != Unchanged::Nothing {
        // A record without a timestamp gets one from the producer.
        let has_timestamp = unchanged == Unchanged::ContentAndTimestamp && record.timestamp.0 >= 0;
        let checksum = checksum(record, has_timestamp);
        record.headers.push((CHECKSUM.to_owned(), Some(checksum.into())));
    }
    record.headers.push((ORIGIN.to_owned(), Some(topic.clone())));
}
