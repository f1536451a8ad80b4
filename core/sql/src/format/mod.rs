//! Converts between the keys and values of records and the columns of rows.

mod avro;
mod captured;
mod change;
mod codec;
mod connect_json;
mod delimited;
mod json_reading;
mod json_schema;
mod kafka;
mod losses;
mod protobuf;
mod read;
mod registry;
mod renames;
mod row_decoder;
mod schema;
mod shape;
mod spec;
mod window;
mod write;

pub(crate) use captured::EventSchema;
pub(crate) use change::{Envelope, Operation, path_to_row};
pub(crate) use codec::{Decoder, Encoder};
pub(crate) use losses::losses;
pub use registry::{ClientRegistry, Lookup, Registry};
pub(crate) use registry::{CodecError, by_id, require, selected, submission};
pub(crate) use row_decoder::RowDecoder;
pub(crate) use schema::{generate, infer, infer_type, is_adoptable, latest_with, units_per_milli};
pub(crate) use shape::time_kind;
pub use spec::{Format, FormatKind, Nullable};
pub use tidelog_schemas::client::Part;
pub use window::KeyWindow;
