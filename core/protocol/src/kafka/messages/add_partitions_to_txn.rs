//! The AddPartitionsToTxn request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::kafka::messages::TxnTopicResult;
use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Adds partitions to a transaction, and begins the transaction if necessary (KIP-98).
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct AddPartitionsToTxnRequest {
    /// The transactions. From version 4.
    pub transactions: Vec<AddPartitionsToTxnTransaction>,
    /// The transactional id. Up to version 3.
    pub v3_and_below_transactional_id: String,
    /// The producer id. Up to version 3.
    pub v3_and_below_producer_id: i64,
    /// The producer epoch. Up to version 3.
    pub v3_and_below_producer_epoch: i16,
    /// The partitions to add, by topic. Up to version 3.
    pub v3_and_below_topics: Vec<TxnTopic>,
}

impl Wire for AddPartitionsToTxnRequest {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        if v >= 4 {
            w.put(&self.transactions);
        }
        if v <= 3 {
            w.put(&self.v3_and_below_transactional_id);
        }
        if v <= 3 {
            w.put(&self.v3_and_below_producer_id);
        }
        if v <= 3 {
            w.put(&self.v3_and_below_producer_epoch);
        }
        if v <= 3 {
            w.put(&self.v3_and_below_topics);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            transactions: r.get_if(v >= 4, Vec::new())?,
            v3_and_below_transactional_id: r.get_if(v <= 3, String::new())?,
            v3_and_below_producer_id: r.get_if(v <= 3, 0)?,
            v3_and_below_producer_epoch: r.get_if(v <= 3, 0)?,
            v3_and_below_topics: r.get_if(v <= 3, Vec::new())?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The partitions to add to one transaction.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct AddPartitionsToTxnTransaction {
    /// The transactional id.
    pub transactional_id: String,
    /// The producer id.
    pub producer_id: i64,
    /// The producer epoch.
    pub producer_epoch: i16,
    /// Whether to check that the partitions are in the transaction, instead of adding them (KIP-890).
    pub verify_only: bool,
    /// The partitions, by topic.
    pub topics: Vec<TxnTopic>,
}

impl Wire for AddPartitionsToTxnTransaction {
    fn write(&self, w: &mut Writer) {
        w.put(&self.transactional_id);
        w.put(&self.producer_id);
        w.put(&self.producer_epoch);
        w.put(&self.verify_only);
        w.put(&self.topics);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            transactional_id: r.get()?,
            producer_id: r.get()?,
            producer_epoch: r.get()?,
            verify_only: r.get()?,
            topics: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// A transaction's partitions of one topic.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct TxnTopic {
    /// The topic name.
    pub name: String,
    /// The partition indexes.
    pub partitions: Vec<i32>,
}

impl Wire for TxnTopic {
    fn write(&self, w: &mut Writer) {
        w.put(&self.name);
        w.put(&self.partitions);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            name: r.get()?,
            partitions: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`AddPartitionsToTxnRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct AddPartitionsToTxnResponse {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code of the whole request, or 0. From version 4.
    pub error_code: i16,
    /// The results, by transaction. From version 4.
    pub results_by_transaction: Vec<AddPartitionsToTxnResult>,
    /// The results, by topic. Up to version 3.
    pub results_by_topic_v3_and_below: Vec<TxnTopicResult>,
}

impl Wire for AddPartitionsToTxnResponse {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.throttle_time_ms);
        if v >= 4 {
            w.put(&self.error_code);
        }
        if v >= 4 {
            w.put(&self.results_by_transaction);
        }
        if v <= 3 {
            w.put(&self.results_by_topic_v3_and_below);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            throttle_time_ms: r.get()?,
            error_code: r.get_if(v >= 4, 0)?,
            results_by_transaction: r.get_if(v >= 4, Vec::new())?,
            results_by_topic_v3_and_below: r.get_if(v <= 3, Vec::new())?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The result for one transaction.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct AddPartitionsToTxnResult {
    /// The transactional id.
    pub transactional_id: String,
    /// The results, by topic.
    pub topic_results: Vec<TxnTopicResult>,
}

impl Wire for AddPartitionsToTxnResult {
    fn write(&self, w: &mut Writer) {
        w.put(&self.transactional_id);
        w.put(&self.topic_results);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            transactional_id: r.get()?,
            topic_results: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The result for one partition, in several transaction APIs.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct TxnPartitionResult {
    /// The partition index.
    pub partition_index: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
}

impl Wire for TxnPartitionResult {
    fn write(&self, w: &mut Writer) {
        w.put(&self.partition_index);
        w.put(&self.error_code);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            partition_index: r.get()?,
            error_code: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
