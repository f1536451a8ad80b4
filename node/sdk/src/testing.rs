//! Helpers for unit tests, which call a connector's methods directly and need no worker.

use serde_json::Value as Json;

use crate::batch::Batch;
use crate::config::Config;
use crate::error::Result;
use crate::protocol::{Descriptor, FromPlugin, Rows};
use crate::sink::{SinkRecord, entry};
use crate::source::Source;
use crate::value::Value;

/// Creates the config of the only task, with the defaults of `descriptor`.
pub fn config(descriptor: &Descriptor, values: &[(&str, &str)]) -> Config {
    Config::new(descriptor, values.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect())
}

/// Creates a record for each value, in partition 0 of the topic `test` and with offsets from 0.
pub fn records<V: Into<Value>>(values: impl IntoIterator<Item = V>) -> Vec<SinkRecord> {
    let record = |(offset, value): (i64, V)| SinkRecord {
        topic: "test".into(),
        original_topic: "test".into(),
        offset,
        value: value.into(),
        ..SinkRecord::default()
    };
    (0..).zip(values).map(record).collect()
}

/// A record that [`poll`] has received from a source.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Polled {
    /// The destination topic.
    pub topic: String,
    /// The key.
    pub key: Value,
    /// The value.
    pub value: Value,
    /// The source partition.
    pub source: Json,
    /// The source offset.
    pub offset: Option<Json>,
}

/// Polls a source once and returns its records. They are numbered from 0 in each call.
///
/// # Errors
///
/// Fails if the source does.
pub fn poll(source: &mut impl Source) -> Result<Vec<Polled>> {
    let (mut batch, mut records) = (Batch::default(), Vec::new());
    source.poll(&mut batch)?;
    for frame in batch.seal().drain(..) {
        let FromPlugin::Batch { count, topics, sources, .. } = frame.message else { continue };
        let mut rows = Rows::new(&frame.body);
        for _ in 0..count {
            let row = rows.read_source()?;
            records.push(Polled {
                topic: entry(&topics, row.topic)?,
                key: Value::decode(row.key.value)?,
                value: Value::decode(row.value.value)?,
                source: Json::from_iter(entry(&sources, row.source)?),
                offset: row.offset.map(serde_json::from_slice).transpose()?,
            });
        }
    }
    Ok(records)
}
