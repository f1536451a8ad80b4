//! The messages between one attempt of a connector task and the runtime.
//!
//! Source records are numbered from 0 in each attempt. A source may acknowledge a record to the external system only
//! after [`ToConnector::Committed`] covers it; until then, the record may have to be sent again. A sink's offsets are
//! committed only after the sink has confirmed that all earlier records are durable in the external system.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use serde_json::Value as Json;

use crate::data::{Datum, Value};

/// Identifies a partition of the external system, for example `{"filename": "test.txt"}`.
pub type SourcePartition = BTreeMap<String, Json>;
/// The read position within a [`SourcePartition`], for example `{"position": 12}`.
pub type SourceOffset = BTreeMap<String, Json>;

/// A record that a source has read from the external system.
#[derive(Clone, PartialEq, Default, Debug)]
pub struct SourceRecord {
    /// The source partition that the record was read from.
    pub source: Arc<SourcePartition>,
    /// The offset to resume from once this record and all earlier ones are acknowledged. `None` ties the record to the
    /// next one that has an offset, so a restart replays them together. An empty offset is not stored: use it for a
    /// source, such as a queue, that tracks redelivery itself.
    pub offset: Option<Arc<SourceOffset>>,
    /// The destination topic.
    pub topic: Arc<str>,
    /// The destination partition, or `None` to partition by key.
    pub partition: Option<i32>,
    /// The record key.
    pub key: Datum,
    /// The record value.
    pub value: Datum,
    /// The record headers, in order.
    pub headers: Vec<(String, Option<Bytes>)>,
    /// Milliseconds since the Unix epoch, or `None` for the current time.
    pub timestamp: Option<i64>,
    /// What the runtime does with the record.
    pub disposition: Disposition,
}

/// What the runtime does with a source record.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub enum Disposition {
    /// Transforms, converts and produces it.
    #[default]
    Produce,
    /// Produces it as a change of a table's row, so that a new topic does not expire it.
    Row {
        /// Whether its key, if it has one, identifies the row.
        has_unique_key: bool,
    },
    /// Writes it to every partition as a [marker](crate::truncate), because all rows of the topic's table are gone.
    Truncate,
    /// Only stores its offset.
    OffsetOnly,
    /// Applies `errors.tolerance` to it, because it is bad for this reason. Its value is the raw input.
    Rejected(Arc<str>),
}

/// A partition of a topic.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct TopicPartition {
    /// The topic.
    pub topic: Arc<str>,
    /// The partition.
    pub partition: i32,
}

/// A record for a sink to write to the external system.
#[derive(Clone, PartialEq, Debug)]
pub struct SinkRecord {
    /// The partition that the record was consumed from.
    pub place: TopicPartition,
    /// The record's offset in that partition.
    pub offset: i64,
    /// The topic name after transforms, which may differ from the original one.
    pub topic: Arc<str>,
    /// Milliseconds since the Unix epoch.
    pub timestamp: i64,
    /// The record key.
    pub key: Datum,
    /// The record value.
    pub value: Datum,
    /// The record headers, in order.
    pub headers: Vec<(String, Option<Bytes>)>,
}

/// A record that the external system has rejected permanently.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Refused {
    /// The partition that the record was consumed from.
    pub place: TopicPartition,
    /// The record's offset in that partition.
    pub offset: i64,
    /// The reason for the rejection.
    pub why: String,
}

/// A message from the runtime to a connector.
#[derive(Clone, PartialEq, Debug)]
pub enum ToConnector {
    /// Starts the attempt. Always the first message, and sent only once.
    Open {
        /// All stored source offsets of this connector. Empty for sinks.
        offsets: Vec<(SourcePartition, SourceOffset)>,
        /// Whether the records of a source commit together with their offsets.
        is_exactly_once: bool,
    },
    /// Flow control: the total that a source may send in this attempt. The totals never decrease, so a lost or
    /// duplicated message is harmless.
    Credit {
        /// The limit in records.
        records: u64,
        /// The limit in bytes of keys, values and headers. A batch that starts within both limits may exceed them.
        bytes: u64,
    },
    /// All records before `through` are acknowledged and their source offsets are durable. The external system may
    /// discard them.
    Committed {
        /// The number of the first uncommitted record.
        through: u64,
    },
    /// Delivers records to a sink, in offset order within each partition. The sink replies with
    /// [`FromConnector::Accepted`].
    Put {
        /// Identifies this delivery. Increases with each `Put`.
        id: u64,
        /// The records to write.
        records: Vec<SinkRecord>,
    },
    /// Requests that all delivered records be made durable. The sink replies with [`FromConnector::Flushed`].
    Flush,
    /// Ends the attempt: a source stops sending, and a sink releases its resources. The connector replies with
    /// [`FromConnector::Closed`].
    ///
    /// A source is not notified of commits after that reply. It may delay the reply until its last record with an
    /// offset is committed.
    Close,
    /// Reports where a source's records were written, before [`ToConnector::Committed`] covers them. Sent only to a
    /// source that asks for record metadata.
    Produced {
        /// The number of the first record.
        first: u64,
        /// The partition and offset of each record, or `None` for one that was filtered out or skipped.
        positions: Vec<Option<(TopicPartition, i64)>>,
    },
    /// The task now consumes these partitions as well. Sent only to a sink that flushes on its own schedule.
    Assigned {
        /// The new partitions.
        partitions: Vec<TopicPartition>,
    },
    /// The task is about to give up these partitions. Sent only to a sink that flushes on its own schedule, which
    /// flushes or discards their records and replies with [`FromConnector::Revoked`].
    Revoke {
        /// The partitions.
        partitions: Vec<TopicPartition>,
    },
    /// Later records of the topic have this topic id, which changes when a topic is recreated. Sent only to a sink that
    /// flushes on its own schedule or stores its positions.
    TopicId {
        /// The topic.
        topic: Arc<str>,
        /// Its id.
        id: String,
    },
    /// The [`ToConnector::Close`] that follows is for a pause. Sent only to a source that asks for it.
    Pausing,
    /// Later records of the partition have this generation. Sent only to a sink that stores its positions.
    Generation {
        /// The partition.
        partition: TopicPartition,
        /// Changes when the positions that the sink has stored no longer apply, as after a reset of its offsets.
        generation: String,
    },
    /// Reports all partitions that the task consumes, before the records of each poll. Sent only to a sink that asks
    /// for it.
    LogEnds {
        /// Each partition with its high watermark, or 0 if that is not known yet.
        ends: Vec<(TopicPartition, i64)>,
    },
}

/// A message from a connector to the runtime.
#[derive(Clone, PartialEq, Debug)]
pub enum FromConnector {
    /// The connector has started.
    Opened,
    /// Records that a source has read.
    Batch {
        /// The number of the first record. Numbers are consecutive across batches.
        first: u64,
        /// The records.
        records: Vec<SourceRecord>,
    },
    /// The sink has accepted a [`ToConnector::Put`]. The records are not necessarily durable yet.
    Accepted {
        /// The id of the `Put`.
        id: u64,
        /// The records that were rejected permanently, in offset order within each partition.
        refused: Vec<Refused>,
    },
    /// All records delivered before [`ToConnector::Flush`] are durable in the external system.
    Flushed,
    /// A message for the worker's log. The connector keeps running.
    Note(String),
    /// The connector has failed, which ends the attempt.
    Failed {
        /// The kind of failure, which determines the restart policy.
        class: Class,
        /// A one-line message with the cause and, if possible, the fix.
        why: String,
    },
    /// The reply to [`ToConnector::Close`].
    Closed,
    /// Like [`FromConnector::Note`], for a problem that may need an operator's attention.
    Warning(String),
    /// A sink that flushes on its own schedule has made records durable.
    FlushedTo {
        /// For each partition, the offset of the first record that is not durable yet.
        offsets: Vec<(TopicPartition, i64)>,
    },
    /// The reply to [`ToConnector::Revoke`].
    Revoked,
    /// With `transaction.boundary=connector`, the transaction may commit after the records sent so far. The last of
    /// them must have an offset. Ignored otherwise.
    TransactionBoundary,
    /// The progress of a long operation, for the task's status. An empty text clears it.
    Progress(String),
    /// The number of records that a source has yet to read. It counts in the task's lag until the next such message.
    Lag(u64),
    /// A source's records for a partition were compressed. Unless the settings name a codec, the runtime uses this one.
    Compression {
        /// The destination of the records, before transforms.
        partition: TopicPartition,
        /// The codec, as `compression.type` names it.
        codec: &'static str,
    },
}

/// The kind of failure that ended an attempt.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Class {
    /// The external system is temporarily unavailable. The task is restarted indefinitely.
    Retriable,
    /// An operator must change the configuration or the external system.
    Config,
    /// A record is invalid.
    Data,
    /// The protocol of this module was violated.
    Bug,
}

impl SourceRecord {
    /// Creates a record that is not produced. Its offset is stored once all earlier records are acknowledged.
    pub fn offset_only(source: Arc<SourcePartition>, offset: Arc<SourceOffset>) -> Self {
        Self { source, offset: Some(offset), disposition: Disposition::OffsetOnly, ..Self::default() }
    }

    /// Returns whether the record comes from [`Self::offset_only`].
    pub fn is_offset_only(&self) -> bool {
        self.disposition == Disposition::OffsetOnly
    }

    /// Marks the record as bad, so that `errors.tolerance` applies to it. Its value loses its schema.
    #[must_use]
    pub fn rejected(mut self, reason: impl Into<Arc<str>>) -> Self {
        self.value.schema = None;
        self.disposition = Disposition::Rejected(reason.into());
        self
    }

    /// Returns the reason of [`Self::rejected`].
    pub fn rejection(&self) -> Option<&str> {
        match &self.disposition {
            Disposition::Rejected(reason) => Some(reason),
            Disposition::Produce | Disposition::Row { .. } | Disposition::Truncate | Disposition::OffsetOnly => None,
        }
    }

    /// Returns the size that counts against [`ToConnector::Credit`].
    pub fn bytes(&self) -> u64 {
        let headers = self.headers.iter().map(|(name, value)| name.len() + value.as_ref().map_or(0, Bytes::len));
        size(&self.key.value) + size(&self.value.value) + headers.sum::<usize>() as u64
    }
}

/// Stands for the name and the schema of a field, which `JsonConverter` repeats in every record.
const FIELD_BYTES: u64 = 128;

/// Estimates the size of a value in bytes.
fn size(value: &Value) -> u64 {
    match value {
        Value::String(text) => text.as_bytes().len() as u64,
        Value::Bytes(bytes) => bytes.len() as u64,
        Value::Array(values) => values.iter().map(size).sum(),
        Value::Struct(_, values) => values.iter().map(|value| FIELD_BYTES + size(value)).sum(),
        Value::Map(entries) => entries.iter().map(|(key, value)| size(key) + size(value)).sum(),
        _ => 8,
    }
}
