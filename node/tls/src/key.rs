//! Private keys in PKCS8, PKCS1 and SEC1, and the certificates that they belong to.
//!
//! `ring` reads only one encoding of an EC key, which must include the public key. Java omits it, and OpenSSL can
//! compress it or spell out the curve. So a key is reduced to its secret, and the certificate supplies the rest.

use std::sync::Arc;

use rustls::pki_types::{PrivateKeyDer, alg_id};
use rustls::sign::SigningKey;
use tidelog_config::Secret;

use crate::algorithms::{PssKey, RSA_PSS};
use crate::certificate::PublicKey;
use crate::der::{self, BIT_STRING, EXPLICIT_1, INTEGER, OCTET_STRING, SEQUENCE};
use crate::error::StoreError;
use crate::secp521r1;
use crate::suites::provider;

const RSA: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01";
const EC: &[u8] = b"\x06\x07\x2a\x86\x48\xce\x3d\x02\x01";
const DSA: &[u8] = b"\x06\x07\x2a\x86\x48\xce\x38\x04\x01";

/// An unencrypted private key.
pub(crate) enum PrivateKey {
    /// In PKCS1.
    Rsa(Secret),
    /// The secret number, in big-endian order.
    Ec(Secret),
    /// In PKCS8.
    Ed25519(Secret),
    /// The name of its type.
    Unsupported(&'static str),
}

impl PrivateKey {
    /// Returns `None` if the bytes are no private key, as after a decryption with the wrong password.
    pub(crate) fn parse(bytes: &[u8]) -> Option<Self> {
        Some(match der::fields(bytes)?[..] {
            [(INTEGER, [0 | 1]), (SEQUENCE, algorithm), (OCTET_STRING, key), ..] => match algorithm {
                _ if algorithm.starts_with(RSA) || algorithm.starts_with(RSA_PSS) => Self::Rsa(Secret::new(key)),
                _ if algorithm.starts_with(EC) => Self::Ec(Secret::new(der::fields(key)?.get(1)?.1)),
                _ if algorithm.starts_with(&alg_id::ED25519) => Self::Ed25519(Secret::new(bytes)),
                _ if algorithm.starts_with(&alg_id::ED448) => Self::Unsupported("Ed448"),
                _ if algorithm.starts_with(DSA) => Self::Unsupported("DSA"),
                _ => Self::Unsupported("of an unknown type"),
            },
            [(INTEGER, [1]), (OCTET_STRING, secret), ..] => Self::Ec(Secret::new(secret)),
            [(INTEGER, [0]), (INTEGER, _), _, _, _, _] => Self::Unsupported("DSA"),
            [(INTEGER, [0 | 1]), (INTEGER, _), (INTEGER, _), ..] => Self::Rsa(Secret::new(bytes)),
            _ => return None,
        })
    }

    /// Returns the key in the form that `ring` reads, given the public key that may belong to it.
    pub(crate) fn to_pkcs8(&self, public: &PublicKey) -> Result<PrivateKeyDer<'static>, StoreError> {
        let wrap = |algorithm: &[u8], key: &[u8]| {
            let fields: [&[u8]; 3] =
                [&[INTEGER, 1, 0], &der::encode(SEQUENCE, &[algorithm]), &der::encode(OCTET_STRING, &[key])];
            der::encode(SEQUENCE, &fields)
        };
        let pkcs8 = match self {
            Self::Rsa(key) => {
                let fields = der::fields(key.expose()).ok_or(StoreError::DamagedKey)?;
                if fields.get(1..3) != der::fields(&public.bytes).as_deref() {
                    return Err(StoreError::KeyMismatch);
                }
                wrap(&alg_id::RSA_ENCRYPTION, key.expose())
            }
            Self::Ec(secret) => {
                let secret = der::encode(OCTET_STRING, &[padded(secret, secret_bytes(public)?)?.expose()]);
                let point = der::encode(EXPLICIT_1, &[&der::encode(BIT_STRING, &[&[0], &public.bytes])]);
                wrap(&public.algorithm, &der::encode(SEQUENCE, &[&[INTEGER, 1, 1], &secret, &point]))
            }
            Self::Ed25519(key) => key.expose().to_vec(),
            Self::Unsupported(name) => return Err(StoreError::KeyType((*name).to_owned())),
        };
        Ok(PrivateKeyDer::Pkcs8(pkcs8.into()))
    }

    /// Returns the key for handshakes, or [`StoreError::KeyMismatch`] if it does not belong to `public`.
    pub(crate) fn pair(&self, public: &PublicKey) -> Result<Arc<dyn SigningKey>, StoreError> {
        if let Self::Ec(secret) = self
            && *public.algorithm == *alg_id::ECDSA_P521
        {
            let secret = padded(secret, secp521r1::SECRET_BYTES)?;
            return secp521r1::signing_key(secret.expose(), &public.bytes).ok_or(StoreError::KeyMismatch);
        }
        let key = provider().key_provider.load_private_key(self.to_pkcs8(public)?).map_err(|_| match self {
            Self::Rsa(_) => rsa_error(public),
            // `ring` derives the public key, and compares it.
            Self::Ec(_) => StoreError::KeyMismatch,
            Self::Ed25519(_) | Self::Unsupported(_) => StoreError::DamagedKey,
        })?;
        if !key.public_key().is_some_and(|own| own.ends_with(&public.bytes)) {
            return Err(StoreError::KeyMismatch);
        }
        if public.algorithm.starts_with(RSA_PSS) {
            return Ok(Arc::new(PssKey { key, identifier: public.algorithm.clone() }));
        }
        Ok(key)
    }
}

/// Returns the size of a secret on the curve of `public`.
fn secret_bytes(public: &PublicKey) -> Result<usize, StoreError> {
    let unsupported = |kind: &str| Err(StoreError::KeyType(format!("an EC key whose certificate {kind}")));
    match &public.algorithm[..] {
        algorithm if !algorithm.starts_with(EC) => Err(StoreError::KeyMismatch),
        _ if public.bytes.first() != Some(&4) => unsupported("has a compressed point"),
        algorithm if *algorithm == *alg_id::ECDSA_P256 => Ok(32),
        algorithm if *algorithm == *alg_id::ECDSA_P384 => Ok(48),
        algorithm if *algorithm == *alg_id::ECDSA_P521 => Ok(secp521r1::SECRET_BYTES),
        _ => unsupported("has another curve or explicit parameters"),
    }
}

/// Old versions of Java and OpenSSL drop leading zeros, or add one.
fn padded(number: &Secret, length: usize) -> Result<Secret, StoreError> {
    let digits = number.expose();
    let digits = &digits[digits.iter().take_while(|digit| **digit == 0).count()..];
    let zeros = length.checked_sub(digits.len()).ok_or(StoreError::KeyMismatch)?;
    Ok(Secret::new([&vec![0; zeros], digits].concat()))
}

fn rsa_error(public: &PublicKey) -> StoreError {
    let fields = der::fields(&public.bytes).unwrap_or_default();
    let [(_, modulus @ [first, ..]), (_, exponent)] = fields[..] else { return StoreError::DamagedKey };
    match modulus.len() * 8 - first.leading_zeros() as usize {
        _ if exponent.len() < 3 => StoreError::KeyType("RSA with a public exponent below 65537".to_owned()),
        2048 | 3072 | 4096 => StoreError::DamagedKey,
        bits => StoreError::KeyType(format!("RSA with {bits} bits")),
    }
}
