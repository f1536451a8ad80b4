//! The settings that truncate, replace or hash the text of columns.

use md5::{Digest, Md5};
use ring::digest;
use tidelog_connectors_common::settings::Reader;

use super::Patterns;

const LENGTH_MAX: usize = 16 << 20;

#[derive(Clone, Debug)]
pub(crate) enum Mask {
    Truncate(usize),
    Asterisks(usize),
    Hash { function: fn(&[u8]) -> String, salt: String, is_v2: bool },
}

/// Returns the masks in the order of their keys, so a mask takes precedence over a truncation.
pub(super) fn read(config: &Reader<'_>) -> Vec<(Patterns, Mask)> {
    let expected = "use column.truncate.to.N.chars, column.mask.with.N.chars or \
                    column.mask.hash.v2.ALGORITHM.with.salt.SALT with MD5, SHA-1, SHA-256, SHA-384 or SHA-512";
    let entries =
        config.iter().filter(|(key, _)| key.starts_with("column.mask.") || key.starts_with("column.truncate."));
    let mask = |key| config.ok_at(key, Mask::parse(key).ok_or(expected));
    entries.filter_map(|(key, list)| Some((Patterns::parse(config, key, list), mask(key)?))).collect()
}

impl Mask {
    fn parse(key: &str) -> Option<Self> {
        let Some(hash) = key.strip_prefix("column.mask.hash.") else {
            let length = |prefix| key.strip_prefix(prefix)?.strip_suffix(".chars")?.parse().ok();
            let asterisks = length("column.mask.with.").filter(|length| *length <= LENGTH_MAX);
            return asterisks.map(Self::Asterisks).or(length("column.truncate.to.").map(Self::Truncate));
        };
        let (algorithm, salt) = hash.trim_start_matches("v2.").split_once(".with.salt.")?;
        let function: fn(&[u8]) -> String = match algorithm.to_ascii_uppercase().as_str() {
            "MD5" => |bytes| hex::encode(Md5::digest(bytes)),
            "SHA-1" => |bytes| hex::encode(digest::digest(&digest::SHA1_FOR_LEGACY_USE_ONLY, bytes)),
            "SHA-256" => |bytes| hex::encode(digest::digest(&digest::SHA256, bytes)),
            "SHA-384" => |bytes| hex::encode(digest::digest(&digest::SHA384, bytes)),
            "SHA-512" => |bytes| hex::encode(digest::digest(&digest::SHA512, bytes)),
            _ => return None,
        };
        Some(Self::Hash { function, salt: salt.to_owned(), is_v2: hash.starts_with("v2.") })
    }

    /// A hash is cut to the column's declared `length`.
    pub(crate) fn apply(&self, text: &str, length: usize) -> String {
        match self {
            Self::Truncate(length) => text.chars().take(*length).collect(),
            Self::Asterisks(length) => "*".repeat(*length),
            Self::Hash { function, salt, is_v2 } => {
                let input = if *is_v2 { text.into() } else { java_serialized(text) };
                function(&[salt.as_bytes(), &input].concat()).chars().take(length).collect()
            }
        }
    }
}

/// Encodes a string as Java's `ObjectOutputStream` does, which is the input of Debezium's first hash format.
fn java_serialized(text: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    let continuation = |bits: u16| 0x80 | (bits & 0x3f) as u8;
    for unit in text.encode_utf16() {
        match unit {
            1..0x80 => bytes.push(unit as u8),
            0 | 0x80..0x800 => bytes.extend([0xc0 | (unit >> 6) as u8, continuation(unit)]),
            _ => bytes.extend([0xe0 | (unit >> 12) as u8, continuation(unit >> 6), continuation(unit)]),
        }
    }
    match u16::try_from(bytes.len()) {
        Ok(length) => [&b"\xac\xed\0\x05\x74"[..], &length.to_be_bytes(), &bytes].concat(),
        Err(_) => [&b"\xac\xed\0\x05\x7c"[..], &(bytes.len() as u64).to_be_bytes(), &bytes].concat(),
    }
}
