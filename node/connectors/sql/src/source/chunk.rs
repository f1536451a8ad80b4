//! Passes the rows of one query from the reader's thread to `poll`, in chunks of limited size.

use std::sync::Arc;
use std::sync::mpsc::SyncSender;

use tidelog_connectors_common::status;
use tidelog_sdk::{Error, Json, Result};

use super::offset::Offset;

const CHUNK_BYTES: usize = 256 * 1024;

/// A table or a query, with the destination of its rows.
#[derive(Clone, Default)]
pub(super) struct Origin {
    /// The name in messages, such as "table public.orders".
    pub(super) label: String,
    pub(super) partition: Json,
    pub(super) topic: String,
    /// The scope of the offsets: the database, the table and the columns.
    pub(super) scope: Option<String>,
}

pub(super) struct Row {
    pub(super) json: Vec<u8>,
    /// The schema, or the reason why the row could not be converted.
    pub(super) schema: Result<Arc<Json>, String>,
    pub(super) offset: Option<Offset>,
    /// The key, if an error may have to name it.
    pub(super) key: Json,
}

pub(super) struct Chunk {
    pub(super) origin: Arc<Origin>,
    pub(super) rows: Vec<Row>,
    /// An offset to store after the rows.
    pub(super) offset: Option<Offset>,
    /// The key of the last row, if further ones have that offset.
    pub(super) last_key: Option<Json>,
}

pub(super) type Sender = SyncSender<Result<Chunk>>;

/// Waits until the queue has space.
pub(super) fn send(sender: &Sender, message: Result<Chunk>) -> Result<()> {
    sender.send(message).map_err(|_| Error::retriable("the task has stopped"))?;
    tidelog_sdk::wake();
    Ok(())
}

/// Collects the rows of a query. Of several rows with the same offset, only the last one keeps it, so that they are
/// committed together. If they have a key, a chunk that ends among them gets an offset with that key.
pub(super) struct Chunker<'a> {
    sender: &'a Sender,
    origin: &'a Arc<Origin>,
    rows_max: usize,
    rows: Vec<Row>,
    bytes: usize,
    sent: usize,
    /// The offset and the key of the row that has filled the chunk.
    pub(super) last: Option<(Offset, Json)>,
}

impl<'a> Chunker<'a> {
    pub(super) fn new(sender: &'a Sender, origin: &'a Arc<Origin>, rows_max: usize) -> Self {
        Self { sender, origin, rows_max, rows: Vec::new(), bytes: 0, sent: 0, last: None }
    }

    pub(super) fn is_full(&self) -> bool {
        self.rows.len() >= self.rows_max || self.bytes >= CHUNK_BYTES
    }

    pub(super) fn push(&mut self, row: Row) -> Result<()> {
        if let Some(previous) = self.rows.last_mut().filter(|previous| previous.offset == row.offset) {
            previous.offset = None;
        }
        if self.is_full() {
            let within = self.last.take().filter(|(offset, _)| Some(*offset) == row.offset);
            self.send(within)?;
            tidelog_sdk::progress(format_args!("reading {}: {} rows so far", self.origin.label, self.sent));
        }
        self.bytes += row.json.len() + size_of::<Row>();
        self.rows.push(row);
        Ok(())
    }

    /// Sends the remaining rows of a query that has ended without an error.
    pub(super) fn finish(mut self) -> Result<()> {
        if self.sent > 0 {
            // Only the warnings remain in the status.
            status::restart_call_timeout();
        }
        if self.rows.is_empty() { Ok(()) } else { self.send(None) }
    }

    fn send(&mut self, within: Option<(Offset, Json)>) -> Result<()> {
        let (offset, last_key) = within.unzip();
        (self.bytes, self.sent) = (0, self.sent + self.rows.len());
        let rows = std::mem::take(&mut self.rows);
        send(self.sender, Ok(Chunk { origin: Arc::clone(self.origin), rows, offset, last_key }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_of_equal_timestamps_has_an_offset_even_across_chunks() {
        let ((sender, receiver), origin) = (std::sync::mpsc::sync_channel(9), Arc::default());
        let mut chunker = Chunker::new(&sender, &origin, 2);
        for time in [1, 2, 2, 2, 3, 3] {
            let offset = Some(Offset { timestamp: Some(time), ..Offset::default() });
            chunker.push(Row { json: Vec::new(), schema: Ok(Arc::default()), offset, key: Json::Null }).unwrap();
        }
        chunker.finish().unwrap();
        let rows = receiver.try_iter().flat_map(|chunk| chunk.unwrap().rows);
        let times: Vec<_> = rows.map(|row| row.offset?.timestamp).collect();
        assert_eq!(times, [Some(1), None, None, Some(2), None, Some(3)]);
    }

    #[test]
    fn a_chunk_that_ends_among_equal_timestamps_has_the_last_key() {
        let (sender, receiver) = std::sync::mpsc::sync_channel(9);
        let origin = Arc::default();
        let mut chunker = Chunker::new(&sender, &origin, 1);
        for (key, time) in [(7, 1), (8, 1), (9, 2)] {
            let offset = Offset { timestamp: Some(time), ..Offset::default() };
            let row = Row { json: Vec::new(), schema: Ok(Arc::default()), offset: Some(offset), key: Json::Null };
            chunker.push(row).unwrap();
            chunker.last = Some((offset, key.into()));
        }
        chunker.finish().unwrap();
        let keys: Vec<_> = receiver.try_iter().map(|chunk| chunk.unwrap().last_key).collect();
        assert_eq!(keys, [Some(7.into()), None, None]);
    }
}
