//! The ShareGroupHeartbeat request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::kafka::messages::GroupHeartbeatAssignment;
use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Joins, stays in or leaves a share group (KIP-932).
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct ShareGroupHeartbeatRequest {
    /// The group id.
    pub group_id: String,
    /// The member id.
    pub member_id: String,
    /// The member epoch: 0 to join the group, or negative to leave it.
    pub member_epoch: i32,
    /// The member's rack, or null if it is unchanged.
    pub rack_id: Option<String>,
    /// The subscribed topics, or null if they are unchanged.
    pub subscribed_topic_names: Option<Vec<String>>,
}

impl Wire for ShareGroupHeartbeatRequest {
    fn write(&self, w: &mut Writer) {
        w.put(&self.group_id);
        w.put(&self.member_id);
        w.put(&self.member_epoch);
        w.put(&self.rack_id);
        w.put(&self.subscribed_topic_names);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            group_id: r.get()?,
            member_id: r.get()?,
            member_epoch: r.get()?,
            rack_id: r.get()?,
            subscribed_topic_names: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`ShareGroupHeartbeatRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct ShareGroupHeartbeatResponse {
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

impl Wire for ShareGroupHeartbeatResponse {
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
