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

/// The transactions whose changes a query sees.
pub(super) struct View {
    /// This transaction and later ones are not seen.
    horizon: u32,
    running: Vec<u32>,
    is_standby: bool,
}

impl View {
    /// Reads the view of the session's transaction.
    pub(super) fn read(connection: &mut Connection) -> Result<Self> {
        let text = scalar(connection, "SELECT pg_is_in_recovery() || ':' || pg_current_snapshot()")?;
        Ok(text.as_deref().and_then(Self::parse).ok_or_else(ClientError::malformed)?)
    }

    fn parse(text: &str) -> Option<Self> {
        // The stream has only the lower half of a transaction's id.
        let xid = |text: &str| text.parse::<u64>().ok().map(|xid| xid as u32);
        let [recovery, oldest, next, running] = text.split(':').collect::<Vec<_>>().try_into().ok()?;
        let is_standby = recovery == "true";
        // A standby does not list the running transactions.
        let horizon = xid(if is_standby { oldest } else { next })?;
        Some(Self { horizon, running: running.split_terminator(',').map(xid).collect::<Option<_>>()?, is_standby })
    }

    fn sees(&self, xid: u32) -> bool {
        (xid.wrapping_sub(self.horizon) as i32) < 0 && !self.running.contains(&xid)
    }

    /// Returns whether a transaction that the stream has delivered is still hidden, as while it waits for a synchronous
    /// standby. A standby streams only what it has applied.
    pub(super) fn misses(&self, xid: u32) -> bool {
        !self.is_standby && !self.sees(xid)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn view_compares_transaction_ids_across_their_wraparound() {
        let view = View::parse("false:4294967290:4294967301:4294967290,4294967299").unwrap();
        let seen = [u32::MAX - 6, u32::MAX - 5, u32::MAX, 3, 4, 5].map(|xid| view.sees(xid));
        assert_eq!(seen, [true, false, true, false, true, false]);
        let standby = View::parse("true:10:20:").unwrap();
        assert!(!standby.sees(15) && !standby.misses(15));
    }
}
