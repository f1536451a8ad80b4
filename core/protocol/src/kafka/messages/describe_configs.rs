//! The DescribeConfigs request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Reads the configs of topics and brokers.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DescribeConfigsRequest {
    /// The resources.
    pub resources: Vec<DescribeConfigsResource>,
    /// Whether to return every source of each value.
    pub include_synonyms: bool,
    /// Whether to return each config's documentation. From version 3.
    pub include_documentation: bool,
}

impl Wire for DescribeConfigsRequest {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.resources);
        w.put(&self.include_synonyms);
        if v >= 3 {
            w.put(&self.include_documentation);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            resources: r.get()?,
            include_synonyms: r.get()?,
            include_documentation: r.get_if(v >= 3, false)?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// A resource whose configs are requested.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DescribeConfigsResource {
    /// The resource type: 2 for a topic, 4 for a broker.
    pub resource_type: i8,
    /// The topic name or broker id.
    pub resource_name: String,
    /// The config names, or null for all.
    pub configuration_keys: Option<Vec<String>>,
}

impl Wire for DescribeConfigsResource {
    fn write(&self, w: &mut Writer) {
        w.put(&self.resource_type);
        w.put(&self.resource_name);
        w.put(&self.configuration_keys);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            resource_type: r.get()?,
            resource_name: r.get()?,
            configuration_keys: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`DescribeConfigsRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DescribeConfigsResponse {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// The results, by resource.
    pub results: Vec<DescribeConfigsResult>,
}

impl Wire for DescribeConfigsResponse {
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

/// The configs of one resource.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DescribeConfigsResult {
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, if any.
    pub error_message: Option<String>,
    /// The resource type: 2 for a topic, 4 for a broker.
    pub resource_type: i8,
    /// The topic name or broker id.
    pub resource_name: String,
    /// The configs.
    pub configs: Vec<DescribeConfigsResourceResult>,
}

impl Wire for DescribeConfigsResult {
    fn write(&self, w: &mut Writer) {
        w.put(&self.error_code);
        w.put(&self.error_message);
        w.put(&self.resource_type);
        w.put(&self.resource_name);
        w.put(&self.configs);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            error_code: r.get()?,
            error_message: r.get()?,
            resource_type: r.get()?,
            resource_name: r.get()?,
            configs: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// One config.
#[derive(Clone, Debug, PartialEq)]
pub struct DescribeConfigsResourceResult {
    /// The config name.
    pub name: String,
    /// The config value, or null if it is sensitive or unset.
    pub value: Option<String>,
    /// Whether the config is read-only.
    pub read_only: bool,
    /// The source of the value: 1 for the topic, 4 for the static broker config, 5 for the default.
    pub config_source: i8,
    /// Whether the value is a secret.
    pub is_sensitive: bool,
    /// The sources of the value, in order of precedence.
    pub synonyms: Vec<DescribeConfigsSynonym>,
    /// The type of the value: 1 boolean, 2 string, 3 int, 4 short, 5 long, 6 double, 7 list, 8 class, 9 password. From version 3.
    pub config_type: i8,
    /// The config's documentation. From version 3.
    pub documentation: Option<String>,
}

impl Default for DescribeConfigsResourceResult {
    fn default() -> Self {
        Self {
            name: String::new(),
            value: None,
            read_only: false,
            config_source: -1,
            is_sensitive: false,
            synonyms: Vec::new(),
            config_type: 0,
            documentation: None,
        }
    }
}

impl Wire for DescribeConfigsResourceResult {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.name);
        w.put(&self.value);
        w.put(&self.read_only);
        w.put(&self.config_source);
        w.put(&self.is_sensitive);
        w.put(&self.synonyms);
        if v >= 3 {
            w.put(&self.config_type);
        }
        if v >= 3 {
            w.put(&self.documentation);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            name: r.get()?,
            value: r.get()?,
            read_only: r.get()?,
            config_source: r.get()?,
            is_sensitive: r.get()?,
            synonyms: r.get()?,
            config_type: r.get_if(v >= 3, 0)?,
            documentation: r.get_if(v >= 3, None)?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// One source that can provide a config's value.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DescribeConfigsSynonym {
    /// The config name in this source.
    pub name: String,
    /// The value in this source.
    pub value: Option<String>,
    /// The source of the value: 1 for the topic, 4 for the static broker config, 5 for the default.
    pub source: i8,
}

impl Wire for DescribeConfigsSynonym {
    fn write(&self, w: &mut Writer) {
        w.put(&self.name);
        w.put(&self.value);
        w.put(&self.source);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            name: r.get()?,
            value: r.get()?,
            source: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
