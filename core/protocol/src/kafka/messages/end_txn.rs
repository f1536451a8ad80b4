//! The EndTxn request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Commits or aborts a transaction. From version 5 it also bumps the producer epoch (KIP-890).
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct EndTxnRequest {
    /// The transactional id.
    pub transactional_id: String,
    /// The producer id.
    pub producer_id: i64,
    /// The producer epoch.
    pub producer_epoch: i16,
    /// True to commit, and false to abort.
    pub committed: bool,
}

impl Wire for EndTxnRequest {
    fn write(&self, w: &mut Writer) {
        w.put(&self.transactional_id);
        w.put(&self.producer_id);
        w.put(&self.producer_epoch);
        w.put(&self.committed);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            transactional_id: r.get()?,
            producer_id: r.get()?,
            producer_epoch: r.get()?,
            committed: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`EndTxnRequest`].
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct EndTxnResponse {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The producer id for the next transaction. From version 5.
    pub producer_id: i64,
    /// The producer epoch for the next transaction. From version 5.
    pub producer_epoch: i16,
}

impl Default for EndTxnResponse {
    fn default() -> Self {
        Self {
            throttle_time_ms: 0,
            error_code: 0,
            producer_id: -1,
            producer_epoch: -1,
        }
    }
}

impl Wire for EndTxnResponse {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.throttle_time_ms);
        w.put(&self.error_code);
        if v >= 5 {
            w.put(&self.producer_id);
        }
        if v >= 5 {
            w.put(&self.producer_epoch);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            throttle_time_ms: r.get()?,
            error_code: r.get()?,
            producer_id: r.get_if(v >= 5, -1)?,
            producer_epoch: r.get_if(v >= 5, -1)?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
