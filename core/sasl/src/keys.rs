//! Derives the keys, proofs and nonces of SCRAM (RFC 5802, section 3).

use std::num::NonZeroU32;

use ring::{digest, hmac, pbkdf2};
use tidelog_protocol::kafka::{Request, RequestBody};
use tidelog_protocol::security::{ScramCredential, ScramMechanism, Secret};

/// Expands a seed into values that cannot be predicted without it.
#[derive(Clone, Debug)]
pub struct Nonces {
    seed: Secret,
    drawn: u64,
}

impl Nonces {
    /// Outside of simulations, `seed` must be at least 16 bytes from a secure random source, and never be reused.
    pub fn new(seed: Secret) -> Self {
        Self { seed, drawn: 0 }
    }

    /// Returns the next value.
    pub fn draw(&mut self) -> [u8; 32] {
        self.drawn += 1;
        let value = sign(ScramMechanism::Sha256, &self.seed, &self.drawn.to_be_bytes());
        value.expose().try_into().expect("SHA-256 yields 32 bytes")
    }
}

/// Returns `SaltedPassword`, which AlterUserScramCredentials carries. It is enough to log in with SCRAM.
///
/// This runs PBKDF2, which takes milliseconds. Zero iterations count as one.
pub fn salt_password(mechanism: ScramMechanism, password: &Secret, salt: &[u8], iterations: u32) -> Secret {
    let mut salted = vec![0; mechanism.key_bytes()];
    let iterations = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
    pbkdf2::derive(algorithms(mechanism).1, iterations, salt, password.expose(), &mut salted);
    Secret::new(salted)
}

/// Returns what a server stores to verify `password`. This runs PBKDF2.
pub fn credential(mechanism: ScramMechanism, password: &Secret, salt: &[u8], iterations: u32) -> ScramCredential {
    let keys = Keys::derive(mechanism, &salt_password(mechanism, password, salt, iterations));
    ScramCredential::new(salt.to_vec(), iterations, keys.stored, keys.server)
}

/// Removes everything from a request that is enough to log in. A host calls it before the broker sees the request.
///
/// In AlterUserScramCredentials, each salted password that is not empty becomes `StoredKey` followed by `ServerKey`.
/// SaslAuthenticate loses its bytes.
pub fn derive_verifiers(request: &mut Request) {
    match &mut request.body {
        RequestBody::AlterUserScramCredentials(alter) => {
            for upsertion in alter.upsertions.iter_mut().filter(|it| !it.salted_password.expose().is_empty()) {
                // The broker rejects an unknown mechanism, but must not see its salted password either.
                let mechanism = ScramMechanism::from_code(upsertion.mechanism).unwrap_or(ScramMechanism::Sha256);
                let keys = Keys::derive(mechanism, &upsertion.salted_password);
                upsertion.salted_password = Secret::new([keys.stored.expose(), keys.server.expose()].concat());
            }
        }
        RequestBody::SaslAuthenticate(authenticate) => authenticate.auth_bytes = Secret::default(),
        _ => {}
    }
}

/// `ClientKey`, `StoredKey` and `ServerKey`.
pub(crate) struct Keys {
    pub(crate) client: Secret,
    pub(crate) stored: Secret,
    pub(crate) server: Secret,
}

impl Keys {
    pub(crate) fn derive(mechanism: ScramMechanism, salted_password: &Secret) -> Self {
        let client = sign(mechanism, salted_password, b"Client Key");
        Self { stored: hash(mechanism, &client), server: sign(mechanism, salted_password, b"Server Key"), client }
    }
}

pub(crate) fn sign(mechanism: ScramMechanism, key: &Secret, message: &[u8]) -> Secret {
    Secret::new(hmac::sign(&hmac::Key::new(algorithms(mechanism).0, key.expose()), message).as_ref())
}

pub(crate) fn hash(mechanism: ScramMechanism, value: &Secret) -> Secret {
    Secret::new(digest::digest(algorithms(mechanism).0.digest_algorithm(), value.expose()).as_ref())
}

pub(crate) fn xor(left: &Secret, right: &Secret) -> Secret {
    Secret::new(left.expose().iter().zip(right.expose()).map(|(left, right)| left ^ right).collect::<Vec<_>>())
}

fn algorithms(mechanism: ScramMechanism) -> (hmac::Algorithm, pbkdf2::Algorithm) {
    match mechanism {
        ScramMechanism::Sha256 => (hmac::HMAC_SHA256, pbkdf2::PBKDF2_HMAC_SHA256),
        ScramMechanism::Sha512 => (hmac::HMAC_SHA512, pbkdf2::PBKDF2_HMAC_SHA512),
    }
}
