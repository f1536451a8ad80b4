//! Pairs the keys of a key store with their certificates, puts each chain in order, and chooses among several keys.

use std::path::Path;
use std::sync::Arc;

use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;

use crate::certificate::{self, Usage};
use crate::error::{StoreError, TlsError};
use crate::key::PrivateKey;
use crate::settings::{Source, TlsSettings};
use crate::store::{self, Certificates};

/// Bounds the work on a file with many certificates. Java accepts no longer chain.
const CHAIN_LENGTH_MAX: usize = 10;

/// The usable keys of a key store, with the best one first. Each certificate matches its key, and was valid when it was
/// loaded.
#[derive(Clone, Debug, Default)]
pub(crate) struct Identities(Vec<Arc<CertifiedKey>>);

impl Identities {
    /// Fails if the settings name a key store that has no usable key.
    pub(crate) fn load(settings: &TlsSettings, usages: &[Usage]) -> Result<Self, TlsError> {
        let Some(source) = &settings.key else { return Ok(Self::default()) };
        let entries = store::keys(source, settings).map_err(|error| error.of(source))?;
        let separate = settings.chain.as_ref().map(|chain| store::certificates(chain, None)).transpose()?;
        let results: Vec<_> =
            entries.iter().map(|it| certify(&it.key, separate.as_ref().unwrap_or(&it.certificates))).collect();
        // A store often holds the key of its certificate authority too, which must not stand in for an unusable key.
        let has_failed = results.iter().any(|it| !matches!(it, Ok(_) | Err(StoreError::KeyMismatch)));
        let mut keys = Vec::new();
        let mut errors = Vec::new();
        for result in results {
            match result {
                Ok(key) if has_failed && certificate::is_authority(&key.cert[0]) => {}
                Ok(key) => keys.push(Arc::new(key)),
                Err(error) => errors.push(error),
            }
        }
        if let Some(error) = errors.into_iter().next()
            && keys.is_empty()
        {
            return Err(blame(error, source, settings.chain.as_ref()));
        }
        keys.sort_by_cached_key(|key| {
            let leaf = &key.cert[0];
            let is_unsuitable = usages.iter().any(|usage| !certificate::allows(leaf, *usage));
            let lacks_hosts = usages.contains(&Usage::Server) && certificate::hosts(leaf).is_empty();
            (is_unsuitable, certificate::is_authority(leaf), lacks_hosts)
        });
        Ok(Self(keys))
    }

    pub(crate) fn best(&self) -> Option<&Arc<CertifiedKey>> {
        self.0.first()
    }
}

impl ResolvesClientCert for Identities {
    /// Like Java, this prefers a key from one of the authorities that the server names.
    fn resolve(&self, authorities: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let is_wanted = |key: &&Arc<CertifiedKey>| {
            let mut issuers = key.cert.iter().filter_map(|it| certificate::encoded_issuer(it));
            key.key.choose_scheme(schemes).is_some() && issuers.any(|issuer| authorities.contains(&&issuer[..]))
        };
        self.0.iter().find(is_wanted).or(self.best()).cloned()
    }

    fn has_certs(&self) -> bool {
        !self.0.is_empty()
    }
}

/// Reads a private key and its certificate from two files, and checks that they match and are valid now.
pub fn read_key_pair(
    key: &Path,
    certificate: &Path,
) -> Result<(PrivateKeyDer<'static>, CertificateDer<'static>), String> {
    let source = Source::File("key".into(), key.into());
    let chain = Source::File("certificate".into(), certificate.into());
    let key = store::keys(&source, &TlsSettings::default()).map_err(|error| error.of(&source))?.swap_remove(0).key;
    let certificates = store::certificates(&chain, None)?;
    let pair = certify(&key, &certificates).and_then(|mut certified| {
        let leaf = certified.cert.swap_remove(0);
        Ok((key.to_pkcs8(&certificate::public_key(&leaf).ok_or(StoreError::DamagedCertificate)?)?, leaf))
    });
    Ok(pair.map_err(|error| blame(error, &source, Some(&chain)))?)
}

/// Names the file that has the fault.
fn blame(error: StoreError, key: &Source, chain: Option<&Source>) -> TlsError {
    match (&error, chain) {
        (StoreError::KeyType(_) | StoreError::DamagedKey, _) | (_, None) => error.of(key),
        (_, Some(chain)) => error.of(chain),
    }
}

/// Finds the first certificate of the key that is valid now.
fn certify(key: &PrivateKey, certificates: &[CertificateDer<'static>]) -> Result<CertifiedKey, StoreError> {
    let mut failure = StoreError::NoChain;
    for leaf in certificates {
        let paired = certificate::public_key(leaf).ok_or(StoreError::DamagedCertificate).and_then(|it| key.pair(&it));
        match paired.map(|key| (key, certificate::check_validity(leaf))) {
            Ok((key, Ok(()))) => return Ok(CertifiedKey::new(chain_of(leaf, certificates), key)),
            Ok((_, Err(error))) => failure = error,
            Err(error) if matches!(failure, StoreError::NoChain | StoreError::KeyMismatch) => failure = error,
            Err(_) => {}
        }
    }
    Err(failure)
}

/// Returns the leaf and its issuers, each after the certificate that it issued.
fn chain_of(leaf: &CertificateDer<'static>, certificates: &[CertificateDer<'static>]) -> Certificates {
    let mut chain = vec![leaf.clone()];
    for index in 0..CHAIN_LENGTH_MAX {
        let Some(issued) = chain.get(index).cloned() else { break };
        let mut issuers: Vec<_> = certificates.iter().filter(|it| certificate::names_as_issuer(&issued, it)).collect();
        // After an authority was renewed, a file may still hold its previous certificate.
        if issuers.iter().any(|it| certificate::check_validity(it).is_ok()) {
            issuers.retain(|it| certificate::check_validity(it).is_ok());
        }
        for issuer in issuers {
            if chain.len() < CHAIN_LENGTH_MAX && !chain.contains(issuer) {
                chain.push(issuer.clone());
            }
        }
    }
    chain
}
