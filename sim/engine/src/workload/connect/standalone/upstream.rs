//! Mock source systems and their connector: a database's replication slot, a polled table and a queue.
//!
//! Each serves the lines that the workload writes, with the least convenient behaviour that such a system may have:
//!
//! - The slot and the queue discard data once it is confirmed as committed.
//! - The queue has no offsets, and redelivers everything that was not confirmed.
//! - The table is queried for rows newer than the last known version, and several rows share each version.

use std::sync::Arc;

use serde_json::Value as Json;
use tidelog_connect::builtin::Next;
use tidelog_protocol::time::Duration;
use tidelog_spi::Outbox;
use tidelog_spi::contract::{Class, FromConnector, SourceOffset, SourcePartition, SourceRecord, ToConnector};
use tidelog_spi::data::{Datum, Kind, Schema, Text, Value};

/// The topic of the slot's heartbeat records, unless a transform drops them. As in Debezium, they advance the source
/// offset.
pub(super) const HEARTBEATS: &str = "heartbeats";
/// The maximum number of lines per batch. A batch grows beyond it to include all rows of a version.
const BATCH: usize = 7;
const ROWS_PER_VERSION: u64 = 3;
const PAUSE: Duration = Duration::from_millis(30);

/// The kind of source system.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum System {
    Slot,
    Table,
    Queue,
}

impl System {
    /// Decodes [`ConnectSpec::upstream`](crate::ConnectSpec::upstream). Returns `None` for a file.
    pub(super) fn numbered(number: u32) -> Option<Self> {
        [Self::Slot, Self::Table, Self::Queue].into_iter().nth(number.checked_sub(1)? as usize)
    }

    /// Whether the system keeps data only until it is confirmed as committed.
    pub(super) fn discards_committed(self) -> bool {
        self != Self::Table
    }
}

/// The content of the source system.
#[derive(Debug)]
pub(super) struct Lines<'a> {
    pub(super) text: &'a [u8],
    /// Whether the workload has stopped writing.
    pub(super) ended: bool,
    /// The number of leading bytes that were confirmed and discarded.
    pub(super) discarded: &'a mut usize,
}

/// One attempt of the source task that reads the system.
#[derive(Debug)]
pub(super) struct Reader {
    system: System,
    outbox: Outbox,
    /// The next byte to read. `None` until the task opens the connector.
    next: Option<usize>,
    /// For each record that was sent, the byte position after it.
    sent: Vec<usize>,
}

fn partition() -> SourcePartition {
    SourcePartition::from([("filename".to_owned(), Json::from("in"))])
}

fn offset(position: u64) -> SourceOffset {
    SourceOffset::from([("position".to_owned(), Json::from(position))])
}

fn record(topic: &str, offset: Option<SourceOffset>, line: &[u8]) -> SourceRecord {
    let value = Value::String(Text::from(bytes::Bytes::copy_from_slice(line)));
    SourceRecord {
        source: Arc::new(partition()),
        offset: offset.map(Arc::new),
        topic: Arc::from(topic),
        value: Datum { schema: Some(Arc::new(Schema::new(Kind::String))), value },
        ..SourceRecord::default()
    }
}

/// Returns the version of a row, derived from the line number at its start.
fn version(line: &[u8]) -> u64 {
    let digits = line.iter().take_while(|byte| byte.is_ascii_digit());
    digits.fold(0, |number, digit| number * 10 + u64::from(digit - b'0')) / ROWS_PER_VERSION + 1
}

/// Returns the lines that end with a newline.
fn complete_lines(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    text.split_inclusive(|byte| *byte == b'\n').filter(|line| line.ends_with(b"\n"))
}

impl Reader {
    pub(super) fn new(system: System) -> Self {
        Self { system, outbox: Outbox::default(), next: None, sent: Vec::new() }
    }

    /// Handles messages from the task, and reads the next batch.
    pub(super) fn step(
        &mut self,
        lines: &mut Lines<'_>,
        inbox: Vec<ToConnector>,
        out: &mut Vec<FromConnector>,
    ) -> Next {
        if let Some(offsets) = self.outbox.handle(inbox, out) {
            let known = offsets.into_iter().find(|(of, _)| *of == partition());
            let position = known.and_then(|(_, offset)| offset.get("position")?.as_u64()).unwrap_or_default();
            match self.open(position, lines) {
                Ok(next) => self.next = Some(next),
                Err(why) => {
                    out.push(FromConnector::Failed { class: Class::Config, why });
                    return Next::End;
                }
            }
            out.push(FromConnector::Opened);
        }
        assert!(self.outbox.committed() <= self.outbox.sent(), "more records were committed than the source has sent");
        if self.system.discards_committed() {
            let committed = self.outbox.committed().checked_sub(1).and_then(|last| self.sent.get(last as usize));
            *lines.discarded = (*lines.discarded).max(committed.copied().unwrap_or_default());
        }
        if self.outbox.is_closing() {
            if self.system == System::Queue && self.outbox.committed() < self.outbox.sent() {
                // Wait for outstanding commits, because the queue would redeliver those records.
                return Next::Listen;
            }
            self.outbox.close(out);
            return Next::End;
        }
        let Some(next) = self.next.filter(|_| self.outbox.credit() > 0) else { return Next::Listen };
        let records = self.read(next, lines);
        if records.is_empty() {
            return Next::Look(PAUSE);
        }
        out.push(self.outbox.send(records));
        Next::Work
    }

    /// Returns the byte position at which to resume, given the stored source offset.
    fn open(&self, position: u64, lines: &mut Lines<'_>) -> Result<usize, String> {
        match self.system {
            System::Slot if (position as usize) < *lines.discarded => {
                let discarded = *lines.discarded;
                Err(format!(
                    "the slot cannot resume at position {position}: it has discarded everything before {discarded}"
                ))
            }
            System::Slot => {
                // The stored offset is durable, so confirm it. The previous attempt may have ended before it could.
                *lines.discarded = position as usize;
                Ok(position as usize)
            }
            System::Table => {
                Ok(complete_lines(lines.text).take_while(|row| version(row) <= position).map(<[u8]>::len).sum())
            }
            System::Queue => Ok(*lines.discarded),
        }
    }

    /// Reads the next lines as records.
    fn read(&mut self, mut next: usize, lines: &Lines<'_>) -> Vec<SourceRecord> {
        let mut records = Vec::new();
        let mut remaining = complete_lines(&lines.text[next..]).peekable();
        let mut ready = 0;
        while let Some(line) = remaining.next() {
            next += line.len();
            let text = &line[..line.len() - 1];
            let ends = match remaining.peek() {
                // Rows with the same version are read together, once a newer row exists.
                _ if self.system != System::Table => true,
                Some(after) => version(after) != version(line),
                None => lines.ended,
            };
            let offset = match self.system {
                System::Slot => Some(offset(next as u64)),
                System::Table => ends.then(|| offset(version(line))),
                System::Queue => Some(SourceOffset::new()),
            };
            records.push(record("connect", offset, text));
            self.sent.push(next);
            if ends {
                ready = records.len();
            }
            if ends && records.len() >= BATCH {
                break;
            }
        }
        self.sent.truncate(self.sent.len() - (records.len() - ready));
        records.truncate(ready);
        if let Some(last) = records.last_mut().filter(|_| self.system == System::Slot) {
            // Some batches end as a database transaction does, whose offset is known only after its last row.
            let end = match last.offset.take_if(|_| next % 3 == 1) {
                Some(offset) => SourceRecord::offset_only(Arc::new(partition()), offset),
                None => record(HEARTBEATS, Some(offset(next as u64)), b"beat"),
            };
            records.push(end);
            self.sent.push(next);
        }
        self.next = self.sent.last().copied().or(self.next);
        records
    }
}
