//! The ListOffsets request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Looks up offsets by timestamp.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct ListOffsetsRequest {
    /// The broker id of the follower, or -1 for a consumer.
    pub replica_id: i32,
    /// 0 for `read_uncommitted`, 1 for `read_committed`. From version 2.
    pub isolation_level: i8,
    /// The requested topics.
    pub topics: Vec<ListOffsetsTopic>,
}

impl Wire for ListOffsetsRequest {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.replica_id);
        if v >= 2 {
            w.put(&self.isolation_level);
        }
        w.put(&self.topics);
        if v >= 10 {
            w.put(&0);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            replica_id: r.get()?,
            isolation_level: r.get_if(v >= 2, 0)?,
            topics: r.get()?,
        };
        r.get_if(v >= 10, 0)?;
        r.no_tags()?;
        Ok(this)
    }
}

/// A [`ListOffsetsRequest`] with a timeout.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct ListOffsetsV10Request {
    /// The broker id of the follower, or -1 for a consumer.
    pub replica_id: i32,
    /// 0 for `read_uncommitted`, 1 for `read_committed`. From version 2.
    pub isolation_level: i8,
    /// The requested topics.
    pub topics: Vec<ListOffsetsTopic>,
    /// How long the broker may wait for its object store, in milliseconds (KIP-1075). From version 10.
    pub timeout_ms: i32,
}

impl Wire for ListOffsetsV10Request {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.replica_id);
        if v >= 2 {
            w.put(&self.isolation_level);
        }
        w.put(&self.topics);
        if v >= 10 {
            w.put(&self.timeout_ms);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            replica_id: r.get()?,
            isolation_level: r.get_if(v >= 2, 0)?,
            topics: r.get()?,
            timeout_ms: r.get_if(v >= 10, 0)?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The requested partitions of one topic.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct ListOffsetsTopic {
    /// The topic name.
    pub name: String,
    /// The requested partitions.
    pub partitions: Vec<ListOffsetsPartition>,
}

impl Wire for ListOffsetsTopic {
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
#[derive(Clone, Debug, PartialEq)]
pub struct ListOffsetsPartition {
    /// The partition index.
    pub partition_index: i32,
    /// The leader epoch known to the client, or -1 to skip fencing (KIP-320). From version 4.
    pub current_leader_epoch: i32,
    /// A timestamp in milliseconds, or -1 for latest, -2 for earliest, -3 for the maximum timestamp, -4 to -6 for tiered storage.
    pub timestamp: i64,
}

impl Default for ListOffsetsPartition {
    fn default() -> Self {
        Self {
            partition_index: 0,
            current_leader_epoch: -1,
            timestamp: 0,
        }
    }
}

impl Wire for ListOffsetsPartition {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.partition_index);
        if v >= 4 {
            w.put(&self.current_leader_epoch);
        }
        w.put(&self.timestamp);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            partition_index: r.get()?,
            current_leader_epoch: r.get_if(v >= 4, -1)?,
            timestamp: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`ListOffsetsRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
pub struct ListOffsetsResponse {
    /// How long the client is throttled, in milliseconds. From version 2.
    pub throttle_time_ms: i32,
    /// The results, by topic.
    pub topics: Vec<ListOffsetsTopicResponse>,
}

impl Wire for ListOffsetsResponse {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        if v >= 2 {
            w.put(&self.throttle_time_ms);
        }
        w.put(&self.topics);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            throttle_time_ms: r.get_if(v >= 2, 0)?,
            topics: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The result for one topic.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct ListOffsetsTopicResponse {
    /// The topic name.
    pub name: String,
    /// The results, by partition.
    pub partitions: Vec<ListOffsetsPartitionResponse>,
}

impl Wire for ListOffsetsTopicResponse {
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
#[derive(Clone, Debug, PartialEq)]
pub struct ListOffsetsPartitionResponse {
    /// The partition index.
    pub partition_index: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The timestamp of the record found, or -1.
    pub timestamp: i64,
    /// The offset found, or -1.
    pub offset: i64,
    /// The leader epoch of the record found, or -1. From version 4.
    pub leader_epoch: i32,
}

impl Default for ListOffsetsPartitionResponse {
    fn default() -> Self {
        Self {
            partition_index: 0,
            error_code: 0,
            timestamp: -1,
            offset: -1,
            leader_epoch: -1,
        }
    }
}

impl Wire for ListOffsetsPartitionResponse {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.partition_index);
        w.put(&self.error_code);
        w.put(&self.timestamp);
        w.put(&self.offset);
        if v >= 4 {
            w.put(&self.leader_epoch);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            partition_index: r.get()?,
            error_code: r.get()?,
            timestamp: r.get()?,
            offset: r.get()?,
            leader_epoch: r.get_if(v >= 4, -1)?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
