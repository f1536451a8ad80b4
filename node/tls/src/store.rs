//! Reads key stores and trust stores. The content decides the format: PEM, PKCS12, JKS, JCEKS, or one certificate or
//! key in DER.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use p12_keystore::CertificateBag;
use rustls::pki_types::CertificateDer;
use tidelog_config::Secret;

use crate::der::SEQUENCE;
use crate::error::{StoreError, TlsError};
use crate::key::PrivateKey;
use crate::settings::{Source, TlsSettings};
use crate::{certificate, encryption, jks, pem, pkcs12};

const KEYSTORE_PASSWORD: &str = "ssl.keystore.password";
const TRUSTSTORE_PASSWORD: &str = "ssl.truststore.password";

/// As in OpenSSL, this environment variable names a PEM file of certificates that replace the default roots.
pub const CERT_FILE_VAR: &str = "SSL_CERT_FILE";

/// Ends the read of a device such as `/dev/zero`.
const FILE_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// Where Debian, Red Hat, SUSE and the BSDs keep the system's trusted certificates.
const SYSTEM_BUNDLES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

pub(crate) type Certificates = Vec<CertificateDer<'static>>;

/// A private key, and the certificates among which its chain is, in any order.
pub(crate) struct KeyEntry {
    pub(crate) key: PrivateKey,
    pub(crate) certificates: Certificates,
}

enum Store {
    Pem(String),
    Pkcs12(Secret),
    Java(Secret),
    /// A key in DER, as the JDBC driver for PostgreSQL uses.
    Key(PrivateKey),
    EncryptedKey(Secret),
    Certificate(CertificateDer<'static>),
}

/// Returns the trust store of a client that configures none, unless this machine has none either.
pub(crate) fn default_trust() -> Option<Source> {
    let configured = std::env::var_os(CERT_FILE_VAR).filter(|file| !file.is_empty()).map(PathBuf::from);
    let file = configured.or_else(|| SYSTEM_BUNDLES.iter().map(PathBuf::from).find(|file| file.is_file()))?;
    Some(Source::File(CERT_FILE_VAR.to_owned(), file))
}

/// Returns the certificates of a trust store, a chain, or a directory of such files. There is at least one.
pub(crate) fn certificates(source: &Source, password: Option<&Secret>) -> Result<Certificates, TlsError> {
    let found = match source {
        Source::File(setting, path) if path.is_dir() => {
            let entries = path.read_dir().map_err(|error| StoreError::Unreadable(path.clone(), error).of(source))?;
            let files = entries.flatten().map(|entry| entry.path()).filter(|file| file.is_file());
            files.flat_map(|file| read_certificates(&Source::File(setting.clone(), file), None)).flatten().collect()
        }
        _ => read_certificates(source, text(password)).map_err(|error| error.of(source))?,
    };
    if found.is_empty() {
        return Err(StoreError::NoCertificate.of(source));
    }
    Ok(found)
}

/// Reads the certificates in a file that needs no password, whether or not they are valid now. There is at least one.
///
/// # Errors
///
/// Fails if the file is unreadable, or has no certificate.
pub fn read_certificate_file(file: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    certificates(&Source::File("certificate".into(), file.into()), None)
}

/// Like Java, this leaves out the issuers that are only part of a key's chain.
fn read_certificates(source: &Source, password: Option<&str>) -> Result<Certificates, StoreError> {
    match open(source)? {
        Store::Pem(text) => pem::certificates(&text),
        Store::Certificate(certificate) => Ok(vec![certificate]),
        Store::Key(_) | Store::EncryptedKey(_) => Ok(Vec::new()),
        Store::Java(bytes) => {
            let entries = jks::read(bytes.expose(), password, TRUSTSTORE_PASSWORD)?;
            Ok(entries.into_iter().filter_map(|entry| entry.chain.into_iter().next()).collect())
        }
        Store::Pkcs12(bytes) => {
            let contents = pkcs12::read(bytes.expose(), password, &[], TRUSTSTORE_PASSWORD)?;
            let has_keys = !contents.archive.keys.is_empty() || contents.has_locked_part;
            let is_trusted = |bag: &&CertificateBag| !has_keys || bag.trusted || bag.local_key_id.is_some();
            Ok(contents.archive.certs.iter().filter(is_trusted).map(certificate_of).collect())
        }
    }
}

/// Returns the keys of a key store that the passwords decrypt, in the order of their aliases. There is at least one.
pub(crate) fn keys(source: &Source, settings: &TlsSettings) -> Result<Vec<KeyEntry>, StoreError> {
    let store_password = text(settings.keystore_password.as_ref());
    let key_password = text(settings.key_password.as_ref());
    let mut passwords: Vec<&str> = key_password.into_iter().chain(store_password).collect();
    passwords.dedup();
    let alone = |key| KeyEntry { key, certificates: Vec::new() };
    let entries = match open(source)? {
        Store::Certificate(_) => Vec::new(),
        Store::Key(key) => vec![Ok(alone(key))],
        Store::EncryptedKey(bytes) => vec![encryption::decrypt_pkcs8(bytes.expose(), &passwords).map(alone)],
        Store::Java(bytes) => {
            let decrypt = |entry: jks::Entry<'_>| {
                let key = encryption::decrypt_pkcs8(entry.key?, &passwords);
                Some(key.map(|key| KeyEntry { key, certificates: entry.chain }))
            };
            jks::read(bytes.expose(), store_password, KEYSTORE_PASSWORD)?.into_iter().filter_map(decrypt).collect()
        }
        Store::Pkcs12(bytes) => {
            pkcs12_keys(pkcs12::read(bytes.expose(), store_password, key_password.as_slice(), KEYSTORE_PASSWORD)?)
        }
        Store::Pem(text) => {
            let certificates = pem::certificates(&text)?;
            let blocks = pem::blocks(&text).filter(|(label, _)| label.ends_with("PRIVATE KEY"));
            let keys = blocks.map(|(_, body)| pem_key(body, &passwords));
            keys.map(|key| Ok(KeyEntry { key: key?, certificates: certificates.clone() })).collect()
        }
    };
    let is_of_authority = |entry: &KeyEntry| entry.certificates.first().is_some_and(|it| certificate::is_authority(it));
    // If a key stays locked, that of an authority in the same store is no substitute for it.
    let has_all = !entries.is_empty() && entries.iter().all(Result::is_ok);
    if has_all || entries.iter().flatten().any(|it| !is_of_authority(it)) {
        return Ok(entries.into_iter().flatten().collect());
    }
    Err(entries.into_iter().find_map(Result::err).unwrap_or(StoreError::NoKey))
}

fn pkcs12_keys(mut contents: pkcs12::Contents) -> Vec<Result<KeyEntry, StoreError>> {
    let archive = &mut contents.archive;
    archive.keys.sort_by(|one, other| one.friendly_name.cmp(&other.friendly_name));
    let certificates: Certificates = archive.certs.iter().filter(|bag| !bag.trusted).map(certificate_of).collect();
    let keys = archive.keys.iter().map(|bag| PrivateKey::parse(bag.key.as_der()).ok_or(StoreError::DamagedKey));
    let entries = keys.map(|key| Ok(KeyEntry { key: key?, certificates: certificates.clone() }));
    entries.chain(contents.has_locked_part.then_some(Err(StoreError::KeyPassword))).collect()
}

fn certificate_of(bag: &CertificateBag) -> CertificateDer<'static> {
    bag.cert.as_der().to_vec().into()
}

fn pem_key(body: &str, passwords: &[&str]) -> Result<PrivateKey, StoreError> {
    if let Some((_, rest)) = body.split_once("DEK-Info:") {
        return encryption::decrypt_traditional(rest, passwords);
    }
    let bytes = Secret::new(pem::decode(body)?);
    if encryption::is_encrypted_key(bytes.expose()) {
        return encryption::decrypt_pkcs8(bytes.expose(), passwords);
    }
    PrivateKey::parse(bytes.expose()).ok_or(StoreError::DamagedKey)
}

fn open(source: &Source) -> Result<Store, StoreError> {
    let content = match source {
        Source::File(_, path) => Secret::new(read_file(path)?),
        Source::Inline(_, text) => text.clone(),
    };
    let bytes = content.expose();
    if let Some(key) = PrivateKey::parse(bytes) {
        return Ok(Store::Key(key));
    }
    match bytes {
        _ if jks::is_store(bytes) => Ok(Store::Java(content)),
        _ if pkcs12::is_store(bytes) => Ok(Store::Pkcs12(content)),
        _ if encryption::is_encrypted_key(bytes) => Ok(Store::EncryptedKey(content)),
        _ if certificate::subject(bytes).is_ok() => Ok(Store::Certificate(bytes.to_vec().into())),
        // The second are the replacement characters of a build tool that copied a JKS store as text.
        [SEQUENCE, 0x80..=0x84, ..] | [0xef, 0xbf, 0xbd, ..] => Err(StoreError::Damaged),
        _ => {
            let text = tidelog_text::decode(bytes).map_err(StoreError::NotText)?;
            if pem::blocks(&text).next().is_none() {
                return Err(StoreError::UnknownFormat);
            }
            // A certificate that is commented out must not be trusted.
            Ok(Store::Pem(tidelog_text::content_lines(&text).flat_map(|(line, _)| [line, "\n"]).collect()))
        }
    }
}

fn read_file(path: &Path) -> Result<Vec<u8>, StoreError> {
    let mut bytes = Vec::new();
    match File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)) {
        Ok(count) if count as u64 <= FILE_BYTES_MAX => Ok(bytes),
        Ok(_) => Err(StoreError::TooLarge(path.to_owned(), FILE_BYTES_MAX)),
        Err(error) => Err(StoreError::Unreadable(path.to_owned(), error)),
    }
}

fn text(password: Option<&Secret>) -> Option<&str> {
    str::from_utf8(password?.expose()).ok()
}
