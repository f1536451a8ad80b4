//! The UnregisterBroker request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Removes a broker from the cluster (KIP-631).
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct UnregisterBrokerRequest {
    /// The broker id.
    pub broker_id: i32,
    /// 0 to remove a broker that has no replicas, 1 to move its replicas away first, 2 to cancel that. With broker id -1, 3 takes over the object store, and 4 also gives up the records that it lacks. Kafka has no such field.
    pub action: i8,
}

impl Wire for UnregisterBrokerRequest {
    fn write(&self, w: &mut Writer) {
        w.put(&self.broker_id);
        w.tags(|tags| {
            if self.action != 0 {
                tags.put(10000, &self.action);
            }
        });
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let mut this = Self {
            broker_id: r.get()?,
            action: 0,
        };
        r.tags(|tag, r| {
            match tag {
                10000 => this.action = r.get()?,
                _ => return Ok(false),
            }
            Ok(true)
        })?;
        Ok(this)
    }
}

/// The response to [`UnregisterBrokerRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct UnregisterBrokerResponse {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, if any.
    pub error_message: Option<String>,
}

impl Wire for UnregisterBrokerResponse {
    fn write(&self, w: &mut Writer) {
        w.put(&self.throttle_time_ms);
        w.put(&self.error_code);
        w.put(&self.error_message);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            throttle_time_ms: r.get()?,
            error_code: r.get()?,
            error_message: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
