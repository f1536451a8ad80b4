//! The SaslHandshake request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Starts SASL authentication.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct SaslHandshakeRequest {
    /// The SASL mechanism that the client wants to use.
    pub mechanism: String,
}

impl Wire for SaslHandshakeRequest {
    fn write(&self, w: &mut Writer) {
        w.put(&self.mechanism);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            mechanism: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`SaslHandshakeRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct SaslHandshakeResponse {
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The mechanisms that the broker offers.
    pub mechanisms: Vec<String>,
}

impl Wire for SaslHandshakeResponse {
    fn write(&self, w: &mut Writer) {
        w.put(&self.error_code);
        w.put(&self.mechanisms);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            error_code: r.get()?,
            mechanisms: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
