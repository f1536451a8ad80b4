//! Apache Avro, with the behaviour of its Java library: which schemas are valid, how they are printed, and which of
//! them can read each other's data.

mod compatibility;
mod decimal;
mod decode;
mod defaults;
mod encode;
mod logical;
mod model;
mod parse;
mod print;
mod resolve;

pub(crate) use compatibility::can_read;
pub use model::{AvroSchema, Enum, Field, Kind, Named, Record, Type, TypeId};
