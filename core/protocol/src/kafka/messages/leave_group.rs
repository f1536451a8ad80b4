//! The LeaveGroup request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Removes members from a consumer group.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct LeaveGroupRequest {
    /// The group id.
    pub group_id: String,
    /// The member id. Up to version 2.
    pub member_id: String,
    /// The members. From version 3.
    pub members: Vec<MemberIdentity>,
}

impl Wire for LeaveGroupRequest {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.group_id);
        if v <= 2 {
            w.put(&self.member_id);
        }
        if v >= 3 {
            w.put(&self.members);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            group_id: r.get()?,
            member_id: r.get_if(v <= 2, String::new())?,
            members: r.get_if(v >= 3, Vec::new())?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// A member to remove.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct MemberIdentity {
    /// The member id. From version 3.
    pub member_id: String,
    /// The instance id of a static member (KIP-345). From version 3.
    pub group_instance_id: Option<String>,
    /// The reason for leaving (KIP-800). From version 5.
    pub reason: Option<String>,
}

impl Wire for MemberIdentity {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        if v >= 3 {
            w.put(&self.member_id);
        }
        if v >= 3 {
            w.put(&self.group_instance_id);
        }
        if v >= 5 {
            w.put(&self.reason);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            member_id: r.get_if(v >= 3, String::new())?,
            group_instance_id: r.get_if(v >= 3, None)?,
            reason: r.get_if(v >= 5, None)?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`LeaveGroupRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
pub struct LeaveGroupResponse {
    /// How long the client is throttled, in milliseconds. From version 1.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The members. From version 3.
    pub members: Vec<MemberResponse>,
}

impl Wire for LeaveGroupResponse {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        if v >= 1 {
            w.put(&self.throttle_time_ms);
        }
        w.put(&self.error_code);
        if v >= 3 {
            w.put(&self.members);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            throttle_time_ms: r.get_if(v >= 1, 0)?,
            error_code: r.get()?,
            members: r.get_if(v >= 3, Vec::new())?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The result for one member.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct MemberResponse {
    /// The member id. From version 3.
    pub member_id: String,
    /// The instance id of a static member (KIP-345). From version 3.
    pub group_instance_id: Option<String>,
    /// The error code, or 0 on success. From version 3.
    pub error_code: i16,
}

impl Wire for MemberResponse {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        if v >= 3 {
            w.put(&self.member_id);
        }
        if v >= 3 {
            w.put(&self.group_instance_id);
        }
        if v >= 3 {
            w.put(&self.error_code);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            member_id: r.get_if(v >= 3, String::new())?,
            group_instance_id: r.get_if(v >= 3, None)?,
            error_code: r.get_if(v >= 3, 0)?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
