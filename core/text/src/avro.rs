//! The parts of Avro's binary encoding that need no schema. A `read` function advances `input` past what it returns.

/// The input is not Avro's binary encoding.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages explain them")]
pub enum DecodeError {
    #[error("the value is truncated")]
    TruncatedLong,
    #[error("an integer has more than 10 bytes")]
    OversizedLong,
    #[error("the value is truncated: it needs {length} bytes, and {left} are left")]
    NegativeLength { length: i64, left: usize },
    #[error("the value is truncated: it needs {length} bytes, and {left} are left")]
    Truncated { length: usize, left: usize },
}

/// Reads an `int` or a `long`.
#[inline]
pub fn read_long(input: &mut &[u8]) -> Result<i64, DecodeError> {
    let (mut number, mut shift, mut rest) = (0_u64, 0, *input);
    while shift < 64 {
        let [byte, after @ ..] = rest else { return Err(DecodeError::TruncatedLong) };
        number |= u64::from(byte & 0x7f) << shift;
        (shift, rest) = (shift + 7, after);
        if *byte < 0x80 {
            *input = rest;
            return Ok((number >> 1).cast_signed() ^ -(number & 1).cast_signed());
        }
    }
    Err(DecodeError::OversizedLong)
}

/// Reads `bytes` or a `string`.
#[inline]
pub fn read_bytes<'a>(input: &mut &'a [u8]) -> Result<&'a [u8], DecodeError> {
    let length = read_long(input)?;
    read_fixed(input, length.try_into().map_err(|_| DecodeError::NegativeLength { length, left: input.len() })?)
}

/// Reads a `fixed`.
#[inline]
pub fn read_fixed<'a>(input: &mut &'a [u8], length: usize) -> Result<&'a [u8], DecodeError> {
    input.split_off(..length).ok_or(DecodeError::Truncated { length, left: input.len() })
}

/// Reads the bytes of a `boolean`, a `float` or a `double`.
#[inline]
pub fn read_array<const N: usize>(input: &mut &[u8]) -> Result<[u8; N], DecodeError> {
    Ok(read_fixed(input, N)?.try_into().expect("the slice has the requested length"))
}

/// Reads the number of items in the next block of an array or map, which is 0 at its end. Reserve no memory for that
/// number, because it may be wrong.
#[inline]
pub fn read_block_count(input: &mut &[u8]) -> Result<u64, DecodeError> {
    let count = read_long(input)?;
    if count < 0 {
        // The size of the block in bytes follows.
        read_long(input)?;
    }
    Ok(count.unsigned_abs())
}

/// Appends a variable-length integer without a sign, which Protobuf has too.
#[inline]
pub fn write_varint(mut number: u64, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// Appends Avro's `int` or `long`.
#[inline]
pub fn write_long(number: i64, out: &mut Vec<u8>) {
    write_varint(((number << 1) ^ (number >> 63)).cast_unsigned(), out);
}

/// Appends `bytes` or a `string`.
#[inline]
pub fn write_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    write_long(bytes.len() as i64, out);
    out.extend_from_slice(bytes);
}
