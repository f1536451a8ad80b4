//! The FindCoordinator request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Finds the coordinators of consumer groups or transactions.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct FindCoordinatorRequest {
    /// The group id or transactional id. Up to version 3.
    pub key: String,
    /// The key type: 0 for a consumer group, 1 for a transactional id, 2 for a share group. From version 1.
    pub key_type: i8,
    /// The group ids or transactional ids. From version 4.
    pub coordinator_keys: Vec<String>,
}

impl Wire for FindCoordinatorRequest {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        if v <= 3 {
            w.put(&self.key);
        }
        if v >= 1 {
            w.put(&self.key_type);
        }
        if v >= 4 {
            w.put(&self.coordinator_keys);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            key: r.get_if(v <= 3, String::new())?,
            key_type: r.get_if(v >= 1, 0)?,
            coordinator_keys: r.get_if(v >= 4, Vec::new())?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`FindCoordinatorRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
pub struct FindCoordinatorResponse {
    /// How long the client is throttled, in milliseconds. From version 1.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success. Up to version 3.
    pub error_code: i16,
    /// The error message, if any. Versions 1 to 3.
    pub error_message: Option<String>,
    /// The broker id. Up to version 3.
    pub node_id: i32,
    /// The host name. Up to version 3.
    pub host: String,
    /// The port. Up to version 3.
    pub port: i32,
    /// The coordinator of each key. From version 4.
    pub coordinators: Vec<Coordinator>,
}

impl Wire for FindCoordinatorResponse {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        if v >= 1 {
            w.put(&self.throttle_time_ms);
        }
        if v <= 3 {
            w.put(&self.error_code);
        }
        if (1..=3).contains(&v) {
            w.put(&self.error_message);
        }
        if v <= 3 {
            w.put(&self.node_id);
        }
        if v <= 3 {
            w.put(&self.host);
        }
        if v <= 3 {
            w.put(&self.port);
        }
        if v >= 4 {
            w.put(&self.coordinators);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            throttle_time_ms: r.get_if(v >= 1, 0)?,
            error_code: r.get_if(v <= 3, 0)?,
            error_message: r.get_if((1..=3).contains(&v), None)?,
            node_id: r.get_if(v <= 3, 0)?,
            host: r.get_if(v <= 3, String::new())?,
            port: r.get_if(v <= 3, 0)?,
            coordinators: r.get_if(v >= 4, Vec::new())?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The coordinator of one key.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct Coordinator {
    /// The group id or transactional id. From version 4.
    pub key: String,
    /// The broker id. From version 4.
    pub node_id: i32,
    /// The host name. From version 4.
    pub host: String,
    /// The port. From version 4.
    pub port: i32,
    /// The error code, or 0 on success. From version 4.
    pub error_code: i16,
    /// The error message, if any. From version 4.
    pub error_message: Option<String>,
}

impl Wire for Coordinator {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        if v >= 4 {
            w.put(&self.key);
        }
        if v >= 4 {
            w.put(&self.node_id);
        }
        if v >= 4 {
            w.put(&self.host);
        }
        if v >= 4 {
            w.put(&self.port);
        }
        if v >= 4 {
            w.put(&self.error_code);
        }
        if v >= 4 {
            w.put(&self.error_message);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            key: r.get_if(v >= 4, String::new())?,
            node_id: r.get_if(v >= 4, 0)?,
            host: r.get_if(v >= 4, String::new())?,
            port: r.get_if(v >= 4, 0)?,
            error_code: r.get_if(v >= 4, 0)?,
            error_message: r.get_if(v >= 4, None)?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
