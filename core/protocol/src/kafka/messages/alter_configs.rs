//! AlterConfigs: the request, the answer, and what they hold.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`: change that, not this.

use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Whole configurations that replace others.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct AlterConfigsRequest {
    /// Whose configurations.
    pub resources: Vec<AlterConfigsResource>,
    /// Whether they are only to be judged.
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

/// A whole configuration.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct AlterConfigsResource {
    /// Whose it is: 2 a topic's, 4 a broker's.
    pub resource_type: i8,
    /// Its name; a broker's is its id.
    pub resource_name: String,
    /// The settings. What is not there gets its default.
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

/// One setting.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct AlterableConfig {
    /// Its name.
    pub name: String,
    /// Its value.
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

/// What came of the changes.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct AlterConfigsResponse {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// One for each configuration.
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

/// What came of the change of one configuration.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct AlterConfigsResourceResponse {
    /// What went wrong, or 0.
    pub error_code: i16,
    /// The error in words.
    pub error_message: Option<String>,
    /// Whose configuration it is: 2 a topic's, 4 a broker's.
    pub resource_type: i8,
    /// Its name.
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
