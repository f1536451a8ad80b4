//! Reads data with another schema than the one that wrote it.

use super::model::{AvroSchema, Field, Kind, Record, TypeId};
use crate::error::ValueError;
use crate::limits::Budget;
use crate::value::{Name, Value};

impl AvroSchema {
    /// Decodes a payload of `writer` to a value of this schema, by the specification's rules for schema resolution.
    pub fn decode_from(&self, writer: &Self, payload: &[u8]) -> Result<Value, ValueError> {
        let written = writer.decode(payload)?;
        let budget = Budget::new(1024 * 1024 + 16 * payload.len());
        Resolver { reader: self, writer, budget }.value(self.root, writer.root, &written)
    }

    /// Returns the default of one of this schema's fields, as [`Self::decode`] would return that value.
    pub fn default_of(&self, field: &Field) -> Result<Option<Value>, ValueError> {
        let Some(default) = &field.default else { return Ok(None) };
        let mut bytes = Vec::new();
        self.encode_type(field.type_id, default, &mut bytes)?;
        self.decode_type(field.type_id, &bytes, None).map(Some)
    }
}

struct Resolver<'a> {
    reader: &'a AvroSchema,
    writer: &'a AvroSchema,
    budget: Budget,
}

impl Resolver<'_> {
    /// The decoder has limited the depth of `value`.
    fn value(&mut self, reader_id: TypeId, writer_id: TypeId, value: &Value) -> Result<Value, ValueError> {
        if !self.budget.spend(1) {
            return Err(ValueError::too_large());
        }
        let reader = self.reader.kind(reader_id);
        let writer = self.writer.kind(writer_id);
        let mismatch = || ValueError::new(format!("{} cannot be read as {}", writer.label(), reader.label()));
        match (reader, writer, value) {
            (_, Kind::Union(branches), Value::Branch(index, inner)) => self.value(reader_id, branches[*index], inner),
            (Kind::Union(branches), ..) => self.branch(branches, writer_id, value)?.ok_or_else(mismatch),
            _ if !is_candidate(reader, writer) => Err(mismatch()),
            (Kind::Record(reader), Kind::Record(writer), Value::Object(fields)) => self.record(reader, writer, fields),
            (Kind::Array(reader), Kind::Array(writer), Value::Array(items)) => {
                items.iter().map(|item| self.value(*reader, *writer, item)).collect::<Result<_, _>>().map(Value::Array)
            }
            (Kind::Map(reader), Kind::Map(writer), Value::Map(entries)) => {
                let entry = |(key, item): &(Value, Value)| Ok((key.clone(), self.value(*reader, *writer, item)?));
                entries.iter().map(entry).collect::<Result<_, _>>().map(Value::Map)
            }
            (Kind::Enum(reader), _, Value::Enum(symbol)) => {
                let known = if reader.positions.contains_key(symbol) { Some(symbol) } else { reader.default.as_ref() };
                known.cloned().map(Value::Enum).ok_or_else(|| ValueError::new(format!("the reader lacks {symbol}")))
            }
            (Kind::Fixed(_, size), _, Value::Bytes(bytes)) if bytes.len() != *size => Err(mismatch()),
            (Kind::Float, _, Value::Int(number)) => Ok(Value::Float(*number as f32)),
            (Kind::Double, ..) => value.as_f64().map(Value::Double).ok_or_else(mismatch),
            (Kind::Bytes, _, Value::String(text)) => Ok(Value::Bytes(text.clone().into_bytes())),
            (Kind::String, _, Value::Bytes(bytes)) => Ok(Value::String(String::from_utf8_lossy(bytes).into_owned())),
            _ => Ok(value.clone()),
        }
    }

    /// Prefers the branch with the writer's own type.
    fn branch(&mut self, branches: &[TypeId], writer_id: TypeId, value: &Value) -> Result<Option<Value>, ValueError> {
        let writer = self.writer.kind(writer_id);
        let kind = |index: &usize| self.reader.kind(branches[*index]);
        let mut candidates: Vec<usize> =
            (0..branches.len()).filter(|index| is_candidate(kind(index), writer)).collect();
        candidates.sort_by_key(|index| kind(index).label() != writer.label());
        let mut result = Ok(None);
        for index in candidates {
            match self.value(branches[index], writer_id, value) {
                Ok(value) => return Ok(Some(Value::Branch(index, Box::new(value)))),
                Err(error) => result = result.and(Err(error)),
            }
        }
        result
    }

    fn record(&mut self, reader: &Record, writer: &Record, written: &[(Name, Value)]) -> Result<Value, ValueError> {
        let mut fields = Vec::with_capacity(reader.fields.len());
        for field in &reader.fields {
            let value = match writer.sources_of(field).first() {
                Some(&at) => self.value(field.type_id, writer.fields[at].type_id, &written[at].1),
                None => self.default(field),
            };
            fields.push((Name::clone(&field.name), value.map_err(|error| error.within(&field.name))?));
        }
        Ok(Value::Object(fields))
    }

    fn default(&mut self, field: &Field) -> Result<Value, ValueError> {
        let default = self.reader.default_of(field)?;
        let default = default.ok_or_else(|| ValueError::new("the field was not written, and has no default"))?;
        if self.budget.spend(1 + default.to_string().len() / 4) { Ok(default) } else { Err(ValueError::too_large()) }
    }
}

fn is_candidate(reader: &Kind, writer: &Kind) -> bool {
    let names_match = reader.name().zip(writer.name()).is_none_or(|(reader, writer)| reader.matches(writer));
    reader.promotes(writer) || reader.keyword() == writer.keyword() && names_match
}
