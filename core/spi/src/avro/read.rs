//! Reads Avro's binary encoding into Connect's values. Strings and bytes share the memory of the input.

use std::sync::Arc;

use bytes::Bytes;
use tidelog_text::avro::{self, DecodeError};

use super::Encoding;
use crate::data::{Kind, Schema, Value};
use crate::mapping::MappingError;
use crate::size::{Budget, VALUE_BYTES};

/// Avro's binary encoding, with a position in it.
#[derive(Debug)]
pub struct Input<'a> {
    all: &'a Bytes,
    rest: &'a [u8],
}

impl<'a> Input<'a> {
    /// Starts at `offset`, which must not be past the end.
    pub fn new(all: &'a Bytes, offset: usize) -> Self {
        Self { all, rest: &all[offset..] }
    }

    /// Returns whether everything has been read.
    pub fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    /// Reads an `int` or a `long`.
    pub fn long(&mut self) -> Result<i64, MappingError> {
        Ok(avro::read_long(&mut self.rest)?)
    }

    /// Reads `bytes` or a `string`.
    pub fn bytes(&mut self) -> Result<Bytes, MappingError> {
        Ok(self.all.slice_ref(avro::read_bytes(&mut self.rest)?))
    }

    /// Reads a `fixed`.
    pub fn fixed(&mut self, length: usize) -> Result<Bytes, MappingError> {
        Ok(self.all.slice_ref(avro::read_fixed(&mut self.rest, length)?))
    }

    fn integer<T: TryFrom<i64>>(&mut self) -> Result<T, MappingError> {
        let number = self.long()?;
        T::try_from(number).map_err(|_| MappingError::new(format_args!("{number} is out of the range of its type")))
    }

    /// Reads the position of a symbol or a branch.
    fn index(&mut self, count: usize) -> Result<usize, MappingError> {
        let index = self.long()?;
        let valid = usize::try_from(index).ok().filter(|index| *index < count);
        valid.ok_or_else(|| MappingError::new(format!("the value selects alternative {index}, but there are {count}")))
    }
}

impl From<DecodeError> for MappingError {
    #[cold]
    fn from(error: DecodeError) -> Self {
        match error {
            DecodeError::NegativeLength { .. } => Self::new("the value has a negative length"),
            DecodeError::Truncated { length, left } => {
                Self::new(format_args!("the value is truncated: it needs {length} bytes, and has {left}"))
            }
            _ => Self::new("the value is truncated, or has an invalid number"),
        }
    }
}

impl Encoding {
    /// Reads one value of the schema that this encoding was made for, and charges it to `budget`.
    ///
    /// # Errors
    ///
    /// Fails if the input is not such a value, or if the value is too large.
    pub fn read(
        &self,
        input: &mut Input<'_>,
        schema: Option<&Arc<Schema>>,
        budget: &mut Budget,
    ) -> Result<Value, MappingError> {
        let mut reader = Reader { input, budget };
        match schema {
            Some(schema) => reader.value(self, schema),
            None => reader.anything(0),
        }
    }
}

struct Reader<'r, 'a> {
    input: &'r mut Input<'a>,
    budget: &'r mut Budget,
}

impl Reader<'_, '_> {
    fn value(&mut self, encoding: &Encoding, schema: &Arc<Schema>) -> Result<Value, MappingError> {
        let value = match (encoding, &schema.kind) {
            (Encoding::Primitive, kind) => return self.primitive(kind),
            (Encoding::Single { null, value }, _) => {
                if Some(self.input.index(1 + usize::from(null.is_some()))?) != *null {
                    return self.value(value, schema);
                }
                return self.null(schema);
            }
            (Encoding::Null, _) => return self.null(schema),
            (Encoding::Union(branches), _) => return self.union(branches, schema),
            (Encoding::Record(encodings), Kind::Struct(fields)) => {
                let mut values = Vec::with_capacity(fields.len());
                for (encoding, field) in encodings.iter().zip(fields) {
                    self.budget.charge(field.name.len())?;
                    values.push(self.value(encoding, &field.schema).map_err(|error| error.within(&field.name))?);
                }
                Value::Struct(Arc::clone(schema), values)
            }
            (Encoding::Fixed(size), _) => {
                let bytes = self.input.fixed(*size)?;
                Value::Bytes(self.charged(bytes)?)
            }
            (Encoding::Enum(symbols), _) => {
                let symbol = &symbols[self.input.index(symbols.len())?];
                Value::String(self.charged(symbol.as_bytes().clone())?.into())
            }
            (Encoding::Array(encoding), Kind::Array(items)) => {
                Value::Array(self.blocks(|it| it.value(encoding, items))?)
            }
            (Encoding::Map(encoding), Kind::Map(_, values)) => {
                Value::Map(self.blocks(|it| Ok((it.primitive(&Kind::String)?, it.value(encoding, values)?)))?)
            }
            (Encoding::Entries(pair), Kind::Map(keys, values)) => {
                Value::Map(self.blocks(|it| Ok((it.value(&pair[0], keys)?, it.value(&pair[1], values)?)))?)
            }
            _ => return Err(MappingError::new("the encoding was made for another schema")),
        };
        self.budget.charge(VALUE_BYTES)?;
        Ok(value)
    }

    fn null(&mut self, schema: &Schema) -> Result<Value, MappingError> {
        self.budget.charge_value(&Value::Null, Some(schema))?;
        Ok(Value::Null)
    }

    fn primitive(&mut self, kind: &Kind) -> Result<Value, MappingError> {
        self.budget.charge(VALUE_BYTES)?;
        Ok(match kind {
            Kind::Boolean => Value::Boolean(avro::read_array(&mut self.input.rest)? == [1]),
            Kind::Int8 => Value::Int8(self.input.integer()?),
            Kind::Int16 => Value::Int16(self.input.integer()?),
            Kind::Int32 => Value::Int32(self.input.integer()?),
            Kind::Int64 => Value::Int64(self.input.long()?),
            Kind::Float32 => Value::Float32(f32::from_le_bytes(avro::read_array(&mut self.input.rest)?)),
            Kind::Float64 => Value::Float64(f64::from_le_bytes(avro::read_array(&mut self.input.rest)?)),
            _ => {
                let bytes = self.input.bytes()?;
                let bytes = self.charged(bytes)?;
                if matches!(kind, Kind::String) { Value::String(bytes.into()) } else { Value::Bytes(bytes) }
            }
        })
    }

    fn charged(&mut self, bytes: Bytes) -> Result<Bytes, MappingError> {
        self.budget.charge(bytes.len())?;
        Ok(bytes)
    }

    fn union(&mut self, branches: &[Encoding], schema: &Arc<Schema>) -> Result<Value, MappingError> {
        let selected = self.input.index(branches.len())?;
        let Kind::Struct(fields) = &schema.kind else { return self.null(schema) };
        if branches[selected] == Encoding::Null {
            return self.null(schema);
        }
        let others = branches.iter().enumerate().filter(|(_, branch)| **branch != Encoding::Null);
        let values = others.zip(fields).map(|((index, branch), field)| {
            self.budget.charge(field.name.len())?;
            if index == selected { self.value(branch, &field.schema) } else { self.null(&field.schema) }
        });
        Ok(Value::Struct(Arc::clone(schema), values.collect::<Result<_, _>>()?))
    }

    fn anything(&mut self, depth: usize) -> Result<Value, MappingError> {
        MappingError::check_depth(depth)?;
        self.budget.charge(VALUE_BYTES)?;
        let mut value = Value::Null;
        for kind in [Kind::Boolean, Kind::Bytes, Kind::Float64, Kind::Float32, Kind::Int32, Kind::Int64, Kind::String] {
            if self.input.index(2)? == 1 {
                value = self.primitive(&kind)?;
            }
        }
        if self.input.index(2)? == 1 {
            value = Value::Array(self.blocks(|it| it.anything(depth + 1))?);
        }
        if self.input.index(2)? == 1 {
            value = Value::Map(self.blocks(|it| Ok((it.anything(depth + 1)?, it.anything(depth + 1)?)))?);
        }
        Ok(value)
    }

    /// Reads the items of an array or map.
    fn blocks<T>(&mut self, item: impl Fn(&mut Self) -> Result<T, MappingError>) -> Result<Vec<T>, MappingError> {
        let mut items = Vec::new();
        while let count @ 1.. = avro::read_block_count(&mut self.input.rest)? {
            for _ in 0..count {
                items.push(item(self)?);
            }
        }
        Ok(items)
    }
}
