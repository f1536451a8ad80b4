//! The ListConfigResources request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Lists the resources that have configs (KIP-1142). Version 0 lists only client metrics subscriptions.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct ListConfigResourcesRequest {
    /// The resource types to list, or empty for all. From version 1.
    pub resource_types: Vec<i8>,
}

impl Wire for ListConfigResourcesRequest {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        if v >= 1 {
            w.put(&self.resource_types);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            resource_types: r.get_if(v >= 1, Vec::new())?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`ListConfigResourcesRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct ListConfigResourcesResponse {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The resources.
    pub config_resources: Vec<ListedConfigResource>,
}

impl Wire for ListConfigResourcesResponse {
    fn write(&self, w: &mut Writer) {
        w.put(&self.throttle_time_ms);
        w.put(&self.error_code);
        w.put(&self.config_resources);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            throttle_time_ms: r.get()?,
            error_code: r.get()?,
            config_resources: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// One resource in a listing.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct ListedConfigResource {
    /// The resource name.
    pub resource_name: String,
    /// The resource type. From version 1.
    pub resource_type: i8,
}

impl Default for ListedConfigResource {
    fn default() -> Self {
        Self {
            resource_name: String::new(),
            resource_type: 16,
        }
    }
}

impl Wire for ListedConfigResource {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.resource_name);
        if v >= 1 {
            w.put(&self.resource_type);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            resource_name: r.get()?,
            resource_type: r.get_if(v >= 1, 16)?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
