//! Tells a record with a schema id from a binary number, for programs that show the records of any topic.

use crate::schema::{Model, Schema};
use crate::value::Value;
use crate::wire::Frame;

impl Schema {
    /// Returns whether a frame with this schema's id is [a number](Frame::may_be_number) that only looks like one.
    /// Decoders ignore surplus bytes and unknown fields, but a serializer does not write those.
    pub fn is_mimicked_by(&self, frame: &Frame<'_>) -> bool {
        frame.may_be_number() && self.is_written_with(frame) != Some(true)
    }

    fn is_written_with(&self, frame: &Frame<'_>) -> Option<bool> {
        Some(match self.model() {
            Model::Avro(schema) if schema.is_bytes() => true,
            Model::Avro(schema) => {
                let payload = frame.payload();
                schema.decode(payload).is_ok() && schema.decode(payload.split_last()?.1).is_err()
            }
            Model::Json(schema) => {
                let value = Value::from_json(str::from_utf8(frame.payload()).ok()?).ok()?;
                matches!(value, Value::Object(_)) || schema.validate(&value).is_ok()
            }
            Model::Protobuf(schema) => {
                let (indexes, payload) = frame.indexed_payload().ok()?;
                let message = schema.message_at(&indexes).ok()?;
                // A tag of one byte holds the number of the first field.
                let is_known = |tag: &u8| *tag >= 0x80 || message.descriptor().get_field(u32::from(tag >> 3)).is_some();
                payload.first().is_none_or(is_known) && message.decode(payload).is_ok()
            }
        })
    }
}
