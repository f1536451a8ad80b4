//! The reasons that settings or stores cannot be used. No message quotes a password or a key.

use std::io;
use std::path::PathBuf;

use crate::certificate::date;
use crate::settings::Source;

/// TLS cannot be set up. The message names the setting and the fix.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct TlsError(Box<Cause>);

#[derive(Debug, thiserror::Error)]
pub(crate) enum Cause {
    #[error("cannot use {0}: {1}")]
    Store(Source, StoreError),
    #[error("TLS needs a key and a certificate: set ssl.keystore.location (`tidelog cert` creates one for a trial)")]
    NoKeyStore,
    #[error("client certificates cannot be verified without a trust store: set ssl.truststore.location")]
    NoTrustStore,
    #[error("invalid value `{0}` for ssl.enabled.protocols: must include TLSv1.2 or TLSv1.3")]
    Protocols(String),
    #[error("invalid value `{list}` for ssl.cipher.suites: must include one of {supported}")]
    CipherSuites { list: String, supported: String },
    #[error(transparent)]
    Library(#[from] rustls::Error),
}

impl From<Cause> for TlsError {
    fn from(cause: Cause) -> Self {
        Self(Box::new(cause))
    }
}

impl From<TlsError> for String {
    fn from(error: TlsError) -> Self {
        error.to_string()
    }
}

/// The reason that a store cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StoreError {
    #[error("could not read {0} ({1}): check the path and its permissions")]
    Unreadable(PathBuf, io::Error),
    #[error("{0} is larger than {1} bytes: pass a key store or a trust store")]
    TooLarge(PathBuf, u64),
    #[error("it is not PEM, PKCS12, JKS or JCEKS; PEM text starts with -----BEGIN")]
    UnknownFormat,
    #[error("it is not PEM, PKCS12, JKS or JCEKS; if it is meant to be PEM, {0}")]
    NotText(tidelog_text::NotText),
    #[error("a PEM block has no END line; copy the whole file again")]
    UnfinishedPem,
    #[error("a PEM block is not valid Base64; copy the file again")]
    InvalidBase64,
    #[error("it is damaged or incomplete; copy it again as a binary file")]
    Damaged,
    #[error("it is not a readable PKCS12 store ({0}); convert it to PEM with `openssl pkcs12`")]
    Pkcs12(p12_keystore::error::Error),
    #[error("the password is wrong or missing; check {0}")]
    StorePassword(&'static str),
    #[error("the private key is encrypted; set ssl.key.password")]
    NoKeyPassword,
    #[error("the private key cannot be decrypted; check ssl.key.password")]
    KeyPassword,
    #[error(
        "the private key is encrypted with an unsupported cipher; encrypt it again with `openssl pkcs8 -topk8 -v2 \
         aes-256-cbc -in OLD -out NEW`"
    )]
    KeyCipher,
    #[error("it has no private key; use a file with both the key and its certificate chain")]
    NoKey,
    #[error("the private key is damaged; copy it again")]
    DamagedKey,
    #[error(
        "the private key is {0}, which is not supported; create one with `keytool -genkeypair -keyalg RSA` or `openssl \
         genpkey -algorithm RSA`. Supported are RSA with 2048, 3072 or 4096 bits, ECDSA with P-256, P-384 or P-521, and \
         Ed25519"
    )]
    KeyType(String),
    #[error("it has no certificate; append the chain to the key, or set ssl.keystore.certificate.chain")]
    NoChain,
    #[error("it has no certificate; use a PEM, PKCS12 or JKS file of certificates")]
    NoCertificate,
    #[error("a certificate is damaged; copy it again")]
    DamagedCertificate,
    #[error("the certificate does not match the private key; use the certificate that was issued for this key")]
    KeyMismatch,
    #[error("the certificate of {} expired at {}; renew it", .0, date(*.1))]
    Expired(String, i64),
    #[error("the certificate of {} is not valid before {}; check this machine's clock", .0, date(*.1))]
    NotValidYet(String, i64),
}

impl StoreError {
    pub(crate) fn of(self, source: &Source) -> TlsError {
        Cause::Store(source.clone(), self).into()
    }
}
