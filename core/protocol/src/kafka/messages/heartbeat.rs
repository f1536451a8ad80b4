//! The Heartbeat request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Keeps a member's session alive and detects rebalances.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct HeartbeatRequest {
    /// The group id.
    pub group_id: String,
    /// The generation id.
    pub generation_id: i32,
    /// The member id.
    pub member_id: String,
    /// The instance id of a static member (KIP-345). From version 3.
    pub group_instance_id: Option<String>,
}

impl Wire for HeartbeatRequest {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.group_id);
        w.put(&self.generation_id);
        w.put(&self.member_id);
        if v >= 3 {
            w.put(&self.group_instance_id);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            group_id: r.get()?,
            generation_id: r.get()?,
            member_id: r.get()?,
            group_instance_id: r.get_if(v >= 3, None)?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`HeartbeatRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
pub struct HeartbeatResponse {
    /// How long the client is throttled, in milliseconds. From version 1.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
}

impl Wire for HeartbeatResponse {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        if v >= 1 {
            w.put(&self.throttle_time_ms);
        }
        w.put(&self.error_code);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            throttle_time_ms: r.get_if(v >= 1, 0)?,
            error_code: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
