//! Connect's data in JSON with a JSON Schema, as Confluent's `JsonSchemaConverter` maps it.

mod document;
mod meaning;
mod schema;
mod usage;
mod values;

pub(super) use document::document_of;
pub(super) use meaning::{check_meaning, has_base64_decimals};
pub(super) use schema::Shapes;
pub(super) use usage::Types;
pub(super) use values::{from_json, to_json};
