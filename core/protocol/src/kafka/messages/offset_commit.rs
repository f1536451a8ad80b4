//! The OffsetCommit request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::id::TopicId;
use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Commits offsets for a consumer group.
#[derive(Clone, Debug, PartialEq)]
pub struct OffsetCommitRequest {
    /// The group id.
    pub group_id: String,
    /// The generation id, or -1 for a consumer outside the group.
    pub generation_id: i32,
    /// The member id, or empty for a consumer outside the group.
    pub member_id: String,
    /// The instance id of a static member (KIP-345). From version 7.
    pub group_instance_id: Option<String>,
    /// How long to retain the offsets in milliseconds, or -1 for the broker's setting. Up to version 4.
    pub retention_time_ms: i64,
    /// The offsets, by topic.
    pub topics: Vec<OffsetCommitRequestTopic>,
}

impl Default for OffsetCommitRequest {
    fn default() -> Self {
        Self {
            group_id: String::new(),
            generation_id: -1,
            member_id: String::new(),
            group_instance_id: None,
            retention_time_ms: -1,
            topics: Vec::new(),
        }
    }
}

impl Wire for OffsetCommitRequest {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.group_id);
        w.put(&self.generation_id);
        w.put(&self.member_id);
        if v >= 7 {
            w.put(&self.group_instance_id);
        }
        if v <= 4 {
            w.put(&self.retention_time_ms);
        }
        w.put(&self.topics);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            group_id: r.get()?,
            generation_id: r.get()?,
            member_id: r.get()?,
            group_instance_id: r.get_if(v >= 7, None)?,
            retention_time_ms: r.get_if(v <= 4, -1)?,
            topics: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The offsets to commit for one topic.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct OffsetCommitRequestTopic {
    /// The topic name. Up to version 9.
    pub name: String,
    /// The topic id. From version 10.
    pub topic_id: TopicId,
    /// The offsets, by partition.
    pub partitions: Vec<OffsetCommitRequestPartition>,
}

impl Wire for OffsetCommitRequestTopic {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        if v <= 9 {
            w.put(&self.name);
        }
        if v >= 10 {
            w.put(&self.topic_id);
        }
        w.put(&self.partitions);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            name: r.get_if(v <= 9, String::new())?,
            topic_id: r.get_if(v >= 10, TopicId::ZERO)?,
            partitions: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The offset to commit for one partition.
#[derive(Clone, Debug, PartialEq)]
pub struct OffsetCommitRequestPartition {
    /// The partition index.
    pub partition_index: i32,
    /// The offset of the next record to read.
    pub committed_offset: i64,
    /// The leader epoch of the last record that was read, or -1. From version 6.
    pub committed_leader_epoch: i32,
    /// The client's metadata for this offset.
    pub committed_metadata: Option<String>,
}

impl Default for OffsetCommitRequestPartition {
    fn default() -> Self {
        Self {
            partition_index: 0,
            committed_offset: 0,
            committed_leader_epoch: -1,
            committed_metadata: None,
        }
    }
}

impl Wire for OffsetCommitRequestPartition {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.partition_index);
        w.put(&self.committed_offset);
        if v >= 6 {
            w.put(&self.committed_leader_epoch);
        }
        w.put(&self.committed_metadata);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            partition_index: r.get()?,
            committed_offset: r.get()?,
            committed_leader_epoch: r.get_if(v >= 6, -1)?,
            committed_metadata: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`OffsetCommitRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
pub struct OffsetCommitResponse {
    /// How long the client is throttled, in milliseconds. From version 3.
    pub throttle_time_ms: i32,
    /// The results, by topic.
    pub topics: Vec<OffsetCommitResponseTopic>,
}

impl Wire for OffsetCommitResponse {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        if v >= 3 {
            w.put(&self.throttle_time_ms);
        }
        w.put(&self.topics);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            throttle_time_ms: r.get_if(v >= 3, 0)?,
            topics: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The result for one topic.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct OffsetCommitResponseTopic {
    /// The topic name. Up to version 9.
    pub name: String,
    /// The topic id. From version 10.
    pub topic_id: TopicId,
    /// The results, by partition.
    pub partitions: Vec<OffsetCommitResponsePartition>,
}

impl Wire for OffsetCommitResponseTopic {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        if v <= 9 {
            w.put(&self.name);
        }
        if v >= 10 {
            w.put(&self.topic_id);
        }
        w.put(&self.partitions);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            name: r.get_if(v <= 9, String::new())?,
            topic_id: r.get_if(v >= 10, TopicId::ZERO)?,
            partitions: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The result for one partition.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct OffsetCommitResponsePartition {
    /// The partition index.
    pub partition_index: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
}

impl Wire for OffsetCommitResponsePartition {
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
