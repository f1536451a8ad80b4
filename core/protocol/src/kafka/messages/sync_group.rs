//! The SyncGroup request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use bytes::Bytes;

use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Fetches a member's assignment. The group leader also submits all assignments.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct SyncGroupRequest {
    /// The group id.
    pub group_id: String,
    /// The generation id.
    pub generation_id: i32,
    /// The member id.
    pub member_id: String,
    /// The instance id of a static member (KIP-345). From version 3.
    pub group_instance_id: Option<String>,
    /// The protocol type, such as "consumer" or "connect". From version 5.
    pub protocol_type: Option<String>,
    /// The selected protocol, such as an assignor. From version 5.
    pub protocol_name: Option<String>,
    /// The assignment for each member. Only the leader sends them.
    pub assignments: Vec<SyncGroupRequestAssignment>,
}

impl Wire for SyncGroupRequest {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.group_id);
        w.put(&self.generation_id);
        w.put(&self.member_id);
        if v >= 3 {
            w.put(&self.group_instance_id);
        }
        if v >= 5 {
            w.put(&self.protocol_type);
        }
        if v >= 5 {
            w.put(&self.protocol_name);
        }
        w.put(&self.assignments);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            group_id: r.get()?,
            generation_id: r.get()?,
            member_id: r.get()?,
            group_instance_id: r.get_if(v >= 3, None)?,
            protocol_type: r.get_if(v >= 5, None)?,
            protocol_name: r.get_if(v >= 5, None)?,
            assignments: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The assignment for one member.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct SyncGroupRequestAssignment {
    /// The member id.
    pub member_id: String,
    /// The member's assignment, which is opaque to the broker.
    pub assignment: Bytes,
}

impl Wire for SyncGroupRequestAssignment {
    fn write(&self, w: &mut Writer) {
        w.put(&self.member_id);
        w.put(&self.assignment);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            member_id: r.get()?,
            assignment: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`SyncGroupRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
pub struct SyncGroupResponse {
    /// How long the client is throttled, in milliseconds. From version 1.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The protocol type, such as "consumer" or "connect". From version 5.
    pub protocol_type: Option<String>,
    /// The selected protocol, such as an assignor. From version 5.
    pub protocol_name: Option<String>,
    /// The member's assignment, which is opaque to the broker.
    pub assignment: Bytes,
}

impl Wire for SyncGroupResponse {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        if v >= 1 {
            w.put(&self.throttle_time_ms);
        }
        w.put(&self.error_code);
        if v >= 5 {
            w.put(&self.protocol_type);
        }
        if v >= 5 {
            w.put(&self.protocol_name);
        }
        w.put(&self.assignment);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            throttle_time_ms: r.get_if(v >= 1, 0)?,
            error_code: r.get()?,
            protocol_type: r.get_if(v >= 5, None)?,
            protocol_name: r.get_if(v >= 5, None)?,
            assignment: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
