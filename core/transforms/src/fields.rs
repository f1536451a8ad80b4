//! Helpers for accessing the fields of structs and of schemaless maps.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidelog_spi::{Datum, Field, Kind, Schema, Text, Value};

/// The size of each schema cache, the same as in Kafka's transforms.
const SCHEMAS_MAX: usize = 16;

/// How errors describe a string, a number or another plain value.
pub(crate) const WITHOUT_FIELDS: &str = "a value without fields";

/// The entries of a map without a schema.
pub(crate) type Entries = Vec<(Value, Value)>;

/// A value with fields.
pub(crate) enum Fields {
    /// A struct with a schema.
    Struct(Arc<Schema>, Vec<Value>),
    /// A schemaless map.
    Map(Entries),
}

impl Fields {
    /// Extracts the fields of a datum.
    ///
    /// # Errors
    ///
    /// Fails unless the datum is a struct with a schema or a map without one.
    pub(crate) fn of(datum: Datum) -> Result<Self, String> {
        match (datum.schema, datum.value) {
            (None, Value::Map(entries)) => Ok(Self::Map(entries)),
            (Some(schema), Value::Struct(own, values)) if fields(&own).len() == values.len() => {
                // The two schemas are normally identical. If they are not, the struct's own schema describes its
                // values.
                let schema = if Arc::ptr_eq(&schema, &own) || schema.kind == own.kind { schema } else { own };
                Ok(Self::Struct(schema, values))
            }
            (_, value) => Err(no_fields(&value)),
        }
    }
}

/// Returns the error for a value that has no fields.
pub(crate) fn no_fields(value: &Value) -> String {
    let kind = match value {
        Value::Null => "null",
        Value::Map(_) => "a map with a schema",
        Value::Struct(..) => "a struct without a schema",
        _ => WITHOUT_FIELDS,
    };
    format!("expected a struct or a schemaless map, but found {kind}: use a predicate to exclude such records")
}

/// Builds a struct datum.
pub(crate) fn structure(schema: Arc<Schema>, values: Vec<Value>) -> Datum {
    Datum { schema: Some(Arc::clone(&schema)), value: Value::Struct(schema, values) }
}

/// Builds a schemaless map datum.
pub(crate) fn map(entries: Entries) -> Datum {
    Datum { schema: None, value: Value::Map(entries) }
}

/// Returns the fields of a struct schema, or an empty slice for any other schema.
pub(crate) fn fields(schema: &Schema) -> &[Field] {
    if let Kind::Struct(fields) = &schema.kind { fields } else { &[] }
}

/// Returns the index of a field.
pub(crate) fn position(schema: &Schema, name: &str) -> Option<usize> {
    fields(schema).iter().position(|field| field.name == name)
}

/// Returns `value`, replacing null with the field's default if `defaults` is set.
pub(crate) fn read(field: &Field, value: Value, defaults: bool) -> Value {
    match (value, &field.schema.default) {
        (Value::Null, Some(default)) if defaults => default.clone(),
        (value, _) => value,
    }
}

/// Validates a value for a field.
///
/// # Errors
///
/// Fails if the value is null and the field is required.
pub(crate) fn put(field: &Field, value: Value) -> Result<Value, String> {
    if value == Value::Null && !field.schema.optional {
        return Err(format!("required field {:?} is null: give it a value before this transform", field.name));
    }
    Ok(value)
}

/// Copies a schema's metadata to a required schema of type `kind` with no default.
pub(crate) fn named_as(schema: &Schema, kind: Kind) -> Schema {
    Schema { kind, optional: false, default: None, ..schema.clone() }
}

/// Like [`named_as`], for a struct with these fields.
///
/// # Errors
///
/// Fails if a field name is empty or duplicated.
pub(crate) fn with_fields(schema: &Schema, fields: Vec<Field>) -> Result<Schema, String> {
    let mut known = BTreeSet::new();
    for field in &fields {
        if field.name.is_empty() {
            return Err("the output would have a field with an empty name: give it a name".to_owned());
        }
        if !known.insert(field.name.as_str()) {
            return Err(format!("the output would have two fields named {:?}: rename one of them", field.name));
        }
    }
    Ok(named_as(schema, Kind::Struct(fields)))
}

/// Returns the value of the last entry with this name.
pub(crate) fn get<'a>(entries: &'a [(Value, Value)], name: &str) -> Option<&'a Value> {
    entries.iter().rev().find(|(key, _)| is(key, name)).map(|(_, value)| value)
}

/// Replaces the entry with this name, or appends one.
pub(crate) fn set(entries: &mut Entries, name: &str, value: Value) {
    match entries.iter_mut().rev().find(|(key, _)| is(key, name)) {
        Some((_, old)) => *old = value,
        None => entries.push((key(name), value)),
    }
}

/// Converts a field name to a map key.
pub(crate) fn key(name: &str) -> Value {
    Value::String(Text::from(name))
}

/// Returns whether `key` is the string `name`.
pub(crate) fn is(key: &Value, name: &str) -> bool {
    matches!(key, Value::String(key) if key.as_bytes() == name.as_bytes())
}

/// Removes duplicate names. A duplicate keeps its first position and takes the last value.
pub(crate) fn unique(all: impl Iterator<Item = (Text, Value)>) -> Entries {
    let mut known = BTreeMap::new();
    let mut entries: Entries = Vec::with_capacity(all.size_hint().1.unwrap_or_default());
    for (name, value) in all {
        let at = *known.entry(name.clone()).or_insert(entries.len());
        match entries.get_mut(at) {
            Some((_, old)) => *old = value,
            None => entries.push((Value::String(name), value)),
        }
    }
    entries
}

/// Caches a result per input schema, because most records share a schema.
#[derive(Debug)]
pub(crate) struct SchemaCache<T>(Vec<(Arc<Schema>, T)>);

impl<T> Default for SchemaCache<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T> SchemaCache<T> {
    /// Returns the cached result for `schema`, computing it if necessary.
    pub(crate) fn of(
        &mut self,
        schema: &Arc<Schema>,
        make: impl FnOnce(&Schema) -> Result<T, String>,
    ) -> Result<&T, String> {
        self.of_mut(schema, make).map(|result| &*result)
    }

    /// Like [`Self::of`], for a result that the caller updates.
    pub(crate) fn of_mut(
        &mut self,
        schema: &Arc<Schema>,
        make: impl FnOnce(&Schema) -> Result<T, String>,
    ) -> Result<&mut T, String> {
        let known = self.0.iter().position(|(known, _)| Arc::ptr_eq(known, schema));
        let at = match known.or_else(|| self.0.iter().position(|(known, _)| known == schema)) {
            Some(at) => at,
            None => {
                let output = make(schema)?;
                if self.0.len() == SCHEMAS_MAX {
                    self.0.remove(0);
                }
                self.0.push((Arc::clone(schema), output));
                self.0.len() - 1
            }
        };
        Ok(&mut self.0[at].1)
    }
}
