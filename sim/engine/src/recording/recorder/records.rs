//! Records what happens to the records of each partition: their commit, the end of their transaction, their upload,
//! compaction and deletion. Each event is tagged with the offsets whose state it changes.

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};

use bytes::Bytes;
use tidelog_broker::broker::{Broker, Cleanup};
use tidelog_broker::object_store::StoreCommand;
use tidelog_broker::object_store::names::Kind as ObjectKind;
use tidelog_properties::Subject;
use tidelog_protocol::id::{Index, Offset, RaftGroupId};
use tidelog_protocol::kafka::batch::{Check, Record, StoredView, views};

use super::Scope;
use crate::machine::disk::Disk;
use crate::recording::event::{Description, Kind, Tag, Weight};
use crate::report::objects::{ObjectName, describe_command};

#[derive(Debug, Default)]
pub(super) struct Records {
    logs: BTreeMap<RaftGroupId, Log>,
    /// The Raft group of each record that no replica has compacted yet. A compaction job does not name it.
    uncompacted: BTreeMap<RecordId, RaftGroupId>,
}

/// A partition, as far as any replica has applied it.
#[derive(Debug, Default)]
struct Log {
    applied: u64,
    start: i64,
    end: i64,
    compacted_to: i64,
    tombstones_to: i64,
    /// The producer and the offsets of each batch whose transaction is open, oldest first.
    open: Vec<(i64, RangeInclusive<i64>)>,
    /// The producers that have ended a transaction.
    producers: Vec<i64>,
    /// The end offset of each remote segment, and the broker that last began to upload it.
    uploads: Vec<(i64, u32)>,
}

impl Log {
    /// Adds the part that a committed batch has in its transaction to its description.
    fn in_transaction(&mut self, group: RaftGroupId, batch: &StoredView, description: Description) -> Description {
        let producer = batch.header().producer_id;
        let own = || self.open.iter().filter(|(id, _)| *id == producer).map(|(_, offsets)| offsets);
        let first = own().next().map(|offsets| *offsets.start());
        if batch.header().is_control() {
            let ended = description.tagged(own().map(|offsets| Tag::Offsets(group, offsets.clone())));
            self.open.retain(|(id, _)| *id != producer);
            if !self.producers.contains(&producer) {
                self.producers.push(producer);
            }
            let Some(first) = first else { return ended };
            return ended.map(|text| format!("{text}, which ends the transaction from offset {first}"));
        }
        if batch.header().is_transactional() {
            self.open.push((producer, batch.base_offset().0..=batch.last_offset().0));
        }
        description
    }

    /// Returns the offsets that a cleanup newly covers.
    fn clean(&mut self, cleanup: Cleanup) -> Vec<RangeInclusive<i64>> {
        let advance = |known: &mut i64, to: Offset| std::mem::replace(known, to.0)..=to.0 - 1;
        match cleanup {
            Cleanup::LogStart(start) => vec![advance(&mut self.start, start)],
            Cleanup::Compaction { to, tombstones_to } => {
                vec![advance(&mut self.compacted_to, to), advance(&mut self.tombstones_to, tombstones_to)]
            }
        }
    }
}

/// A record's offset, timestamp and the checksum of its key.
type RecordId = (i64, i64, u32);

fn record_id(record: &Record) -> RecordId {
    (record.offset.0, record.timestamp.0, crc32c::crc32c(record.key.as_deref().unwrap_or_default()))
}

fn records(batches: &Bytes) -> impl Iterator<Item = Record> {
    views(batches.clone(), Check::Header).map_while(Result::ok).flat_map(|batch| batch.records().unwrap_or_default())
}

impl Scope<'_> {
    fn log(&mut self, group: RaftGroupId) -> &mut Log {
        self.recorder.records.logs.entry(group).or_default()
    }

    /// Records the content of an entry, on the first replica that applies it. `offsets` is the log after it.
    pub(super) fn applied(
        &mut self,
        broker: &Broker,
        disk: &Disk,
        group: RaftGroupId,
        index: Index,
        offsets: Range<Offset>,
    ) {
        let Range { start, end } = offsets;
        let log = self.log(group);
        if index.0 <= log.applied || group == RaftGroupId::CONTROLLER {
            return;
        }
        log.applied = index.0;
        let mut next = Offset(std::mem::replace(&mut log.end, end.0));
        let mut descriptions = Vec::new();
        // A partition's only replica drops an entry from its memory in the step that applies it.
        let deletion = (start.0 > log.start).then_some(Cleanup::LogStart(start));
        if let Some(cleanup) = broker.inspect().cleanup_at(group, index).or(deletion) {
            let covered = log.clean(cleanup).into_iter().map(|offsets| Tag::Offsets(group, offsets));
            descriptions.extend(self.describe().cleanup(group, cleanup).map(|it| it.tagged(covered)));
        }
        if broker.inspect().expires_producers_at(group, index) {
            let text = format!("forgets the idle producers of {}", self.names.label(group));
            let producers = self.log(group).producers.iter().map(|id| Tag::Subject(Subject::Producer(*id)));
            descriptions.push(Description::new(text).tagged(producers).weight(Weight::Major));
        }
        while next < end
            && let Some(bytes) = broker.inspect().applied_batch(group, next, |file| disk.content(file))
            && let Some(Ok(batch)) = views(bytes, Check::Header).next()
        {
            next = Offset(batch.last_offset().0 + 1);
            let records = batch.records().unwrap_or_default();
            for description in self.describe().stored_batch(group, &batch, &records) {
                descriptions.push(self.log(group).in_transaction(group, &batch, description));
            }
            self.recorder.records.uncompacted.extend(records.iter().map(|record| (record_id(record), group)));
        }
        for description in descriptions {
            self.push_effect(Kind::Record, description.tagged([Tag::Entries(group, index.0..=index.0)]));
        }
    }

    /// Records the records that compaction removes, on the first replica that removes them.
    pub(crate) fn compacted(&mut self, before: &Bytes, after: &Bytes) {
        let kept: Vec<Offset> = records(after).map(|record| record.offset).collect();
        for record in records(before).filter(|record| kept.binary_search(&record.offset).is_err()) {
            if let Some(group) = self.recorder.records.uncompacted.remove(&record_id(&record)) {
                self.push_effect(Kind::Record, self.describe().compacted_record(group, &record));
            }
        }
    }

    /// Records a request to the object store.
    pub(crate) fn store_command(&mut self, node: u32, command: &StoreCommand) {
        let plain = Description::new(format!("begins to {}", describe_command(command)));
        let description = self.segment_command(node, command, plain.clone()).unwrap_or(plain);
        self.push_effect(Kind::Note, description);
    }

    /// Adds the offsets of a segment to the description of a command. Returns `None` if it is about no segment.
    fn segment_command(&mut self, node: u32, command: &StoreCommand, plain: Description) -> Option<Description> {
        let (StoreCommand::Put { name, .. } | StoreCommand::Get { name, .. } | StoreCommand::Delete { name }) = command
        else {
            return None;
        };
        let name = ObjectName::parse(name)
            .filter(|name| matches!(name.object.kind, ObjectKind::Chunk(_) | ObjectKind::Summary(_)))?;
        let (partition, end) = (format!("{}-{}", name.topic, name.partition), name.object.folder.offset.0);
        let group = self.names.groups(&partition).next_back()?;
        let log = self.log(group);
        let start = log.uploads.iter().map(|(end, _)| *end).filter(|other| *other < end).max().unwrap_or(0);
        let description = match command {
            StoreCommand::Put { .. } if !log.uploads.contains(&(end, node)) => {
                log.uploads.retain(|(other, _)| *other != end);
                log.uploads.push((end, node));
                let mut text = format!("begins to upload the segment of {partition} that ends at offset {end}");
                if let Some((producer, offsets)) = log.open.first().filter(|(_, offsets)| *offsets.start() < end) {
                    text += &format!(", while producer {producer} has a transaction open at {}", offsets.start());
                }
                Description::new(text).weight(Weight::Major)
            }
            StoreCommand::Put { .. } => plain.weight(Weight::Routine),
            _ => plain,
        };
        Some(description.tagged([Tag::Offsets(group, start..=end - 1)]))
    }
}
