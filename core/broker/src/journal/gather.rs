//! A gather list: the bytes of one write, in order, with large payloads shared and small pieces merged.
//!
//! Promises that payloads of [`SHARED_BYTES_MIN`] and more are never copied. Does not know what the bytes mean.

use bytes::Bytes;

/// Smaller payloads are copied: a slice of its own costs more than they weigh.
const SHARED_BYTES_MIN: usize = 1024;

/// Bytes gathered for one write.
#[derive(Default)]
pub(super) struct Gather {
    slices: Vec<Bytes>,
    tail: Vec<u8>,
    len: u64,
}

impl Gather {
    /// With room for a small block.
    pub(super) fn new() -> Self {
        Self { tail: Vec::with_capacity(SHARED_BYTES_MIN), ..Self::default() }
    }

    /// How many bytes are gathered.
    pub(super) fn len(&self) -> u64 {
        self.len
    }

    /// Copies small bytes to the end.
    pub(super) fn put(&mut self, bytes: &[u8]) {
        self.tail.extend_from_slice(bytes);
        self.len += bytes.len() as u64;
    }

    /// Puts a payload at the end, shared if it is large.
    pub(super) fn share(&mut self, bytes: &Bytes) {
        if bytes.len() < SHARED_BYTES_MIN {
            return self.put(bytes);
        }
        if !self.tail.is_empty() {
            self.slices.push(std::mem::take(&mut self.tail).into());
        }
        self.slices.push(bytes.clone());
        self.len += bytes.len() as u64;
    }

    /// Fills with zeros up to `len`.
    pub(super) fn fill_to(&mut self, len: u64) {
        assert!(len >= self.len, "filling backwards");
        self.tail.resize(self.tail.len() + (len - self.len) as usize, 0);
        self.len = len;
    }

    /// The slices, in order.
    pub(super) fn finish(mut self) -> Vec<Bytes> {
        if !self.tail.is_empty() {
            self.slices.push(self.tail.into());
        }
        self.slices
    }
}

/// `len` rounded up to a multiple of `unit`.
pub(super) fn round_up(len: u64, unit: u64) -> u64 {
    len.div_ceil(unit) * unit
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_payloads_are_shared_and_small_ones_merged() {
        let (small, large) = (Bytes::from(vec![1; SHARED_BYTES_MIN - 1]), Bytes::from(vec![2; SHARED_BYTES_MIN]));
        let mut gather = Gather::new();
        [&small, &small, &large, &large, &small].into_iter().for_each(|payload| gather.share(payload));
        let slices = gather.finish();
        assert_eq!(
            slices.iter().map(|slice| slice.as_ptr() == large.as_ptr()).collect::<Vec<_>>(),
            [false, true, true, false]
        );
        assert_eq!(slices.concat(), [&small[..], &small, &large, &large, &small].concat());
    }
}
