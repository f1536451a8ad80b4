//! The JSON that Connect's `JsonConverter` writes by default: an object of `schema` and `payload`.

use tidelog_schemas::{Schema, SchemaType, Value as Node};

use super::change::PAYLOAD;
use super::json_reading::Property;
use crate::error::DataError;
use crate::json;

pub(super) const SCHEMA: &str = "schema";

/// The JSON of both parts.
pub(super) struct Wrapped<'a> {
    pub(super) schema: &'a str,
    pub(super) payload: &'a str,
}

impl<'a> Wrapped<'a> {
    /// Returns `None` for any other JSON, usually after its first bytes. A `known` schema is recognized faster.
    #[inline]
    pub(super) fn parse(bytes: &'a [u8], known: Option<&'a str>) -> Option<Self> {
        let first = bytes.trim_ascii_start().strip_prefix(b"{")?.trim_ascii_start();
        if first.starts_with(b"\"schema\"") || first.starts_with(b"\"payload\"") {
            Self::split(bytes, known)
        } else {
            None
        }
    }

    fn split(bytes: &'a [u8], known_object: Option<&'a str>) -> Option<Self> {
        let mut wrapped = Self { schema: "", payload: "" };
        let mut has_others = false;
        let rules = json::Rules { known_object, ..json::Rules::default() };
        let read = json::Reader::with_rules(bytes, rules).ok()?.each_member(&mut |reader, name| {
            let text = reader.raw()?;
            match name {
                SCHEMA => wrapped.schema = text,
                PAYLOAD => wrapped.payload = text,
                _ => has_others = true,
            }
            Ok(())
        });
        let has_schema = wrapped.schema == "null" || wrapped.schema.starts_with('{');
        (read.is_ok() && !has_others && has_schema && !wrapped.payload.is_empty()).then_some(wrapped)
    }
}

/// Describes the payloads of a Connect schema. Returns `None` if the JSON is not one.
pub(super) fn describe(schema: &str) -> Result<Option<Property>, DataError> {
    if schema == "null" {
        return Ok(Some(Property::untyped(PAYLOAD)));
    }
    let Some(converted) = json_schema(&Node::from_json(schema)?) else { return Ok(None) };
    let schema = Schema::parse(SchemaType::Json, &converted.to_string(), &[]);
    Ok(Property::of_schema(&schema.map_err(DataError::new)?))
}

/// Returns the JSON Schema that Connect's converter for those would have registered.
fn json_schema(schema: &Node) -> Option<Node> {
    let kind = schema.get("type")?.as_str()?;
    let mut keywords = vec![("connect.type".into(), Node::from(kind))];
    let ty = match kind {
        "int8" | "int16" | "int32" | "int64" => "integer",
        "float" | "double" => "number",
        "string" | "bytes" => "string",
        "boolean" => "boolean",
        "array" => {
            keywords.push(("items".into(), json_schema(schema.get("items")?)?));
            "array"
        }
        "map" if schema.get("keys")?.get("type")?.as_str() == Some("string") => {
            keywords.push(("additionalProperties".into(), json_schema(schema.get("values")?)?));
            "object"
        }
        // Any other map is written as pairs.
        "map" => "array",
        "struct" => {
            let Node::Array(fields) = schema.get("fields")? else { return None };
            let mut properties = Vec::new();
            for field in fields {
                properties.push((field.get("field")?.as_str()?.into(), json_schema(field)?));
            }
            keywords.push(("properties".into(), Node::Object(properties)));
            "object"
        }
        _ => return None,
    };
    keywords.push(("type".into(), ty.into()));
    for (own, keyword) in [("name", "title"), ("parameters", "connect.parameters"), ("default", "default")] {
        keywords.extend(schema.get(own).map(|value| (keyword.into(), value.clone())));
    }
    Some(Node::Object(keywords))
}
