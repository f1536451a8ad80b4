//! Reads the fields of Debezium's change event envelope.

use std::sync::Arc;

use tidelog_config::Reader;
use tidelog_spi::{Field, Schema, Value};

use crate::fields::{fields, named_as, position};

/// Returns whether a schema describes change events. Debezium decides this by the name alone.
pub(crate) fn is_envelope(schema: &Schema) -> bool {
    schema.name.as_deref().is_some_and(|name| name.ends_with(".Envelope"))
}

/// Returns the index of a field that the envelope must have.
pub(crate) fn require(envelope: &Schema, name: &str) -> Result<usize, String> {
    position(envelope, name).ok_or_else(|| {
        format!("the change event has no field {name:?}: check add.fields, add.headers and earlier transforms")
    })
}

/// An item of `add.fields` or `add.headers`, written as `[struct.]field[:name]`.
#[derive(Debug)]
pub(crate) struct Selector {
    /// The struct of the envelope that is searched before the envelope itself.
    parent: Option<String>,
    pub(crate) field: String,
    /// The name of the new field or header, including the prefix.
    pub(crate) name: String,
}

impl Selector {
    /// Reads the list under `key`, with the prefix under `key.prefix`.
    pub(crate) fn list(settings: &Reader<'_>, key: &str) -> Vec<Self> {
        let prefix = settings.get(&format!("{key}.prefix")).unwrap_or_default();
        let parse = |item| {
            Self::parse(item, prefix).ok_or_else(|| format!("has the invalid item {item:?}: use [struct.]field[:name]"))
        };
        settings.parse(key, |_| settings.list(key).into_iter().map(parse).collect()).unwrap_or_default()
    }

    fn parse(item: &str, prefix: &str) -> Option<Self> {
        let (path, name) = match item.split(':').collect::<Vec<_>>()[..] {
            [path] | [path, ""] => (path, path.replace('.', "_")),
            [path, name] => (path, name.to_owned()),
            _ => return None,
        };
        let (parent, field) = match path.split('.').collect::<Vec<_>>()[..] {
            ["op" | "ts_ms" | "ts_us" | "ts_ns"] => (None, path),
            ["id" | "total_order" | "data_collection_order"] => (Some("transaction"), path),
            [field] => (Some("source"), field),
            [parent, field] => (Some(parent), field),
            _ => return None,
        };
        Some(Self { parent: parent.map(str::to_owned), field: field.to_owned(), name: format!("{prefix}{name}") })
    }

    /// Finds the field in an envelope's schema. Returns `None` if it does not exist, and fails if its struct does not.
    pub(crate) fn resolve(&self, envelope: &Schema) -> Result<Option<Selected>, String> {
        let parent = self.parent.as_deref().map(|name| require(envelope, name)).transpose()?;
        let find = |schema: &Schema, parent| {
            let index = position(schema, &self.field)?;
            let input = &fields(schema)[index].schema;
            let schema = Arc::new(named_as(input, input.kind.clone()).optional());
            Some(Selected { parent, index, output: Field { name: self.name.clone(), schema } })
        };
        Ok(parent.and_then(|at| find(&fields(envelope)[at].schema, parent)).or_else(|| find(envelope, None)))
    }
}

/// The location of a selected field in the envelopes of one schema.
#[derive(Debug)]
pub(crate) struct Selected {
    parent: Option<usize>,
    index: usize,
    /// The name and schema of the new field or header.
    pub(crate) output: Field,
}

impl Selected {
    /// Returns the field's value, or null if its struct is null.
    pub(crate) fn value(&self, envelope: &[Value]) -> Value {
        let values = match self.parent.map(|at| envelope.get(at)) {
            None => envelope,
            Some(Some(Value::Struct(_, values))) => values,
            Some(_) => return Value::Null,
        };
        values.get(self.index).cloned().unwrap_or_default()
    }
}
