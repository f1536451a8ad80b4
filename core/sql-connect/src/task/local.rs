//! The local copy of a query's changelog, and the checkpoint that says how much of it the copy has.

use bytes::Bytes;
use tidelog_protocol::id::TopicId;
use tidelog_sql::engine::{Change, Store, StoreError};

/// The keys of an engine start with a smaller byte.
const CHECKPOINT_KEY: &[u8] = &[u8::MAX];

/// The store of a persistent query on one server. It may lose its last writes, or all, at any restart.
pub trait LocalStore: Store {
    /// Deletes all contents, even if they are damaged.
    fn clear(&mut self) -> Result<(), StoreError>;

    /// Returns why the store must not grow at present, such as a disk that is almost full.
    fn shortage(&mut self) -> Option<String>;
}

/// A part of each write to a local store.
///
/// The cluster id is encoded last. Release 0.4.0 writes none, and takes a value with one for a missing checkpoint, so
/// the store is restored from the changelog after an upgrade and after a rollback.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Checkpoint {
    /// A cluster that was restored from a backup has the same topic ids, but other records after the backup's end.
    pub(super) cluster_id: Bytes,
    pub(super) changelog: TopicId,
    /// The store reflects all committed records before this offset.
    pub(super) offset: i64,
    /// It reflects all tombstones that were written before this time.
    pub(super) time: i64,
}

impl Checkpoint {
    pub(super) fn read(store: &mut dyn Store) -> Result<Option<Self>, StoreError> {
        let decode = |bytes: Bytes| {
            let (id, rest) = bytes.split_first_chunk()?;
            let (offset, rest) = rest.split_first_chunk()?;
            let (time, cluster_id) = rest.split_first_chunk()?;
            Some(Self {
                cluster_id: Bytes::copy_from_slice(cluster_id),
                changelog: TopicId(*id),
                offset: i64::from_be_bytes(*offset),
                time: i64::from_be_bytes(*time),
            })
        };
        Ok(store.get(CHECKPOINT_KEY)?.and_then(decode))
    }

    pub(super) fn change(&self) -> Change {
        let Self { cluster_id, changelog, offset, time } = self;
        let value = [&changelog.0[..], &offset.to_be_bytes(), &time.to_be_bytes(), &cluster_id[..]].concat();
        (Bytes::from_static(CHECKPOINT_KEY), Some(value.into()))
    }
}

/// Adds a checkpoint to each write of an engine.
pub(super) struct Checkpointed<'a>(pub(super) &'a mut dyn Store, pub(super) Checkpoint);

impl Store for Checkpointed<'_> {
    fn get(&mut self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.0.get(key)
    }

    fn scan(&mut self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>, StoreError> {
        self.0.scan(from, to, limit)
    }

    fn write(&mut self, changes: &[Change]) -> Result<(), StoreError> {
        self.0.write(&[changes, &[self.1.change()]].concat())
    }
}
