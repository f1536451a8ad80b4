//! Reads Avro's binary encoding.

use super::decimal::Decimal;
use super::model::{AvroSchema, Kind, TypeId};
use crate::error::ValueError;
use crate::json::JsonStyle;
use crate::limits::{Budget, VALUE_DEPTH_MAX, name_steps};
use crate::value::{Name, Value};
use crate::varint;

impl AvroSchema {
    /// Decodes a value that was written with this schema. As in Java, bytes after the value are ignored.
    pub fn decode(&self, payload: &[u8]) -> Result<Value, ValueError> {
        self.decode_type(self.root, payload, None)
    }

    /// Like [`Self::decode`], but returns only JSON's types.
    pub fn decode_json(&self, payload: &[u8], style: JsonStyle) -> Result<Value, ValueError> {
        self.decode_type(self.root, payload, Some(style))
    }

    pub(super) fn decode_type(&self, id: TypeId, input: &[u8], style: Option<JsonStyle>) -> Result<Value, ValueError> {
        Decoder { schema: self, input, style, budget: Budget::for_payload(input) }.value(id, 0)
    }
}

/// Converts bytes to Avro's JSON, in which each character stands for one byte.
pub(crate) fn bytes_to_json(bytes: &[u8]) -> Value {
    Value::String(bytes.iter().copied().map(char::from).collect())
}

struct Decoder<'a> {
    schema: &'a AvroSchema,
    input: &'a [u8],
    style: Option<JsonStyle>,
    budget: Budget,
}

impl<'a> Decoder<'a> {
    fn value(&mut self, id: TypeId, depth: usize) -> Result<Value, ValueError> {
        if depth > VALUE_DEPTH_MAX {
            return Err(ValueError::too_deep());
        }
        self.spend(1)?;
        match self.schema.kind(id) {
            Kind::Array(item) => self.blocks(|decoder| decoder.value(*item, depth + 1)).map(Value::Array),
            Kind::Map(item) => {
                let entry = |decoder: &mut Self| Ok((decoder.string()?, decoder.value(*item, depth + 1)?));
                self.blocks(entry).map(Value::Map)
            }
            Kind::Union(branches) => self.branch(branches, depth),
            Kind::Record(record) => {
                let mut fields = Vec::with_capacity(record.fields.len());
                for field in &record.fields {
                    self.spend(name_steps(&field.name))?;
                    let value = self.value(field.type_id, depth + 1).map_err(|error| error.within(&field.name))?;
                    fields.push((Name::clone(&field.name), value));
                }
                Ok(Value::Object(fields))
            }
            scalar => self.scalar(id, scalar),
        }
    }

    fn scalar(&mut self, id: TypeId, kind: &Kind) -> Result<Value, ValueError> {
        Ok(match kind {
            Kind::Boolean => Value::Bool(self.array::<1>()? == [1]),
            Kind::Int => {
                let number = self.long()?;
                i32::try_from(number).map_err(|_| ValueError::new(format!("{number} is too large for an int")))?;
                Value::Int(number)
            }
            Kind::Long => Value::Int(self.long()?),
            Kind::Float => Value::Float(f32::from_le_bytes(self.array()?)),
            Kind::Double => Value::Double(f64::from_le_bytes(self.array()?)),
            Kind::String => self.string()?,
            Kind::Bytes | Kind::Fixed(..) => {
                let length = if let Kind::Fixed(_, size) = kind { *size as i64 } else { self.long()? };
                let bytes = self.take(length)?;
                match self.style {
                    None => Value::Bytes(bytes.to_vec()),
                    Some(JsonStyle::Standard) => bytes_to_json(bytes),
                    Some(JsonStyle::Plain) => Decimal::of(self.schema.get(id))
                        .and_then(|decimal| decimal.to_number(bytes))
                        .unwrap_or_else(|| bytes_to_json(bytes)),
                }
            }
            Kind::Enum(enumeration) => {
                let symbol = &enumeration.symbols[self.index(enumeration.symbols.len(), "symbol")?];
                self.spend(name_steps(symbol))?;
                Value::Enum(Name::clone(symbol))
            }
            _ => Value::Null,
        })
    }

    fn branch(&mut self, branches: &[TypeId], depth: usize) -> Result<Value, ValueError> {
        let index = self.index(branches.len(), "union branch")?;
        let value = self.value(branches[index], depth + 1)?;
        Ok(match self.style {
            None => Value::Branch(index, Box::new(value)),
            Some(JsonStyle::Standard) if value != Value::Null => {
                let label = self.schema.kind(branches[index]).label();
                self.spend(name_steps(label))?;
                Value::Object(vec![(label.into(), value)])
            }
            Some(_) => value,
        })
    }

    /// Reads the items of an array or map. A count reserves no memory, because it may be wrong.
    fn blocks<T>(&mut self, item: impl Fn(&mut Self) -> Result<T, ValueError>) -> Result<Vec<T>, ValueError> {
        let mut items = Vec::new();
        loop {
            let count = self.long()?;
            if count == 0 {
                return Ok(items);
            }
            if count < 0 {
                // The size of the block in bytes follows.
                self.long()?;
            }
            for _ in 0..count.unsigned_abs() {
                items.push(item(self).map_err(|error| error.within(items.len()))?);
            }
        }
    }

    fn spend(&mut self, steps: usize) -> Result<(), ValueError> {
        if self.budget.spend(steps) { Ok(()) } else { Err(ValueError::too_large()) }
    }

    fn long(&mut self) -> Result<i64, ValueError> {
        varint::read_zigzag(&mut self.input)
    }

    fn index(&mut self, count: usize, what: &str) -> Result<usize, ValueError> {
        let index = self.long()?;
        let valid = usize::try_from(index).ok().filter(|index| *index < count);
        valid.ok_or_else(|| ValueError::new(format!("the value selects {what} {index}, but the schema has {count}")))
    }

    /// As in Java, invalid UTF-8 becomes replacement characters.
    fn string(&mut self) -> Result<Value, ValueError> {
        let length = self.long()?;
        Ok(Value::String(String::from_utf8_lossy(self.take(length)?).into_owned()))
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], ValueError> {
        Ok(self.take(N as i64)?.try_into().expect("the slice has the requested length"))
    }

    fn take(&mut self, length: i64) -> Result<&'a [u8], ValueError> {
        let input = self.input;
        let Some((taken, rest)) = usize::try_from(length).ok().and_then(|length| input.split_at_checked(length)) else {
            let left = input.len();
            return Err(ValueError::new(format!(
                "the value is truncated: it needs {length} bytes, and {left} are left"
            )));
        };
        self.input = rest;
        Ok(taken)
    }
}
