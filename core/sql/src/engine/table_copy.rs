//! The local copy of a table that pull queries read. It maps each decoded key and partition to the last record, so keys
//! whose bytes differ only in their formatting are one key. If a key is in several partitions, its latest record counts.

use bytes::Bytes;

use super::cache::successor;
use super::records::Record;
use super::store::{Change, Store, StoreError};
use super::timers::time_bytes;
use crate::binary;
use crate::error::DataError;
use crate::format::{CodecError, Decoder, KeyWindow, Part, Registry};
use crate::plan::Plan;
use crate::source::Source;
use crate::value::Value;

/// Turns the records of a table's topic into changes of a store.
pub struct TableCopy {
    key: Decoder,
    key_count: usize,
    window: Option<KeyWindow>,
}

/// The reason that a record does not change the copy.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CopyError {
    /// Try the record again after the registry has responded.
    #[error("the schema registry has not responded yet")]
    NeedsSchema,
    /// Skip the record.
    #[error("cannot decode the key: {0}")]
    InvalidKey(DataError),
}

impl TableCopy {
    /// Creates the converter for a table.
    pub fn new(table: &Source) -> Self {
        let fields = table.fields(Part::Key);
        Self { key_count: fields.len(), key: Decoder::whole(&table.key_format, fields), window: table.window }
    }

    /// Returns the change for a record. The first byte of its key is between 1 and 254, so the host can use other keys.
    pub fn change(&mut self, record: &Record, registry: &mut dyn Registry) -> Result<Change, CopyError> {
        let key = self.key(record, registry).map_err(|error| match error {
            CodecError::Pending => CopyError::NeedsSchema,
            CodecError::Invalid(error) => CopyError::InvalidKey(error),
        })?;
        let bytes = |bytes: &Option<Bytes>| bytes.as_deref().map_or(Value::Null, Value::bytes);
        let mut row = [record.partition.into(), record.offset, record.timestamp].map(Value::BigInt).to_vec();
        row.extend([bytes(&record.key), bytes(&record.value)]);
        row.extend(record.headers.iter().flat_map(|(name, value)| [Value::string(name), bytes(value)]));
        let mut value = Vec::new();
        binary::write_all(&row, &mut value);
        Ok((key.into(), Some(value.into())))
    }

    fn key(&mut self, record: &Record, registry: &mut dyn Registry) -> Result<Vec<u8>, CodecError> {
        let missing = || DataError::new("the record of a table has no key");
        let bytes = record.key.as_deref().ok_or_else(missing)?;
        let (bytes, bounds) = self.window.map_or(Ok((bytes, [0, 0])), |window| window.split(bytes))?;
        let mut values = vec![Value::Null; self.key_count];
        if !self.key.decode(bytes, record.header(Part::Key.header()), registry, &mut values)? {
            return Err(missing().into());
        }
        let mut key = prefix(&values);
        key.extend(self.window.iter().flat_map(|_| bounds).flat_map(time_bytes));
        key.extend(record.partition.to_be_bytes());
        Ok(key)
    }
}

fn prefix(values: &[Value]) -> Vec<u8> {
    let mut key = vec![1];
    binary::write_all(values, &mut key);
    key
}

/// Reads the records that a pull query needs from a copy.
pub struct TableScan {
    /// The remaining ranges of keys. The next one is last.
    ranges: Vec<(Vec<u8>, Vec<u8>)>,
    /// The last key that was read, and its latest record so far.
    last: Option<(Bytes, Record)>,
}

impl TableScan {
    /// Looks up the keys that the plan names, or else reads the whole copy.
    pub fn new(plan: &Plan) -> Self {
        let everything = [Vec::new()];
        let keys = plan.client().and_then(|client| client.lookups.as_deref()).unwrap_or(&everything);
        let range = |key: &Vec<Value>| (prefix(key), [prefix(key), vec![u8::MAX; 17]].concat());
        Self { ranges: keys.iter().rev().map(range).collect(), last: None }
    }

    /// Returns about `limit` records for [`Engine::push`](super::Engine::push), or none at the end.
    pub fn next(&mut self, store: &mut dyn Store, limit: usize) -> Result<Vec<Record>, StoreError> {
        let mut records = Vec::new();
        while records.is_empty() {
            let Some((from, to)) = self.ranges.pop() else { break };
            let batch = store.scan(&from, &to, limit)?;
            let next = batch.get(limit - 1).map(|(last, _)| (successor(last), to));
            for (mut key, value) in batch {
                let record = read(&value).ok_or_else(|| StoreError("a row cannot be decoded".to_owned()))?;
                key.truncate(key.len().saturating_sub(size_of::<u32>()));
                records.extend(self.last.take_if(|(last, _)| *last != key).map(|(_, record)| record));
                if self.last.as_ref().is_none_or(|(_, last)| last.timestamp <= record.timestamp) {
                    self.last = Some((key, record));
                }
            }
            match next {
                Some(range) => self.ranges.push(range),
                None => records.extend(self.last.take().map(|(_, record)| record)),
            }
            records.retain(|record| record.value.is_some());
        }
        Ok(records)
    }
}

fn read(stored: &[u8]) -> Option<Record> {
    let row = binary::read_all(stored)?;
    let [partition, offset, timestamp, key, value, headers @ ..] = &row[..] else { return None };
    let bytes = |value: &Value| (!value.is_null()).then(|| Bytes::copy_from_slice(value.as_bytes()));
    Some(Record {
        partition: partition.as_i64().try_into().ok()?,
        offset: offset.as_i64(),
        timestamp: timestamp.as_i64(),
        key: bytes(key),
        value: bytes(value),
        headers: headers.chunks_exact(2).map(|header| (header[0].as_str().to_owned(), bytes(&header[1]))).collect(),
    })
}
