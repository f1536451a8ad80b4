//! Turns the lines of the input into records.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::Deserialize;
use tidelog_client::{Consumed, Record};
use tidelog_service::warn;
use tidelog_text::{UTF8_BOM, has_utf16_bom};

use super::ProduceArgs;
use super::feed::Feed;
use super::lines::from_utf16;
use crate::error::CommandError;
use crate::schema::records::Encoder;
use crate::values::unescape;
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
    /// The offset of the latest exported record, by its original topic and partition.
    offsets: BTreeMap<(Option<String>, i32), i64>,
}

/// The topic of an exported record.
#[derive(Deserialize)]
struct Origin {
    topic: String,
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
                // A whole file still has its byte order mark.
                let line = if has_utf16_bom(&line) { from_utf16(&line) } else { Ok(line) };
                let line = Bytes::from(line.map_err(|error| format!("could not be read ({error})"))?);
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
                    warn!(
                        "the input looks like an export, but each line becomes a value: to restore it, pass --from-json"
                    );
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
        if line.windows(3).any(|bytes| bytes == b"}\r{") {
            return Err("has several records with CR between them: convert the input with `tr '\\r' '\\n'`".to_owned());
        }
        // Exports that an editor has saved may have been concatenated.
        let line = line.strip_prefix(UTF8_BOM).unwrap_or(line);
        let Exported { partition: original, offset, mut record } = record_json::parse(line).map_err(|error| {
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
        // In another order, an old value of a key would replace a newer one.
        if let Some((original, offset)) = original.zip(offset)
            && !self.args.ignore_offsets
            && self.offsets.len() <= usize::from(u16::MAX)
        {
            let topic = serde_json::from_slice(line).ok().map(|Origin { topic }| topic);
            if let Some(previous) = self.offsets.insert((topic, original), offset).filter(|it| offset < *it) {
                return Err(format!(
                    "has offset {offset} after offset {previous} of its partition: reverse an export that starts with \
                     the newest record with `tac`, or pass --ignore-offsets"
                ));
            }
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
    }

    /// If the input is in files, parses all of it, so that a mistake does not leave a partial import.
    pub(super) fn check_file(mut self, feed: &Feed) -> Result<(), CommandError> {
        for item in feed.preview() {
            let item = item.map_err(|error| format!("could not read the input ({error}): nothing was written"))?;
            self.parse(item).map_err(|why| format!("{} {why}; nothing was written", feed.name(self.line)))?;
        }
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
