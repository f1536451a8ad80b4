//! The DescribeCluster request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use bytes::Bytes;

use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Describes the cluster and its brokers.
#[derive(Clone, Debug, PartialEq)]
pub struct DescribeClusterRequest {
    /// Whether to return the client's authorized operations on the cluster.
    pub include_cluster_authorized_operations: bool,
    /// The endpoint type: 1 for brokers, 2 for controllers. From version 1.
    pub endpoint_type: i8,
}

impl Default for DescribeClusterRequest {
    fn default() -> Self {
        Self {
            include_cluster_authorized_operations: false,
            endpoint_type: 1,
        }
    }
}

impl Wire for DescribeClusterRequest {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.include_cluster_authorized_operations);
        if v >= 1 {
            w.put(&self.endpoint_type);
        }
        if v >= 2 {
            w.put(&false);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            include_cluster_authorized_operations: r.get()?,
            endpoint_type: r.get_if(v >= 1, 1)?,
        };
        r.get_if(v >= 2, false)?;
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`DescribeClusterRequest`].
#[derive(Clone, Debug, PartialEq)]
pub struct DescribeClusterResponse {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, if any.
    pub error_message: Option<String>,
    /// The endpoint type: 1 for brokers, 2 for controllers. From version 1.
    pub endpoint_type: i8,
    /// The cluster id.
    pub cluster_id: String,
    /// The broker id of the controller, or -1.
    pub controller_id: i32,
    /// The brokers.
    pub brokers: Vec<DescribeClusterBroker>,
    /// A bit set of the authorized operations, or `i32::MIN` if they were not requested.
    pub cluster_authorized_operations: i32,
}

impl Default for DescribeClusterResponse {
    fn default() -> Self {
        Self {
            throttle_time_ms: 0,
            error_code: 0,
            error_message: None,
            endpoint_type: 1,
            cluster_id: String::new(),
            controller_id: -1,
            brokers: Vec::new(),
            cluster_authorized_operations: i32::MIN,
        }
    }
}

impl Wire for DescribeClusterResponse {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.throttle_time_ms);
        w.put(&self.error_code);
        w.put(&self.error_message);
        if v >= 1 {
            w.put(&self.endpoint_type);
        }
        w.put(&self.cluster_id);
        w.put(&self.controller_id);
        w.put(&self.brokers);
        w.put(&self.cluster_authorized_operations);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            throttle_time_ms: r.get()?,
            error_code: r.get()?,
            error_message: r.get()?,
            endpoint_type: r.get_if(v >= 1, 1)?,
            cluster_id: r.get()?,
            controller_id: r.get()?,
            brokers: r.get()?,
            cluster_authorized_operations: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// A broker.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DescribeClusterBroker {
    /// The broker id.
    pub broker_id: i32,
    /// The host name.
    pub host: String,
    /// The port.
    pub port: i32,
    /// The broker's rack, if any.
    pub rack: Option<String>,
}

impl Wire for DescribeClusterBroker {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.broker_id);
        w.put(&self.host);
        w.put(&self.port);
        w.put(&self.rack);
        if v >= 2 {
            w.put(&false);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            broker_id: r.get()?,
            host: r.get()?,
            port: r.get()?,
            rack: r.get()?,
        };
        r.get_if(v >= 2, false)?;
        r.no_tags()?;
        Ok(this)
    }
}

/// A [`DescribeClusterRequest`] that can include fenced brokers.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct DescribeClusterV2Request {
    /// Whether to return the client's authorized operations on the cluster.
    pub include_cluster_authorized_operations: bool,
    /// The endpoint type: 1 for brokers, 2 for controllers. From version 1.
    pub endpoint_type: i8,
    /// Whether to list fenced brokers too (KIP-1073). From version 2.
    pub include_fenced_brokers: bool,
    /// Whether to describe every member of the cluster. Kafka has no such field.
    pub include_members: bool,
    /// Whether to describe the tiered replicas of the broker that responds. Kafka has no such field.
    pub include_tiers: bool,
    /// Whether to report that the cluster is paused after a restore. Kafka has no such field.
    pub include_pause: bool,
    /// A request of `tidelog backup create`, which replaces the description. Kafka has no such field.
    pub backup: Bytes,
}

impl Default for DescribeClusterV2Request {
    fn default() -> Self {
        Self {
            include_cluster_authorized_operations: false,
            endpoint_type: 1,
            include_fenced_brokers: false,
            include_members: false,
            include_tiers: false,
            include_pause: false,
            backup: Bytes::new(),
        }
    }
}

impl Wire for DescribeClusterV2Request {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.include_cluster_authorized_operations);
        if v >= 1 {
            w.put(&self.endpoint_type);
        }
        if v >= 2 {
            w.put(&self.include_fenced_brokers);
        }
        w.tags(|tags| {
            if self.include_members {
                tags.put(10000, &self.include_members);
            }
            if self.include_tiers {
                tags.put(10001, &self.include_tiers);
            }
            if self.include_pause {
                tags.put(10002, &self.include_pause);
            }
            if !self.backup.is_empty() {
                tags.put(10003, &self.backup);
            }
        });
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let mut this = Self {
            include_cluster_authorized_operations: r.get()?,
            endpoint_type: r.get_if(v >= 1, 1)?,
            include_fenced_brokers: r.get_if(v >= 2, false)?,
            include_members: false,
            include_tiers: false,
            include_pause: false,
            backup: Bytes::new(),
        };
        r.tags(|tag, r| {
            match tag {
                10000 => this.include_members = r.get()?,
                10001 => this.include_tiers = r.get()?,
                10002 => this.include_pause = r.get()?,
                10003 => this.backup = r.get()?,
                _ => return Ok(false),
            }
            Ok(true)
        })?;
        Ok(this)
    }
}

/// The response to [`DescribeClusterV2Request`].
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct DescribeClusterV2Response {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, if any.
    pub error_message: Option<String>,
    /// The endpoint type: 1 for brokers, 2 for controllers. From version 1.
    pub endpoint_type: i8,
    /// The cluster id.
    pub cluster_id: String,
    /// The broker id of the controller, or -1.
    pub controller_id: i32,
    /// The brokers.
    pub brokers: Vec<DescribeClusterV2Broker>,
    /// A bit set of the authorized operations, or `i32::MIN` if they were not requested.
    pub cluster_authorized_operations: i32,
    /// The members, if they were requested. Kafka has no such field.
    pub members: Vec<DescribeClusterMember>,
    /// The number of voters that the controller should have, if the members were requested. Kafka has no such field.
    pub wanted_voters: i32,
    /// The tiered replicas of the broker that responds, if they were requested. Kafka has no such field.
    pub tiers: Vec<DescribeClusterTiers>,
    /// Whether the cluster is paused after a restore, if that was requested. Kafka has no such field.
    pub is_paused: bool,
    /// The response to the request of a backup. Kafka has no such field.
    pub backup: Bytes,
}

impl Default for DescribeClusterV2Response {
    fn default() -> Self {
        Self {
            throttle_time_ms: 0,
            error_code: 0,
            error_message: None,
            endpoint_type: 1,
            cluster_id: String::new(),
            controller_id: -1,
            brokers: Vec::new(),
            cluster_authorized_operations: i32::MIN,
            members: Vec::new(),
            wanted_voters: 0,
            tiers: Vec::new(),
            is_paused: false,
            backup: Bytes::new(),
        }
    }
}

impl Wire for DescribeClusterV2Response {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.throttle_time_ms);
        w.put(&self.error_code);
        w.put(&self.error_message);
        if v >= 1 {
            w.put(&self.endpoint_type);
        }
        w.put(&self.cluster_id);
        w.put(&self.controller_id);
        w.put(&self.brokers);
        w.put(&self.cluster_authorized_operations);
        w.tags(|tags| {
            if !self.members.is_empty() {
                tags.put(10000, &self.members);
            }
            if self.wanted_voters != 0 {
                tags.put(10001, &self.wanted_voters);
            }
            if !self.tiers.is_empty() {
                tags.put(10002, &self.tiers);
            }
            if self.is_paused {
                tags.put(10003, &self.is_paused);
            }
            if !self.backup.is_empty() {
                tags.put(10004, &self.backup);
            }
        });
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let mut this = Self {
            throttle_time_ms: r.get()?,
            error_code: r.get()?,
            error_message: r.get()?,
            endpoint_type: r.get_if(v >= 1, 1)?,
            cluster_id: r.get()?,
            controller_id: r.get()?,
            brokers: r.get()?,
            cluster_authorized_operations: r.get()?,
            members: Vec::new(),
            wanted_voters: 0,
            tiers: Vec::new(),
            is_paused: false,
            backup: Bytes::new(),
        };
        r.tags(|tag, r| {
            match tag {
                10000 => this.members = r.get()?,
                10001 => this.wanted_voters = r.get()?,
                10002 => this.tiers = r.get()?,
                10003 => this.is_paused = r.get()?,
                10004 => this.backup = r.get()?,
                _ => return Ok(false),
            }
            Ok(true)
        })?;
        Ok(this)
    }
}

/// The tiers of one replica.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct DescribeClusterTiers {
    /// The topic name.
    pub topic: String,
    /// The partition index.
    pub partition_index: i32,
    /// Whether the replica is the leader.
    pub is_leader: bool,
    /// The first offset in either tier.
    pub log_start_offset: i64,
    /// The first offset on the broker's disk.
    pub local_start_offset: i64,
    /// The offset after the remote segments, or -1 if there are none.
    pub tiered_end_offset: i64,
    /// The size of the local segments.
    pub local_bytes: i64,
    /// The size of the remote segments.
    pub remote_bytes: i64,
    /// The number of remote segments.
    pub remote_segments: i64,
    /// The size of the sealed segments that are not uploaded.
    pub pending_bytes: i64,
}

impl Default for DescribeClusterTiers {
    fn default() -> Self {
        Self {
            topic: String::new(),
            partition_index: 0,
            is_leader: false,
            log_start_offset: 0,
            local_start_offset: 0,
            tiered_end_offset: -1,
            local_bytes: 0,
            remote_bytes: 0,
            remote_segments: 0,
            pending_bytes: 0,
        }
    }
}

impl Wire for DescribeClusterTiers {
    fn write(&self, w: &mut Writer) {
        w.put(&self.topic);
        w.put(&self.partition_index);
        w.put(&self.is_leader);
        w.put(&self.log_start_offset);
        w.put(&self.local_start_offset);
        w.put(&self.tiered_end_offset);
        w.put(&self.local_bytes);
        w.put(&self.remote_bytes);
        w.put(&self.remote_segments);
        w.put(&self.pending_bytes);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            topic: r.get()?,
            partition_index: r.get()?,
            is_leader: r.get()?,
            log_start_offset: r.get()?,
            local_start_offset: r.get()?,
            tiered_end_offset: r.get()?,
            local_bytes: r.get()?,
            remote_bytes: r.get()?,
            remote_segments: r.get()?,
            pending_bytes: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// A broker or a separate controller.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct DescribeClusterMember {
    /// The node id.
    pub node_id: i32,
    /// The value of `process.roles`.
    pub roles: String,
    /// The node's rack, if any.
    pub rack: Option<String>,
    /// The address at which other nodes reach it, if it has registered one.
    pub peer_address: Option<String>,
    /// Whether the node has registered and is not known to be down.
    pub is_running: bool,
    /// Whether the node is being decommissioned.
    pub is_draining: bool,
    /// Whether the node has no disk space for more records.
    pub is_disk_full: bool,
    /// The number of replicas that must still move away, if the node is being decommissioned.
    pub draining_replicas: i32,
    /// Why the node needs an operator, or an empty string.
    pub problem: String,
    /// The state of its object store. Empty if it has none, or if the state is unknown.
    pub store_health: String,
    /// The reason why its last failed request to the store failed, or an empty string.
    pub store_error: String,
    /// The time since that request, in milliseconds.
    pub store_error_age_ms: i64,
    /// The running nodes whose messages do not reach this one.
    pub unreachable_from: Vec<i32>,
    /// What an operator should correct, although the node works.
    pub warnings: Vec<String>,
}

impl Wire for DescribeClusterMember {
    fn write(&self, w: &mut Writer) {
        w.put(&self.node_id);
        w.put(&self.roles);
        w.put(&self.rack);
        w.put(&self.peer_address);
        w.put(&self.is_running);
        w.put(&self.is_draining);
        w.put(&self.is_disk_full);
        w.put(&self.draining_replicas);
        w.tags(|tags| {
            if !self.problem.is_empty() {
                tags.put(0, &self.problem);
            }
            if !self.store_health.is_empty() {
                tags.put(1, &self.store_health);
            }
            if !self.store_error.is_empty() {
                tags.put(2, &self.store_error);
            }
            if self.store_error_age_ms != 0 {
                tags.put(3, &self.store_error_age_ms);
            }
            if !self.unreachable_from.is_empty() {
                tags.put(4, &self.unreachable_from);
            }
            if !self.warnings.is_empty() {
                tags.put(40, &self.warnings);
            }
        });
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let mut this = Self {
            node_id: r.get()?,
            roles: r.get()?,
            rack: r.get()?,
            peer_address: r.get()?,
            is_running: r.get()?,
            is_draining: r.get()?,
            is_disk_full: r.get()?,
            draining_replicas: r.get()?,
            problem: String::new(),
            store_health: String::new(),
            store_error: String::new(),
            store_error_age_ms: 0,
            unreachable_from: Vec::new(),
            warnings: Vec::new(),
        };
        r.tags(|tag, r| {
            match tag {
                0 => this.problem = r.get()?,
                1 => this.store_health = r.get()?,
                2 => this.store_error = r.get()?,
                3 => this.store_error_age_ms = r.get()?,
                4 => this.unreachable_from = r.get()?,
                40 => this.warnings = r.get()?,
                _ => return Ok(false),
            }
            Ok(true)
        })?;
        Ok(this)
    }
}

/// A broker that may be fenced.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct DescribeClusterV2Broker {
    /// The broker id.
    pub broker_id: i32,
    /// The host name.
    pub host: String,
    /// The port.
    pub port: i32,
    /// The broker's rack, if any.
    pub rack: Option<String>,
    /// Whether the broker is fenced. From version 2.
    pub is_fenced: bool,
}

impl Wire for DescribeClusterV2Broker {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.broker_id);
        w.put(&self.host);
        w.put(&self.port);
        w.put(&self.rack);
        if v >= 2 {
            w.put(&self.is_fenced);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            broker_id: r.get()?,
            host: r.get()?,
            port: r.get()?,
            rack: r.get()?,
            is_fenced: r.get_if(v >= 2, false)?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
