//! Tests of parsing, printing, compatibility and the codecs.

mod avro;
mod client;
mod framing;
mod fuzzing;
mod hostile;
mod json_schema;
mod properties;
mod protobuf;
mod support;
