//! Splits PEM text into blocks. Line breaks are optional, because a properties file joins the lines of a value.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls::pki_types::CertificateDer;

use crate::der::{self, EXPLICIT_0};
use crate::error::StoreError;

/// Returns the label and the undecoded body of each block.
pub(crate) fn blocks(text: &str) -> impl Iterator<Item = (&str, &str)> {
    text.split("-----BEGIN ").skip(1).map(|block| block.split_once("-----").unwrap_or((block, "")))
}

/// Decodes a body that [`blocks`] returned.
pub(crate) fn decode(body: &str) -> Result<Vec<u8>, StoreError> {
    let (body, _) = body.split_once("-----END ").ok_or(StoreError::UnfinishedPem)?;
    // An environment variable often has the escapes of a properties file.
    let body = body.replace("\\n", "");
    let digits: String = tidelog_text::content_lines(&body)
        .flat_map(|(line, _)| line.chars())
        .filter(|digit| !digit.is_whitespace() && *digit != '\\')
        .collect();
    STANDARD.decode(digits).map_err(|_| StoreError::InvalidBase64)
}

/// Whether a list of uses has `serverAuth`, `clientAuth` or `anyExtendedKeyUsage`.
fn has_tls(uses: &[u8]) -> bool {
    const TLS: [&[u8]; 3] =
        [b"\x2b\x06\x01\x05\x05\x07\x03\x01", b"\x2b\x06\x01\x05\x05\x07\x03\x02", b"\x55\x1d\x25\x00"];
    der::elements(uses).unwrap_or_default().iter().any(|(_, oid)| TLS.contains(oid))
}

/// Returns the certificates, also those with the labels of OpenSSL's `-trustout` and of old tools.
pub(crate) fn certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, StoreError> {
    let mut certificates = Vec::new();
    for (label, body) in blocks(text) {
        if matches!(label, "CERTIFICATE" | "X509 CERTIFICATE" | "TRUSTED CERTIFICATE") {
            let bytes = decode(body)?;
            let (_, uses) = der::first(&bytes).ok_or(StoreError::DamagedCertificate)?;
            // OpenSSL appends the uses for which a certificate is trusted, and those for which it is rejected.
            let excludes_tls =
                |&(tag, list): &(u8, &[u8])| tag == EXPLICIT_0 || (tag == der::SEQUENCE && !has_tls(list));
            let is_rejected = der::fields(uses).is_some_and(|uses| uses.iter().any(excludes_tls));
            if !is_rejected {
                certificates.push(bytes[..bytes.len() - uses.len()].to_vec().into());
            }
        }
    }
    Ok(certificates)
}
