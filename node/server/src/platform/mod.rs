//! The system calls of the node that differ between operating systems.
//!
//! Both implementations give the same durability, and read each other's data directories. The one for Linux is faster.
//! The portable one also runs on Linux if the variable `TIDELOG_TEST_PORTABLE_IO` is set, so that tests cover it.
//!
//! A single file needs no call from here: on macOS, `File::sync_data` and `File::sync_all` use `F_FULLFSYNC`, which
//! flushes the drive's cache. `fsync` and `O_DSYNC` do not do that there.

#[cfg(target_os = "linux")]
mod linux;
mod portable;

use std::fs::File;
use std::io;
use std::num::NonZeroU64;
use std::ops::Range;

use memmap2::MmapMut;

/// Returns the implementation that this process uses.
pub(crate) fn platform() -> &'static dyn Platform {
    #[cfg(target_os = "linux")]
    {
        use std::sync::LazyLock;
        static IS_PORTABLE: LazyLock<bool> = LazyLock::new(|| std::env::var_os("TIDELOG_TEST_PORTABLE_IO").is_some());
        if !*IS_PORTABLE {
            return &linux::Linux;
        }
    }
    &portable::Portable
}

/// The methods with a body are optimizations, or concern only the file systems of Linux.
pub(crate) trait Platform {
    /// Allocates a range, and extends the file if it is shorter. Returns false if the caller must write zeros instead.
    fn allocate(&self, file: &File, range: Range<u64>) -> io::Result<bool>;

    /// Frees the space of a range without changing the file's length.
    ///
    /// # Errors
    ///
    /// [`io::ErrorKind::Unsupported`] if the file system has no holes. The file is unchanged then.
    fn punch_hole(&self, file: &File, range: &Range<u64>) -> io::Result<()>;

    /// Includes a file in the next [`Self::sync_staged`].
    fn stage_sync(&self, file: &File) -> io::Result<()>;

    /// Makes a directory and its staged files durable, which is cheaper than syncing many files one by one.
    fn sync_staged(&self, directory: &File) -> io::Result<()>;

    /// Whether this process ignores SIGHUP. Returns false if that cannot be determined.
    fn is_hangup_ignored(&self) -> bool;

    /// Returns the flags that open a file for direct I/O, if there are any. With `is_durable`, each write is durable
    /// when it returns.
    fn direct_flags(&self, _is_durable: bool) -> Option<i32> {
        None
    }

    /// Starts loading a range into the page cache.
    fn prefetch(&self, _file: &File, _at: u64, _len: NonZeroU64) {}

    /// Reads as much as is possible without waiting for the disk, and returns that length.
    fn read_cached(&self, _file: &File, _buffers: &mut [io::IoSliceMut<'_>], _at: u64) -> usize {
        0
    }

    /// Turns off the kernel's readahead for this handle.
    fn disable_readahead(&self, _file: &File) {}

    /// Drops the clean pages of a file from the page cache.
    fn evict(&self, _file: &File) {}

    /// Backs a mapping with huge pages if the kernel allows it.
    fn use_huge_pages(&self, _memory: &MmapMut) {}

    /// Whether a file is on btrfs.
    fn is_btrfs(&self, _file: &File) -> bool {
        false
    }

    /// Whether a file or directory is on btrfs, and lacks the attribute `No_COW`.
    fn copies_on_write(&self, _file: &File) -> bool {
        false
    }

    /// On btrfs, makes the files that are created in `directory` from now on be overwritten in place.
    fn disable_copy_on_write(&self, _directory: &File) -> io::Result<()> {
        Ok(())
    }

    /// Tries to give the first `len` bytes of a file blocks that no copy shares.
    fn unshare(&self, _file: &File, _len: u64) {}
}
