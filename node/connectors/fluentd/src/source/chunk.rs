//! Decodes a message in any of the four modes into a sequence of entries.
//!
//! | Mode | Message |
//! |---|---|
//! | Message | `[tag, time, record, options?]` |
//! | Forward | `[tag, [[time, record], ...], options?]` |
//! | PackedForward, CompressedPackedForward | `[tag, bytes of the entries, options?]` |

use std::io::Read as _;
use std::ops::Range;

use flate2::bufread::MultiGzDecoder;

use super::value;
use crate::framing::is_json;
use crate::msgpack::{Reader, Token, Writer};

/// The limit on a tag, which is copied into each record, and on a chunk id, which is kept until it is acknowledged.
const NAME_BYTES_MAX: usize = 1024;
/// The limit on a message in JSON. It is parsed into a tree, which can be many times as large.
const JSON_BYTES_MAX: usize = 4 << 20;
/// Fluent Bit encloses a group of events in two entries whose EventTime has -1 and -2 as its unsigned seconds.
const GROUP_START: i64 = u32::MAX as i64 * 1000;
const GROUP_END: i64 = GROUP_START - 1000;

/// The events of one message.
pub(super) struct Chunk {
    pub(super) tag: String,
    /// False if `tag` has replacement characters for some of the sender's bytes.
    pub(super) is_tag_utf8: bool,
    /// The response, if the sender has requested one.
    pub(super) ack: Option<Vec<u8>>,
    /// False for Fluent Bit's metrics and traces, which are not events.
    pub(super) is_logs: bool,
    /// Complete MessagePack values, one after another.
    pub(super) entries: Vec<u8>,
    /// The attributes of the group that is being read, as JSON.
    pub(super) group: Option<Vec<u8>>,
}

impl Chunk {
    /// Starts or ends a group if the entry at `range` is a marker for that, and returns whether it is.
    pub(super) fn apply_group_marker(&mut self, range: Range<usize>) -> bool {
        self.group = match Event::parse(Reader(&self.entries[range])) {
            Ok(Event { time: Some(GROUP_START), record, .. }) => value::to_json(record).ok(),
            Ok(Event { time: Some(GROUP_END), .. }) => None,
            _ => return false,
        };
        true
    }

    /// Fails if the message is not well formed, or if its entries decompress to more than `limit` bytes.
    pub(super) fn parse(message: &[u8], limit: usize) -> Result<Self, String> {
        if !is_json(message) {
            return Self::parse_msgpack(Reader(message), limit);
        }
        if message.len() > JSON_BYTES_MAX {
            return Err(format!("a message in JSON exceeds {JSON_BYTES_MAX} bytes: send MessagePack"));
        }
        let mut packed = Writer::default();
        packed.json(message)?;
        let chunk = Self::parse_msgpack(Reader(&packed.take()), limit)?;
        Ok(Self { ack: chunk.ack.map(|ack| value::to_json(Reader(&ack))).transpose()?, ..chunk })
    }

    fn parse_msgpack(mut message: Reader<'_>, limit: usize) -> Result<Self, String> {
        let (Token::Array(2..=4), Some(tag)) = (message.token()?, message.bytes()) else {
            return Err("a message must be an array of a tag, events and options".to_owned());
        };
        let mut rest = message;
        let entries = match rest.token()? {
            Token::Array(count) => rest.values(count.into())?.0.to_vec(),
            Token::Str(bytes) | Token::Bin(bytes) => unpack(bytes, rest, limit)?,
            _ => {
                rest = message;
                let (time, record) = (rest.values(1)?.0, rest.values(1)?.0);
                // In this mode, Fluent Bit sends the metadata as an option.
                match rest.field("metadata") {
                    Some(metadata) => Writer::default().array(2).array(2).raw(time).raw(metadata.0).raw(record).take(),
                    None => Writer::default().array(2).raw(time).raw(record).take(),
                }
            }
        };
        let id = rest.field("chunk");
        if tag.len().max(id.map_or(0, |id| id.0.len())) > NAME_BYTES_MAX {
            return Err(format!("the tag or the chunk id exceeds {NAME_BYTES_MAX} bytes"));
        }
        Ok(Self {
            tag: String::from_utf8_lossy(tag).into_owned(),
            is_tag_utf8: str::from_utf8(tag).is_ok(),
            // The id keeps its encoding, because some clients accept only `str` and others only `bin`.
            ack: id.map(|id| Writer::default().map(1).str("ack").raw(id.0).take()),
            is_logs: rest.field("fluent_signal").is_none_or(|signal| signal.peek() == Ok(Token::Integer(0))),
            entries,
            group: None,
        })
    }
}

fn unpack(bytes: &[u8], options: Reader<'_>, limit: usize) -> Result<Vec<u8>, String> {
    let mut entries = Vec::new();
    match options.field("compressed").and_then(|mut value| value.bytes()) {
        _ if bytes.is_empty() => {}
        None | Some(b"text" | b"") => entries.extend_from_slice(bytes),
        // Fluentd adds a gzip member each time that it appends to a chunk.
        Some(b"gzip") => {
            let mut decoder = MultiGzDecoder::new(bytes).take(limit as u64 + 1);
            if decoder.read_to_end(&mut entries).map_err(|error| format!("invalid gzip data: {error}"))? > limit {
                return Err(format!("a decompressed message exceeds the limit of {limit} bytes"));
            }
        }
        Some(_) => return Err("the compression is not supported: configure the sender to use gzip".to_owned()),
    }
    let mut reader = Reader(&entries);
    while !reader.0.is_empty() {
        reader.values(1)?;
    }
    Ok(entries)
}

/// A valid entry.
pub(super) struct Event<'a> {
    /// Milliseconds since the Unix epoch, or `None` if the sender leaves the time to the receiver.
    pub(super) time: Option<i64>,
    /// Fluent Bit's metadata, unless it is empty.
    pub(super) metadata: Option<Reader<'a>>,
    pub(super) record: Reader<'a>,
}

impl<'a> Event<'a> {
    /// Decodes `[time, record]` or `[[time, metadata], record]`.
    pub(super) fn parse(mut entry: Reader<'a>) -> Result<Self, String> {
        if entry.token()? != Token::Array(2) {
            return Err("an entry must be an array of a time and a record".to_owned());
        }
        let mut header = entry.values(1)?;
        let time = match header.token()? {
            Token::Array(2) => header.token()?,
            time => time,
        };
        let millis = match time {
            Token::Nil => Some(0),
            Token::Integer(seconds @ 0..) => i64::try_from(seconds * 1000).ok(),
            Token::Float(seconds @ 0.0..1e15) => Some((seconds * 1000.0).round() as i64),
            other => other.event_time(),
        };
        let millis = millis.ok_or("the time must be an EventTime, or seconds since 1970")?;
        let Token::Map(_) = entry.peek()? else { return Err("the record must be a map".to_owned()) };
        let has_metadata = !header.0.is_empty() && matches!(header.peek()?, Token::Map(1..));
        Ok(Self { time: (millis > 0).then_some(millis), metadata: has_metadata.then_some(header), record: entry })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::msgpack::packed;

    #[test]
    fn modes_have_the_same_entries() {
        let entry = packed(r#"[1, {"a": 2}]"#);
        let packed_forward = Writer::default().array(2).str("t").bin(&entry).take();
        for message in [packed(r#"["t", 1, {"a": 2}, null]"#), packed(r#"["t", [[1, {"a": 2}]]]"#), packed_forward] {
            let chunk = Chunk::parse(&message, 100).unwrap();
            assert_eq!((chunk.tag.as_str(), chunk.ack, &chunk.entries), ("t", None, &entry));
        }
    }

    #[test]
    fn json_has_its_own_limit() {
        let message = format!(r#"["t", 1, {{"a": "{}"}}]"#, "x".repeat(JSON_BYTES_MAX));
        assert!(Chunk::parse(message.as_bytes(), 1 << 30).err().unwrap().contains("send MessagePack"));
    }

    #[test]
    fn damaged_message_gives_an_error_or_valid_json() {
        let message = packed(r#"["t", [[[1, {"m": 1}], {"a": [1.5, "b", {"c": -200}]}]], {"chunk": "id"}]"#);
        let mut accepted = 0;
        for (index, byte) in (0..message.len()).flat_map(|index| (0..=255).map(move |byte| (index, byte))) {
            let mut damaged = message.clone();
            damaged[index] = byte;
            let convert = |chunk: Chunk| value::to_json(Event::parse(Reader(&chunk.entries))?.record);
            if let Ok(json) = Chunk::parse(&damaged, 100).and_then(convert) {
                assert!(serde_json::from_slice::<serde_json::Value>(&json).unwrap().is_object());
                accepted += 1;
            }
        }
        assert!(accepted > message.len());
    }
}
