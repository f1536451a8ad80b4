//! Applies converters and transforms to records, and reports the stage at which a record fails.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use tidelog_spi::contract::{SinkRecord, SourceRecord, TopicPartition};
use tidelog_transforms::{Failed, Record, Transforms};

use super::{TaskId, TaskSpec};
use crate::client::Consumed;
use crate::convert::{Converter, HeaderFormat, Serialized};

const DATA: &str = "org.apache.kafka.connect.errors.DataException";

/// The failure of one record, with the details for Kafka's dead letter headers.
#[derive(Debug)]
pub(super) struct RecordError {
    /// Kafka's name for the failed stage, such as `VALUE_CONVERTER`.
    pub(super) stage: &'static str,
    /// The class of the exception that Kafka would report.
    pub(super) exception: &'static str,
    pub(super) why: String,
}

/// A source record that is ready to be produced.
#[derive(Debug)]
pub(super) struct ConvertedRecord {
    pub(super) topic: Arc<str>,
    pub(super) partition: Option<i32>,
    pub(super) key: Serialized,
    pub(super) value: Serialized,
    pub(super) headers: Vec<(String, Option<Bytes>)>,
    pub(super) timestamp: Option<i64>,
}

/// The converters and transforms of one attempt.
#[derive(Debug)]
pub(super) struct Pipeline {
    key: Converter,
    value: Converter,
    headers: HeaderFormat,
    transforms: Transforms,
    task: TaskId,
}

fn record_error(stage: &'static str) -> impl Fn(String) -> RecordError {
    move |why| RecordError { stage, exception: DATA, why }
}

impl Pipeline {
    pub(super) fn new(spec: &TaskSpec) -> Self {
        let transforms =
            |settings: &BTreeMap<String, String>| Transforms::read(settings).map(|(transforms, _)| transforms);
        Self {
            key: Converter::new(spec.key),
            value: Converter::new(spec.value),
            headers: spec.headers,
            transforms: transforms(&spec.transforms)
                .expect("the transforms were validated with the connector configuration"),
            task: spec.id.clone(),
        }
    }

    /// Returns Kafka's `__connect.errors.*` headers, which describe the origin of a record and its failure.
    pub(super) fn dead_letter_headers(
        &self,
        record_error: &RecordError,
        [topic, partition, offset]: [String; 3],
    ) -> impl Iterator<Item = (String, Option<Bytes>)> + use<> {
        let context = [
            ("topic", topic),
            ("partition", partition),
            ("offset", offset),
            ("connector.name", self.task.connector.clone()),
            ("task.id", self.task.nth.to_string()),
            ("stage", record_error.stage.to_owned()),
            ("exception.class.name", record_error.exception.to_owned()),
            ("exception.message", record_error.why.clone()),
        ];
        context.into_iter().map(|(name, value)| (format!("__connect.errors.{name}"), Some(Bytes::from(value))))
    }

    /// Converts and transforms a consumed record for a sink. Returns `None` if it is filtered out. On success, the
    /// headers may have been moved out of `record`.
    pub(super) fn read(
        &mut self,
        record: &mut Consumed,
        place: &TopicPartition,
    ) -> Result<Option<SinkRecord>, RecordError> {
        let key = self.key.read(record.key.as_ref()).map_err(record_error("KEY_CONVERTER"))?;
        let value = self.value.read(record.value.as_ref()).map_err(record_error("VALUE_CONVERTER"))?;
        let (offset, timestamp) = (record.offset.0, record.timestamp.0);
        let (place, topic) = (place.clone(), Arc::clone(&place.topic));
        if self.transforms.is_empty() {
            let headers = std::mem::take(&mut record.headers);
            return Ok(Some(SinkRecord { place, offset, topic, timestamp, key, value, headers }));
        }
        let changed = self.transform(Record {
            topic,
            partition: Some(place.partition),
            offset: Some(offset),
            key,
            value,
            headers: record
                .headers
                .iter()
                .map(|(name, value)| (name.clone(), self.headers.read(value.as_ref())))
                .collect(),
            timestamp: Some(timestamp),
        })?;
        let Some(Record { topic, key, value, headers, timestamp: changed, .. }) = changed else { return Ok(None) };
        let headers = self.write_headers(headers)?;
        Ok(Some(SinkRecord { place, offset, topic, timestamp: changed.unwrap_or(timestamp), key, value, headers }))
    }

    /// Transforms and converts a source record, appending serialized data to `out`. Returns `None` if it is filtered
    /// out.
    pub(super) fn write(
        &mut self,
        record: SourceRecord,
        out: &mut Vec<u8>,
    ) -> Result<Option<ConvertedRecord>, RecordError> {
        let SourceRecord { topic, partition, key, value, headers, timestamp, .. } = record;
        if self.transforms.is_empty() {
            return self.convert(
                Record { topic, partition, offset: None, key, value, headers: Vec::new(), timestamp },
                headers,
                out,
            );
        }
        let headers = headers.into_iter().map(|(name, value)| (name, self.headers.read(value.as_ref()))).collect();
        let record = Record { topic, partition, offset: None, key, value, headers, timestamp };
        let Some(mut record) = self.transform(record)? else { return Ok(None) };
        let headers = self.write_headers(std::mem::take(&mut record.headers))?;
        self.convert(record, headers, out)
    }

    fn convert(
        &mut self,
        record: Record,
        headers: Vec<(String, Option<Bytes>)>,
        out: &mut Vec<u8>,
    ) -> Result<Option<ConvertedRecord>, RecordError> {
        let Record { topic, partition, key, value, timestamp, .. } = record;
        let from = out.len();
        let key = self.key.write(&key, out).map_err(record_error("KEY_CONVERTER"))?;
        let value = self.value.write(&value, out).map_err(record_error("VALUE_CONVERTER"));
        if value.is_err() {
            out.truncate(from);
        }
        Ok(Some(ConvertedRecord { topic, partition, key, value: value?, headers, timestamp }))
    }

    fn transform(&mut self, record: Record) -> Result<Option<Record>, RecordError> {
        let failed = |failed: Failed| record_error("TRANSFORMATION")(failed.to_string());
        self.transforms.apply(record).map_err(failed)
    }

    fn write_headers(
        &self,
        headers: Vec<(String, tidelog_spi::Datum)>,
    ) -> Result<Vec<(String, Option<Bytes>)>, RecordError> {
        let written = headers.into_iter().map(|(name, value)| Ok((name, self.headers.write(&value)?)));
        written.collect::<Result<_, String>>().map_err(record_error("HEADER_CONVERTER"))
    }
}
