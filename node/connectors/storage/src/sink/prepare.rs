//! Encodes a record and chooses its file, or finds the reason to reject it.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidelog_sdk::{Json, SinkRecord, Value, json};
use tidelog_spi::json::base64;
use tidelog_spi::{Value as Data, truncate};

use super::bad_record::BadRecord;
use super::partitioner::{TimestampExtractor, field_time};
use super::settings::{KeyPolicy, Settings};
use super::shapes::Shapes;
use crate::format::keyed::{self, DeletedKey, Parts, Shape, Typing};
use crate::format::{Encoder, Format, Part, Row, headers};

/// The schema text that the encoders of one part may hold. Forgetting an encoder only starts new files early.
const CACHE_BYTES_MAX: usize = 4 << 20;
/// As many schemas as a frame from the worker can have.
const RECENT_MAX: usize = 128;

/// A key with its schema.
type TypedKey = (DeletedKey, Option<Arc<Json>>);

pub(super) struct Prepared<'a> {
    /// The directory below that of the topic.
    pub(super) directory: String,
    /// The extracted time, which a tombstone may lack.
    pub(super) time: Option<i64>,
    pub(super) rows: Vec<(Arc<Encoder>, Row<'a>)>,
    /// The key of a delete event.
    pub(super) deleted: Option<DeletedKey>,
    /// The key of a tombstone that gets no row.
    pub(super) omitted: Option<TypedKey>,
}

/// The encoders of one part. Equal schemas share one, so that its address identifies the schema.
struct Encoders {
    part: Part,
    format: Format,
    by_text: BTreeMap<Option<String>, Arc<Encoder>>,
    text_bytes: usize,
    recent: Vec<(Arc<Json>, Arc<Encoder>)>,
    recent_bytes: usize,
}

impl Encoders {
    fn get(&mut self, schema: Option<&Arc<Json>>) -> Result<Arc<Encoder>, BadRecord> {
        let recent = schema.and_then(|schema| self.recent.iter().rfind(|(known, _)| Arc::ptr_eq(known, schema)));
        if let Some((_, encoder)) = recent {
            return Ok(Arc::clone(encoder));
        }
        if self.text_bytes > CACHE_BYTES_MAX {
            (self.by_text, self.text_bytes) = Default::default();
        }
        if self.recent.len() == RECENT_MAX || self.recent_bytes > CACHE_BYTES_MAX {
            (self.recent, self.recent_bytes) = Default::default();
        }
        let text = schema.map(ToString::to_string);
        let size = text.as_ref().map_or(0, String::len);
        if !self.by_text.contains_key(&text) {
            self.by_text.insert(text.clone(), Arc::new(Encoder::new(self.part, &self.format, text.clone())?));
            self.text_bytes += size;
        }
        let encoder = &self.by_text[&text];
        self.recent.extend(schema.map(|schema| (Arc::clone(schema), Arc::clone(encoder))));
        self.recent_bytes += size;
        Ok(Arc::clone(encoder))
    }

    /// Returns a key or a value as JSON, which may be written to `buffer`.
    fn json<'a>(
        &mut self,
        value: &'a Value,
        schema: Option<&Arc<Json>>,
        buffer: &'a mut Vec<u8>,
    ) -> Result<&'a [u8], BadRecord> {
        buffer.clear();
        if matches!(self.format, Format::Json { numeric_decimals: true, .. })
            && let Row::Line(Some(line)) = self.get(schema)?.encode(value)?
        {
            buffer.extend_from_slice(&line);
            return Ok(buffer);
        }
        let written = match value {
            Value::RawJson(text) => return Ok(text),
            Value::Text(text) => serde_json::to_writer(&mut *buffer, text),
            Value::Bytes(bytes) => serde_json::to_writer(&mut *buffer, &base64(bytes)),
            _ => return Ok(b"null"),
        };
        written.map_err(|error| error.to_string())?;
        Ok(buffer)
    }
}

/// The schemas of parts that arrive without one.
struct Implied {
    text: Arc<Json>,
    bytes: Arc<Json>,
    headers: Arc<Json>,
    timestamp: Arc<Json>,
}

impl Implied {
    fn schema<'a>(&'a self, value: &Value, given: Option<&'a Arc<Json>>, format: &Format) -> Option<&'a Arc<Json>> {
        let given = given.filter(|schema| *value != Value::Null || schema["optional"] == true);
        given.or(match (value, format) {
            (Value::Bytes(_), _) => Some(&self.bytes),
            (Value::Text(_) | Value::Null, Format::Raw { .. } | Format::Parquet { .. } | Format::Avro(_)) => {
                Some(&self.text)
            }
            _ => None,
        })
    }
}

pub(super) struct Preparer {
    parts: Vec<Encoders>,
    implied: Implied,
    /// The headers and the timestamp of the current record, which its rows may borrow.
    derived: [Value; 2],
    shapes: Shapes,
    /// The [`keyed`] row of the current record.
    row: Value,
    /// Buffers for the key and the value of that row.
    json: [Vec<u8>; 2],
}

impl Preparer {
    pub(super) fn new(settings: &Settings) -> Self {
        let encoders = |(part, format)| Encoders {
            part,
            format,
            by_text: BTreeMap::new(),
            text_bytes: 0,
            recent: Vec::new(),
            recent_bytes: 0,
        };
        let implied = Implied {
            text: json!({"type": "string", "optional": true}).into(),
            bytes: json!({"type": "bytes", "optional": true}).into(),
            headers: headers::schema().into(),
            timestamp: json!({"type": "int64", "name": "org.apache.kafka.connect.data.Timestamp"}).into(),
        };
        Self {
            parts: settings.parts.iter().cloned().map(encoders).collect(),
            implied,
            derived: Default::default(),
            shapes: Shapes::default(),
            row: Value::Null,
            json: Default::default(),
        }
    }

    /// Gives a topic the shape for its tombstones and truncates, unless it has one.
    pub(super) fn expect(&mut self, topic: &Arc<str>, shape: Shape) {
        if self.shapes.latest(topic).is_none() {
            self.shapes.note(topic, shape);
        }
    }

    pub(super) fn look_ahead(&mut self, records: &[SinkRecord]) {
        if records.iter().all(|record| has_value(record) || self.shapes.latest(&record.topic).is_some()) {
            return;
        }
        for record in records.iter().filter(|record| has_value(record)) {
            self.expect(&record.topic, self.shape(record));
        }
    }

    /// Returns the shape of a record's row. What the record lacks is as in the previous row of its topic.
    fn shape(&self, record: &SinkRecord) -> Shape {
        let format = &self.parts[0].format;
        let latest = || self.shapes.latest(&record.topic).cloned().unwrap_or_default();
        let key = match &record.key {
            Value::Null => latest().key,
            key => Typing::of(self.implied.schema(key, record.key_schema.as_ref(), format)),
        };
        if !has_value(record) {
            return Shape { key, ..latest() };
        }
        let schema = self.implied.schema(&record.value, record.value_schema.as_ref(), format);
        Shape { key, value: Typing::of(schema), is_nested: keyed::needs_nesting(format, &record.value, schema) }
    }

    /// Puts the [`keyed`] row of a record into `self.row`, and returns its encoder.
    fn join(&mut self, record: &SinkRecord, generation: usize) -> Result<Arc<Encoder>, BadRecord> {
        let shape = self.shape(record);
        let Self { parts, shapes, row, json: [key, value], .. } = self;
        let encoders = &mut parts[0];
        let key = encoders.json(&record.key, shape.key.schema(), key)?;
        let value =
            if has_value(record) { Some(encoders.json(&record.value, shape.value.schema(), value)?) } else { None };
        if !shape.is_nested && value.is_some_and(keyed::collides) {
            let cause = "the value has a field _kafka: rename it with ReplaceField, or set store.kafka.keys";
            return Err(cause.to_owned().into());
        }
        let mut text = if let Value::RawJson(text) = std::mem::take(row) { text } else { Vec::new() };
        text.clear();
        let joined =
            shape.join(shape.is_typed(&encoders.format), Parts { key, value }, (record, generation), &mut text);
        joined.map_err(|error| error.to_string())?;
        *row = Value::RawJson(text);
        shapes.encoder(&record.topic, shape, &encoders.format)
    }

    /// Returns the key of a record that is a tombstone or a delete event, with its schema.
    fn deleted_key(&mut self, record: &SinkRecord) -> Result<Option<TypedKey>, BadRecord> {
        let is_delete = match &record.value {
            Value::RawJson(object) => keyed::is_delete_event(object),
            value => *value == Value::Null,
        };
        if !is_delete || record.key == Value::Null {
            return Ok(None);
        }
        let encoders = &mut self.parts[0];
        let schema = self.implied.schema(&record.key, record.key_schema.as_ref(), &encoders.format);
        let json = String::from_utf8_lossy(encoders.json(&record.key, schema, &mut self.json[0])?).into_owned();
        Ok(Some((DeletedKey { topic: record.topic.to_string(), json }, schema.cloned())))
    }

    /// Checks that the format can hold the value of a record, and returns its fields if the settings need any.
    fn fields(&mut self, settings: &Settings, record: &SinkRecord) -> Result<Data, BadRecord> {
        if !has_value(record) {
            return Ok(Data::Null);
        }
        let encoders = &mut self.parts[0];
        let encoder =
            encoders.get(self.implied.schema(&record.value, record.value_schema.as_ref(), &encoders.format))?;
        // A truncate has none of the table's fields.
        if settings.needs_fields() && record.truncation().is_none() {
            Ok(encoder.parse(&record.value)?)
        } else {
            Ok(Data::Null)
        }
    }

    pub(super) fn prepare<'a>(
        &'a mut self,
        settings: &Settings,
        (record, generation): (&'a SinkRecord, usize),
        last_delete: Option<&DeletedKey>,
        now: i64,
    ) -> Result<Prepared<'a>, BadRecord> {
        let is_tombstone = record.value == Value::Null;
        let is_truncate = record.truncation().is_some();
        let has_exact_values = !is_tombstone && keyed::exact_values(record).is_some();
        let fields = self.fields(settings, record).map_err(|bad| bad.in_part(Part::Value))?;
        let mut keyed = None;
        let mut deleted = None;
        let mut omitted = None;
        if settings.keys == KeyPolicy::InRows {
            match self.deleted_key(record).map_err(|bad| bad.in_part(Part::Key))? {
                Some((key, _)) if !is_tombstone => deleted = Some(key),
                key => omitted = key.filter(|(key, _)| last_delete == Some(key)),
            }
            if record.key == Value::Null && !is_truncate && !has_exact_values {
                self.shapes.note(&record.topic, self.shape(record));
            } else if omitted.is_none() {
                keyed = Some(self.join(record, generation).map_err(BadRecord::in_row)?);
            }
        }
        let is_stored = |part| match part {
            Part::Value => keyed.is_some() || !is_tombstone,
            Part::Key => record.key != Value::Null || settings.keys == KeyPolicy::AlwaysBeside,
            Part::Headers => settings.stores_headers || is_truncate,
            Part::Timestamp => true,
        };
        for Encoders { part, .. } in self.parts.iter().filter(|encoders| is_stored(encoders.part)) {
            match part {
                Part::Headers => self.derived[0] = headers::encode(&record.headers).map_err(|it| it.to_string())?,
                Part::Timestamp => self.derived[1] = Value::RawJson(record.timestamp.to_string().into()),
                Part::Value | Part::Key => {}
            }
        }
        let mut rows = Vec::new();
        for encoders in self.parts.iter_mut().filter(|encoders| is_stored(encoders.part)) {
            let part = encoders.part;
            let (value, schema) = match part {
                Part::Value if keyed.is_some() => (&self.row, None),
                Part::Value => (&record.value, record.value_schema.as_ref()),
                Part::Key => (&record.key, record.key_schema.as_ref()),
                Part::Headers => (&self.derived[0], Some(&self.implied.headers)),
                Part::Timestamp => (&self.derived[1], Some(&self.implied.timestamp)),
            };
            let schema = self.implied.schema(value, schema, &encoders.format);
            let encoder = match (part, &keyed) {
                (Part::Value, Some(encoder)) => Arc::clone(encoder),
                _ => encoders.get(schema).map_err(|bad| bad.in_part(part))?,
            };
            let row = encoder.encode(value).map_err(|cause| BadRecord::from(cause).in_part(part))?;
            rows.push((encoder, row));
        }
        let (directory, time) = place(settings, record, &fields, now)?;
        Ok(Prepared { directory, time, rows, deleted, omitted })
    }
}

/// Returns the directory and the extracted time of a record.
fn place(
    settings: &Settings,
    record: &SinkRecord,
    fields: &Data,
    now: i64,
) -> Result<(String, Option<i64>), BadRecord> {
    let is_tombstone = record.value == Value::Null;
    let time = match &settings.extractor {
        TimestampExtractor::Wallclock => Some(now),
        TimestampExtractor::Record => Some(record.timestamp),
        TimestampExtractor::Field(_) if is_tombstone || record.truncation().is_some() => None,
        TimestampExtractor::Field(path) => Some(field_time(fields, path, &settings.zone)?),
    };
    let directory = match &settings.tombstone_directory {
        Some(directory) if is_tombstone => directory.clone(),
        _ => settings.partitioner.directory(
            record.partition,
            fields,
            time.unwrap_or(record.timestamp),
            &settings.zone,
        )?,
    };
    Ok((directory, time))
}

/// Returns whether a record has a value, other than the text that marks a truncate.
fn has_value(record: &SinkRecord) -> bool {
    match &record.value {
        Value::Null => false,
        Value::Text(text) => text != truncate::TEXT || record.truncation().is_none(),
        _ => true,
    }
}
