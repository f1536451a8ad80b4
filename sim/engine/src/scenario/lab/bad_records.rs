//! The records that the faults `corrupt_record` and `other_schema` append to a topic.

use bytes::Bytes;
use tidelog_schemas::wire::SchemaId;
use tidelog_schemas::{Schema, SchemaType, Value};

use super::cluster::{Topic, find_topic, parse_partition};
use super::error::{Invalid, LabError};
use super::section::Section;
use super::values;

/// Is invalid as UTF-8, as JSON, as Protobuf, and in the wire format of a schema registry.
const CORRUPT_VALUE: &[u8] = b"\xff\xfe corrupt record \xff";

/// A record that an application does not expect.
#[derive(Clone, Debug)]
pub(crate) struct BadRecord {
    pub(crate) topic: String,
    pub(crate) partition: i32,
    pub(crate) key: Bytes,
    /// With a schema, the bytes that follow its id.
    pub(crate) value: Bytes,
    pub(crate) schema: Option<Registration>,
}

/// A schema that must be registered before its record is written.
#[derive(Clone, Debug)]
pub(crate) struct Registration {
    pub(crate) subject: String,
    pub(crate) schema_type: SchemaType,
    pub(crate) text: String,
}

/// Reads the record of a fault, if its kind has one.
pub(super) fn read(kind: &str, section: &mut Section<'_>, topics: &[Topic]) -> Result<Option<BadRecord>, LabError> {
    let (value, schema) = match kind {
        "corrupt_record" => (read_corrupt_value(section)?, None),
        "other_schema" => read_value_with_schema(section)?,
        _ => return Ok(None),
    };
    let first_partition = |name: &str| find_topic(name, topics).map(|_| (name.to_owned(), 0));
    let partition = section.optional("partition", |name| parse_partition(name, "", topics))?;
    let (topic, partition) = match (section.optional("topic", first_partition)?, partition, topics) {
        (Some(_), Some(_), _) => return Err(section.error("", "takes either `topic` or `partition`")),
        (Some(found), None, _) | (None, Some(found), _) => found,
        (None, None, [only]) => (only.name.clone(), 0),
        (None, None, _) => {
            let error = section.error("", "needs a `topic` or a `partition` that a [topic.NAME] declares");
            return Err(section.missing(&["topic", "partition"], error));
        }
    };
    let key = section.or("key", kind, text_bytes)?;
    Ok(Some(BadRecord { topic, partition, key, value, schema }))
}

fn read_corrupt_value(section: &mut Section<'_>) -> Result<Bytes, LabError> {
    match (section.optional("value", text_bytes)?, section.optional("value_hex", hex_bytes)?) {
        (Some(_), Some(_)) => Err(section.error("", "takes either `value` or `value_hex`")),
        (text, hex) => Ok(text.or(hex).unwrap_or(Bytes::from_static(CORRUPT_VALUE))),
    }
}

fn read_value_with_schema(section: &mut Section<'_>) -> Result<(Bytes, Option<Registration>), LabError> {
    let types = SchemaType::ALL.map(|it| (it.name(), it));
    let schema_type = section.or("schema_type", "AVRO", |text| values::choice(text, &types))?;
    if let Some(key) =
        ["schema", "value"].into_iter().find(|key| section.peek(key).is_some_and(|it| it.scalar().is_none()))
    {
        return Err(section.error(key, "must be a string; put it between ''' and '''"));
    }
    let parse = |text: &str| match Schema::parse(schema_type, text, &[]) {
        Ok(schema) => Ok((schema, text.to_owned())),
        Err(error) => Err(Invalid(format!("{error} (`schema_type` is {schema_type})"))),
    };
    let (schema, text) = section.or("schema", unrelated_schema(schema_type), parse)?;
    let encode = |json: &str| {
        let encoded = Value::from_json(json).and_then(|json| schema.encode_json(SchemaId::Id(0), None, &json));
        let encoded = encoded.map_err(|error| Invalid(format!("expected JSON that fits the schema: {error}")))?;
        // Skips the magic byte and the id.
        Ok(Bytes::from(encoded).slice(5..))
    };
    let value = match section.peek("schema") {
        Some(_) => section.required("value", encode)?,
        None => section.or("value", r#"{"unrelated":"record"}"#, encode)?,
    };
    let subject = section.optional("subject", values::name)?;
    // Unrelated schemas are incompatible, so each gets a subject of its own.
    let subject = subject.unwrap_or_else(|| format!("other-schema-{:08x}", crc32c::crc32c(text.as_bytes())));
    Ok((value, Some(Registration { subject, schema_type, text })))
}

fn unrelated_schema(schema_type: SchemaType) -> &'static str {
    match schema_type {
        SchemaType::Json => r#"{"title":"Unrelated","type":"object","properties":{"unrelated":{"type":"string"}}}"#,
        SchemaType::Protobuf => r#"syntax = "proto3"; message Unrelated { string unrelated = 1000; }"#,
        _ => r#"{"type":"record","name":"Unrelated","fields":[{"name":"unrelated","type":"string"}]}"#,
    }
}

fn text_bytes(text: &str) -> Result<Bytes, Invalid> {
    Ok(Bytes::copy_from_slice(text.as_bytes()))
}

fn hex_bytes(text: &str) -> Result<Bytes, Invalid> {
    match hex::decode(text.split_whitespace().collect::<String>()) {
        Ok(bytes) => Ok(bytes.into()),
        Err(_) => Err(Invalid("expected pairs of hexadecimal digits, such as \"00 ff\"".to_owned())),
    }
}
