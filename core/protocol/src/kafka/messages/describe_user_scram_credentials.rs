//! The DescribeUserScramCredentials request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Describes the SCRAM credentials of users (KIP-554).
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DescribeUserScramCredentialsRequest {
    /// The users, or null for all.
    pub users: Option<Vec<UserName>>,
}

impl Wire for DescribeUserScramCredentialsRequest {
    fn write(&self, w: &mut Writer) {
        w.put(&self.users);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            users: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// A user.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct UserName {
    /// The user name.
    pub name: String,
}

impl Wire for UserName {
    fn write(&self, w: &mut Writer) {
        w.put(&self.name);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            name: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`DescribeUserScramCredentialsRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DescribeUserScramCredentialsResponse {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, if any.
    pub error_message: Option<String>,
    /// The results, by user.
    pub results: Vec<DescribeUserScramCredentialsResult>,
}

impl Wire for DescribeUserScramCredentialsResponse {
    fn write(&self, w: &mut Writer) {
        w.put(&self.throttle_time_ms);
        w.put(&self.error_code);
        w.put(&self.error_message);
        w.put(&self.results);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            throttle_time_ms: r.get()?,
            error_code: r.get()?,
            error_message: r.get()?,
            results: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The credentials of one user.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DescribeUserScramCredentialsResult {
    /// The user name.
    pub user: String,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, if any.
    pub error_message: Option<String>,
    /// The credentials.
    pub credential_infos: Vec<CredentialInfo>,
}

impl Wire for DescribeUserScramCredentialsResult {
    fn write(&self, w: &mut Writer) {
        w.put(&self.user);
        w.put(&self.error_code);
        w.put(&self.error_message);
        w.put(&self.credential_infos);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            user: r.get()?,
            error_code: r.get()?,
            error_message: r.get()?,
            credential_infos: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// One credential.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct CredentialInfo {
    /// The SCRAM mechanism.
    pub mechanism: i8,
    /// The number of hash iterations.
    pub iterations: i32,
}

impl Wire for CredentialInfo {
    fn write(&self, w: &mut Writer) {
        w.put(&self.mechanism);
        w.put(&self.iterations);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            mechanism: r.get()?,
            iterations: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
