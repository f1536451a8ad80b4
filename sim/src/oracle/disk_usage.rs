//! Bounds on a broker's disk usage, checked against the number and length of the files on the simulated disk.
//!
//! The bounds are restated here so that they are independent of the broker's code. The broker supplies only the bytes
//! written to each file and the number of journal files that it still needs. Each function describes the first excess
//! that it finds. The caller decides whether the broker is idle.

use std::collections::BTreeMap;

use tidelog_core::broker::{DiskUsage, Settings};
use tidelog_core::id::{FileId, FileKind};

use crate::scenario::SECOND;

/// A formation file holds one record of a few hundred bytes.
const FORMATION_BYTES_MAX: u64 = 4096;
/// Formation files are written alternately.
const FORMATION_FILES: usize = 2;
/// Extra files that a busy journal may have: one being opened, one released by that, the next one, the spares, and
/// former spares that have become too short.
const EXTRA_JOURNAL_FILES: u64 = 3 + 2 * SPARES;
/// Short journal files that are kept for restarts.
const SPARES: u64 = 2;

/// Time after which a broker with a fast disk has truncated the oversized files that it found at startup, in
/// microseconds.
pub(crate) const SETTLED: u64 = 3 * SECOND;
/// Time without journal writes after which a broker has shrunk its journal to the idle size, in microseconds.
pub(crate) const IDLE_AFTER: u64 = 2 * SECOND;

/// The length of each file on a disk.
pub(crate) type Lengths = BTreeMap<FileId, u64>;

fn of_kind(lengths: &Lengths, kind: FileKind) -> impl Iterator<Item = (FileId, u64)> + '_ {
    lengths.iter().filter(move |(file, _)| file.kind() == kind).map(|(file, len)| (*file, *len))
}

/// Returns the largest allowed length of an active file with `written` bytes. Preallocation first doubles the file,
/// then grows it in fixed steps, and may be one step ahead.
fn preallocated_max(written: u64, settings: &Settings) -> u64 {
    let step = settings.segment_allocate_bytes;
    (written.saturating_mul(4)).min(written + 2 * step).max(2 * settings.segment_allocate_bytes_first)
}

/// Checks the log files of an idle broker: a sealed file has no unused space, and an active file only its
/// preallocation.
pub(crate) fn check_idle_logs(lengths: &Lengths, reported: &DiskUsage, settings: &Settings) -> Option<String> {
    reported.written.iter().find_map(|(file, written, grows)| {
        let len = lengths.get(file)?;
        let limit = if *grows { preallocated_max(*written, settings) } else { *written };
        (*len > limit).then(|| format!("{file} is {len} bytes long but holds only {written} bytes of data"))
    })
}

/// Checks the log files of a busy broker, which may not have truncated its sealed files yet.
pub(crate) fn check_busy_logs(lengths: &Lengths, reported: &DiskUsage, settings: &Settings) -> Option<String> {
    reported.written.iter().find_map(|(file, written, _)| {
        let len = lengths.get(file).filter(|len| **len > preallocated_max(*written, settings))?;
        Some(format!("{file} is {len} bytes long but holds only {written} bytes of data"))
    })
}

/// Checks the journal of a broker that has been idle for seconds.
pub(crate) fn check_idle_journal(lengths: &Lengths, reported: &DiskUsage, settings: &Settings) -> Option<String> {
    let files = of_kind(lengths, FileKind::Journal);
    let (count, bytes, longest) = files.fold((0, 0, 0), |(count, bytes, longest): (u64, u64, u64), (_, len)| {
        (count + 1, bytes + len, longest.max(len))
    });
    if count > reported.journal_files + SPARES + 1 {
        return Some(format!(
            "its journal has {count} files but needs only {}, plus {SPARES} spares and the next file",
            reported.journal_files
        ));
    }
    // The next file comes on top of the idle size. A large block makes a file large, and a large base record makes the
    // spares large.
    let limit = settings.journal_rest_bytes.max((SPARES + 1) * longest) + settings.journal_file_bytes;
    (bytes > limit).then(|| format!("its idle journal takes {bytes} bytes; the limit is {limit}"))
}

/// Checks the journal of a busy broker that has needed at most `needed` files at a time on this disk.
pub(crate) fn check_busy_journal(lengths: &Lengths, needed: u64) -> Option<String> {
    let count = of_kind(lengths, FileKind::Journal).count() as u64;
    let limit = needed + EXTRA_JOURNAL_FILES;
    (count > limit).then(|| format!("its journal has {count} files but never needed more than {needed}"))
}

/// Checks the formation files while none is being written.
pub(crate) fn check_formation_files(lengths: &Lengths) -> Option<String> {
    let files: Vec<(FileId, u64)> = of_kind(lengths, FileKind::Formation).collect();
    if files.len() > FORMATION_FILES {
        return Some(format!("it has {} formation files", files.len()));
    }
    let (file, len) = files.into_iter().find(|(_, len)| *len > FORMATION_BYTES_MAX)?;
    Some(format!("{file} is {len} bytes long"))
}
