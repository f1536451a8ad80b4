//! Transaction markers: the control batches that commit or abort a producer's records in a partition (KIP-98).

use super::build::Builder;
use super::header::NO_SEQUENCE;
use super::stored::StoredView;
use super::validate::Batch;
use crate::id::ProducerId;
use crate::time::Timestamp;

/// The version of a control record's key and of a marker's value.
const VERSION: [u8; 2] = [0, 0];
/// The control record types, which follow the version in the key.
const ABORT: [u8; 2] = [0, 0];
const COMMIT: [u8; 2] = [0, 1];

/// The end of a transaction in one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Marker {
    /// The producer whose transaction ends.
    pub producer_id: ProducerId,
    /// The producer's epoch after the transaction.
    pub producer_epoch: i16,
    /// Whether the transaction was committed.
    pub committed: bool,
    /// The leader epoch of the transaction coordinator.
    pub coordinator_epoch: i32,
}

impl Marker {
    /// Creates a marker.
    pub fn new(producer_id: ProducerId, producer_epoch: i16, committed: bool, coordinator_epoch: i32) -> Self {
        Self { producer_id, producer_epoch, committed, coordinator_epoch }
    }

    /// Encodes the marker as a batch of one control record.
    pub fn to_batch(self, timestamp: Timestamp) -> Batch {
        let key = [VERSION, if self.committed { COMMIT } else { ABORT }].concat();
        let value = [&VERSION[..], &self.coordinator_epoch.to_be_bytes()].concat();
        let builder = Builder::new().producer(self.producer_id, self.producer_epoch, NO_SEQUENCE);
        let mut builder = builder.transactional().control();
        builder.push(timestamp, Some(&key), Some(&value), &[]);
        Batch::parse(builder.build()).expect("a built batch is valid")
    }

    /// Decodes a stored batch. Returns `None` unless it is a well-formed transaction marker.
    pub fn read(view: &StoredView) -> Option<Self> {
        let header = view.header();
        if !header.is_control() {
            return None;
        }
        let record = view.records().ok()?.into_iter().next()?;
        let committed = match *record.key?.get(VERSION.len()..)?.first_chunk()? {
            ABORT => false,
            COMMIT => true,
            _ => return None,
        };
        let coordinator_epoch = i32::from_be_bytes(*record.value?.get(VERSION.len()..)?.first_chunk()?);
        Some(Self::new(view.producer_id()?, header.producer_epoch, committed, coordinator_epoch))
    }
}
