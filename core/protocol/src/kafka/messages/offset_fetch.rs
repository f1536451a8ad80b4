//! The OffsetFetch request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::id::TopicId;
use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Reads the committed offsets of consumer groups.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct OffsetFetchRequest {
    /// The group id. Up to version 7.
    pub group_id: String,
    /// The requested partitions by topic, or null for all. Up to version 7.
    pub topics: Option<Vec<OffsetFetchRequestTopic>>,
    /// The groups. From version 8.
    pub groups: Vec<OffsetFetchRequestGroup>,
    /// Whether to wait for pending transactional offset commits. From version 7.
    pub require_stable: bool,
}

impl Wire for OffsetFetchRequest {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        if v <= 7 {
            w.put(&self.group_id);
        }
        if v <= 7 {
            w.put_nullable((2..=7).contains(&v), &self.topics);
        }
        if v >= 8 {
            w.put(&self.groups);
        }
        if v >= 7 {
            w.put(&self.require_stable);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            group_id: r.get_if(v <= 7, String::new())?,
            topics: if v <= 7 { r.get_nullable((2..=7).contains(&v))? } else { None },
            groups: r.get_if(v >= 8, Vec::new())?,
            require_stable: r.get_if(v >= 7, false)?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The requested partitions of one topic.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct OffsetFetchRequestTopic {
    /// The topic name. Up to version 7.
    pub name: String,
    /// The partition indexes. Up to version 7.
    pub partition_indexes: Vec<i32>,
}

impl Wire for OffsetFetchRequestTopic {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        if v <= 7 {
            w.put(&self.name);
        }
        if v <= 7 {
            w.put(&self.partition_indexes);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            name: r.get_if(v <= 7, String::new())?,
            partition_indexes: r.get_if(v <= 7, Vec::new())?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The requested partitions of one consumer group.
#[derive(Clone, Debug, PartialEq)]
pub struct OffsetFetchRequestGroup {
    /// The group id. From version 8.
    pub group_id: String,
    /// The member id in the KIP-848 protocol. From version 9.
    pub member_id: Option<String>,
    /// The member epoch, or -1. From version 9.
    pub member_epoch: i32,
    /// The requested partitions by topic, or null for all. From version 8.
    pub topics: Option<Vec<OffsetFetchRequestTopics>>,
}

impl Default for OffsetFetchRequestGroup {
    fn default() -> Self {
        Self {
            group_id: String::new(),
            member_id: None,
            member_epoch: -1,
            topics: None,
        }
    }
}

impl Wire for OffsetFetchRequestGroup {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        if v >= 8 {
            w.put(&self.group_id);
        }
        if v >= 9 {
            w.put(&self.member_id);
        }
        if v >= 9 {
            w.put(&self.member_epoch);
        }
        if v >= 8 {
            w.put(&self.topics);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            group_id: r.get_if(v >= 8, String::new())?,
            member_id: r.get_if(v >= 9, None)?,
            member_epoch: r.get_if(v >= 9, -1)?,
            topics: r.get_if(v >= 8, None)?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The requested partitions of one topic.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct OffsetFetchRequestTopics {
    /// The topic name. Versions 8 to 9.
    pub name: String,
    /// The topic id. From version 10.
    pub topic_id: TopicId,
    /// The partition indexes. From version 8.
    pub partition_indexes: Vec<i32>,
}

impl Wire for OffsetFetchRequestTopics {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        if (8..=9).contains(&v) {
            w.put(&self.name);
        }
        if v >= 10 {
            w.put(&self.topic_id);
        }
        if v >= 8 {
            w.put(&self.partition_indexes);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            name: r.get_if((8..=9).contains(&v), String::new())?,
            topic_id: r.get_if(v >= 10, TopicId::ZERO)?,
            partition_indexes: r.get_if(v >= 8, Vec::new())?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`OffsetFetchRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
pub struct OffsetFetchResponse {
    /// How long the client is throttled, in milliseconds. From version 3.
    pub throttle_time_ms: i32,
    /// The offsets, by topic. Up to version 7.
    pub topics: Vec<OffsetFetchResponseTopic>,
    /// The error code, or 0 on success. Versions 2 to 7.
    pub error_code: i16,
    /// The groups. From version 8.
    pub groups: Vec<OffsetFetchResponseGroup>,
}

impl Wire for OffsetFetchResponse {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        if v >= 3 {
            w.put(&self.throttle_time_ms);
        }
        if v <= 7 {
            w.put(&self.topics);
        }
        if (2..=7).contains(&v) {
            w.put(&self.error_code);
        }
        if v >= 8 {
            w.put(&self.groups);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            throttle_time_ms: r.get_if(v >= 3, 0)?,
            topics: r.get_if(v <= 7, Vec::new())?,
            error_code: r.get_if((2..=7).contains(&v), 0)?,
            groups: r.get_if(v >= 8, Vec::new())?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The committed offsets for one topic.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct OffsetFetchResponseTopic {
    /// The topic name. Up to version 7.
    pub name: String,
    /// The offsets, by partition. Up to version 7.
    pub partitions: Vec<OffsetFetchResponsePartition>,
}

impl Wire for OffsetFetchResponseTopic {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        if v <= 7 {
            w.put(&self.name);
        }
        if v <= 7 {
            w.put(&self.partitions);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            name: r.get_if(v <= 7, String::new())?,
            partitions: r.get_if(v <= 7, Vec::new())?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The committed offset for one partition.
#[derive(Clone, Debug, PartialEq)]
pub struct OffsetFetchResponsePartition {
    /// The partition index. Up to version 7.
    pub partition_index: i32,
    /// The offset of the next record to read, or -1. Up to version 7.
    pub committed_offset: i64,
    /// The leader epoch of the last record that was read, or -1. Versions 5 to 7.
    pub committed_leader_epoch: i32,
    /// The client's metadata for this offset. Up to version 7.
    pub metadata: Option<String>,
    /// The error code, or 0 on success. Up to version 7.
    pub error_code: i16,
}

impl Default for OffsetFetchResponsePartition {
    fn default() -> Self {
        Self {
            partition_index: 0,
            committed_offset: 0,
            committed_leader_epoch: -1,
            metadata: None,
            error_code: 0,
        }
    }
}

impl Wire for OffsetFetchResponsePartition {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        if v <= 7 {
            w.put(&self.partition_index);
        }
        if v <= 7 {
            w.put(&self.committed_offset);
        }
        if (5..=7).contains(&v) {
            w.put(&self.committed_leader_epoch);
        }
        if v <= 7 {
            w.put(&self.metadata);
        }
        if v <= 7 {
            w.put(&self.error_code);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            partition_index: r.get_if(v <= 7, 0)?,
            committed_offset: r.get_if(v <= 7, 0)?,
            committed_leader_epoch: r.get_if((5..=7).contains(&v), -1)?,
            metadata: r.get_if(v <= 7, None)?,
            error_code: r.get_if(v <= 7, 0)?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The committed offsets of one consumer group.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct OffsetFetchResponseGroup {
    /// The group id. From version 8.
    pub group_id: String,
    /// The offsets, by topic. From version 8.
    pub topics: Vec<OffsetFetchResponseTopics>,
    /// The error code, or 0 on success. From version 8.
    pub error_code: i16,
}

impl Wire for OffsetFetchResponseGroup {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        if v >= 8 {
            w.put(&self.group_id);
        }
        if v >= 8 {
            w.put(&self.topics);
        }
        if v >= 8 {
            w.put(&self.error_code);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            group_id: r.get_if(v >= 8, String::new())?,
            topics: r.get_if(v >= 8, Vec::new())?,
            error_code: r.get_if(v >= 8, 0)?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The committed offsets for one topic.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct OffsetFetchResponseTopics {
    /// The topic name. Versions 8 to 9.
    pub name: String,
    /// The topic id. From version 10.
    pub topic_id: TopicId,
    /// The offsets, by partition. From version 8.
    pub partitions: Vec<OffsetFetchResponsePartitions>,
}

impl Wire for OffsetFetchResponseTopics {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        if (8..=9).contains(&v) {
            w.put(&self.name);
        }
        if v >= 10 {
            w.put(&self.topic_id);
        }
        if v >= 8 {
            w.put(&self.partitions);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            name: r.get_if((8..=9).contains(&v), String::new())?,
            topic_id: r.get_if(v >= 10, TopicId::ZERO)?,
            partitions: r.get_if(v >= 8, Vec::new())?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The committed offset for one partition.
#[derive(Clone, Debug, PartialEq)]
pub struct OffsetFetchResponsePartitions {
    /// The partition index. From version 8.
    pub partition_index: i32,
    /// The offset of the next record to read, or -1. From version 8.
    pub committed_offset: i64,
    /// The leader epoch of the last record that was read, or -1. From version 8.
    pub committed_leader_epoch: i32,
    /// The client's metadata for this offset. From version 8.
    pub metadata: Option<String>,
    /// The error code, or 0 on success. From version 8.
    pub error_code: i16,
}

impl Default for OffsetFetchResponsePartitions {
    fn default() -> Self {
        Self {
            partition_index: 0,
            committed_offset: 0,
            committed_leader_epoch: -1,
            metadata: None,
            error_code: 0,
        }
    }
}

impl Wire for OffsetFetchResponsePartitions {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        if v >= 8 {
            w.put(&self.partition_index);
        }
        if v >= 8 {
            w.put(&self.committed_offset);
        }
        if v >= 8 {
            w.put(&self.committed_leader_epoch);
        }
        if v >= 8 {
            w.put(&self.metadata);
        }
        if v >= 8 {
            w.put(&self.error_code);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            partition_index: r.get_if(v >= 8, 0)?,
            committed_offset: r.get_if(v >= 8, 0)?,
            committed_leader_epoch: r.get_if(v >= 8, -1)?,
            metadata: r.get_if(v >= 8, None)?,
            error_code: r.get_if(v >= 8, 0)?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
