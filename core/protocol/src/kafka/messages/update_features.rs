//! The UpdateFeatures request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Changes the cluster's finalized feature levels (KIP-584).
#[derive(Clone, Debug, PartialEq)]
pub struct UpdateFeaturesRequest {
    /// How long the broker may take to complete the request, in milliseconds.
    pub timeout_ms: i32,
    /// The features.
    pub feature_updates: Vec<FeatureUpdateKey>,
    /// Whether to validate the request without applying it. From version 1.
    pub validate_only: bool,
}

impl Default for UpdateFeaturesRequest {
    fn default() -> Self {
        Self {
            timeout_ms: 60000,
            feature_updates: Vec::new(),
            validate_only: false,
        }
    }
}

impl Wire for UpdateFeaturesRequest {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.timeout_ms);
        w.put(&self.feature_updates);
        if v >= 1 {
            w.put(&self.validate_only);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            timeout_ms: r.get()?,
            feature_updates: r.get()?,
            validate_only: r.get_if(v >= 1, false)?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// A feature to update.
#[derive(Clone, Debug, PartialEq)]
pub struct FeatureUpdateKey {
    /// The feature name.
    pub feature: String,
    /// The new level.
    pub max_version_level: i16,
    /// Whether the level may be lowered. Up to version 0.
    pub allow_downgrade: bool,
    /// 1 for an upgrade, 2 for a safe downgrade, 3 for an unsafe downgrade. From version 1.
    pub upgrade_type: i8,
}

impl Default for FeatureUpdateKey {
    fn default() -> Self {
        Self {
            feature: String::new(),
            max_version_level: 0,
            allow_downgrade: false,
            upgrade_type: 1,
        }
    }
}

impl Wire for FeatureUpdateKey {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.feature);
        w.put(&self.max_version_level);
        if v <= 0 {
            w.put(&self.allow_downgrade);
        }
        if v >= 1 {
            w.put(&self.upgrade_type);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            feature: r.get()?,
            max_version_level: r.get()?,
            allow_downgrade: r.get_if(v <= 0, false)?,
            upgrade_type: r.get_if(v >= 1, 1)?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`UpdateFeaturesRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
pub struct UpdateFeaturesResponse {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, if any.
    pub error_message: Option<String>,
    /// The results, by feature. Up to version 1.
    pub results: Vec<UpdatableFeatureResult>,
}

impl Wire for UpdateFeaturesResponse {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.throttle_time_ms);
        w.put(&self.error_code);
        w.put(&self.error_message);
        if v <= 1 {
            w.put(&self.results);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            throttle_time_ms: r.get()?,
            error_code: r.get()?,
            error_message: r.get()?,
            results: r.get_if(v <= 1, Vec::new())?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The result for one feature.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct UpdatableFeatureResult {
    /// The feature name.
    pub feature: String,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, if any.
    pub error_message: Option<String>,
}

impl Wire for UpdatableFeatureResult {
    fn write(&self, w: &mut Writer) {
        w.put(&self.feature);
        w.put(&self.error_code);
        w.put(&self.error_message);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            feature: r.get()?,
            error_code: r.get()?,
            error_message: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
