//! Systems that a source reads other than a file, each with its connector: a slot of a database's changes, a table, and a queue.
//!
//! What they have are the lines of a file that somebody writes. They do what is allowed to such systems, and what hurts: a slot and a queue forget what they
//! are told is committed; a queue gives again what is not, and knows no positions; of a table only rows are asked for that are newer than the last known,
//! and several are equally new.

use std::sync::Arc;

use serde_json::Value as Json;
use tidelog_core::connect::builtin::Next;
use tidelog_core::time::Duration;
use tidelog_spi::Outbox;
use tidelog_spi::contract::{Class, FromConnector, SourceOffset, SourcePartition, SourceRecord, ToConnector};
use tidelog_spi::data::{Datum, Kind, Schema, Text, Value};

/// Where heartbeats go, if nobody drops them: changes of a slot come with some, as Debezium's, which tell how far it is.
pub(super) const HEARTBEATS: &str = "heartbeats";
/// The most lines that come together, unless they are equally new.
const BATCH: usize = 7;
/// So many rows that follow each other are.
const EQUALLY_NEW: u64 = 3;
const PAUSE: Duration = Duration::from_millis(30);

/// What is read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum System {
    Slot,
    Table,
    Queue,
}

impl System {
    /// The one of this number in a scenario; none is a file.
    pub(super) fn numbered(number: u32) -> Option<Self> {
        [Self::Slot, Self::Table, Self::Queue].into_iter().nth(number.checked_sub(1)? as usize)
    }

    /// Whether it keeps something until it is told that it is committed.
    pub(super) fn forgets(self) -> bool {
        self != Self::Table
    }
}

/// What a system has.
#[derive(Debug)]
pub(super) struct Lines<'a> {
    pub(super) text: &'a [u8],
    /// Nobody writes any more.
    pub(super) ended: bool,
    /// So many bytes of it were confirmed, and are gone.
    pub(super) gone: &'a mut usize,
}

/// An attempt of the task that reads it.
#[derive(Debug)]
pub(super) struct Reader {
    system: System,
    outbox: Outbox,
    /// The byte that comes next; none before it was told to open.
    next: Option<usize>,
    /// How far the system is behind each record that was sent.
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

/// How new a row is: lines begin with their numbers.
fn version(line: &[u8]) -> u64 {
    let digits = line.iter().take_while(|byte| byte.is_ascii_digit());
    digits.fold(0, |number, digit| number * 10 + u64::from(digit - b'0')) / EQUALLY_NEW + 1
}

/// Lines that have an end.
fn whole(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    text.split_inclusive(|byte| *byte == b'\n').filter(|line| line.ends_with(b"\n"))
}

impl Reader {
    pub(super) fn new(system: System) -> Self {
        Self { system, outbox: Outbox::default(), next: None, sent: Vec::new() }
    }

    /// Takes what it is told, and reads on.
    pub(super) fn step(&mut self, lines: &mut Lines<'_>, told: Vec<ToConnector>, out: &mut Vec<FromConnector>) -> Next {
        if let Some(offsets) = self.outbox.handle(told, out) {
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
        assert!(self.outbox.committed() <= self.outbox.sent(), "a source is told only of records that it has sent");
        if self.system.forgets() {
            let committed = self.outbox.committed().checked_sub(1).and_then(|last| self.sent.get(last as usize));
            *lines.gone = (*lines.gone).max(committed.copied().unwrap_or_default());
        }
        if self.outbox.is_closing() {
            if self.system == System::Queue && self.outbox.committed() < self.outbox.sent() {
                // What is not committed by then comes again.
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

    /// Where it begins if this position is known of it.
    fn open(&self, position: u64, lines: &mut Lines<'_>) -> Result<usize, String> {
        match self.system {
            System::Slot if (position as usize) < *lines.gone => {
                let gone = *lines.gone;
                Err(format!("the slot has nothing from {position} on any more, but from {gone} on"))
            }
            System::Slot => {
                // What it is told to begin with is durable: an attempt before it may have ended before it was told so.
                *lines.gone = position as usize;
                Ok(position as usize)
            }
            System::Table => Ok(whole(lines.text).take_while(|row| version(row) <= position).map(<[u8]>::len).sum()),
            System::Queue => Ok(*lines.gone),
        }
    }

    /// The next lines, as records.
    fn read(&mut self, mut next: usize, lines: &Lines<'_>) -> Vec<SourceRecord> {
        let mut records = Vec::new();
        let mut coming = whole(&lines.text[next..]).peekable();
        let mut ready = 0;
        while let Some(line) = coming.next() {
            next += line.len();
            let text = &line[..line.len() - 1];
            let ends = match coming.peek() {
                // Rows that are equally new are read together, once a newer one is there.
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
        if self.system == System::Slot && !records.is_empty() {
            records.push(record(HEARTBEATS, Some(offset(next as u64)), b"beat"));
            self.sent.push(next);
        }
        self.next = self.sent.last().copied().or(self.next);
        records
    }
}
