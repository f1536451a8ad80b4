//! The ElectLeaders request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Starts leader elections (KIP-183, KIP-460).
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct ElectLeadersRequest {
    /// 0 to elect the preferred replica, 1 for an unclean election. tidelog adds 100 for a dry run of the latter, 101 to allow an empty partition, and 102 for both. From version 1.
    pub election_type: i8,
    /// The requested partitions by topic, or null for all.
    pub topic_partitions: Option<Vec<ElectLeadersTopic>>,
    /// How long the broker may take to complete the request, in milliseconds.
    pub timeout_ms: i32,
}

impl Default for ElectLeadersRequest {
    fn default() -> Self {
        Self {
            election_type: 0,
            topic_partitions: None,
            timeout_ms: 60000,
        }
    }
}

impl Wire for ElectLeadersRequest {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        if v >= 1 {
            w.put(&self.election_type);
        }
        w.put(&self.topic_partitions);
        w.put(&self.timeout_ms);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            election_type: r.get_if(v >= 1, 0)?,
            topic_partitions: r.get()?,
            timeout_ms: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The requested partitions of one topic.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct ElectLeadersTopic {
    /// The topic name.
    pub topic: String,
    /// The partition indexes.
    pub partitions: Vec<i32>,
}

impl Wire for ElectLeadersTopic {
    fn write(&self, w: &mut Writer) {
        w.put(&self.topic);
        w.put(&self.partitions);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            topic: r.get()?,
            partitions: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`ElectLeadersRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct ElectLeadersResponse {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// The top-level error code, or 0 on success. From version 1.
    pub error_code: i16,
    /// The results, by topic.
    pub replica_election_results: Vec<ElectLeadersTopicResult>,
}

impl Wire for ElectLeadersResponse {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.throttle_time_ms);
        if v >= 1 {
            w.put(&self.error_code);
        }
        w.put(&self.replica_election_results);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            throttle_time_ms: r.get()?,
            error_code: r.get_if(v >= 1, 0)?,
            replica_election_results: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The result for one topic.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct ElectLeadersTopicResult {
    /// The topic name.
    pub topic: String,
    /// The results, by partition.
    pub partition_result: Vec<ElectLeadersPartitionResult>,
}

impl Wire for ElectLeadersTopicResult {
    fn write(&self, w: &mut Writer) {
        w.put(&self.topic);
        w.put(&self.partition_result);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            topic: r.get()?,
            partition_result: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The result for one partition.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct ElectLeadersPartitionResult {
    /// The partition index.
    pub partition_id: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, if any.
    pub error_message: Option<String>,
    /// The broker that an unclean election chose, or -1. Kafka has no such field. From version 2.
    pub new_leader: i32,
    /// The replicas from which an unclean election chose. Kafka has no such field. From version 2.
    pub replicas: Vec<ElectLeadersReplica>,
}

impl Default for ElectLeadersPartitionResult {
    fn default() -> Self {
        Self {
            partition_id: 0,
            error_code: 0,
            error_message: None,
            new_leader: -1,
            replicas: Vec::new(),
        }
    }
}

impl Wire for ElectLeadersPartitionResult {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.partition_id);
        w.put(&self.error_code);
        w.put(&self.error_message);
        w.tags(|tags| {
            if v >= 2 && self.new_leader != -1 {
                tags.put(10000, &self.new_leader);
            }
            if v >= 2 && !self.replicas.is_empty() {
                tags.put(10001, &self.replicas);
            }
        });
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let mut this = Self {
            partition_id: r.get()?,
            error_code: r.get()?,
            error_message: r.get()?,
            new_leader: -1,
            replicas: Vec::new(),
        };
        r.tags(|tag, r| {
            match tag {
                10000 if v >= 2 => this.new_leader = r.get()?,
                10001 if v >= 2 => this.replicas = r.get()?,
                _ => return Ok(false),
            }
            Ok(true)
        })?;
        Ok(this)
    }
}

/// A replica of a partition without a leader.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct ElectLeadersReplica {
    /// The broker id.
    pub broker_id: i32,
    /// Whether the broker is running.
    pub is_running: bool,
    /// The highest possible end of the replica's log, or -1 if the partition cannot be recovered from it.
    pub log_end_offset: i64,
    /// Whether some of its data is unreadable.
    pub is_damaged: bool,
    /// The first offset that a tiered replica may have in neither tier.
    pub gap_start_offset: i64,
    /// The offset after the last such offset. It equals the first if there are none.
    pub gap_end_offset: i64,
}

impl Default for ElectLeadersReplica {
    fn default() -> Self {
        Self {
            broker_id: 0,
            is_running: false,
            log_end_offset: -1,
            is_damaged: false,
            gap_start_offset: 0,
            gap_end_offset: 0,
        }
    }
}

impl Wire for ElectLeadersReplica {
    fn write(&self, w: &mut Writer) {
        w.put(&self.broker_id);
        w.put(&self.is_running);
        w.put(&self.log_end_offset);
        w.put(&self.is_damaged);
        w.tags(|tags| {
            if self.gap_start_offset != 0 {
                tags.put(0, &self.gap_start_offset);
            }
            if self.gap_end_offset != 0 {
                tags.put(1, &self.gap_end_offset);
            }
        });
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let mut this = Self {
            broker_id: r.get()?,
            is_running: r.get()?,
            log_end_offset: r.get()?,
            is_damaged: r.get()?,
            gap_start_offset: 0,
            gap_end_offset: 0,
        };
        r.tags(|tag, r| {
            match tag {
                0 => this.gap_start_offset = r.get()?,
                1 => this.gap_end_offset = r.get()?,
                _ => return Ok(false),
            }
            Ok(true)
        })?;
        Ok(this)
    }
}
