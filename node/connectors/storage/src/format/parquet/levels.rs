//! Shreds a value into cells, and assembles it from them.

use std::sync::Arc;
use std::vec::IntoIter;

use bytes::Bytes;
use tidelog_spi::decimal::Decimal;
use tidelog_spi::{Kind, Value};

use super::columns::{Cell, Cursor, Scalar};
use super::native::DecimalType;
use super::schema::Node;

const CELLS_MAX: usize = 2_000_000;

impl Node {
    pub(super) fn shred(&self, value: &Value, repetition: i16, cells: &mut Vec<Cell>) -> Result<(), String> {
        let absent = |definition| {
            self.columns.clone().map(move |column| Cell { column, definition, repetition, scalar: None, form: None })
        };
        let repetition_of = |index| if index == 0 { repetition } else { self.depth + 1 };
        match (if self.is_optional { value } else { self.schema.or_default(value) }, &self.children[..]) {
            (Value::Null, _) if self.is_optional => cells.extend(absent(self.definition - 1)),
            (Value::Array(items), [_]) if items.is_empty() => cells.extend(absent(self.definition)),
            (Value::Map(entries), [_, _]) if entries.is_empty() => cells.extend(absent(self.definition)),
            (Value::Array(items), [element]) => {
                for (index, item) in items.iter().enumerate() {
                    element.shred(item, repetition_of(index), cells)?;
                }
            }
            (Value::Map(entries), [keys, values]) => {
                for (index, (key, value)) in entries.iter().enumerate() {
                    keys.shred(key, repetition_of(index), cells)?;
                    values.shred(value, repetition_of(index), cells)?;
                }
            }
            (Value::Struct(_, values), fields @ [_, ..]) => {
                fields.iter().zip(values).try_for_each(|(field, value)| field.shred(value, repetition, cells))?;
            }
            (value, _) => {
                let stored = match self.native {
                    Some(native) => native.store(value).map(|(scalar, form)| (scalar, Some(form))),
                    None => self.scalar(value).map(|scalar| (scalar, None)),
                };
                let (scalar, form) = stored.map_err(|cause| format!("column {:?}: {cause}", self.name))?;
                let (column, definition) = (self.columns.start, self.definition);
                cells.push(Cell { column, definition, repetition, scalar: Some(scalar), form });
            }
        }
        // Each null of a wide struct takes a cell in all of its columns, so a small record can have very many.
        if cells.len() > CELLS_MAX { Err(format!("it has more than {CELLS_MAX} Parquet values")) } else { Ok(()) }
    }

    fn scalar(&self, value: &Value) -> Result<Scalar, String> {
        Ok(match (value, &self.schema.kind) {
            (Value::Boolean(value), Kind::Boolean) => Scalar::Integer((*value).into()),
            (Value::Struct(..), Kind::Struct(_)) => Scalar::Integer(1),
            (Value::Float32(value), Kind::Float32) => Scalar::Float((*value).into()),
            (Value::Float64(value), Kind::Float64) => Scalar::Float(*value),
            (Value::String(text), Kind::String) => Scalar::Bytes(text.as_bytes().clone()),
            (Value::Bytes(bytes), Kind::Bytes) => {
                Scalar::Bytes(self.decimal.map_or_else(|| Ok(bytes.clone()), |decimal| decimal.store(bytes))?)
            }
            (Value::Null, _) => return Err("Parquet allows no null here".to_owned()),
            (value, _) => Scalar::Integer(value.as_i64().ok_or("the value does not match its schema")?),
        })
    }

    /// Reads the next value. Returns `None` at the end of the columns, or if they do not match the schema.
    pub(super) fn assemble(&self, cursors: &mut [Cursor], forms: &mut IntoIter<i32>) -> Option<Value> {
        let (definition, _) = cursors[self.columns.start].levels()?;
        let absent = match &self.schema.kind {
            _ if definition < self.definition => Some(Value::Null),
            Kind::Array(_) if definition == self.definition => Some(Value::Array(Vec::new())),
            Kind::Map(..) if definition == self.definition => Some(Value::Map(Vec::new())),
            _ => None,
        };
        if absent.is_some() {
            cursors[self.columns.clone()].iter_mut().for_each(Cursor::skip_absent);
            return absent;
        }
        Some(match (&self.schema.kind, &self.children[..]) {
            (_, []) => {
                let scalar = cursors[self.columns.start].next_scalar()?;
                match self.native {
                    Some(native) => native.restore(scalar, forms.next()?, &self.schema)?,
                    None => self.leaf(scalar)?,
                }
            }
            (Kind::Array(_), [element]) => Value::Array(self.repeated(cursors, |it| element.assemble(it, forms))?),
            (Kind::Map(..), [keys, values]) => {
                Value::Map(self.repeated(cursors, |it| keys.assemble(it, forms).zip(values.assemble(it, forms)))?)
            }
            (_, fields) => {
                let values = fields.iter().map(|field| field.assemble(cursors, forms)).collect::<Option<_>>()?;
                Value::Struct(Arc::clone(&self.schema), values)
            }
        })
    }

    fn repeated<T>(&self, cursors: &mut [Cursor], mut next: impl FnMut(&mut [Cursor]) -> Option<T>) -> Option<Vec<T>> {
        let mut items = vec![next(cursors)?];
        while cursors[self.columns.start].levels().is_some_and(|(_, repetition)| repetition > self.depth) {
            items.push(next(cursors)?);
        }
        Some(items)
    }

    fn leaf(&self, scalar: Scalar) -> Option<Value> {
        Some(match (scalar, &self.schema.kind) {
            (Scalar::Integer(value), Kind::Boolean) => Value::Boolean(value != 0),
            (Scalar::Integer(_), Kind::Struct(_)) => Value::Struct(Arc::clone(&self.schema), Vec::new()),
            (Scalar::Integer(value), Kind::Int8) => Value::Int8(value.try_into().ok()?),
            (Scalar::Integer(value), Kind::Int16) => Value::Int16(value.try_into().ok()?),
            (Scalar::Integer(value), Kind::Int32) => Value::Int32(value.try_into().ok()?),
            (Scalar::Integer(value), Kind::Int64) => Value::Int64(value),
            (Scalar::Float(value), Kind::Float32) => Value::Float32(value as f32),
            (Scalar::Float(value), Kind::Float64) => Value::Float64(value),
            (Scalar::Bytes(bytes), Kind::String) => Value::String(bytes.into()),
            (Scalar::Bytes(bytes), Kind::Bytes) => Value::Bytes(match self.decimal {
                Some(DecimalType { scale: scale @ ..0, .. }) => {
                    Decimal::from_bytes(&bytes, 0).ok()?.with_scale(scale)?.to_bytes().into()
                }
                _ => bytes,
            }),
            _ => return None,
        })
    }
}

impl DecimalType {
    pub(super) fn store(self, bytes: &[u8]) -> Result<Bytes, String> {
        let fits = |it: &Decimal| it.to_string().trim_start_matches('-').len() <= self.precision as usize;
        match Decimal::from_bytes(bytes, self.scale.min(0))?.with_scale(0).filter(fits) {
            Some(unscaled) => Ok(unscaled.to_bytes().into()),
            None => Err(format!(
                "the decimal has more than {} digits: raise the schema parameter connect.decimal.precision",
                self.precision
            )),
        }
    }
}
