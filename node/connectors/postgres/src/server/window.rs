//! Merges a chunk of an incremental snapshot into the stream, so that no row replaces a newer state of itself.
//!
//! The chunk is read in one transaction, which sees all transactions that were streamed before. Its rows then wait
//! until the stream has reached the end that the log had at that time. If a transaction that the chunk does not see
//! changes a row before that, the row is sent just before the change. Dropping the row instead would lose the large
//! values that an update omits. Unlike watermarks in a table, this writes nothing to the database.

use std::collections::BTreeMap;

use tidelog_postgres_client::{Connection, Error as ClientError};
use tidelog_sdk::Result;

use super::session::scalar;
use crate::events::{Decoder, Item};
use crate::offset::Lsn;
use crate::pgoutput::Message;
use crate::progress::View;

impl View {
    /// Reads the view of the session's transaction.
    pub(super) fn read(connection: &mut Connection) -> Result<Self> {
        let text = scalar(connection, "SELECT pg_is_in_recovery() || ':' || pg_current_snapshot()")?;
        Ok(text.as_deref().and_then(Self::parse).ok_or_else(ClientError::malformed)?)
    }
}

pub(super) struct Window {
    /// The table under whose name the stream has the changes of these rows.
    oid: u32,
    view: View,
    pub end: Lsn,
    /// `None` for those that are sent.
    rows: Vec<Option<Item>>,
    /// The indexes of the rows by key. It is built at the first concurrent change.
    by_key: Option<BTreeMap<Vec<u8>, usize>>,
}

impl Window {
    pub(super) fn new(oid: u32, view: View, end: Lsn, rows: Vec<Item>) -> Self {
        Self { oid, view, end, rows: rows.into_iter().map(Some).collect(), by_key: None }
    }

    /// Sends the rows that must precede a message.
    pub(super) fn precede(&mut self, message: &Message<'_>, decoder: &mut Decoder<'_>) {
        if self.rows.is_empty() || decoder.xid().is_none_or(|xid| self.view.sees(xid)) {
            return;
        }
        match message {
            Message::Change(change) if change.oid == self.oid => {
                for row in change.old.iter().chain(&change.new) {
                    match decoder.table(self.oid).and_then(|table| table.unique_key(row)) {
                        Some(key) => self.send_row(&key, decoder),
                        None => self.send_all(decoder),
                    }
                }
            }
            Message::Truncate(oids) if oids.contains(&self.oid) => self.send_all(decoder),
            _ => {}
        }
    }

    /// Sends all rows before a newer transaction changes the table's key, after which keys are not comparable.
    pub(super) fn precede_redefinition(&mut self, oid: u32, decoder: &mut Decoder<'_>) {
        if oid == self.oid && decoder.xid().is_some_and(|xid| !self.view.sees(xid)) {
            self.send_all(decoder);
        }
    }

    fn send_row(&mut self, key: &[u8], decoder: &mut Decoder<'_>) {
        let entry = |(index, row): (usize, &Option<Item>)| match row {
            Some(Item::Event(event) | Item::Rejected(event, _)) => Some((event.key.clone()?, index)),
            _ => None,
        };
        let by_key = self.by_key.get_or_insert_with(|| self.rows.iter().enumerate().filter_map(entry).collect());
        if let Some(row) = by_key.get(key).and_then(|index| self.rows.get_mut(*index)?.take()) {
            decoder.push(row);
        }
    }

    pub(super) fn send_all(&mut self, decoder: &mut Decoder<'_>) {
        self.rows.drain(..).flatten().for_each(|row| decoder.push(row));
    }
}
