//! Turns rows into records.

use std::sync::{Arc, LazyLock};

use jiff::Timestamp;
use tidelog_sdk::{Batch, Json, Record, Result, Value, json};

use crate::page::{Row, hash};

#[derive(Clone, Copy)]
pub(crate) enum Format {
    /// The row's own structure, without a schema.
    Json,
    /// The row as a string.
    Text,
    /// A struct of the row as a string, its key and its timestamp.
    Envelope,
}

static TEXT_SCHEMA: LazyLock<Arc<Json>> = LazyLock::new(|| json!({"type": "string"}).into());
static ENVELOPE_SCHEMAS: LazyLock<[Arc<Json>; 2]> = LazyLock::new(|| {
    let key = json!({"field": "key", "type": "string", "optional": true});
    let timestamp = json!({"field": "timestamp", "type": "int64", "optional": true});
    let value = json!({"field": "value", "type": "string"});
    [("Key", json!([key])), ("Value", json!([value, key, timestamp]))].map(|(name, fields)| {
        let name = format!("com.github.castorm.kafka.connect.http.{name}");
        json!({"type": "struct", "name": name, "fields": fields}).into()
    })
});

/// Adds a record without an offset. The offset follows the last record of the page, so that they commit together.
pub(crate) fn push(format: Format, has_deletes: bool, topic: &str, mut row: Row, batch: &mut Batch) -> Result<u64> {
    let key = row.offset.remove("key");
    let record = match row.problem {
        Some(problem) => Record::new(topic, row.json).rejected(problem),
        // Only an API that reports deletes shows that its key identifies a row. Other keys may be those of events.
        None if has_deletes => convert(format, topic, key.clone(), row).row(),
        None if key.is_some() => convert(format, topic, key.clone(), row).row_without_key(),
        None => convert(format, topic, None, row),
    };
    batch.push_or_reject(record, || format!("topic {topic}, key {}", json!(key)))
}

fn convert(format: Format, topic: &str, key: Option<String>, row: Row) -> Record<'_> {
    let millis = row.time.unwrap_or_else(Timestamp::now).as_millisecond();
    let key_or_hash = || key.clone().unwrap_or_else(|| format!("{:032x}", hash(&[row.json.as_bytes()])));
    let (key, value, schemas): (Value, Value, _) = match format {
        Format::Json => (key.map_or(Value::Null, Value::Text), Value::RawJson(row.json.into_bytes()), None),
        Format::Text => (key_or_hash().into(), row.json.into(), Some([&*TEXT_SCHEMA; 2])),
        Format::Envelope => {
            let key = key_or_hash();
            let value = json!({"value": row.json, "key": key, "timestamp": millis});
            (json!({"key": key}).into(), value.into(), Some(ENVELOPE_SCHEMAS.each_ref()))
        }
    };
    let record = Record::new(topic, if row.is_deleted { Value::Null } else { value }).key(key).timestamp(millis.max(0));
    match schemas {
        None => record,
        Some([key, _]) if row.is_deleted => record.key_schema(key),
        Some([key, value]) => record.key_schema(key).value_schema(value),
    }
}
