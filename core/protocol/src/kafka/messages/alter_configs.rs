//! The AlterConfigs request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Replaces all configs of the given resources.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct AlterConfigsRequest {
    /// The resources.
    pub resources: Vec<AlterConfigsResource>,
    /// Whether to validate the request without applying it.
    pub validate_only: bool,
}

impl Wire for AlterConfigsRequest {
    fn write(&self, w: &mut Writer) {
        w.put(&self.resources);
        w.put(&self.validate_only);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            resources: r.get()?,
            validate_only: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The new configs for one resource.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct AlterConfigsResource {
    /// The resource type: 2 for a topic, 4 for a broker.
    pub resource_type: i8,
    /// The topic name or broker id.
    pub resource_name: String,
    /// The configs. Any that are omitted revert to their defaults.
    pub configs: Vec<AlterableConfig>,
}

impl Wire for AlterConfigsResource {
    fn write(&self, w: &mut Writer) {
        w.put(&self.resource_type);
        w.put(&self.resource_name);
        w.put(&self.configs);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            resource_type: r.get()?,
            resource_name: r.get()?,
            configs: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// One config.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct AlterableConfig {
    /// The config name.
    pub name: String,
    /// The config value.
    pub value: Option<String>,
}

impl Wire for AlterableConfig {
    fn write(&self, w: &mut Writer) {
        w.put(&self.name);
        w.put(&self.value);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            name: r.get()?,
            value: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`AlterConfigsRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
pub struct AlterConfigsResponse {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// The results, by resource.
    pub responses: Vec<AlterConfigsResourceResponse>,
}

impl Wire for AlterConfigsResponse {
    fn write(&self, w: &mut Writer) {
        w.put(&self.throttle_time_ms);
        w.put(&self.responses);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            throttle_time_ms: r.get()?,
            responses: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The result for one resource.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct AlterConfigsResourceResponse {
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, if any.
    pub error_message: Option<String>,
    /// The resource type: 2 for a topic, 4 for a broker.
    pub resource_type: i8,
    /// The topic name or broker id.
    pub resource_name: String,
}

impl Wire for AlterConfigsResourceResponse {
    fn write(&self, w: &mut Writer) {
        w.put(&self.error_code);
        w.put(&self.error_message);
        w.put(&self.resource_type);
        w.put(&self.resource_name);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            error_code: r.get()?,
            error_message: r.get()?,
            resource_type: r.get()?,
            resource_name: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
