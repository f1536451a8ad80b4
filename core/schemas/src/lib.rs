//! Avro, Protobuf and JSON Schema, as Confluent's registry and serializers use them. The crate performs no I/O.
//!
//! - [`Schema`] is a parsed schema of any format. It gives the text that a registry stores, and converts between the
//!   payload of a record and a [`Value`] or JSON.
//! - [`can_read`] and [`Level`] decide whether a schema may follow another.
//! - [`references`] collects the schemas that a schema depends on.
//! - [`wire`] reads and writes the schema id of a record.
//! - [`client`] is the cache and the requests of a registry's client.
//!
//! Equal input gives equal output. Time, memory and stack depth are bounded by [`limits`], whatever the input.
//!
//! This crate is a part of the `tidelog` crate. Only the items that `tidelog` re-exports are stable.

pub mod avro;
pub mod client;
mod compatibility;
mod detection;
mod difference;
mod error;
mod guid;
mod json;
pub mod json_schema;
pub mod limits;
pub mod protobuf;
pub mod references;
mod rules;
mod schema;
pub mod typed;
mod value;
pub mod wire;

pub use compatibility::{Direction, Level, can_read};
pub use difference::{Difference, Policy};
pub use error::{SchemaError, ValueError};
pub use guid::Guid;
pub use json::JsonStyle;
pub use references::{Dependency, Reference};
pub use rules::Usage;
pub use schema::{Model, Schema, SchemaType};
pub use value::{Name, Value};
