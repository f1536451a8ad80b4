//! Bounds on a broker's disk usage, checked against the number and length of the files on the simulated disk.
//!
//! The bounds are restated here so that they are independent of the broker's code. The broker supplies only the bytes
//! written to each file and the number of journal files that it still needs. Each function describes the first excess
//! that it finds. The caller decides whether the broker is idle.

use std::collections::BTreeMap;

use tidelog_broker::broker::{DiskUsage, Settings};
use tidelog_properties::{Details, Subject};
use tidelog_protocol::id::{FileId, FileKind};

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

/// Leaves out bulk files, whose number depends on the data that the logs retain.
fn of_kind(lengths: &Lengths, kind: FileKind) -> impl Iterator<Item = (FileId, u64)> + '_ {
    lengths.iter().filter(move |(file, _)| file.kind() == kind && !file.is_bulk()).map(|(file, len)| (*file, *len))
}

/// Returns the largest allowed length of an active file with `written` bytes. Preallocation first doubles the file,
/// then grows it in fixed steps, and may be one step ahead.
fn preallocated_max(written: u64, settings: &Settings) -> u64 {
    let step = settings.segment_allocate_bytes;
    (written.saturating_mul(4)).min(written + 2 * step).max(2 * settings.segment_allocate_bytes_first)
}

/// Checks the log files of an idle broker: a sealed file has no unused space, and an active file only its
/// preallocation.
pub(crate) fn check_idle_logs(lengths: &Lengths, reported: &DiskUsage, settings: &Settings) -> Option<Details> {
    reported.written.iter().find_map(|(file, written, grows)| {
        let len = lengths.get(file)?;
        let limit = if *grows { preallocated_max(*written, settings) } else { *written };
        (*len > limit).then(|| {
            Details::new(
                format!("at most {limit} bytes"),
                format!("{file} is {len} bytes long but holds only {written} bytes of data"),
            )
            .about([Subject::File(*file)])
        })
    })
}

/// Checks the log files of a busy broker, which may not have truncated its sealed files yet.
pub(crate) fn check_busy_logs(lengths: &Lengths, reported: &DiskUsage, settings: &Settings) -> Option<Details> {
    reported.written.iter().find_map(|(file, written, _)| {
        let len = lengths.get(file).filter(|len| **len > preallocated_max(*written, settings))?;
        Some(
            Details::new(
                format!("at most {} bytes", preallocated_max(*written, settings)),
                format!("{file} is {len} bytes long but holds only {written} bytes of data"),
            )
            .about([Subject::File(*file)]),
        )
    })
}

/// Checks the journal of a broker that has been idle for seconds.
pub(crate) fn check_idle_journal(lengths: &Lengths, reported: &DiskUsage, settings: &Settings) -> Option<Details> {
    let files = of_kind(lengths, FileKind::Journal);
    let (count, bytes, longest) = files.fold((0, 0, 0), |(count, bytes, longest): (u64, u64, u64), (_, len)| {
        (count + 1, bytes + len, longest.max(len))
    });
    if count > reported.journal_files + SPARES + 1 {
        return Some(Details::new(
            format!("at most {} journal files", reported.journal_files + SPARES + 1),
            format!(
                "its journal has {count} files but needs only {}, plus {SPARES} spares and the next file",
                reported.journal_files
            ),
        ));
    }
    // The next file comes on top of the idle size. A large block makes a file large, and a large base record makes the
    // spares large.
    let limit = settings.journal_rest_bytes.max((SPARES + 1) * longest) + settings.journal_file_bytes;
    (bytes > limit).then(|| {
        Details::new(
            format!("at most {limit} bytes"),
            format!("its idle journal takes {bytes} bytes; the limit is {limit}"),
        )
    })
}

/// Checks that an idle journal has released all bulk files, because only then can their space be freed.
pub(crate) fn check_idle_bulk_files(lengths: &Lengths, released: &[FileId]) -> Option<Details> {
    let file = lengths.keys().find(|file| file.is_bulk() && !released.contains(file))?;
    let details = Details::new("no bulk file in use", format!("its idle journal has not released {file}"));
    Some(details.about([Subject::File(*file)]))
}

/// Checks the journal of a busy broker that has needed at most `needed` files at a time on this disk.
pub(crate) fn check_busy_journal(lengths: &Lengths, needed: u64) -> Option<Details> {
    let count = of_kind(lengths, FileKind::Journal).count() as u64;
    let limit = needed + EXTRA_JOURNAL_FILES;
    (count > limit).then(|| {
        Details::new(
            format!("at most {limit} journal files"),
            format!("its journal has {count} files but never needed more than {needed}"),
        )
    })
}

/// Checks the formation files while none is being written.
pub(crate) fn check_formation_files(lengths: &Lengths) -> Option<Details> {
    let files: Vec<(FileId, u64)> = of_kind(lengths, FileKind::Formation).collect();
    if files.len() > FORMATION_FILES {
        return Some(Details::new(
            format!("at most {FORMATION_FILES} formation files"),
            format!("it has {} formation files", files.len()),
        ));
    }
    let (file, len) = files.into_iter().find(|(_, len)| *len > FORMATION_BYTES_MAX)?;
    Some(
        Details::new(format!("at most {FORMATION_BYTES_MAX} bytes"), format!("{file} is {len} bytes long"))
            .about([Subject::File(file)]),
    )
}
