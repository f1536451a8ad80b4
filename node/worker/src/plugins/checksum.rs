//! The size and SHA-256 of an archive.

use std::io::{self, Write};

use ring::digest::{Context, SHA256};

/// The size of an archive in bytes, and its SHA-256 in lowercase hexadecimal.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Checksum {
    pub(crate) size: u64,
    pub sha256: String,
}

/// Validates a SHA-256, and converts it to lowercase.
pub fn parse_sha256(text: &str) -> Result<String, String> {
    let is_valid = text.len() == 2 * SHA256.output_len() && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    if is_valid { Ok(text.to_ascii_lowercase()) } else { Err("a SHA-256 must have 64 hexadecimal digits".to_owned()) }
}

/// A writer that computes the checksum of the bytes that pass through it.
pub(super) struct Hashing<W> {
    inner: W,
    size: u64,
    context: Context,
}

impl<W> Hashing<W> {
    pub(super) fn new(inner: W) -> Self {
        Self { inner, size: 0, context: Context::new(&SHA256) }
    }

    pub(super) fn finish(self) -> (W, Checksum) {
        let sha256 = hex::encode(self.context.finish());
        (self.inner, Checksum { size: self.size, sha256 })
    }
}

impl<W: Write> Write for Hashing<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.inner.write(bytes)?;
        self.context.update(&bytes[..written]);
        self.size += written as u64;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}
