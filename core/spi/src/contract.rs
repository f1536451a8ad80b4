//! The messages between one attempt of a connector's task and the machine that runs it.
//!
//! Numbers of records start at 0 with each attempt. A source learns what upstream may forget from [`ToConnector::Committed`] alone: what is only sent
//! may have to be sent again. A sink is told offsets as committed once it said that everything before them is durable outside.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use serde_json::Value as Json;

use crate::data::{Datum, Value};

/// Which part of the outside a position is about, for example `{"filename": "test.txt"}`.
pub type SourcePartition = BTreeMap<String, Json>;
/// How far a source has read there, for example `{"position": 12}`.
pub type SourceOffset = BTreeMap<String, Json>;

/// A record on its way from outside.
#[derive(Clone, PartialEq, Default, Debug)]
pub struct SourceRecord {
    /// Where it comes from.
    pub source: Arc<SourcePartition>,
    /// How far that is read once this record, and all before it, are in the log. None if the next records belong to it: they are repeated together.
    /// One that is empty is not remembered: the source, as that of a queue, knows itself what it has to send again.
    pub offset: Option<Arc<SourceOffset>>,
    /// The topic it goes to.
    pub topic: Arc<str>,
    /// Its partition; none if the key decides.
    pub partition: Option<i32>,
    /// Its key.
    pub key: Datum,
    /// Its value.
    pub value: Datum,
    /// Its headers, in their order.
    pub headers: Vec<(String, Option<Bytes>)>,
    /// Milliseconds since 1970; none is now.
    pub timestamp: Option<i64>,
}

/// A partition of a topic.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct TopicPartition {
    /// The topic.
    pub topic: Arc<str>,
    /// The partition.
    pub partition: i32,
}

#[doc(hidden)]
pub use TopicPartition as Place;

/// A record on its way out.
#[derive(Clone, PartialEq, Debug)]
pub struct SinkRecord {
    /// Where it stands in the log.
    pub place: TopicPartition,
    /// At which offset.
    pub offset: i64,
    /// What its topic is called by now: a transform may have changed that.
    pub topic: Arc<str>,
    /// Milliseconds since 1970.
    pub timestamp: i64,
    /// Its key.
    pub key: Datum,
    /// Its value.
    pub value: Datum,
    /// Its headers, in their order.
    pub headers: Vec<(String, Option<Bytes>)>,
}

/// A record that the outside does not take, and never will.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Refused {
    /// Where it stands in the log.
    pub place: TopicPartition,
    /// At which offset.
    pub offset: i64,
    /// Why.
    pub why: String,
}

/// What a connector is told.
#[derive(Clone, PartialEq, Debug)]
pub enum ToConnector {
    /// Begin. Comes first, once.
    Open {
        /// How far a source was read: all that is known of its connector. Empty for sinks.
        offsets: Vec<(SourcePartition, SourceOffset)>,
    },
    /// What a source may have sent since it began. Never less than before; one that is lost or doubled does no harm.
    Credit {
        /// So many records.
        records: u64,
        /// Keys, values and headers of so many bytes. A batch that begins within both may end beyond them.
        bytes: u64,
    },
    /// All records before this number are in the log, and the positions that cover them are durable: upstream may forget them.
    Committed {
        /// The first that is not.
        through: u64,
    },
    /// Write these. In the order of their offsets in each partition; answered by [`FromConnector::Accepted`].
    Put {
        /// Ascending.
        id: u64,
        /// The records.
        records: Vec<SinkRecord>,
    },
    /// Make everything that was put durable; answered by [`FromConnector::Flushed`].
    Flush,
    /// End: a source sends nothing more, a sink lets go of what it holds; answered by [`FromConnector::Closed`]. What is committed after that answer
    /// the source is not told: it may wait for it, up to its last record with an offset.
    Close,
}

/// What a connector says.
#[derive(Clone, PartialEq, Debug)]
pub enum FromConnector {
    /// It has begun.
    Opened,
    /// Records from outside.
    Batch {
        /// The number of the first; they have no gaps.
        first: u64,
        /// The records.
        records: Vec<SourceRecord>,
    },
    /// It has taken over what was put, which is not yet durable, but for some that the outside refuses for good.
    Accepted {
        /// Which.
        id: u64,
        /// In the order of their offsets in each partition.
        refused: Vec<Refused>,
    },
    /// What was put before it was told to flush is durable outside.
    Flushed,
    /// Something people may want to know; it goes on.
    Note(String),
    /// It can not go on. Its attempt is over.
    Failed {
        /// What kind of failure it is, which decides when to try again.
        class: Class,
        /// One sentence, with cause and cure.
        why: String,
    },
    /// It has ended as it was told.
    Closed,
}

/// What kind of failure ended an attempt.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Class {
    /// The outside does not work right now: it is tried for ever.
    Retriable,
    /// Somebody has to change something outside, or in the configuration.
    Config,
    /// A record cannot be taken as it is.
    Data,
    /// The connector broke a promise of this module.
    Bug,
}

impl SourceRecord {
    /// What it counts for in [`ToConnector::Credit`].
    pub fn bytes(&self) -> u64 {
        let headers = self.headers.iter().map(|(name, value)| name.len() + value.as_ref().map_or(0, Bytes::len));
        size(&self.key.value) + size(&self.value.value) + headers.sum::<usize>() as u64
    }
}

/// About how many bytes a value takes.
fn size(value: &Value) -> u64 {
    match value {
        Value::String(text) => text.as_bytes().len() as u64,
        Value::Bytes(bytes) => bytes.len() as u64,
        Value::Array(values) | Value::Struct(_, values) => values.iter().map(size).sum(),
        Value::Map(entries) => entries.iter().map(|(key, value)| size(key) + size(value)).sum(),
        _ => 8,
    }
}
