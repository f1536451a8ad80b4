//! The signature algorithms that Java and OpenSSL have, and that the `ring` provider of `rustls` lacks.
//!
//! An RSASSA-PSS key (RFC 4055) is an RSA key under another identifier, with signature schemes of its own in TLS 1.3.

use std::sync::{Arc, OnceLock};

use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm};
use rustls::sign::{Signer, SigningKey};
use rustls::{Error, SignatureAlgorithm, SignatureScheme};

use crate::secp521r1;

/// The identifier of an RSASSA-PSS key without parameters. One with parameters starts with it.
pub(crate) const RSA_PSS: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x0a";

type Algorithm = &'static dyn SignatureVerificationAlgorithm;

/// A hash function for RSASSA-PSS.
struct PssScheme {
    for_pss_keys: SignatureScheme,
    for_rsa_keys: SignatureScheme,
    algorithm: Algorithm,
}

fn pss_schemes() -> [PssScheme; 3] {
    [
        (0x0809, SignatureScheme::RSA_PSS_SHA256, webpki::ring::RSA_PSS_2048_8192_SHA256_LEGACY_KEY),
        (0x080a, SignatureScheme::RSA_PSS_SHA384, webpki::ring::RSA_PSS_2048_8192_SHA384_LEGACY_KEY),
        (0x080b, SignatureScheme::RSA_PSS_SHA512, webpki::ring::RSA_PSS_2048_8192_SHA512_LEGACY_KEY),
    ]
    .map(|(code, for_rsa_keys, algorithm): (u16, _, _)| PssScheme {
        for_pss_keys: code.into(),
        for_rsa_keys,
        algorithm,
    })
}

pub(crate) fn is_for_pss_keys(scheme: SignatureScheme) -> bool {
    pss_schemes().iter().any(|pss| pss.for_pss_keys == scheme)
}

/// Returns the algorithms of the provider with the additional ones.
pub(crate) fn extend(provider: WebPkiSupportedAlgorithms) -> WebPkiSupportedAlgorithms {
    static EXTENDED: OnceLock<WebPkiSupportedAlgorithms> = OnceLock::new();
    *EXTENDED.get_or_init(|| {
        let mut all = provider.all.to_vec();
        let mut mapping = provider.mapping.to_vec();
        all.extend(secp521r1::ALGORITHMS);
        mapping.push((secp521r1::SCHEME, &secp521r1::ALGORITHMS));
        for PssScheme { for_pss_keys, algorithm, .. } in pss_schemes() {
            let keys = [AlgorithmIdentifier::from_slice(RSA_PSS), algorithm.signature_alg_id()];
            let algorithms = keys.map(|key| &*Box::leak(Box::new(WithPssKey { key, algorithm })) as Algorithm);
            all.extend(algorithms);
            mapping.push((for_pss_keys, algorithms.to_vec().leak()));
        }
        WebPkiSupportedAlgorithms { all: all.leak(), mapping: mapping.leak() }
    })
}

#[derive(Debug)]
struct WithPssKey {
    key: AlgorithmIdentifier,
    algorithm: Algorithm,
}

impl SignatureVerificationAlgorithm for WithPssKey {
    fn verify_signature(&self, public_key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        self.algorithm.verify_signature(public_key, message, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.key
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}

/// An RSA key whose certificate declares it as an RSASSA-PSS key.
#[derive(Debug)]
pub(crate) struct PssKey {
    pub(crate) key: Arc<dyn SigningKey>,
    /// The algorithm identifier in the certificate, whose parameters may prescribe the hash function.
    pub(crate) identifier: Vec<u8>,
}

impl SigningKey for PssKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let schemes = pss_schemes();
        let prescribed = schemes.iter().find(|pss| *pss.algorithm.signature_alg_id() == *self.identifier);
        let is_offered = |pss: &&PssScheme| offered.contains(&pss.for_pss_keys);
        let pss = prescribed.into_iter().chain(&schemes).find(is_offered)?;
        Some(Box::new(PssSigner { signer: self.key.choose_scheme(&[pss.for_rsa_keys])?, scheme: pss.for_pss_keys }))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::RSA
    }
}

#[derive(Debug)]
struct PssSigner {
    signer: Box<dyn Signer>,
    scheme: SignatureScheme,
}

impl Signer for PssSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        self.signer.sign(message)
    }

    fn scheme(&self) -> SignatureScheme {
        self.scheme
    }
}
