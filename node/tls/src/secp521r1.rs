//! ECDSA on the curve P-521, which `ring` lacks.

use std::sync::Arc;

use p521::ecdsa::signature::hazmat::{PrehashSigner as _, PrehashVerifier as _};
use p521::ecdsa::{self, Signature, VerifyingKey};
use ring::digest::{self, SHA256, SHA384, SHA512, SHA512_OUTPUT_LEN, digest};
use rustls::pki_types::{AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, alg_id};
use rustls::sign::{Signer, SigningKey};
use rustls::{Error, SignatureAlgorithm, SignatureScheme};

pub(crate) const SCHEME: SignatureScheme = SignatureScheme::ECDSA_NISTP521_SHA512;
pub(crate) const SECRET_BYTES: usize = 66;

/// The first is that of [`SCHEME`]. OpenSSL signs certificates with SHA-256 on every curve.
pub(crate) static ALGORITHMS: [&dyn SignatureVerificationAlgorithm; 3] = [
    &Verifier { identifier: alg_id::ECDSA_SHA512, hash: &SHA512 },
    &Verifier { identifier: alg_id::ECDSA_SHA384, hash: &SHA384 },
    &Verifier { identifier: alg_id::ECDSA_SHA256, hash: &SHA256 },
];

#[derive(Debug)]
struct Verifier {
    identifier: AlgorithmIdentifier,
    hash: &'static digest::Algorithm,
}

impl SignatureVerificationAlgorithm for Verifier {
    fn verify_signature(&self, public_key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let key = VerifyingKey::from_sec1_bytes(public_key).map_err(|_| InvalidSignature)?;
        let signature = Signature::from_der(signature).map_err(|_| InvalidSignature)?;
        // The library refuses a short hash. Leading zeros do not change the number that it stands for.
        let mut hash = [0; SHA512_OUTPUT_LEN];
        hash[SHA512_OUTPUT_LEN - self.hash.output_len()..].copy_from_slice(digest(self.hash, message).as_ref());
        key.verify_prehash(&hash, &signature).map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        alg_id::ECDSA_P521
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.identifier
    }
}

/// Returns the key with this secret, if `public_key` belongs to it.
pub(crate) fn signing_key(secret: &[u8], public_key: &[u8]) -> Option<Arc<dyn SigningKey>> {
    let key = ecdsa::SigningKey::from_slice(secret).ok()?;
    if *key.verifying_key() != VerifyingKey::from_sec1_bytes(public_key).ok()? {
        return None;
    }
    Some(Arc::new(Key(key)))
}

#[derive(Clone, Debug)]
struct Key(ecdsa::SigningKey);

impl SigningKey for Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        if offered.contains(&SCHEME) { Some(Box::new(self.clone())) } else { None }
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let signature: Result<Signature, _> = self.0.sign_prehash(digest(&SHA512, message).as_ref());
        Ok(signature.map_err(|error| Error::General(error.to_string()))?.to_der().as_bytes().to_vec())
    }

    fn scheme(&self) -> SignatureScheme {
        SCHEME
    }
}
