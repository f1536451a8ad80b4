//! The IncrementalAlterConfigs request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::kafka::messages::AlterConfigsResourceResponse;
use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Changes individual configs (KIP-339).
#[derive(Clone, Debug, PartialEq, Default)]
pub struct IncrementalAlterConfigsRequest {
    /// The resources.
    pub resources: Vec<IncrementalAlterConfigsResource>,
    /// Whether to validate the request without applying it.
    pub validate_only: bool,
}

impl Wire for IncrementalAlterConfigsRequest {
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

/// The changes for one resource.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct IncrementalAlterConfigsResource {
    /// The resource type: 2 for a topic, 4 for a broker.
    pub resource_type: i8,
    /// The topic name or broker id.
    pub resource_name: String,
    /// The changes.
    pub configs: Vec<IncrementalAlterableConfig>,
}

impl Wire for IncrementalAlterConfigsResource {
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

/// A change to one config.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct IncrementalAlterableConfig {
    /// The config name.
    pub name: String,
    /// The operation: 0 to set, 1 to delete, 2 to append, 3 to subtract.
    pub config_operation: i8,
    /// The config value.
    pub value: Option<String>,
}

impl Wire for IncrementalAlterableConfig {
    fn write(&self, w: &mut Writer) {
        w.put(&self.name);
        w.put(&self.config_operation);
        w.put(&self.value);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            name: r.get()?,
            config_operation: r.get()?,
            value: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`IncrementalAlterConfigsRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
pub struct IncrementalAlterConfigsResponse {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// The results, by resource.
    pub responses: Vec<AlterConfigsResourceResponse>,
}

impl Wire for IncrementalAlterConfigsResponse {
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
