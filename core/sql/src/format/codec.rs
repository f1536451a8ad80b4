//! Decodes and encodes a key or a value in any format.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidelog_schemas::client::{Query, Registered};
use tidelog_schemas::typed::{Class, Reading, Shape};
use tidelog_schemas::wire::{Frame, SchemaId};
use tidelog_schemas::{Model, Usage, Value as Datum};

use super::registry::{CodecError, Lookup, Registry, by_id, require, submission};
use super::renames::Rename;
use super::schema::{declared_shape, generate, latest_with, reading_of, shape_of};
use super::shape::twins_in;
use super::spec::{Format, FormatKind};
use super::{delimited, json_schema, kafka, read, write};
use crate::cast;
use crate::error::{DataError, excerpt};
use crate::json::{self, Rules, Style, Visit};
use crate::types::{Field, SqlType};
use crate::value::Value;

/// The most schemas that a decoder remembers.
const WRITERS_MAX: usize = 64;

/// Decodes the columns that a query uses, and skips the others.
pub(crate) struct Decoder {
    format: Format,
    /// The subject whose versions explain renamed fields.
    subject: Option<String>,
    all: Vec<Field>,
    used: Vec<Field>,
    /// For each of `all`, its position in the row.
    slots: Vec<Option<usize>>,
    /// The same for each of `used`.
    used_slots: Vec<usize>,
    /// By schema id and Protobuf message.
    writers: BTreeMap<(SchemaId, Vec<usize>), Writer>,
    json_writers: BTreeMap<SchemaId, JsonWriter>,
    /// See [`Rules::twins`].
    twins: Vec<String>,
    /// For change events, the declared fields of the new row, including those that are not used.
    pub(super) row_columns: Vec<Field>,
}

/// A JSON Schema with which records were written.
struct JsonWriter {
    registered: Arc<Registered>,
    /// See [`json_schema::Versions`].
    versions: [Shape; 2],
    /// The type that the values are read as.
    ty: SqlType,
    needs_schema: bool,
    needs_completion: bool,
}

/// A schema with which records were written.
struct Writer {
    registered: Arc<Registered>,
    reading: Reading,
    renames: Vec<Rename>,
    /// Whether the query may ignore a branch of a union that is the whole value, like a field that it does not use.
    ignores_branches: bool,
}

impl Decoder {
    /// `slots` has the position in the row of each field that is used.
    pub(crate) fn new(format: &Format, all: Vec<Field>, slots: Vec<Option<usize>>) -> Self {
        let (used, used_slots) =
            all.iter().zip(&slots).filter_map(|(field, slot)| Some((field.clone(), (*slot)?))).unzip();
        Self {
            format: format.clone(),
            subject: None,
            twins: twins_in(&SqlType::Struct(all.clone())),
            all,
            used,
            slots,
            used_slots,
            writers: BTreeMap::new(),
            json_writers: BTreeMap::new(),
            row_columns: Vec::new(),
        }
    }

    /// Names the subject whose versions can explain a renamed field.
    pub(crate) fn with_subject(self, subject: Option<String>) -> Self {
        Self { subject, ..self }
    }

    /// Creates a decoder for all fields.
    pub(crate) fn whole(format: &Format, all: Vec<Field>) -> Self {
        let slots = (0..all.len()).map(Some).collect();
        Self::new(format, all, slots)
    }

    /// Writes the columns into `row`. Returns false if the bytes stand for null. `header` may hold the schema id.
    pub(crate) fn decode(
        &mut self,
        bytes: &[u8],
        header: Option<&[u8]>,
        registry: &mut dyn Registry,
        row: &mut [Value],
    ) -> Result<bool, CodecError> {
        match self.format.kind {
            _ if self.all.is_empty() => {}
            FormatKind::Json => return Ok(self.json(bytes, self.rules(), row, None)?),
            FormatKind::JsonSchema => return self.json_with_schema(&Frame::parse(bytes, header)?, registry, row),
            FormatKind::Delimited => self.delimited(bytes, row)?,
            FormatKind::Kafka | FormatKind::None => {
                if let Some(slot) = self.slots[0] {
                    row[slot] = kafka::read(bytes, &self.all[0].ty, self.format.is_exact)?;
                }
            }
            _ => return self.decode_and_inspect(bytes, header, registry, row, &mut |_, _, _| {}),
        }
        Ok(true)
    }

    /// Most JSON is read without its schema, so one that the registry lacks does not matter.
    fn json_with_schema(
        &mut self,
        frame: &Frame<'_>,
        registry: &mut dyn Registry,
        row: &mut [Value],
    ) -> Result<bool, CodecError> {
        if !self.json_writers.contains_key(&frame.id) {
            let writer = match registry.get(&by_id(frame.id)) {
                Lookup::Found(found) => self.json_writer(found, registry)?,
                Lookup::Refused(_) => return Ok(self.json(frame.payload(), self.rules(), row, None)?),
                Lookup::Pending => return Err(CodecError::Pending),
            };
            if self.json_writers.len() == WRITERS_MAX {
                self.json_writers.pop_first();
            }
            self.json_writers.insert(frame.id, writer);
        }
        let writer = &self.json_writers[&frame.id];
        let rules = Rules { is_exact: true, ..self.rules() };
        if !writer.needs_schema
            && !writer.needs_completion
            && let Ok(is_present) =
                self.json(frame.payload(), Rules { refuses_quoted_decimals: true, ..rules }, row, None)
        {
            return Ok(is_present);
        }
        let text = str::from_utf8(frame.payload()).map_err(|_| DataError::new("the JSON is not UTF-8"))?;
        let mut node = Datum::from_json(text)?;
        let [declared, own] = &writer.versions;
        let mut read = || {
            json_schema::to_plain(&mut node, own, &writer.ty)?;
            if writer.needs_completion {
                json_schema::complete(&mut node, [declared, own], &writer.ty)?;
            }
            self.json(node.to_string().as_bytes(), rules, row, None)
        };
        read().map_err(|error| {
            let is_valid = match (writer.registered.schema.model(), Datum::from_json(text)) {
                (Model::Json(schema), Ok(node)) => schema.validate(&node).is_ok(),
                _ => false,
            };
            CodecError::Invalid(if is_valid { error.into_mismatch() } else { error })
        })
    }

    fn json_writer(&self, registered: Arc<Registered>, registry: &mut dyn Registry) -> Result<JsonWriter, CodecError> {
        registered.schema.check_rules(Usage::Read)?;
        let own = shape_of(&registered.schema, &self.format, None).unwrap_or(Shape::Unsupported);
        let declared = declared_shape(&self.format, registry)?.unwrap_or(Shape::Unsupported);
        let ty = if self.format.is_unwrapped { self.all[0].ty.clone() } else { SqlType::Struct(self.used.clone()) };
        let needs_schema = json_schema::needs_schema(&own, &ty);
        let needs_completion = json_schema::needs_completion([&declared, &own], &ty);
        Ok(JsonWriter { registered, versions: [declared, own], ty, needs_schema, needs_completion })
    }

    pub(super) fn rules(&self) -> Rules<'_> {
        let is_exact = self.format.is_exact;
        Rules { is_exact, refuses_micros: is_exact, twins: &self.twins, ..Rules::default() }
    }

    pub(super) fn json<'a>(
        &self,
        bytes: &'a [u8],
        rules: Rules<'a>,
        row: &mut [Value],
        visit: Option<&mut Visit<'_, 'a>>,
    ) -> Result<bool, DataError> {
        let mut reader = json::Reader::with_rules(bytes, rules)?;
        let is_present = if self.format.is_unwrapped {
            self.set_only(reader.value(&self.all[0].ty)?, row)
        } else {
            reader.object(&self.used, |index, value| row[self.used_slots[index]] = value, visit)?
        };
        reader.finish()?;
        Ok(is_present)
    }

    fn set_only(&self, value: Value, row: &mut [Value]) -> bool {
        let is_present = !value.is_null();
        if let Some(slot) = self.slots[0] {
            row[slot] = value;
        }
        is_present
    }

    fn delimited(&self, bytes: &[u8], row: &mut [Value]) -> Result<(), DataError> {
        if self.format.is_exact && str::from_utf8(bytes).is_err() {
            return Err(DataError::new("the line is not UTF-8"));
        }
        let count =
            delimited::read(&String::from_utf8_lossy(bytes), self.format.delimiter, |index, text, is_quoted| {
                if let Some(Some(slot)) = self.slots.get(index)
                    && (!text.is_empty() || is_quoted && self.format.nullable == super::Nullable::Optional)
                {
                    let field = &self.all[index];
                    row[*slot] = cast::parse_field(text, &field.ty).map_err(|error| error.within(&field.name))?;
                    if self.format.is_exact {
                        cast::require_millis(text, &field.ty).map_err(|error| error.within(&field.name))?;
                    }
                }
                Ok(())
            })?;
        if count != self.all.len() && !self.format.former_fields.contains(&count) {
            return Err(DataError::new(format!("expected {} fields, but found {count}", self.all.len())));
        }
        Ok(())
    }

    /// Decodes Avro or Protobuf, and passes the whole value to `inspect`.
    pub(super) fn decode_and_inspect(
        &mut self,
        bytes: &[u8],
        header: Option<&[u8]>,
        registry: &mut dyn Registry,
        row: &mut [Value],
        inspect: &mut dyn FnMut(&Datum, &Reading, &[Rename]),
    ) -> Result<bool, CodecError> {
        let frame = if self.format.kind.uses_registry() { Some(Frame::parse(bytes, header)?) } else { None };
        let (indexes, payload) = match &frame {
            Some(frame) if self.format.kind.is_protobuf() => frame.indexed_payload()?,
            Some(_) => (Vec::new(), bytes),
            None => (vec![0], bytes),
        };
        let key = (frame.map_or(SchemaId::Id(0), |frame| frame.id), indexes);
        if !self.writers.contains_key(&key) {
            let writer = self.writer(&key, registry)?;
            if self.writers.len() == WRITERS_MAX {
                self.writers.pop_first();
            }
            self.writers.insert(key.clone(), writer);
        }
        let writer = &self.writers[&key];
        let datum = match (writer.registered.schema.model(), frame) {
            (Model::Protobuf(schema), _) => schema.message_at(&key.1)?.decode(payload)?,
            (_, frame) => frame.map_or(Ok(Datum::Null), |frame| writer.registered.schema.decode(&frame))?,
        };
        inspect(&datum, &writer.reading, &writer.renames);
        Ok(self.convert(&datum, writer, row).map_err(DataError::into_mismatch)?)
    }

    fn writer(
        &self,
        (id, indexes): &(SchemaId, Vec<usize>),
        registry: &mut dyn Registry,
    ) -> Result<Writer, CodecError> {
        let own = if self.format.kind.uses_registry() { None } else { generate(&self.format, &self.all)? };
        let registered = match own {
            Some(schema) => Arc::new(Registered::new(*id, schema)),
            None => require(registry, &by_id(*id))?,
        };
        registered.schema.check_rules(Usage::Read)?;
        let ty = self.format.whole_type(&self.all);
        let reading = reading_of((&registered, indexes), &ty, &self.format, self.subject.as_deref(), registry)?;
        let has_all = |declared: Shape| matches!(declared, Shape::Union(branches) if branches.len() <= self.used.len());
        let ignores_branches = !declared_shape(&self.format, registry)?.is_some_and(has_all);
        let renames = Rename::of_shape(&shape_of(&registered.schema, &self.format, Some(indexes))?, &self.row_columns);
        Ok(Writer { registered, reading, renames, ignores_branches })
    }

    fn convert(&self, datum: &Datum, writer: &Writer, row: &mut [Value]) -> Result<bool, DataError> {
        if self.format.is_unwrapped {
            return Ok(self.set_only(read::read(datum, &writer.reading, &self.all[0].ty, self.format.is_exact)?, row));
        }
        let Some((datum, reading)) = read::select(datum, &writer.reading) else { return Ok(false) };
        let parts = match reading {
            Reading::Struct(parts) => parts,
            Reading::Unmatched if writer.ignores_branches => return Ok(true),
            Reading::Unmatched => return Err(read::unmatched(datum)),
            _ => return Err(DataError::new(format!("expected a record, but found {}", excerpt(datum)))),
        };
        for part in parts {
            if let Some(slot) = self.slots[part.slot] {
                row[slot] = read::read_part(datum, part, &self.all[part.slot], self.format.is_exact)?;
            }
        }
        Ok(true)
    }
}

/// Encodes the columns of a key or a value.
pub(crate) struct Encoder {
    format: Format,
    fields: Vec<Field>,
    schema: Option<(Arc<Registered>, Shape)>,
    keeps_nulls: bool,
}

impl Encoder {
    /// Uses the format's schema id, or registers a schema for the fields under `subject`. If the registry refuses that,
    /// it uses the latest schema that has the fields.
    pub(crate) fn new(
        format: &Format,
        fields: Vec<Field>,
        subject: &str,
        registry: &mut dyn Registry,
    ) -> Result<Self, CodecError> {
        let schema = match format.schema_id {
            Some(id) => Some(require(registry, &by_id(SchemaId::Id(id)))?),
            None => match generate(format, &fields)? {
                Some(schema) if format.kind.uses_registry() => {
                    Some(match require(registry, &Query::Register(submission(subject, &schema))) {
                        Err(refusal @ CodecError::Invalid(_)) => {
                            latest_with(format, &fields, subject, registry)?.ok_or(refusal)?
                        }
                        result => result?,
                    })
                }
                own => own.map(|schema| Arc::new(Registered::new(SchemaId::Id(0), schema))),
            },
        };
        Ok(Self::with_schema(format, fields, schema)?)
    }

    pub(crate) fn with_schema(
        format: &Format,
        fields: Vec<Field>,
        schema: Option<Arc<Registered>>,
    ) -> Result<Self, DataError> {
        schema.iter().try_for_each(|registered| registered.schema.check_rules(Usage::Write))?;
        let shape = schema.as_ref().map(|registered| shape_of(&registered.schema, format, None)).transpose()?;
        Ok(Self { format: format.clone(), fields, schema: schema.zip(shape), keeps_nulls: false })
    }

    /// Makes an exact format fail for a NULL that it would write as another value. That is for queries: in
    /// `INSERT INTO ... VALUES`, a column that is left out gets its default.
    pub(crate) fn keeping_nulls(self) -> Self {
        Self { keeps_nulls: self.format.is_exact && self.format.kind.is_protobuf(), ..self }
    }

    /// Fails if the result of [`Self::encode`] breaks a constraint of its JSON Schema.
    pub(crate) fn validate(&self, encoded: &[u8]) -> Result<(), DataError> {
        let Some((registered, _)) = &self.schema else { return Ok(()) };
        let Model::Json(schema) = registered.schema.model() else { return Ok(()) };
        Ok(schema.validate(&registered.schema.decode(&Frame::parse(encoded, None)?)?)?)
    }

    /// Appends the encoding. Returns false, and appends nothing, if the key or value is null.
    pub(crate) fn encode(&self, values: &[Value], out: &mut Vec<u8>) -> Result<bool, DataError> {
        let Some(first) = values.first() else { return Ok(false) };
        if first.is_null() && (self.format.is_unwrapped || self.format.kind == FormatKind::Kafka) {
            return Ok(false);
        }
        self.write(values, out).map(|()| true)
    }

    /// Appends the encoding of at least one value, even if it is NULL.
    pub(crate) fn write(&self, values: &[Value], out: &mut Vec<u8>) -> Result<(), DataError> {
        let first = &values[0];
        match (self.format.kind, &self.schema) {
            (FormatKind::Delimited, _) => delimited::write(values, &self.format, out),
            (FormatKind::Json, _) if self.format.is_unwrapped => {
                json::write(first, &self.fields[0].ty, Style::Record, out);
            }
            (FormatKind::Json, _) => json::write_object(values, &self.fields, Style::Record, out),
            (FormatKind::JsonSchema, Some((registered, shape))) => {
                registered.id.write(out);
                if self.format.is_unwrapped {
                    json_schema::write(first, &self.fields[0].ty, shape, out);
                } else {
                    json_schema::write_object(values, &self.fields, shape.view(Class::Struct), out);
                }
            }
            (kind, Some((registered, shape))) => {
                if self.keeps_nulls {
                    write::check_nulls(values, &self.fields, shape)?;
                }
                let datum = match shape.view(Class::Struct) {
                    shape @ (Shape::Struct(_) | Shape::Union(_)) if !self.format.is_unwrapped => {
                        write::write_struct(values, &self.fields, shape)?
                    }
                    _ => write::write(first, &self.fields[0].ty, shape)?,
                };
                match registered.schema.model() {
                    Model::Protobuf(schema) if !kind.uses_registry() => schema.message_at(&[0])?.encode(&datum, out)?,
                    _ => out.extend(registered.encode(self.format.full_name.as_deref(), &datum)?),
                }
            }
            (_, None) => kafka::write(first, out),
        }
        Ok(())
    }
}
