//! Searches strings eight bytes at a time.

/// Returns the number of leading bytes that a JSON string can hold without an escape.
#[inline]
pub fn plain_length(bytes: &[u8]) -> usize {
    const ONES: u64 = u64::MAX / 255;
    let (words, rest) = bytes.as_chunks();
    for (nth, word) in words.iter().map(|word| u64::from_le_bytes(*word)).enumerate() {
        // Sets the high bit of the first ASCII byte that is below `limit` after the XOR, and of no earlier ASCII byte.
        let below = |xor: u8, limit: u64| (word ^ (ONES * u64::from(xor))).wrapping_sub(ONES * limit);
        // XOR with 2 turns a quote into 0x20, right after the control characters.
        let special = (below(2, 0x21) | below(b'\\', 1)) & !word & (ONES << 7);
        if special != 0 {
            return 8 * nth + special.trailing_zeros() as usize / 8;
        }
    }
    8 * words.len() + rest.iter().take_while(|byte| !matches!(byte, b'"' | b'\\' | ..b' ')).count()
}
