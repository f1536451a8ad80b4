//! The CreateAcls request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Creates ACLs.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct CreateAclsRequest {
    /// The ACLs.
    pub creations: Vec<AclCreation>,
}

impl Wire for CreateAclsRequest {
    fn write(&self, w: &mut Writer) {
        w.put(&self.creations);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            creations: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// An ACL to create.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct AclCreation {
    /// The resource type.
    pub resource_type: i8,
    /// The resource name.
    pub resource_name: String,
    /// The resource pattern type, such as literal or prefixed.
    pub resource_pattern_type: i8,
    /// The principal that the ACL applies to.
    pub principal: String,
    /// The host that the ACL applies to.
    pub host: String,
    /// The ACL operation.
    pub operation: i8,
    /// Whether the ACL allows or denies the operation.
    pub permission_type: i8,
}

impl Default for AclCreation {
    fn default() -> Self {
        Self {
            resource_type: 0,
            resource_name: String::new(),
            resource_pattern_type: 3,
            principal: String::new(),
            host: String::new(),
            operation: 0,
            permission_type: 0,
        }
    }
}

impl Wire for AclCreation {
    fn write(&self, w: &mut Writer) {
        w.put(&self.resource_type);
        w.put(&self.resource_name);
        w.put(&self.resource_pattern_type);
        w.put(&self.principal);
        w.put(&self.host);
        w.put(&self.operation);
        w.put(&self.permission_type);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            resource_type: r.get()?,
            resource_name: r.get()?,
            resource_pattern_type: r.get()?,
            principal: r.get()?,
            host: r.get()?,
            operation: r.get()?,
            permission_type: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`CreateAclsRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct CreateAclsResponse {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// The results, in request order.
    pub results: Vec<AclCreationResult>,
}

impl Wire for CreateAclsResponse {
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

/// The result for one ACL.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct AclCreationResult {
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, if any.
    pub error_message: Option<String>,
}

impl Wire for AclCreationResult {
    fn write(&self, w: &mut Writer) {
        w.put(&self.error_code);
        w.put(&self.error_message);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            error_code: r.get()?,
            error_message: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
