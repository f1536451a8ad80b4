//! Reads Java's JKS and JCEKS stores. Only their keys are encrypted, so certificates need no password.

use ring::digest::{Context, Digest, SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN};
use rustls::pki_types::CertificateDer;
use tidelog_config::Secret;

use crate::error::StoreError;

const KEY_ENTRY: u32 = 1;
const CERTIFICATE_ENTRY: u32 = 2;
const SECRET_ENTRY: u32 = 3;

/// A private key with its chain, or a trusted certificate.
pub(crate) struct Entry<'a> {
    alias: &'a [u8],
    /// An `EncryptedPrivateKeyInfo`.
    pub(crate) key: Option<&'a [u8]>,
    pub(crate) chain: Vec<CertificateDer<'static>>,
}

pub(crate) fn is_store(bytes: &[u8]) -> bool {
    matches!(bytes, [0xfe, 0xed, 0xfe, 0xed, ..] | [0xce, 0xce, 0xce, 0xce, ..])
}

/// Returns the entries in the order of their aliases. As in Java, the checksum is verified only if there is a password.
pub(crate) fn read<'a>(
    bytes: &'a [u8],
    password: Option<&str>,
    setting: &'static str,
) -> Result<Vec<Entry<'a>>, StoreError> {
    let mut input = Input { rest: bytes, names_types: true };
    let mut entries = input.entries().ok_or(StoreError::Damaged)?;
    let content = &bytes[..bytes.len() - input.rest.len()];
    let checksum = input.take(SHA1_OUTPUT_LEN).ok_or(StoreError::Damaged)?;
    if password.is_some_and(|password| sha1(password, &[b"Mighty Aphrodite", content]).as_ref() != checksum) {
        return Err(StoreError::StorePassword(setting));
    }
    entries.sort_by_key(|entry| entry.alias);
    Ok(entries)
}

/// Decrypts a key of a JKS store. The data is a salt, the key under a stream of hashes, and a hash of the key.
pub(crate) fn decrypt(data: &[u8], password: &str) -> Option<Secret> {
    let (salt, rest) = data.split_first_chunk::<SHA1_OUTPUT_LEN>()?;
    let (encrypted, checksum) = rest.split_last_chunk::<SHA1_OUTPUT_LEN>()?;
    let hashes = std::iter::successors(Some(sha1(password, &[salt])), |hash| Some(sha1(password, &[hash.as_ref()])));
    let stream = hashes.flat_map(|hash| hash.as_ref().to_vec());
    let key = Secret::new(encrypted.iter().zip(stream).map(|(byte, mask)| byte ^ mask).collect::<Vec<_>>());
    (sha1(password, &[key.expose()]).as_ref() == checksum).then_some(key)
}

fn sha1(password: &str, parts: &[&[u8]]) -> Digest {
    let mut context = Context::new(&SHA1_FOR_LEGACY_USE_ONLY);
    password.encode_utf16().for_each(|unit| context.update(&unit.to_be_bytes()));
    parts.iter().for_each(|part| context.update(part));
    context.finish()
}

struct Input<'a> {
    rest: &'a [u8],
    /// In version 2, each certificate starts with the name of its type.
    names_types: bool,
}

impl<'a> Input<'a> {
    fn entries(&mut self) -> Option<Vec<Entry<'a>>> {
        let _magic = self.number()?;
        self.names_types = self.number()? >= 2;
        let mut entries = Vec::new();
        for _ in 0..self.number()? {
            let kind = self.number()?;
            let alias = self.text()?;
            let _created = self.take(8)?;
            match kind {
                KEY_ENTRY => {
                    let key = Some(self.bytes()?);
                    let chain = (0..self.number()?).map(|_| self.certificate()).collect::<Option<_>>()?;
                    entries.push(Entry { alias, key, chain });
                }
                CERTIFICATE_ENTRY => entries.push(Entry { alias, key: None, chain: vec![self.certificate()?] }),
                SECRET_ENTRY => self.skip_sealed_object()?,
                _ => return None,
            }
        }
        Some(entries)
    }

    /// A secret key is a serialized Java object without a length. Its last two fields both name the cipher, the second
    /// as a string or as a reference to the first.
    fn skip_sealed_object(&mut self) -> Option<()> {
        const CIPHER: &[u8] = b"t\x00\x16PBEWithMD5AndTripleDES";
        const REFERENCE_BYTES: usize = 5;
        self.take(self.rest.windows(CIPHER.len()).position(|window| window == CIPHER)? + CIPHER.len())?;
        self.take(if self.rest.starts_with(CIPHER) { CIPHER.len() } else { REFERENCE_BYTES }).map(drop)
    }

    fn certificate(&mut self) -> Option<CertificateDer<'static>> {
        if self.names_types {
            self.text()?;
        }
        Some(self.bytes()?.to_vec().into())
    }

    fn text(&mut self) -> Option<&'a [u8]> {
        let length = u16::from_be_bytes(self.take(2)?.try_into().ok()?);
        self.take(length.into())
    }

    fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = self.number()?;
        self.take(length.try_into().ok()?)
    }

    fn number(&mut self) -> Option<u32> {
        Some(u32::from_be_bytes(self.take(4)?.try_into().ok()?))
    }

    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        self.rest.split_off(..count)
    }
}
