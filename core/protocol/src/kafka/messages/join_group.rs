//! The JoinGroup request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use bytes::Bytes;

use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Joins a consumer group, or rejoins it during a rebalance.
#[derive(Clone, Debug, PartialEq)]
pub struct JoinGroupRequest {
    /// The group id.
    pub group_id: String,
    /// The time without a heartbeat after which the member is removed, in milliseconds.
    pub session_timeout_ms: i32,
    /// How long a rebalance waits for this member to rejoin, in milliseconds. From version 1.
    pub rebalance_timeout_ms: i32,
    /// The member id that the coordinator assigned, or empty on the first join.
    pub member_id: String,
    /// The instance id of a static member (KIP-345). From version 5.
    pub group_instance_id: Option<String>,
    /// The protocol type, such as "consumer" or "connect".
    pub protocol_type: String,
    /// The supported protocols, in order of preference.
    pub protocols: Vec<JoinGroupRequestProtocol>,
    /// The reason for joining (KIP-800). From version 8.
    pub reason: Option<String>,
}

impl Default for JoinGroupRequest {
    fn default() -> Self {
        Self {
            group_id: String::new(),
            session_timeout_ms: 0,
            rebalance_timeout_ms: -1,
            member_id: String::new(),
            group_instance_id: None,
            protocol_type: String::new(),
            protocols: Vec::new(),
            reason: None,
        }
    }
}

impl Wire for JoinGroupRequest {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.group_id);
        w.put(&self.session_timeout_ms);
        if v >= 1 {
            w.put(&self.rebalance_timeout_ms);
        }
        w.put(&self.member_id);
        if v >= 5 {
            w.put(&self.group_instance_id);
        }
        w.put(&self.protocol_type);
        w.put(&self.protocols);
        if v >= 8 {
            w.put(&self.reason);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            group_id: r.get()?,
            session_timeout_ms: r.get()?,
            rebalance_timeout_ms: r.get_if(v >= 1, -1)?,
            member_id: r.get()?,
            group_instance_id: r.get_if(v >= 5, None)?,
            protocol_type: r.get()?,
            protocols: r.get()?,
            reason: r.get_if(v >= 8, None)?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// A protocol, such as an assignor, that the member supports.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct JoinGroupRequestProtocol {
    /// The protocol name.
    pub name: String,
    /// The member's metadata for the protocol, such as its subscription.
    pub metadata: Bytes,
}

impl Wire for JoinGroupRequestProtocol {
    fn write(&self, w: &mut Writer) {
        w.put(&self.name);
        w.put(&self.metadata);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            name: r.get()?,
            metadata: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`JoinGroupRequest`].
#[derive(Clone, Debug, PartialEq)]
pub struct JoinGroupResponse {
    /// How long the client is throttled, in milliseconds. From version 2.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The generation id.
    pub generation_id: i32,
    /// The protocol type, such as "consumer" or "connect". From version 7.
    pub protocol_type: Option<String>,
    /// The selected protocol, such as an assignor.
    pub protocol_name: Option<String>,
    /// The member id of the group leader.
    pub leader: String,
    /// Whether the leader must skip computing an assignment (KIP-814). From version 9.
    pub skip_assignment: bool,
    /// The member id.
    pub member_id: String,
    /// All members if the recipient is the leader, and otherwise empty.
    pub members: Vec<JoinGroupResponseMember>,
}

impl Default for JoinGroupResponse {
    fn default() -> Self {
        Self {
            throttle_time_ms: 0,
            error_code: 0,
            generation_id: -1,
            protocol_type: None,
            protocol_name: None,
            leader: String::new(),
            skip_assignment: false,
            member_id: String::new(),
            members: Vec::new(),
        }
    }
}

impl Wire for JoinGroupResponse {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        if v >= 2 {
            w.put(&self.throttle_time_ms);
        }
        w.put(&self.error_code);
        w.put(&self.generation_id);
        if v >= 7 {
            w.put(&self.protocol_type);
        }
        w.put_nullable(v >= 7, &self.protocol_name);
        w.put(&self.leader);
        if v >= 9 {
            w.put(&self.skip_assignment);
        }
        w.put(&self.member_id);
        w.put(&self.members);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            throttle_time_ms: r.get_if(v >= 2, 0)?,
            error_code: r.get()?,
            generation_id: r.get()?,
            protocol_type: r.get_if(v >= 7, None)?,
            protocol_name: r.get_nullable(v >= 7)?,
            leader: r.get()?,
            skip_assignment: r.get_if(v >= 9, false)?,
            member_id: r.get()?,
            members: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// A group member, as reported to the group leader.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct JoinGroupResponseMember {
    /// The member id.
    pub member_id: String,
    /// The instance id of a static member (KIP-345). From version 5.
    pub group_instance_id: Option<String>,
    /// The member's metadata for the protocol, such as its subscription.
    pub metadata: Bytes,
}

impl Wire for JoinGroupResponseMember {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.member_id);
        if v >= 5 {
            w.put(&self.group_instance_id);
        }
        w.put(&self.metadata);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            member_id: r.get()?,
            group_instance_id: r.get_if(v >= 5, None)?,
            metadata: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
