//! Connect's data in JSON with a JSON Schema, as Confluent's `JsonSchemaConverter` maps it.

mod document;
mod references;
mod schema;
mod values;

pub(super) use document::document_of;
pub(super) use schema::to_connect;
pub(super) use values::{from_json, to_json};
