//! Verifies the certificates of servers and clients.
//!
//! As with Java and OpenSSL, a peer may present a certificate that is itself in the trust store. `rustls` rejects such
//! a certificate if it is marked as a certificate authority, which `openssl req -x509` does by default. It also lets
//! every root issue certificates, so a certificate that is not listed is verified against the authorities only.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme};

use crate::certificate::{has_common_name, is_authority};
use crate::settings::{ClientAuth, Source, TlsSettings, Verification};
use crate::store::{self, Certificates};
use crate::suites::provider;

#[derive(Debug)]
struct TrustStore {
    roots: Arc<RootCertStore>,
    /// The roots that may issue certificates.
    authorities: Arc<RootCertStore>,
    listed: Certificates,
    algorithms: WebPkiSupportedAlgorithms,
}

impl TrustStore {
    /// Without a source, the store has Mozilla's roots.
    fn load(source: Option<&Source>, settings: &TlsSettings) -> Result<Self, String> {
        let (mut roots, mut authorities, mut listed) = (RootCertStore::empty(), RootCertStore::empty(), Vec::new());
        if let Some(source) = source {
            listed = store::certificates(source, settings.truststore_password.as_ref())?;
            if let (0, _) = roots.add_parsable_certificates(listed.iter().cloned()) {
                return Err(store::unusable(source)("its certificates are damaged; copy it again".to_owned()));
            }
            authorities.add_parsable_certificates(listed.iter().filter(|it| is_authority(it)).cloned());
        } else {
            authorities.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned());
        }
        Ok(Self {
            roots: Arc::new(roots),
            authorities: Arc::new(authorities),
            listed,
            algorithms: provider().signature_verification_algorithms,
        })
    }

    fn lists(&self, certificate: &[u8]) -> bool {
        self.listed.iter().any(|listed| listed[..] == *certificate)
    }

    /// Accepts a listed certificate whose only fault is its issuer. `webpki` reports an expired one before that.
    fn allow_listed(&self, certificate: &[u8], result: Result<(), Error>) -> Result<(), Error> {
        match result {
            Err(Error::InvalidCertificate(error)) if is_untrusted(&error) && self.lists(certificate) => Ok(()),
            result => result,
        }
    }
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
            verify_tls12_signature(message, certificate, signature, &self.trust.algorithms)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls13_signature(message, certificate, signature, &self.trust.algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.trust.algorithms.supported_schemes()
        }
    };
}

#[derive(Debug)]
pub(crate) struct ServerVerifier {
    trust: TrustStore,
    verification: Verification,
}

impl ServerVerifier {
    pub(crate) fn load(settings: &TlsSettings) -> Result<Self, String> {
        let source = settings.trust.clone().or_else(store::default_trust);
        Ok(Self { trust: TrustStore::load(source.as_ref(), settings)?, verification: settings.verification })
    }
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
        let (parsed, trust) = (ParsedCertificate::try_from(certificate)?, &self.trust);
        if self.verification != Verification::None {
            let chain = verify_server_cert_signed_by_trust_anchor(
                &parsed,
                if trust.lists(certificate) { &trust.roots } else { &trust.authorities },
                intermediates,
                now,
                trust.algorithms.all,
            );
            trust.allow_listed(certificate, chain)?;
        }
        if self.verification == Verification::ChainAndName {
            match verify_server_name(&parsed, name) {
                // An authority's name constraints do not cover common names, so only a listed certificate may use one.
                Err(Error::InvalidCertificate(CertificateError::NotValidForNameContext { presented, .. }))
                    if presented.is_empty()
                        && trust.lists(certificate)
                        && has_common_name(certificate, &name.to_str()) => {}
                result => result?,
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    signature_methods!();
}

#[derive(Debug)]
pub(crate) struct ClientVerifier {
    trust: TrustStore,
    listed: Arc<dyn ClientCertVerifier>,
    /// `None` if the trust store has no authority.
    issued: Option<Arc<dyn ClientCertVerifier>>,
    is_mandatory: bool,
}

impl ClientVerifier {
    pub(crate) fn load(settings: &TlsSettings) -> Result<Self, String> {
        // With the system's roots, any customer of a public authority could log in.
        let missing = "client certificates cannot be verified without a trust store: set ssl.truststore.location";
        let trust = TrustStore::load(Some(settings.trust.as_ref().ok_or(missing)?), settings)?;
        let build = |roots| WebPkiClientVerifier::builder_with_provider(roots, provider()).build();
        let listed = build(Arc::clone(&trust.roots)).map_err(|error| error.to_string())?;
        let issued = build(Arc::clone(&trust.authorities)).ok();
        Ok(Self { trust, listed, issued, is_mandatory: settings.client_auth == ClientAuth::Required })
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
    use tidelog_config::Secret;

    use super::*;

    /// Both were made with `openssl req -x509 -days 30 -subj /CN=localhost`. The second is also for 127.0.0.1.
    const COMMON_NAME_ONLY: &[u8] = include_bytes!("certificates/common-name.pem");
    const WITH_ADDRESS: &[u8] = include_bytes!("certificates/address.pem");
    /// A time at which both are valid.
    const VALID_AT: Duration = Duration::from_secs(1_798_433_911);

    fn accepts(trusted: &[u8], presented: &[u8], name: &str, now: Duration) -> bool {
        let presented = CertificateDer::from_pem_slice(presented).expect("a certificate");
        let (name, now) = (name.try_into().expect("a name"), UnixTime::since_unix_epoch(now));
        let trust = Some(Source::Inline("trust".to_owned(), Secret::new(trusted)));
        let verifier = ServerVerifier::load(&TlsSettings { trust, ..TlsSettings::default() }).expect("a trust store");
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
        assert!(!accepts(WITH_ADDRESS, WITH_ADDRESS, "localhost", VALID_AT), "alternative names take precedence");
        assert!(!accepts(COMMON_NAME_ONLY, COMMON_NAME_ONLY, "localhos", VALID_AT), "another name");
    }
}
