//! The ListGroups request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Lists the consumer groups that a broker coordinates.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct ListGroupsRequest {
    /// The group states to list, or empty for all. From version 4.
    pub states_filter: Vec<String>,
    /// The group types to list, or empty for all. From version 5.
    pub types_filter: Vec<String>,
}

impl Wire for ListGroupsRequest {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        if v >= 4 {
            w.put(&self.states_filter);
        }
        if v >= 5 {
            w.put(&self.types_filter);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            states_filter: r.get_if(v >= 4, Vec::new())?,
            types_filter: r.get_if(v >= 5, Vec::new())?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`ListGroupsRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
pub struct ListGroupsResponse {
    /// How long the client is throttled, in milliseconds. From version 1.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The groups.
    pub groups: Vec<ListedGroup>,
}

impl Wire for ListGroupsResponse {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        if v >= 1 {
            w.put(&self.throttle_time_ms);
        }
        w.put(&self.error_code);
        w.put(&self.groups);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            throttle_time_ms: r.get_if(v >= 1, 0)?,
            error_code: r.get()?,
            groups: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// A consumer group.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct ListedGroup {
    /// The group id.
    pub group_id: String,
    /// The protocol type, such as "consumer" or "connect".
    pub protocol_type: String,
    /// The group state: Stable, PreparingRebalance, CompletingRebalance, Empty or Dead. From version 4.
    pub group_state: String,
    /// The group type, such as "classic". From version 5.
    pub group_type: String,
}

impl Wire for ListedGroup {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.group_id);
        w.put(&self.protocol_type);
        if v >= 4 {
            w.put(&self.group_state);
        }
        if v >= 5 {
            w.put(&self.group_type);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            group_id: r.get()?,
            protocol_type: r.get()?,
            group_state: r.get_if(v >= 4, String::new())?,
            group_type: r.get_if(v >= 5, String::new())?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
