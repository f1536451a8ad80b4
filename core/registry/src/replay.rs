//! Applies the records of the topic to the state, and turns edits into records.
//!
//! Compaction and the table compare the bytes of keys, but a key may have several *spellings*. The record with the
//! highest offset decides, whatever its spelling. A write also deletes the other spellings, so that an old value cannot
//! return once compaction has removed a tombstone.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use tidelog_client::compacted::{Table, Update};
use tidelog_protocol::mutants::{Mutant, Mutants};

use crate::record::{Edit, Key, Marker, Record, int};
use crate::state::State;

/// A record: its offset, its key and its value.
type Event = (i64, Bytes, Option<Bytes>);

#[derive(Debug, Default)]
pub(crate) struct Replay {
    mutants: Mutants,
    /// The spelling and the offset of each key's value.
    current: BTreeMap<Key, (Bytes, i64)>,
    /// The spellings that this registry would not write.
    spellings: BTreeMap<Key, BTreeSet<Bytes>>,
    /// Spellings that may still have a value, although a tombstone with another spelling has deleted their key.
    orphans: BTreeMap<Bytes, Key>,
    /// The latest marker, and the offset after the last record of its write.
    marker: Option<(Marker, i64)>,
    /// The offset up to which the topic had been read, once the reader has reached its end.
    followed_to: Option<i64>,
    /// The number of records that could not be parsed.
    pub(crate) skipped: u64,
    pub(crate) has_redpanda_keys: bool,
    /// The offset of a record that another kind of registry wrote while this one was running.
    pub(crate) foreign_offset: Option<i64>,
}

impl Replay {
    pub(crate) fn new(mutants: Mutants) -> Self {
        Self { mutants, ..Self::default() }
    }

    /// Applies what the table has read since the last call.
    pub(crate) fn follow(&mut self, table: &mut Table, state: &mut State) {
        state.restored = table.restored_cluster();
        let mut events: Vec<Event> = table.take_tombstones().into_iter().map(|(key, at)| (at, key, None)).collect();
        for spelling in table.take_changed() {
            if let Some(entry) = table.entries().get(&spelling) {
                events.push((entry.offset, spelling, Some(entry.value.clone())));
            } else if let Some((key, _)) = Key::parse(&spelling)
                && let Some((current, offset)) = self.current.get(&key)
                && *current == spelling
            {
                // The tombstone itself may have been compacted away while this reader was behind.
                events.push((*offset, spelling, None));
            }
        }
        events.sort_by_key(|(offset, ..)| *offset);
        let last = events.last().map(|(offset, ..)| *offset);
        events.into_iter().for_each(|event| self.apply(event, state));
        if let (Some(last), Some((_, own_end)), Some(followed_to)) = (last, &self.marker, self.followed_to)
            && last >= followed_to.max(*own_end)
        {
            self.foreign_offset.get_or_insert(last);
        }
        if table.is_loaded() {
            self.followed_to = Some(table.position());
        }
    }

    fn apply(&mut self, (offset, spelling, value): Event, state: &mut State) {
        let Some((key, is_redpandas)) = Key::parse(&spelling) else {
            self.skipped += u64::from(value.is_some());
            return;
        };
        self.has_redpanda_keys |= is_redpandas;
        if self.current.get(&key).is_some_and(|(_, current)| *current > offset) {
            return;
        }
        let Some(value) = value else {
            let last = self.current.remove(&key).map(|(last, _)| last);
            let others = self.spellings.remove(&key).into_iter().flatten().chain(last).chain([key.encode()]);
            self.orphans.extend(others.filter(|other| *other != spelling).map(|other| (other, key.clone())));
            state.set(&key, None);
            return;
        };
        if spelling != key.encode() {
            self.spellings.entry(key.clone()).or_default().insert(spelling.clone());
        }
        if key == Key::Noop {
            self.apply_marker(offset, &value, state);
        } else if let Some(record) = Record::parse(&key, &value) {
            apply_record(&key, record, state);
        } else {
            self.skipped += 1;
            state.set(&key, None);
        }
        self.current.insert(key, (spelling, offset));
    }

    fn apply_marker(&mut self, offset: i64, value: &[u8], state: &mut State) {
        let Some(marker) = Marker::parse(value) else { return };
        if !self.mutants.planted(Mutant::SchemaIdReused) {
            state.highest_ids.merge(&marker.highest_ids);
        }
        // The marker counts its updates instead of naming an offset, which would be wrong in a mirror of the topic.
        let end = (offset + 1).saturating_add_unsigned(marker.updates as u64);
        self.marker = Some((marker, end));
    }

    /// Returns whether the write that `writer` started at `offset` has committed.
    pub(crate) fn has_marker(&self, writer: &str, offset: i64) -> bool {
        let mut writers = self.marker.iter().flat_map(|(marker, _)| &marker.writers);
        writers.any(|(known, at)| known == writer && *at == offset)
    }

    pub(crate) fn next_marker(&self, writer: &str, offset: i64, updates: usize, state: &State) -> Update {
        let writers =
            self.marker.as_ref().map_or(&Marker::default(), |(marker, _)| marker).writers_after(writer, offset);
        (Key::Noop.encode(), Some(Marker { updates, writers, highest_ids: state.highest_ids.clone() }.encode()))
    }

    /// Returns the tombstones for the values that would otherwise return. They must precede the other updates.
    pub(crate) fn cleanup(&mut self, table: &Table) -> Vec<Update> {
        self.orphans.retain(|spelling, key| *key != Key::Noop && table.entries().contains_key(spelling));
        let deleted = self.orphans.iter().filter(|(_, key)| !self.current.contains_key(key));
        deleted.map(|(spelling, _)| (spelling.clone(), None)).collect()
    }

    /// Returns the records that make an edit.
    pub(crate) fn updates(&self, (key, record): &Edit, table: &Table) -> Vec<Update> {
        let others = self.spellings.get(key).into_iter().flatten().filter(|it| table.entries().contains_key(*it));
        let own = (key.encode(), record.as_ref().map(|record| record.encode(key)));
        others.map(|spelling| (spelling.clone(), None)).chain([own]).collect()
    }
}

fn apply_record(key: &Key, record: Record, state: &mut State) {
    let edits: Vec<Edit> = match (key, &record) {
        (Key::DeleteSubject(subject), Record::Members(members)) => {
            let last = members.get("version").and_then(int).unwrap_or(0);
            state.versions(subject, false).filter(|it| it.version <= last).map(|it| it.soft_deletion()).collect()
        }
        (Key::ClearSubject(scope), _) => {
            state.versions_in(scope).filter(|it| it.is_deleted).map(|it| (it.key(), None)).collect()
        }
        _ => vec![(key.clone(), Some(record))],
    };
    for (key, record) in edits {
        state.set(&key, record);
    }
}
