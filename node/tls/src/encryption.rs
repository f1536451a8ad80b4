//! Decrypts private keys with a password, in the schemes of OpenSSL and of Java's key stores.

use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt as _, KeyInit, KeyIvInit as _};
use md5::{Digest as _, Md5};
use tidelog_config::Secret;

use crate::der::{self, INTEGER, OCTET_STRING, OID, SEQUENCE};
use crate::error::StoreError;
use crate::key::PrivateKey;
use crate::{jks, pem, pkcs12};

/// The scheme of JKS stores.
const JKS: &[u8] = b"\x2b\x06\x01\x04\x01\x2a\x02\x11\x01\x01";
/// PBEWithMD5AndTripleDES, the scheme of JCEKS stores.
const JCEKS: &[u8] = b"\x2b\x06\x01\x04\x01\x2a\x02\x13\x01";
/// PBE-MD5-DES (RFC 8018, section 6.1), the default of OpenSSL 1.0.
const MD5_DES: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x05\x03";
/// PBE-SHA1-3DES, which PKCS12 defines.
const SHA1_3DES: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x01\x03";

/// Java has the same limit.
const ITERATIONS_MAX: u32 = 5_000_000;

/// Returns whether the bytes have the form of a PKCS8 `EncryptedPrivateKeyInfo`.
pub(crate) fn is_encrypted_key(bytes: &[u8]) -> bool {
    matches!(der::fields(bytes).as_deref(), Some([(SEQUENCE, _), (OCTET_STRING, _)]))
}

/// Decrypts an `EncryptedPrivateKeyInfo` with the first of the passwords that works.
pub(crate) fn decrypt_pkcs8(encrypted: &[u8], passwords: &[&str]) -> Result<PrivateKey, StoreError> {
    let fields = der::fields(encrypted).unwrap_or_default();
    let [(SEQUENCE, algorithm), (OCTET_STRING, data)] = fields[..] else { return Err(StoreError::DamagedKey) };
    let Some(((OID, scheme), parameters)) = der::first(algorithm) else { return Err(StoreError::DamagedKey) };
    match scheme {
        JKS => with_any(passwords, |password| jks::decrypt(data, password)),
        JCEKS => with_any(passwords, |password| {
            let (salt, iterations) = salt_and_iterations(parameters)?;
            let half = |salt: &[u8]| {
                (1..iterations).fold(md5(&[salt, password.as_bytes()]), |hash, _| md5(&[&hash, password.as_bytes()]))
            };
            let derived = [half(&salt[..4]), half(&salt[4..])].concat();
            cbc::<des::TdesEde3>(&derived[..24], &derived[24..], data)
        }),
        MD5_DES => with_any(passwords, |password| {
            let (salt, iterations) = salt_and_iterations(parameters)?;
            let derived = (1..iterations).fold(md5(&[password.as_bytes(), &salt]), |hash, _| md5(&[&hash]));
            cbc::<des::Des>(&derived[..8], &derived[8..], data)
        }),
        SHA1_3DES => with_any(passwords, |password| pkcs12::decrypt_key(encrypted, password)),
        _ => {
            let info = pkcs8::EncryptedPrivateKeyInfoRef::try_from(encrypted).map_err(|_| StoreError::KeyCipher)?;
            with_any(passwords, |password| Some(Secret::new(info.decrypt(password).ok()?.as_bytes())))
        }
    }
}

/// Decrypts the body of a PEM block in OpenSSL's traditional format, from the text after `DEK-Info:`.
pub(crate) fn decrypt_traditional(text: &str, passwords: &[&str]) -> Result<PrivateKey, StoreError> {
    type Decrypt = fn(&[u8], &[u8], &[u8]) -> Option<Secret>;
    let (cipher, rest) = text.split_once(',').ok_or(StoreError::DamagedKey)?;
    let (decrypt, key_bytes, block_bytes): (Decrypt, usize, usize) = match cipher.trim() {
        "AES-128-CBC" => (cbc::<aes::Aes128>, 16, 16),
        "AES-192-CBC" => (cbc::<aes::Aes192>, 24, 16),
        "AES-256-CBC" => (cbc::<aes::Aes256>, 32, 16),
        "DES-EDE3-CBC" => (cbc::<des::TdesEde3>, 24, 8),
        "DES-CBC" => (cbc::<des::Des>, 8, 8),
        _ => return Err(StoreError::KeyCipher),
    };
    let (digits, body) = rest.split_at_checked(2 * block_bytes).ok_or(StoreError::DamagedKey)?;
    let vector = u128::from_str_radix(digits, 16).map_err(|_| StoreError::DamagedKey)?.to_be_bytes();
    let vector = &vector[16 - block_bytes..];
    let data = pem::decode(body)?;
    with_any(passwords, |password| {
        // OpenSSL's `EVP_BytesToKey`.
        let first = md5(&[password.as_bytes(), &vector[..8]]);
        let derived = [first, md5(&[&first, password.as_bytes(), &vector[..8]])].concat();
        decrypt(&derived[..key_bytes], vector, &data)
    })
}

fn with_any(passwords: &[&str], decrypt: impl Fn(&str) -> Option<Secret>) -> Result<PrivateKey, StoreError> {
    if passwords.is_empty() {
        return decrypt("").and_then(|key| PrivateKey::parse(key.expose())).ok_or(StoreError::NoKeyPassword);
    }
    passwords.iter().find_map(|password| PrivateKey::parse(decrypt(password)?.expose())).ok_or(StoreError::KeyPassword)
}

fn salt_and_iterations(parameters: &[u8]) -> Option<([u8; 8], u32)> {
    let [(OCTET_STRING, salt), (INTEGER, digits)] = der::fields(parameters)?[..] else { return None };
    let iterations = digits.iter().try_fold(0_u32, |sum, digit| Some(sum.checked_mul(256)? + u32::from(*digit)))?;
    (iterations <= ITERATIONS_MAX).then_some((salt.try_into().ok()?, iterations))
}

fn md5(parts: &[&[u8]]) -> [u8; 16] {
    let mut hash = Md5::new();
    parts.iter().for_each(|part| hash.update(part));
    hash.finalize().into()
}

fn cbc<C: BlockCipherDecrypt + KeyInit>(key: &[u8], vector: &[u8], data: &[u8]) -> Option<Secret> {
    cbc::Decryptor::<C>::new_from_slices(key, vector).ok()?.decrypt_padded_vec::<Pkcs7>(data).ok().map(Secret::new)
}
