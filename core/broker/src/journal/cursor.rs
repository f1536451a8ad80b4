//! A bounds-checked reader of little-endian values, for untrusted bytes from disk.

use bytes::Bytes;

/// A read position in a buffer. Reads return `None` if too few bytes remain.
pub(super) struct Cursor<'a> {
    bytes: &'a Bytes,
    at: usize,
}

impl<'a> Cursor<'a> {
    pub(super) fn new(bytes: &'a Bytes) -> Self {
        Self { bytes, at: 0 }
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let end = self.at.checked_add(N)?;
        let array = self.bytes.get(self.at..end)?.try_into().ok()?;
        self.at = end;
        Some(array)
    }

    pub(super) fn u8(&mut self) -> Option<u8> {
        self.array::<1>().map(|array| array[0])
    }

    pub(super) fn u32(&mut self) -> Option<u32> {
        self.array().map(u32::from_le_bytes)
    }

    pub(super) fn u64(&mut self) -> Option<u64> {
        self.array().map(u64::from_le_bytes)
    }

    /// Returns the next `len` bytes without copying them.
    pub(super) fn bytes(&mut self, len: u32) -> Option<Bytes> {
        let end = self.at.checked_add(len as usize)?;
        if end > self.bytes.len() {
            return None;
        }
        let slice = self.bytes.slice(self.at..end);
        self.at = end;
        Some(slice)
    }

    /// Reads a count of items that take at least `each` bytes. Fails if that many items cannot fit in the remaining
    /// bytes, so that a corrupt count cannot cause a huge allocation.
    pub(super) fn count(&mut self, each: usize) -> Option<usize> {
        let count = self.u32()? as usize;
        (count.checked_mul(each)? <= self.bytes.len() - self.at).then_some(count)
    }

    pub(super) fn is_at_end(&self) -> bool {
        self.at == self.bytes.len()
    }
}

/// Converts a length to its on-disk type.
pub(super) fn length(len: usize) -> u32 {
    u32::try_from(len).expect("journal payloads are smaller than 4 GiB")
}
