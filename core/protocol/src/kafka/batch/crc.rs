//! Extends a running CRC-32C over bytes whose own CRC is known, without reading them.
//!
//! A CRC is a polynomial over GF(2), and `crc(a ++ b) = crc(a) * x^(8 * len(b)) + crc(b)` modulo the generator.
//! `crc32c::crc32c_combine` computes the same, but it builds its tables on each call, which is slower than reading most
//! batches.

use super::header::CRC_FROM;

/// Reading a smaller batch is as fast as combining its CRC.
const COMBINE_BYTES_MIN: usize = 2048;

/// The generator without its highest term. As in a CRC, the top bit is the coefficient of `x^0`.
const GENERATOR: u32 = 0x82f6_3b78;

/// Element `n` is `x^(8 * 2^n)`, the factor for `2^n` bytes.
const FACTORS: [u32; usize::BITS as usize] = {
    let mut factors = [1 << (31 - 8); usize::BITS as usize];
    let mut n = 1;
    while n < factors.len() {
        factors[n] = multiply(factors[n - 1], factors[n - 1]);
        n += 1;
    }
    factors
};

/// Multiplies modulo the generator, by Horner's rule.
const fn multiply(left: u32, right: u32) -> u32 {
    let (mut product, mut bit) = (0_u32, 0);
    while bit < u32::BITS {
        let times_x = (product >> 1) ^ (GENERATOR & (product & 1).wrapping_neg());
        product = times_x ^ (right & ((left >> bit) & 1).wrapping_neg());
        bit += 1;
    }
    product
}

/// Returns the CRC of two concatenated byte strings, given the CRC of each and the length of the second.
pub fn combine(mut first: u32, second: u32, mut second_len: usize) -> u32 {
    while second_len != 0 {
        first = multiply(first, FACTORS[second_len.trailing_zeros() as usize]);
        second_len &= second_len - 1;
    }
    first ^ second
}

/// Extends `crc` with the validated batch of `len` bytes that starts with `head`, using the CRC in its header. Returns
/// `None` for a small batch.
pub fn append_batch(crc: u32, head: &[u8], len: usize) -> Option<u32> {
    let uncovered @ &[.., a, b, c, d] = head.first_chunk::<CRC_FROM>().filter(|_| len >= COMBINE_BYTES_MIN)?;
    Some(combine(crc32c::crc32c_append(crc, uncovered), u32::from_be_bytes([a, b, c, d]), len - CRC_FROM))
}
