//! Turns an entry into a record, or into a bad record with the reason.

use std::sync::{Arc, LazyLock};

use tidelog_connectors_common::topic;
use tidelog_sdk::protocol::FRAME_BYTES_MAX;
use tidelog_sdk::{Batch, Json, Record, Result, Value, json};

use super::chunk::{Chunk, Event};
use super::config::Mapping;
use super::value::to_json;
use crate::msgpack::Reader;

static KEY_SCHEMA: LazyLock<Arc<Json>> = LazyLock::new(|| json!({"type": "string"}).into());

impl Mapping {
    /// Returns the number of the record.
    pub(super) fn push(&mut self, chunk: &Chunk, entry: Reader<'_>, batch: &mut Batch) -> Result<u64> {
        let topic = self.topic.clone().unwrap_or_else(|| topic::sanitize(&chunk.tag));
        let origin = || format!("event with tag {:?}", chunk.tag);
        let mut schema = None;
        let record = self.convert(&topic, chunk, entry, &mut schema).unwrap_or_else(|reason| {
            Record::new(&topic, entry.0).rejected(format_args!("invalid {}: {reason}", origin()))
        });
        // The sender keeps the position, so there is no offset to store.
        batch.push_or_reject(record.offset(json!({})), origin)
    }

    fn convert<'a>(
        &'a mut self,
        topic: &'a str,
        chunk: &Chunk,
        entry: Reader<'_>,
        schema: &'a mut Option<Arc<Json>>,
    ) -> Result<Record<'a>, String> {
        if !chunk.is_logs {
            return Err("metrics and traces are not supported".to_owned());
        } else if !chunk.is_tag_utf8 {
            return Err("the tag is not UTF-8: change it in the sender".to_owned());
        } else if self.topic.is_none() && topic.starts_with("__") {
            return Err("topics that start with __ are internal: change the tag, or set kafka.topic".to_owned());
        } else if entry.0.len() > FRAME_BYTES_MAX {
            return Err("the entry is too large".to_owned());
        }
        let event = Event::parse(entry)?;
        let mut record = Record::new(topic, Value::RawJson(to_json(event.record)?));
        if let Some(schemas) = &mut self.schemas {
            *schema = schemas.infer(topic, event.record);
            record = record.key(chunk.tag.as_str()).key_schema(&*KEY_SCHEMA);
        }
        if let Some(schema) = &*schema {
            record = record.value_schema(schema);
        }
        if let Some(time) = event.time {
            record = record.timestamp(time);
        }
        if let Some(name) = &self.tag_header {
            record = record.header(name, chunk.tag.as_str());
        }
        if let Some(metadata) = event.metadata {
            record = record.header("fluentd.metadata", to_json(metadata)?);
        }
        if let Some(group) = &chunk.group {
            record = record.header("fluentd.group", group.as_slice());
        }
        Ok(record)
    }
}
