//! The answers that a client remembers.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::http::Stored;
use super::{Query, Refusal, Registered};
use crate::limits::{REFERENCES_BYTES_MAX, REFERENCES_MAX};

/// The largest schemas for a key and a value fit together with their references, so eviction cannot stall a record.
const ENTRIES_MAX: usize = 4 * REFERENCES_MAX;
/// Counts the texts. The parsed schemas take a multiple of that.
const BYTES_MAX: usize = 4 * REFERENCES_BYTES_MAX;

#[derive(Debug)]
pub(super) enum Content {
    /// Not parsed yet, or needed only as a reference.
    Stored(Arc<Stored>),
    Parsed(Arc<Stored>, Arc<Registered>),
    Refused(Refusal),
}

#[derive(Debug)]
struct Entry {
    content: Content,
    /// The last time at which the entry is valid.
    valid_until_ms: Option<u64>,
    received_ms: u64,
    bytes: usize,
    last_use: u64,
}

#[derive(Debug, Default)]
pub(super) struct Cache {
    entries: BTreeMap<Query, Entry>,
    bytes: usize,
    uses: u64,
}

impl Cache {
    pub(super) fn get(&mut self, query: &Query, now_ms: u64) -> Option<&Content> {
        let entry = self.entries.get_mut(query)?;
        if entry.valid_until_ms.is_some_and(|until| now_ms > until) {
            return None;
        }
        self.uses += 1;
        entry.last_use = self.uses;
        Some(&entry.content)
    }

    /// Returns an entry even if it has expired.
    pub(super) fn last(&self, query: &Query) -> Option<&Content> {
        self.entries.get(query).map(|entry| &entry.content)
    }

    /// Starts a new lifetime for an entry.
    pub(super) fn renew(&mut self, query: &Query, now_ms: u64, lifetime_ms: Option<u64>) {
        if let Some(entry) = self.entries.get_mut(query) {
            entry.received_ms = now_ms;
            entry.valid_until_ms = lifetime_ms.map(|lifetime| now_ms.saturating_add(lifetime));
        }
    }

    pub(super) fn received_ms(&self, query: &Query) -> Option<u64> {
        self.entries.get(query).map(|entry| entry.received_ms)
    }

    pub(super) fn insert(&mut self, query: Query, content: Content, now_ms: u64, lifetime_ms: Option<u64>) {
        self.put(query, content, now_ms, lifetime_ms.map(|lifetime| now_ms.saturating_add(lifetime)), 0);
    }

    /// Changes the content of an entry, but not its expiry.
    pub(super) fn replace(&mut self, query: &Query, content: Content, extra_bytes: usize) {
        if let Some(&Entry { received_ms, valid_until_ms, .. }) = self.entries.get(query) {
            self.put(query.clone(), content, received_ms, valid_until_ms, extra_bytes);
        }
    }

    fn put(
        &mut self,
        query: Query,
        content: Content,
        received_ms: u64,
        valid_until_ms: Option<u64>,
        extra_bytes: usize,
    ) {
        let own_bytes = match &content {
            Content::Stored(stored) | Content::Parsed(stored, _) => stored.bytes(),
            Content::Refused(refusal) => refusal.message.len() + query.submission().map_or(0, |it| it.text.len()),
        };
        let bytes = query.subject().len() + own_bytes + extra_bytes;
        self.remove(&query);
        while self.entries.len() >= ENTRIES_MAX || self.bytes + bytes > BYTES_MAX {
            let Some((oldest, _)) = self.entries.iter().min_by_key(|(_, entry)| entry.last_use) else { break };
            self.remove(&oldest.clone());
        }
        self.uses += 1;
        self.bytes += bytes;
        self.entries.insert(query, Entry { content, valid_until_ms, received_ms, bytes, last_use: self.uses });
    }

    fn remove(&mut self, query: &Query) {
        self.bytes -= self.entries.remove(query).map_or(0, |entry| entry.bytes);
    }
}
