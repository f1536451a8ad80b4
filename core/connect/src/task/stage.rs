//! What happens to a record between the log and a connector: it is converted and transformed, and whoever cannot take it says at which stage.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use tidelog_spi::contract::{SinkRecord, SourceRecord, TopicPartition};
use tidelog_transforms::{Failed, Record, Transforms};

use super::{TaskId, TaskSpec};
use crate::client::Consumed;
use crate::convert::{Converter, HeaderFormat, Written};

const DATA: &str = "org.apache.kafka.connect.errors.DataException";

/// Why a record goes no farther, as Kafka's headers of dead letters have it.
#[derive(Debug)]
pub(super) struct Misfit {
    /// Where it failed.
    pub(super) stage: &'static str,
    /// By what.
    pub(super) exception: &'static str,
    pub(super) why: String,
}

/// A record as it will stand in the log.
#[derive(Debug)]
pub(super) struct Ready {
    pub(super) topic: Arc<str>,
    pub(super) partition: Option<i32>,
    pub(super) key: Written,
    pub(super) value: Written,
    pub(super) headers: Vec<(String, Option<Bytes>)>,
    pub(super) timestamp: Option<i64>,
}

/// See the module. Remembers what records have in common.
#[derive(Debug)]
pub(super) struct Stage {
    key: Converter,
    value: Converter,
    headers: HeaderFormat,
    transforms: Transforms,
    task: TaskId,
}

fn misfit(stage: &'static str) -> impl Fn(String) -> Misfit {
    move |why| Misfit { stage, exception: DATA, why }
}

impl Stage {
    pub(super) fn new(spec: &TaskSpec) -> Self {
        let transforms =
            |settings: &BTreeMap<String, String>| Transforms::read(settings).map(|(transforms, _)| transforms);
        Self {
            key: Converter::new(spec.key),
            value: Converter::new(spec.value),
            headers: spec.headers,
            transforms: transforms(&spec.transforms).expect("its settings were read when it was configured"),
            task: spec.id.clone(),
        }
    }

    /// What Kafka's headers of dead letters say: what is wrong, and where the record comes from.
    pub(super) fn letter_headers(
        &self,
        misfit: &Misfit,
        [topic, partition, offset]: [String; 3],
    ) -> impl Iterator<Item = (String, Option<Bytes>)> + use<> {
        let about = [
            ("topic", topic),
            ("partition", partition),
            ("offset", offset),
            ("connector.name", self.task.connector.clone()),
            ("task.id", self.task.nth.to_string()),
            ("stage", misfit.stage.to_owned()),
            ("exception.class.name", misfit.exception.to_owned()),
            ("exception.message", misfit.why.clone()),
        ];
        about.into_iter().map(|(name, value)| (format!("__connect.errors.{name}"), Some(Bytes::from(value))))
    }

    /// A record that stands there in the log, for a connector; nothing if it is filtered out. Takes its headers, unless it fails.
    pub(super) fn read(&mut self, record: &mut Consumed, place: &TopicPartition) -> Result<Option<SinkRecord>, Misfit> {
        let key = self.key.read(record.key.as_ref()).map_err(misfit("KEY_CONVERTER"))?;
        let value = self.value.read(record.value.as_ref()).map_err(misfit("VALUE_CONVERTER"))?;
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

    /// A record of a connector, for the log; nothing if it is filtered out. Keys and values that have to be written are written behind others.
    pub(super) fn write(&mut self, record: SourceRecord, out: &mut Vec<u8>) -> Result<Option<Ready>, Misfit> {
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
    ) -> Result<Option<Ready>, Misfit> {
        let Record { topic, partition, key, value, timestamp, .. } = record;
        let from = out.len();
        let key = self.key.write(&key, out).map_err(misfit("KEY_CONVERTER"))?;
        let value = self.value.write(&value, out).map_err(misfit("VALUE_CONVERTER"));
        if value.is_err() {
            out.truncate(from);
        }
        Ok(Some(Ready { topic, partition, key, value: value?, headers, timestamp }))
    }

    fn transform(&mut self, record: Record) -> Result<Option<Record>, Misfit> {
        let failed = |failed: Failed| misfit("TRANSFORMATION")(failed.to_string());
        self.transforms.apply(record).map_err(failed)
    }

    fn write_headers(
        &self,
        headers: Vec<(String, tidelog_spi::Datum)>,
    ) -> Result<Vec<(String, Option<Bytes>)>, Misfit> {
        let written = headers.into_iter().map(|(name, value)| Ok((name, self.headers.write(&value)?)));
        written.collect::<Result<_, String>>().map_err(misfit("HEADER_CONVERTER"))
    }
}
