//! The ListPartitionReassignments request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Lists the partition reassignments in progress (KIP-455).
#[derive(Clone, Debug, PartialEq)]
pub struct ListPartitionReassignmentsRequest {
    /// How long the broker may take to complete the request, in milliseconds.
    pub timeout_ms: i32,
    /// The requested partitions by topic, or null for all.
    pub topics: Option<Vec<ListPartitionReassignmentsTopics>>,
}

impl Default for ListPartitionReassignmentsRequest {
    fn default() -> Self {
        Self {
            timeout_ms: 60000,
            topics: None,
        }
    }
}

impl Wire for ListPartitionReassignmentsRequest {
    fn write(&self, w: &mut Writer) {
        w.put(&self.timeout_ms);
        w.put(&self.topics);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            timeout_ms: r.get()?,
            topics: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The requested partitions of one topic.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct ListPartitionReassignmentsTopics {
    /// The topic name.
    pub name: String,
    /// The partition indexes.
    pub partition_indexes: Vec<i32>,
}

impl Wire for ListPartitionReassignmentsTopics {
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

/// The response to [`ListPartitionReassignmentsRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
pub struct ListPartitionReassignmentsResponse {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, if any.
    pub error_message: Option<String>,
    /// The topics.
    pub topics: Vec<OngoingTopicReassignment>,
}

impl Wire for ListPartitionReassignmentsResponse {
    fn write(&self, w: &mut Writer) {
        w.put(&self.throttle_time_ms);
        w.put(&self.error_code);
        w.put(&self.error_message);
        w.put(&self.topics);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            throttle_time_ms: r.get()?,
            error_code: r.get()?,
            error_message: r.get()?,
            topics: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The reassignments in progress for one topic.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct OngoingTopicReassignment {
    /// The topic name.
    pub name: String,
    /// The partitions.
    pub partitions: Vec<OngoingPartitionReassignment>,
}

impl Wire for OngoingTopicReassignment {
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

/// The reassignment in progress for one partition.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct OngoingPartitionReassignment {
    /// The partition index.
    pub partition_index: i32,
    /// The brokers that have a replica.
    pub replicas: Vec<i32>,
    /// The replicas being added.
    pub adding_replicas: Vec<i32>,
    /// The replicas being removed.
    pub removing_replicas: Vec<i32>,
}

impl Wire for OngoingPartitionReassignment {
    fn write(&self, w: &mut Writer) {
        w.put(&self.partition_index);
        w.put(&self.replicas);
        w.put(&self.adding_replicas);
        w.put(&self.removing_replicas);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            partition_index: r.get()?,
            replicas: r.get()?,
            adding_replicas: r.get()?,
            removing_replicas: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// A [`ListPartitionReassignmentsRequest`] that can include the progress of each move.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct DescribeMovesRequest {
    /// How long the broker may take to complete the request, in milliseconds.
    pub timeout_ms: i32,
    /// The requested partitions by topic, or null for all.
    pub topics: Option<Vec<ListPartitionReassignmentsTopics>>,
    /// Whether to describe the moves and the balancer. Kafka has no such field.
    pub include_progress: bool,
}

impl Default for DescribeMovesRequest {
    fn default() -> Self {
        Self {
            timeout_ms: 60000,
            topics: None,
            include_progress: false,
        }
    }
}

impl Wire for DescribeMovesRequest {
    fn write(&self, w: &mut Writer) {
        w.put(&self.timeout_ms);
        w.put(&self.topics);
        w.tags(|tags| {
            if self.include_progress {
                tags.put(10000, &self.include_progress);
            }
        });
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let mut this = Self {
            timeout_ms: r.get()?,
            topics: r.get()?,
            include_progress: false,
        };
        r.tags(|tag, r| {
            match tag {
                10000 => this.include_progress = r.get()?,
                _ => return Ok(false),
            }
            Ok(true)
        })?;
        Ok(this)
    }
}

/// The response to [`DescribeMovesRequest`].
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct DescribeMovesResponse {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, if any.
    pub error_message: Option<String>,
    /// The topics.
    pub topics: Vec<DescribeMovesTopic>,
    /// The balancer's state, or null if the progress was not requested. Kafka has no such field.
    pub balancer: Option<String>,
    /// Whether the balancer needs an operator's help. Kafka has no such field.
    pub is_balancer_blocked: bool,
    /// The number of partitions that the balancer does not move, because an operator placed them. Kafka has no such field.
    pub pinned_partitions: i32,
    /// The bytes per second that each broker copies for automatic moves. Kafka has no such field.
    pub balancer_rate: i64,
    /// The throttles that are set for single brokers. Kafka has no such field.
    pub broker_rates: Vec<DescribeMovesRate>,
    /// How long a broker is fenced before its replicas are rebuilt, or -1 if healing is off. Kafka has no such field.
    pub heal_delay_ms: i64,
    /// The brokers whose disks healing has yet to relieve. Kafka has no such field.
    pub past_disk_limit: Vec<i32>,
    /// The topics that get more replicas once there are enough brokers. Kafka has no such field.
    pub growing_topics: Vec<String>,
}

impl Default for DescribeMovesResponse {
    fn default() -> Self {
        Self {
            throttle_time_ms: 0,
            error_code: 0,
            error_message: None,
            topics: Vec::new(),
            balancer: None,
            is_balancer_blocked: false,
            pinned_partitions: 0,
            balancer_rate: 0,
            broker_rates: Vec::new(),
            heal_delay_ms: -1,
            past_disk_limit: Vec::new(),
            growing_topics: Vec::new(),
        }
    }
}

impl Wire for DescribeMovesResponse {
    fn write(&self, w: &mut Writer) {
        w.put(&self.throttle_time_ms);
        w.put(&self.error_code);
        w.put(&self.error_message);
        w.put(&self.topics);
        w.tags(|tags| {
            if self.balancer.is_some() {
                tags.put(10000, &self.balancer);
            }
            if self.is_balancer_blocked {
                tags.put(10001, &self.is_balancer_blocked);
            }
            if self.pinned_partitions != 0 {
                tags.put(10002, &self.pinned_partitions);
            }
            if self.balancer_rate != 0 {
                tags.put(10003, &self.balancer_rate);
            }
            if !self.broker_rates.is_empty() {
                tags.put(10004, &self.broker_rates);
            }
            if self.heal_delay_ms != -1 {
                tags.put(10005, &self.heal_delay_ms);
            }
            if !self.past_disk_limit.is_empty() {
                tags.put(10006, &self.past_disk_limit);
            }
            if !self.growing_topics.is_empty() {
                tags.put(10045, &self.growing_topics);
            }
        });
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let mut this = Self {
            throttle_time_ms: r.get()?,
            error_code: r.get()?,
            error_message: r.get()?,
            topics: r.get()?,
            balancer: None,
            is_balancer_blocked: false,
            pinned_partitions: 0,
            balancer_rate: 0,
            broker_rates: Vec::new(),
            heal_delay_ms: -1,
            past_disk_limit: Vec::new(),
            growing_topics: Vec::new(),
        };
        r.tags(|tag, r| {
            match tag {
                10000 => this.balancer = r.get()?,
                10001 => this.is_balancer_blocked = r.get()?,
                10002 => this.pinned_partitions = r.get()?,
                10003 => this.balancer_rate = r.get()?,
                10004 => this.broker_rates = r.get()?,
                10005 => this.heal_delay_ms = r.get()?,
                10006 => this.past_disk_limit = r.get()?,
                10045 => this.growing_topics = r.get()?,
                _ => return Ok(false),
            }
            Ok(true)
        })?;
        Ok(this)
    }
}

/// A throttle that replaces the cluster's on one broker.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct DescribeMovesRate {
    /// The broker.
    pub broker_id: i32,
    /// The name of the config.
    pub name: String,
    /// The bytes per second.
    pub rate: i64,
}

impl Wire for DescribeMovesRate {
    fn write(&self, w: &mut Writer) {
        w.put(&self.broker_id);
        w.put(&self.name);
        w.put(&self.rate);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            broker_id: r.get()?,
            name: r.get()?,
            rate: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The moves of one topic.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct DescribeMovesTopic {
    /// The topic name.
    pub name: String,
    /// The partitions.
    pub partitions: Vec<DescribeMovesPartition>,
}

impl Wire for DescribeMovesTopic {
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

/// The move of one partition.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct DescribeMovesPartition {
    /// The partition index.
    pub partition_index: i32,
    /// The brokers that have a replica.
    pub replicas: Vec<i32>,
    /// The replicas being added.
    pub adding_replicas: Vec<i32>,
    /// The replicas being removed.
    pub removing_replicas: Vec<i32>,
    /// The cause of the move. Kafka has no such field.
    pub cause: String,
    /// The move's phase, or the reason why it waits. Kafka has no such field.
    pub state: String,
    /// Whether the move will not finish unless something changes. Kafka has no such field.
    pub is_stalled: bool,
    /// The bytes that the new replicas have yet to copy, or -1. Kafka has no such field.
    pub remaining_bytes: i64,
}

impl Default for DescribeMovesPartition {
    fn default() -> Self {
        Self {
            partition_index: 0,
            replicas: Vec::new(),
            adding_replicas: Vec::new(),
            removing_replicas: Vec::new(),
            cause: String::new(),
            state: String::new(),
            is_stalled: false,
            remaining_bytes: -1,
        }
    }
}

impl Wire for DescribeMovesPartition {
    fn write(&self, w: &mut Writer) {
        w.put(&self.partition_index);
        w.put(&self.replicas);
        w.put(&self.adding_replicas);
        w.put(&self.removing_replicas);
        w.tags(|tags| {
            if !self.cause.is_empty() {
                tags.put(10000, &self.cause);
            }
            if !self.state.is_empty() {
                tags.put(10001, &self.state);
            }
            if self.is_stalled {
                tags.put(10002, &self.is_stalled);
            }
            if self.remaining_bytes != -1 {
                tags.put(10003, &self.remaining_bytes);
            }
        });
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let mut this = Self {
            partition_index: r.get()?,
            replicas: r.get()?,
            adding_replicas: r.get()?,
            removing_replicas: r.get()?,
            cause: String::new(),
            state: String::new(),
            is_stalled: false,
            remaining_bytes: -1,
        };
        r.tags(|tag, r| {
            match tag {
                10000 => this.cause = r.get()?,
                10001 => this.state = r.get()?,
                10002 => this.is_stalled = r.get()?,
                10003 => this.remaining_bytes = r.get()?,
                _ => return Ok(false),
            }
            Ok(true)
        })?;
        Ok(this)
    }
}
