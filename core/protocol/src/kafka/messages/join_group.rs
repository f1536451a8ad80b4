//! JoinGroup: the request, the answer, and what they hold.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`: change that, not this.

use bytes::Bytes;

use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// A consumer wants to be a member of a group, or still is and takes part in the next generation.
#[derive(Clone, Debug, PartialEq)]
pub struct JoinGroupRequest {
    /// The group.
    pub group_id: String,
    /// After so many milliseconds without a word the member is removed.
    pub session_timeout_ms: i32,
    /// How long the others wait for it to join again, in milliseconds. From version 1.
    pub rebalance_timeout_ms: i32,
    /// The id that the coordinator gave it, or empty.
    pub member_id: String,
    /// The instance id of a static member (KIP-345). From version 5.
    pub group_instance_id: Option<String>,
    /// What kind of group it is: "consumer", "connect".
    pub protocol_type: String,
    /// The ways to assign that the member knows, the preferred one first.
    pub protocols: Vec<JoinGroupRequestProtocol>,
    /// Why it joins (KIP-800). From version 8.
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

/// A way to assign work to members.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct JoinGroupRequestProtocol {
    /// Its name.
    pub name: String,
    /// What the member says to the one that assigns.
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

/// The generation that a member belongs to.
#[derive(Clone, Debug, PartialEq)]
pub struct JoinGroupResponse {
    /// How long the client is throttled, in milliseconds. From version 2.
    pub throttle_time_ms: i32,
    /// What went wrong, or 0.
    pub error_code: i16,
    /// The number of the generation.
    pub generation_id: i32,
    /// What kind of group it is. From version 7.
    pub protocol_type: Option<String>,
    /// The way to assign that all members know.
    pub protocol_name: Option<String>,
    /// The member that assigns.
    pub leader: String,
    /// Whether the leader has nothing to assign (KIP-814). From version 9.
    pub skip_assignment: bool,
    /// The id of the member.
    pub member_id: String,
    /// For the leader, all members.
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

/// A member, as the leader is told of it.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct JoinGroupResponseMember {
    /// Its id.
    pub member_id: String,
    /// Its instance id, if it is static. From version 5.
    pub group_instance_id: Option<String>,
    /// What it says to the leader.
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
