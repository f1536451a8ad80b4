//! Debezium's `ByLogicalTableRouter`, which sends the change events of several tables to one topic. Debezium's newer
//! name for it is `ToLogicalTopicRouter`.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;

use tidelog_config::Reader;
use tidelog_pattern::{Mode, Rewrite};
use tidelog_spi::definition::{Importance, Key, Type};
use tidelog_spi::{Datum, Field, Kind, Schema, Text, Value};

use crate::envelope::is_envelope;
use crate::fields::{SchemaCache, fields, structure, with_fields};
use crate::{Record, Transform};

const KEY_REGEX: &str = "key.field.regex";
const KEY_REPLACEMENT: &str = "key.field.replacement";
const KEY_FIELD: &str = "key.field.name";
const UNIQUE: &str = "key.enforce.uniqueness";
const NAMING: &str = "schema.name.adjustment.mode";
const LOW: Importance = Importance::Low;
/// The number of topics whose routes are cached.
const ROUTES_MAX: usize = 1_000;

const fn keys(key_field: &'static str, cache_size: &'static str) -> [Key; 8] {
    [
        Key::new("topic.regex", Type::String, Importance::High, "A pattern that must match the entire topic name.")
            .required(),
        Key::new("topic.replacement", Type::String, Importance::High, "The new topic name. $1 is the first group.")
            .required(),
        Key::new(UNIQUE, Type::Boolean, LOW, "Whether to add a field to the key that identifies the table.").or("true"),
        Key::new(KEY_FIELD, Type::String, LOW, "The name of that field.").or(key_field),
        Key::new(KEY_REGEX, Type::String, LOW, "A pattern for the original topic name, which is that field's value."),
        Key::new(KEY_REPLACEMENT, Type::String, LOW, "The value of that field if key.field.regex matches."),
        Key::new(NAMING, Type::String, LOW, "How to make schema names valid: none, avro or avro_unicode.").or("none"),
        Key::new(cache_size, Type::Int, LOW, "Accepted for compatibility and ignored."),
    ]
}

pub(crate) const TABLE_KEYS: &[Key] = &keys("__dbz__physicalTableIdentifier", "logical.table.cache.size");
pub(crate) const TOPIC_KEYS: &[Key] = &keys("__dbz__sourceIdentifier", "logical.destination.cache.size");

/// How to replace the characters that Avro does not allow in a name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Naming {
    Unchanged,
    Underscore,
    Escape,
}

impl Naming {
    fn name(self, topic: &str, suffix: &str) -> String {
        let mut name = String::new();
        for (at, character) in topic.char_indices() {
            let is_valid = character.is_ascii_alphabetic() || (at > 0 && matches!(character, '0'..='9' | '.'));
            match self {
                Self::Underscore if character.is_ascii_digit() && !is_valid => name.extend(['_', character]),
                Self::Underscore if !is_valid => name.push('_'),
                Self::Escape if !is_valid => _ = write!(name, "_u{:04x}", u32::from(character)),
                _ => name.push(character),
            }
        }
        format!("{name}.{suffix}")
    }
}

pub(crate) fn table_router(settings: &Reader<'_>) -> Option<Box<dyn Transform>> {
    let rewrite = |regex, replacement| {
        let rewrite = settings.parse(regex, |regex| Rewrite::new(regex, Mode::Standard))?;
        settings.parse(replacement, |text| rewrite.replacing(text, false))
    };
    let is_given = |key| settings.get(key).is_some_and(|value| !value.is_empty());
    if is_given(KEY_REGEX) && !is_given(KEY_REPLACEMENT) {
        settings.reject(KEY_REGEX, &format!("requires a replacement: add {KEY_REPLACEMENT}"));
    }
    let namings = [("none", Naming::Unchanged), ("avro", Naming::Underscore), ("avro_unicode", Naming::Escape)];
    Some(Box::new(TableRouter {
        table: if is_given(KEY_REGEX) { rewrite(KEY_REGEX, KEY_REPLACEMENT) } else { None },
        key_field: settings.flag(UNIQUE).then(|| settings.required(KEY_FIELD).to_owned()),
        naming: settings.choice(NAMING, &namings),
        topic: rewrite("topic.regex", "topic.replacement")?,
        routes: BTreeMap::new(),
    }))
}

#[derive(Debug)]
struct TableRouter {
    topic: Rewrite,
    table: Option<Rewrite>,
    key_field: Option<String>,
    naming: Naming,
    /// By the original topic. `None` if its records pass unchanged.
    routes: BTreeMap<Arc<str>, Option<Route>>,
}

#[derive(Debug)]
struct Route {
    topic: Arc<str>,
    /// The value of the added key field.
    table: Text,
    keys: SchemaCache<Arc<Schema>>,
    envelopes: SchemaCache<Arc<Schema>>,
}

impl TableRouter {
    fn route(&self, topic: &str) -> Result<Option<Route>, String> {
        let Some(new) = self.topic.replace_first(topic)?.filter(|new| !new.is_empty()) else { return Ok(None) };
        let table = self.table.as_ref().map(|table| table.replace_first(topic)).transpose()?.flatten();
        let table = Text::from(table.as_deref().unwrap_or(topic));
        Ok(Some(Route { topic: new.into(), table, keys: SchemaCache::default(), envelopes: SchemaCache::default() }))
    }
}

impl Transform for TableRouter {
    fn apply(&mut self, mut record: Record) -> Result<Option<Record>, String> {
        if !self.routes.contains_key(&record.topic) {
            if self.routes.len() == ROUTES_MAX {
                self.routes.clear();
            }
            self.routes.insert(Arc::clone(&record.topic), self.route(&record.topic)?);
        }
        let Some(Some(route)) = self.routes.get_mut(&record.topic) else { return Ok(Some(record)) };
        record.topic = Arc::clone(&route.topic);
        let name = |suffix| self.naming.name(&route.topic, suffix);

        record.key = match record.key.value {
            Value::Null => Datum::default(),
            Value::Struct(schema, mut values) => {
                let output = route.keys.of(&schema, |key| key_schema(key, self.key_field.as_deref(), name("Key")))?;
                values.extend(self.key_field.as_ref().map(|_| Value::String(route.table.clone())));
                structure(Arc::clone(output), values)
            }
            _ => return Err("the key is not a struct: route such records with RegexRouter".to_owned()),
        };
        if record.value.schema.as_deref().is_some_and(is_envelope)
            && let Value::Struct(schema, values) = &mut record.value.value
        {
            let rename = |envelope: &Schema| Ok(envelope_schema(envelope, &name("Value"), name("Envelope")));
            *schema = Arc::clone(route.envelopes.of(schema, rename)?);
            for (field, value) in fields(schema).iter().zip(values).filter(|(field, _)| is_row(field)) {
                if let Value::Struct(row, _) = value {
                    *row = Arc::clone(&field.schema);
                }
            }
            record.value.schema = Some(Arc::clone(schema));
        }
        Ok(Some(record))
    }
}

fn is_row(field: &Field) -> bool {
    field.name == "before" || field.name == "after"
}

fn key_schema(key: &Schema, added: Option<&str>, name: String) -> Result<Arc<Schema>, String> {
    let added = added.map(|name| Field { name: name.to_owned(), schema: Arc::new(Schema::new(Kind::String)) });
    let output = with_fields(key, fields(key).iter().cloned().chain(added).collect())?;
    Ok(Arc::new(Schema { name: Some(name), optional: key.optional, ..output }))
}

fn envelope_schema(envelope: &Schema, row_name: &str, name: String) -> Arc<Schema> {
    let mut all = fields(envelope).to_vec();
    for field in all.iter_mut().filter(|field| is_row(field)) {
        Arc::make_mut(&mut field.schema).name = Some(row_name.to_owned());
    }
    Arc::new(Schema { kind: Kind::Struct(all), name: Some(name), ..envelope.clone() })
}
