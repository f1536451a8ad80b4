//! The write-back cache in front of a store.
//!
//! Steps run ahead of commits, and the store may hold only committed state. So an entry stays here until the last step
//! that changed it has been flushed, and each step keeps its own changes until then.

use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque, btree_map};
use std::ops::Bound;
use std::sync::Arc;
use tidelog_protocol::work_limits::{WorkLimit, WorkLimits};

use bytes::Bytes;
use twox_hash::XxHash64;

use super::records::QueryError;
use super::store::{Change, Store, StoreError};
use crate::binary;
use crate::value::Value;

pub(super) type Key = Arc<[u8]>;
pub(super) type Row = Arc<Vec<Value>>;

/// The key of the step number. The keys of operators start with a larger byte.
const STEP_KEY: &[u8] = &[0];
/// The memory of an entry besides its key and values.
const ENTRY_BYTES: usize = 200;
const HINTS: usize = 16 * 1024;
/// Beyond this size, only a quarter of a stored row counts towards the size of a step. A step that is full before it
/// has met each large group twice would merge nothing, and write a whole row for each record.
const FULLY_COUNTED_BYTES: usize = 4 * 1024;

#[derive(Default)]
struct Entry {
    /// A free entry has none.
    key: Option<Key>,
    row: Option<Row>,
    /// The size of the key and the value in the changelog, or 0 if they are not there.
    logged_bytes: usize,
    /// The last step that has written the key to the changelog.
    logged_in: u64,
    memory: usize,
    is_changed: bool,
    is_used: bool,
}

#[derive(Default)]
pub(super) struct Cache {
    index: BTreeMap<Key, usize>,
    /// For each hash of a key, the entry that was last found. It saves a search of the index, but may be out of date.
    hints: Vec<u32>,
    entries: Vec<Entry>,
    free: Vec<usize>,
    /// The entries that the current step has changed.
    changed: Vec<usize>,
    /// The number, the changes and the memory of each step that the store does not have.
    unflushed: VecDeque<(u64, Vec<Change>, usize)>,
    flushed: u64,
    /// The next entry to consider for eviction.
    hand: usize,
    /// Whether the store has no row that is not here too.
    is_complete: bool,
    pub(super) memory: usize,
    /// An estimate of the current step's changelog, which [counts large rows less](FULLY_COUNTED_BYTES).
    pub(super) step_bytes: usize,
    pub(super) state_bytes: u64,
    pub(super) limits: WorkLimits,
}

fn decode(value: &[u8]) -> Result<Row, StoreError> {
    binary::read_all(value).map(Arc::new).ok_or_else(|| StoreError("a row cannot be decoded".to_owned()))
}

/// Returns the first key after `key`.
pub(super) fn successor(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

impl Cache {
    /// Checks that the store holds the state of `step`, and loads up to `preload` bytes of it.
    pub(super) fn open(
        store: &mut dyn Store,
        step: u64,
        preload: usize,
        limits: &WorkLimits,
    ) -> Result<Self, QueryError> {
        let found = store.get(STEP_KEY)?.and_then(|bytes| bytes[..].try_into().ok()).map_or(0, u64::from_be_bytes);
        if found != step {
            return Err(QueryError::WrongState { expected: step, found });
        }
        let mut cache = Self { flushed: step, ..Self::default() };
        let mut from = successor(STEP_KEY);
        while cache.memory < preload && !cache.is_complete {
            let batch = store.scan(&from, &[u8::MAX], limits.get(WorkLimit::PreloadedRows))?;
            cache.is_complete = !limits.is_reached(WorkLimit::PreloadedRows, batch.len());
            for (key, value) in batch {
                cache.insert(&key, Some(&value))?;
                from = successor(&key);
            }
        }
        Ok(cache)
    }

    /// Returns the entry of a key. If it has none, it gets one with the `stored` value.
    fn insert(&mut self, key: &[u8], stored: Option<&[u8]>) -> Result<usize, StoreError> {
        let row = stored.map(decode).transpose()?;
        let logged_bytes = stored.map_or(0, |value| key.len() + value.len());
        let vacant = match self.index.entry(Key::from(key)) {
            btree_map::Entry::Occupied(known) => return Ok(*known.get()),
            btree_map::Entry::Vacant(vacant) => vacant,
        };
        let slot = self.free.pop().unwrap_or(self.entries.len());
        if slot == self.entries.len() {
            self.entries.push(Entry::default());
        }
        self.entries[slot] = Entry { key: Some(vacant.key().clone()), row, logged_bytes, ..Entry::default() };
        vacant.insert(slot);
        self.measure(slot);
        Ok(slot)
    }

    /// Updates the memory of an entry, and returns it.
    fn measure(&mut self, slot: usize) -> usize {
        let entry = &mut self.entries[slot];
        let values: usize = entry.row.iter().flat_map(|row| row.iter()).map(Value::size).sum();
        let memory = ENTRY_BYTES + entry.key.as_ref().map_or(0, |key| key.len()) + values;
        self.memory = self.memory - entry.memory + memory;
        entry.memory = memory;
        memory
    }

    /// Removes an entry if the store has its current value.
    fn evict(&mut self, slot: usize) {
        let entry = &mut self.entries[slot];
        if let Some(key) = &entry.key
            && !entry.is_changed
            && entry.logged_in <= self.flushed
        {
            self.index.remove(key);
            self.is_complete &= entry.row.is_none();
            self.memory -= std::mem::take(entry).memory;
            self.free.push(slot);
        }
    }

    /// Evicts entries if the cache is larger than `limit`. Returns false if only a flush can free enough memory.
    pub(super) fn trim(&mut self, limit: usize) -> bool {
        if self.memory <= limit {
            return true;
        }
        let target = limit - limit / 8;
        // The first round spares the entries that were used since the previous one.
        for _ in 0..2 * self.entries.len() {
            self.hand = (self.hand + 1) % self.entries.len();
            if !std::mem::take(&mut self.entries[self.hand].is_used) {
                self.evict(self.hand);
            }
            if self.memory <= target {
                return true;
            }
        }
        self.memory <= target
    }

    pub(super) fn has_changes(&self) -> bool {
        !self.changed.is_empty()
    }

    /// Returns the changelog of the current step.
    pub(super) fn end_step(&mut self, step: u64, record_bytes: usize) -> Result<Vec<Change>, QueryError> {
        let mut encoded = Vec::with_capacity(self.step_bytes / 2);
        let mut lengths = Vec::with_capacity(self.changed.len());
        for slot in std::mem::take(&mut self.changed) {
            let entry = &mut self.entries[slot];
            entry.is_changed = false;
            let (Some(key), true) = (&entry.key, entry.row.is_some() || entry.logged_bytes > 0) else {
                self.evict(slot);
                continue;
            };
            let start = encoded.len();
            encoded.extend_from_slice(key);
            entry.row.iter().for_each(|row| binary::write_all(row, &mut encoded));
            let size = if entry.row.is_some() { encoded.len() - start } else { 0 };
            if size > record_bytes {
                return Err(QueryError::StateRowTooLarge(size));
            }
            lengths.push((key.len(), size.checked_sub(key.len())));
            self.state_bytes = (self.state_bytes + size as u64).saturating_sub(entry.logged_bytes as u64);
            entry.logged_bytes = size;
            entry.logged_in = step;
            self.measure(slot);
        }
        let memory = encoded.capacity() + lengths.len() * size_of::<Change>();
        let mut encoded = Bytes::from(encoded);
        let change =
            |(key, value): (usize, Option<usize>)| (encoded.split_to(key), value.map(|value| encoded.split_to(value)));
        let mut changes: Vec<Change> = lengths.into_iter().map(change).collect();
        changes.push((Bytes::from_static(STEP_KEY), Some(Bytes::copy_from_slice(&step.to_be_bytes()))));
        self.unflushed.push_back((step, changes.clone(), memory));
        self.memory += memory;
        self.step_bytes = 0;
        Ok(changes)
    }

    pub(super) fn unflushed_bytes(&self, committed: u64) -> usize {
        self.unflushed.iter().take_while(|(step, ..)| *step <= committed).map(|(.., memory)| memory).sum()
    }

    /// Writes the changes of all steps up to `committed`, in the order of their keys.
    pub(super) fn flush(&mut self, store: &mut dyn Store, committed: u64) -> Result<(), StoreError> {
        let count = self.unflushed.partition_point(|(step, ..)| *step <= committed);
        let mut changes: Vec<Change> = Vec::new();
        for (step, more, memory) in self.unflushed.drain(..count).rev() {
            changes.extend(more);
            self.flushed = self.flushed.max(step);
            self.memory -= memory;
        }
        changes.sort_by(|a, b| a.0.cmp(&b.0));
        changes.dedup_by(|older, newer| older.0 == newer.0);
        if !changes.is_empty() {
            store.write(&changes)?;
        }
        for (key, _) in changes.iter().filter(|(_, value)| value.is_none()) {
            if let Some(slot) = self.index.get(&key[..]).copied().filter(|slot| self.entries[*slot].row.is_none()) {
                self.evict(slot);
            }
        }
        Ok(())
    }
}

/// The current state: the store with the cache's changes.
pub(super) struct State<'a> {
    pub(super) cache: &'a mut Cache,
    pub(super) store: &'a mut dyn Store,
}

impl State<'_> {
    /// Returns the entry of a key. Unless it `is_needed`, a key that is known to have no row gets none.
    fn find(&mut self, key: &[u8], is_needed: bool) -> Result<Option<usize>, StoreError> {
        let cache = &mut *self.cache;
        cache.hints.resize(HINTS, 0);
        let hash = XxHash64::oneshot(0, key) as usize % HINTS;
        let hint = cache.hints[hash] as usize;
        let slot = if cache.entries.get(hint).is_some_and(|entry| entry.key.as_deref() == Some(key)) {
            hint
        } else if cache.is_complete && is_needed {
            cache.insert(key, None)?
        } else if let Some(slot) = cache.index.get(key) {
            *slot
        } else if cache.is_complete {
            return Ok(None);
        } else {
            return cache.insert(key, self.store.get(key)?.as_deref()).map(Some);
        };
        cache.hints[hash] = slot as u32;
        cache.entries[slot].is_used = true;
        Ok(Some(slot))
    }

    pub(super) fn get(&mut self, key: &[u8]) -> Result<Option<Row>, StoreError> {
        Ok(self.find(key, false)?.and_then(|slot| self.cache.entries[slot].row.clone()))
    }

    /// Marks a key as changed. The result names its entry until the step ends.
    pub(super) fn change(&mut self, key: &[u8]) -> Result<usize, StoreError> {
        let slot = self.find(key, true)?.expect("a needed entry is inserted");
        Ok(self.mark(slot))
    }

    fn mark(&mut self, slot: usize) -> usize {
        let entry = &mut self.cache.entries[slot];
        if !std::mem::replace(&mut entry.is_changed, true) {
            let excess = entry.logged_bytes.saturating_sub(FULLY_COUNTED_BYTES);
            self.cache.step_bytes += entry.logged_bytes - excess + excess / 4 + 64;
            self.cache.changed.push(slot);
        }
        slot
    }

    /// Returns the row of an entry that this step has changed.
    pub(super) fn row(&mut self, slot: usize) -> &mut Option<Row> {
        &mut self.cache.entries[slot].row
    }

    /// Sets the row of such an entry, and returns the previous one.
    pub(super) fn set(&mut self, slot: usize, row: Option<Row>) -> Option<Row> {
        let previous = std::mem::replace(self.row(slot), row);
        self.cache.step_bytes += self.cache.measure(slot) - ENTRY_BYTES;
        previous
    }

    /// Sets or deletes the row of a key, and returns the previous one.
    pub(super) fn replace(&mut self, key: &[u8], row: Option<Row>) -> Result<Option<Row>, StoreError> {
        let slot = self.change(key)?;
        Ok(self.set(slot, row))
    }

    /// Adds a key that has never been used, which saves a lookup in the store.
    pub(super) fn add(&mut self, key: &[u8], row: Row) -> Result<(), StoreError> {
        let slot = self.cache.insert(key, None)?;
        self.mark(slot);
        self.set(slot, Some(row));
        Ok(())
    }

    /// Returns the first `limit` rows whose keys are at least `from` and less than `to`.
    pub(super) fn scan(&mut self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<(Key, Row)>, StoreError> {
        let Cache { index, entries, is_complete, .. } = &*self.cache;
        let mut found: Vec<(Key, Row)> = Vec::new();
        let mut from = Cow::Borrowed(from);
        let mut size = limit.min(256);
        // Both sides advance together, so that neither is read far beyond the last row that is returned.
        loop {
            let batch = if *is_complete { Vec::new() } else { self.store.scan(&from, to, size)? };
            let next = batch.get(size - 1).map(|(last, _)| successor(last));
            let until = next.as_deref().unwrap_or(to);
            let cached = index.range::<[u8], _>((Bound::Included(&*from), Bound::Unbounded));
            let live = cached
                .take_while(|(key, _)| key[..] < *until)
                .filter_map(|(key, slot)| Some((key.clone(), entries[*slot].row.clone()?)));
            let start = found.len();
            found.extend(live.take(limit - start));
            let mut is_mixed = false;
            for (key, value) in batch.iter().filter(|(key, _)| !index.contains_key(&key[..])) {
                found.push((Key::from(&key[..]), decode(value)?));
                is_mixed = true;
            }
            if is_mixed {
                found[start..].sort_by(|a, b| a.0.cmp(&b.0));
                found.truncate(limit);
            }
            match next {
                Some(next) if found.len() < limit => from = Cow::Owned(next),
                _ => return Ok(found),
            }
            size = (2 * size).min(4_096);
        }
    }
}
