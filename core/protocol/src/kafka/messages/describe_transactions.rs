//! The DescribeTransactions request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::kafka::messages::TxnTopic;
use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Describes transactional ids that this broker coordinates (KIP-664).
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct DescribeTransactionsRequest {
    /// The transactional ids.
    pub transactional_ids: Vec<String>,
}

impl Wire for DescribeTransactionsRequest {
    fn write(&self, w: &mut Writer) {
        w.put(&self.transactional_ids);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            transactional_ids: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`DescribeTransactionsRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct DescribeTransactionsResponse {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// The results, by transactional id.
    pub transaction_states: Vec<DescribedTransaction>,
}

impl Wire for DescribeTransactionsResponse {
    fn write(&self, w: &mut Writer) {
        w.put(&self.throttle_time_ms);
        w.put(&self.transaction_states);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            throttle_time_ms: r.get()?,
            transaction_states: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The state of one transactional id.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct DescribedTransaction {
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The transactional id.
    pub transactional_id: String,
    /// Kafka's name of the state, such as `Ongoing`.
    pub transaction_state: String,
    /// The transaction timeout, in milliseconds.
    pub transaction_timeout_ms: i32,
    /// When the current or last transaction began, or -1.
    pub transaction_start_time_ms: i64,
    /// The producer id.
    pub producer_id: i64,
    /// The producer epoch.
    pub producer_epoch: i16,
    /// The partitions of the current transaction that have no marker yet, by topic.
    pub topics: Vec<TxnTopic>,
}

impl Wire for DescribedTransaction {
    fn write(&self, w: &mut Writer) {
        w.put(&self.error_code);
        w.put(&self.transactional_id);
        w.put(&self.transaction_state);
        w.put(&self.transaction_timeout_ms);
        w.put(&self.transaction_start_time_ms);
        w.put(&self.producer_id);
        w.put(&self.producer_epoch);
        w.put(&self.topics);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            error_code: r.get()?,
            transactional_id: r.get()?,
            transaction_state: r.get()?,
            transaction_timeout_ms: r.get()?,
            transaction_start_time_ms: r.get()?,
            producer_id: r.get()?,
            producer_epoch: r.get()?,
            topics: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
