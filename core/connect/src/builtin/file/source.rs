//! Reads the lines of a file as they are written.
//!
//! A position is a number of bytes, with a checksum of what stands before it: a file that has the same there is the same file, whatever became
//! of its name; another is read from its start.

use std::sync::Arc;

use bytes::Bytes;
use serde_json::Value as Json;
use tidelog_spi::Outbox;
use tidelog_spi::contract::{Class, FromConnector, SourceOffset, SourcePartition, SourceRecord, ToConnector};
use tidelog_spi::data::{Datum, Kind, Schema, Text, Value};

use super::{File, Worked, failed};
use crate::builtin::Next;
use crate::time::Duration;

/// How much is read at a time.
const CHUNK_BYTES: usize = 256 * 1024;
/// The longest line. No record takes as much.
const LINE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// So much of what stands before a position tells the file.
const MARK_BYTES: usize = 256;
/// The pauses at the end of the file: short ones first, since whoever writes often writes on.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// See the module.
#[derive(Debug)]
pub(in crate::builtin) struct Source {
    name: String,
    topic: Arc<str>,
    partition: Arc<SourcePartition>,
    schema: Arc<Schema>,
    /// Whether what bears the name is open, or did: then it is read to its end, which comes once its writer has turned to the new one.
    open: bool,
    replaced: bool,
    /// It stood at the end, or waited for leave, and somebody may have written the file anew meanwhile.
    rested: bool,
    missing: bool,
    position: u64,
    /// What stands before the position.
    before: Vec<u8>,
    /// A checksum of that from an earlier attempt, until the file is compared with it.
    mark: Option<u32>,
    room: usize,
    pause: Duration,
    outbox: Outbox,
}

impl Source {
    pub(in crate::builtin) fn new(name: &str, topic: &Arc<str>) -> Self {
        Self {
            name: name.to_owned(),
            topic: Arc::clone(topic),
            partition: Arc::new(SourcePartition::from([("filename".to_owned(), Json::from(name))])),
            schema: Arc::new(Schema::new(Kind::String)),
            open: false,
            replaced: false,
            rested: false,
            missing: false,
            position: 0,
            before: Vec::new(),
            mark: None,
            room: CHUNK_BYTES,
            pause: PAUSE_MIN,
            outbox: Outbox::default(),
        }
    }

    pub(in crate::builtin) fn step(
        &mut self,
        file: &mut dyn File,
        told: Vec<ToConnector>,
        out: &mut Vec<FromConnector>,
    ) -> Next {
        if let Some(offsets) = self.outbox.hear(told, out) {
            let known = offsets.into_iter().find(|(partition, _)| *partition == *self.partition);
            if let Some((_, offset)) = known {
                self.position = offset.get("position").and_then(Json::as_u64).unwrap_or_default();
                self.mark = offset.get("mark").and_then(Json::as_u64).map(|mark| mark as u32);
            }
            out.push(FromConnector::Opened);
        }
        if self.outbox.closes() {
            self.outbox.close(out);
            return Next::End;
        }
        if self.outbox.leave() == 0 {
            self.rested = true;
            return Next::Listen;
        }
        self.read(file, out).unwrap_or_else(|failure| {
            out.push(failed(failure));
            Next::End
        })
    }

    /// Reads what there is, up to a chunk.
    fn read(&mut self, file: &mut dyn File, out: &mut Vec<FromConnector>) -> Worked<Next> {
        if !self.open && !self.open(file, out)? {
            return Ok(Next::Look(PAUSE_MAX));
        }
        let chunk = file.read(self.position, self.room)?;
        if std::mem::take(&mut self.rested) && !chunk.is_empty() && !self.is_same(file)? {
            self.open = false;
            return Ok(Next::Work);
        }
        let is_last = chunk.len() < self.room && self.replaced;
        if chunk.len() < self.room && !self.replaced && file.is_replaced(self.position + chunk.len() as u64)? {
            // What was written since it was read comes first.
            self.replaced = true;
            return Ok(Next::Work);
        }
        let (lines, used) = lines(&chunk, is_last);
        if used > 0 {
            self.send(&chunk, &lines, used, out);
            (self.room, self.pause) = (CHUNK_BYTES, PAUSE_MIN);
            return Ok(Next::Work);
        }
        if is_last {
            // All of it was read, down to a last line that has no end.
            self.open = false;
            return Ok(Next::Work);
        }
        if chunk.len() < self.room {
            let pause = self.pause;
            self.pause = Duration(pause.0 * 2).min(PAUSE_MAX);
            self.rested = true;
            return Ok(Next::Look(pause));
        }
        if self.room >= LINE_BYTES_MAX {
            let why = format!(
                "{} has a line of more than {LINE_BYTES_MAX} bytes at byte {}: no record is as large, so take it out",
                self.name, self.position
            );
            return Err((Class::Data, why));
        }
        self.room *= 2;
        Ok(Next::Work)
    }

    /// Whether what stood before the position still does.
    fn is_same(&self, file: &mut dyn File) -> Worked<bool> {
        let from = self.position - self.before.len() as u64;
        Ok(file.read(from, self.before.len())? == self.before)
    }

    /// Opens what bears the name now. False if nothing does.
    fn open(&mut self, file: &mut dyn File, out: &mut Vec<FromConnector>) -> Worked<bool> {
        let Some(length) = file.open()? else {
            if !std::mem::replace(&mut self.missing, true) {
                out.push(FromConnector::Note(format!("{} is not there: waiting for it", self.name)));
            }
            return Ok(false);
        };
        (self.open, self.missing, self.replaced) = (true, false, false);
        if self.position == 0 {
            return Ok(true);
        }
        let from = self.position.saturating_sub(MARK_BYTES as u64);
        let before =
            if length < self.position { Bytes::new() } else { file.read(from, (self.position - from) as usize)? };
        let mark =
            self.mark.take().or_else(|| Some(&self.before).filter(|it| !it.is_empty()).map(|it| crc32c::crc32c(it)));
        if length < self.position || mark.is_some_and(|mark| crc32c::crc32c(&before) != mark) {
            let what = if length < self.position {
                "is shorter than what was read of it"
            } else {
                "is another file than before"
            };
            out.push(FromConnector::Note(format!("{} {what}: it is read from its start", self.name)));
            self.position = 0;
            self.before.clear();
        } else {
            self.before = before.to_vec();
        }
        Ok(true)
    }

    /// Sends lines of a chunk, of which so many bytes are used then.
    fn send(&mut self, chunk: &Bytes, lines: &[(usize, usize)], used: usize, out: &mut Vec<FromConnector>) {
        self.position += used as u64;
        self.before.extend_from_slice(&chunk[used.saturating_sub(MARK_BYTES)..used]);
        self.before.drain(..self.before.len().saturating_sub(MARK_BYTES));
        let mark = crc32c::crc32c(&self.before);
        let offset = [("position".to_owned(), Json::from(self.position)), ("mark".to_owned(), Json::from(mark))];
        let offset = Arc::new(SourceOffset::from(offset));
        let record = |(nth, (from, to)): (usize, &(usize, usize))| SourceRecord {
            source: Arc::clone(&self.partition),
            offset: (nth + 1 == lines.len()).then(|| Arc::clone(&offset)),
            topic: Arc::clone(&self.topic),
            partition: None,
            key: Datum::default(),
            value: Datum {
                schema: Some(Arc::clone(&self.schema)),
                value: Value::String(Text::from(chunk.slice(*from..*to))),
            },
            headers: Vec::new(),
            timestamp: None,
        };
        let records: Vec<SourceRecord> = lines.iter().enumerate().map(record).collect();
        out.push(self.outbox.send(records));
    }
}

/// Where lines begin and end, and how many bytes they take with their ends: `\n`, `\r\n`, or `\r` alone. What has no end is a line only if
/// nothing will follow.
fn lines(chunk: &[u8], is_last: bool) -> (Vec<(usize, usize)>, usize) {
    let (mut lines, mut from) = (Vec::new(), 0);
    while let Some(length) = chunk[from..].iter().position(|byte| matches!(byte, b'\n' | b'\r')) {
        let to = from + length;
        let next = match (chunk[to], chunk.get(to + 1)) {
            (b'\r', Some(b'\n')) => to + 2,
            // Its other half may follow.
            (b'\r', None) if !is_last => break,
            _ => to + 1,
        };
        lines.push((from, to));
        from = next;
    }
    if is_last && from < chunk.len() {
        lines.push((from, chunk.len()));
        from = chunk.len();
    }
    (lines, from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_ends_as_it_does_for_java() {
        let text = b"a\nb\r\nc\rd\n\ne\r";
        let cut = |(from, to): &(usize, usize)| String::from_utf8_lossy(&text[*from..*to]).into_owned();
        let (found, used) = lines(text, false);
        assert_eq!(found.iter().map(cut).collect::<Vec<_>>(), ["a", "b", "c", "d", ""]);
        assert_eq!(&text[used..], b"e\r");
        let (found, used) = lines(text, true);
        assert_eq!((found.len(), used), (6, text.len()));
    }
}
