//! The transaction table: the replicated state of one partition of `__transaction_state`.
//!
//! - A rejected write changes nothing.
//! - The table never reads a clock. The time of a write is the Raft group's time.
//! - A write that ends a transaction is never rejected for a limit.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;

use super::metadata::{Metadata, Partitions, WireMetadata, WirePartition, partitions_from_wire, partitions_to_wire};
use super::records::export;
use super::write::TxnWrite;
use crate::halt::{Unreadable, decode_exact};
use crate::id::{Index, ProducerId};
use crate::kafka::ErrorCode;
use crate::kafka::batch::Batch;
use crate::limits::{OPEN_TRANSACTIONS_MAX, TRANSACTION_STATE_BYTES_MAX, TRANSACTIONAL_IDS_MAX};
use crate::time::Timestamp;

/// The format version of [`Transactions::encode`].
pub(crate) const VERSION: u32 = 1;
/// The size that an id counts for, apart from its name and partitions.
const ID_BYTES: usize = 256;
/// The size that a partition counts for, apart from its topic name.
const PARTITION_BYTES: usize = 64;

/// The stored state of one transactional id.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Transaction {
    pub(crate) metadata: Metadata,
    /// The entry that last wrote the id, and its time.
    pub(crate) version: Index,
    pub(crate) updated: Timestamp,
    /// The entry that began the current or last transaction.
    pub(crate) sequence: Index,
    /// Empty unless the transaction is open.
    pub(crate) partitions: Partitions,
}

/// The transactional ids of one partition of `__transaction_state`. Each id is in either `open` or `idle`.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct Transactions {
    ids: BTreeMap<Arc<str>, Box<Transaction>>,
    /// The ids with an open transaction, by the producer id that owns it.
    open: BTreeMap<ProducerId, Arc<str>>,
    /// The other ids, by the time of their last write.
    idle: BTreeSet<(Timestamp, Arc<str>)>,
    /// The approximate memory of all ids.
    bytes: usize,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WireTable {
    #[prost(message, repeated, tag = "1")]
    ids: Vec<WireTransaction>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WireTransaction {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(message, optional, tag = "2")]
    metadata: Option<WireMetadata>,
    #[prost(uint64, tag = "3")]
    version: u64,
    #[prost(sint64, tag = "4")]
    updated: i64,
    #[prost(uint64, tag = "5")]
    sequence: u64,
    #[prost(message, repeated, tag = "6")]
    partitions: Vec<WirePartition>,
}

fn bytes_of(partitions: &Partitions) -> usize {
    partitions.values().map(|(topic, _)| PARTITION_BYTES + topic.len()).sum()
}

impl Transactions {
    pub(crate) fn get(&self, id: &str) -> Option<&Transaction> {
        self.ids.get(id).map(Box::as_ref)
    }

    /// The number of transactional ids.
    pub(crate) fn len(&self) -> usize {
        self.ids.len()
    }

    /// The approximate memory of all ids.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// All ids, in order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &Transaction)> {
        self.ids.iter().map(|(id, transaction)| (id, transaction.as_ref()))
    }

    /// The ids with an open transaction.
    pub(crate) fn open(&self) -> impl ExactSizeIterator<Item = &Arc<str>> {
        self.open.values()
    }

    /// The id whose open transaction belongs to this producer.
    pub(crate) fn open_of(&self, producer: ProducerId) -> Option<&Arc<str>> {
        self.open.get(&producer)
    }

    /// The ids without an open transaction that were last written at or before `time`, oldest first.
    pub(crate) fn idle_since(&self, time: Timestamp) -> impl Iterator<Item = &Arc<str>> {
        self.idle.iter().take_while(move |(updated, _)| *updated <= time).map(|(_, id)| id)
    }

    /// Applies the write of the entry at `index`. Returns the batch for the caller to append to the log, unless the
    /// write only adds partitions.
    ///
    /// # Errors
    ///
    /// NOT_COORDINATOR if the id has changed, and POLICY_VIOLATION if the write would exceed a limit of the table.
    pub(crate) fn apply(&mut self, write: TxnWrite, index: Index, now: Timestamp) -> Result<Option<Batch>, ErrorCode> {
        self.validate(&write)?;
        let before = self.remove(&write.id);
        let Some(metadata) = write.metadata else {
            self.bytes -= before.map_or(0, |(id, before)| ID_BYTES + id.len() + bytes_of(&before.partitions));
            return Ok(Some(export(&write.id, None, now)));
        };
        let is_new = before.as_ref().is_none_or(|(_, before)| before.metadata != metadata);
        let (id, mut stored) = before.unwrap_or_else(|| {
            self.bytes += ID_BYTES + write.id.len();
            let partitions = Partitions::new();
            let stored = Transaction { metadata, version: index, updated: now, sequence: Index(0), partitions };
            (write.id.into(), Box::new(stored))
        });
        (stored.metadata, stored.version, stored.updated) = (metadata, index, now);
        if write.begins {
            stored.sequence = index;
        }
        if write.begins || !metadata.state.is_open() {
            self.bytes -= bytes_of(&std::mem::take(&mut stored.partitions));
        }
        self.bytes += bytes_of(&write.added);
        stored.partitions.extend(write.added);
        let batch = is_new.then(|| export(&id, Some((&metadata, &stored.partitions)), now));
        self.insert(id, stored);
        Ok(batch)
    }

    fn validate(&self, write: &TxnWrite) -> Result<(), ErrorCode> {
        let stored = self.get(&write.id);
        if stored.map(|stored| stored.version) != write.expected {
            return Err(ErrorCode::NotCoordinator);
        }
        let opens = write.begins && !stored.is_some_and(|stored| stored.metadata.state.is_open());
        let growth = bytes_of(&write.added) + if stored.is_none() { ID_BYTES + write.id.len() } else { 0 };
        let exceeds = (stored.is_none() && self.ids.len() >= TRANSACTIONAL_IDS_MAX)
            || (opens && self.open.len() >= OPEN_TRANSACTIONS_MAX)
            || (growth > 0 && self.bytes + growth > TRANSACTION_STATE_BYTES_MAX);
        if exceeds { Err(ErrorCode::PolicyViolation) } else { Ok(()) }
    }

    fn remove(&mut self, id: &str) -> Option<(Arc<str>, Box<Transaction>)> {
        let (id, stored) = self.ids.remove_entry(id)?;
        if stored.metadata.state.is_open() {
            self.open.remove(&stored.metadata.owner().id);
        } else {
            self.idle.remove(&(stored.updated, id.clone()));
        }
        Some((id, stored))
    }

    fn insert(&mut self, id: Arc<str>, stored: Box<Transaction>) {
        if stored.metadata.state.is_open() {
            self.open.insert(stored.metadata.owner().id, id.clone());
        } else {
            self.idle.insert((stored.updated, id.clone()));
        }
        self.ids.insert(id, stored);
    }

    /// Uses up the epochs of every producer id, because a restored table does not know which ones were issued. No
    /// producer can then continue, and the next one of each transactional id gets a new producer id.
    pub(crate) fn fence_producers(&mut self) {
        for stored in self.ids.values_mut() {
            stored.metadata.producer.epoch = i16::MAX;
            stored.metadata.previous = None;
        }
    }

    /// Encodes the whole table for a checkpoint.
    pub(crate) fn encode(&self) -> Bytes {
        let ids = self.iter().map(|(id, stored)| WireTransaction {
            id: id.to_string(),
            metadata: Some(stored.metadata.to_wire()),
            version: stored.version.0,
            updated: stored.updated.0,
            sequence: stored.sequence.0,
            partitions: partitions_to_wire(&stored.partitions),
        });
        WireTable { ids: ids.collect() }.encode_to_vec().into()
    }

    /// The inverse of [`Self::encode`].
    ///
    /// # Errors
    ///
    /// Fails if the bytes are not a valid table.
    pub(crate) fn decode(bytes: Bytes) -> Result<Self, Unreadable> {
        let mut table = Self::default();
        for wire in decode_exact::<WireTable>(bytes)?.ids {
            let metadata = wire.metadata.filter(|_| table.get(&wire.id).is_none());
            let metadata =
                metadata.ok_or_else(|| Unreadable::malformed("a transactional id is empty or duplicated"))?;
            let stored = Transaction {
                metadata: Metadata::from_wire(&metadata)?,
                version: Index(wire.version),
                updated: Timestamp(wire.updated),
                sequence: Index(wire.sequence),
                partitions: partitions_from_wire(wire.partitions),
            };
            table.bytes += ID_BYTES + wire.id.len() + bytes_of(&stored.partitions);
            table.insert(wire.id.into(), Box::new(stored));
        }
        Ok(table)
    }
}
