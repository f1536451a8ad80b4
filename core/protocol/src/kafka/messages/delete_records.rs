//! The DeleteRecords request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Deletes the records below given offsets (KIP-107).
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DeleteRecordsRequest {
    /// The topics.
    pub topics: Vec<DeleteRecordsTopic>,
    /// How long the broker may take to complete the request, in milliseconds.
    pub timeout_ms: i32,
}

impl Wire for DeleteRecordsRequest {
    fn write(&self, w: &mut Writer) {
        w.put(&self.topics);
        w.put(&self.timeout_ms);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            topics: r.get()?,
            timeout_ms: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The requested partitions of one topic.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DeleteRecordsTopic {
    /// The topic name.
    pub name: String,
    /// The partitions.
    pub partitions: Vec<DeleteRecordsPartition>,
}

impl Wire for DeleteRecordsTopic {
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

/// One requested partition.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DeleteRecordsPartition {
    /// The partition index.
    pub partition_index: i32,
    /// The new log start offset, or -1 for the high watermark.
    pub offset: i64,
}

impl Wire for DeleteRecordsPartition {
    fn write(&self, w: &mut Writer) {
        w.put(&self.partition_index);
        w.put(&self.offset);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            partition_index: r.get()?,
            offset: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`DeleteRecordsRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DeleteRecordsResponse {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// The topics.
    pub topics: Vec<DeleteRecordsTopicResult>,
}

impl Wire for DeleteRecordsResponse {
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
pub struct DeleteRecordsTopicResult {
    /// The topic name.
    pub name: String,
    /// The partitions.
    pub partitions: Vec<DeleteRecordsPartitionResult>,
}

impl Wire for DeleteRecordsTopicResult {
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

/// The result for one partition.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DeleteRecordsPartitionResult {
    /// The partition index.
    pub partition_index: i32,
    /// The resulting log start offset, or -1.
    pub low_watermark: i64,
    /// The error code, or 0 on success.
    pub error_code: i16,
}

impl Wire for DeleteRecordsPartitionResult {
    fn write(&self, w: &mut Writer) {
        w.put(&self.partition_index);
        w.put(&self.low_watermark);
        w.put(&self.error_code);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            partition_index: r.get()?,
            low_watermark: r.get()?,
            error_code: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
