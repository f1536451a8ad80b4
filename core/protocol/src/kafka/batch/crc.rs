//! Extends a running CRC-32C over bytes whose own CRC is known, without reading them.
//!
//! A CRC is a polynomial over GF(2), and `crc(a ++ b) = crc(a) * x^(8 * len(b)) + crc(b)` modulo the generator.
//! `crc32c::crc32c_combine` computes the same, but it builds its tables on each call, which is slower than reading most
//! batches.

use std::sync::LazyLock;

use super::header::CRC_FROM;

/// Reading a smaller batch is as fast as combining its CRC.
const COMBINE_BYTES_MIN: usize = 2048;

/// The polynomial 1. As in a CRC, the top bit is the coefficient of `x^0`.
const ONE: u32 = 1 << 31;

/// Element `[place][digit]` is the factor for `digit * 256^place` bytes.
static FACTORS: LazyLock<[[u32; 256]; size_of::<usize>()]> = LazyLock::new(|| {
    let mut step = ONE >> 8;
    std::array::from_fn(|_| {
        let mut power = ONE;
        let powers = std::array::from_fn(|_| {
            let next = multiply(power, step);
            std::mem::replace(&mut power, next)
        });
        step = power;
        powers
    })
});

/// Multiplies modulo the generator.
fn multiply(left: u32, right: u32) -> u32 {
    // If the factors have only every fourth bit, the carries of an integer product stay in the bits between.
    let bits = |phase: u32| 0x1111_1111_1111_1111_u64 << (phase % 4);
    let mut product = 0;
    for phase in 0..4 {
        let term = |nth| (u64::from(left) & bits(nth)) * (u64::from(right) & bits(phase + 4 - nth));
        product |= (term(0) ^ term(1) ^ term(2) ^ term(3)) & bits(phase);
    }
    // The lower half has the terms from x^32 on, which a CRC without its two inversions reduces.
    let product = product << 1;
    (product >> 32) as u32 ^ !crc32c::crc32c_append(!0, &(product as u32).to_le_bytes())
}

/// Returns the CRC of two concatenated byte strings, given the CRC of each and the length of the second.
pub fn combine(mut first: u32, second: u32, second_len: usize) -> u32 {
    for (digit, factors) in second_len.to_le_bytes().into_iter().zip(&*FACTORS) {
        if digit != 0 {
            first = multiply(first, factors[usize::from(digit)]);
        }
    }
    first ^ second
}

/// Extends `crc` with the validated batch of `len` bytes that starts with `head`, using the CRC in its header. Returns
/// `None` for a small batch.
pub fn append_batch(crc: u32, head: &[u8], len: usize) -> Option<u32> {
    let uncovered @ &[.., a, b, c, d] = head.first_chunk::<CRC_FROM>().filter(|_| len >= COMBINE_BYTES_MIN)?;
    Some(combine(crc32c::crc32c_append(crc, uncovered), u32::from_be_bytes([a, b, c, d]), len - CRC_FROM))
}
