//! The AddOffsetsToTxn request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Adds a consumer group's partition of `__consumer_offsets` to a transaction.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct AddOffsetsToTxnRequest {
    /// The transactional id.
    pub transactional_id: String,
    /// The producer id.
    pub producer_id: i64,
    /// The producer epoch.
    pub producer_epoch: i16,
    /// The group id.
    pub group_id: String,
}

impl Wire for AddOffsetsToTxnRequest {
    fn write(&self, w: &mut Writer) {
        w.put(&self.transactional_id);
        w.put(&self.producer_id);
        w.put(&self.producer_epoch);
        w.put(&self.group_id);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            transactional_id: r.get()?,
            producer_id: r.get()?,
            producer_epoch: r.get()?,
            group_id: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`AddOffsetsToTxnRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct AddOffsetsToTxnResponse {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
}

impl Wire for AddOffsetsToTxnResponse {
    fn write(&self, w: &mut Writer) {
        w.put(&self.throttle_time_ms);
        w.put(&self.error_code);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            throttle_time_ms: r.get()?,
            error_code: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
