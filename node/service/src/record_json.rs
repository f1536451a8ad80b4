//! The JSON form of a record, for `tidelog consume --json`, the console's export and `tidelog produce --from-json`.
//!
//! It keeps every byte of the key, the value and the headers.

use bytes::Bytes;
use serde::Deserialize;
use serde::de::{Error as _, IgnoredAny};
use serde_json::{Value, json};
use tidelog_client::{Consumed, Record};
use tidelog_protocol::time::Timestamp;

/// A record that was read back from its JSON form, and where it came from.
pub struct Exported {
    pub partition: Option<i32>,
    pub offset: Option<i64>,
    pub record: Record,
}

/// The reason that a line is not the JSON form of a record.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidRecord(String);

/// An unknown field may be a misspelled one, and a missing value must not become a tombstone.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Fields {
    #[serde(rename = "topic")]
    _topic: Option<IgnoredAny>,
    partition: Option<i32>,
    offset: Option<i64>,
    timestamp: Option<i64>,
    #[serde(default)]
    key: Data,
    #[serde(deserialize_with = "Data::deserialize")]
    value: Data,
    headers: Option<Vec<(String, Data)>>,
}

/// The inverse of [`text_or_hex`].
#[derive(Default)]
struct Data(Option<Bytes>);

impl<'de> Deserialize<'de> for Data {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes = match Value::deserialize(deserializer)? {
            Value::Null => return Ok(Self(None)),
            Value::String(text) => Some(text.into_bytes()),
            Value::Object(object) if object.len() == 1 => {
                object.get("hex").and_then(Value::as_str).and_then(|digits| hex::decode(digits).ok())
            }
            _ => None,
        };
        let bytes = bytes.ok_or_else(|| D::Error::custom(r#"expected a string, null or {"hex": "00ff"}"#))?;
        Ok(Self(Some(bytes.into())))
    }
}

/// Parses one line that [`to_json`] has produced. Only the value is required.
pub fn parse(line: &[u8]) -> Result<Exported, InvalidRecord> {
    // Serde would also take the fields from an array.
    if !line.trim_ascii_start().starts_with(b"{") {
        return Err(InvalidRecord("expected a JSON object".to_owned()));
    }
    let Fields { partition, offset, timestamp, key, value, headers, .. } = serde_json::from_slice(line)
        .map_err(|error| InvalidRecord(error.to_string().replace(" at line 1 column ", " at column ")))?;
    // Kafka's records have the timestamp -1 if they have none.
    if partition.is_some_and(|it| it < 0) || timestamp.is_some_and(|it| it < -1) {
        return Err(InvalidRecord("the partition or the timestamp is negative".to_owned()));
    }
    let headers = headers.into_iter().flatten().map(|(name, Data(value))| (name, value)).collect();
    let record = Record { key: key.0, value: value.0, headers, timestamp: timestamp.map(Timestamp) };
    Ok(Exported { partition, offset, record })
}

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
        Some((Err(_), bytes)) => json!({"hex": hex::encode(bytes)}),
    }
}
