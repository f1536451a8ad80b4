//! The local store of a persistent query, with the faults of a disk.

use bytes::Bytes;
use tidelog_protocol::rng::Rng;
use tidelog_sql::engine::{Change, MemoryStore, Store, StoreError};
use tidelog_sql_connect::LocalStore;

#[derive(Debug, Default)]
pub(super) struct FaultyStore {
    current: MemoryStore,
    /// The contents before the last write.
    previous: MemoryStore,
    /// Every call fails until the store is deleted.
    pub(super) is_damaged: bool,
    pub(super) is_full: bool,
}

impl FaultyStore {
    /// Applies the end of its process: the store may lose its last write, disappear, or be damaged.
    pub(super) fn crash(&mut self, rng: &mut Rng) {
        match rng.below(10) {
            0 | 1 => self.current = self.previous.clone(),
            2 => *self = Self::default(),
            3 => self.is_damaged = true,
            _ => {}
        }
    }

    fn intact(&mut self) -> Result<&mut MemoryStore, StoreError> {
        if self.is_damaged { Err(StoreError("the disk has damaged it".to_owned())) } else { Ok(&mut self.current) }
    }
}

impl Store for FaultyStore {
    fn get(&mut self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.intact()?.get(key)
    }

    fn scan(&mut self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>, StoreError> {
        self.intact()?.scan(from, to, limit)
    }

    fn write(&mut self, changes: &[Change]) -> Result<(), StoreError> {
        self.previous = self.intact()?.clone();
        self.current.write(changes)
    }
}

impl LocalStore for FaultyStore {
    fn clear(&mut self) -> Result<(), StoreError> {
        *self = Self { is_full: self.is_full, ..Self::default() };
        Ok(())
    }

    fn shortage(&mut self) -> Option<String> {
        self.is_full.then(|| "the disk is almost full".to_owned())
    }
}
