//! Formats a record, with the properties of Kafka's `DefaultMessageFormatter`.

use std::collections::BTreeSet;

use bytes::Bytes;
use tidelog_client::Consumed;
use tidelog_spi::Value;

use crate::kafka_scripts::properties::Properties;

#[derive(Clone, Copy, PartialEq)]
enum Field {
    Timestamp,
    Partition,
    Offset,
    Headers,
    Key,
    Value,
}

/// The fields in the order of the output, each with the property that selects it.
const FIELDS: [(Field, &str); 6] = [
    (Field::Timestamp, "print.timestamp"),
    (Field::Partition, "print.partition"),
    (Field::Offset, "print.offset"),
    (Field::Headers, "print.headers"),
    (Field::Key, "print.key"),
    (Field::Value, "print.value"),
];

#[derive(Clone, Copy)]
enum Deserializer {
    Raw,
    /// A signed big-endian integer of this many bytes.
    Integer(usize),
    Float,
    Double,
}

impl Deserializer {
    fn take(properties: &mut Properties, key: &str) -> Result<Self, String> {
        let Some(class) = properties.take(key) else { return Ok(Self::Raw) };
        match class.strip_prefix("org.apache.kafka.common.serialization.") {
            Some("StringDeserializer") => Ok(Self::Raw),
            Some("ShortDeserializer") => Ok(Self::Integer(2)),
            Some("IntegerDeserializer") => Ok(Self::Integer(4)),
            Some("LongDeserializer") => Ok(Self::Integer(8)),
            Some("FloatDeserializer") => Ok(Self::Float),
            Some("DoubleDeserializer") => Ok(Self::Double),
            _ => Err(format!(
                "{key}={class} is not supported: use Kafka's deserializer for String, Short, Integer, Long, Float or \
                 Double, or `tidelog consume`, which decodes Avro, Protobuf and JSON Schema"
            )),
        }
    }
}

pub(super) struct Formatter {
    fields: Vec<Field>,
    field_separator: String,
    line_separator: String,
    headers_separator: String,
    null_literal: String,
    key: Deserializer,
    value: Deserializer,
    header: Deserializer,
    /// The topics whose timestamps are those of the broker.
    pub(super) log_append_topics: BTreeSet<String>,
}

impl Formatter {
    pub(super) fn new(mut properties: Properties) -> Result<Self, String> {
        for key in ["print.epoch", "print.delivery"] {
            if properties.take_bool(key, false)? {
                return Err(format!("{key}=true is not supported: `tidelog consume --json` prints all known fields"));
            }
        }
        let mut fields = Vec::new();
        for (field, key) in FIELDS {
            if properties.take_bool(key, field == Field::Value)? {
                fields.push(field);
            }
        }
        let formatter = Self {
            fields,
            field_separator: properties.take_text("key.separator", "\t"),
            line_separator: properties.take_text("line.separator", "\n"),
            headers_separator: properties.take_text("headers.separator", ","),
            null_literal: properties.take_text("null.literal", "null"),
            key: Deserializer::take(&mut properties, "key.deserializer")?,
            value: Deserializer::take(&mut properties, "value.deserializer")?,
            header: Deserializer::take(&mut properties, "headers.deserializer")?,
            log_append_topics: BTreeSet::new(),
        };
        properties.warn_of_rest("the formatter");
        Ok(formatter)
    }

    pub(super) fn prints_timestamps(&self) -> bool {
        self.fields.contains(&Field::Timestamp)
    }

    /// Returns the record's line. An error completes "the record ...".
    pub(super) fn format(&self, record: &Consumed) -> Result<Vec<u8>, String> {
        let mut line: Vec<u8> = Vec::new();
        for (index, field) in self.fields.iter().enumerate() {
            match field {
                Field::Timestamp => {
                    let is_log_append = self.log_append_topics.contains(&record.topic);
                    let kind = if is_log_append { "LogAppendTime" } else { "CreateTime" };
                    line.extend(format!("{kind}:{}", record.timestamp.0).as_bytes());
                }
                Field::Partition => line.extend(format!("Partition:{}", record.partition).as_bytes()),
                Field::Offset => line.extend(format!("Offset:{}", record.offset.0).as_bytes()),
                Field::Headers if record.headers.is_empty() => line.extend(b"NO_HEADERS"),
                Field::Headers => {
                    for (index, (name, value)) in record.headers.iter().enumerate() {
                        let separator = if index == 0 { "" } else { self.headers_separator.as_str() };
                        line.extend(format!("{separator}{name}:").as_bytes());
                        self.append(&mut line, value.as_ref(), self.header)?;
                    }
                }
                Field::Key => self.append(&mut line, record.key.as_ref(), self.key)?,
                Field::Value => self.append(&mut line, record.value.as_ref(), self.value)?,
            }
            let is_last = index + 1 == self.fields.len();
            line.extend(if is_last { self.line_separator.as_bytes() } else { self.field_separator.as_bytes() });
        }
        Ok(line)
    }

    fn append(&self, line: &mut Vec<u8>, data: Option<&Bytes>, deserializer: Deserializer) -> Result<(), String> {
        match (data, deserializer) {
            (None, _) => line.extend(self.null_literal.as_bytes()),
            (Some(data), Deserializer::Raw) => line.extend_from_slice(data),
            (Some(data), Deserializer::Integer(size)) if data.len() == size => {
                let mut bytes = [if data[0] < 0x80 { 0_u8 } else { 0xff }; 8];
                bytes[8 - size..].copy_from_slice(data);
                line.extend(i64::from_be_bytes(bytes).to_string().as_bytes());
            }
            (Some(data), Deserializer::Integer(size)) => return Err(wrong_size(data, size)),
            (Some(data), Deserializer::Float) => Value::Float32(f32::from_be_bytes(exactly(data)?)).write_text(line),
            (Some(data), Deserializer::Double) => Value::Float64(f64::from_be_bytes(exactly(data)?)).write_text(line),
        }
        Ok(())
    }
}

fn exactly<const N: usize>(data: &[u8]) -> Result<[u8; N], String> {
    data.try_into().map_err(|_| wrong_size(data, N))
}

fn wrong_size(data: &[u8], size: usize) -> String {
    format!("has {} bytes where the deserializer needs {size}", data.len())
}
