//! Helpers shared by the tests of all formats.

use tidelog_schemas::wire::{Frame, SchemaId};
use tidelog_schemas::{Dependency, JsonStyle, Policy, Schema, SchemaError, SchemaType, Value, can_read};

pub(crate) const ID: SchemaId = SchemaId::Id(7);

/// Each reference is a name and a text.
pub(crate) fn try_parse(format: SchemaType, text: &str, references: &[(&str, &str)]) -> Result<Schema, SchemaError> {
    let dependency = |(name, text): &(&str, &str)| Dependency { name: (*name).to_owned(), text: (*text).into() };
    Schema::parse(format, text, &references.iter().map(dependency).collect::<Vec<_>>())
}

#[track_caller]
pub(crate) fn parse(format: SchemaType, text: &str) -> Schema {
    try_parse(format, text, &[]).unwrap_or_else(|error| panic!("{text}: {error}"))
}

#[track_caller]
pub(crate) fn assert_invalid(format: SchemaType, text: &str, expected: &str) {
    let message = try_parse(format, text, &[]).map(drop).expect_err(text).to_string();
    assert!(message.contains(expected), "{message}");
}

/// Returns the path and the rule of each difference.
pub(crate) fn verdict(reader: &Schema, writer: &Schema) -> String {
    let differences = can_read(reader, writer, Policy::Strict).into_iter();
    differences.map(|it| format!("{} {}", it.path, it.rule)).collect::<Vec<_>>().join(", ")
}

/// Returns the framed encoding of JSON.
pub(crate) fn encode(schema: &Schema, json: &str) -> Result<Vec<u8>, String> {
    schema.encode_json(ID, None, &Value::from_json(json).unwrap()).map_err(|error| error.to_string())
}

pub(crate) fn decode(schema: &Schema, data: &[u8], style: JsonStyle) -> Result<String, String> {
    let decoded = Frame::parse(data, None).and_then(|frame| schema.decode_json(&frame, style));
    decoded.map(|json| json.to_string()).map_err(|error| error.to_string())
}

/// Puts the id in front of a payload.
pub(crate) fn framed(payload: &[u8]) -> Vec<u8> {
    [&[0, 0, 0, 0, 7], payload].concat()
}
