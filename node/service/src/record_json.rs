//! The JSON form of a record, for `tidelog consume --json` and the console's export.

use serde_json::{Value, json};
use tidelog_client::Consumed;

pub fn to_json(record: &Consumed) -> Value {
    let headers = record.headers.iter().map(|(name, value)| json!([name, text_or_hex(value.as_deref())]));
    json!({
        "topic": record.topic,
        "partition": record.partition,
        "offset": record.offset.0,
        "timestamp": record.timestamp.0,
        "key": text_or_hex(record.key.as_deref()),
        "value": text_or_hex(record.value.as_deref()),
        "headers": headers.collect::<Vec<_>>(),
    })
}

/// Converts bytes to a JSON string, or to `{"hex": ...}` if they are not UTF-8.
fn text_or_hex(bytes: Option<&[u8]>) -> Value {
    match bytes.map(|bytes| (std::str::from_utf8(bytes), bytes)) {
        None => Value::Null,
        Some((Ok(text), _)) => json!(text),
        Some((Err(_), bytes)) => json!({"hex": bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>()}),
    }
}
