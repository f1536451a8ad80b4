//! The inputs and outputs of an engine.

use bytes::Bytes;

use super::store::StoreError;
use super::watermark::{Origin, SourcePartition};
use crate::format::Part;
use crate::limits::{RECORD_WORK_BYTES_MAX, ROWS_PER_RECORD_MAX};
use crate::value::Value;

/// The name and the value of a header.
pub type Header = (String, Option<Bytes>);

/// A committed record of an input topic.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[allow(missing_docs, reason = "Kafka's names")]
pub struct Record {
    pub partition: u32,
    pub offset: i64,
    pub timestamp: i64,
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    pub headers: Vec<Header>,
}

impl Record {
    /// Returns the value of the last header with a name.
    pub(super) fn header(&self, name: &str) -> Option<&[u8]> {
        self.headers.iter().rfind(|(known, _)| known == name)?.1.as_deref()
    }

    pub(super) fn size(&self) -> usize {
        size_of::<Self>() + payload_size(&self.key, &self.value, &self.headers)
    }
}

pub(super) fn payload_size(key: &Option<Bytes>, value: &Option<Bytes>, headers: &[Header]) -> usize {
    let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    length(key) + length(value) + headers.iter().map(|(name, value)| 10 + name.len() + length(value)).sum::<usize>()
}

/// A record for the topic of a persistent query.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "Kafka's names")]
pub struct OutputRecord {
    pub timestamp: i64,
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    pub headers: Vec<Header>,
    pub(super) window_bytes: usize,
    /// For a stream, the query's times, and the partition whose stream time the record has, if there is one.
    pub(super) origin: Option<(Origin, Option<SourcePartition>)>,
}

impl OutputRecord {
    /// Returns the bytes that choose the partition. As in Kafka Streams, all windows of a key share one partition.
    pub fn partitioning_key(&self) -> Option<&[u8]> {
        self.key.as_ref().map(|key| &key[..key.len() - self.window_bytes])
    }
}

/// A row of a push or pull query.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ResultRow {
    /// One value for each of the plan's [fields](crate::plan::Client::fields).
    pub values: Vec<Value>,
    /// Whether the row of a table is deleted. Then only the key columns have values.
    pub is_tombstone: bool,
}

/// The kinds of [`ErrorRecord`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Problem {
    /// The key or value does not have the declared format or types.
    Undecodable,
    /// The time is missing, negative or too far in the future.
    InvalidTime,
    /// All windows of the record have closed.
    Late,
    /// The key of a table, a group or an inner join is NULL.
    NullKey,
    /// The result does not fit its format.
    Unencodable,
    /// The result is larger than the topic allows.
    TooLarge,
    /// An expression has failed and become NULL. The row is not skipped.
    Expression,
    /// A join may lack a row of its input, and continues with those that it has.
    Incomplete,
    /// The record is valid for its schema, but a column cannot hold its value. A query that may skip such a record
    /// reports it as [`Self::Undecodable`].
    Mismatch,
}

impl Problem {
    /// Returns the name for error records and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Undecodable => "undecodable",
            Self::InvalidTime => "invalid_time",
            Self::Late => "late",
            Self::NullKey => "null_key",
            Self::Unencodable => "unencodable",
            Self::TooLarge => "too_large",
            Self::Expression => "expression",
            Self::Incomplete => "incomplete",
            Self::Mismatch => "mismatch",
        }
    }
}

/// The explanation for a skipped record or a failed expression. It may quote a short part of the record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ErrorRecord {
    /// The kind.
    pub problem: Problem,
    /// The cause.
    pub message: String,
    /// The topic, partition and offset of the record. The result of an aggregation has none.
    pub origin: Option<(String, u32, i64)>,
    /// The part of the record that cannot be decoded.
    pub(crate) undecodable: Option<Box<(Part, Bytes)>>,
}

impl ErrorRecord {
    /// Returns the value for the query's error topic.
    pub fn to_json(&self) -> String {
        let mut json = serde_json::json!({"problem": self.problem.name(), "message": self.message});
        if let Some((topic, partition, offset)) = &self.origin {
            json["topic"] = topic.as_str().into();
            json["partition"] = (*partition).into();
            json["offset"] = (*offset).into();
        }
        json.to_string()
    }
}

impl std::fmt::Display for ErrorRecord {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if let Some((topic, partition, offset)) = &self.origin {
            write!(f, "{topic}-{partition} at offset {offset}: ")?;
        }
        f.write_str(&tidelog_text::escape(&self.message))
    }
}

/// How to keep the record of [`QueryError::Mismatch`].
pub const MISMATCH_HINT: &str = "Create the stream or table again with a type or format that holds the value";
/// How to continue without it, and without that of [`QueryError::Lost`].
pub const SKIP_HINT: &str = "To skip such records instead, SET 'tidelog.skip.mismatches'='true' and repeat the query, \
    a persistent one with CREATE OR REPLACE";

/// The reason that a query cannot continue. The host drops the engine together with its unfinished step.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum QueryError {
    /// The store has failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A change of a database's table cannot be applied. The text does not quote the record.
    #[error("{0}")]
    Stopped(String),
    /// The store does not hold the state of the step in the progress.
    #[error("the state is that of step {found}, but the query has committed step {expected}")]
    WrongState {
        /// The step in the progress.
        expected: u64,
        /// The step in the store, or 0.
        found: u64,
    },
    /// A record would be skipped, but a setting such as `errors.tolerance` forbids that.
    #[error("{0}. To skip such records, set errors.tolerance to all")]
    Skipped(ErrorRecord),
    /// A valid record does not fit the columns, or its result does not fit the output.
    #[error("{0}. {MISMATCH_HINT}. {SKIP_HINT}")]
    Mismatch(ErrorRecord),
    /// A result would lack a valid row. The text says how to keep it.
    #[error("{0}. {1}. {SKIP_HINT}")]
    Lost(ErrorRecord, &'static str),
    /// One record has produced too much.
    #[error(
        "one record produces more than {ROWS_PER_RECORD_MAX} rows or {RECORD_WORK_BYTES_MAX} bytes: narrow the join \
            or the array"
    )]
    TooManyRows,
    /// A row of the state has this many bytes.
    #[error(
        "a row of the state has {0} bytes, which is more than the changelog topic allows: limit COLLECT_LIST and \
            similar aggregates"
    )]
    StateRowTooLarge(usize),
    /// The schema of the output cannot be registered or read.
    #[error("{0}")]
    Schema(crate::error::DataError),
}
