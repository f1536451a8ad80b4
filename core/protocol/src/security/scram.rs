//! The credentials that a server stores to verify SCRAM logins (RFC 5802, KIP-554).

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use super::Secret;

/// The iteration counts that Kafka accepts.
pub const SCRAM_ITERATIONS: RangeInclusive<u32> = 4_096..=16_384;

/// The stored credentials, by user name and mechanism.
pub type ScramCredentials = BTreeMap<String, BTreeMap<ScramMechanism, ScramCredential>>;

/// The hash function of a SCRAM credential.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum ScramMechanism {
    /// `SCRAM-SHA-256`.
    Sha256 = 1,
    /// `SCRAM-SHA-512`.
    Sha512 = 2,
}

impl ScramMechanism {
    /// All mechanisms.
    pub const ALL: &[Self] = &[Self::Sha256, Self::Sha512];

    /// The number on the wire.
    pub const fn code(self) -> i8 {
        self as i8
    }

    /// The inverse of [`Self::code`].
    pub fn from_code(code: i8) -> Option<Self> {
        Self::ALL.iter().copied().find(|mechanism| mechanism.code() == code)
    }

    /// The SASL name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// The size of a hash, and so of each key.
    pub const fn key_bytes(self) -> usize {
        match self {
            Self::Sha256 => 32,
            Self::Sha512 => 64,
        }
    }
}

/// The verifier of one password. It is not enough to log in, but it allows offline guessing.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ScramCredential {
    /// The salt of PBKDF2.
    pub salt: Vec<u8>,
    /// The iteration count of PBKDF2.
    pub iterations: u32,
    /// `StoredKey` of RFC 5802, which verifies the client's proof.
    pub stored_key: Secret,
    /// `ServerKey` of RFC 5802, which signs the server's last message.
    pub server_key: Secret,
}

impl ScramCredential {
    /// Creates a credential from its parts.
    pub fn new(salt: Vec<u8>, iterations: u32, stored_key: Secret, server_key: Secret) -> Self {
        Self { salt, iterations, stored_key, server_key }
    }
}
