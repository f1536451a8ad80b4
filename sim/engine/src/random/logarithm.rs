//! Binary logarithms and powers in fixed point, which are the same on every machine.

/// The number of fractional bits of a logarithm.
const BITS: u32 = 12;

/// Returns the binary logarithm, or 0 for 0. Each squaring of the mantissa yields one bit.
pub(crate) fn log2(value: u64) -> u64 {
    let whole = value.max(1).ilog2();
    let mut mantissa = (u128::from(value.max(1)) << 32) >> whole;
    let mut logarithm = u64::from(whole);
    for _ in 0..BITS {
        mantissa = (mantissa * mantissa) >> 32;
        let bit = mantissa >> 33;
        mantissa >>= bit;
        logarithm = 2 * logarithm + bit as u64;
    }
    logarithm
}

/// Returns 2^31 divided by the number whose [`log2`] is `logarithm`. Each square root consumes one bit.
pub(crate) fn reciprocal(logarithm: u64) -> u64 {
    let fraction = (0..BITS).fold(1_u64 << 31, |power, bit| ((power << 31) >> (logarithm >> bit & 1)).isqrt());
    fraction >> (logarithm >> BITS).min(63)
}
