//! The ConsumerGroupHeartbeat request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::id::TopicId;
use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Joins, stays in or leaves a group in the consumer protocol (KIP-848).
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct ConsumerGroupHeartbeatRequest {
    /// The group id.
    pub group_id: String,
    /// The member id.
    pub member_id: String,
    /// The member epoch: 0 to join the group, or negative to leave it.
    pub member_epoch: i32,
    /// The instance id of a static member (KIP-345).
    pub instance_id: Option<String>,
    /// The member's rack, or null if it is unchanged.
    pub rack_id: Option<String>,
    /// How long the member may take to revoke partitions in milliseconds, or -1 if it is unchanged.
    pub rebalance_timeout_ms: i32,
    /// The subscribed topics, or null if they are unchanged.
    pub subscribed_topic_names: Option<Vec<String>>,
    /// The subscribed pattern, or null if it is unchanged. From version 1.
    pub subscribed_topic_regex: Option<String>,
    /// The assignor that the coordinator should use, or null if it is unchanged.
    pub server_assignor: Option<String>,
    /// The partitions that the member owns, or null if they are unchanged.
    pub topic_partitions: Option<Vec<GroupHeartbeatTopic>>,
}

impl Default for ConsumerGroupHeartbeatRequest {
    fn default() -> Self {
        Self {
            group_id: String::new(),
            member_id: String::new(),
            member_epoch: 0,
            instance_id: None,
            rack_id: None,
            rebalance_timeout_ms: -1,
            subscribed_topic_names: None,
            subscribed_topic_regex: None,
            server_assignor: None,
            topic_partitions: None,
        }
    }
}

impl Wire for ConsumerGroupHeartbeatRequest {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.group_id);
        w.put(&self.member_id);
        w.put(&self.member_epoch);
        w.put(&self.instance_id);
        w.put(&self.rack_id);
        w.put(&self.rebalance_timeout_ms);
        w.put(&self.subscribed_topic_names);
        if v >= 1 {
            w.put(&self.subscribed_topic_regex);
        }
        w.put(&self.server_assignor);
        w.put(&self.topic_partitions);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            group_id: r.get()?,
            member_id: r.get()?,
            member_epoch: r.get()?,
            instance_id: r.get()?,
            rack_id: r.get()?,
            rebalance_timeout_ms: r.get()?,
            subscribed_topic_names: r.get()?,
            subscribed_topic_regex: r.get_if(v >= 1, None)?,
            server_assignor: r.get()?,
            topic_partitions: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// A member's partitions of one topic.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct GroupHeartbeatTopic {
    /// The topic id.
    pub topic_id: TopicId,
    /// The partition indexes.
    pub partitions: Vec<i32>,
}

impl Wire for GroupHeartbeatTopic {
    fn write(&self, w: &mut Writer) {
        w.put(&self.topic_id);
        w.put(&self.partitions);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            topic_id: r.get()?,
            partitions: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`ConsumerGroupHeartbeatRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct ConsumerGroupHeartbeatResponse {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, if any.
    pub error_message: Option<String>,
    /// The member id.
    pub member_id: Option<String>,
    /// The member epoch.
    pub member_epoch: i32,
    /// The time until the next heartbeat, in milliseconds.
    pub heartbeat_interval_ms: i32,
    /// The member's assignment, or null if it is unchanged.
    pub assignment: Option<GroupHeartbeatAssignment>,
}

impl Wire for ConsumerGroupHeartbeatResponse {
    fn write(&self, w: &mut Writer) {
        w.put(&self.throttle_time_ms);
        w.put(&self.error_code);
        w.put(&self.error_message);
        w.put(&self.member_id);
        w.put(&self.member_epoch);
        w.put(&self.heartbeat_interval_ms);
        w.put(&self.assignment);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            throttle_time_ms: r.get()?,
            error_code: r.get()?,
            error_message: r.get()?,
            member_id: r.get()?,
            member_epoch: r.get()?,
            heartbeat_interval_ms: r.get()?,
            assignment: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The partitions that the coordinator assigned to a member.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct GroupHeartbeatAssignment {
    /// The partitions, by topic.
    pub topic_partitions: Vec<GroupHeartbeatTopic>,
}

impl Wire for GroupHeartbeatAssignment {
    fn write(&self, w: &mut Writer) {
        w.put(&self.topic_partitions);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            topic_partitions: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

impl Wire for Option<GroupHeartbeatAssignment> {
    fn write(&self, w: &mut Writer) {
        w.put(&if self.is_some() { 1_i8 } else { -1 });
        self.iter().for_each(|value| w.put(value));
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        if r.get::<i8>()? < 0 { Ok(None) } else { r.get().map(Some) }
    }
}
