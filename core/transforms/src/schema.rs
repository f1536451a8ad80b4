//! The `SetSchemaMetadata` transform.

use std::sync::Arc;

use tidelog_config::Reader;
use tidelog_spi::definition::{Importance, Key, Type};
use tidelog_spi::{Datum, Kind, Schema, Value};

use crate::Change;
use crate::fields::{Fields, SchemaCache, fields, no_fields, put, read, structure};
use crate::settings::DEFAULTS;

pub(crate) const KEYS: &[Key] = &[
    Key::new("schema.name", Type::String, Importance::High, "The schema name to set."),
    Key::new("schema.version", Type::Int, Importance::High, "The schema version to set."),
    DEFAULTS,
];

pub(crate) fn set_schema_metadata(settings: &Reader<'_>) -> Option<Box<dyn Change>> {
    let name = settings.get("schema.name").map(str::to_owned);
    let version = settings.optional_number("schema.version", i32::MIN..=i32::MAX);
    if name.is_none() && !settings.is_set("schema.version") {
        let [name, version] = ["schema.name", "schema.version"].map(|key| settings.full_key(key));
        settings.fail("schema.name", format!("{name} and {version} are both missing: add at least one"));
    }
    Some(Box::new(SetSchemaMetadata {
        name,
        version,
        defaults: settings.flag_or(DEFAULTS.name, false),
        cache: SchemaCache::default(),
    }))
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
                _ => Err("cannot set schema metadata on schemaless data: use a converter with schemas".to_owned()),
            };
        };
        if !matches!(schema.kind, Kind::Struct(_)) {
            return Err(
                "schema metadata can be set only on structs: use a predicate to exclude other records".to_owned()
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
