//! The `InsertField` transform.

use std::sync::Arc;

use tidelog_config::Reader;
use tidelog_spi::definition::{Importance, Key, Type};
use tidelog_spi::{Field, Kind, Schema, Text, Value, header};

use crate::fields::{Fields, SchemaCache, fields, map, put, read, set, structure, with_fields};
use crate::settings::DEFAULTS;
use crate::{Record, Side, Transform};

const MEDIUM: Importance = Importance::Medium;

pub(crate) const KEYS: &[Key] = &[
    Key::new(
        "topic.field",
        Type::String,
        MEDIUM,
        "The name of the field for the topic. Append ! to make the field required.",
    ),
    Key::new(
        "partition.field",
        Type::String,
        MEDIUM,
        "The name of the field for the partition. Append ! to make the field required.",
    ),
    Key::new(
        "offset.field",
        Type::String,
        MEDIUM,
        "The name of the field for the offset (sinks only). Append ! to make the field required.",
    ),
    Key::new(
        "timestamp.field",
        Type::String,
        MEDIUM,
        "The name of the field for the record timestamp. Append ! to make the field required.",
    ),
    Key::new(
        "static.field",
        Type::String,
        MEDIUM,
        "The name of the field for static.value. Append ! to make the field required.",
    ),
    Key::new("static.value", Type::String, MEDIUM, "The value to insert into static.field."),
    DEFAULTS,
];

/// The content of an inserted field.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Content {
    Topic,
    Partition,
    Offset,
    Timestamp,
    Static(Text),
}

pub(crate) fn insert_field(settings: &Reader<'_>, side: Side) -> Option<Box<dyn Transform>> {
    if settings.is_set("static.field") && !settings.is_set("static.value") {
        settings.reject("static.field", "requires a value: add static.value");
    }
    let static_value = Content::Static(Text::from(settings.get("static.value").unwrap_or_default()));
    let candidates = [
        ("topic.field", Content::Topic),
        ("partition.field", Content::Partition),
        ("offset.field", Content::Offset),
        ("timestamp.field", Content::Timestamp),
        ("static.field", static_value),
    ];
    let inserts: Vec<Insert> =
        candidates.into_iter().filter_map(|(key, content)| Some(Insert::new(settings.get(key)?, content))).collect();
    if inserts.is_empty() {
        let key = settings.full_key("topic.field");
        settings.fail("topic.field", format!("no field to insert is configured: set {key} or another *.field setting"));
    }
    Some(Box::new(InsertField {
        side,
        inserts,
        defaults: settings.flag_or(DEFAULTS.name, false),
        cache: SchemaCache::default(),
    }))
}

#[derive(Clone, Debug)]
struct Insert {
    content: Content,
    field: Field,
}

impl Insert {
    fn new(name: &str, content: Content) -> Self {
        let kind = match content {
            Content::Topic | Content::Static(_) => Kind::String,
            Content::Partition => Kind::Int32,
            Content::Offset | Content::Timestamp => Kind::Int64,
        };
        let mut schema = Schema::new(kind);
        if content == Content::Timestamp {
            (schema.name, schema.version) = (Some(header::TIMESTAMP.to_owned()), Some(1));
        }
        let required = name.strip_suffix('!');
        schema.optional = required.is_none();
        let name = required.or_else(|| name.strip_suffix('?')).unwrap_or(name);
        Self { content, field: Field { name: name.to_owned(), schema: Arc::new(schema) } }
    }

    /// Returns null if the record has no partition or timestamp yet.
    fn value(&self, record: &Record) -> Result<Value, String> {
        Ok(match &self.content {
            Content::Topic => Value::String(Text::from(&*record.topic)),
            Content::Partition => record.partition.map_or(Value::Null, Value::Int32),
            Content::Offset => {
                let offset = record.offset.ok_or("source records have no offset: remove offset.field")?;
                Value::Int64(offset)
            }
            Content::Timestamp => record.timestamp.map_or(Value::Null, Value::Int64),
            Content::Static(text) => Value::String(text.clone()),
        })
    }
}

#[derive(Debug)]
struct InsertField {
    side: Side,
    inserts: Vec<Insert>,
    defaults: bool,
    cache: SchemaCache<Arc<Schema>>,
}

impl Transform for InsertField {
    fn apply(&mut self, mut record: Record) -> Result<Option<Record>, String> {
        if record.side(self.side).value == Value::Null {
            return Ok(Some(record));
        }
        let datum = std::mem::take(record.side(self.side));
        let inserted = self.inserts.iter().map(|insert| insert.value(&record)).collect::<Result<Vec<_>, _>>()?;
        *record.side(self.side) = match Fields::of(datum)? {
            Fields::Map(mut entries) => {
                let inserted = self.inserts.iter().zip(inserted).filter(|(_, value)| *value != Value::Null);
                inserted.for_each(|(insert, value)| set(&mut entries, &insert.field.name, value));
                map(entries)
            }
            Fields::Struct(schema, values) => {
                let output = self.cache.of(&schema, |schema| {
                    let inserted = self.inserts.iter().map(|insert| insert.field.clone());
                    Ok(Arc::new(with_fields(schema, fields(schema).iter().cloned().chain(inserted).collect())?))
                })?;
                let value = |(field, value)| put(field, read(field, value, self.defaults));
                let mut values = fields(&schema).iter().zip(values).map(value).collect::<Result<Vec<_>, _>>()?;
                values.extend(inserted);
                structure(Arc::clone(output), values)
            }
        };
        Ok(Some(record))
    }
}
