//! The results topic of a table's query. It gets the records of the output in the same transaction, and nothing else.
//! So it holds the query's own rows, whatever other producers, earlier queries and retention do to the output.

use bytes::Bytes;
use tidelog_protocol::id::TopicId;
use tidelog_sql::engine::{Header, Record};

/// Retention deletes a record by its timestamp, which would remove the windows of old events while they are still open.
/// The record of a window therefore has the time of its writing, and its own time in this last header.
const TIME_HEADER: &str = "tidelog.time";

/// The results topic of a query.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ResultsTopic {
    /// The name.
    pub name: String,
    /// The id.
    pub id: TopicId,
}

impl ResultsTopic {
    /// Returns the record of a windowed table as its query has written it to the output.
    pub fn restore_time(record: &Record) -> Record {
        let mut record = record.clone();
        let header = record.headers.pop_if(|(name, _)| name == TIME_HEADER);
        let bytes = header.and_then(|(_, value)| value?[..].try_into().ok());
        record.timestamp = bytes.map_or(record.timestamp, i64::from_be_bytes);
        record
    }
}

pub(crate) fn time_header(timestamp: i64) -> Header {
    (TIME_HEADER.to_owned(), Some(Bytes::copy_from_slice(&timestamp.to_be_bytes())))
}
