//! The DescribeClientQuotas request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Lists the client quotas that match a filter (KIP-546).
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DescribeClientQuotasRequest {
    /// The components of the filter.
    pub components: Vec<ComponentData>,
    /// Whether to exclude entities that have components not in the filter.
    pub strict: bool,
}

impl Wire for DescribeClientQuotasRequest {
    fn write(&self, w: &mut Writer) {
        w.put(&self.components);
        w.put(&self.strict);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            components: r.get()?,
            strict: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// One component of a quota filter.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct ComponentData {
    /// The entity type.
    pub entity_type: String,
    /// The kind of match: exact name, default, or any name.
    pub match_type: i8,
    /// The name to match.
    pub match_name: Option<String>,
}

impl Wire for ComponentData {
    fn write(&self, w: &mut Writer) {
        w.put(&self.entity_type);
        w.put(&self.match_type);
        w.put(&self.match_name);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            entity_type: r.get()?,
            match_type: r.get()?,
            match_name: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`DescribeClientQuotasRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DescribeClientQuotasResponse {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, if any.
    pub error_message: Option<String>,
    /// The quotas, or null after an error.
    pub entries: Option<Vec<EntryData>>,
}

impl Wire for DescribeClientQuotasResponse {
    fn write(&self, w: &mut Writer) {
        w.put(&self.throttle_time_ms);
        w.put(&self.error_code);
        w.put(&self.error_message);
        w.put(&self.entries);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            throttle_time_ms: r.get()?,
            error_code: r.get()?,
            error_message: r.get()?,
            entries: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The quotas of one entity.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct EntryData {
    /// The components that identify the entity.
    pub entity: Vec<EntityData>,
    /// The quota values.
    pub values: Vec<ValueData>,
}

impl Wire for EntryData {
    fn write(&self, w: &mut Writer) {
        w.put(&self.entity);
        w.put(&self.values);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            entity: r.get()?,
            values: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// One component of a quota entity.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct EntityData {
    /// The entity type.
    pub entity_type: String,
    /// The entity name, or null for the default.
    pub entity_name: Option<String>,
}

impl Wire for EntityData {
    fn write(&self, w: &mut Writer) {
        w.put(&self.entity_type);
        w.put(&self.entity_name);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            entity_type: r.get()?,
            entity_name: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// A quota.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct ValueData {
    /// The quota name.
    pub key: String,
    /// The quota value, as the bits of a 64-bit float.
    pub value: i64,
}

impl Wire for ValueData {
    fn write(&self, w: &mut Writer) {
        w.put(&self.key);
        w.put(&self.value);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            key: r.get()?,
            value: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
