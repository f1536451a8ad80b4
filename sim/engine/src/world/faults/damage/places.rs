//! Lists the places on a stopped broker's disk that a fault can damage, each with what its replicas would lose.

use tidelog_broker::disk::FileRange;
use tidelog_protocol::id::{FileKind, Index, RaftGroupId};

use crate::machine::damage::Loss;
use crate::machine::disk::Frame;
use crate::machine::host::Host;
use crate::scenario::Scenario;
use crate::world::machines::Machines;

/// A kind of place.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Part {
    /// A frame in a journal file or a bulk file.
    Frame,
    /// Such a frame, and the outline of its block.
    FrameAndOutline,
    /// A batch in a segment, or in a bulk file that the journal has released.
    Batch,
    /// Any part of a file, which may also be truncated or removed.
    File(FileKind),
    /// One bit in each state blob, which its parity corrects.
    StateBits,
}

#[derive(Debug)]
pub(super) struct Place {
    /// A bit flips in each of these.
    pub(super) ranges: Vec<FileRange>,
    pub(super) losses: Vec<(RaftGroupId, Loss)>,
}

impl Place {
    pub(super) fn entries(&self) -> impl Iterator<Item = (RaftGroupId, Index)> {
        self.losses.iter().filter_map(|(group, loss)| match loss {
            Loss::Entry(index, _) => Some((*group, *index)),
            Loss::Files | Loss::Votes => None,
        })
    }
}

/// Returns the places of one kind.
pub(super) fn places(scenario: &Scenario, machines: &Machines, host: &Host, part: Part) -> Vec<Place> {
    match part {
        Part::Frame | Part::FrameAndOutline => frames(scenario, machines, host, part),
        Part::Batch => batches(machines, host),
        Part::File(kind) => files(host, kind),
        // A blob of an older feature level has no parity.
        Part::StateBits if scenario.older => Vec::new(),
        Part::StateBits => {
            let ranges = files(host, FileKind::State).into_iter().flat_map(|place| place.ranges).collect();
            vec![Place { ranges, losses: Vec::new() }]
        }
    }
}

fn frames(scenario: &Scenario, machines: &Machines, host: &Host, part: Part) -> Vec<Place> {
    // Only an older feature level and a full disk excuse a block that was written without an outline.
    let must_have_outlines = !scenario.older && host.full_until == 0 && host.volume.is_none();
    let mut places = Vec::new();
    for window in host.disk.journal_blocks().windows(3) {
        // The previous block needs its outline in this one. The next one has this block's outline, and shows that the
        // damage is no torn write.
        let [_, block, next] = window else { continue };
        if window.iter().any(|block| block.is_damaged) {
            continue;
        }
        let outline = if next.file == block.file { next.outline } else { None };
        let keeps_outline = part == Part::Frame && (must_have_outlines || outline.is_some());
        // The losses would not be limited to the known Raft groups.
        if !keeps_outline && block.concerns_all_groups {
            continue;
        }
        for frame in &block.frames {
            let mut place = Place { ranges: vec![frame.range], losses: holes(machines, host, frame) };
            if !keeps_outline {
                place.ranges.extend(outline);
                place.losses.extend(block.groups.iter().map(|group| (*group, Loss::Votes)));
            }
            places.push(place);
        }
    }
    places
}

fn holes(machines: &Machines, host: &Host, frame: &Frame) -> Vec<(RaftGroupId, Loss)> {
    let mut losses = Vec::new();
    for (group, index, term) in &frame.entries {
        // A checkpoint has its own copy of the entries that it covers, unless it refers to a bulk file.
        if frame.range.file.is_bulk() || *index > machines.quorums.checkpoint(*group, host.config.node) {
            losses.push((*group, Loss::Entry(*index, Some(*term))));
        }
    }
    losses
}

fn batches(machines: &Machines, host: &Host) -> Vec<Place> {
    let files = &host.last_file_use;
    let segments = files.owners.keys().filter(|file| file.kind() == FileKind::Segment);
    let mut places = Vec::new();
    for file in segments.chain(&files.released) {
        for (fingerprint, range) in machines.batches.starting_in(&host.disk, *file, 0..u64::MAX) {
            let batch = machines.batches.get(&fingerprint);
            // Producers may have written the same bytes to another partition.
            if files.owners.get(file).is_some_and(|owner| *owner != batch.group) {
                continue;
            }
            // Differently compacted segments cannot be merged.
            let is_compacted = files.compacted.contains(&batch.group);
            let loss = if is_compacted { Loss::Files } else { Loss::Entry(batch.index, None) };
            places.push(Place { ranges: vec![range], losses: vec![(batch.group, loss)] });
        }
    }
    places
}

fn files(host: &Host, kind: FileKind) -> Vec<Place> {
    let mut places = Vec::new();
    for (file, group) in &host.last_file_use.owners {
        let len = host.disk.all_bytes(*file).len() as u64;
        if file.kind() == kind && len > 0 {
            places.push(Place { ranges: vec![FileRange::new(*file, 0, len)], losses: vec![(*group, Loss::Files)] });
        }
    }
    places
}
