//! The AlterPartitionReassignments request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Starts or cancels partition reassignments (KIP-455).
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct AlterPartitionReassignmentsRequest {
    /// How long the broker may take to complete the request, in milliseconds.
    pub timeout_ms: i32,
    /// Whether a partition may get more or fewer replicas than it has (KIP-860). From version 1.
    pub allow_replication_factor_change: bool,
    /// The topics.
    pub topics: Vec<ReassignableTopic>,
}

impl Default for AlterPartitionReassignmentsRequest {
    fn default() -> Self {
        Self {
            timeout_ms: 60000,
            allow_replication_factor_change: true,
            topics: Vec::new(),
        }
    }
}

impl Wire for AlterPartitionReassignmentsRequest {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.timeout_ms);
        if v >= 1 {
            w.put(&self.allow_replication_factor_change);
        }
        w.put(&self.topics);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            timeout_ms: r.get()?,
            allow_replication_factor_change: r.get_if(v >= 1, true)?,
            topics: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The requested partitions of one topic.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct ReassignableTopic {
    /// The topic name.
    pub name: String,
    /// The partitions.
    pub partitions: Vec<ReassignablePartition>,
}

impl Wire for ReassignableTopic {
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

/// One partition to reassign.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct ReassignablePartition {
    /// The partition index.
    pub partition_index: i32,
    /// The brokers to place the replicas on, or null to cancel a reassignment.
    pub replicas: Option<Vec<i32>>,
    /// With an empty `replicas`: the number of replicas, whose brokers the cluster chooses. Kafka has no such field.
    pub replication_factor: i16,
    /// With an empty `replicas`: whether to let the balancer move the partition again. Kafka has no such field.
    pub unpin: bool,
}

impl Wire for ReassignablePartition {
    fn write(&self, w: &mut Writer) {
        w.put(&self.partition_index);
        w.put(&self.replicas);
        w.tags(|tags| {
            if self.replication_factor != 0 {
                tags.put(10000, &self.replication_factor);
            }
            if self.unpin {
                tags.put(10001, &self.unpin);
            }
        });
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let mut this = Self {
            partition_index: r.get()?,
            replicas: r.get()?,
            replication_factor: 0,
            unpin: false,
        };
        r.tags(|tag, r| {
            match tag {
                10000 => this.replication_factor = r.get()?,
                10001 => this.unpin = r.get()?,
                _ => return Ok(false),
            }
            Ok(true)
        })?;
        Ok(this)
    }
}

/// The response to [`AlterPartitionReassignmentsRequest`].
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct AlterPartitionReassignmentsResponse {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// The value in the request. From version 1.
    pub allow_replication_factor_change: bool,
    /// The top-level error code, or 0 on success.
    pub error_code: i16,
    /// The error message, if any.
    pub error_message: Option<String>,
    /// The results, by topic.
    pub responses: Vec<ReassignableTopicResponse>,
}

impl Default for AlterPartitionReassignmentsResponse {
    fn default() -> Self {
        Self {
            throttle_time_ms: 0,
            allow_replication_factor_change: true,
            error_code: 0,
            error_message: None,
            responses: Vec::new(),
        }
    }
}

impl Wire for AlterPartitionReassignmentsResponse {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.throttle_time_ms);
        if v >= 1 {
            w.put(&self.allow_replication_factor_change);
        }
        w.put(&self.error_code);
        w.put(&self.error_message);
        w.put(&self.responses);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            throttle_time_ms: r.get()?,
            allow_replication_factor_change: r.get_if(v >= 1, true)?,
            error_code: r.get()?,
            error_message: r.get()?,
            responses: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The result for one topic.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct ReassignableTopicResponse {
    /// The topic name.
    pub name: String,
    /// The results, by partition.
    pub partitions: Vec<ReassignablePartitionResponse>,
}

impl Wire for ReassignableTopicResponse {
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
#[non_exhaustive]
pub struct ReassignablePartitionResponse {
    /// The partition index.
    pub partition_index: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, if any.
    pub error_message: Option<String>,
}

impl Wire for ReassignablePartitionResponse {
    fn write(&self, w: &mut Writer) {
        w.put(&self.partition_index);
        w.put(&self.error_code);
        w.put(&self.error_message);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            partition_index: r.get()?,
            error_code: r.get()?,
            error_message: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
