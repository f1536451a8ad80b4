//! Writes the result of a query in one of the formats of the REST API.

use bytes::Bytes;
use serde_json::{Value as Json, json};
use tidelog_protocol::time::{Duration, Instant};
use tidelog_sql::engine::{ErrorRecord, Step};
use tidelog_sql::json::{self, Style};
use tidelog_sql::plan::Plan;
use tidelog_sql::source::SourceKind;
use tidelog_sql::{Field, Value};

use crate::call::Format;
use crate::response::{Error, warnings};

/// After this many skipped records, only one is reported in each interval.
const SKIPPED_IN_FULL: u64 = 10;
const SKIPPED_INTERVAL: Duration = Duration::from_secs(1);

/// The contents of the first item of a response.
pub(super) struct Header<'a> {
    pub(super) query_id: &'a str,
    /// PRINT has none.
    pub(super) plan: Option<&'a Plan>,
    pub(super) reads_from_start: bool,
    pub(super) warnings: &'a [String],
}

/// How items are separated.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Layout {
    Lines,
    /// An array whose end follows its last row.
    CommaBefore,
    /// An array that ends with a message. Each row is a complete line, which a client can handle as it arrives.
    CommaAfter,
    /// The output of PRINT for people.
    Text,
}

pub(super) struct Writer {
    format: Format,
    layout: Layout,
    fields: Vec<Field>,
    buffer: Vec<u8>,
    /// Where the frames in the buffer end.
    frame_ends: Vec<usize>,
    has_items: bool,
    pub(super) rows: u64,
    skipped: u64,
    next_skipped_at: Instant,
}

impl Writer {
    pub(super) fn new(format: Format, header: &Header<'_>) -> Self {
        let client = header.plan.and_then(Plan::client);
        let is_pull = client.is_some_and(|client| client.is_pull);
        let is_table_pull = is_pull && header.plan.is_some_and(|it| it.inputs[0].source.kind == SourceKind::Table);
        let layout = match format {
            Format::Events => Layout::Lines,
            _ if client.is_none() => Layout::Text,
            Format::Delimited => Layout::Lines,
            Format::Messages if !is_table_pull => Layout::CommaAfter,
            Format::Messages | Format::Array => Layout::CommaBefore,
        };
        let fields = client.map(|client| client.fields.clone()).unwrap_or_default();
        let is_key = client.map_or(&[][..], |client| &client.is_key);
        let mut json = json!({
            "queryId": header.query_id,
            "columnNames": fields.iter().map(|field| &*field.name).collect::<Json>(),
            "columnTypes": fields.iter().map(|field| field.ty.to_string()).collect::<Json>(),
        });
        if format == Format::Messages {
            let column = |(field, is_key): (&Field, &bool)| {
                format!("{field}{}", if *is_key && is_table_pull { " KEY" } else { "" })
            };
            let schema = fields.iter().zip(is_key).map(column).collect::<Vec<_>>().join(", ");
            json = json!({ "header": { "queryId": header.query_id, "schema": schema } });
        } else if format == Format::Events {
            json["keyColumns"] = is_key.into();
            json["isPull"] = is_pull.into();
            json["isPrint"] = client.is_none().into();
            json["readsFromStart"] = header.reads_from_start.into();
            json["warnings"] = warnings(header.warnings);
            json = json!({ "header": json });
        }
        let mut writer = Self {
            format,
            layout,
            fields,
            buffer: Vec::new(),
            frame_ends: Vec::new(),
            has_items: false,
            rows: 0,
            skipped: 0,
            next_skipped_at: Instant::default(),
        };
        if layout != Layout::Text {
            writer.item(&json);
        }
        writer
    }

    pub(super) fn content_type(&self) -> &'static str {
        match self.layout {
            Layout::Text if self.format != Format::Delimited => "text/plain; charset=utf-8",
            _ => self.format.content_type(),
        }
    }

    /// Returns whether the response can report progress before the query has rows.
    pub(super) fn has_progress(&self) -> bool {
        self.format == Format::Events
    }

    fn begin_item(&mut self) {
        let is_first = !std::mem::replace(&mut self.has_items, true);
        self.buffer.extend_from_slice(match self.layout {
            Layout::CommaBefore | Layout::CommaAfter if is_first => b"[",
            Layout::CommaBefore => b",\n",
            _ => b"",
        });
    }

    fn end_item(&mut self) {
        self.buffer.extend_from_slice(match self.layout {
            Layout::Lines | Layout::Text => b"\n",
            Layout::CommaAfter => b",\n",
            Layout::CommaBefore => b"",
        });
        // The clients for Node and Python parse each frame as one item.
        if matches!(self.format, Format::Delimited | Format::Messages) {
            self.frame_ends.push(self.buffer.len());
        }
    }

    fn item(&mut self, item: &dyn std::fmt::Display) {
        self.begin_item();
        self.buffer.extend_from_slice(item.to_string().as_bytes());
        self.end_item();
    }

    pub(super) fn step(&mut self, now: Instant, step: &Step) {
        step.rows.iter().for_each(|row| self.row(&row.values, row.is_tombstone));
        step.errors.iter().for_each(|error| self.skip(now, error));
    }

    fn row(&mut self, values: &[Value], is_tombstone: bool) {
        let is_wrapped = matches!(self.format, Format::Messages | Format::Events);
        self.rows += 1;
        // As in ksqlDB, since a bare array cannot mark one.
        if is_tombstone && !is_wrapped {
            return;
        }
        self.begin_item();
        self.buffer.extend_from_slice(if is_wrapped { br#"{"row":{"columns":["# } else { b"[" });
        for (index, (value, field)) in values.iter().zip(&self.fields).enumerate() {
            self.buffer.extend((index > 0).then_some(b','));
            json::write(value, &field.ty, Style::Client, &mut self.buffer);
        }
        self.buffer.extend_from_slice(match (is_wrapped, is_tombstone) {
            (true, true) => br#"],"tombstone":true}}"#,
            (true, false) => b"]}}",
            (false, _) => b"]",
        });
        self.end_item();
    }

    /// Writes a line of PRINT.
    pub(super) fn text(&mut self, line: &str) {
        if self.layout == Layout::Text { self.item(&line) } else { self.item(&json!({ "text": line })) }
    }

    fn skip(&mut self, now: Instant, error: &ErrorRecord) {
        self.skipped += 1;
        if !self.has_progress() || (self.skipped > SKIPPED_IN_FULL && now < self.next_skipped_at) {
            return;
        }
        self.next_skipped_at = now + SKIPPED_INTERVAL;
        let mut json: Json = serde_json::from_str(&error.to_json()).expect("an error record is JSON");
        json["count"] = self.skipped.into();
        self.item(&json!({ "skipped": json }));
    }

    pub(super) fn progress(&mut self, records: u64, is_at_end: bool, obstacle: Option<&str>) {
        if self.has_progress() {
            let json =
                json!({ "records": records, "skipped": self.skipped, "atEnd": is_at_end, "waitingFor": obstacle });
            self.item(&json!({ "progress": json }));
        }
    }

    /// Writes the end of the response, which is a final message or an error.
    pub(super) fn finish(&mut self, result: Result<&str, &Error>) {
        let last = match (result, self.layout, self.format) {
            (Ok(message), Layout::CommaAfter, _) | (Ok(message), _, Format::Events) => {
                Some(json!({ "finalMessage": message }))
            }
            (Ok(_), ..) => None,
            (Err(error), _, Format::Messages | Format::Events) => Some(json!({ "errorMessage": error.to_json() })),
            (Err(error), ..) => Some(error.to_json()),
        };
        if let Some(last) = last {
            self.begin_item();
            self.buffer.extend_from_slice(last.to_string().as_bytes());
            self.buffer.extend(matches!(self.layout, Layout::Lines | Layout::Text).then_some(b'\n'));
        }
        self.buffer.extend(matches!(self.layout, Layout::CommaBefore | Layout::CommaAfter).then_some(b']'));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.buffer.is_empty()
    }

    /// Returns what has been written since the last call.
    pub(super) fn take_frames(&mut self) -> Vec<Bytes> {
        let all = Bytes::from(std::mem::take(&mut self.buffer));
        let mut start = 0;
        let ends = self.frame_ends.drain(..).chain([all.len()]);
        ends.map(|end| all.slice(std::mem::replace(&mut start, end)..end)).filter(|frame| !frame.is_empty()).collect()
    }
}
