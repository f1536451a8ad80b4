//! The DescribeTopicPartitions request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::id::TopicId;
use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Describes the partitions of topics, one page at a time (KIP-966).
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct DescribeTopicPartitionsRequest {
    /// The topics, or none for all.
    pub topics: Vec<DescribeTopicPartitionsTopic>,
    /// The most partitions in the response.
    pub response_partition_limit: i32,
    /// The first partition to describe, or null to start with the first topic.
    pub cursor: Option<PartitionCursor>,
}

impl Default for DescribeTopicPartitionsRequest {
    fn default() -> Self {
        Self {
            topics: Vec::new(),
            response_partition_limit: 2000,
            cursor: None,
        }
    }
}

impl Wire for DescribeTopicPartitionsRequest {
    fn write(&self, w: &mut Writer) {
        w.put(&self.topics);
        w.put(&self.response_partition_limit);
        w.put(&self.cursor);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            topics: r.get()?,
            response_partition_limit: r.get()?,
            cursor: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// A requested topic.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct DescribeTopicPartitionsTopic {
    /// The topic name.
    pub name: String,
}

impl Wire for DescribeTopicPartitionsTopic {
    fn write(&self, w: &mut Writer) {
        w.put(&self.name);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            name: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The start of a page. Pages list topics by name, and partitions by index.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct PartitionCursor {
    /// The topic name.
    pub topic_name: String,
    /// The partition index.
    pub partition_index: i32,
}

impl Wire for PartitionCursor {
    fn write(&self, w: &mut Writer) {
        w.put(&self.topic_name);
        w.put(&self.partition_index);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            topic_name: r.get()?,
            partition_index: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

impl Wire for Option<PartitionCursor> {
    fn write(&self, w: &mut Writer) {
        w.put(&if self.is_some() { 1_i8 } else { -1 });
        self.iter().for_each(|value| w.put(value));
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        if r.get::<i8>()? < 0 { Ok(None) } else { r.get().map(Some) }
    }
}

/// The response to [`DescribeTopicPartitionsRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct DescribeTopicPartitionsResponse {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// The topics of this page.
    pub topics: Vec<DescribeTopicPartitionsResult>,
    /// The start of the next page, or null after the last one.
    pub next_cursor: Option<PartitionCursor>,
}

impl Wire for DescribeTopicPartitionsResponse {
    fn write(&self, w: &mut Writer) {
        w.put(&self.throttle_time_ms);
        w.put(&self.topics);
        w.put(&self.next_cursor);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            throttle_time_ms: r.get()?,
            topics: r.get()?,
            next_cursor: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// A topic, with those of its partitions that are on this page.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct DescribeTopicPartitionsResult {
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The topic name.
    pub name: Option<String>,
    /// The topic id.
    pub topic_id: TopicId,
    /// Whether the topic is internal.
    pub is_internal: bool,
    /// The partitions.
    pub partitions: Vec<DescribeTopicPartitionsPartition>,
    /// A bit set of the authorized operations, or `i32::MIN` if the topic was not looked up.
    pub topic_authorized_operations: i32,
}

impl Default for DescribeTopicPartitionsResult {
    fn default() -> Self {
        Self {
            error_code: 0,
            name: None,
            topic_id: TopicId::ZERO,
            is_internal: false,
            partitions: Vec::new(),
            topic_authorized_operations: i32::MIN,
        }
    }
}

impl Wire for DescribeTopicPartitionsResult {
    fn write(&self, w: &mut Writer) {
        w.put(&self.error_code);
        w.put(&self.name);
        w.put(&self.topic_id);
        w.put(&self.is_internal);
        w.put(&self.partitions);
        w.put(&self.topic_authorized_operations);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            error_code: r.get()?,
            name: r.get()?,
            topic_id: r.get()?,
            is_internal: r.get()?,
            partitions: r.get()?,
            topic_authorized_operations: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// A partition and its replicas.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct DescribeTopicPartitionsPartition {
    /// The error code. It is 0 even without a leader.
    pub error_code: i16,
    /// The partition index.
    pub partition_index: i32,
    /// The broker id of the leader, or -1.
    pub leader_id: i32,
    /// The leader epoch, or -1.
    pub leader_epoch: i32,
    /// The brokers with a replica.
    pub replica_nodes: Vec<i32>,
    /// The brokers whose replica is in sync.
    pub isr_nodes: Vec<i32>,
    /// The other replicas that may become leader. Always empty in tidelog.
    pub eligible_leader_replicas: Option<Vec<i32>>,
    /// The last known eligible leader replicas. Always empty in tidelog.
    pub last_known_elr: Option<Vec<i32>>,
    /// The brokers whose replica is offline.
    pub offline_replicas: Vec<i32>,
}

impl Default for DescribeTopicPartitionsPartition {
    fn default() -> Self {
        Self {
            error_code: 0,
            partition_index: 0,
            leader_id: 0,
            leader_epoch: -1,
            replica_nodes: Vec::new(),
            isr_nodes: Vec::new(),
            eligible_leader_replicas: None,
            last_known_elr: None,
            offline_replicas: Vec::new(),
        }
    }
}

impl Wire for DescribeTopicPartitionsPartition {
    fn write(&self, w: &mut Writer) {
        w.put(&self.error_code);
        w.put(&self.partition_index);
        w.put(&self.leader_id);
        w.put(&self.leader_epoch);
        w.put(&self.replica_nodes);
        w.put(&self.isr_nodes);
        w.put(&self.eligible_leader_replicas);
        w.put(&self.last_known_elr);
        w.put(&self.offline_replicas);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            error_code: r.get()?,
            partition_index: r.get()?,
            leader_id: r.get()?,
            leader_epoch: r.get()?,
            replica_nodes: r.get()?,
            isr_nodes: r.get()?,
            eligible_leader_replicas: r.get()?,
            last_known_elr: r.get()?,
            offline_replicas: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
