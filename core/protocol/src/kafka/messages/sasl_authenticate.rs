//! The SaslAuthenticate request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::kafka::wire::{Flaw, Reader, Secret, Wire, Writer};

/// Carries one message of a SASL exchange (KIP-152).
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct SaslAuthenticateRequest {
    /// The client's message.
    pub auth_bytes: Secret,
}

impl Wire for SaslAuthenticateRequest {
    fn write(&self, w: &mut Writer) {
        w.put(&self.auth_bytes);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            auth_bytes: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`SaslAuthenticateRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct SaslAuthenticateResponse {
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, if any.
    pub error_message: Option<String>,
    /// The server's message.
    pub auth_bytes: Secret,
    /// The time within which the client must authenticate again, or 0 for no limit (KIP-368). From version 1.
    pub session_lifetime_ms: i64,
}

impl Wire for SaslAuthenticateResponse {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.error_code);
        w.put(&self.error_message);
        w.put(&self.auth_bytes);
        if v >= 1 {
            w.put(&self.session_lifetime_ms);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            error_code: r.get()?,
            error_message: r.get()?,
            auth_bytes: r.get()?,
            session_lifetime_ms: r.get_if(v >= 1, 0)?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
