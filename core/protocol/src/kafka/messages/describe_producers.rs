//! The DescribeProducers request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Lists the active producers of partitions (KIP-664).
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DescribeProducersRequest {
    /// The topics.
    pub topics: Vec<TopicRequest>,
}

impl Wire for DescribeProducersRequest {
    fn write(&self, w: &mut Writer) {
        w.put(&self.topics);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            topics: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The requested partitions of one topic.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct TopicRequest {
    /// The topic name.
    pub name: String,
    /// The partition indexes.
    pub partition_indexes: Vec<i32>,
}

impl Wire for TopicRequest {
    fn write(&self, w: &mut Writer) {
        w.put(&self.name);
        w.put(&self.partition_indexes);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            name: r.get()?,
            partition_indexes: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`DescribeProducersRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DescribeProducersResponse {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// The topics.
    pub topics: Vec<TopicResponse>,
}

impl Wire for DescribeProducersResponse {
    fn write(&self, w: &mut Writer) {
        w.put(&self.throttle_time_ms);
        w.put(&self.topics);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            throttle_time_ms: r.get()?,
            topics: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The result for one topic.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct TopicResponse {
    /// The topic name.
    pub name: String,
    /// The partitions.
    pub partitions: Vec<PartitionResponse>,
}

impl Wire for TopicResponse {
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

/// The producers of one partition.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct PartitionResponse {
    /// The partition index.
    pub partition_index: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, if any.
    pub error_message: Option<String>,
    /// The producers.
    pub active_producers: Vec<ProducerState>,
}

impl Wire for PartitionResponse {
    fn write(&self, w: &mut Writer) {
        w.put(&self.partition_index);
        w.put(&self.error_code);
        w.put(&self.error_message);
        w.put(&self.active_producers);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            partition_index: r.get()?,
            error_code: r.get()?,
            error_message: r.get()?,
            active_producers: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The state of one producer in a partition.
#[derive(Clone, Debug, PartialEq)]
pub struct ProducerState {
    /// The producer id.
    pub producer_id: i64,
    /// The producer epoch.
    pub producer_epoch: i32,
    /// The sequence number of the producer's last record.
    pub last_sequence: i32,
    /// The time when the producer's last batch was appended, in milliseconds.
    pub last_timestamp: i64,
    /// The epoch of the coordinator that ended its last transaction.
    pub coordinator_epoch: i32,
    /// The first offset of the producer's open transaction, or -1.
    pub current_txn_start_offset: i64,
}

impl Default for ProducerState {
    fn default() -> Self {
        Self {
            producer_id: 0,
            producer_epoch: 0,
            last_sequence: -1,
            last_timestamp: -1,
            coordinator_epoch: 0,
            current_txn_start_offset: -1,
        }
    }
}

impl Wire for ProducerState {
    fn write(&self, w: &mut Writer) {
        w.put(&self.producer_id);
        w.put(&self.producer_epoch);
        w.put(&self.last_sequence);
        w.put(&self.last_timestamp);
        w.put(&self.coordinator_epoch);
        w.put(&self.current_txn_start_offset);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            producer_id: r.get()?,
            producer_epoch: r.get()?,
            last_sequence: r.get()?,
            last_timestamp: r.get()?,
            coordinator_epoch: r.get()?,
            current_txn_start_offset: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
