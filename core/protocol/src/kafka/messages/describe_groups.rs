//! The DescribeGroups request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use bytes::Bytes;

use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Describes consumer groups and their members.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DescribeGroupsRequest {
    /// The group ids.
    pub groups: Vec<String>,
    /// Whether to return the client's authorized operations on each group. From version 3.
    pub include_authorized_operations: bool,
}

impl Wire for DescribeGroupsRequest {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.groups);
        if v >= 3 {
            w.put(&self.include_authorized_operations);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            groups: r.get()?,
            include_authorized_operations: r.get_if(v >= 3, false)?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`DescribeGroupsRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DescribeGroupsResponse {
    /// How long the client is throttled, in milliseconds. From version 1.
    pub throttle_time_ms: i32,
    /// The results, by group.
    pub groups: Vec<DescribedGroup>,
}

impl Wire for DescribeGroupsResponse {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        if v >= 1 {
            w.put(&self.throttle_time_ms);
        }
        w.put(&self.groups);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            throttle_time_ms: r.get_if(v >= 1, 0)?,
            groups: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// A consumer group.
#[derive(Clone, Debug, PartialEq)]
pub struct DescribedGroup {
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, if any. From version 6.
    pub error_message: Option<String>,
    /// The group id.
    pub group_id: String,
    /// The group state: Stable, PreparingRebalance, CompletingRebalance, Empty or Dead.
    pub group_state: String,
    /// The protocol type, such as "consumer" or "connect".
    pub protocol_type: String,
    /// The selected protocol, or empty if there is none.
    pub protocol_data: String,
    /// The members.
    pub members: Vec<DescribedGroupMember>,
    /// A bit set of the authorized operations, or `i32::MIN` if they were not requested. From version 3.
    pub authorized_operations: i32,
}

impl Default for DescribedGroup {
    fn default() -> Self {
        Self {
            error_code: 0,
            error_message: None,
            group_id: String::new(),
            group_state: String::new(),
            protocol_type: String::new(),
            protocol_data: String::new(),
            members: Vec::new(),
            authorized_operations: i32::MIN,
        }
    }
}

impl Wire for DescribedGroup {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.error_code);
        if v >= 6 {
            w.put(&self.error_message);
        }
        w.put(&self.group_id);
        w.put(&self.group_state);
        w.put(&self.protocol_type);
        w.put(&self.protocol_data);
        w.put(&self.members);
        if v >= 3 {
            w.put(&self.authorized_operations);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            error_code: r.get()?,
            error_message: r.get_if(v >= 6, None)?,
            group_id: r.get()?,
            group_state: r.get()?,
            protocol_type: r.get()?,
            protocol_data: r.get()?,
            members: r.get()?,
            authorized_operations: r.get_if(v >= 3, i32::MIN)?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// A member of a consumer group.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DescribedGroupMember {
    /// The member id.
    pub member_id: String,
    /// The instance id of a static member (KIP-345). From version 4.
    pub group_instance_id: Option<String>,
    /// The member's `client.id`.
    pub client_id: String,
    /// The host that the member connected from.
    pub client_host: String,
    /// The member's metadata for the protocol, such as its subscription.
    pub member_metadata: Bytes,
    /// The member's assignment, which is opaque to the broker.
    pub member_assignment: Bytes,
}

impl Wire for DescribedGroupMember {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.member_id);
        if v >= 4 {
            w.put(&self.group_instance_id);
        }
        w.put(&self.client_id);
        w.put(&self.client_host);
        w.put(&self.member_metadata);
        w.put(&self.member_assignment);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            member_id: r.get()?,
            group_instance_id: r.get_if(v >= 4, None)?,
            client_id: r.get()?,
            client_host: r.get()?,
            member_metadata: r.get()?,
            member_assignment: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
