//! The input of one SASL login.

use tidelog_protocol::security::Secret;
use tidelog_sasl::Credentials;

/// The credentials and the nonce for one login on one connection.
#[derive(Clone, Debug)]
pub struct Login {
    pub(crate) credentials: Credentials,
    pub(crate) nonce: Secret,
}

impl Login {
    /// Creates a login. The host must draw a new `nonce` from a secure random source each time.
    pub fn new(credentials: Credentials, nonce: [u8; 32]) -> Self {
        Self { credentials, nonce: Secret::new(nonce) }
    }
}
