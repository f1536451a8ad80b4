//! Tells the version conflicts of a replay from those that lose an update.
//!
//! A document's version is the offset of its last record. A conflict is harmless if a later record of the same
//! partition has the same key, because that record decides the document. Otherwise the version came from another
//! partition or topic, and the record is not applied although it may be the newest.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::collections::CollectTree;
use tidelog_spi::contract::{FromConnector, SinkRecord, TopicPartition};

use super::action::key_as_id;

/// Bounds the memory for conflicts that are not yet decided.
const DEFERRED_MAX: usize = 100_000;

/// The partition, the topic after transforms, and the document id.
type RecordKey = (TopicPartition, Arc<str>, String);

fn key_of(record: &SinkRecord) -> Option<RecordKey> {
    Some((record.place.clone(), Arc::clone(&record.topic), key_as_id(record).ok()?))
}

#[derive(Default, Debug)]
pub(super) struct Conflicts {
    /// The last offset of each key in the current `Put`.
    last_offsets: BTreeMap<RecordKey, i64>,
    /// The last offset of each partition in the current `Put`.
    ends: BTreeMap<TopicPartition, i64>,
    /// Whether the current `Put` is full, so that more records probably follow at once.
    has_backlog: bool,
    /// The conflicts that a record in the backlog may explain, each with its offset and the document's version.
    deferred: BTreeMap<RecordKey, (i64, i64)>,
}

impl Conflicts {
    /// Starts a `Put`. `records` are those that have versions.
    pub(super) fn begin<'a>(
        &mut self,
        records: impl Iterator<Item = &'a SinkRecord>,
        has_backlog: bool,
        out: &mut Vec<FromConnector>,
    ) {
        self.last_offsets = records.filter_map(|record| Some((key_of(record)?, record.offset))).collect_map();
        self.has_backlog = has_backlog;
        self.ends.clear();
        for ((place, ..), offset) in &self.last_offsets {
            let end = self.ends.entry(place.clone()).or_insert(*offset);
            *end = (*end).max(*offset);
        }
        self.deferred.retain(|key, (offset, version)| {
            if self.last_offsets.contains_key(key) {
                return false;
            }
            let is_open = has_backlog && self.ends.get(&key.0).is_none_or(|end| end < version);
            out.extend((!is_open).then(|| warning(key, *offset, *version)));
            is_open
        });
    }

    /// Returns whether a later record of the current `Put` replaces this one.
    pub(super) fn is_superseded(&self, record: &SinkRecord) -> bool {
        key_of(record).and_then(|key| self.last_offsets.get(&key)).is_some_and(|last| *last > record.offset)
    }

    /// Remembers a conflict if the record that wrote `version` may still follow. Returns whether it did.
    pub(super) fn defer(&mut self, record: &SinkRecord, version: i64) -> bool {
        let may_follow = self.has_backlog && self.ends.get(&record.place).is_some_and(|end| *end < version);
        let Some(key) = key_of(record).filter(|_| may_follow && self.deferred.len() < DEFERRED_MAX) else {
            return false;
        };
        self.deferred.insert(key, (record.offset, version));
        true
    }

    pub(super) fn has_deferred(&self) -> bool {
        !self.deferred.is_empty()
    }

    pub(super) fn log_deferred(&mut self, out: &mut Vec<FromConnector>) {
        let deferred = std::mem::take(&mut self.deferred);
        out.extend(deferred.iter().map(|(key, (offset, version))| warning(key, *offset, *version)));
    }
}

/// What a user can do about a conflict in an index.
pub(super) const HINT: &str = "unless the connector is replaying records, the key has moved to another partition or \
    the topic was recreated: use a new index, or set behavior.on.version.conflict=overwrite";

fn warning((TopicPartition { topic, partition }, _, id): &RecordKey, offset: i64, version: i64) -> FromConnector {
    FromConnector::Note(format!(
        "skipped the record at offset {offset} of {topic}-{partition}: version conflict, because the document {id:?} \
         has version {version}; {HINT}"
    ))
}
