//! The DescribeQuorum request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::id::TopicId;
use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Describes the controller quorum and its replication progress (KIP-595, KIP-853).
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DescribeQuorumRequest {
    /// The topics. The only valid one is `__cluster_metadata`.
    pub topics: Vec<DescribeQuorumTopic>,
}

impl Wire for DescribeQuorumRequest {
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
pub struct DescribeQuorumTopic {
    /// The topic name.
    pub topic_name: String,
    /// The partitions.
    pub partitions: Vec<DescribeQuorumPartition>,
}

impl Wire for DescribeQuorumTopic {
    fn write(&self, w: &mut Writer) {
        w.put(&self.topic_name);
        w.put(&self.partitions);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            topic_name: r.get()?,
            partitions: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// One requested partition.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DescribeQuorumPartition {
    /// The partition index.
    pub partition_index: i32,
}

impl Wire for DescribeQuorumPartition {
    fn write(&self, w: &mut Writer) {
        w.put(&self.partition_index);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            partition_index: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`DescribeQuorumRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DescribeQuorumResponse {
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, if any. From version 2.
    pub error_message: Option<String>,
    /// The topics.
    pub topics: Vec<DescribeQuorumTopicState>,
    /// The listeners of the quorum's members. From version 2.
    pub nodes: Vec<DescribeQuorumNode>,
}

impl Wire for DescribeQuorumResponse {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.error_code);
        if v >= 2 {
            w.put(&self.error_message);
        }
        w.put(&self.topics);
        if v >= 2 {
            w.put(&self.nodes);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            error_code: r.get()?,
            error_message: r.get_if(v >= 2, None)?,
            topics: r.get()?,
            nodes: r.get_if(v >= 2, Vec::new())?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The result for one topic.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DescribeQuorumTopicState {
    /// The topic name.
    pub topic_name: String,
    /// The partitions.
    pub partitions: Vec<DescribeQuorumPartitionState>,
}

impl Wire for DescribeQuorumTopicState {
    fn write(&self, w: &mut Writer) {
        w.put(&self.topic_name);
        w.put(&self.partitions);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            topic_name: r.get()?,
            partitions: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The state of one partition's quorum.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DescribeQuorumPartitionState {
    /// The partition index.
    pub partition_index: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, if any. From version 2.
    pub error_message: Option<String>,
    /// The broker id of the leader, or -1 if it is unknown.
    pub leader_id: i32,
    /// The leader epoch.
    pub leader_epoch: i32,
    /// The high watermark.
    pub high_watermark: i64,
    /// The voters.
    pub current_voters: Vec<DescribeQuorumReplica>,
    /// The members that do not vote.
    pub observers: Vec<DescribeQuorumReplica>,
}

impl Wire for DescribeQuorumPartitionState {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.partition_index);
        w.put(&self.error_code);
        if v >= 2 {
            w.put(&self.error_message);
        }
        w.put(&self.leader_id);
        w.put(&self.leader_epoch);
        w.put(&self.high_watermark);
        w.put(&self.current_voters);
        w.put(&self.observers);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            partition_index: r.get()?,
            error_code: r.get()?,
            error_message: r.get_if(v >= 2, None)?,
            leader_id: r.get()?,
            leader_epoch: r.get()?,
            high_watermark: r.get()?,
            current_voters: r.get()?,
            observers: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The state of one voter or observer.
#[derive(Clone, Debug, PartialEq)]
pub struct DescribeQuorumReplica {
    /// The broker id.
    pub replica_id: i32,
    /// The id of the broker's data directory. From version 2.
    pub replica_directory_id: TopicId,
    /// The log end offset, or -1 if it is unknown.
    pub log_end_offset: i64,
    /// The time of the last fetch, or -1 if it is unknown. From version 1.
    pub last_fetch_timestamp: i64,
    /// The time when the replica was last caught up with the leader, or -1 if it is unknown. From version 1.
    pub last_caught_up_timestamp: i64,
}

impl Default for DescribeQuorumReplica {
    fn default() -> Self {
        Self {
            replica_id: 0,
            replica_directory_id: TopicId::ZERO,
            log_end_offset: 0,
            last_fetch_timestamp: -1,
            last_caught_up_timestamp: -1,
        }
    }
}

impl Wire for DescribeQuorumReplica {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.replica_id);
        if v >= 2 {
            w.put(&self.replica_directory_id);
        }
        w.put(&self.log_end_offset);
        if v >= 1 {
            w.put(&self.last_fetch_timestamp);
        }
        if v >= 1 {
            w.put(&self.last_caught_up_timestamp);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            replica_id: r.get()?,
            replica_directory_id: r.get_if(v >= 2, TopicId::ZERO)?,
            log_end_offset: r.get()?,
            last_fetch_timestamp: r.get_if(v >= 1, -1)?,
            last_caught_up_timestamp: r.get_if(v >= 1, -1)?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The listeners of one quorum member.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DescribeQuorumNode {
    /// The broker id.
    pub node_id: i32,
    /// The broker's listeners.
    pub listeners: Vec<DescribeQuorumListener>,
}

impl Wire for DescribeQuorumNode {
    fn write(&self, w: &mut Writer) {
        w.put(&self.node_id);
        w.put(&self.listeners);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            node_id: r.get()?,
            listeners: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// A listener.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DescribeQuorumListener {
    /// The listener name.
    pub name: String,
    /// The host name.
    pub host: String,
    /// The port, as an unsigned 16-bit number.
    pub port: i16,
}

impl Wire for DescribeQuorumListener {
    fn write(&self, w: &mut Writer) {
        w.put(&self.name);
        w.put(&self.host);
        w.put(&self.port);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            name: r.get()?,
            host: r.get()?,
            port: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
