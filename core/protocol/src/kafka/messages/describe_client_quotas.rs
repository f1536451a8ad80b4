//! DescribeClientQuotas: the request, the answer, and what they hold.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`: change that, not this.

use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Asks for the quotas of clients (KIP-546).
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DescribeClientQuotasRequest {
    /// Of whom.
    pub components: Vec<ComponentData>,
    /// Whether nothing else may be named.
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

/// A part of the name of an entity.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct ComponentData {
    /// What kind it is.
    pub entity_type: String,
    /// How it is compared.
    pub match_type: i8,
    /// With what.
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

/// The quotas.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DescribeClientQuotasResponse {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// What went wrong, or 0.
    pub error_code: i16,
    /// The error in words.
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
    /// Its name.
    pub entity: Vec<EntityData>,
    /// Its quotas.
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

/// A part of the name of an entity.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct EntityData {
    /// What kind it is.
    pub entity_type: String,
    /// Its name; null is the default.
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
    /// Its name.
    pub key: String,
    /// Its value, as the bits of a 64-bit float.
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
