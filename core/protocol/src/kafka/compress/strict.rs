//! The strict decoder for produced batches. It accepts only payloads that every client library can read.
//!
//! The libraries differ in what they tolerate:
//!
//! - Java rejects LZ4 frames with linked blocks, and zstd windows above 2^27 bytes.
//! - librdkafka verifies every checksum and requires the end mark.
//! - The Go clients reject a zstd match that starts before the window.
//! - kafka-python reads one gzip member, one zstd frame or one version 1 Xerial stream, and ignores the rest.
//!
//! A batch that a library cannot read blocks its consumers permanently. This decoder therefore requires exactly one
//! complete frame with no trailing bytes, which is what encoders produce.

use std::io::Read as _;

use flate2::{Decompress, FlushDecompress, Status};

use super::zstd_window::Frame;
use super::{Compression, Error, XERIAL_HEADER_BYTES, XERIAL_MAGIC, append, malformed, read_bounded, snappy_block};

/// Decompresses `payload` to at most `limit` bytes, provided that it is exactly one complete frame.
///
/// # Errors
/// [`Error::TooLarge`] if the output exceeds `limit`, and [`Error::Malformed`] if some client could not read the
/// payload.
pub fn decompress_strict(codec: Compression, payload: &[u8], limit: usize) -> Result<Vec<u8>, Error> {
    let mut out = Vec::new();
    match codec {
        Compression::None => append(&mut out, payload, limit)?,
        Compression::Gzip => gzip(payload, &mut out, limit)?,
        Compression::Snappy => snappy(payload, &mut out, limit)?,
        Compression::Lz4 => lz4(payload, &mut out, limit)?,
        Compression::Zstd => zstd(payload, &mut out, limit)?,
    }
    Ok(out)
}

/// Decodes one gzip member (RFC 1952), with zlib's checks of the header, CRC-32 and length.
fn gzip(payload: &[u8], out: &mut Vec<u8>, limit: usize) -> Result<(), Error> {
    const WINDOW_BITS: u8 = 15;
    let mut inflate = Decompress::new_gzip(WINDOW_BITS);
    let mut chunk = [0; 16 * 1024];
    loop {
        let (read, written) = (inflate.total_in(), inflate.total_out());
        let rest = &payload[to_usize(read)..];
        let status = inflate.decompress(rest, &mut chunk, FlushDecompress::None).map_err(malformed)?;
        append(out, &chunk[..to_usize(inflate.total_out() - written)], limit)?;
        match status {
            Status::StreamEnd => break,
            Status::Ok | Status::BufError if (inflate.total_in(), inflate.total_out()) == (read, written) => {
                return Err(malformed("the gzip member is truncated"));
            }
            Status::Ok | Status::BufError => {}
        }
    }
    check_no_trailing_bytes(to_usize(inflate.total_in()), payload)
}

fn to_usize(total: u64) -> usize {
    usize::try_from(total).expect("the size of an in-memory buffer fits a usize")
}

fn check_no_trailing_bytes(read: usize, payload: &[u8]) -> Result<(), Error> {
    if read == payload.len() { Ok(()) } else { Err(malformed("trailing bytes after the frame")) }
}

/// Decodes a raw block, or one version 1 Xerial stream.
fn snappy(payload: &[u8], out: &mut Vec<u8>, limit: usize) -> Result<(), Error> {
    if !payload.starts_with(&XERIAL_MAGIC) {
        return snappy_block(payload, out, limit);
    }
    let (head, mut rest) =
        payload.split_at_checked(XERIAL_HEADER_BYTES).ok_or_else(|| malformed("the snappy framing is truncated"))?;
    if head[XERIAL_MAGIC.len()..] != [0, 0, 0, 1, 0, 0, 0, 1] || rest.is_empty() {
        return Err(malformed("the Xerial stream has an unsupported version or no blocks"));
    }
    while !rest.is_empty() {
        let (len, after) = rest.split_first_chunk().ok_or_else(|| malformed("the snappy framing is truncated"))?;
        let len = usize::try_from(u32::from_be_bytes(*len)).unwrap_or(usize::MAX);
        let (block, after) = after.split_at_checked(len).ok_or_else(|| malformed("a snappy block is truncated"))?;
        let before = out.len();
        snappy_block(block, out, limit)?;
        if out.len() == before {
            return Err(malformed("a snappy block is empty"));
        }
        rest = after;
    }
    Ok(())
}

/// A cursor over the parts of a frame.
struct Cursor<'a>(&'a [u8]);

impl<'a> Cursor<'a> {
    fn take(&mut self, len: usize) -> Result<&'a [u8], Error> {
        let (part, rest) = self.0.split_at_checked(len).ok_or_else(|| malformed("the LZ4 frame is truncated"))?;
        self.0 = rest;
        Ok(part)
    }

    fn u8(&mut self) -> Result<u8, Error> {
        Ok(self.take(1)?[0])
    }

    fn u32(&mut self) -> Result<u32, Error> {
        let bytes = self.take(4)?;
        Ok(u32::from_le_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]))
    }

    fn u64(&mut self) -> Result<u64, Error> {
        Ok(u64::from(self.u32()?) | u64::from(self.u32()?) << 32)
    }
}

fn xxh32(bytes: &[u8]) -> u32 {
    twox_hash::XxHash32::oneshot(0, bytes)
}

fn verify_checksum(expected: u32, bytes: &[u8]) -> Result<(), Error> {
    if xxh32(bytes) == expected { Ok(()) } else { Err(malformed("LZ4 checksum mismatch")) }
}

const LZ4_MAGIC: u32 = 0x184D_2204;
/// The bits of the frame descriptor's FLG byte. The version must be 1.
const LZ4_VERSION: u8 = 0b1100_0000;
const LZ4_VERSION_1: u8 = 0b0100_0000;
const LZ4_INDEPENDENT: u8 = 0b0010_0000;
const LZ4_BLOCK_SUM: u8 = 0b0001_0000;
const LZ4_SIZE: u8 = 0b0000_1000;
const LZ4_CONTENT_SUM: u8 = 0b0000_0100;
/// The reserved bit and the dictionary bit. No client uses dictionaries.
const LZ4_RESERVED: u8 = 0b0000_0011;
/// A block whose length has this bit is not compressed.
const LZ4_STORED: u32 = 1 << 31;

/// Decodes one frame (LZ4 frame format 1.6) that both `LZ4F_decompress` and Java's `Lz4BlockInputStream` accept.
fn lz4(payload: &[u8], out: &mut Vec<u8>, limit: usize) -> Result<(), Error> {
    let mut cursor = Cursor(payload);
    if cursor.u32()? != LZ4_MAGIC {
        return Err(malformed("not an LZ4 frame"));
    }
    let head = cursor.0;
    let (flags, sizes) = (cursor.u8()?, cursor.u8()?);
    if flags & LZ4_VERSION != LZ4_VERSION_1 || flags & LZ4_RESERVED != 0 || flags & LZ4_INDEPENDENT == 0 {
        return Err(malformed("the LZ4 frame has an unsupported version, linked blocks or a dictionary"));
    }
    let block_bytes_max = match sizes {
        0x40 => 64 << 10,
        0x50 => 256 << 10,
        0x60 => 1 << 20,
        0x70 => 4 << 20,
        _ => return Err(malformed("the LZ4 frame has an unknown block size")),
    };
    let content_bytes = if flags & LZ4_SIZE != 0 { Some(cursor.u64()?) } else { None };
    let descriptor = &head[..head.len() - cursor.0.len()];
    if cursor.u8()? != (xxh32(descriptor) >> 8) as u8 {
        return Err(malformed("LZ4 header checksum mismatch"));
    }
    loop {
        let len = cursor.u32()?;
        if len == 0 {
            break;
        }
        let block = cursor.take((len & !LZ4_STORED) as usize)?;
        if block.is_empty() || block.len() > block_bytes_max {
            return Err(malformed("an LZ4 block is empty or too long"));
        }
        if flags & LZ4_BLOCK_SUM != 0 {
            verify_checksum(cursor.u32()?, block)?;
        }
        if len & LZ4_STORED != 0 {
            append(out, block, limit)?;
        } else {
            lz4_block(block, block_bytes_max, out, limit)?;
        }
    }
    if flags & LZ4_CONTENT_SUM != 0 {
        verify_checksum(cursor.u32()?, out)?;
    }
    if content_bytes.is_some_and(|bytes| bytes != out.len() as u64) {
        return Err(malformed("the LZ4 content size does not match the header"));
    }
    check_no_trailing_bytes(payload.len() - cursor.0.len(), payload)
}

fn lz4_block(block: &[u8], block_bytes_max: usize, out: &mut Vec<u8>, limit: usize) -> Result<(), Error> {
    let content = lz4_sequences(block).filter(|bytes| *bytes <= block_bytes_max);
    let bytes = content.ok_or_else(|| malformed("an LZ4 block has invalid sequences"))?;
    if bytes > limit - out.len() {
        return Err(Error::TooLarge(limit));
    }
    let before = out.len();
    out.resize(before + bytes, 0);
    let written = lz4_flex::block::decompress_into(block, &mut out[before..]).map_err(malformed)?;
    if written == bytes { Ok(()) } else { Err(malformed("the size of an LZ4 block does not match its sequences")) }
}

/// Returns the decompressed size of a block, or `None` if its sequences are invalid.
///
/// The last sequence must contain only literals, and at least five unless it is the only sequence. The reference
/// decoder requires this (LZ4 block format, end of block conditions).
fn lz4_sequences(block: &[u8]) -> Option<usize> {
    const LAST_LITERALS_MIN: usize = 5;
    const MATCH_MIN: usize = 4;
    let (mut at, mut bytes) = (0, 0_usize);
    let read_length = |nibble: u8, at: &mut usize| {
        let mut len = usize::from(nibble);
        let mut more = nibble == 15;
        while more {
            let byte = *block.get(*at)?;
            *at += 1;
            len = len.checked_add(usize::from(byte))?;
            more = byte == 255;
        }
        Some(len)
    };
    loop {
        let token = *block.get(at)?;
        at += 1;
        let literals = read_length(token >> 4, &mut at)?;
        at = at.checked_add(literals).filter(|at| *at <= block.len())?;
        bytes = bytes.checked_add(literals)?;
        if at == block.len() {
            return (literals == bytes || literals >= LAST_LITERALS_MIN).then_some(bytes);
        }
        let offset = usize::from(u16::from_le_bytes([*block.get(at)?, *block.get(at + 1)?]));
        at += 2;
        if offset == 0 || offset > bytes {
            return None;
        }
        bytes = bytes.checked_add(MATCH_MIN)?.checked_add(read_length(token & 15, &mut at)?)?;
    }
}

const ZSTD_MAGIC: [u8; 4] = 0xFD2F_B528_u32.to_le_bytes();
/// The largest window that the Java and Go clients accept.
const ZSTD_WINDOW_MAX: u64 = 1 << 27;

/// Decodes one frame (RFC 8878). Skippable frames are rejected.
fn zstd(payload: &[u8], out: &mut Vec<u8>, limit: usize) -> Result<(), Error> {
    let frame =
        payload.strip_prefix(&ZSTD_MAGIC).and_then(Frame::parse).ok_or_else(|| malformed("not a zstd frame"))?;
    if frame.window > ZSTD_WINDOW_MAX {
        return Err(malformed("the zstd window exceeds 128 MiB"));
    }
    // The reference decoder skips some checks if it gets a whole frame at once, so it gets the first byte separately.
    let (first, rest) = payload.split_at(1);
    let mut decoder = zstd::Decoder::with_buffer(first.chain(rest)).map_err(malformed)?.single_frame();
    read_bounded(&mut decoder, out, limit)?;
    let (_, unread) = decoder.finish().into_inner();
    check_no_trailing_bytes(payload.len() - unread.len(), payload)?;
    if out.len() as u64 > frame.window && frame.longest_offset().is_none_or(|offset| offset > frame.window) {
        return Err(malformed("a zstd match starts before the window"));
    }
    Ok(())
}
