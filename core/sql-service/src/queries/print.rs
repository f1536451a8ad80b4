//! PRINT, which guesses the format of each key and value.

use serde::de::IgnoredAny;
use tidelog_client::Input;
use tidelog_schemas::client::{Part, Query};
use tidelog_schemas::wire::Frame;
use tidelog_schemas::{JsonStyle, SchemaType};
use tidelog_sql::engine::Record;
use tidelog_sql::format::{Lookup, Registry as _};
use tidelog_sql::json::{self, Style};
use tidelog_sql::{SqlType, Value};
use tidelog_sql_connect::{FeedInput, Schemas};

use super::reading::{self, Reader, Report, Rows};
use super::writer::Writer;
use crate::context::Context;
use crate::response::Result;

/// Eight bytes after a key are taken for a bound of a window if they are a time from 1970 to about 2100.
const WINDOW_TIMES: std::ops::Range<i64> = 0..1 << 42;

/// The possible formats of some bytes, and their text.
struct Guess {
    format: String,
    text: String,
}

impl Guess {
    fn new(format: &str, text: &dyn std::fmt::Display) -> Self {
        Self { format: format.to_owned(), text: text.to_string() }
    }
}

pub(super) struct Printer {
    reader: Reader,
    interval: u64,
    limit: Option<u64>,
    records: u64,
    /// The formats that were last announced for keys and for values.
    formats: [String; 2],
}

impl Printer {
    pub(super) fn new(cx: &mut Context<'_>, input: FeedInput, interval: u64, limit: Option<u64>) -> Self {
        let mut reader = Reader::new(cx, input);
        reader.schemas.shorten_doubts();
        Self { reader, interval, limit, records: 0, formats: Default::default() }
    }
}

impl Rows for Printer {
    fn advance(&mut self, cx: &mut Context<'_>, event: Option<&Input>, writer: &mut Writer) -> Result<Report> {
        let Self { reader, interval, limit, records, formats } = self;
        let may_send = cx.may_send();
        reader.advance(cx, event, |record, schemas| {
            let is_taken = may_send
                && *limit != Some(writer.rows)
                && (!records.is_multiple_of(*interval) || print(record, schemas, formats, writer).is_some());
            *records += u64::from(is_taken);
            is_taken
        })?;
        Ok(Report {
            is_positioned: reader.feed.is_positioned(),
            is_finished: *limit == Some(writer.rows),
            is_at_end: reader.feed.lag() == Some(0) && reader.is_drained(),
            records: *records,
            obstacle: reader.obstacle(cx),
        })
    }

    fn close(&mut self, cx: &mut Context<'_>) {
        reading::close_link(cx, &self.reader.feed.link);
    }
}

/// Returns `None` while a schema is missing.
fn print(record: &Record, schemas: &mut Schemas, formats: &mut [String; 2], writer: &mut Writer) -> Option<()> {
    let mut guess = |part: Part, bytes: Option<&[u8]>| {
        let header = record.headers.iter().rfind(|(name, _)| name == part.header()).and_then(|(_, it)| it.as_deref());
        match bytes {
            None => Some(Guess::new("", &"<null>")),
            Some(bytes) if part == Part::Key => guess_key(bytes, header, schemas),
            Some(bytes) => guess_whole(bytes, header, schemas).map(|it| it.unwrap_or_else(|| unknown(bytes))),
        }
    };
    let key = guess(Part::Key, record.key.as_deref())?;
    let value = guess(Part::Value, record.value.as_deref())?;
    for ((name, guess), known) in [("Key", &key), ("Value", &value)].into_iter().zip(formats) {
        if !guess.format.is_empty() && guess.format != *known {
            known.clone_from(&guess.format);
            writer.text(&format!("{name} format: {known}"));
        }
    }
    let time = time(record.timestamp);
    let line = format!("rowtime: {time}, key: {}, value: {}, partition: {}", key.text, value.text, record.partition);
    writer.text(&tidelog_text::escape(&line));
    writer.rows += 1;
    Some(())
}

fn time(millis: i64) -> String {
    let mut iso = Vec::new();
    json::write(&Value::Timestamp(millis), &SqlType::Timestamp, Style::Client, &mut iso);
    let text = String::from_utf8_lossy(&iso).trim_matches('"').replace('-', "/").replace('T', " ");
    if millis < 0 { "N/A".to_owned() } else { format!("{text} Z") }
}

fn unknown(bytes: &[u8]) -> Guess {
    Guess::new("KAFKA_BYTES", &bytes.escape_ascii())
}

fn split_time(bytes: &[u8]) -> Option<(&[u8], i64)> {
    let (rest, time) = bytes.split_last_chunk()?;
    let time = i64::from_be_bytes(*time);
    (!rest.is_empty() && WINDOW_TIMES.contains(&time)).then_some((rest, time))
}

fn guess_key(bytes: &[u8], header: Option<&[u8]>, schemas: &mut Schemas) -> Option<Guess> {
    if let Some((rest, start)) = split_time(bytes) {
        if let Some((rest, end)) = split_time(rest)
            && start <= end
            && let Some(Guess { format, text }) = guess_whole(rest, header, schemas)?
        {
            return Some(Guess { format: format!("SESSION({format})"), text: format!("[{text}@{start}/{end}]") });
        }
        if let Some(Guess { format, text }) = guess_whole(rest, header, schemas)? {
            let format = format!("HOPPING({format}) or TUMBLING({format})");
            return Some(Guess { format, text: format!("[{text}@{start}/-]") });
        }
    }
    guess_whole(bytes, header, schemas).map(|it| it.unwrap_or_else(|| unknown(bytes)))
}

/// Returns `None` while a schema is missing, and `Some(None)` if no format fits.
fn guess_whole(bytes: &[u8], header: Option<&[u8]>, schemas: &mut Schemas) -> Option<Option<Guess>> {
    if let Ok(frame) = Frame::parse(bytes, header) {
        match schemas.get(&Query::by_id(frame.id, "")) {
            Lookup::Pending if schemas.outage().is_none() => return None,
            Lookup::Found(found) if !found.schema.is_mimicked_by(&frame) => {
                let format = match found.schema.schema_type() {
                    SchemaType::Avro => "AVRO",
                    SchemaType::Protobuf => "PROTOBUF",
                    _ => "JSON_SR",
                };
                if let Ok(value) = found.schema.decode_json(&frame, JsonStyle::Plain) {
                    return Some(Some(Guess::new(format, &value)));
                }
            }
            Lookup::Found(_) | Lookup::Pending | Lookup::Refused(_) => {}
        }
    }
    let is_text = |text: &&str| !text.contains(|it: char| it.is_control() && !it.is_ascii_whitespace());
    Some(match (str::from_utf8(bytes).ok().filter(is_text), bytes.try_into(), bytes.try_into()) {
        (Some(text), ..) if serde_json::from_str::<IgnoredAny>(text).is_ok() => {
            Some(Guess::new("JSON or KAFKA_STRING", &text))
        }
        (Some(text), ..) => Some(Guess::new("KAFKA_STRING", &text)),
        (_, Ok(int), _) => Some(Guess::new("KAFKA_INT", &i32::from_be_bytes(int))),
        (_, _, Ok(long)) => Some(Guess::new("KAFKA_BIGINT or KAFKA_DOUBLE", &i64::from_be_bytes(long))),
        _ => None,
    })
}
