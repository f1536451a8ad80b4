//! Byte strings, bit strings and the well-known binary (WKB) form of geometries.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE;

use crate::json::WriteJson;

/// The flag in the type of a PostGIS geometry that announces a spatial reference id.
const HAS_SRID: u32 = 0x2000_0000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum BinaryMode {
    Bytes,
    Base64,
    Base64Url,
    Hex,
}

impl BinaryMode {
    pub(crate) fn write(self, bytes: &[u8], out: &mut Vec<u8>) {
        match self {
            Self::Bytes | Self::Base64 => out.base64(bytes),
            Self::Base64Url => out.json(&URL_SAFE.encode(bytes)),
            Self::Hex => out.json(&hex::encode(bytes)),
        };
    }
}

/// Formats a UUID of the given version (RFC 9562).
pub(crate) fn to_uuid(mut bytes: [u8; 16], version: u8) -> String {
    bytes[6] = bytes[6] & 0x0f | version << 4;
    bytes[8] = bytes[8] & 0x3f | 0x80;
    [0..4, 4..6, 6..8, 8..10, 10..16].map(|group| hex::encode(&bytes[group])).join("-")
}

/// Returns the shortest little-endian bytes of a binary number.
pub(super) fn from_bits(text: &str) -> Vec<u8> {
    let byte = |digits: &[u8]| digits.iter().fold(0, |byte, digit| byte << 1 | digit & 1);
    text.trim_start_matches('0').as_bytes().rchunks(8).map(byte).collect()
}

pub(super) fn point(x: f64, y: f64) -> Vec<u8> {
    [&[1, 1, 0, 0, 0][..], &x.to_le_bytes(), &y.to_le_bytes()].concat()
}

pub(super) fn srid(geometry: &[u8]) -> Option<i32> {
    let decode = if *geometry.first()? == 1 { u32::from_le_bytes } else { u32::from_be_bytes };
    let number = |at: usize| Some(decode(*geometry.get(at..)?.first_chunk()?));
    (number(1)? & HAS_SRID != 0).then_some(number(5)? as i32)
}
