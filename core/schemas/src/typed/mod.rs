//! The meaning of values, which is the same in all three formats. The module is public only for tidelog's own crates.
//!
//! - A [`Shape`] is the structure of a schema, with its dates, times and decimals.
//! - `resolve` finds the parts of a writer's values that a reader wants, through renames and changes of type.
//! - [`Time`] and [`Unit`] convert between the units of times, and to and from Protobuf's messages.

mod avro;
mod defaults;
mod json;
mod meaning;
mod protobuf;
mod resolve;
mod shape;

pub use meaning::{Time, TimeKind, Unit, decimal_message, read_decimal_message};
pub use resolve::{Conversion, Origin, Part, Reading, resolve};
pub use shape::{Base, Class, Member, NULL_FLAG, Record, Shape, find};
