//! Selects protocol versions and cipher suites.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::version::{TLS12, TLS13};
use rustls::{SupportedCipherSuite, SupportedProtocolVersion};

use crate::algorithms;
use crate::error::Cause;
use crate::settings::TlsSettings;

/// Returns the cryptography that tidelog uses for TLS.
pub fn provider() -> Arc<CryptoProvider> {
    #[allow(deprecated, reason = "the alternative provider needs more than a C compiler to build")]
    let ring = rustls::crypto::ring::default_provider();
    let signature_verification_algorithms = algorithms::extend(ring.signature_verification_algorithms);
    Arc::new(CryptoProvider { signature_verification_algorithms, ..ring })
}

/// Returns the suites and versions that are both listed and supported. Lists for Kafka often name older ones too.
pub(crate) fn select(
    settings: &TlsSettings,
) -> Result<(Arc<CryptoProvider>, Vec<&'static SupportedProtocolVersion>), Cause> {
    let has = |list: &str, name: &str| list.split([',', ':']).any(|item| item.trim().eq_ignore_ascii_case(name));
    let protocols = settings.protocols.as_deref().unwrap_or("TLSv1.2,TLSv1.3");
    let known = [("TLSv1.3", &TLS13), ("TLSv1.2", &TLS12)];
    let mut versions: Vec<_> = known.iter().filter(|(name, _)| has(protocols, name)).map(|it| it.1).collect();
    if versions.is_empty() {
        return Err(Cause::Protocols(protocols.to_owned()));
    }
    let mut provider = Arc::unwrap_or_clone(provider());
    let suites = &mut provider.cipher_suites;
    suites.retain(|suite| versions.contains(&suite.version()));
    if let Some(list) = &settings.cipher_suites {
        let supported = suites.iter().map(iana_name).collect::<Vec<_>>().join(", ");
        suites.retain(|suite| has(list, &iana_name(suite)) || has(list, &openssl_name(suite)));
        if suites.is_empty() {
            return Err(Cause::CipherSuites { list: list.clone(), supported });
        }
        versions.retain(|version| suites.iter().any(|suite| suite.version() == *version));
    }
    Ok((Arc::new(provider), versions))
}

fn iana_name(suite: &SupportedCipherSuite) -> String {
    suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_")
}

/// The name of a TLS 1.2 suite in librdkafka, such as `ECDHE-RSA-AES128-GCM-SHA256`.
fn openssl_name(suite: &SupportedCipherSuite) -> String {
    let edits = [("TLS_", ""), ("WITH_", ""), ("AES_", "AES"), ("POLY1305_SHA256", "POLY1305"), ("_", "-")];
    edits.iter().fold(iana_name(suite), |name, (from, to)| name.replace(from, to))
}
