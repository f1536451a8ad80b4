//! Tails a file and emits each line as a record.
//!
//! A source offset holds a byte position and a checksum (`mark`) of the bytes just before it. If the checksum matches,
//! the source treats the file as the same one and resumes. Otherwise it reads the file from the start.

use std::sync::Arc;

use bytes::Bytes;
use serde_json::Value as Json;
use tidelog_spi::Outbox;
use tidelog_spi::contract::{Class, FromConnector, SourceOffset, SourcePartition, SourceRecord, ToConnector};
use tidelog_spi::data::{Datum, Kind, Schema, Text, Value};

use super::{File, FileResult, failed};
use crate::builtin::Next;
use crate::time::Duration;

/// The initial size of each read.
const CHUNK_BYTES: usize = 256 * 1024;
/// The maximum line length, which is above any record size limit.
const LINE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// The number of bytes before the position that the checksum covers.
const CHECKSUM_BYTES: usize = 256;
/// The bounds of the polling backoff at the end of the file. It starts short, because an active writer is likely to
/// write again soon.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// One attempt of a file source task.
#[derive(Debug)]
pub(in crate::builtin) struct Source {
    name: String,
    topic: Arc<str>,
    partition: Arc<SourcePartition>,
    schema: Arc<Schema>,
    /// Whether a file is open. After a rotation, the old file stays open and is read to its end once the writer has
    /// switched to the new one.
    open: bool,
    replaced: bool,
    /// The source has waited for data or credit, so the file may have been rewritten in the meantime.
    was_idle: bool,
    missing: bool,
    position: u64,
    /// Up to [`CHECKSUM_BYTES`] bytes that precede `position`.
    tail: Vec<u8>,
    /// The checksum from the stored offset, until it has been verified against the file.
    checksum: Option<u32>,
    read_size: usize,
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
            was_idle: false,
            missing: false,
            position: 0,
            tail: Vec::new(),
            checksum: None,
            read_size: CHUNK_BYTES,
            pause: PAUSE_MIN,
            outbox: Outbox::default(),
        }
    }

    pub(in crate::builtin) fn step(
        &mut self,
        file: &mut dyn File,
        messages: Vec<ToConnector>,
        out: &mut Vec<FromConnector>,
    ) -> Next {
        if let Some(offsets) = self.outbox.handle(messages, out) {
            let stored = offsets.into_iter().find(|(partition, _)| *partition == *self.partition);
            if let Some((_, offset)) = stored {
                self.position = offset.get("position").and_then(Json::as_u64).unwrap_or_default();
                self.checksum = offset.get("mark").and_then(Json::as_u64).map(|checksum| checksum as u32);
            }
            out.push(FromConnector::Opened);
        }
        if self.outbox.is_closing() {
            self.outbox.close(out);
            return Next::End;
        }
        if self.outbox.credit() == 0 {
            self.was_idle = true;
            return Next::Listen;
        }
        self.read(file, out).unwrap_or_else(|failure| {
            out.push(failed(failure));
            Next::End
        })
    }

    /// Reads up to one chunk and sends its complete lines.
    fn read(&mut self, file: &mut dyn File, out: &mut Vec<FromConnector>) -> FileResult<Next> {
        if !self.open && !self.open(file, out)? {
            return Ok(Next::Look(PAUSE_MAX));
        }
        let chunk = file.read(self.position, self.read_size)?;
        if std::mem::take(&mut self.was_idle) && !chunk.is_empty() && !self.tail_is_unchanged(file)? {
            self.open = false;
            return Ok(Next::Work);
        }
        let is_last = chunk.len() < self.read_size && self.replaced;
        if chunk.len() < self.read_size && !self.replaced && file.is_replaced(self.position + chunk.len() as u64)? {
            // Read the old file once more, in case it has grown since the read above.
            self.replaced = true;
            return Ok(Next::Work);
        }
        let (lines, used) = lines(&chunk, is_last);
        if used > 0 {
            self.send(&chunk, &lines, used, out);
            (self.read_size, self.pause) = (CHUNK_BYTES, PAUSE_MIN);
            return Ok(Next::Work);
        }
        if is_last {
            // The old file is exhausted, including any unterminated last line.
            self.open = false;
            return Ok(Next::Work);
        }
        if chunk.len() < self.read_size {
            let pause = self.pause;
            self.pause = Duration(pause.0 * 2).min(PAUSE_MAX);
            self.was_idle = true;
            return Ok(Next::Look(pause));
        }
        if self.read_size >= LINE_BYTES_MAX {
            let why = format!(
                "{} has a line longer than {LINE_BYTES_MAX} bytes at byte {}, which is too large for a \
                     record: remove the line",
                self.name, self.position
            );
            return Err((Class::Data, why));
        }
        self.read_size *= 2;
        Ok(Next::Work)
    }

    /// Returns whether the bytes before the position are still the ones that were read.
    fn tail_is_unchanged(&self, file: &mut dyn File) -> FileResult<bool> {
        let from = self.position - self.tail.len() as u64;
        Ok(file.read(from, self.tail.len())? == self.tail)
    }

    /// Opens the file that is currently at the path. Returns `false` if there is none.
    fn open(&mut self, file: &mut dyn File, out: &mut Vec<FromConnector>) -> FileResult<bool> {
        let Some(length) = file.open()? else {
            if !std::mem::replace(&mut self.missing, true) {
                out.push(FromConnector::Note(format!("{} does not exist; waiting for it to be created", self.name)));
            }
            return Ok(false);
        };
        (self.open, self.missing, self.replaced) = (true, false, false);
        if self.position == 0 {
            return Ok(true);
        }
        let from = self.position.saturating_sub(CHECKSUM_BYTES as u64);
        let tail =
            if length < self.position { Bytes::new() } else { file.read(from, (self.position - from) as usize)? };
        let checksum =
            self.checksum.take().or_else(|| Some(&self.tail).filter(|it| !it.is_empty()).map(|it| crc32c::crc32c(it)));
        if length < self.position || checksum.is_some_and(|checksum| crc32c::crc32c(&tail) != checksum) {
            let reason = if length < self.position { "was truncated" } else { "was replaced" };
            out.push(FromConnector::Note(format!("{} {reason}; reading it from the start", self.name)));
            self.position = 0;
            self.tail.clear();
        } else {
            self.tail = tail.to_vec();
        }
        Ok(true)
    }

    /// Sends `lines` and advances the position by `used` bytes.
    fn send(&mut self, chunk: &Bytes, lines: &[(usize, usize)], used: usize, out: &mut Vec<FromConnector>) {
        self.position += used as u64;
        self.tail.extend_from_slice(&chunk[used.saturating_sub(CHECKSUM_BYTES)..used]);
        self.tail.drain(..self.tail.len().saturating_sub(CHECKSUM_BYTES));
        let checksum = crc32c::crc32c(&self.tail);
        let offset = [("position".to_owned(), Json::from(self.position)), ("mark".to_owned(), Json::from(checksum))];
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

/// Returns the byte range of each line, and the number of bytes consumed including terminators (`\n`, `\r\n` or `\r`).
/// Unterminated text counts as a line only if `is_last` is set.
fn lines(chunk: &[u8], is_last: bool) -> (Vec<(usize, usize)>, usize) {
    let (mut lines, mut from) = (Vec::new(), 0);
    while let Some(length) = chunk[from..].iter().position(|byte| matches!(byte, b'\n' | b'\r')) {
        let to = from + length;
        let next = match (chunk[to], chunk.get(to + 1)) {
            (b'\r', Some(b'\n')) => to + 2,
            // A `\n` may follow in the next chunk.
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
    fn line_terminators_match_java() {
        let text = b"a\nb\r\nc\rd\n\ne\r";
        let cut = |(from, to): &(usize, usize)| String::from_utf8_lossy(&text[*from..*to]).into_owned();
        let (found, used) = lines(text, false);
        assert_eq!(found.iter().map(cut).collect::<Vec<_>>(), ["a", "b", "c", "d", ""]);
        assert_eq!(&text[used..], b"e\r");
        let (found, used) = lines(text, true);
        assert_eq!((found.len(), used), (6, text.len()));
    }
}
