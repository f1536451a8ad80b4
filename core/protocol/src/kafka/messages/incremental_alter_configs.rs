//! IncrementalAlterConfigs: the request, the answer, and what they hold.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`: change that, not this.

use crate::kafka::messages::AlterConfigsResourceResponse;
use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Changes of single settings (KIP-339).
#[derive(Clone, Debug, PartialEq, Default)]
pub struct IncrementalAlterConfigsRequest {
    /// Whose settings.
    pub resources: Vec<IncrementalAlterConfigsResource>,
    /// Whether the changes are only to be judged.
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

/// Changes of one configuration.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct IncrementalAlterConfigsResource {
    /// Whose it is: 2 a topic's, 4 a broker's.
    pub resource_type: i8,
    /// Its name; a broker's is its id.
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

/// The change of one setting.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct IncrementalAlterableConfig {
    /// Its name.
    pub name: String,
    /// What happens to it: 0 it is set, 1 deleted, 2 appended to, 3 subtracted from.
    pub config_operation: i8,
    /// With which value.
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

/// What came of the changes.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct IncrementalAlterConfigsResponse {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// One for each configuration.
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
