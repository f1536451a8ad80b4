//! The id that a schema has in every registry.

use std::fmt;

use md5::{Digest as _, Md5};

use crate::references::Reference;

/// The MD5 of a stored schema, which is printed as a UUID.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Guid(pub [u8; 16]);

impl Guid {
    /// Computes the GUID as Confluent's registry does. `annotations` encodes the metadata and rules, if there are any.
    pub fn of(text: &str, references: &[Reference], annotations: &[u8]) -> Self {
        let mut hash = Md5::new();
        hash.update(text.as_bytes());
        for reference in references {
            hash.update(reference.name.as_bytes());
            hash.update(reference.subject.as_bytes());
            hash.update(reference.version.to_be_bytes());
        }
        hash.update(annotations);
        Self(hash.finalize().into())
    }

    /// Parses 32 hexadecimal digits, with or without hyphens.
    pub fn parse(text: &str) -> Option<Self> {
        let digits = text.replace('-', "");
        if digits.len() != 32 || !digits.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return None;
        }
        Some(Self(u128::from_str_radix(&digits, 16).ok()?.to_be_bytes()))
    }
}

impl fmt::Display for Guid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let digits = format!("{:032x}", u128::from_be_bytes(self.0));
        write!(f, "{}-{}-{}-{}-{}", &digits[..8], &digits[8..12], &digits[12..16], &digits[16..20], &digits[20..])
    }
}
