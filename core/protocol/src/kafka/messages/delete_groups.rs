//! The DeleteGroups request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Deletes consumer groups and their committed offsets.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DeleteGroupsRequest {
    /// The group ids.
    pub groups_names: Vec<String>,
}

impl Wire for DeleteGroupsRequest {
    fn write(&self, w: &mut Writer) {
        w.put(&self.groups_names);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            groups_names: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`DeleteGroupsRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DeleteGroupsResponse {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// The results, by group.
    pub results: Vec<DeletableGroupResult>,
}

impl Wire for DeleteGroupsResponse {
    fn write(&self, w: &mut Writer) {
        w.put(&self.throttle_time_ms);
        w.put(&self.results);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            throttle_time_ms: r.get()?,
            results: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The result for one consumer group.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DeletableGroupResult {
    /// The group id.
    pub group_id: String,
    /// The error code, or 0 on success.
    pub error_code: i16,
}

impl Wire for DeletableGroupResult {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.group_id);
        w.put(&self.error_code);
        if v >= 3 {
            w.put(&None::<String>);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            group_id: r.get()?,
            error_code: r.get()?,
        };
        r.get_if(v >= 3, None::<String>)?;
        r.no_tags()?;
        Ok(this)
    }
}

/// A [`DeleteGroupsResponse`] with error messages.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct DeleteGroupsV3Response {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// The results, by group.
    pub results: Vec<DeleteGroupsV3Result>,
}

impl Wire for DeleteGroupsV3Response {
    fn write(&self, w: &mut Writer) {
        w.put(&self.throttle_time_ms);
        w.put(&self.results);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            throttle_time_ms: r.get()?,
            results: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The result for one consumer group.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct DeleteGroupsV3Result {
    /// The group id.
    pub group_id: String,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, if any. From version 3.
    pub error_message: Option<String>,
}

impl Wire for DeleteGroupsV3Result {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.group_id);
        w.put(&self.error_code);
        if v >= 3 {
            w.put(&self.error_message);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            group_id: r.get()?,
            error_code: r.get()?,
            error_message: r.get_if(v >= 3, None)?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
