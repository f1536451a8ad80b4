//! The TxnOffsetCommit request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::id::TopicId;
use crate::kafka::messages::TxnPartitionResult;
use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Commits a consumer group's offsets as part of a transaction.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct TxnOffsetCommitRequest {
    /// The transactional id.
    pub transactional_id: String,
    /// The group id.
    pub group_id: String,
    /// The producer id.
    pub producer_id: i64,
    /// The producer epoch.
    pub producer_epoch: i16,
    /// The consumer's generation or member epoch, or -1 (KIP-447). From version 3.
    pub generation_id: i32,
    /// The consumer's member id, or empty. From version 3.
    pub member_id: String,
    /// The instance id of a static member (KIP-345). From version 3.
    pub group_instance_id: Option<String>,
    /// The offsets, by topic.
    pub topics: Vec<TxnOffsetCommitRequestTopic>,
}

impl Default for TxnOffsetCommitRequest {
    fn default() -> Self {
        Self {
            transactional_id: String::new(),
            group_id: String::new(),
            producer_id: 0,
            producer_epoch: 0,
            generation_id: -1,
            member_id: String::new(),
            group_instance_id: None,
            topics: Vec::new(),
        }
    }
}

impl Wire for TxnOffsetCommitRequest {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.transactional_id);
        w.put(&self.group_id);
        w.put(&self.producer_id);
        w.put(&self.producer_epoch);
        if v >= 3 {
            w.put(&self.generation_id);
        }
        if v >= 3 {
            w.put(&self.member_id);
        }
        if v >= 3 {
            w.put(&self.group_instance_id);
        }
        w.put(&self.topics);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            transactional_id: r.get()?,
            group_id: r.get()?,
            producer_id: r.get()?,
            producer_epoch: r.get()?,
            generation_id: r.get_if(v >= 3, -1)?,
            member_id: r.get_if(v >= 3, String::new())?,
            group_instance_id: r.get_if(v >= 3, None)?,
            topics: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The offsets for one topic.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct TxnOffsetCommitRequestTopic {
    /// The topic name. Up to version 5.
    pub name: String,
    /// The topic id (KIP-1319). From version 6.
    pub topic_id: TopicId,
    /// The offsets, by partition.
    pub partitions: Vec<TxnOffsetCommitRequestPartition>,
}

impl Wire for TxnOffsetCommitRequestTopic {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        if v <= 5 {
            w.put(&self.name);
        }
        if v >= 6 {
            w.put(&self.topic_id);
        }
        w.put(&self.partitions);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            name: r.get_if(v <= 5, String::new())?,
            topic_id: r.get_if(v >= 6, TopicId::ZERO)?,
            partitions: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The offset for one partition.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct TxnOffsetCommitRequestPartition {
    /// The partition index.
    pub partition_index: i32,
    /// The offset of the next record to consume.
    pub committed_offset: i64,
    /// The leader epoch of the last consumed record, or -1. From version 2.
    pub committed_leader_epoch: i32,
    /// Text that the client stores with the offset.
    pub committed_metadata: Option<String>,
}

impl Default for TxnOffsetCommitRequestPartition {
    fn default() -> Self {
        Self {
            partition_index: 0,
            committed_offset: 0,
            committed_leader_epoch: -1,
            committed_metadata: None,
        }
    }
}

impl Wire for TxnOffsetCommitRequestPartition {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.partition_index);
        w.put(&self.committed_offset);
        if v >= 2 {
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
            committed_leader_epoch: r.get_if(v >= 2, -1)?,
            committed_metadata: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`TxnOffsetCommitRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct TxnOffsetCommitResponse {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// The results, by topic.
    pub topics: Vec<TxnTopicResult>,
}

impl Wire for TxnOffsetCommitResponse {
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

/// The results for the partitions of one topic, in several transaction APIs.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct TxnTopicResult {
    /// The topic name. Up to version 5.
    pub name: String,
    /// The topic id. From version 6.
    pub topic_id: TopicId,
    /// The results, by partition.
    pub partitions: Vec<TxnPartitionResult>,
}

impl Wire for TxnTopicResult {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        if v <= 5 {
            w.put(&self.name);
        }
        if v >= 6 {
            w.put(&self.topic_id);
        }
        w.put(&self.partitions);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            name: r.get_if(v <= 5, String::new())?,
            topic_id: r.get_if(v >= 6, TopicId::ZERO)?,
            partitions: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
