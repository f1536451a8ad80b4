//! Where the state of a query is kept.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;

/// A key and its new value. `None` deletes the key. It is also a record of the changelog topic.
pub type Change = (Bytes, Option<Bytes>);

/// An ordered map of bytes. To restore it, write the records of the changelog in their order.
pub trait Store {
    /// Returns the value of a key.
    fn get(&mut self, key: &[u8]) -> Result<Option<Bytes>, StoreError>;

    /// Returns the first `limit` entries whose keys are at least `from` and less than `to`, in order.
    fn scan(&mut self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>, StoreError>;

    /// Applies all changes in their order, or none of them.
    fn write(&mut self, changes: &[Change]) -> Result<(), StoreError>;

    /// Receives the size of the engine's cache in front of this store, and returns the size that the host allows it.
    fn cache_limit(&mut self, _used_bytes: usize) -> usize {
        usize::MAX
    }
}

/// A failure of a [`Store`]. The host deletes the store, and restores it from the changelog.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the local state is unusable: {0}")]
pub struct StoreError(pub String);

/// A store in memory.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MemoryStore(pub BTreeMap<Bytes, Bytes>);

impl Store for MemoryStore {
    fn get(&mut self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        Ok(self.0.get(key).cloned())
    }

    fn scan(&mut self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>, StoreError> {
        let range = self.0.range::<[u8], _>((Bound::Included(from), Bound::Unbounded));
        Ok(range
            .take_while(|(key, _)| key[..] < *to)
            .take(limit)
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect())
    }

    fn write(&mut self, changes: &[Change]) -> Result<(), StoreError> {
        for (key, value) in changes {
            // A copy does not keep the buffer of the whole step alive.
            match value {
                Some(value) => self.0.insert(Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)),
                None => self.0.remove(key),
            };
        }
        Ok(())
    }
}
