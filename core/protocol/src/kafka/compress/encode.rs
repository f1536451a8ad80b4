//! The encoders. Each writes a single frame, which the strict decoder and every client library accept.

use std::io::{self, Write as _};
use std::ops::RangeInclusive;

use lz4::liblz4::BlockChecksum;
use lz4::{BlockMode, BlockSize, ContentChecksum};

use super::Compression;

/// The default levels of Kafka's clients and brokers (KIP-390).
const GZIP_LEVEL_DEFAULT: i32 = -1;
const LZ4_LEVEL_DEFAULT: i32 = 9;
const ZSTD_LEVEL_DEFAULT: i32 = 3;

/// A compression codec and the level at which it compresses.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Compressor {
    codec: Compression,
    level: i32,
}

impl Default for Compressor {
    /// Returns a compressor that leaves records uncompressed.
    fn default() -> Self {
        Self::new(Compression::None)
    }
}

impl Compressor {
    /// Creates a compressor with Kafka's default level for `codec`.
    pub const fn new(codec: Compression) -> Self {
        let level = match codec {
            Compression::None | Compression::Snappy => 0,
            Compression::Gzip => GZIP_LEVEL_DEFAULT,
            Compression::Lz4 => LZ4_LEVEL_DEFAULT,
            Compression::Zstd => ZSTD_LEVEL_DEFAULT,
        };
        Self { codec, level }
    }

    /// Returns the valid levels of the codec, or `None` if it has no levels.
    pub const fn levels(self) -> Option<RangeInclusive<i32>> {
        match self.codec {
            Compression::None | Compression::Snappy => None,
            Compression::Gzip => Some(-1..=9),
            Compression::Lz4 => Some(1..=17),
            Compression::Zstd => Some(-131_072..=22),
        }
    }

    /// Returns the compressor at another level, or `None` if `level` is not among [`Self::levels`].
    pub fn with_level(self, level: i32) -> Option<Self> {
        self.levels()?.contains(&level).then_some(Self { level, ..self })
    }

    /// The codec.
    pub const fn codec(self) -> Compression {
        self.codec
    }

    /// The level. It is 0 for a codec without levels.
    pub const fn level(self) -> i32 {
        self.level
    }

    /// Compresses `content`, which must be smaller than 2 GiB.
    pub(in crate::kafka) fn compress(self, content: Vec<u8>) -> Vec<u8> {
        let compressed = match self.codec {
            Compression::None => return content,
            Compression::Gzip => gzip(&content, self.level),
            Compression::Snappy => snap::raw::Encoder::new().compress_vec(&content).map_err(io::Error::other),
            Compression::Lz4 => lz4_frame(&content, self.level),
            Compression::Zstd => zstd::bulk::compress(&content, self.level),
        };
        compressed.expect("compressing into memory at a valid level cannot fail")
    }
}

fn gzip(content: &[u8], level: i32) -> io::Result<Vec<u8>> {
    let level = u32::try_from(level).map(flate2::Compression::new).unwrap_or_default();
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), level);
    encoder.write_all(content)?;
    encoder.finish()
}

/// Writes independent blocks of 64 KiB, as the Java client does. As in Kafka, the default level selects the fast
/// encoder and not the ninth level of the slow one.
fn lz4_frame(content: &[u8], level: i32) -> io::Result<Vec<u8>> {
    let mut encoder = lz4::EncoderBuilder::new()
        .level(if level == LZ4_LEVEL_DEFAULT { 0 } else { level.unsigned_abs() })
        .block_mode(BlockMode::Independent)
        .block_size(BlockSize::Max64KB)
        .block_checksum(BlockChecksum::NoBlockChecksum)
        .checksum(ContentChecksum::NoChecksum)
        .build(Vec::new())?;
    encoder.write_all(content)?;
    let (frame, finished) = encoder.finish();
    finished.map(|()| frame)
}
