//! Encodes a record and chooses its file, or finds the reason to reject it.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidelog_sdk::{Json, SinkRecord, Value, json};

use super::partitioner::{TimestampExtractor, field_time};
use super::settings::Settings;
use crate::format::{Encoder, Format, Part, Row, headers};

/// The schema text that the encoders of one part may hold. Forgetting an encoder only starts new files early.
const CACHE_BYTES_MAX: usize = 4 << 20;
/// As many schemas as a frame from the worker can have.
const RECENT_MAX: usize = 128;

pub(super) struct Prepared<'a> {
    /// The directory below that of the topic.
    pub(super) directory: String,
    /// The extracted time, which a tombstone may lack.
    pub(super) time: Option<i64>,
    pub(super) rows: Vec<(Arc<Encoder>, Row<'a>)>,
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
    fn get(&mut self, schema: Option<&Arc<Json>>) -> Result<Arc<Encoder>, String> {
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
        Self { parts: settings.parts.iter().cloned().map(encoders).collect(), implied, derived: Default::default() }
    }

    pub(super) fn prepare<'a>(
        &'a mut self,
        settings: &Settings,
        record: &'a SinkRecord,
        now: i64,
    ) -> Result<Prepared<'a>, String> {
        for Encoders { part, .. } in &self.parts {
            match part {
                Part::Headers => self.derived[0] = headers::encode(&record.headers).map_err(|it| it.to_string())?,
                Part::Timestamp => self.derived[1] = Value::RawJson(record.timestamp.to_string().into()),
                Part::Value | Part::Key => {}
            }
        }
        let (is_tombstone, mut rows, mut fields) = (record.value == Value::Null, Vec::new(), tidelog_spi::Value::Null);
        for encoders in &mut self.parts {
            let part = encoders.part;
            let (value, schema) = match part {
                Part::Value if is_tombstone => continue,
                Part::Value => (&record.value, record.value_schema.as_ref()),
                Part::Key => (&record.key, record.key_schema.as_ref()),
                Part::Headers => (&self.derived[0], Some(&self.implied.headers)),
                Part::Timestamp => (&self.derived[1], Some(&self.implied.timestamp)),
            };
            let failed = |cause| format!("cannot write its {}: {cause}", part.name());
            let schema = self.implied.schema(value, schema, &encoders.format);
            let encoder = encoders.get(schema).map_err(failed)?;
            if part == Part::Value && settings.needs_fields() {
                fields = encoder.parse(value).map_err(failed)?;
            }
            let row = encoder.encode(value).map_err(failed)?;
            rows.push((encoder, row));
        }
        let time = match &settings.extractor {
            TimestampExtractor::Wallclock => Some(now),
            TimestampExtractor::Record => Some(record.timestamp),
            TimestampExtractor::Field(_) if is_tombstone => None,
            TimestampExtractor::Field(path) => Some(field_time(&fields, path, &settings.zone)?),
        };
        let directory = match time.filter(|_| !is_tombstone) {
            Some(time) => settings.partitioner.directory(record.partition, &fields, time, &settings.zone)?,
            None => settings.tombstone_directory.clone(),
        };
        Ok(Prepared { directory, time, rows })
    }
}
