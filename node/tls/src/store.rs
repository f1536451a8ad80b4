//! Reads key stores and trust stores. The content decides the format: PEM, PKCS12, or one certificate or key in DER.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use p12_keystore::{KeyStore, Pkcs12Archive, Pkcs12ImportPolicy};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;

use crate::der::{self, EXPLICIT_0, OCTET_STRING, SEQUENCE};
use crate::settings::{Source, TlsSettings};
use crate::suites::provider;
use crate::{certificate, pem};
use tidelog_config::Secret;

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

enum Store {
    Pem(String),
    Pkcs12(Secret),
    /// An unencrypted PKCS8 key in DER, as the JDBC driver for PostgreSQL uses.
    Key(Secret),
    Certificate(CertificateDer<'static>),
}

/// Returns the private key with its chain, if the settings name one. The certificate matches the key and is valid now.
pub(crate) fn certified_key(settings: &TlsSettings) -> Result<Option<CertifiedKey>, String> {
    let Some(source) = &settings.key else { return Ok(None) };
    let (key, chain) = key_and_chain(source, settings).map_err(unusable(source))?;
    certify(key, chain, source, settings.chain.as_ref()).map(Some)
}

/// Reads a private key and its certificate from two files, and checks that they match and are valid now.
pub fn read_key_pair(
    key: &Path,
    certificate: &Path,
) -> Result<(PrivateKeyDer<'static>, CertificateDer<'static>), String> {
    let (source, chain) =
        (Source::File("key".into(), key.into()), Source::File("certificate".into(), certificate.into()));
    let (key, _) = key_and_chain(&source, &TlsSettings::default()).map_err(unusable(&source))?;
    let mut certified = certify(key.clone_key(), Vec::new(), &source, Some(&chain))?;
    Ok((key, certified.cert.swap_remove(0)))
}

fn certify(
    key: PrivateKeyDer<'static>,
    stored_chain: Certificates,
    key_source: &Source,
    chain_source: Option<&Source>,
) -> Result<CertifiedKey, String> {
    let chain = chain_source.map_or(Ok(stored_chain), |source| certificates(source, None))?;
    let bad_chain = unusable(chain_source.unwrap_or(key_source));
    let missing = "it has no certificate; append the chain to the key, or set ssl.keystore.certificate.chain";
    let leaf = chain.first().ok_or_else(|| bad_chain(missing.to_owned()))?;
    certificate::check_usable(leaf).map_err(&bad_chain)?;
    let key = provider().key_provider.load_private_key(key).map_err(|_| {
        let supported = "RSA with 2048 to 4096 bits, ECDSA with P-256 or P-384, or Ed25519";
        unusable(key_source)(format!("the private key is damaged or of an unsupported type; use {supported}"))
    })?;
    let certified = CertifiedKey::new(chain, key);
    match certified.keys_match() {
        Ok(()) => Ok(certified),
        Err(rustls::Error::InconsistentKeys(_)) => Err(bad_chain(
            "the first certificate does not match the private key; put the certificate of this key first".to_owned(),
        )),
        Err(error) => Err(bad_chain(format!("the certificate is not supported ({error}); issue a new one"))),
    }
}

/// Returns the trust store of a client that configures none, unless this machine has none either.
pub(crate) fn default_trust() -> Option<Source> {
    let configured = std::env::var_os(CERT_FILE_VAR).filter(|file| !file.is_empty()).map(PathBuf::from);
    let file = configured.or_else(|| SYSTEM_BUNDLES.iter().map(PathBuf::from).find(|file| file.is_file()))?;
    Some(Source::File(CERT_FILE_VAR.to_owned(), file))
}

/// Returns the certificates of a trust store, a chain, or a directory of such files. There is at least one.
pub(crate) fn certificates(source: &Source, password: Option<&Secret>) -> Result<Certificates, String> {
    let found = match source {
        Source::File(setting, path) if path.is_dir() => {
            let entries = path.read_dir().map_err(|error| unusable(source)(error.to_string()))?;
            let files = entries.flatten().map(|entry| entry.path()).filter(|file| file.is_file());
            files.flat_map(|file| read_certificates(&Source::File(setting.clone(), file), None)).flatten().collect()
        }
        _ => read_certificates(source, password).map_err(unusable(source))?,
    };
    if found.is_empty() {
        return Err(unusable(source)("it has no certificate; use a PEM or PKCS12 file of certificates".to_owned()));
    }
    Ok(found)
}

fn read_certificates(source: &Source, password: Option<&Secret>) -> Result<Certificates, String> {
    match open(source)? {
        Store::Pem(text) => pem_certificates(&text),
        Store::Certificate(certificate) => Ok(vec![certificate]),
        Store::Key(_) => Ok(Vec::new()),
        Store::Pkcs12(bytes) => {
            let archive = Pkcs12Archive::from_pkcs12(bytes.expose(), password_text(password))
                .map_err(|error| pkcs12_error(&error, "ssl.truststore.password"))?;
            // Like Java, do not trust the issuers that are only part of a key's chain.
            let trusted =
                archive.certs.iter().filter(|bag| archive.keys.is_empty() || bag.trusted || bag.local_key_id.is_some());
            Ok(trusted.map(|bag| bag.cert.as_der().to_vec().into()).collect())
        }
    }
}

fn key_and_chain(source: &Source, settings: &TlsSettings) -> Result<(PrivateKeyDer<'static>, Certificates), String> {
    let (key_password, store_password) = (settings.key_password.as_ref(), settings.keystore_password.as_ref());
    let missing = "it has no private key; use a file with both the key and its certificate chain";
    match open(source)? {
        Store::Certificate(_) => Err(missing.to_owned()),
        Store::Key(bytes) => Ok((PrivateKeyDer::Pkcs8(bytes.expose().to_vec().into()), Vec::new())),
        Store::Pkcs12(bytes) => {
            let password = password_text(store_password.or(key_password));
            let store = KeyStore::from_pkcs12(bytes.expose(), password, Pkcs12ImportPolicy::Relaxed)
                .map_err(|error| pkcs12_error(&error, "ssl.keystore.password"))?;
            let (_, entry) = store.private_key_chain().ok_or(missing)?;
            let chain = entry.certs().iter().map(|certificate| certificate.as_der().to_vec().into());
            Ok((PrivateKeyDer::Pkcs8(entry.key().as_der().to_vec().into()), chain.collect()))
        }
        Store::Pem(text) => {
            let (label, body) = pem::blocks(&text).find(|(label, _)| label.ends_with("PRIVATE KEY")).ok_or(missing)?;
            let bytes = pem::decode(body)?;
            let key = match label {
                "RSA PRIVATE KEY" => PrivateKeyDer::Pkcs1(bytes.into()),
                "EC PRIVATE KEY" => PrivateKeyDer::Sec1(bytes.into()),
                "ENCRYPTED PRIVATE KEY" => {
                    PrivateKeyDer::Pkcs8(decrypt(&bytes, key_password.or(store_password))?.into())
                }
                _ => PrivateKeyDer::Pkcs8(bytes.into()),
            };
            Ok((key, pem_certificates(&text)?))
        }
    }
}

fn open(source: &Source) -> Result<Store, String> {
    let content = match source {
        Source::File(_, path) => Secret::new(read_file(path)?),
        Source::Inline(_, text) => text.clone(),
    };
    let bytes = content.expose();
    match (bytes, source) {
        ([0xfe, 0xed, 0xfe, 0xed, ..] | [0xce, 0xce, 0xce, 0xce, ..], Source::File(_, path)) => Err(format!(
            "tidelog does not read JKS stores; convert it with `keytool -importkeystore -srckeystore {0} \
             -destkeystore {0}.p12 -deststoretype PKCS12`",
            path.display()
        )),
        ([SEQUENCE, 0x80..=0x84, ..], _) if certificate::subject(bytes).is_ok() => {
            Ok(Store::Certificate(bytes.to_vec().into()))
        }
        ([SEQUENCE, ..], _) if pkcs8::PrivateKeyInfoRef::try_from(bytes).is_ok() => Ok(Store::Key(content)),
        ([SEQUENCE, 0x80..=0x84, ..], _) => Ok(Store::Pkcs12(content)),
        _ => {
            let text = tidelog_text::decode(bytes).unwrap_or_else(|_| String::from_utf8_lossy(bytes).into_owned());
            if pem::blocks(&text).next().is_none() {
                return Err("it is neither PEM nor PKCS12; PEM text starts with -----BEGIN".to_owned());
            }
            // A certificate that is commented out must not be trusted.
            Ok(Store::Pem(tidelog_text::content_lines(&text).flat_map(|(line, _)| [line, "\n"]).collect()))
        }
    }
}

fn read_file(path: &Path) -> Result<Vec<u8>, String> {
    let (mut bytes, name) = (Vec::new(), path.display());
    match File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)) {
        Ok(count) if count as u64 <= FILE_BYTES_MAX => Ok(bytes),
        Ok(_) => Err(format!("{name} is larger than {FILE_BYTES_MAX} bytes: pass a key store or a trust store")),
        Err(error) => Err(format!("could not read {name} ({error}): check the path and its permissions")),
    }
}

fn pem_certificates(text: &str) -> Result<Certificates, String> {
    let bodies = pem::blocks(text).filter(|(label, _)| *label == "CERTIFICATE");
    bodies.map(|(_, body)| pem::decode(body).map(Into::into)).collect()
}

/// Decrypts a PKCS8 `EncryptedPrivateKeyInfo`.
fn decrypt(encrypted: &[u8], password: Option<&Secret>) -> Result<Vec<u8>, String> {
    let secret = password.ok_or("the private key is encrypted; set ssl.key.password")?;
    let key = match pkcs8::EncryptedPrivateKeyInfoRef::try_from(encrypted) {
        Ok(info) => info.decrypt(secret.expose()).ok().map(|key| key.as_bytes().to_vec()),
        // Keys for Java often use PBE-SHA1-3DES. PKCS12 defines that scheme, and only its library implements it.
        Err(_) => Pkcs12Archive::from_pkcs12(&wrap_in_pkcs12(encrypted), password_text(password))
            .ok()
            .and_then(|archive| Some(archive.keys.first()?.key.as_der().to_vec())),
    };
    key.ok_or_else(|| {
        "the private key cannot be decrypted; check ssl.key.password, or encrypt the key again with `openssl pkcs8 \
         -topk8 -v2 aes-256-cbc`"
            .to_owned()
    })
}

/// Returns a PKCS12 archive whose only content is an encrypted key (RFC 7292, section 4).
fn wrap_in_pkcs12(encrypted_key: &[u8]) -> Vec<u8> {
    const VERSION: &[u8] = b"\x02\x01\x03";
    const DATA: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01";
    const SHROUDED_KEY_BAG: &[u8] = b"\x06\x0b\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x0a\x01\x02";
    let typed = |kind: &[u8], value: &[u8]| der::encode(SEQUENCE, &[kind, &der::encode(EXPLICIT_0, &[value])]);
    let content_info = |item: &[u8]| typed(DATA, &der::encode(OCTET_STRING, &[&der::encode(SEQUENCE, &[item])]));
    der::encode(SEQUENCE, &[VERSION, &content_info(&content_info(&typed(SHROUDED_KEY_BAG, encrypted_key)))])
}

fn password_text(password: Option<&Secret>) -> &str {
    password.and_then(|password| str::from_utf8(password.expose()).ok()).unwrap_or_default()
}

fn pkcs12_error(error: &p12_keystore::error::Error, password_setting: &str) -> String {
    match error {
        p12_keystore::error::Error::MacError(_) => {
            format!("the password is wrong or missing; check {password_setting}")
        }
        _ => format!("it is not a readable PKCS12 store ({error}); convert it to PEM with `openssl pkcs12`"),
    }
}

pub(crate) fn unusable(source: &Source) -> impl Fn(String) -> String {
    move |reason| format!("cannot use {source}: {reason}")
}
