//! Encoding and decoding of lists of entries: a count u32, a header for each entry, and then their contexts and data.

use bytes::Bytes;

use super::Entry;
use super::cursor::{Cursor, length};
use crate::id::{Index, Term};

/// Size of the fixed part of an entry, excluding its context and data.
pub(super) const ENTRY_HEADER_BYTES: u64 = 28;

pub(super) fn put_entries(meta: &mut Vec<u8>, payload: &mut Vec<Bytes>, entries: &[Entry]) {
    meta.reserve(4 + ENTRY_HEADER_BYTES as usize * entries.len());
    meta.extend_from_slice(&length(entries.len()).to_le_bytes());
    for entry in entries {
        meta.extend_from_slice(&entry.index.0.to_le_bytes());
        meta.extend_from_slice(&entry.term.0.to_le_bytes());
        meta.extend_from_slice(&[entry.kind, 0, 0, 0]);
        meta.extend_from_slice(&length(entry.context.len()).to_le_bytes());
        meta.extend_from_slice(&length(entry.data.len()).to_le_bytes());
        payload.extend([&entry.context, &entry.data].into_iter().filter(|bytes| !bytes.is_empty()).cloned());
    }
}

pub(super) fn get_entries(cursor: &mut Cursor<'_>) -> Option<Vec<Entry>> {
    let count = cursor.count(ENTRY_HEADER_BYTES as usize)?;
    let mut entries = Vec::with_capacity(count);
    let mut lengths = Vec::with_capacity(count);
    for _ in 0..count {
        let index = Index(cursor.u64()?);
        let term = Term(cursor.u64()?);
        let kind = cursor.u8()?;
        let _reserved = (cursor.u8()?, cursor.u8()?, cursor.u8()?);
        lengths.push((cursor.u32()?, cursor.u32()?));
        entries.push(Entry { index, term, kind, context: Bytes::new(), data: Bytes::new() });
    }
    for (entry, (context, data)) in entries.iter_mut().zip(lengths) {
        entry.context = cursor.bytes(context)?;
        entry.data = cursor.bytes(data)?;
    }
    Some(entries)
}

/// Copies entries, so that they do not keep the buffer of a whole read alive.
pub(super) fn detached(entries: &[Entry]) -> Vec<Entry> {
    let detach = |entry: &Entry| Entry {
        context: Bytes::copy_from_slice(&entry.context),
        data: Bytes::copy_from_slice(&entry.data),
        ..*entry
    };
    entries.iter().map(detach).collect()
}
