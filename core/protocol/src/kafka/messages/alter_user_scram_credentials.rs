//! The AlterUserScramCredentials request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use bytes::Bytes;

use crate::kafka::wire::{Flaw, Reader, Secret, Wire, Writer};

/// Sets or deletes the SCRAM credentials of users (KIP-554).
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct AlterUserScramCredentialsRequest {
    /// The credentials to delete.
    pub deletions: Vec<ScramCredentialDeletion>,
    /// The credentials to create or replace.
    pub upsertions: Vec<ScramCredentialUpsertion>,
}

impl Wire for AlterUserScramCredentialsRequest {
    fn write(&self, w: &mut Writer) {
        w.put(&self.deletions);
        w.put(&self.upsertions);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            deletions: r.get()?,
            upsertions: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// A credential to delete.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct ScramCredentialDeletion {
    /// The user name.
    pub name: String,
    /// The SCRAM mechanism.
    pub mechanism: i8,
}

impl Wire for ScramCredentialDeletion {
    fn write(&self, w: &mut Writer) {
        w.put(&self.name);
        w.put(&self.mechanism);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            name: r.get()?,
            mechanism: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// A credential to create or replace.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct ScramCredentialUpsertion {
    /// The user name.
    pub name: String,
    /// The SCRAM mechanism.
    pub mechanism: i8,
    /// The number of hash iterations.
    pub iterations: i32,
    /// The salt.
    pub salt: Bytes,
    /// The hash of the salt and the password. Before a broker sees it, its host replaces it with StoredKey followed by ServerKey.
    pub salted_password: Secret,
}

impl Wire for ScramCredentialUpsertion {
    fn write(&self, w: &mut Writer) {
        w.put(&self.name);
        w.put(&self.mechanism);
        w.put(&self.iterations);
        w.put(&self.salt);
        w.put(&self.salted_password);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            name: r.get()?,
            mechanism: r.get()?,
            iterations: r.get()?,
            salt: r.get()?,
            salted_password: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`AlterUserScramCredentialsRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct AlterUserScramCredentialsResponse {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// The results, by user.
    pub results: Vec<AlterUserScramCredentialsResult>,
}

impl Wire for AlterUserScramCredentialsResponse {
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

/// The result for one user.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct AlterUserScramCredentialsResult {
    /// The user name.
    pub user: String,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, if any.
    pub error_message: Option<String>,
}

impl Wire for AlterUserScramCredentialsResult {
    fn write(&self, w: &mut Writer) {
        w.put(&self.user);
        w.put(&self.error_code);
        w.put(&self.error_message);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            user: r.get()?,
            error_code: r.get()?,
            error_message: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
