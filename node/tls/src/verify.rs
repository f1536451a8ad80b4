//! Verifies the certificates of servers and clients.
//!
//! As with Java and OpenSSL, a peer may present a certificate that is itself in the trust store. `rustls` rejects such
//! a certificate if it is marked as a certificate authority, which `openssl req -x509` does by default. It also lets
//! every root issue certificates, so a certificate that is not listed is verified against the authorities only.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, RootCertStore, SignatureScheme,
};
use tidelog_config::Secret;

use crate::algorithms;
use crate::certificate::{self, REISSUE, Usage, has_common_name, is_authority};
use crate::error::{StoreError, TlsError};
use crate::settings::{Source, Verification};
use crate::store::{self, Certificates};
use crate::suites::provider;

#[derive(Debug)]
pub(crate) struct TrustStore {
    roots: Arc<RootCertStore>,
    /// The roots that may issue certificates.
    authorities: Arc<RootCertStore>,
    pub(crate) listed: Certificates,
    algorithms: WebPkiSupportedAlgorithms,
}

impl TrustStore {
    pub(crate) fn new(listed: Certificates) -> Self {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(listed.iter().cloned());
        let mut authorities = RootCertStore::empty();
        authorities.add_parsable_certificates(listed.iter().filter(|it| is_authority(it)).cloned());
        let algorithms = provider().signature_verification_algorithms;
        Self { roots: Arc::new(roots), authorities: Arc::new(authorities), listed, algorithms }
    }

    pub(crate) fn load(source: &Source, password: Option<&Secret>) -> Result<Self, TlsError> {
        let trust = Self::new(store::certificates(source, password)?);
        if trust.roots.is_empty() {
            return Err(StoreError::DamagedCertificate.of(source));
        }
        Ok(trust)
    }

    /// Returns the trust store of a client that configures none: that of this machine, or else Mozilla's roots.
    pub(crate) fn system() -> Result<Self, TlsError> {
        if let Some(source) = store::default_trust() {
            return Self::load(&source, None);
        }
        let authorities = Arc::new(webpki_roots::TLS_SERVER_ROOTS.iter().cloned().collect());
        Ok(Self { authorities, ..Self::new(Vec::new()) })
    }

    /// Verifies a chain as a handshake would now, without a host name.
    pub(crate) fn verify(self: &Arc<Self>, chain: &[CertificateDer<'_>], usage: Usage) -> Result<(), Error> {
        let (leaf, intermediates) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
        match usage {
            Usage::Server => self.verify_server_chain(leaf, intermediates, UnixTime::now()),
            Usage::Client => {
                let verifier = ClientVerifier::new(Arc::clone(self), true)?;
                verifier.verify_client_cert(leaf, intermediates, UnixTime::now()).map(drop)
            }
        }
    }

    fn verify_server_chain(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        check_version(certificate)?;
        let parsed = ParsedCertificate::try_from(certificate)?;
        let roots = if self.lists(certificate) { &self.roots } else { &self.authorities };
        let chain = verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, now, self.algorithms.all);
        self.allow_listed(certificate, chain)
    }

    /// Returns whether a chain without name constraints leads to the certificate.
    fn has_unconstrained_chain(
        &self,
        certificate: &ParsedCertificate<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> bool {
        let roots = self.authorities.roots.iter().filter(|root| root.name_constraints.is_none()).cloned().collect();
        let intermediates: Vec<_> =
            intermediates.iter().filter(|it| !certificate::has_name_constraints(it)).cloned().collect();
        verify_server_cert_signed_by_trust_anchor(certificate, &roots, &intermediates, now, self.algorithms.all).is_ok()
    }

    fn lists(&self, certificate: &[u8]) -> bool {
        self.listed.iter().any(|listed| listed[..] == *certificate)
    }

    /// Accepts a listed certificate whose only fault is its issuer or its issuer's algorithm. `webpki` reports an
    /// expired one before that.
    fn allow_listed(&self, certificate: &[u8], result: Result<(), Error>) -> Result<(), Error> {
        use CertificateError::{
            UnsupportedSignatureAlgorithmContext, UnsupportedSignatureAlgorithmForPublicKeyContext,
        };
        let Err(Error::InvalidCertificate(error)) = &result else { return result };
        let is_unsupported = matches!(
            error,
            UnsupportedSignatureAlgorithmContext { .. } | UnsupportedSignatureAlgorithmForPublicKeyContext { .. }
        );
        if (is_untrusted(error) || is_unsupported) && self.lists(certificate) { Ok(()) } else { result }
    }

    /// Verifies a handshake signature in the cases for which `rustls` has no function: it parses only version 3
    /// certificates, and tries only one of the encodings of an RSASSA-PSS key. Returns `None` in all other cases.
    fn verify_with_raw_key(
        &self,
        message: &[u8],
        certificate: &[u8],
        signature: &DigitallySignedStruct,
    ) -> Option<Result<HandshakeSignatureValid, Error>> {
        if !algorithms::is_for_pss_keys(signature.scheme) && !certificate::is_version_1(certificate) {
            return None;
        }
        let info = certificate::public_key_info(certificate)?;
        let key = webpki::RawPublicKeyEntity::try_from(&info).ok()?;
        let (_, candidates) = self.algorithms.mapping.iter().find(|(scheme, _)| *scheme == signature.scheme)?;
        let is_valid = candidates.iter().any(|it| key.verify_signature(*it, message, signature.signature()).is_ok());
        Some(if is_valid {
            Ok(HandshakeSignatureValid::assertion())
        } else {
            Err(CertificateError::BadSignature.into())
        })
    }
}

/// The cause of a [`CertificateError::Other`] for an X.509 version 1 certificate.
#[derive(thiserror::Error)]
#[error("is not X.509 version 3; {REISSUE}")]
pub struct OldVersion;

/// `rustls` prints this form, so it is what the users of connectors read.
impl fmt::Debug for OldVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the certificate {self}")
    }
}

fn check_version(certificate: &[u8]) -> Result<(), CertificateError> {
    if certificate::is_version_1(certificate) {
        return Err(CertificateError::Other(OtherError(Arc::new(OldVersion))));
    }
    Ok(())
}

/// Returns whether the error means that no trusted authority issued the certificate.
pub fn is_untrusted(error: &CertificateError) -> bool {
    match error {
        CertificateError::UnknownIssuer => true,
        CertificateError::Other(other) => matches!(other.0.downcast_ref(), Some(webpki::Error::CaUsedAsEndEntity)),
        _ => false,
    }
}

/// The methods that both verifier traits have.
macro_rules! signature_methods {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let special = self.trust.verify_with_raw_key(message, certificate, signature);
            special.unwrap_or_else(|| verify_tls12_signature(message, certificate, signature, &self.trust.algorithms))
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let special = self.trust.verify_with_raw_key(message, certificate, signature);
            special.unwrap_or_else(|| verify_tls13_signature(message, certificate, signature, &self.trust.algorithms))
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.trust.algorithms.supported_schemes()
        }
    };
}

#[derive(Debug)]
pub(crate) struct ServerVerifier {
    pub(crate) trust: Arc<TrustStore>,
    pub(crate) verification: Verification,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let trust = &self.trust;
        if self.verification != Verification::None {
            trust.verify_server_chain(certificate, intermediates, now)?;
        }
        if self.verification == Verification::ChainAndName {
            let parsed = ParsedCertificate::try_from(certificate)?;
            let host = name.to_str();
            // As in Java, the common name stands in for a missing DNS name. Name constraints do not cover it.
            let is_common_name = || {
                host.parse::<IpAddr>().is_err()
                    && certificate::fallback_host(certificate).is_some_and(|it| certificate::covers(&it, &host))
                    && (trust.lists(certificate) || trust.has_unconstrained_chain(&parsed, intermediates, now))
            };
            match verify_server_name(&parsed, name) {
                Err(Error::InvalidCertificate(CertificateError::NotValidForNameContext { presented, .. }))
                    if is_common_name()
                        || (presented.is_empty()
                            && trust.lists(certificate)
                            && has_common_name(certificate, &host)) => {}
                result => result?,
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    signature_methods!();
}

#[derive(Debug)]
pub(crate) struct ClientVerifier {
    trust: Arc<TrustStore>,
    listed: Arc<dyn ClientCertVerifier>,
    /// `None` if the trust store has no authority.
    issued: Option<Arc<dyn ClientCertVerifier>>,
    is_mandatory: bool,
}

impl ClientVerifier {
    pub(crate) fn new(trust: Arc<TrustStore>, is_mandatory: bool) -> Result<Self, Error> {
        let build = |roots| WebPkiClientVerifier::builder_with_provider(roots, provider()).build();
        let listed = build(Arc::clone(&trust.roots)).map_err(|error| Error::General(error.to_string()))?;
        let issued = build(Arc::clone(&trust.authorities)).ok();
        Ok(Self { trust, listed, issued, is_mandatory })
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_mandatory
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.listed.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        check_version(certificate)?;
        let verifier = if self.trust.lists(certificate) { Some(&self.listed) } else { self.issued.as_ref() };
        let chain = verifier
            .ok_or(CertificateError::UnknownIssuer)?
            .verify_client_cert(certificate, intermediates, now)
            .map(drop);
        self.trust.allow_listed(certificate, chain).map(|()| ClientCertVerified::assertion())
    }

    signature_methods!();
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rustls::pki_types::pem::PemObject as _;

    use super::*;

    /// Both were made with `openssl req -x509 -days 30 -subj /CN=localhost`. The second is also for 127.0.0.1.
    const COMMON_NAME_ONLY: &[u8] = include_bytes!("certificates/common-name.pem");
    const WITH_ADDRESS: &[u8] = include_bytes!("certificates/address.pem");
    /// A time at which both are valid.
    const VALID_AT: Duration = Duration::from_secs(1_798_433_911);

    fn accepts(trusted: &[u8], presented: &[u8], name: &str, now: Duration) -> bool {
        let presented = CertificateDer::from_pem_slice(presented).expect("a certificate");
        let (name, now) = (name.try_into().expect("a name"), UnixTime::since_unix_epoch(now));
        let trust = TrustStore::load(&Source::Inline("trust".to_owned(), Secret::new(trusted)), None);
        let trust = Arc::new(trust.expect("a trust store"));
        let verifier = ServerVerifier { trust, verification: Verification::ChainAndName };
        verifier.verify_server_cert(&presented, &[], &name, &[], now).is_ok()
    }

    #[test]
    fn trust_file_may_start_with_a_byte_order_mark() {
        assert!(accepts(&[tidelog_text::UTF8_BOM, WITH_ADDRESS].concat(), WITH_ADDRESS, "127.0.0.1", VALID_AT));
    }

    #[test]
    fn self_signed_certificate_is_trusted_only_if_it_is_listed_valid_and_for_that_name() {
        assert!(accepts(WITH_ADDRESS, WITH_ADDRESS, "127.0.0.1", VALID_AT));
        assert!(accepts(COMMON_NAME_ONLY, COMMON_NAME_ONLY, "localhost", VALID_AT));
        assert!(!accepts(COMMON_NAME_ONLY, WITH_ADDRESS, "127.0.0.1", VALID_AT), "not listed");
        assert!(!accepts(WITH_ADDRESS, WITH_ADDRESS, "127.0.0.1", 2 * VALID_AT), "expired");
        assert!(
            accepts(WITH_ADDRESS, WITH_ADDRESS, "localhost", VALID_AT),
            "as in Java, only DNS names take precedence"
        );
        assert!(!accepts(WITH_ADDRESS, WITH_ADDRESS, "127.0.0.2", VALID_AT), "another address");
        assert!(!accepts(COMMON_NAME_ONLY, COMMON_NAME_ONLY, "localhos", VALID_AT), "another name");
    }
}
