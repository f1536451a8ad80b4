//! TLS with the certificates in `SSL_CERT_FILE`.
//!
//! As with OpenSSL, a server may present a certificate that is itself in that file. `rustls` rejects such a certificate
//! if it is marked as a certificate authority, which `openssl req -x509` does by default.

use std::io::{Read as _, Write as _};
use std::path::Path;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{VerifierBuilderError, WebPkiServerVerifier, verify_server_name};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, ClientConnection, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    StreamOwned,
};
use ureq::unversioned::transport::{
    Buffers, ConnectionDetails, Connector, Either, LazyBuffers, NextTimeout, Transport, TransportAdapter,
};

/// As in OpenSSL, this environment variable names a PEM file of certificates that replace the built-in roots.
pub(super) const CERT_FILE_VAR: &str = "SSL_CERT_FILE";

/// The DER encoding of the object identifier of a common name, 2.5.4.3.
const COMMON_NAME: [u8; 5] = [0x06, 0x03, 0x55, 0x04, 0x03];

/// A trust file that cannot be used.
#[derive(Clone, Debug, thiserror::Error)]
#[error("cannot use {CERT_FILE_VAR}={path} ({cause}): point it at a PEM file of certificates, or unset it")]
pub(super) struct InvalidTrustFile {
    path: String,
    cause: String,
}

pub(super) fn provider() -> Arc<CryptoProvider> {
    #[allow(deprecated, reason = "the alternative provider needs more than a C compiler to build")]
    Arc::new(rustls::crypto::ring::default_provider())
}

/// Adds TLS to the connections that need it, if there is a trust file. Otherwise it leaves that to `ureq`.
#[derive(Clone, Debug)]
pub(super) struct TrustFile(Option<Result<Arc<ClientConfig>, InvalidTrustFile>>);

impl TrustFile {
    /// Reads the file. If that fails, every TLS connection fails with the error.
    pub(super) fn load(path: Option<&Path>) -> Self {
        Self(path.map(|path| {
            let invalid = |cause: String| InvalidTrustFile { path: path.display().to_string(), cause };
            client_config(path).map(Arc::new).map_err(|error| invalid(error.to_string()))
        }))
    }
}

fn client_config(path: &Path) -> Result<ClientConfig, Box<dyn std::error::Error>> {
    let verifier = Arc::new(Verifier::new(&std::fs::read(path)?)?);
    let builder = ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions()?;
    Ok(builder.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth())
}

#[derive(Debug)]
struct Verifier {
    chains: Arc<WebPkiServerVerifier>,
    trusted: Vec<CertificateDer<'static>>,
}

impl Verifier {
    fn new(pem: &[u8]) -> Result<Self, VerifierBuilderError> {
        // A byte order mark or an indentation would hide a certificate from the parser.
        let text = tidelog_text::decode(pem).unwrap_or_else(|_| String::from_utf8_lossy(pem).into_owned());
        let pem: String = tidelog_text::lines(&text).flat_map(|line| [line, "\n"]).collect();
        let trusted: Vec<_> = CertificateDer::pem_slice_iter(pem.as_bytes()).filter_map(Result::ok).collect();
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(trusted.iter().cloned());
        Ok(Self { chains: WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider()).build()?, trusted })
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match self.chains.verify_server_cert(certificate, intermediates, name, ocsp_response, now) {
            Err(Error::InvalidCertificate(error))
                if is_after_validity_check(&error) && self.trusted.iter().any(|it| it[..] == certificate[..]) =>
            {
                verify_name(certificate, name).map(|()| ServerCertVerified::assertion())
            }
            result => result,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}

/// Returns whether an error concerns only the issuer or the name. `webpki` reports an expired certificate before these.
fn is_after_validity_check(error: &CertificateError) -> bool {
    match error {
        CertificateError::UnknownIssuer | CertificateError::NotValidForNameContext { .. } => true,
        CertificateError::Other(other) => matches!(other.0.downcast_ref(), Some(webpki::Error::CaUsedAsEndEntity)),
        _ => false,
    }
}

/// Checks the name of a trusted certificate. Like curl, it uses the common name if there are no alternative names.
fn verify_name(certificate: &CertificateDer<'_>, name: &ServerName<'_>) -> Result<(), Error> {
    match verify_server_name(&ParsedCertificate::try_from(certificate)?, name) {
        Err(Error::InvalidCertificate(CertificateError::NotValidForNameContext { presented, .. }))
            if presented.is_empty() && has_common_name(certificate, &name.to_str()) =>
        {
            Ok(())
        }
        result => result,
    }
}

fn has_common_name(certificate: &CertificateDer<'_>, name: &str) -> bool {
    let Ok(certificate) = webpki::EndEntityCert::try_from(certificate) else { return false };
    // The identifier is followed by the string's type, its length and its text.
    certificate.subject().windows(COMMON_NAME.len() + 2 + name.len()).any(|attribute| {
        matches!(attribute.strip_prefix(&COMMON_NAME), Some([_, length, text @ ..])
            if usize::from(*length) == name.len() && text.eq_ignore_ascii_case(name.as_bytes()))
    })
}

impl<In: Transport> Connector<In> for TrustFile {
    type Out = Either<In, TlsTransport>;

    fn connect(&self, details: &ConnectionDetails<'_>, chained: Option<In>) -> Result<Option<Self::Out>, ureq::Error> {
        let Some(transport) = chained else { return Ok(None) };
        let Some(config) = self.0.clone().filter(|_| details.needs_tls() && !transport.is_tls()) else {
            return Ok(Some(Either::A(transport)));
        };
        let host = details.uri.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
        let name = ServerName::try_from(host).map_err(std::io::Error::other)?;
        let mut connection = ClientConnection::new(config.map_err(std::io::Error::other)?, name)?;
        let mut socket = TransportAdapter::new(transport.boxed(), Arc::clone(&details.current_time));
        socket.set_timeout(details.timeout);
        connection.complete_io(&mut socket)?;
        let buffers = LazyBuffers::new(details.config.input_buffer_size(), details.config.output_buffer_size());
        Ok(Some(Either::B(TlsTransport { buffers, stream: StreamOwned::new(connection, socket) })))
    }
}

pub(super) struct TlsTransport {
    buffers: LazyBuffers,
    stream: StreamOwned<ClientConnection, TransportAdapter>,
}

impl std::fmt::Debug for TlsTransport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TlsTransport").finish_non_exhaustive()
    }
}

impl Transport for TlsTransport {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), ureq::Error> {
        self.stream.sock.set_timeout(timeout);
        Ok(self.stream.write_all(&self.buffers.output()[..amount])?)
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, ureq::Error> {
        self.stream.sock.set_timeout(timeout);
        let received = self.stream.read(self.buffers.input_append_buf())?;
        self.buffers.input_appended(received);
        Ok(received > 0)
    }

    fn is_open(&mut self) -> bool {
        self.stream.sock.get_mut().is_open()
    }

    fn is_tls(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Both were made with `openssl req -x509 -days 30 -subj /CN=localhost`. The second is also for 127.0.0.1.
    const COMMON_NAME_ONLY: &[u8] = include_bytes!("certificates/common-name.pem");
    const WITH_ADDRESS: &[u8] = include_bytes!("certificates/address.pem");
    /// A time at which both are valid.
    const VALID_AT: Duration = Duration::from_secs(1_798_433_911);

    fn accepts(trusted: &[u8], presented: &[u8], name: &str, now: Duration) -> bool {
        let presented = CertificateDer::from_pem_slice(presented).expect("a certificate");
        let (name, now) = (name.try_into().expect("a name"), UnixTime::since_unix_epoch(now));
        Verifier::new(trusted).expect("a trust file").verify_server_cert(&presented, &[], &name, &[], now).is_ok()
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
