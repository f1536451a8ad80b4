//! Reads ranges of files through the page cache.

use std::fs::File;
use std::io::{self, IoSliceMut};
use std::num::NonZeroU64;
use std::os::unix::fs::FileExt;

use bytes::Bytes;
use tidelog_broker::disk::{DiskCommand, DiskError, FileRange};
use tidelog_protocol::id::{FileId, FileKind};

use super::files::{Files, file_error};
use crate::platform::platform;

/// Longer reads are announced with `fadvise`, so that the kernel fetches the whole range at once.
const READAHEAD_THRESHOLD_BYTES: u64 = 1024 * 1024;
/// The largest gap within a span. Reading this much more takes an SSD about as long as another operation.
const SPAN_GAP_BYTES_MAX: u64 = 40 * 1024;
/// A span stops growing at this size.
const SPAN_BYTES: u64 = 1024 * 1024;
/// The kernel loads only as much for one announcement as the disk's settings allow, which can be little more than
/// this.
const ANNOUNCED_BYTES_MIN: u64 = 120 * 1024;
/// Ranges with at most this gap, such as the adjacent entries of a journal block, are read in one system call.
const READ_GAP_BYTES_MAX: usize = 512;
/// The most ranges in one system call.
const READ_RANGES_MAX: usize = 32;
/// The most memory that a read reserves before it knows how much of its ranges exists.
const RESERVE_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// The result of a read while it grows. The bytes after `filled` are left over from earlier reads.
struct Buffer {
    bytes: Vec<u8>,
    filled: usize,
}

impl Buffer {
    fn new(files: &Files, expected: u64) -> Self {
        Self { bytes: files.pool.read_buffer(expected.min(RESERVE_BYTES_MAX) as usize), filled: 0 }
    }

    fn finish(mut self) -> Bytes {
        self.bytes.truncate(self.filled);
        // The result of a read beyond the end of its file would otherwise hold far more memory than its length.
        if self.filled < self.bytes.capacity() / 2 {
            self.bytes.shrink_to_fit();
        }
        self.bytes.into()
    }
}

/// Reads a range, or as much of it as the file has.
pub(super) fn read(files: &Files, range: FileRange) -> Result<Bytes, DiskError> {
    let mut bytes = Buffer::new(files, range.len);
    let result = files.get(range.file).and_then(|open| {
        append(&open, &range, &mut bytes, &mut || {
            if range.len > READAHEAD_THRESHOLD_BYTES {
                announce(&open, &range);
            }
        })
    });
    result.map(|_| bytes.finish()).map_err(|error| file_error("reading", range.file, &error))
}

/// Returns the ranges concatenated, ending with the first one that is cut short by the end of its file.
pub(super) fn read_ranges(files: &Files, ranges: &[FileRange]) -> Result<Bytes, DiskError> {
    // In a bulk file, the kernel's readahead would load the batches of other partitions.
    let open = |file: FileId| if file.is_bulk() { files.get_random(file) } else { files.get(file) };
    let total = ranges.iter().fold(0_u64, |total, range| total.saturating_add(range.len));
    let mut bytes = Buffer::new(files, total);
    let mut is_announced = false;
    let mut nth = 0;
    while let Some(range) = ranges.get(nth) {
        let pairs = ranges[nth..].windows(2).take(READ_RANGES_MAX - 1);
        let neighbours = &ranges[nth..][..1 + pairs.take_while(|pair| gap(&pair[0], &pair[1]).is_some()).count()];
        if neighbours.len() > 1 && open(range.file).is_ok_and(|open| append_cached(&open, neighbours, &mut bytes)) {
            nth += neighbours.len();
            continue;
        }
        // At the first range that must wait for the disk, announce the others, so that it works on them in parallel.
        let mut announce_rest = || {
            if !std::mem::replace(&mut is_announced, true) {
                for span in spans(ranges[nth..].iter().filter(|range| range.file.is_bulk())) {
                    open(span.file).iter().for_each(|open| announce_span(open, &span));
                }
            }
        };
        let is_complete = open(range.file).and_then(|open| append(&open, range, &mut bytes, &mut announce_rest));
        if !is_complete.map_err(|error| file_error("reading", range.file, &error))? {
            break;
        }
        nth += 1;
    }
    Ok(bytes.finish())
}

/// Returns the number of bytes between two ranges, if the second follows closely in the same file.
fn gap(first: &FileRange, second: &FileRange) -> Option<usize> {
    let gap = usize::try_from(second.at.checked_sub(first.at)?.checked_sub(first.len)?).ok()?;
    (first.file == second.file && gap <= READ_GAP_BYTES_MAX).then_some(gap)
}

/// Appends ranges with short gaps to `buffer`. Returns false, and appends nothing, unless all are in the page cache.
fn append_cached(file: &File, ranges: &[FileRange], buffer: &mut Buffer) -> bool {
    let mut skipped = vec![0; ranges.len() * READ_GAP_BYTES_MAX];
    let mut rest = &mut buffer.bytes[buffer.filled..];
    let mut slices = Vec::with_capacity(2 * ranges.len());
    for ((nth, range), skipped) in ranges.iter().enumerate().zip(skipped.chunks_mut(READ_GAP_BYTES_MAX)) {
        let Some(bytes) = usize::try_from(range.len).ok().and_then(|len| rest.split_off_mut(..len)) else {
            return false;
        };
        let gap = ranges.get(nth + 1).and_then(|next| gap(range, next)).unwrap_or(0);
        slices.extend([IoSliceMut::new(bytes), IoSliceMut::new(&mut skipped[..gap])]);
    }
    let wanted: usize = slices.iter().map(|slice| slice.len()).sum();
    let is_complete = platform().read_cached(file, &mut slices, ranges[0].at) == wanted;
    if is_complete {
        buffer.filled += ranges.iter().map(|range| range.len as usize).sum::<usize>();
    }
    is_complete
}

/// Returns the ranges to prefetch for a command.
pub(super) fn upcoming(command: &DiskCommand) -> Vec<FileRange> {
    match *command {
        DiskCommand::ReadRanges { ref prefetch, .. } => prefetch.clone(),
        // The kernel's own readahead is usually shorter than one such read.
        DiskCommand::Read { file, at, len } if file.kind() == FileKind::Segment && len > READAHEAD_THRESHOLD_BYTES => {
            vec![FileRange::new(file, at.saturating_add(len), len)]
        }
        _ => Vec::new(),
    }
}

/// Starts loading ranges. They come from the reads of any partitions, and are joined where possible.
pub(super) fn prefetch(files: &Files, mut ranges: Vec<FileRange>) {
    ranges.sort_unstable_by_key(|range| (range.file, range.at));
    for of_file in ranges.chunk_by(|first, second| first.file == second.file) {
        // The file may be removed at any time, and a cached handle would then keep its space.
        if let Ok(open) = files.open_uncached(of_file[0].file) {
            spans(of_file.iter()).iter().for_each(|span| announce_span(&open, span));
        }
    }
}

/// Joins the ranges that overlap or nearly touch, so that the disk reads them in one operation.
fn spans<'a>(ranges: impl Iterator<Item = &'a FileRange>) -> Vec<FileRange> {
    let mut spans: Vec<FileRange> = Vec::new();
    for range in ranges {
        let gap = |last: &FileRange| Some(range.at.checked_sub(last.at)?.saturating_sub(last.len));
        match spans.last_mut() {
            Some(last)
                if last.file == range.file
                    && last.len < SPAN_BYTES
                    && gap(last).is_some_and(|gap| gap <= SPAN_GAP_BYTES_MAX) =>
            {
                last.len = last.len.max((range.at - last.at).saturating_add(range.len));
            }
            Some(_) | None => spans.push(*range),
        }
    }
    spans
}

/// Starts loading a span in few disk operations, and then any parts of it that the kernel has left out.
fn announce_span(file: &File, span: &FileRange) {
    announce(file, span);
    for skip in (ANNOUNCED_BYTES_MIN..span.len.min(2 * SPAN_BYTES)).step_by(ANNOUNCED_BYTES_MIN as usize) {
        let len = (span.len - skip).min(ANNOUNCED_BYTES_MIN);
        announce(file, &FileRange::new(span.file, span.at.saturating_add(skip), len));
    }
}

/// Starts loading a range into the page cache.
fn announce(file: &File, range: &FileRange) {
    if let Some(len) = NonZeroU64::new(range.len) {
        platform().prefetch(file, range.at, len);
    }
}

/// Appends a range of `file` to `buffer`. Returns false if the file ends before the range does. Calls `on_miss` before
/// it waits for the disk.
fn append(file: &File, range: &FileRange, buffer: &mut Buffer, on_miss: &mut dyn FnMut()) -> io::Result<bool> {
    // The file's length only limits the memory, which is not worth a system call for a short range.
    let is_short = range.len <= ANNOUNCED_BYTES_MIN && i64::try_from(range.at.saturating_add(range.len)).is_ok();
    let available = if is_short { range.len } else { range.len.min(file.metadata()?.len().saturating_sub(range.at)) };
    let wanted = usize::try_from(available).map_err(io::Error::other)?;
    let end = buffer.filled + wanted;
    buffer.bytes.resize(end.max(buffer.bytes.len()), 0);
    let bytes = &mut buffer.bytes[buffer.filled..end];
    let mut filled = platform().read_cached(file, &mut [IoSliceMut::new(bytes)], range.at);
    if filled < wanted {
        on_miss();
    }
    while filled < wanted {
        match file.read_at(&mut bytes[filled..], range.at + filled as u64) {
            Ok(0) => break,
            Ok(more) => filled += more,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    buffer.filled += filled;
    Ok(filled as u64 == range.len)
}

#[cfg(test)]
mod tests {
    use tidelog_protocol::id::FileIds;

    use super::*;

    #[test]
    fn only_close_ranges_of_one_file_are_joined() {
        let mut ids = FileIds::new(1);
        let first = ids.mint_bulk();
        let second = ids.mint_bulk();
        let ranges = [(first, 0), (first, 500), (first, 5_000), (first, 50_000), (second, 51_000), (second, 0)];
        let ranges = ranges.map(|(file, at)| FileRange::new(file, at, 1_000));
        assert_eq!(spans(ranges.iter()), [FileRange::new(first, 0, 6_000), ranges[3], ranges[4], ranges[5]]);
    }

    #[test]
    fn neighbouring_ranges_are_read_without_their_gaps() {
        let folder = tidelog_testkit::Scratch::new();
        let file = FileIds::new(1).mint_bulk();
        let content: Vec<u8> = (0..50_000_u32).map(|at| (at % 251) as u8).collect();
        std::fs::write(folder.path().join(file.name()), &content).unwrap();
        let files = Files::open(folder.path(), 4).unwrap();
        let mut ranges: Vec<_> = (0..40).map(|nth| FileRange::new(file, 1_000 * nth, 1_000 - nth)).collect();
        ranges.extend([(45_000, 100), (49_800, 100), (49_950, 100)].map(|(at, len)| FileRange::new(file, at, len)));
        let expected = ranges.iter().flat_map(|it| content.iter().skip(it.at as usize).take(it.len as usize));
        assert_eq!(read_ranges(&files, &ranges).unwrap(), expected.copied().collect::<Vec<_>>());
    }
}
