//! SyncGroup: the request, the answer, and what they hold.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`: change that, not this.

use bytes::Bytes;

use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// A member wants its assignment; the leader brings those of all.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct SyncGroupRequest {
    /// The group.
    pub group_id: String,
    /// The generation that the member knows.
    pub generation_id: i32,
    /// The member.
    pub member_id: String,
    /// Its instance id, if it is static. From version 3.
    pub group_instance_id: Option<String>,
    /// What kind of group it takes it for. From version 5.
    pub protocol_type: Option<String>,
    /// The way to assign that it was told. From version 5.
    pub protocol_name: Option<String>,
    /// Of the leader, the assignments.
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

/// What one member is to do.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct SyncGroupRequestAssignment {
    /// The member.
    pub member_id: String,
    /// Its assignment, which only clients understand.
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

/// The assignment of a member.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct SyncGroupResponse {
    /// How long the client is throttled, in milliseconds. From version 1.
    pub throttle_time_ms: i32,
    /// What went wrong, or 0.
    pub error_code: i16,
    /// What kind of group it is. From version 5.
    pub protocol_type: Option<String>,
    /// The way to assign. From version 5.
    pub protocol_name: Option<String>,
    /// The assignment.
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
