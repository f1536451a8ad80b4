//! Writes the output of a test as lines of JSON.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use tidelog_schemas::wire::{Frame, SchemaId};

use crate::engine::{OutputRecord, ResultRow};
use crate::format::{self, Decoder, FormatKind, Lookup, Part, Registry};
use crate::json::{self, Style};
use crate::source::Source;
use crate::types::Field;
use crate::value::Value;

fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// Shows the records of one topic.
pub(super) struct Renderer {
    sink: Source,
    decoders: [Decoder; 2],
}

impl Renderer {
    pub(super) fn new(sink: &Source) -> Self {
        Self {
            sink: sink.clone(),
            decoders: [Part::Key, Part::Value].map(|part| Decoder::whole(sink.format(part), sink.fields(part))),
        }
    }

    pub(super) fn topic(&self) -> &str {
        &self.sink.topic
    }

    pub(super) fn record(&mut self, record: &OutputRecord, registry: &mut dyn Registry) -> String {
        let key = self.part(record.partitioning_key(), Part::Key, registry);
        let value = self.part(record.value.as_deref(), Part::Value, registry);
        let mut line =
            format!(r#"{{"topic":{},{key},{value},"timestamp":{}"#, quoted(&self.sink.topic), record.timestamp);
        if let Some(Ok((_, [start, end]))) =
            self.sink.window.zip(record.key.as_ref()).map(|(window, key)| window.split(key))
        {
            line += &format!(r#","window":{{"start":{start},"end":{end}}}"#);
        }
        if !record.headers.is_empty() {
            let headers = record.headers.iter().map(|(key, value)|
                serde_json::json!({"key": key, "value": value.as_ref().map(|it| BASE64_STANDARD.encode(it))}));
            line += &format!(r#","headers":{}"#, headers.collect::<serde_json::Value>());
        }
        line + "}"
    }

    /// Returns a member of the line.
    fn part(&mut self, bytes: Option<&[u8]>, part: Part, registry: &mut dyn Registry) -> String {
        let Some(bytes) = bytes else { return format!(r#""{}":null"#, part.name()) };
        match self.json(bytes, part, registry) {
            Some(json) => format!(r#""{}":{json}"#, part.name()),
            None => format!(r#""{}_base64":"{}""#, part.name(), BASE64_STANDARD.encode(bytes)),
        }
    }

    fn json(&mut self, bytes: &[u8], part: Part, registry: &mut dyn Registry) -> Option<String> {
        let format = self.sink.format(part);
        let mut fields = self.sink.fields(part);
        let mut out = Vec::new();
        match format.kind {
            FormatKind::Json => out.extend(bytes),
            FormatKind::JsonSchema => out.extend(Frame::parse(bytes, None).ok()?.payload()),
            FormatKind::Delimited => return str::from_utf8(bytes).ok().map(quoted),
            kind => {
                // The schema of an id may have more fields than the query has columns.
                let mut complete = None;
                if let Some(Lookup::Found(found)) =
                    format.schema_id.map(|id| registry.get(&format::by_id(SchemaId::Id(id))))
                {
                    fields = format::infer(&found.schema, format, part).ok()?;
                    complete = Some(Decoder::whole(format, fields.clone()));
                }
                let mut row = vec![Value::Null; fields.len()];
                complete
                    .as_mut()
                    .unwrap_or(&mut self.decoders[part as usize])
                    .decode(bytes, None, registry, &mut row)
                    .ok()?;
                if format.is_unwrapped || kind == FormatKind::Kafka {
                    json::write(&row[0], &fields[0].ty, Style::Record, &mut out);
                } else {
                    json::write_object(&row, &fields, Style::Record, &mut out);
                }
            }
        }
        String::from_utf8(out).ok()
    }
}

/// `query` is the number of the SELECT in its script.
pub(super) fn row(query: &str, row: &ResultRow, fields: &[Field]) -> String {
    let mut values = Vec::new();
    json::write_object(&row.values, fields, Style::Client, &mut values);
    let tombstone = if row.is_tombstone { r#","tombstone":true"# } else { "" };
    format!(r#"{{"query":{query},"row":{}{tombstone}}}"#, String::from_utf8_lossy(&values))
}
