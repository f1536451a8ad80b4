//! JSON Schema, from draft 4 to 2020-12. A schema without `$schema` is draft 7.
//!
//! Schemas are loaded and compared as in Confluent's registry. The `jsonschema` crate validates values. A `$ref` can
//! name only a part of the schema, a registered reference or a metaschema: nothing is ever fetched.

mod bundle;
mod compatibility;
mod layout;
mod load;
mod metered;
mod model;
mod patterns;
mod resources;
mod schema;
mod validation;

pub(crate) use compatibility::can_read;
pub use layout::{Form, Layout, Object, Part, PartId, Property};
pub use schema::JsonSchema;
