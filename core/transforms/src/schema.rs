//! The `SetSchemaMetadata` transform.

use std::sync::Arc;

use tidelog_spi::definition::{Importance, Key, Type};
use tidelog_spi::{Datum, Kind, Schema, Value};

use crate::Change;
use crate::fields::{Fields, SchemaCache, fields, no_fields, put, read, structure};
use crate::settings::{DEFAULTS, Settings};

pub(crate) const KEYS: &[Key] = &[
    Key::new("schema.name", Type::String, Importance::High, "What the schema is called."),
    Key::new("schema.version", Type::Int, Importance::High, "Its version."),
    DEFAULTS,
];

pub(crate) fn set_schema_metadata(settings: &Settings<'_>) -> Result<Box<dyn Change>, String> {
    let name = settings.get("schema.name").map(str::to_owned);
    let version = settings.get("schema.version").map(str::parse).transpose();
    let version = version.map_err(|_| settings.invalid("schema.version", "is no whole number of 32 bits: set one"))?;
    if name.is_none() && version.is_none() {
        return Err(format!("{0}schema.name and {0}schema.version are missing: add one", settings.prefix));
    }
    Ok(Box::new(SetSchemaMetadata { name, version, defaults: settings.defaults()?, cache: SchemaCache::default() }))
}

#[derive(Debug)]
struct SetSchemaMetadata {
    name: Option<String>,
    version: Option<i32>,
    defaults: bool,
    cache: SchemaCache<Arc<Schema>>,
}

impl Change for SetSchemaMetadata {
    fn change(&mut self, datum: Datum) -> Result<Datum, String> {
        let Some(schema) = datum.schema.clone() else {
            return match datum.value {
                Value::Null => Ok(datum),
                _ => Err("it has no schema to be named: use a converter with schemas".to_owned()),
            };
        };
        if !matches!(schema.kind, Kind::Struct(_)) {
            return Err(
                "its schema is of no struct, and only those are named: use a predicate for such records".to_owned()
            );
        }
        let output = self.cache.of(&schema, |schema| {
            Ok(Arc::new(Schema {
                name: self.name.clone().or_else(|| schema.name.clone()),
                version: self.version.or(schema.version),
                ..schema.clone()
            }))
        })?;
        if datum.value == Value::Null {
            return Ok(Datum { schema: Some(Arc::clone(output)), value: Value::Null });
        }
        let Fields::Struct(_, values) = Fields::of(datum)? else { return Err(no_fields(&Value::Null)) };
        let value = |(field, value)| put(field, read(field, value, self.defaults));
        let values = fields(output).iter().zip(values).map(value).collect::<Result<_, _>>()?;
        Ok(structure(Arc::clone(output), values))
    }
}
