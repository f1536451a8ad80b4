//! The implementation for Linux. Errors of calls that are only hints are ignored.

use std::fs::{self, File};
use std::io::{self, IoSliceMut};
use std::num::NonZeroU64;
use std::ops::Range;

use memmap2::MmapMut;
use rustix::fs::{Advice, FallocateFlags, IFlags, OFlags, fadvise, ioctl_getflags, ioctl_setflags};
use rustix::io::{Errno, ReadWriteFlags, preadv2, retry_on_intr};

use super::Platform;

const BTRFS_MAGIC: u32 = 0x9123_683e;

pub(super) struct Linux;

fn fallocate(file: &File, flags: FallocateFlags, range: &Range<u64>) -> Result<(), Errno> {
    retry_on_intr(|| rustix::fs::fallocate(file, flags, range.start, range.end - range.start))
}

impl Platform for Linux {
    fn allocate(&self, file: &File, range: Range<u64>) -> io::Result<bool> {
        match fallocate(file, FallocateFlags::empty(), &range) {
            Ok(()) => Ok(true),
            Err(Errno::OPNOTSUPP) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    fn punch_hole(&self, file: &File, range: &Range<u64>) -> io::Result<()> {
        match fallocate(file, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, range) {
            Err(error @ Errno::OPNOTSUPP) => Err(io::Error::new(io::ErrorKind::Unsupported, io::Error::from(error))),
            result => Ok(result?),
        }
    }

    fn stage_sync(&self, _file: &File) -> io::Result<()> {
        // `syncfs` covers all files.
        Ok(())
    }

    fn sync_staged(&self, directory: &File) -> io::Result<()> {
        Ok(rustix::fs::syncfs(directory)?)
    }

    fn is_hangup_ignored(&self) -> bool {
        let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
        let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
        let ignored = ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
        // Bit 0 is signal 1, which is SIGHUP.
        ignored.is_some_and(|mask| mask & 1 == 1)
    }

    fn direct_flags(&self, is_durable: bool) -> Option<i32> {
        let flags = if is_durable { OFlags::DIRECT | OFlags::DSYNC } else { OFlags::DIRECT };
        Some(flags.bits().cast_signed())
    }

    fn prefetch(&self, file: &File, at: u64, len: NonZeroU64) {
        let _ = fadvise(file, at, Some(len), Advice::WillNeed);
    }

    fn read_cached(&self, file: &File, buffers: &mut [IoSliceMut<'_>], at: u64) -> usize {
        // The offset u64::MAX would select the file's own position.
        let at = at.min(u64::MAX - 1);
        preadv2(file, buffers, at, ReadWriteFlags::NOWAIT).unwrap_or(0)
    }

    fn disable_readahead(&self, file: &File) {
        let _ = fadvise(file, 0, None, Advice::Random);
    }

    fn evict(&self, file: &File) {
        let _ = fadvise(file, 0, None, Advice::DontNeed);
    }

    fn use_huge_pages(&self, memory: &MmapMut) {
        let _ = memory.advise(memmap2::Advice::HugePage);
    }

    fn is_btrfs(&self, file: &File) -> bool {
        let Ok(found) = rustix::fs::fstatfs(file) else { return false };
        // The field's type differs between architectures.
        i128::from(found.f_type) & i128::from(u32::MAX) == i128::from(BTRFS_MAGIC)
    }

    fn copies_on_write(&self, file: &File) -> bool {
        self.is_btrfs(file) && ioctl_getflags(file).is_ok_and(|flags| !flags.contains(IFlags::NOCOW))
    }

    fn disable_copy_on_write(&self, directory: &File) -> io::Result<()> {
        if self.copies_on_write(directory) {
            ioctl_setflags(directory, ioctl_getflags(directory)? | IFlags::NOCOW)?;
        }
        Ok(())
    }

    fn unshare(&self, file: &File, len: u64) {
        // Only XFS supports this, and it fails on a full disk even if nothing is shared.
        let _ = fallocate(file, FallocateFlags::UNSHARE_RANGE, &(0..len));
    }
}
