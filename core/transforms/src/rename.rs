//! The `ReplaceField` transform.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidelog_config::Reader;
use tidelog_spi::definition::{Importance, Key, Type};
use tidelog_spi::{Datum, Field, Schema, Text, Value};

use crate::Change;
use crate::fields::{Fields, SchemaCache, fields, map, position, put, read, structure, unique, with_fields};
use crate::hidden::{Hidden, narrow, remove_at, schema_without};
use crate::near_miss::KEEP;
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
    KEEP,
    Key::new("blacklist", Type::List, Importance::Low, "Deprecated. The former name of exclude."),
    Key::new("whitelist", Type::List, Importance::Low, "Deprecated. The former name of include."),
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
    let names = |key| distinct(settings, key).into_iter().collect::<BTreeSet<_>>();
    let exclude = &names("exclude") | &names("blacklist");
    let include = names("include");
    let whitelist = names("whitelist");
    if !include.is_empty() && !whitelist.is_empty() && include != whitelist {
        settings.reject("whitelist", "differs from include, which is its new name: remove one of them");
    }
    let include = &include | &whitelist;
    Some(Box::new(ReplaceField {
        hidden: Hidden::new("exclude", &exclude, settings).with_included(include.clone()),
        narrowed: SchemaCache::default(),
        exclude,
        include,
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
    hidden: Hidden,
    /// The input schema without the excluded fields that are nested.
    narrowed: SchemaCache<Arc<Schema>>,
    /// Maps old names to new ones. `origins` is the inverse.
    renames: BTreeMap<String, String>,
    origins: BTreeMap<String, String>,
    defaults: bool,
    /// The output schema, and the input index of each of its fields.
    cache: SchemaCache<(Arc<Schema>, Vec<usize>)>,
}

impl Change for ReplaceField {
    fn hidden(&mut self) -> Option<&mut Hidden> {
        (!self.exclude.is_empty() || !self.include.is_empty()).then_some(&mut self.hidden)
    }

    fn change(&mut self, mut datum: Datum) -> Result<Datum, String> {
        if datum.value == Value::Null {
            return Ok(datum);
        }
        self.remove_nested(&mut datum)?;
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
    fn remove_nested(&mut self, datum: &mut Datum) -> Result<(), String> {
        let nested = self.hidden.nested(&datum.value);
        match &datum.value {
            _ if nested.is_empty() => {}
            Value::Struct(schema, _) => {
                let without =
                    |_: &Schema| Ok(nested.iter().fold(Arc::clone(schema), |it, (_, path)| schema_without(&it, path)));
                let output = self.narrowed.of(schema, without)?;
                narrow(&mut datum.value, output);
                datum.schema = Some(Arc::clone(output));
            }
            _ => nested.iter().for_each(|(_, path)| remove_at(&mut datum.value, path)),
        }
        Ok(())
    }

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
            // Kafka would fill the field from one that is excluded.
            let old = self.origins.get(&field.name).filter(|old| self.is_kept(old)).unwrap_or(&field.name);
            let taken = || {
                format!("field {:?} already exists and is the target of renaming {old:?}: rename it too", field.name)
            };
            position(schema, old).ok_or_else(taken)
        };
        let indices = kept.iter().map(index).collect::<Result<_, _>>()?;
        Ok((Arc::new(with_fields(schema, kept)?), indices))
    }
}
