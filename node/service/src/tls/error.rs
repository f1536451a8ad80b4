//! Explains why a TLS handshake failed.

use std::io;

use rustls::{AlertDescription, CertificateError, Error, InvalidMessage};
use tidelog_tls::certificate::{ADD_NAMES, date};
use tidelog_tls::{OldVersion, is_untrusted};

/// A failed handshake, with the reason and the fix.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct HandshakeError {
    message: String,
    is_definite: bool,
}

impl HandshakeError {
    /// The message may contain names from the peer's certificate.
    pub(super) fn definite(message: &str) -> Self {
        Self { message: tidelog_text::escape(message).into_owned(), is_definite: true }
    }

    /// Whether one side rejected the other. Otherwise the connection was lost, and another attempt may succeed.
    pub fn is_definite(&self) -> bool {
        self.is_definite
    }
}

impl From<io::Error> for HandshakeError {
    fn from(error: io::Error) -> Self {
        if let Some(error) = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()) {
            return Self::definite(&explain(error));
        }
        let message = match error.kind() {
            io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => {
                "the peer closed the connection during the TLS handshake; check that both sides use TLS".to_owned()
            }
            _ => error.to_string(),
        };
        Self { message, is_definite: false }
    }
}

pub(super) fn explain(error: &Error) -> String {
    use AlertDescription as Alert;
    let no_overlap = "check that ssl.enabled.protocols and ssl.cipher.suites of both sides overlap";
    match error {
        Error::InvalidCertificate(error) => format!("the peer's certificate {}", explain_certificate(error)),
        Error::InvalidMessage(InvalidMessage::InvalidContentType | InvalidMessage::UnknownProtocolVersion) => {
            "the peer does not use TLS; check the port and the security protocol of both sides".to_owned()
        }
        Error::NoCertificatesPresented => {
            "the client sent no certificate, but one is required; give it one from a trusted authority".to_owned()
        }
        Error::AlertReceived(Alert::CertificateRequired) => {
            "the server requires a client certificate; set ssl.keystore.location".to_owned()
        }
        Error::AlertReceived(Alert::CertificateExpired) => {
            "the peer rejected our certificate as expired; renew it".to_owned()
        }
        Error::AlertReceived(
            alert @ (Alert::UnknownCA
            | Alert::BadCertificate
            | Alert::CertificateUnknown
            | Alert::UnsupportedCertificate
            | Alert::DecryptError),
        ) => {
            format!("the peer rejected our certificate ({alert:?}); check its trust store and the certificate's names")
        }
        Error::PeerIncompatible(_) | Error::AlertReceived(Alert::ProtocolVersion | Alert::HandshakeFailure) => {
            format!("the TLS handshake failed ({error}); {no_overlap}")
        }
        _ => format!("the TLS handshake failed ({error})"),
    }
}

fn explain_certificate(error: &CertificateError) -> String {
    use CertificateError::{UnsupportedSignatureAlgorithmContext, UnsupportedSignatureAlgorithmForPublicKeyContext};
    let cause = if let CertificateError::Other(other) = error { other.0.downcast_ref() } else { None };
    match error {
        _ if matches!(cause, Some(webpki::Error::CaUsedAsEndEntity)) => {
            "is not trusted, because it is marked as an authority (CA:TRUE); add this very certificate to the trust \
             store (ssl.truststore.location), or issue it with basicConstraints=CA:FALSE"
                .to_owned()
        }
        CertificateError::Other(other) if other.0.is::<OldVersion>() => other.0.to_string(),
        _ if matches!(cause, Some(webpki::Error::EndEntityUsedAsCa)) => {
            "has an issuer that is no authority; issue that one with basicConstraints=CA:TRUE".to_owned()
        }
        UnsupportedSignatureAlgorithmContext { .. } | UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            "is signed with an unsupported algorithm, such as SHA-1 or DSA; issue it again with SHA-256 (openssl: \
             `-sha256`, and for RSASSA-PSS `-sigopt rsa_pss_saltlen:digest`)"
                .to_owned()
        }
        // A bad signature usually comes from another authority with the same name.
        _ if is_untrusted(error) || *error == CertificateError::BadSignature => {
            "is not trusted; add its issuer to the trust store (ssl.truststore.location)".to_owned()
        }
        CertificateError::ExpiredContext { not_after, .. } => {
            format!("expired at {}; renew it", date(not_after.as_secs() as i64))
        }
        CertificateError::NotValidYetContext { not_before, .. } => {
            format!("is not valid before {}; check the clocks", date(not_before.as_secs() as i64))
        }
        CertificateError::NotValidForNameContext { expected, presented } if presented.is_empty() => {
            format!("has only a common name, which does not identify the host {}; {ADD_NAMES}", expected.to_str())
        }
        CertificateError::NotValidForNameContext { expected, presented } => format!(
            "is not valid for {}, only for {}; connect to one of these names, or add the name to the certificate",
            expected.to_str(),
            presented.join(", ")
        ),
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            format!("has the wrong purpose ({error}); issue it with extendedKeyUsage=serverAuth,clientAuth")
        }
        _ => format!("is invalid ({error})"),
    }
}
