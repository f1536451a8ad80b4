//! Numbers a source's records and encodes them as frames.
//!
//! The records of one poll share a frame unless they exceed its limit, so a record without an offset normally reaches
//! the worker together with the record that it is tied to.

use std::borrow::Borrow;
use std::collections::VecDeque;

use serde::Serialize;
use serde_json::Value as Json;

use crate::error::{Error, Result};
use crate::protocol::{FRAME_BYTES_MAX, FromPlugin, Object, RawDatum, SourceRow};
use crate::value::{Value, write_json};

/// The size at which a poll should return.
const FULL_BYTES: usize = 256 * 1024;
/// The limit on a frame's body and lists. The rest of the header needs less than the remainder.
const CONTENT_BYTES_MAX: usize = FRAME_BYTES_MAX - 256;
/// How many of a list's latest entries are searched. An older entry is repeated, which bounds the time per record.
const SEARCHED_ENTRIES: usize = 32;

/// A record for a source to send.
#[derive(Clone, Debug)]
pub struct Record<'a> {
    topic: &'a str,
    partition: Option<i32>,
    timestamp: Option<i64>,
    source: Option<&'a Json>,
    offset: Option<Json>,
    key: Value,
    key_schema: Option<&'a Json>,
    value: Value,
    value_schema: Option<&'a Json>,
    headers: Vec<(&'a str, Option<Vec<u8>>)>,
}

impl<'a> Record<'a> {
    /// Creates a record without a key, a schema or an offset.
    pub fn new(topic: &'a str, value: impl Into<Value>) -> Self {
        Self {
            topic,
            partition: None,
            timestamp: None,
            source: None,
            offset: None,
            key: Value::Null,
            key_schema: None,
            value: value.into(),
            value_schema: None,
            headers: Vec::new(),
        }
    }

    /// Names the part of the external system that the record comes from, as a JSON object such as
    /// `{"table": "users"}`. The worker stores one offset for each. The default is `{}`.
    #[must_use]
    pub fn source(self, source: &'a Json) -> Self {
        Self { source: Some(source), ..self }
    }

    /// Sets where to resume after this record, as a JSON object such as `{"id": 7}`.
    ///
    /// A record without an offset is committed together with the next one that has an offset. `{}` is committed but
    /// not stored, which suits a queue that redelivers by itself.
    #[must_use]
    pub fn offset(self, offset: Json) -> Self {
        Self { offset: Some(offset), ..self }
    }

    /// Sets the key.
    #[must_use]
    pub fn key(self, key: impl Into<Value>) -> Self {
        Self { key: key.into(), ..self }
    }

    /// Sets the schema of the key, as Kafka's `JsonConverter` writes it.
    #[must_use]
    pub fn key_schema(self, schema: &'a Json) -> Self {
        Self { key_schema: Some(schema), ..self }
    }

    /// Sets the schema of the value, as Kafka's `JsonConverter` writes it.
    #[must_use]
    pub fn value_schema(self, schema: &'a Json) -> Self {
        Self { value_schema: Some(schema), ..self }
    }

    /// Sets the destination partition. By default, the key decides.
    #[must_use]
    pub fn partition(self, partition: i32) -> Self {
        Self { partition: Some(partition), ..self }
    }

    /// Sets the timestamp, in milliseconds since the Unix epoch. The default is the current time.
    #[must_use]
    pub fn timestamp(self, millis: i64) -> Self {
        Self { timestamp: Some(millis), ..self }
    }

    /// Adds a header.
    #[must_use]
    pub fn header(mut self, name: &'a str, value: impl Into<Vec<u8>>) -> Self {
        self.headers.push((name, Some(value.into())));
        self
    }

    /// Adds a header whose value is null.
    #[must_use]
    pub fn null_header(mut self, name: &'a str) -> Self {
        self.headers.push((name, None));
        self
    }

    fn check(&self) -> Result<()> {
        for (name, json) in [("source partition", self.source), ("source offset", self.offset.as_ref())] {
            if let Some(json) = json.filter(|json| !json.is_object()) {
                return Err(Error::bug(format!("invalid {name} {json}: must be a JSON object")));
            }
        }
        for (name, number) in [("partition", self.partition.map(i64::from)), ("timestamp", self.timestamp)] {
            if let Some(number) = number.filter(|number| *number < 0) {
                return Err(Error::data(format!("invalid {name} {number} in a record: must not be negative")));
            }
        }
        Ok(())
    }
}

/// Collects the records of a [`Source::poll`](crate::Source::poll).
#[derive(Debug, Default)]
pub struct Batch {
    /// The number of the next record.
    next: u64,
    /// The number after that of the last record with an offset.
    offset_end: u64,
    open: OpenFrame,
    sealed: VecDeque<Sealed>,
    /// For the JSON of the offset, the key and the value.
    buffers: [Vec<u8>; 3],
}

/// A frame that waits to be sent.
#[derive(Debug)]
pub(crate) struct Sealed {
    pub(crate) message: FromPlugin,
    pub(crate) body: Vec<u8>,
    /// The number after that of the last record with an offset, in this frame or an earlier one.
    pub(crate) offset_end: u64,
}

impl Batch {
    /// Adds a record, which is sent when `poll` returns. Returns its number, which
    /// [`Source::committed`](crate::Source::committed) and [`Source::produced`](crate::Source::produced) refer to.
    ///
    /// # Errors
    ///
    /// Fails, and leaves the batch as it was, if the record is larger than 16 MiB, if its partition or timestamp is
    /// negative, or if its source partition or offset is not an object.
    pub fn push(&mut self, record: Record<'_>) -> Result<u64> {
        record.check()?;
        if !self.open.try_add(&record, &mut self.buffers)? {
            self.seal();
            if !self.open.try_add(&record, &mut self.buffers)? {
                let limit = FRAME_BYTES_MAX >> 20;
                let topic = record.topic;
                return Err(Error::data(format!("a record for topic {topic} exceeds {limit} MiB: split or skip it")));
            }
        }
        self.next += 1;
        if record.offset.is_some() {
            self.offset_end = self.next;
        }
        Ok(self.next - 1)
    }

    /// Returns whether the batch is large enough, so that `poll` should return. It still accepts records.
    pub fn is_full(&self) -> bool {
        self.open.size() + self.sealed.iter().map(|frame| frame.body.len()).sum::<usize>() >= FULL_BYTES
    }

    /// Lets a transaction commit after the records so far, if the connector runs with `transaction.boundary=connector`.
    /// The descriptor needs [`Capability::Transactions`](crate::Capability::Transactions).
    ///
    /// # Errors
    ///
    /// Fails if the last record has no offset.
    pub fn end_transaction(&mut self) -> Result<()> {
        if self.offset_end != self.next {
            return Err(Error::bug("cannot end a transaction after a record that has no offset"));
        }
        self.seal();
        let (message, offset_end) = (FromPlugin::TransactionBoundary, self.offset_end);
        self.sealed.push_back(Sealed { message, body: Vec::new(), offset_end });
        Ok(())
    }

    /// Ends the open frame, and returns the frames that have not been taken yet.
    pub(crate) fn seal(&mut self) -> &mut VecDeque<Sealed> {
        let OpenFrame { count, topics, sources, schemas, body } = std::mem::take(&mut self.open);
        if count > 0 {
            let message = FromPlugin::Batch {
                first: self.next - u64::from(count),
                count,
                topics: topics.entries,
                sources: sources.entries.into_iter().filter_map(into_object).collect(),
                schemas: schemas.entries,
            };
            self.sealed.push_back(Sealed { message, body, offset_end: self.offset_end });
        }
        &mut self.sealed
    }

    /// Returns how many records have been added since the attempt began.
    pub(crate) fn total(&self) -> u64 {
        self.next
    }
}

pub(crate) fn into_object(json: Json) -> Option<Object> {
    if let Json::Object(object) = json { Some(object.into_iter().collect()) } else { None }
}

/// The frame that records are added to.
#[derive(Debug, Default)]
struct OpenFrame {
    count: u32,
    topics: List<String>,
    sources: List<Json>,
    schemas: List<Json>,
    body: Vec<u8>,
}

impl OpenFrame {
    fn size(&self) -> usize {
        self.body.len() + self.topics.bytes + self.sources.bytes + self.schemas.bytes
    }

    /// Adds a record. Returns `false`, and changes nothing, if the frame would become too large.
    fn try_add(&mut self, record: &Record<'_>, [offset, key, value]: &mut [Vec<u8>; 3]) -> Result<bool> {
        let before = (self.body.len(), self.topics.mark(), self.sources.mark(), self.schemas.mark());
        let (key_schema, value_schema) =
            [record.key_schema, record.value_schema].map(|schema| schema.map(|it| self.schemas.index(it))).into();
        let row = SourceRow {
            topic: self.topics.index(record.topic),
            partition: record.partition,
            timestamp: record.timestamp,
            source: match record.source {
                Some(source) => self.sources.index(source),
                None => self.sources.index(&serde_json::json!({})),
            },
            offset: record.offset.as_ref().map(|json| write_json(json, offset)).transpose()?,
            key: RawDatum::new(key_schema, record.key.encode(key)?),
            value: RawDatum::new(value_schema, record.value.encode(value)?),
            headers: record.headers.iter().map(|(name, value)| (*name, value.as_deref())).collect(),
        };
        row.write(&mut self.body);
        if self.size() > CONTENT_BYTES_MAX {
            self.body.truncate(before.0);
            self.topics.reset(before.1);
            self.sources.reset(before.2);
            self.schemas.reset(before.3);
            return Ok(false);
        }
        self.count += 1;
        Ok(true)
    }
}

/// One of the lists in the header of a frame, with its size as JSON.
#[derive(Debug, Default)]
struct List<T> {
    entries: Vec<T>,
    bytes: usize,
}

impl<T> List<T> {
    fn index<Q>(&mut self, entry: &Q) -> u32
    where
        Q: PartialEq + Serialize + ToOwned<Owned = T> + ?Sized,
        T: Borrow<Q>,
    {
        let mut latest = self.entries.iter().enumerate().rev().take(SEARCHED_ENTRIES);
        if let Some((index, _)) = latest.find(|(_, known)| Borrow::<Q>::borrow(*known) == entry) {
            return index as u32;
        }
        self.bytes += serde_json::to_vec(entry).map_or(0, |json| json.len() + 1);
        self.entries.push(entry.to_owned());
        self.entries.len() as u32 - 1
    }

    fn mark(&self) -> (usize, usize) {
        (self.entries.len(), self.bytes)
    }

    fn reset(&mut self, (length, bytes): (usize, usize)) {
        self.entries.truncate(length);
        self.bytes = bytes;
    }
}
