//! Classifies the blocks of one journal file as valid, torn or corrupt, and finds the end of the log.
//!
//! Only one block is in flight at a time. Any valid part of a later block from the same incarnation therefore proves
//! that all earlier blocks were synced, and damage in those is corruption. Only the last block can be torn, and any
//! subset of its sectors may be missing.

use std::collections::BTreeSet;

use std::ops::Range;

use bytes::Bytes;

use super::Damage;
use super::block::{self, Found};
use super::frame::{Body, Frame, Salt, Stamp};
use crate::collections::{CollectTree, VecMap};
use crate::id::RaftGroupId;
use crate::mutants::{Mutant, Mutants};

/// Prior knowledge about the end of the log in a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum FileEnd {
    /// The newest file, whose end is unknown. Other files prove that blocks up to `proven` were synced (zero for none).
    Open { proven: u64 },
    /// An older file. A base record gives the offset just past its last frame, and the number of its last block.
    Closed { end: usize, last_block: u64 },
}

/// A contiguous region of a file.
#[derive(Debug)]
pub(super) enum Piece {
    /// The valid frames of one block, with the block's stamp and the bytes that it takes up to their end.
    Block(Stamp, Range<usize>, Vec<Frame>),
    /// One or more corrupt blocks, and the frames in them that are valid. `Outlined` and `Lost` pieces follow, which
    /// cover these blocks in order.
    Damage(Damage, Vec<Frame>),
    /// All frames of a corrupt block, as the next block outlines them.
    Outlined(Vec<Frame>),
    /// Corrupt blocks without an outline, and their groups if those are known.
    Lost(Option<BTreeSet<RaftGroupId>>),
}

/// The result of [`classify`].
#[derive(Debug)]
pub(super) struct Classification {
    /// The offset just past the last accepted frame.
    pub(super) end: usize,
    /// The last block that was accepted in whole or in part.
    pub(super) last_block: u64,
    /// The number of the last block, if it was torn.
    pub(super) torn: Option<u64>,
    /// The highest block number in any valid header or frame.
    pub(super) highest_block: u64,
    /// The highest append number found while scanning past damage.
    pub(super) highest_append: u64,
}

/// Returns the groups with frames in blocks `first..=last`, or `None` if one of the blocks has lost both directories.
fn groups_of_blocks(found: &[Found], first: u64, last: u64) -> Option<BTreeSet<RaftGroupId>> {
    let items = found.iter().filter(|item| (first..=last).contains(&item.stamp.block));
    let directories: VecMap<_, _> = items
        .filter_map(|item| match item.body()? {
            Body::Directory(groups) => Some((item.stamp.block, groups)),
            _ => None,
        })
        .collect();
    // A block without a directory may have held a vote of any group, so a partial list would suspend too few.
    let all = directories.len() as u64 == (last - first).saturating_add(1);
    all.then(|| directories.into_values().flatten().copied().collect_set())
}

/// Passes the corrupt blocks of `damage` to `visit`. `found` holds everything valid from their start on.
fn visit_damage(damage: Damage, found: &[Found], visit: &mut impl FnMut(Piece)) {
    let first = damage.first_block;
    let last = damage.last_block;
    let valid = found.iter().filter(|item| item.stamp.block <= last).filter_map(|item| item.frame.clone());
    visit(Piece::Damage(damage, valid.collect()));
    let mut next = first;
    for item in found.iter().filter(|item| item.stamp.block > first && item.stamp.block - 1 <= last) {
        let Some(Body::Outline(frames)) = item.body() else { continue };
        let outlined = item.stamp.block - 1;
        if next < outlined {
            visit(Piece::Lost(groups_of_blocks(found, next, outlined - 1)));
        }
        if next <= outlined {
            visit(Piece::Outlined(frames.clone()));
            next = item.stamp.block;
        }
    }
    if next <= last {
        visit(Piece::Lost(groups_of_blocks(found, next, last)));
    }
}

/// Classifies the blocks from offset `start`, where a block stamped `first` is expected, and passes the regions to
/// `visit` in file order. A last block that overlaps an `unreadable` range counts as corrupt, because a read error is no
/// evidence of a torn write.
pub(super) fn classify(
    bytes: &Bytes,
    unreadable: &[Range<u64>],
    (start, first): (usize, Stamp),
    salt: Salt,
    file_end: FileEnd,
    mutants: Mutants,
    mut visit: impl FnMut(Piece),
) -> Classification {
    let (mut at, mut stamp) = (start, first);
    let mut result = Classification {
        end: start,
        last_block: first.block.saturating_sub(1),
        torn: None,
        highest_block: 0,
        highest_append: 0,
    };
    loop {
        // The bytes past the recorded end may be frames that an earlier recovery discarded, which must not return.
        if matches!(file_end, FileEnd::Closed { end, .. } if at >= end) {
            break;
        }
        let read = block::read(bytes, at, salt, stamp);
        if let Some(end) = read.end {
            visit(Piece::Block(stamp, at..end, read.frames));
            (result.end, result.last_block) = (end, stamp.block);
            result.highest_block = result.highest_block.max(stamp.block);
            (at, stamp.block) = (end, stamp.block.saturating_add(1));
            continue;
        }
        if matches!(file_end, FileEnd::Closed { end, .. } if read.good_end == end) {
            // An earlier recovery truncated this block here.
            visit(Piece::Block(stamp, at..read.good_end, read.frames));
            (result.end, result.last_block) = (read.good_end, stamp.block);
            break;
        }
        let mut found = block::scan(bytes, at, salt, Some(stamp.sequence));
        found.retain(|item| item.stamp.boot == stamp.boot && item.stamp.block >= stamp.block);
        let seen = found.iter().map(|item| item.stamp.block).max().unwrap_or(0);
        result.highest_block = result.highest_block.max(seen);
        result.highest_append = found.iter().map(Found::append).fold(result.highest_append, u64::max);
        let to = (at as u64).saturating_add(block::claimed_bytes(bytes, at, salt, stamp));
        let has_read_error = unreadable.iter().any(|range| range.start < to && (at as u64) < range.end);
        let proven = last_synced(file_end, seen, stamp.block, has_read_error, mutants);
        // Nothing proves that this block was synced, so it counts as never acknowledged. Taking it for corruption would
        // suspend groups after an ordinary power loss.
        if proven < stamp.block {
            if seen == stamp.block {
                result.torn = Some(stamp.block);
            }
            // Only the frames before the first invalid one are kept, because a later one may depend on a lost one.
            if read.good_end > at {
                visit(Piece::Block(stamp, at..read.good_end, read.frames));
                (result.end, result.last_block) = (read.good_end, stamp.block);
            }
            break;
        }
        // The block was synced, so ending the log here would silently drop acknowledged entries and votes.
        let resume = found.iter().find(|item| item.frame.is_none() && item.stamp.block > stamp.block);
        let last = resume.map_or(proven, |item| item.stamp.block - 1);
        let damage = Damage {
            sequence: stamp.sequence,
            at: at as u64,
            first_block: stamp.block,
            last_block: last,
            groups: groups_of_blocks(&found, stamp.block, last),
        };
        visit_damage(damage, &found, &mut visit);
        match resume {
            Some(item) => (at, stamp.block) = (item.at, item.stamp.block),
            None => {
                if seen > last {
                    result.torn = Some(seen);
                }
                // The file must not end before the valid frames of the corrupt blocks, whose entries are still needed.
                if let Some(item) = found.iter().rfind(|item| item.stamp.block <= last) {
                    result.end = item.end;
                    result.last_block = last;
                }
                break;
            }
        }
    }
    result
}

/// Returns the last block that counts as synced, given that `block` is damaged and `seen` is the highest block found
/// from there on. With `has_read_error`, part of `block` was unreadable, so it cannot count as torn.
fn last_synced(file_end: FileEnd, seen: u64, block: u64, has_read_error: bool, mutants: Mutants) -> u64 {
    let proven = match file_end {
        FileEnd::Open { proven } => proven.max(seen.saturating_sub(1)),
        FileEnd::Closed { last_block, .. } => last_block,
    };
    let proven = if has_read_error { proven.max(block) } else { proven };
    let proven = if mutants.planted(Mutant::CorruptIsTorn) { 0 } else { proven };
    let partial = seen == block && mutants.planted(Mutant::SubsetTornIsCorrupt);
    if partial { proven.max(block) } else { proven }
}
