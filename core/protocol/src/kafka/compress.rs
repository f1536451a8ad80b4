//! Compression and size-limited decompression of record batches.
//!
//! Decompression never panics, whatever the input.

use std::fmt;
use std::io::{self, Read};

mod encode;
mod strict;
mod zstd_window;

pub use encode::Compressor;
pub use strict::decompress_strict;

/// The bits of the batch attributes that hold the codec.
pub(super) const COMPRESSION_BITS: u16 = 0b111;

/// The compression codec of a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Compression {
    /// Uncompressed.
    None,
    /// RFC 1952.
    Gzip,
    /// One raw block, or blocks in the framing of Xerial's library, which the Java client writes.
    Snappy,
    /// The LZ4 frame format.
    Lz4,
    /// RFC 8878. Requires Produce version 7 and Fetch version 10 or later (KIP-110).
    Zstd,
}

impl Compression {
    /// All codecs, in the order of their ids.
    pub const ALL: [Self; 5] = [Self::None, Self::Gzip, Self::Snappy, Self::Lz4, Self::Zstd];

    /// Extracts the codec from the batch attributes.
    ///
    /// # Errors
    /// The codec id, if it is unknown.
    pub fn of(attributes: u16) -> Result<Self, u16> {
        let id = attributes & COMPRESSION_BITS;
        Self::ALL.get(usize::from(id)).copied().ok_or(id)
    }

    /// Returns the codec's name in a producer's `compression.type` setting.
    pub const fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Gzip => "gzip",
            Self::Snappy => "snappy",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
        }
    }

    /// Returns the codec with this [name](Self::name), ignoring case.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|codec| codec.name().eq_ignore_ascii_case(name))
    }
}

/// Why a payload cannot be decompressed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Error {
    /// The output would exceed this limit, in bytes.
    TooLarge(usize),
    /// The payload is invalid for its codec. Holds the decoder's message.
    Malformed(String),
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooLarge(limit) => write!(f, "the decompressed size exceeds {limit} bytes"),
            Self::Malformed(reason) => write!(f, "malformed: {reason}"),
        }
    }
}

impl std::error::Error for Error {}

/// Decompresses `payload` to at most `limit` bytes.
///
/// This decoder is lenient, and is meant for batches that are already stored or come from another broker. Produced
/// batches are validated by [`decompress_strict`].
///
/// # Errors
/// [`Error::TooLarge`] if the output exceeds `limit`, and [`Error::Malformed`] if the payload is invalid.
pub fn decompress(codec: Compression, payload: &[u8], limit: usize) -> Result<Vec<u8>, Error> {
    let mut out = Vec::new();
    match codec {
        Compression::None => append(&mut out, payload, limit)?,
        Compression::Gzip => read_bounded(flate2::read::MultiGzDecoder::new(payload), &mut out, limit)?,
        Compression::Snappy => snappy(payload, &mut out, limit)?,
        Compression::Lz4 => read_bounded(lz4_flex::frame::FrameDecoder::new(payload), &mut out, limit)?,
        Compression::Zstd => {
            read_bounded(zstd::Decoder::with_buffer(payload).map_err(malformed)?, &mut out, limit)?;
        }
    }
    Ok(out)
}

fn malformed(error: impl fmt::Display) -> Error {
    Error::Malformed(error.to_string())
}

fn append(out: &mut Vec<u8>, bytes: &[u8], limit: usize) -> Result<(), Error> {
    if bytes.len() > limit - out.len() {
        return Err(Error::TooLarge(limit));
    }
    out.extend_from_slice(bytes);
    Ok(())
}

/// Reads to the end, and fails if the output exceeds `limit`.
fn read_bounded(mut from: impl Read, out: &mut Vec<u8>, limit: usize) -> Result<(), Error> {
    let mut chunk = [0; 16 * 1024];
    loop {
        match from.read(&mut chunk) {
            Ok(0) => return Ok(()),
            Ok(count) => append(out, &chunk[..count], limit)?,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(malformed(error)),
        }
    }
}

/// The magic of Xerial's framing. Two four-byte version numbers follow it.
const XERIAL_MAGIC: [u8; 8] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0];
const XERIAL_HEADER_BYTES: usize = 16;

fn snappy(payload: &[u8], out: &mut Vec<u8>, limit: usize) -> Result<(), Error> {
    if !payload.starts_with(&XERIAL_MAGIC) {
        return snappy_block(payload, out, limit);
    }
    let mut rest = payload.get(XERIAL_HEADER_BYTES..).ok_or_else(|| malformed("the snappy framing is truncated"))?;
    while !rest.is_empty() {
        // Concatenated streams repeat the header.
        if rest.starts_with(&XERIAL_MAGIC) {
            rest = rest.get(XERIAL_HEADER_BYTES..).ok_or_else(|| malformed("the snappy framing is truncated"))?;
            continue;
        }
        let (len, after) = rest.split_first_chunk().ok_or_else(|| malformed("the snappy framing is truncated"))?;
        let len = usize::try_from(u32::from_be_bytes(*len)).unwrap_or(usize::MAX);
        let (block, after) = after.split_at_checked(len).ok_or_else(|| malformed("a snappy block is truncated"))?;
        snappy_block(block, out, limit)?;
        rest = after;
    }
    Ok(())
}

/// Snappy expands three bytes to at most 64. A block that claims a higher ratio is invalid, and is rejected before any
/// allocation.
const SNAPPY_RATIO_MAX: usize = 32;

fn snappy_block(block: &[u8], out: &mut Vec<u8>, limit: usize) -> Result<(), Error> {
    let claimed = snap::raw::decompress_len(block).map_err(malformed)?;
    if claimed > block.len().saturating_mul(SNAPPY_RATIO_MAX) {
        return Err(malformed("a snappy block declares an impossible size"));
    }
    if claimed > limit - out.len() {
        return Err(Error::TooLarge(limit));
    }
    let decompressed = snap::raw::Decoder::new().decompress_vec(block).map_err(malformed)?;
    append(out, &decompressed, limit)
}
