//! The ShareGroupDescribe request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::kafka::messages::DescribedAssignment;
use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Describes share groups that this broker coordinates (KIP-932).
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct ShareGroupDescribeRequest {
    /// The group ids.
    pub group_ids: Vec<String>,
    /// Whether to return the operations that the client may perform on each group.
    pub include_authorized_operations: bool,
}

impl Wire for ShareGroupDescribeRequest {
    fn write(&self, w: &mut Writer) {
        w.put(&self.group_ids);
        w.put(&self.include_authorized_operations);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            group_ids: r.get()?,
            include_authorized_operations: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`ShareGroupDescribeRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct ShareGroupDescribeResponse {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// The results, by group.
    pub groups: Vec<DescribedShareGroup>,
}

impl Wire for ShareGroupDescribeResponse {
    fn write(&self, w: &mut Writer) {
        w.put(&self.throttle_time_ms);
        w.put(&self.groups);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            throttle_time_ms: r.get()?,
            groups: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The state of one share group.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct DescribedShareGroup {
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, if any.
    pub error_message: Option<String>,
    /// The group id.
    pub group_id: String,
    /// Kafka's name of the state, such as `Stable`.
    pub group_state: String,
    /// The group epoch.
    pub group_epoch: i32,
    /// The group epoch for which the target assignment was computed.
    pub assignment_epoch: i32,
    /// The assignor in use.
    pub assignor_name: String,
    /// The members.
    pub members: Vec<DescribedShareGroupMember>,
    /// The operations that the client may perform, as a bit set, if it requested them.
    pub authorized_operations: i32,
}

impl Default for DescribedShareGroup {
    fn default() -> Self {
        Self {
            error_code: 0,
            error_message: None,
            group_id: String::new(),
            group_state: String::new(),
            group_epoch: 0,
            assignment_epoch: 0,
            assignor_name: String::new(),
            members: Vec::new(),
            authorized_operations: i32::MIN,
        }
    }
}

impl Wire for DescribedShareGroup {
    fn write(&self, w: &mut Writer) {
        w.put(&self.error_code);
        w.put(&self.error_message);
        w.put(&self.group_id);
        w.put(&self.group_state);
        w.put(&self.group_epoch);
        w.put(&self.assignment_epoch);
        w.put(&self.assignor_name);
        w.put(&self.members);
        w.put(&self.authorized_operations);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            error_code: r.get()?,
            error_message: r.get()?,
            group_id: r.get()?,
            group_state: r.get()?,
            group_epoch: r.get()?,
            assignment_epoch: r.get()?,
            assignor_name: r.get()?,
            members: r.get()?,
            authorized_operations: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// One member of a share group.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct DescribedShareGroupMember {
    /// The member id.
    pub member_id: String,
    /// The member's rack, if it has one.
    pub rack_id: Option<String>,
    /// The member epoch.
    pub member_epoch: i32,
    /// The client id.
    pub client_id: String,
    /// The client's address.
    pub client_host: String,
    /// The subscribed topics.
    pub subscribed_topic_names: Vec<String>,
    /// The current assignment.
    pub assignment: DescribedAssignment,
}

impl Wire for DescribedShareGroupMember {
    fn write(&self, w: &mut Writer) {
        w.put(&self.member_id);
        w.put(&self.rack_id);
        w.put(&self.member_epoch);
        w.put(&self.client_id);
        w.put(&self.client_host);
        w.put(&self.subscribed_topic_names);
        w.put(&self.assignment);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            member_id: r.get()?,
            rack_id: r.get()?,
            member_epoch: r.get()?,
            client_id: r.get()?,
            client_host: r.get()?,
            subscribed_topic_names: r.get()?,
            assignment: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
