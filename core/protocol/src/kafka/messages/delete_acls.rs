//! The DeleteAcls request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Deletes the ACLs that match filters.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct DeleteAclsRequest {
    /// The filters.
    pub filters: Vec<DeleteAclsFilter>,
}

impl Wire for DeleteAclsRequest {
    fn write(&self, w: &mut Writer) {
        w.put(&self.filters);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            filters: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// Selects ACLs to delete.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct DeleteAclsFilter {
    /// The resource type.
    pub resource_type_filter: i8,
    /// The resource name, or null for any.
    pub resource_name_filter: Option<String>,
    /// The resource pattern type, such as literal or prefixed.
    pub pattern_type_filter: i8,
    /// The principal, or null for any.
    pub principal_filter: Option<String>,
    /// The host, or null for any.
    pub host_filter: Option<String>,
    /// The ACL operation.
    pub operation: i8,
    /// Whether the ACL allows or denies the operation.
    pub permission_type: i8,
}

impl Default for DeleteAclsFilter {
    fn default() -> Self {
        Self {
            resource_type_filter: 0,
            resource_name_filter: None,
            pattern_type_filter: 3,
            principal_filter: None,
            host_filter: None,
            operation: 0,
            permission_type: 0,
        }
    }
}

impl Wire for DeleteAclsFilter {
    fn write(&self, w: &mut Writer) {
        w.put(&self.resource_type_filter);
        w.put(&self.resource_name_filter);
        w.put(&self.pattern_type_filter);
        w.put(&self.principal_filter);
        w.put(&self.host_filter);
        w.put(&self.operation);
        w.put(&self.permission_type);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            resource_type_filter: r.get()?,
            resource_name_filter: r.get()?,
            pattern_type_filter: r.get()?,
            principal_filter: r.get()?,
            host_filter: r.get()?,
            operation: r.get()?,
            permission_type: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`DeleteAclsRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct DeleteAclsResponse {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// The results, in request order.
    pub filter_results: Vec<DeleteAclsFilterResult>,
}

impl Wire for DeleteAclsResponse {
    fn write(&self, w: &mut Writer) {
        w.put(&self.throttle_time_ms);
        w.put(&self.filter_results);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            throttle_time_ms: r.get()?,
            filter_results: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The result for one filter.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct DeleteAclsFilterResult {
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, if any.
    pub error_message: Option<String>,
    /// The ACLs that matched.
    pub matching_acls: Vec<DeleteAclsMatchingAcl>,
}

impl Wire for DeleteAclsFilterResult {
    fn write(&self, w: &mut Writer) {
        w.put(&self.error_code);
        w.put(&self.error_message);
        w.put(&self.matching_acls);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            error_code: r.get()?,
            error_message: r.get()?,
            matching_acls: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The result for one ACL that matched a filter.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct DeleteAclsMatchingAcl {
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, if any.
    pub error_message: Option<String>,
    /// The resource type.
    pub resource_type: i8,
    /// The resource name.
    pub resource_name: String,
    /// The resource pattern type, such as literal or prefixed.
    pub pattern_type: i8,
    /// The principal that the ACL applies to.
    pub principal: String,
    /// The host that the ACL applies to.
    pub host: String,
    /// The ACL operation.
    pub operation: i8,
    /// Whether the ACL allows or denies the operation.
    pub permission_type: i8,
}

impl Default for DeleteAclsMatchingAcl {
    fn default() -> Self {
        Self {
            error_code: 0,
            error_message: None,
            resource_type: 0,
            resource_name: String::new(),
            pattern_type: 3,
            principal: String::new(),
            host: String::new(),
            operation: 0,
            permission_type: 0,
        }
    }
}

impl Wire for DeleteAclsMatchingAcl {
    fn write(&self, w: &mut Writer) {
        w.put(&self.error_code);
        w.put(&self.error_message);
        w.put(&self.resource_type);
        w.put(&self.resource_name);
        w.put(&self.pattern_type);
        w.put(&self.principal);
        w.put(&self.host);
        w.put(&self.operation);
        w.put(&self.permission_type);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            error_code: r.get()?,
            error_message: r.get()?,
            resource_type: r.get()?,
            resource_name: r.get()?,
            pattern_type: r.get()?,
            principal: r.get()?,
            host: r.get()?,
            operation: r.get()?,
            permission_type: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
