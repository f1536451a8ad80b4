//! Turns rows and replication messages into records, without I/O.

mod column;
mod decoder;
mod envelope;
mod schemas;
mod table;
#[cfg(test)]
mod tests;

use std::sync::Arc;

pub(crate) use column::ColumnDefinition;
pub(crate) use decoder::Decoder;
pub(crate) use envelope::{Context, Encoder, Markers};
use serde_json::{Map, Value as Json};
pub(crate) use table::{Definition, Table, generated_key_error};

use crate::offset::Offset;

/// The size at which a chunk is passed on.
const CHUNK_BYTES: usize = 256 * 1024;
/// Roughly the size of an item without its key and value.
const ITEM_BYTES: usize = 200;

/// What the records of a topic have in common.
#[derive(Debug)]
pub(crate) struct Topic {
    pub name: String,
    /// The table's qualified name, if the records are rows.
    pub table: Option<String>,
    /// Whether each key stands for one row of the table.
    pub has_row_keys: bool,
    pub key_schema: Arc<Json>,
    pub value_schema: Arc<Json>,
}

/// A record whose key and value are JSON text.
#[derive(Debug)]
pub(crate) struct Event {
    pub topic: Arc<Topic>,
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    pub header: Option<(&'static str, Vec<u8>)>,
    /// The result of [`Table::exact`].
    pub exact: Option<Vec<u8>>,
    pub is_truncate: bool,
}

impl Event {
    pub(crate) fn bytes(&self) -> usize {
        let headers = self.header.iter().map(|(_, key)| key).chain(&self.exact);
        self.key.iter().chain(&self.value).chain(headers).map(Vec::len).sum()
    }

    /// Identifies the record in an error message.
    pub(crate) fn origin(&self) -> String {
        let key = String::from_utf8_lossy(self.key.as_deref().unwrap_or(b"null"));
        match &self.topic.table {
            Some(table) => format!("table {table}, key {key:.200}"),
            None => format!("topic {}, key {key:.200}", self.topic.name),
        }
    }
}

#[derive(Debug)]
pub(crate) enum Item {
    Event(Event),
    /// A row that cannot be converted, with the reason.
    Rejected(Event, String),
    /// Where to resume after the earlier items.
    Offset(Offset),
    /// Further fields for the offsets that follow.
    State(Map<String, Json>),
}

#[derive(Debug, Default)]
pub(crate) struct Chunk {
    pub items: Vec<Item>,
    bytes: usize,
}

impl Chunk {
    pub(crate) fn push(&mut self, item: Item) {
        self.bytes += ITEM_BYTES;
        if let Item::Event(event) | Item::Rejected(event, _) = &item {
            self.bytes += event.bytes();
        }
        self.items.push(item);
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bytes >= CHUNK_BYTES
    }
}
