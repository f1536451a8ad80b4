//! Reads the lines of stdin, and turns them into records.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek as _, SeekFrom};
use std::os::fd::AsFd as _;

use bytes::Bytes;
use tidelog_core::client::{Consumed, Record};
use tidelog_service::warn;
use tidelog_text::{UTF8_BOM, is_utf16};
use tokio::sync::mpsc;

use super::ProduceArgs;
use crate::error::CommandError;
use crate::schema::records::Encoder;
use crate::values::unescape;
use tidelog_service::limits;
use tidelog_service::record_json::{self, Exported};

/// A record of the input, and the partition that it must go to.
pub(super) struct Input {
    pub(super) partition: Option<i32>,
    pub(super) record: Record,
}

/// Turns a line into a record. An error completes "line N ...".
pub(super) type ReadLine<'a> = &'a dyn Fn(Bytes) -> Result<Record, String>;

/// Parses the lines of one input, in order.
pub(super) struct Parser<'a> {
    args: &'a ProduceArgs,
    encoder: &'a Encoder,
    /// Replaces the format that the flags select.
    pub(super) read_line: Option<ReadLine<'a>>,
    separator: Option<Vec<u8>>,
    key: Option<Bytes>,
    headers: Vec<(String, Option<Bytes>)>,
    partition_count: usize,
    /// The number of the line that was parsed last, from 1.
    pub(super) line: u64,
    has_found_separator: bool,
    /// The offset of the latest exported record, by its original partition.
    offsets: BTreeMap<i32, i64>,
    first_reordered_line: Option<u64>,
}

impl<'a> Parser<'a> {
    pub(super) fn new(args: &'a ProduceArgs, encoder: &'a Encoder, partition_count: usize) -> Self {
        Self {
            args,
            encoder,
            read_line: None,
            separator: args.key_separator.as_deref().map(unescape),
            key: args.key.clone().map(Bytes::from),
            headers: args.headers.iter().map(|header| to_header(header)).collect(),
            partition_count,
            line: 0,
            has_found_separator: false,
            offsets: BTreeMap::new(),
            first_reordered_line: None,
        }
    }

    /// Returns `None` for a line that holds no record. An error completes "line N ...".
    pub(super) fn parse(&mut self, line: Vec<u8>) -> Result<Option<Input>, String> {
        self.line += 1;
        if let Some(read) = self.read_line {
            return Ok(Some(Input { partition: self.args.partition, record: read(line.into())? }));
        }
        let mut input = match self.args.from_json {
            true if line.trim_ascii().is_empty() => return Ok(None),
            true => self.parse_export(&line)?,
            false if self.encoder.is_active() => {
                let line = Bytes::from(line);
                // `check_file` leaves the byte order mark in the first line.
                let line = line.slice_ref(line.strip_prefix(UTF8_BOM).unwrap_or(&line));
                if line.trim_ascii().is_empty() && !(self.args.tombstone && self.key.is_some()) {
                    return Ok(None);
                }
                let mut record = self.parse_plain(line);
                self.encoder.encode(&mut record)?;
                Input { partition: self.args.partition, record }
            }
            false => {
                if self.line == 1 && record_json::parse(&line).is_ok_and(|it| it.offset.is_some()) {
                    warn!("stdin looks like an export, but each line becomes a value: to restore it, pass --from-json");
                }
                let record = self.parse_plain(line.into());
                Input { partition: self.args.partition, record }
            }
        };
        input.record.headers.extend(self.headers.iter().cloned());
        Ok(Some(input))
    }

    fn parse_plain(&mut self, line: Bytes) -> Record {
        let mut record = to_record(line, self.separator.as_deref());
        self.has_found_separator |= record.key.is_some();
        if record.key.is_none() {
            record.key.clone_from(&self.key);
        }
        if self.args.tombstone {
            record.value.take_if(|value| value.is_empty());
        }
        record
    }

    fn parse_export(&mut self, line: &[u8]) -> Result<Input, String> {
        if is_utf16(line) {
            return Err("is UTF-16: convert the input with `iconv -f UTF-16 -t UTF-8`".to_owned());
        }
        if line.windows(3).any(|bytes| bytes == b"}\r{") {
            return Err("has several records with CR between them: convert the input with `tr '\\r' '\\n'`".to_owned());
        }
        // Exports that an editor has saved may have been concatenated.
        let Exported { partition: original, offset, mut record } =
            record_json::parse(line.strip_prefix(UTF8_BOM).unwrap_or(line)).map_err(|error| {
                format!("is not a record ({error}): --from-json reads one object per line, as `consume --json` prints")
            })?;
        if matches!(&record.headers[..], [(name, _)] if name == Consumed::OMITTED_HEADERS) {
            let name = Consumed::OMITTED_HEADERS;
            return Err(format!("lacks its headers, which were too many to export: remove the line or its {name}"));
        }
        if self.args.ignore_timestamps {
            record.timestamp = None;
        }
        let partition = self.args.partition.or(if self.args.ignore_partitions { None } else { original });
        if let Some(partition) = partition.filter(|it| usize::try_from(*it).is_ok_and(|it| it >= self.partition_count))
        {
            let topic = &self.args.topic;
            let count = self.partition_count;
            return Err(format!(
                "is for partition {partition}, but topic {topic} has only {count}: add partitions with `tidelog topic \
                 alter {topic} --partitions N`, or pass --ignore-partitions"
            ));
        }
        if let Some((original, offset)) = original.zip(offset)
            && self.offsets.len() <= usize::from(u16::MAX)
            && self.offsets.insert(original, offset).is_some_and(|previous| offset < previous)
        {
            self.first_reordered_line.get_or_insert(self.line);
        }
        Ok(Input { partition, record })
    }

    /// Warns of what only the whole input shows.
    pub(super) fn finish(&self) {
        if let Some(separator) = &self.args.key_separator
            && self.line > 0
            && !self.has_found_separator
            && self.key.is_none()
        {
            warn!("no line contains the key separator `{separator}`, so no record has a key");
        }
        if let Some(line) = self.first_reordered_line {
            warn!(
                "the records were written in the order of the input, which from line {line} on is not that of their \
                 offsets: reverse an export that starts with the newest record with `tac`"
            );
        }
    }

    /// If stdin is a file, parses all of it and rewinds it, so that a mistake does not leave a partial import.
    pub(super) fn check_file(mut self) -> Result<(), CommandError> {
        let unreadable = |error| format!("could not read stdin ({error}): nothing was written");
        let mut file = File::from(io::stdin().as_fd().try_clone_to_owned().map_err(unreadable)?);
        if !file.metadata().map_err(unreadable)?.is_file() {
            return Ok(());
        }
        let start = file.stream_position().map_err(unreadable)?;
        let mut reader = BufReader::new(&file);
        while let Some(line) = read_line(&mut reader, false).map_err(unreadable)? {
            self.parse(line).map_err(|why| format!("line {} {why}; nothing was written", self.line))?;
        }
        file.seek(SeekFrom::Start(start)).map_err(unreadable)?;
        Ok(())
    }
}

fn to_header(text: &str) -> (String, Option<Bytes>) {
    match text.split_once('=') {
        Some((key, value)) => (key.to_owned(), Some(value.to_owned().into())),
        None => (text.to_owned(), None),
    }
}

fn to_record(line: Bytes, separator: Option<&[u8]>) -> Record {
    let separator = separator.filter(|separator| !separator.is_empty());
    let at = separator.and_then(|separator| {
        let found = line.windows(separator.len()).position(|window| window == separator)?;
        Some((found, found + separator.len()))
    });
    match at {
        Some((end, start)) => {
            Record { key: Some(line.slice(..end)), value: Some(line.slice(start..)), ..Record::default() }
        }
        None => Record { value: Some(line), ..Record::default() },
    }
}

/// Reads the lines of stdin on a separate thread, because stdin cannot be read asynchronously.
pub(super) fn read_lines() -> mpsc::Receiver<io::Result<Vec<u8>>> {
    let (sender, receiver) = mpsc::channel(limits::CLIENT_INPUTS_MAX);
    std::thread::spawn(move || {
        let mut stdin = io::stdin().lock();
        let mut is_first = true;
        while let Some(line) = read_line(&mut stdin, std::mem::take(&mut is_first)).transpose() {
            let failed = line.is_err();
            if sender.blocking_send(line).is_err() || failed {
                return;
            }
        }
    });
    receiver
}

/// Reads a line without its LF or CRLF, and the first line without a byte order mark. Returns `None` at the end.
fn read_line(input: &mut impl BufRead, is_first: bool) -> io::Result<Option<Vec<u8>>> {
    let mut line = Vec::new();
    let read = input.take(limits::CLIENT_LINE_BYTES_MAX).read_until(b'\n', &mut line)?;
    if is_first {
        if line.starts_with(UTF8_BOM) {
            line.drain(..UTF8_BOM.len());
        } else if is_utf16(&line) {
            warn!(
                "stdin appears to be UTF-16, so the records will be garbled: convert it with `iconv -f UTF-16 -t UTF-8`"
            );
        } else if line.contains(&b'\r') && !line.ends_with(b"\n") {
            warn!(
                "stdin has CR but no LF, so it is produced as one record: convert its line ends with `tr '\\r' '\\n'`"
            );
        }
    }
    if line.pop_if(|last| *last == b'\n').is_some() {
        line.pop_if(|last| *last == b'\r');
        return Ok(Some(line));
    }
    if read as u64 == limits::CLIENT_LINE_BYTES_MAX {
        return Err(io::Error::other("a line exceeds the maximum record size"));
    }
    Ok(Some(line).filter(|line| !line.is_empty()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn header_is_split_at_the_first_equals_sign() {
        assert_eq!(to_header("a=b=c"), ("a".to_owned(), Some("b=c".into())));
        assert_eq!(to_header("a="), ("a".to_owned(), Some("".into())));
        assert_eq!(to_header("a"), ("a".to_owned(), None));
    }

    #[test]
    fn line_is_split_at_the_first_separator() {
        let record = to_record("a::b::c".into(), Some(b"::"));
        assert_eq!((record.key, record.value), (Some("a".into()), Some("b::c".into())));
        let record = to_record("abc".into(), Some(b":"));
        assert_eq!((record.key, record.value), (None, Some("abc".into())));
        let record = to_record(":".into(), Some(b":"));
        assert_eq!((record.key, record.value), (Some("".into()), Some("".into())));
        let record = to_record("a:b".into(), None);
        assert_eq!((record.key, record.value), (None, Some("a:b".into())));
    }
}
