//! Finds the schema of a serialized key or value, and reads it.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use tidelog_schemas::client::{Query, Registered};
use tidelog_schemas::protobuf::MessageType;
use tidelog_schemas::wire::{Frame, SchemaId};
use tidelog_schemas::{Model, SchemaType, ValueError};
use tidelog_spi::avro::{Encoding, Input};
use tidelog_spi::mapping::MappingError;
use tidelog_spi::size::Budget;
use tidelog_spi::{Datum, Kind, Schema, Value};

use super::link::ConvertError;
use super::settings::SchemaFormat;
use super::{avro, json_schema, protobuf};

/// Limits all readers, by the size of their schemas.
const BYTES_MAX: usize = 64 * 1024 * 1024;
/// The least that a reader counts as.
const READER_BYTES: usize = 4 * 1024;

type Lookup<'a> = dyn FnMut(&Query) -> Result<Arc<Registered>, ConvertError> + 'a;

/// The readers by topic, schema id and the indexes of a Protobuf message.
#[derive(Debug, Default)]
pub(super) struct Readers {
    all: BTreeMap<(Arc<str>, SchemaId, Vec<usize>), Reader>,
    bytes: usize,
}

pub(super) fn not_framed(error: ValueError) -> MappingError {
    MappingError::new(format!("{error}; for plain text or JSON, use StringConverter or JsonConverter"))
}

impl Readers {
    pub(super) fn get(
        &mut self,
        format: &SchemaFormat,
        topic: &Arc<str>,
        frame: &Frame<'_>,
        look_up: &mut Lookup<'_>,
    ) -> Result<&Reader, ConvertError> {
        // If the indexes are invalid, the schema may have another type, which is the better error.
        let indexes = (format.schema_type == SchemaType::Protobuf).then(|| frame.indexed_payload().ok()).flatten();
        let key = (Arc::clone(topic), frame.id, indexes.map(|(indexes, _)| indexes).unwrap_or_default());
        let is_current = match self.all.get(&key) {
            Some(Reader { latest: Some((query, known)), .. }) => Arc::ptr_eq(&look_up(query)?, known),
            known => known.is_some(),
        };
        if !is_current {
            let written = look_up(&Query::by_id(frame.id, &format.part.subject(topic)))?;
            format.check_type(&written)?;
            let message = match written.schema.model() {
                Model::Protobuf(file) => {
                    Some(frame.indexed_payload().and_then(|it| file.message_at(&it.0)).map_err(MappingError::new)?)
                }
                _ => None,
            };
            let mut latest = None;
            if format.reads_with_latest {
                let name = message.as_ref().map(|it| it.descriptor().full_name().to_owned());
                let query =
                    Query::latest(format.subject(topic, name.or_else(|| written.schema.record_name()).as_deref())?);
                let registered = look_up(&query)?;
                format.check_type(&registered)?;
                latest = Some((query, registered));
            }
            if self.bytes > BYTES_MAX {
                *self = Self::default();
            }
            let mut budget = Budget::schema();
            let plan = Plan::new(format, latest.as_ref().map_or(&written, |it| &it.1), message, &mut budget);
            self.bytes += READER_BYTES + written.schema.text().len() + budget.used();
            self.all.insert(key.clone(), Reader { written, latest, plan });
        }
        Ok(&self.all[&key])
    }
}

/// The Connect schema for a registered one, with what its format needs to read values.
#[derive(Debug)]
enum Plan {
    Avro(Option<Arc<Schema>>, Encoding),
    Protobuf(MessageType, protobuf::Reader),
    Json(Option<Arc<Schema>>),
}

impl Plan {
    fn new(
        format: &SchemaFormat,
        registered: &Registered,
        message: Option<MessageType>,
        budget: &mut Budget,
    ) -> Result<Self, MappingError> {
        match (registered.schema.model(), message) {
            (Model::Avro(_), _) if registered.schema.text() == tidelog_spi::avro::ANYTHING => {
                Ok(Self::Avro(None, Encoding::Anything))
            }
            (Model::Avro(model), _) => avro::to_connect(model, format.avro, budget)
                .map(|(schema, encoding)| Self::Avro(Some(schema), encoding)),
            (Model::Protobuf(file), Some(written)) => {
                let message = file.message_named(written.descriptor().full_name()).unwrap_or(written);
                let reader = protobuf::Reader::new(message.descriptor(), format.protobuf, budget)?;
                Ok(Self::Protobuf(message, reader))
            }
            (Model::Protobuf(_), None) => Err(MappingError::new("the record names no message")),
            (Model::Json(model), _) => json_schema::to_connect(model, format.json, budget).map(Self::Json),
        }
    }
}

/// Reads what was written with one schema.
#[derive(Debug)]
pub(super) struct Reader {
    written: Arc<Registered>,
    /// The schema to read with instead, and how to find out whether it is still the latest.
    latest: Option<(Query, Arc<Registered>)>,
    plan: Result<Plan, MappingError>,
}

impl Reader {
    /// `frame` is that of `data`.
    pub(super) fn read(
        &self,
        format: &SchemaFormat,
        frame: &Frame<'_>,
        data: &Bytes,
        budget: &mut Budget,
    ) -> Result<Datum, MappingError> {
        let datum = match self.plan.as_ref().map_err(MappingError::clone)? {
            Plan::Avro(schema, encoding) => {
                let value =
                    self.read_avro(schema.as_ref(), encoding, data, data.len() - frame.payload().len(), budget)?;
                return Ok(Datum { schema: schema.clone(), value });
            }
            Plan::Protobuf(message, reader) => {
                let fields = frame.indexed_payload().and_then(|(_, payload)| message.decode(payload));
                reader.read(&fields.map_err(MappingError::new)?, budget)?
            }
            Plan::Json(schema) => {
                // The parsed JSON takes a multiple of its text.
                budget.charge(data.len())?;
                let json = self.written.schema.decode(frame).map_err(MappingError::new)?;
                if let (Model::Json(model), true) = (self.written.schema.model(), format.json.validates) {
                    model.validate(&json).map_err(MappingError::new)?;
                }
                Datum {
                    schema: schema.clone(),
                    value: json_schema::from_json(&json, schema.as_ref(), format.json, budget)?,
                }
            }
        };
        Ok(datum)
    }

    fn read_avro(
        &self,
        schema: Option<&Arc<Schema>>,
        encoding: &Encoding,
        data: &Bytes,
        offset: usize,
        budget: &mut Budget,
    ) -> Result<Value, MappingError> {
        // Confluent's serializers write no length in this case.
        if *encoding == Encoding::Primitive && schema.is_some_and(|schema| schema.kind == Kind::Bytes) {
            budget.charge(data.len())?;
            return Ok(Value::Bytes(data.slice(offset..)));
        }
        let other = self.latest.as_ref().filter(|(_, latest)| latest.id != self.written.id);
        let Some((Model::Avro(latest), Model::Avro(written))) =
            other.map(|it| (it.1.schema.model(), self.written.schema.model()))
        else {
            return encoding.read(&mut Input::new(data, offset), schema, budget);
        };
        let mut resolved = Vec::new();
        let value = latest.decode_from(written, &data[offset..]);
        value.and_then(|value| latest.encode(&value, &mut resolved)).map_err(MappingError::new)?;
        encoding.read(&mut Input::new(&resolved.into(), 0), schema, budget)
    }
}
