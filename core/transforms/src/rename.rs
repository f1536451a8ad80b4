//! The `ReplaceField` transform.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidelog_config::Reader;
use tidelog_spi::definition::{Importance, Key, Type};
use tidelog_spi::{Datum, Field, Schema, Text, Value};

use crate::Change;
use crate::fields::{Fields, SchemaCache, fields, map, position, put, read, structure, unique, with_fields};
use crate::settings::{DEFAULTS, all_items, distinct};

pub(crate) const KEYS: &[Key] = &[
    Key::new("exclude", Type::List, Importance::Medium, "The fields to remove. Takes precedence over include.").or(""),
    Key::new("include", Type::List, Importance::Medium, "The fields to keep. If set, all other fields are removed.")
        .or(""),
    Key::new(
        "renames",
        Type::List,
        Importance::Medium,
        "The fields to rename, as a comma-separated list of OLD:NEW pairs.",
    )
    .or(""),
    DEFAULTS,
];

pub(crate) fn replace_field(settings: &Reader<'_>) -> Option<Box<dyn Change>> {
    let mut renames = BTreeMap::new();
    for item in all_items(settings, "renames") {
        let names = item.split_once(':').filter(|(_, new)| !new.is_empty() && !new.contains(':'));
        let Some((old, new)) = names else {
            settings.reject("renames", "is invalid: must be a comma-separated list of OLD:NEW pairs");
            break;
        };
        renames.insert(old.to_owned(), new.to_owned());
    }
    Some(Box::new(ReplaceField {
        exclude: distinct(settings, "exclude").into_iter().collect(),
        include: distinct(settings, "include").into_iter().collect(),
        origins: renames.iter().map(|(old, new)| (new.clone(), old.clone())).collect(),
        renames,
        defaults: settings.flag_or(DEFAULTS.name, false),
        cache: SchemaCache::default(),
    }))
}

#[derive(Debug)]
struct ReplaceField {
    exclude: BTreeSet<String>,
    include: BTreeSet<String>,
    /// Maps old names to new ones. `origins` is the inverse.
    renames: BTreeMap<String, String>,
    origins: BTreeMap<String, String>,
    defaults: bool,
    /// The output schema, and the input index of each of its fields.
    cache: SchemaCache<(Arc<Schema>, Vec<usize>)>,
}

impl Change for ReplaceField {
    fn change(&mut self, datum: Datum) -> Result<Datum, String> {
        if datum.value == Value::Null {
            return Ok(datum);
        }
        match Fields::of(datum)? {
            Fields::Map(entries) => {
                let entry = |(key, value)| {
                    let Value::String(key) = key else { return None };
                    let name = key.to_str();
                    let new = self.renames.get(&*name).map(|new| Text::from(new.as_str()));
                    self.is_kept(&name).then(|| (new.unwrap_or_else(|| key.clone()), value))
                };
                Ok(map(unique(entries.into_iter().filter_map(entry))))
            }
            Fields::Struct(schema, mut values) => {
                let mut cache = std::mem::take(&mut self.cache);
                let result = cache.of(&schema, |schema| self.schema(schema)).and_then(|(output, indices)| {
                    let value = |at: &usize| {
                        let field = &fields(&schema)[*at];
                        put(field, read(field, std::mem::take(&mut values[*at]), self.defaults))
                    };
                    Ok(structure(Arc::clone(output), indices.iter().map(value).collect::<Result<_, _>>()?))
                });
                self.cache = cache;
                result
            }
        }
    }
}

impl ReplaceField {
    fn is_kept(&self, name: &str) -> bool {
        !self.exclude.contains(name) && (self.include.is_empty() || self.include.contains(name))
    }

    fn schema(&self, schema: &Schema) -> Result<(Arc<Schema>, Vec<usize>), String> {
        let kept: Vec<Field> = fields(schema)
            .iter()
            .filter(|field| self.is_kept(&field.name))
            .map(|field| Field {
                name: self.renames.get(&field.name).unwrap_or(&field.name).clone(),
                schema: Arc::clone(&field.schema),
            })
            .collect();
        let index = |field: &Field| {
            let old = self.origins.get(&field.name).unwrap_or(&field.name);
            let taken = || {
                format!("field {:?} already exists and is the target of renaming {old:?}: rename it too", field.name)
            };
            position(schema, old).ok_or_else(taken)
        };
        let indices = kept.iter().map(index).collect::<Result<_, _>>()?;
        Ok((Arc::new(with_fields(schema, kept)?), indices))
    }
}
