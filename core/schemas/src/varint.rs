//! The variable-length integers of Avro and Protobuf.

use crate::error::ValueError;

pub(crate) fn write(mut number: u64, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

pub(crate) fn write_zigzag(number: i64, out: &mut Vec<u8>) {
    write(((number << 1) ^ (number >> 63)).cast_unsigned(), out);
}

pub(crate) fn read_zigzag(input: &mut &[u8]) -> Result<i64, ValueError> {
    let mut number = 0_u64;
    for shift in (0..64).step_by(7) {
        let Some((byte, rest)) = input.split_first() else { return Err(ValueError::new("the value is truncated")) };
        *input = rest;
        number |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Ok((number >> 1).cast_signed() ^ -(number & 1).cast_signed());
        }
    }
    Err(ValueError::new("an integer has more than 10 bytes"))
}
