//! Reads PKCS12 stores (RFC 7292).
//!
//! The library needs DER, and one password for the checksum and for all parts. Java also reads BER, keys with a
//! password of their own, and unencrypted certificates without the password. Such a store is passed on part by part.

use p12_keystore::Pkcs12Archive;
use p12_keystore::error::Error;
use tidelog_config::Secret;

use crate::der::{self, CONSTRUCTED, EXPLICIT_0, Element, INTEGER, OCTET_STRING, OID, SEQUENCE};
use crate::error::StoreError;

const DATA: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01";
const SHROUDED_KEY_BAG: &[u8] = b"\x06\x0b\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x0a\x01\x02";

/// Bounds the recursion, and the work of deriving keys. Real stores have two or three parts.
const DEPTH_MAX: usize = 16;
const PARTS_MAX: usize = 8;

/// The parts of a store that could be decrypted.
pub(crate) struct Contents {
    pub(crate) archive: Pkcs12Archive,
    /// Whether another part needs a password that was not given.
    pub(crate) has_locked_part: bool,
}

pub(crate) fn is_store(bytes: &[u8]) -> bool {
    matches!(der::fields(bytes).as_deref(), Some([(INTEGER, [3]), (SEQUENCE, _), ..]))
}

/// Reads a store. `password` must match the checksum if it is given, and `others` may decrypt some parts.
pub(crate) fn read(
    bytes: &[u8],
    password: Option<&str>,
    others: &[&str],
    setting: &'static str,
) -> Result<Contents, StoreError> {
    let bytes = to_der(bytes).ok_or(StoreError::Damaged)?;
    let error = match Pkcs12Archive::from_pkcs12(&bytes, password.unwrap_or_default()) {
        Ok(archive) => return Ok(Contents { archive, has_locked_part: false }),
        Err(Error::MacError(_)) if password.is_some() => return Err(StoreError::StorePassword(setting)),
        Err(error) => error,
    };
    let Some(parts) = parts(&bytes).filter(|parts| parts.len() <= PARTS_MAX) else {
        return Err(StoreError::Pkcs12(error));
    };
    let mut contents = Contents { archive: Pkcs12Archive::default(), has_locked_part: false };
    for part in parts {
        let store = store_of(&part);
        let mut result = Pkcs12Archive::from_pkcs12(&store, password.unwrap_or_default());
        for other in others {
            result = result.or_else(|_| Pkcs12Archive::from_pkcs12(&store, other));
        }
        match result {
            Ok(archive) => {
                contents.archive.keys.extend(archive.keys);
                contents.archive.certs.extend(archive.certs);
            }
            Err(
                error @ (Error::UnsupportedEncryptionScheme | Error::UnsupportedContentType | Error::InvalidParameters),
            ) => {
                return Err(StoreError::Pkcs12(error));
            }
            Err(_) => contents.has_locked_part = true,
        }
    }
    if contents.has_locked_part && contents.archive.certs.is_empty() {
        return Err(StoreError::StorePassword(setting));
    }
    Ok(contents)
}

/// Decrypts an `EncryptedPrivateKeyInfo` in one of the schemes that PKCS12 defines. Only its library implements them.
pub(crate) fn decrypt_key(encrypted: &[u8], password: &str) -> Option<Secret> {
    let bags = der::encode(SEQUENCE, &[&typed(SHROUDED_KEY_BAG, encrypted)]);
    let archive = Pkcs12Archive::from_pkcs12(&store_of(&data(&bags)), password).ok()?;
    Some(Secret::new(archive.keys.first()?.key.as_der()))
}

/// Returns the `ContentInfo` of each part.
fn parts(store: &[u8]) -> Option<Vec<Vec<u8>>> {
    let parts = to_der(data_content(der::fields(store)?.get(1)?.1)?)?;
    let part = |(tag, content): Element<'_>| match data_content(content) {
        Some(bags) => Some(data(&to_der(bags)?)),
        None => Some(der::encode(tag, &[content])),
    };
    der::fields(&parts)?.into_iter().map(part).collect()
}

/// Returns a store without a checksum that has one part.
fn store_of(part: &[u8]) -> Vec<u8> {
    der::encode(SEQUENCE, &[&[INTEGER, 1, 3], &data(&der::encode(SEQUENCE, &[part]))])
}

fn typed(kind: &[u8], value: &[u8]) -> Vec<u8> {
    der::encode(SEQUENCE, &[kind, &der::encode(EXPLICIT_0, &[value])])
}

/// Returns an unencrypted `ContentInfo`.
fn data(content: &[u8]) -> Vec<u8> {
    typed(DATA, &der::encode(OCTET_STRING, &[content]))
}

/// The inverse of [`data`], given the content of the sequence.
fn data_content(fields: &[u8]) -> Option<&[u8]> {
    let ((EXPLICIT_0, value), _) = der::first(fields.strip_prefix(DATA)?)? else { return None };
    let ((OCTET_STRING, content), _) = der::first(value)? else { return None };
    Some(content)
}

/// Rewrites the indefinite lengths and the split strings of BER, which Bouncy Castle and NSS write.
fn to_der(bytes: &[u8]) -> Option<Vec<u8>> {
    rewrite(der::first(bytes)?.0, DEPTH_MAX)
}

fn rewrite((tag, content): Element<'_>, depth: usize) -> Option<Vec<u8>> {
    if tag & CONSTRUCTED == 0 {
        return Some(der::encode(tag, &[content]));
    }
    if tag == OCTET_STRING | CONSTRUCTED {
        return joined(tag, content);
    }
    let elements = der::elements(content)?;
    let mut rewritten =
        elements.iter().map(|element| rewrite(*element, depth.checked_sub(1)?)).collect::<Option<Vec<_>>>()?;
    // In an `EncryptedContentInfo`, this tag replaces that of a string.
    if let [(OID, _), (SEQUENCE, _), (EXPLICIT_0, pieces)] = elements[..] {
        rewritten[2] = joined(EXPLICIT_0, pieces)?;
    }
    Some(der::encode(tag, &[&rewritten.concat()]))
}

fn joined(tag: u8, pieces: &[u8]) -> Option<Vec<u8>> {
    let pieces: Vec<&[u8]> = der::elements(pieces)?.into_iter().map(|(_, piece)| piece).collect();
    Some(der::encode(tag & !CONSTRUCTED, &pieces))
}
