//! Converts between the keys and values of records and the columns of rows.

mod avro;
mod codec;
mod convert;
mod delimited;
mod json_schema;
mod kafka;
mod protobuf;
mod registry;
mod schema;
mod shape;
mod spec;
mod window;

pub(crate) use codec::{Decoder, Encoder};
pub use registry::{ClientRegistry, Lookup, Registry};
pub(crate) use registry::{CodecError, by_id, require, selected, submission};
pub(crate) use schema::{generate, infer, infer_type, is_adoptable, latest_with};
pub use spec::{Format, FormatKind, Nullable};
pub use tidelog_schemas::client::Part;
pub use window::KeyWindow;
