//! Direct I/O through reusable aligned buffers.
//!
//! A journal block written with `O_DIRECT | O_DSYNC` over already written extents takes a single device command. This
//! avoids a copy in the page cache, writeback that stalls the next block, and a commit of the file system's journal.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use bytes::Bytes;
use memmap2::MmapMut;
use tidelog_protocol::limits::JOURNAL_BLOCK_BYTES_MAX;

use crate::platform::platform;

/// The alignment that `O_DIRECT` requires of memory, offsets and lengths. The page size satisfies every device.
pub(super) const ALIGNMENT: u64 = 4096;

/// Zeros are also written in chunks of this size, so that a journal block does not queue behind them for long.
const SMALL_BYTES: usize = 128 * 1024;
/// A journal sync also waits for the zeros in the device's write cache, so they are synced in steps of this size.
const UNSYNCED_ZEROS_BYTES: u64 = 1024 * 1024;
const LARGE_BYTES: usize = JOURNAL_BLOCK_BYTES_MAX as usize;
const HUGE_PAGE_BYTES: usize = 2 * 1024 * 1024;

/// Aligned buffers, each allocated on first use.
#[derive(Debug, Default)]
pub(super) struct DirectBuffer {
    small: Option<MmapMut>,
    /// Uses transparent huge pages if the kernel allows it. A device request has a limited number of memory segments,
    /// and with ordinary pages each 4 KiB can take one.
    large: Option<MmapMut>,
}

impl DirectBuffer {
    fn small(&mut self) -> io::Result<&mut [u8]> {
        let memory = self.small.take().map_or_else(|| MmapMut::map_anon(SMALL_BYTES), Ok)?;
        Ok(self.small.insert(memory))
    }

    fn large(&mut self) -> io::Result<&mut [u8]> {
        let map = || MmapMut::map_anon(LARGE_BYTES + HUGE_PAGE_BYTES).inspect(|it| platform().use_huge_pages(it));
        let memory = self.large.take().map_or_else(map, Ok)?;
        let skip = memory.as_ptr().align_offset(HUGE_PAGE_BYTES);
        Ok(&mut self.large.insert(memory)[skip..skip + LARGE_BYTES])
    }

    /// Writes the slices contiguously at offset `at`. Both `at` and the total length must be aligned.
    pub(super) fn write(&mut self, file: &File, mut at: u64, slices: &[Bytes]) -> io::Result<()> {
        let is_small = slices.iter().map(Bytes::len).sum::<usize>() <= SMALL_BYTES;
        let buffer = if is_small { self.small() } else { self.large() }?;
        let mut filled = 0;
        for mut rest in slices.iter().map(|slice| &slice[..]) {
            while !rest.is_empty() {
                if filled == buffer.len() {
                    file.write_all_at(buffer, at)?;
                    at += std::mem::take(&mut filled) as u64;
                }
                let count = rest.len().min(buffer.len() - filled);
                buffer[filled..filled + count].copy_from_slice(&rest[..count]);
                (rest, filled) = (&rest[count..], filled + count);
            }
        }
        file.write_all_at(&buffer[..filled], at)
    }

    /// Writes zeros over `[from, to)`. Both must be aligned.
    pub(super) fn write_zeros(&mut self, file: &File, from: u64, to: u64) -> io::Result<()> {
        let buffer = self.small()?;
        buffer.fill(0);
        for at in (from..to).step_by(SMALL_BYTES) {
            if at > from && (at - from).is_multiple_of(UNSYNCED_ZEROS_BYTES) {
                file.sync_data()?;
            }
            file.write_all_at(&buffer[..(to - at).min(SMALL_BYTES as u64) as usize], at)?;
        }
        Ok(())
    }
}

/// Whether a range is aligned for direct I/O.
pub(super) fn is_aligned(at: u64, length: u64) -> bool {
    at.is_multiple_of(ALIGNMENT) && length.is_multiple_of(ALIGNMENT)
}
