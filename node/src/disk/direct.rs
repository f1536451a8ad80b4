//! Direct I/O through a reusable aligned buffer.
//!
//! A journal block written with `O_DIRECT | O_DSYNC` over already written extents takes a single device command. This
//! avoids a copy in the page cache, writeback that stalls the next block, and a commit of the file system's journal.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use bytes::Bytes;
use tidelog_core::limits::JOURNAL_BLOCK_BYTES_MAX;

/// The alignment that `O_DIRECT` requires of memory, offsets and lengths. The page size satisfies every device.
pub(super) const ALIGNMENT: u64 = 4096;

const ALIGNMENT_BYTES: usize = ALIGNMENT as usize;
/// Zeros are written in chunks of this size, so that a journal block does not queue behind them for long.
const ZEROS_BYTES: u64 = 128 * 1024;
const BUFFER_BYTES: usize = JOURNAL_BLOCK_BYTES_MAX as usize;

/// An aligned buffer, allocated on first use.
#[derive(Debug, Default)]
pub(super) struct DirectBuffer {
    memory: Vec<u8>,
}

impl DirectBuffer {
    fn aligned(&mut self) -> &mut [u8] {
        if self.memory.is_empty() {
            self.memory = vec![0; BUFFER_BYTES + ALIGNMENT_BYTES];
        }
        let skip = self.memory.as_ptr().align_offset(ALIGNMENT_BYTES);
        &mut self.memory[skip..skip + BUFFER_BYTES]
    }

    /// Writes the slices contiguously at offset `at`. Both `at` and the total length must be aligned.
    pub(super) fn write(&mut self, file: &File, mut at: u64, slices: &[Bytes]) -> io::Result<()> {
        let buffer = self.aligned();
        let mut filled = 0;
        for slice in slices {
            let mut rest: &[u8] = slice;
            while !rest.is_empty() {
                let (now, later) = rest.split_at(rest.len().min(BUFFER_BYTES - filled));
                buffer[filled..filled + now.len()].copy_from_slice(now);
                filled += now.len();
                rest = later;
                if filled == BUFFER_BYTES {
                    file.write_all_at(buffer, at)?;
                    at += BUFFER_BYTES as u64;
                    filled = 0;
                }
            }
        }
        file.write_all_at(&buffer[..filled], at)
    }

    /// Writes zeros over `[from, to)`. Both must be aligned.
    pub(super) fn write_zeros(&mut self, file: &File, from: u64, to: u64) -> io::Result<()> {
        let buffer = self.aligned();
        buffer[..ZEROS_BYTES as usize].fill(0);
        let mut at = from;
        while at < to {
            let length = (to - at).min(ZEROS_BYTES);
            file.write_all_at(&buffer[..length as usize], at)?;
            at += length;
        }
        Ok(())
    }
}

/// Whether a range is aligned for direct I/O.
pub(super) fn is_aligned(at: u64, length: u64) -> bool {
    at.is_multiple_of(ALIGNMENT) && length.is_multiple_of(ALIGNMENT)
}
