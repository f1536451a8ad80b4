//! Converts between the keys and values of records and the columns of rows.

mod avro;
mod codec;
mod delimited;
mod json_schema;
mod kafka;
mod losses;
mod protobuf;
mod read;
mod registry;
mod schema;
mod shape;
mod spec;
mod window;
mod write;

pub(crate) use codec::{Decoder, Encoder};
pub(crate) use losses::losses;
pub use registry::{ClientRegistry, Lookup, Registry};
pub(crate) use registry::{CodecError, by_id, require, selected, submission};
pub(crate) use schema::{generate, infer, infer_type, is_adoptable, latest_with};
pub(crate) use shape::time_kind;
pub use spec::{Format, FormatKind, Nullable};
pub use tidelog_schemas::client::Part;
pub use window::KeyWindow;
