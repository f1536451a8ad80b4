//! The WriteTxnMarkers request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::kafka::messages::{TxnTopic, TxnTopicResult};
use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Ends transactions in the given partitions. Admin clients send it to abort one (KIP-664).
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct WriteTxnMarkersRequest {
    /// The markers to write.
    pub markers: Vec<WritableTxnMarker>,
}

impl Wire for WriteTxnMarkersRequest {
    fn write(&self, w: &mut Writer) {
        w.put(&self.markers);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            markers: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The marker of one producer.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct WritableTxnMarker {
    /// The producer id.
    pub producer_id: i64,
    /// The producer epoch.
    pub producer_epoch: i16,
    /// True to commit, and false to abort.
    pub transaction_result: bool,
    /// The partitions, by topic.
    pub topics: Vec<TxnTopic>,
    /// The epoch of the transaction coordinator.
    pub coordinator_epoch: i32,
    /// The version of the transaction protocol (KIP-1228). From version 2.
    pub transaction_version: i8,
}

impl Wire for WritableTxnMarker {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.producer_id);
        w.put(&self.producer_epoch);
        w.put(&self.transaction_result);
        w.put(&self.topics);
        w.put(&self.coordinator_epoch);
        if v >= 2 {
            w.put(&self.transaction_version);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            producer_id: r.get()?,
            producer_epoch: r.get()?,
            transaction_result: r.get()?,
            topics: r.get()?,
            coordinator_epoch: r.get()?,
            transaction_version: r.get_if(v >= 2, 0)?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`WriteTxnMarkersRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct WriteTxnMarkersResponse {
    /// The results, by producer.
    pub markers: Vec<WritableTxnMarkerResult>,
}

impl Wire for WriteTxnMarkersResponse {
    fn write(&self, w: &mut Writer) {
        w.put(&self.markers);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            markers: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The result for one producer.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct WritableTxnMarkerResult {
    /// The producer id.
    pub producer_id: i64,
    /// The results, by topic.
    pub topics: Vec<TxnTopicResult>,
}

impl Wire for WritableTxnMarkerResult {
    fn write(&self, w: &mut Writer) {
        w.put(&self.producer_id);
        w.put(&self.topics);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            producer_id: r.get()?,
            topics: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
