//! A 64-bit FNV-1a hash that is stable across builds. It detects diverged images and is not cryptographic.

use std::collections::BTreeMap;

/// The running state of the hash.
#[derive(Clone, Copy, Debug)]
pub(super) struct Digest(u64);

impl Digest {
    /// Starts from `seed`, so that digests can be chained.
    pub(super) const fn chained(seed: u64) -> Self {
        Self(0xcbf2_9ce4_8422_2325).u64(seed)
    }

    /// Adds a number, as eight little-endian bytes.
    pub(super) const fn u64(self, number: u64) -> Self {
        let bytes = number.to_le_bytes();
        let mut state = self.0;
        let mut at = 0;
        while at < bytes.len() {
            state = (state ^ bytes[at] as u64).wrapping_mul(0x100_0000_01b3);
            at += 1;
        }
        Self(state)
    }

    /// Adds the bytes and their length.
    pub(super) fn bytes(self, bytes: &[u8]) -> Self {
        let state = bytes.iter().fold(self.0, |state, byte| (state ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3));
        Self(state).u64(bytes.len() as u64)
    }

    /// Adds the name and value of each config.
    pub(super) fn configs(self, configs: Option<&BTreeMap<String, String>>) -> Self {
        configs
            .into_iter()
            .flatten()
            .fold(self, |digest, (name, value)| digest.bytes(name.as_bytes()).bytes(value.as_bytes()))
    }

    pub(super) const fn value(self) -> u64 {
        self.0
    }
}
