//! The AlterClientQuotas request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::kafka::messages::EntityData;
use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Sets or removes client quotas (KIP-546).
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct AlterClientQuotasRequest {
    /// The changes, by entity.
    pub entries: Vec<ClientQuotaAlteration>,
    /// Whether to validate the request without applying it.
    pub validate_only: bool,
}

impl Wire for AlterClientQuotasRequest {
    fn write(&self, w: &mut Writer) {
        w.put(&self.entries);
        w.put(&self.validate_only);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            entries: r.get()?,
            validate_only: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The changes for one entity.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct ClientQuotaAlteration {
    /// The components that identify the entity.
    pub entity: Vec<EntityData>,
    /// The changes.
    pub ops: Vec<ClientQuotaOperation>,
}

impl Wire for ClientQuotaAlteration {
    fn write(&self, w: &mut Writer) {
        w.put(&self.entity);
        w.put(&self.ops);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            entity: r.get()?,
            ops: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// A change to one quota.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct ClientQuotaOperation {
    /// The quota name.
    pub key: String,
    /// The quota value, as the bits of a 64-bit float.
    pub value: i64,
    /// Whether to remove the quota instead of setting it.
    pub remove: bool,
}

impl Wire for ClientQuotaOperation {
    fn write(&self, w: &mut Writer) {
        w.put(&self.key);
        w.put(&self.value);
        w.put(&self.remove);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            key: r.get()?,
            value: r.get()?,
            remove: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`AlterClientQuotasRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct AlterClientQuotasResponse {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// The results, by entity.
    pub entries: Vec<ClientQuotaAlterationResult>,
}

impl Wire for AlterClientQuotasResponse {
    fn write(&self, w: &mut Writer) {
        w.put(&self.throttle_time_ms);
        w.put(&self.entries);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            throttle_time_ms: r.get()?,
            entries: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The result for one entity.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct ClientQuotaAlterationResult {
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, if any.
    pub error_message: Option<String>,
    /// The components that identify the entity.
    pub entity: Vec<EntityData>,
}

impl Wire for ClientQuotaAlterationResult {
    fn write(&self, w: &mut Writer) {
        w.put(&self.error_code);
        w.put(&self.error_message);
        w.put(&self.entity);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            error_code: r.get()?,
            error_message: r.get()?,
            entity: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
