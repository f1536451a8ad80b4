//! The trace hash: a 64-bit running hash of everything that happens in a run. It does not depend on the platform or the
//! build profile, but it can change between versions of tidelog.

use tidelog_protocol::rng::mix;

/// A running, non-cryptographic hash that detects differences between two runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Digest(u64);

impl Default for Digest {
    fn default() -> Self {
        Self(0x7469_6465_6c6f_6721)
    }
}

impl Digest {
    /// Adds a 64-bit word.
    pub fn word(&mut self, word: u64) {
        self.0 = (self.0.rotate_left(23) ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }

    /// Adds the length and the CRC-32C of `bytes`. A checksum is enough, because the hash only compares two executions
    /// of one run.
    pub fn bytes(&mut self, bytes: &[u8]) {
        self.word((bytes.len() as u64) << 32 | u64::from(crc32c::crc32c(bytes)));
    }

    /// The hash so far.
    pub fn value(self) -> u64 {
        mix(self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(bytes: &[u8]) -> u64 {
        let mut digest = Digest::default();
        digest.bytes(bytes);
        digest.value()
    }

    #[test]
    fn order_length_and_content_matter() {
        assert_ne!(of(b"ab"), of(b"ba"));
        assert_ne!(of(b"a"), of(b"a\0"));
        assert_ne!(of(b"12345678"), of(b"123456780"));
        assert_eq!(of(b"same"), of(b"same"));
    }
}
