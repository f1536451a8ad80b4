//! The rows of a scan that has no safe offset yet. They wait for the scan's end, so that they commit with its offset.

use crate::page::Row;

const ROWS_MAX: usize = 50_000;
const BYTES_MAX: usize = 16 << 20;

#[derive(Default)]
pub(super) struct Held {
    rows: Vec<Row>,
    bytes: usize,
}

impl Held {
    pub(super) fn add(&mut self, mut rows: Vec<Row>) {
        for row in &rows {
            self.bytes += row.json.len() + row.offset.values().map(String::len).sum::<usize>();
        }
        self.rows.append(&mut rows);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.rows.len() > ROWS_MAX || self.bytes > BYTES_MAX
    }

    pub(super) fn take(&mut self) -> Vec<Row> {
        std::mem::take(self).rows
    }
}
