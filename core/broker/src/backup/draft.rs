//! A file of a backup in the making: the extents that the store has, and the gaps that remain to be copied.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use super::format::{Extent, File, Kind, Numbered};
use super::reusable::Reusable;
use crate::mutants::{Mutant, Mutants};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Status {
    /// It has gaps, or its CRC is still to be checked.
    Pending,
    Done,
    /// Its source has failed.
    Lost,
}

#[derive(Debug)]
pub(super) struct Draft {
    /// Identifies the file, and has no extents.
    pub(super) file: File,
    pub(super) len: u64,
    pub(super) status: Status,
    /// The stored extents, each with its position in the file, in ascending order.
    stored: VecDeque<(u64, Extent)>,
}

impl Draft {
    pub(super) fn new(file: File, len: u64) -> Self {
        Self { file, len, status: Status::Pending, stored: VecDeque::new() }
    }

    /// Takes the extents of a stored copy, or of a segment that may be its start. A remote file has no known `crc`.
    pub(super) fn inherit(&mut self, reusable: &Reusable, crc: Option<u32>) {
        let is_same = |it: &File| {
            it.len() == self.len && crc.map_or(it.summary_hash == self.file.summary_hash, |crc| it.crc() == crc)
        };
        let may_start = |it: &File| match self.file.kind() {
            Kind::Segment => it.len() < self.len,
            Kind::RemoteSegment => it.len() <= self.len,
            Kind::State | Kind::Index | Kind::RemoteSummary => false,
        };
        let trusted_bytes = |it: &File| -> u64 {
            let trusted = it.extents.iter().filter(|extent| reusable.size_of(extent.chunk()).is_some());
            trusted.map(|extent| u64::from(extent.len)).sum()
        };
        let candidates = reusable.candidates(&self.file).filter(|it| is_same(it) || may_start(it));
        let Some(best) = candidates.max_by_key(|it| (trusted_bytes(it), is_same(it))) else { return };
        if is_same(best) {
            self.status = Status::Done;
        }
        self.set_extents(&best.extents);
    }

    /// Replaces the stored extents with consecutive ones from the file's start.
    pub(super) fn set_extents(&mut self, extents: &[Extent]) {
        self.stored = VecDeque::with_capacity(extents.len());
        let mut at = 0;
        for extent in extents {
            self.stored.push_back((at, *extent));
            at += u64::from(extent.len);
        }
    }

    /// Turns the extents in the other chunks into gaps, and returns whether there were any.
    pub(super) fn retain_chunks(&mut self, is_kept: &dyn Fn(Numbered) -> bool) -> bool {
        let count = self.stored.len();
        self.stored.retain(|(_, extent)| is_kept(extent.chunk()));
        let has_dropped = self.stored.len() < count;
        if has_dropped {
            self.status = Status::Pending;
        }
        has_dropped
    }

    /// Moves the stored extents that begin before `position` to the end of `file`.
    pub(super) fn move_extents(&mut self, position: u64, file: &mut File) {
        while let Some((_, extent)) = self.stored.pop_front_if(|(at, _)| *at < position) {
            file.extents.push(extent);
        }
    }

    /// Returns the positions that the store lacks, in ascending order.
    pub(super) fn gaps(&self) -> Vec<Range<u64>> {
        let mut gaps = Vec::new();
        let mut from = 0;
        for (at, extent) in &self.stored {
            if from < *at {
                gaps.push(from..*at);
            }
            from = at + u64::from(extent.len);
        }
        if from < self.len {
            gaps.push(from..self.len);
        }
        gaps
    }

    pub(super) fn gap_bytes(&self) -> u64 {
        self.gaps().iter().map(|gap| gap.end - gap.start).sum()
    }

    pub(super) fn to_file(&self) -> File {
        File { extents: self.stored.iter().map(|(_, extent)| *extent).collect(), ..self.file.clone() }
    }
}

/// Drops the extents in each chunk that is not trusted, or that has bytes which no draft needs.
///
/// Such bytes may be erased records, and a prune deletes only whole chunks.
pub(super) fn drop_unfit_chunks(drafts: &mut [&mut Draft], reusable: &Reusable, mutants: Mutants) {
    let mut needed: BTreeMap<Numbered, u64> = BTreeMap::new();
    for draft in drafts.iter() {
        for (_, extent) in &draft.stored {
            *needed.entry(extent.chunk()).or_default() += u64::from(extent.len);
        }
    }
    let is_planted = mutants.planted(Mutant::BackupKeepsDeadBytes);
    for draft in drafts {
        draft.retain_chunks(&|chunk| reusable.size_of(chunk).is_some_and(|size| size == needed[&chunk] || is_planted));
    }
}
