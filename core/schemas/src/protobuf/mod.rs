//! Protocol Buffers. `protox-parse` parses a `.proto` file and `prost-reflect` links and decodes. This module adds the
//! text that Confluent's registry stores, its compatibility rules, and an encoder whose output is deterministic.

mod builtin;
mod compatibility;
mod conflicts;
mod decode;
mod descriptor;
mod dialect;
mod encode;
mod link;
mod normalize;
mod option;
mod print;
mod schema;
mod source;

pub(crate) use compatibility::can_read;
pub use conflicts::{value_named, written_name};
pub use prost_reflect;
pub use schema::{MessageType, ProtobufSchema};
