//! Makes allocated space writable on a full disk, as far as the file system allows.
//!
//! A write into an allocated file needs new space if the range is a hole, if it is shared with a copy, or if the file
//! system copies on write. Backup tools create the first two, and btrfs does the third unless a file has the attribute
//! `No_COW`. [`claim_files`] undoes all three for the files that a broker overwrites in order to start and to delete
//! data. For the remaining cases, such as snapshots, the **ballast** file gives up a piece whenever a write fails.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufReader, Read};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use tidelog_protocol::id::{FileId, FileKind};
use tidelog_protocol::rng::Rng;
use tidelog_service::durability::is_data_discarded;
use tidelog_tls::private::Audience;

use crate::platform::platform;

/// btrfs frees an extent only when no part of it is used, so files are allocated in extents of this size.
const EXTENT_BYTES: u64 = 1024 * 1024;
/// The same for bulk files, in which single batches are freed.
const BULK_EXTENT_BYTES: u64 = 128 * 1024;
/// The unit of `st_blocks`.
pub(super) const STAT_BLOCK_BYTES: u64 = 512;

const BALLAST: &str = "ballast";
const BALLAST_BYTES: u64 = 4 * 1024 * 1024;
const BALLAST_PIECE_BYTES: u64 = 256 * 1024;
/// The ballast takes at most the free space divided by this number.
const BALLAST_SHARE: u64 = 16;
/// The copy that replaces a file which btrfs would copy on write.
const REPLACEMENT: &str = "replacement.tmp";

/// Returns the most bytes to allocate with one system call.
pub(super) fn extent_bytes(file: FileId, is_btrfs: bool) -> u64 {
    match (is_btrfs, file.is_bulk()) {
        (false, _) => u64::MAX,
        (true, false) => EXTENT_BYTES,
        (true, true) => BULK_EXTENT_BYTES,
    }
}

/// Allocates the range `[from, to)` in steps of `extent_bytes`. Returns false if the file system cannot do that.
pub(crate) fn preallocate(file: &File, mut from: u64, to: u64, extent_bytes: u64) -> io::Result<bool> {
    while from < to {
        let len = (to - from).min(extent_bytes);
        if !platform().allocate(file, from..from + len)? {
            return Ok(false);
        }
        from += len;
    }
    Ok(true)
}

/// On btrfs, makes the files that are created in `directory` from now on be overwritten in place.
pub(crate) fn disable_copy_on_write(directory: &Path) -> io::Result<()> {
    platform().disable_copy_on_write(&File::open(directory)?)
}

fn is_recycled(file: FileId) -> bool {
    file.kind() == FileKind::Journal && !file.is_bulk()
}

/// Returns the lengths and paths of the files with a selected name, shortest first.
fn list(directory: &Path, is_selected: impl Fn(&str) -> bool) -> io::Result<Vec<(u64, PathBuf)>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_name().to_str().is_some_and(&is_selected) {
            files.push((entry.metadata()?.len(), entry.path()));
        }
    }
    files.sort_unstable();
    Ok(files)
}

/// Gives the journal files, the formation files and `others` space of their own. No file may be open. Tries all of
/// them, and returns the first error.
pub(crate) fn claim_files(directory: &Path, others: &[&str]) -> io::Result<()> {
    let is_overwritten = |file: FileId| is_recycled(file) || file.kind() == FileKind::Formation;
    // The short files come first, and are enough for a start.
    let files = list(directory, |name| others.contains(&name) || FileId::parse(name).is_some_and(is_overwritten))?;
    let can_replace = !platform().copies_on_write(&File::open(directory)?);
    let mut result = Ok(());
    for (len, path) in files.into_iter().filter(|(len, _)| *len > 0) {
        // An interrupted or failed replacement must not keep its space.
        let _ = fs::remove_file(directory.join(REPLACEMENT));
        result = result.and(claim(directory, &path, len, can_replace));
    }
    let _ = fs::remove_file(directory.join(REPLACEMENT));
    result
}

fn claim(directory: &Path, path: &Path, len: u64, can_replace: bool) -> io::Result<()> {
    let file = OpenOptions::new().read(true).write(true).open(path)?;
    if can_replace && platform().copies_on_write(&file) {
        return replace(directory, path, &file, len);
    }
    platform().unshare(&file, len);
    if file.metadata()?.blocks() * STAT_BLOCK_BYTES < len {
        preallocate(&file, 0, len, EXTENT_BYTES)?;
    }
    Ok(())
}

/// Replaces a file with a copy, because only an empty file can get the attribute `No_COW`.
fn replace(directory: &Path, path: &Path, file: &File, len: u64) -> io::Result<()> {
    let copy =
        Audience::of(directory).open(OpenOptions::new().write(true).create_new(true), &directory.join(REPLACEMENT))?;
    preallocate(&copy, 0, len, EXTENT_BYTES)?;
    // `io::copy` could share the extents instead.
    let mut buffer = vec![0; EXTENT_BYTES as usize];
    for at in (0..len).step_by(buffer.len()) {
        let chunk = &mut buffer[..(len - at).min(EXTENT_BYTES) as usize];
        file.read_exact_at(chunk, at)?;
        copy.write_all_at(chunk, at)?;
    }
    copy.sync_all()?;
    fs::rename(directory.join(REPLACEMENT), path)?;
    File::open(directory)?.sync_all()
}

/// Removes the longest journal file that takes space but holds only zeros, and returns whether there was one. This
/// substitutes for the ballast in a directory of an earlier release. No file may be open.
pub(crate) fn remove_unused_journal_file(directory: &Path) -> bool {
    let is_unused = |path: &Path| -> io::Result<bool> {
        let file = File::open(path)?;
        Ok(file.metadata()?.blocks() > 0 && BufReader::new(file).bytes().all(|byte| matches!(byte, Ok(0))))
    };
    let mut files = list(directory, |name| FileId::parse(name).is_some_and(is_recycled)).unwrap_or_default();
    files.reverse();
    let unused = files.into_iter().find(|(_, path)| is_unused(path).unwrap_or(false));
    unused.is_some_and(|(_, path)| fs::remove_file(path).is_ok())
}

/// Extends the ballast to its full size, or as far as `free` bytes of disk space allow.
pub(crate) fn fill_ballast(directory: &Path, free: u64) -> io::Result<()> {
    let path = directory.join(BALLAST);
    let len = fs::metadata(&path).map_or(0, |metadata| metadata.len());
    let wanted = BALLAST_BYTES.min(free / BALLAST_SHARE);
    let pieces = len / BALLAST_PIECE_BYTES..wanted / BALLAST_PIECE_BYTES;
    if pieces.is_empty() || is_data_discarded() {
        return Ok(());
    }
    let file = Audience::of(directory).open(OpenOptions::new().create(true).truncate(false).write(true), &path)?;
    // Zeros would not survive compression or a sparse copy.
    let mut rng = Rng::stream(0, &[]);
    let piece: Vec<u8> = (0..BALLAST_PIECE_BYTES / 8).flat_map(|_| rng.next_u64().to_le_bytes()).collect();
    for at in pieces.map(|nth| nth * BALLAST_PIECE_BYTES) {
        preallocate(&file, at, at + BALLAST_PIECE_BYTES, BALLAST_PIECE_BYTES)?;
        file.write_all_at(&piece, at)?;
    }
    file.sync_data()
}

/// Frees more than `bytes` of the ballast, or what is left of it. Returns whether anything was freed.
pub(crate) fn release_ballast(directory: &Path, bytes: u64) -> bool {
    let release = || -> io::Result<bool> {
        let file = OpenOptions::new().write(true).open(directory.join(BALLAST))?;
        let len = file.metadata()?.len();
        if len == 0 {
            return Ok(false);
        }
        file.set_len(len.saturating_sub(bytes + 1) / BALLAST_PIECE_BYTES * BALLAST_PIECE_BYTES)?;
        // Some file systems reuse the space only after a commit.
        let _ = file.sync_all();
        Ok(true)
    };
    release().unwrap_or(false)
}
