//! Damages the batches that segments keep in bulk files.
//!
//! Only files that the journal has released are eligible. The others are damaged as journal files, which spares their
//! last block.

use tidelog_broker::disk::{DiskCommand, FileRange};
use tidelog_protocol::id::{FileKind, OpId};
use tidelog_protocol::rng::Rng;

use crate::machine::disk::Disk;
use crate::machine::host::Host;

/// Returns the ranges of released bulk files that a running broker needs.
pub(super) fn live_ranges(host: &Host) -> Vec<FileRange> {
    let Some(broker) = host.process.as_ref().map(|process| process.broker.inspect()) else { return Vec::new() };
    let ranges = broker.bulk_references(|file| host.disk.content(file)).into_iter().map(|(.., range)| range);
    ranges.filter(|range| !broker.journal_uses(range.file)).collect()
}

/// Returns the longest eligible range of a segment that an operation in flight reads.
pub(super) fn range_being_read(host: &Host, op: OpId) -> Option<FileRange> {
    let broker = host.process.as_ref()?.broker.inspect();
    match host.disk.in_flight(op)? {
        &DiskCommand::Read { file, at, len } if file.kind() == FileKind::Segment => Some(FileRange::new(file, at, len)),
        DiskCommand::ReadRanges { ranges, .. } => {
            ranges.iter().copied().filter(|range| !broker.journal_uses(range.file)).max_by_key(|range| range.len)
        }
        _ => None,
    }
}

/// Flips a bit in one of the ranges, or cuts it off its file if the broker is down. Returns a description.
pub(super) fn damage_range(disk: &mut Disk, ranges: &[FileRange], is_running: bool, rng: &mut Rng) -> Option<String> {
    let FileRange { file, at, len, .. } = *rng.pick(ranges)?;
    if is_running || rng.per_mille(500) {
        return disk.flip_bit_within(file, at..at + len, rng).map(|at| format!("a bit flips in byte {at} of {file}"));
    }
    disk.shorten(file, at + len, rng).map(|len| format!("{file} is truncated to {len} bytes"))
}
