//! Follows rows from the source system to the sink, so that a report about a lost row can show where it was skipped.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use tidelog_properties::{Details, Fact, Stamp, Subject};
use tidelog_protocol::id::{NodeId, TopicId};
use tidelog_protocol::kafka::batch::{Check, views};
use tidelog_protocol::kafka::messages::OffsetCommitRequest;
use tidelog_spi::contract::{FromConnector, ToConnector};
use tidelog_spi::data::Value;

/// A row's source partition and its number there.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct RowId {
    partition: u64,
    number: u64,
}

impl RowId {
    /// Parses the start of a row: a number, or a partition, a hyphen and a number.
    fn parse(row: &[u8]) -> Option<Self> {
        let end = row.iter().position(|byte| !byte.is_ascii_digit() && *byte != b'-').unwrap_or(row.len());
        let text = std::str::from_utf8(&row[..end]).ok()?;
        let (partition, number) = text.split_once('-').unwrap_or(("0", text));
        Some(Self { partition: partition.parse().ok()?, number: number.parse().ok()? })
    }
}

/// Returns the number of a row within its source partition.
pub(super) fn row_number(row: &[u8]) -> Option<u64> {
    Some(RowId::parse(row)?.number)
}

/// Returns the string in a value that has a schema id, in any of the three formats. Any other value stays as it is.
pub(super) fn unframed(value: &[u8]) -> &[u8] {
    /// Reads a length, which Avro doubles, and the rest if it has that length.
    fn sized(mut bytes: &[u8], factor: usize) -> Option<&[u8]> {
        let length = prost::decode_length_delimiter(&mut bytes).ok()?;
        (length == factor * bytes.len()).then_some(bytes)
    }
    match value {
        [0, _, _, _, _, b'"', row @ .., b'"'] => row,
        // Protobuf has the index of the message and the tag of its field before the length.
        [0, _, _, _, _, body @ ..] => sized(body, 2).or_else(|| sized(body.get(3..)?, 1)).unwrap_or(value),
        _ => value,
    }
}

/// A batch in the topic between the source and the sink.
#[derive(Debug)]
struct StoredBatch {
    at: u64,
    node: NodeId,
    bytes: Bytes,
}

/// Where a row is in that topic.
struct Location {
    partition: i32,
    offset: i64,
    is_transactional: bool,
    fact: Fact,
}

/// The events of all rows, each list in the order of time.
#[derive(Debug, Default)]
pub(crate) struct RowTrail {
    /// The name of the topic between the source and the sink, if the run has one.
    pub(crate) topic: Option<&'static str>,
    /// The id of that topic, once it has a batch. Offset commits name it by this id.
    pub(crate) topic_id: Option<TopicId>,
    sink_group: &'static str,
    /// The first row that the sink lacks while the workload waits for it.
    pub(crate) awaited: Option<Vec<u8>>,
    reads: Vec<(Stamp, RowId)>,
    /// The rows of the standalone source's current attempt, by the number of their record.
    attempt: BTreeMap<u64, RowId>,
    /// The source offsets that were submitted. Each passes all rows before this one.
    source_offsets: Vec<(Stamp, RowId)>,
    batches: BTreeMap<(i32, i64), StoredBatch>,
    /// The partition and the offset of each record that a sink's connector received.
    puts: Vec<(Stamp, i32, i64)>,
    /// Those that it has flushed. Only the sink of distributed workers reports them.
    pub(super) flushed: BTreeSet<(i32, i64)>,
    /// The partition and the offset of each commit that a broker received from the sink.
    sink_offsets: Vec<(Stamp, i32, i64)>,
}

impl RowTrail {
    /// Names the topic between the source and the sink, and the sink's consumer group.
    pub(super) fn follow(&mut self, topic: &'static str, sink_group: &'static str) {
        (self.topic, self.sink_group) = (Some(topic), sink_group);
    }

    /// Records the rows that a connector passes to its task.
    pub(super) fn on_connector_messages(&mut self, now: Stamp, messages: &[FromConnector]) {
        for message in messages {
            let FromConnector::Batch { first, records } = message else { continue };
            self.attempt.retain(|number, _| number < first);
            for (number, record) in (*first..).zip(records) {
                if let Value::String(text) = &record.value.value
                    && let Some(row) = RowId::parse(text.as_bytes())
                {
                    self.reads.push((now, row));
                    self.attempt.insert(number, row);
                }
            }
        }
    }

    /// Records the records that a task passes to its connector.
    pub(super) fn on_task_message(&mut self, now: Stamp, message: &ToConnector) {
        let ToConnector::Put { records, .. } = message else { return };
        let rows = records.iter().filter(|record| Some(&*record.place.topic) == self.topic);
        self.puts.extend(rows.map(|record| (now, record.place.partition, record.offset)));
    }

    /// Records that the standalone source submits the offsets of the records before `through`.
    pub(super) fn on_save(&mut self, now: Stamp, through: u64) {
        let later = self.attempt.split_off(&through);
        if let Some((_, last)) = std::mem::replace(&mut self.attempt, later).pop_last() {
            self.on_source_offset(now, last.partition, last.number + 1);
        }
    }

    /// Records that a source offset is submitted that passes the rows of a partition before `position`.
    pub(super) fn on_source_offset(&mut self, now: Stamp, partition: u64, position: u64) {
        self.source_offsets.push((now, RowId { partition, number: position }));
    }

    /// Records that a broker has applied a batch of [`RowTrail::topic`]. Only the first broker counts.
    pub(crate) fn on_batch(
        &mut self,
        at: u64,
        node: NodeId,
        position: (i32, i64),
        bytes: impl FnOnce() -> Option<Bytes>,
    ) {
        if !self.batches.contains_key(&position) {
            self.batches.extend(bytes().map(|bytes| (position, StoredBatch { at, node, bytes })));
        }
    }

    pub(crate) fn on_offset_commit(&mut self, now: Stamp, request: &OffsetCommitRequest) {
        for (partition, next) in self.committed_by(request) {
            self.sink_offsets.push((now, partition, next));
        }
    }

    /// Returns the partition and the offset of the first row that a commit passes before it is flushed.
    pub(super) fn first_unflushed(&self, request: &OffsetCommitRequest) -> Option<(i32, i64)> {
        let committed = self.committed_by(request);
        for &(_, partition, offset) in &self.puts {
            let is_passed = committed.iter().any(|(of, next)| *of == partition && *next > offset);
            if is_passed && !self.flushed.contains(&(partition, offset)) {
                return Some((partition, offset));
            }
        }
        None
    }

    /// Returns the partitions of [`RowTrail::topic`] and their offsets in a commit of the sink.
    fn committed_by(&self, request: &OffsetCommitRequest) -> Vec<(i32, i64)> {
        if request.group_id != self.sink_group {
            return Vec::new();
        }
        let topics = request.topics.iter().filter(|topic| Some(topic.topic_id) == self.topic_id);
        topics.flat_map(|topic| &topic.partitions).map(|it| (it.partition_index, it.committed_offset)).collect()
    }

    /// Finds the last copy of a row in the topic. Earlier ones may belong to aborted transactions.
    fn locate(&self, row: RowId) -> Option<Location> {
        // A JSON converter puts the row into quotes.
        let holds =
            |value: &[u8]| unframed(value).split(|byte| *byte == b'"').any(|part| RowId::parse(part) == Some(row));
        let copies = self.batches.iter().filter_map(|((partition, _), batch)| {
            let view = views(batch.bytes.clone(), Check::Header).next()?.ok()?;
            let records = view.records().ok()?;
            let offset = records.iter().find(|record| record.value.as_deref().is_some_and(holds))?.offset.0;
            let is_transactional = view.header().is_transactional();
            let suffix = if is_transactional { ", in a transaction" } else { "" };
            let action = format!("stores the line at offset {offset} of {}-{partition}{suffix}", self.topic?);
            let fact = Fact::broker(batch.at, batch.node, action);
            Some(Location { partition: *partition, offset, is_transactional, fact })
        });
        copies.max_by_key(|copy| copy.fact.at)
    }

    /// Adds to the details of a lost row how far it got, and the moment at which it was skipped.
    pub(crate) fn explain(&self, line: &[u8], mut details: Details) -> Details {
        let Some(row) = RowId::parse(line) else { return details };
        let location = self.locate(row);
        let is_put =
            |location: &Location| self.puts.iter().any(|it| (it.1, it.2) == (location.partition, location.offset));
        if location.as_ref().is_none_or(|it| it.is_transactional && !is_put(it)) {
            details = details.facts(self.source_facts(row, location.is_some()));
        }
        if let Some((location, topic)) = location.zip(self.topic) {
            details = details
                .about([Subject::Partition(topic.to_owned(), location.partition), Subject::Offset(location.offset)])
                .facts(self.sink_facts(&location))
                .fact(location.fact);
        }
        details
    }

    fn source_facts(&self, row: RowId, is_stored: bool) -> Vec<Fact> {
        let passes = |(_, other): &&(Stamp, RowId)| other.partition == row.partition && other.number > row.number;
        let read = match self.reads.iter().rfind(|(_, other)| *other == row) {
            Some((at, _)) => Some(at.fact("The source task reads the line for the last time")),
            None => self.reads.iter().find(passes).map(|(at, later)| {
                at.fact(format!("The source task skips the line: it reads number {} of its partition", later.number))
            }),
        };
        let suffix = if is_stored { "" } else { ", which no broker has stored" };
        let commit = self.source_offsets.iter().find(passes);
        let commit =
            commit.map(|(at, _)| at.fact(format!("The source submits a position that passes the line{suffix}")));
        read.into_iter().chain(commit).collect()
    }

    fn sink_facts(&self, location: &Location) -> Vec<Fact> {
        let Location { partition, offset, .. } = *location;
        let passes = |it: &&(Stamp, i32, i64)| it.1 == partition && it.2 > offset;
        let put = match self.puts.iter().rfind(|it| (it.1, it.2) == (partition, offset)) {
            Some((at, ..)) => Some(at.fact(format!("The sink's connector receives offset {offset} for the last time"))),
            None => self.puts.iter().find(passes).map(|(at, _, later)| {
                at.fact(format!("The sink skips the line: its connector receives offset {later}, but never {offset}"))
            }),
        };
        let commit = self.sink_offsets.iter().find(passes);
        let commit =
            commit.map(|(at, _, next)| at.fact(format!("The sink commits offset {next}, which passes the line")));
        put.into_iter().chain(commit).collect()
    }
}
