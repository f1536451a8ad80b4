//! The base record, which starts every journal file and holds the state of all Raft groups except their entries.
//!
//! For each group, the base record repeats the hard state, checkpoint record and append number, and lists the live
//! entries with the file that holds them. From feature level 17 on, it has their [outline](super::outline) too. Recovery
//! therefore needs older files only for entry payloads. The base record also lists those files with their exact end
//! offsets. This makes the truncation of a torn block permanent: bytes past the recorded end are never read again.

use bytes::Bytes;

use super::cursor::{Cursor, length};
use super::entries::{detached, get_entries, put_entries};
use super::outline::Outline;
use super::{Cut, HardState, Mark};
use crate::id::{FileId, Index, ReplicaId, Term};

/// A journal file that is in use, and the extent of its valid contents.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct UsedFile {
    /// The sequence number of this use of the file.
    pub(super) sequence: u64,
    pub(super) file: FileId,
    /// The incarnation that wrote it.
    pub(super) boot: u64,
    /// The offset of the first block.
    pub(super) start: u64,
    /// The offset just past the last valid frame. Later bytes are ignored.
    pub(super) end: u64,
    pub(super) first_block: u64,
    pub(super) last_block: u64,
    /// Inclusive ranges of damaged blocks that were already reported.
    pub(super) damaged: Vec<(u64, u64)>,
}

/// The journal-wide part of a base record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Base {
    /// The highest append number of any group so far. A new or recreated group starts above it.
    pub(super) max_append: u64,
    /// Whether groups that the base record does not list are suspended too.
    pub(super) all_suspended: bool,
    /// The torn block that the preceding recovery truncated, if any.
    pub(super) cut: Option<Cut>,
    /// The older files in use, by ascending sequence number.
    pub(super) files: Vec<UsedFile>,
}

/// Consecutive live entries that belong to one append and are stored in one file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Run {
    pub(super) first: Index,
    pub(super) last: Index,
    /// The append number with which the entries were first written.
    pub(super) append: u64,
    /// The sequence number of the file that holds them.
    pub(super) sequence: u64,
    /// Whether recovery did not find them there. This is not stored, so each start looks again.
    pub(super) is_missing: bool,
}

/// The per-group part of a base record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct BaseGroup {
    pub(super) hard: HardState,
    pub(super) mark: Option<Mark>,
    pub(super) suspended: bool,
    pub(super) runs: Vec<Run>,
    pub(super) outline: Outline,
}

const ALL_SUSPENDED: u32 = 1;
const HAS_CUT: u32 = 2;
const HAS_MARK: u32 = 1;
const SUSPENDED: u32 = 2;
const HAS_OUTLINE: u32 = 4;

impl Base {
    pub(super) fn put(&self, meta: &mut Vec<u8>) {
        let flags = if self.all_suspended { ALL_SUSPENDED } else { 0 } | if self.cut.is_some() { HAS_CUT } else { 0 };
        meta.extend_from_slice(&flags.to_le_bytes());
        meta.extend_from_slice(&(self.files.len() as u32).to_le_bytes());
        let mut numbers = vec![self.max_append];
        if let Some(cut) = &self.cut {
            numbers.extend([cut.sequence, cut.block, cut.at]);
        }
        numbers.iter().for_each(|number| meta.extend_from_slice(&number.to_le_bytes()));
        for file in &self.files {
            let UsedFile { sequence, file, boot, start, end, first_block, last_block, damaged } = file;
            for number in [*sequence, file.raw(), *boot, *start, *end, *first_block, *last_block] {
                meta.extend_from_slice(&number.to_le_bytes());
            }
            meta.extend_from_slice(&(damaged.len() as u32).to_le_bytes());
            for (first, last) in damaged {
                meta.extend_from_slice(&first.to_le_bytes());
                meta.extend_from_slice(&last.to_le_bytes());
            }
        }
    }

    pub(super) fn get(cursor: &mut Cursor<'_>) -> Option<Self> {
        let flags = cursor.u32()?;
        let count = cursor.count(60)?;
        let max_append = cursor.u64()?;
        let cut = if flags & HAS_CUT == 0 {
            None
        } else {
            Some(Cut { sequence: cursor.u64()?, block: cursor.u64()?, at: cursor.u64()? })
        };
        let mut files = Vec::with_capacity(count);
        for _ in 0..count {
            let (sequence, file) = (cursor.u64()?, FileId::from_raw(cursor.u64()?)?);
            let boot = cursor.u64()?;
            let (start, end) = (cursor.u64()?, cursor.u64()?);
            let (first_block, last_block) = (cursor.u64()?, cursor.u64()?);
            let ranges = cursor.count(16)?;
            let damaged = (0..ranges).map(|_| Some((cursor.u64()?, cursor.u64()?))).collect::<Option<_>>()?;
            files.push(UsedFile { sequence, file, boot, start, end, first_block, last_block, damaged });
        }
        Some(Self { max_append, all_suspended: flags & ALL_SUSPENDED != 0, cut, files })
    }
}

impl BaseGroup {
    pub(super) fn put(&self, meta: &mut Vec<u8>, payload: &mut Vec<Bytes>) {
        let outline = Vec::from(self.outline.0.clone());
        let flags = if self.mark.is_some() { HAS_MARK } else { 0 }
            | if self.suspended { SUSPENDED } else { 0 }
            | if outline.is_empty() { 0 } else { HAS_OUTLINE };
        meta.extend_from_slice(&flags.to_le_bytes());
        meta.extend_from_slice(&(self.runs.len() as u32).to_le_bytes());
        for number in [self.hard.term.0, self.hard.vote.0, self.hard.commit.0] {
            meta.extend_from_slice(&number.to_le_bytes());
        }
        for run in &self.runs {
            for number in [run.first.0, run.last.0, run.append, run.sequence] {
                meta.extend_from_slice(&number.to_le_bytes());
            }
        }
        if !outline.is_empty() {
            let mut contents = Vec::new();
            put_entries(meta, &mut contents, &outline);
            contents.iter().for_each(|bytes| meta.extend_from_slice(bytes));
        }
        if let Some(mark) = &self.mark {
            put_mark(meta, payload, mark);
        }
    }

    pub(super) fn get(cursor: &mut Cursor<'_>) -> Option<Self> {
        let flags = cursor.u32()?;
        let count = cursor.count(32)?;
        let hard = get_hard(cursor)?;
        let mut runs = Vec::with_capacity(count);
        for _ in 0..count {
            let (first, last) = (Index(cursor.u64()?), Index(cursor.u64()?));
            runs.push(Run { first, last, append: cursor.u64()?, sequence: cursor.u64()?, is_missing: false });
        }
        let outline =
            if flags & HAS_OUTLINE == 0 { Outline::default() } else { Outline(detached(&get_entries(cursor)?).into()) };
        let mark = if flags & HAS_MARK == 0 { None } else { Some(get_mark(cursor)?) };
        Some(Self { hard, mark, suspended: flags & SUSPENDED != 0, runs, outline })
    }
}

pub(super) fn put_hard(meta: &mut Vec<u8>, hard: &HardState) {
    for number in [hard.term.0, hard.vote.0, hard.commit.0] {
        meta.extend_from_slice(&number.to_le_bytes());
    }
}

pub(super) fn get_hard(cursor: &mut Cursor<'_>) -> Option<HardState> {
    Some(HardState { term: Term(cursor.u64()?), vote: ReplicaId(cursor.u64()?), commit: Index(cursor.u64()?) })
}

pub(super) fn put_mark(meta: &mut Vec<u8>, payload: &mut Vec<Bytes>, mark: &Mark) {
    for number in [mark.applied.0, mark.applied_term.0] {
        meta.extend_from_slice(&number.to_le_bytes());
    }
    meta.extend_from_slice(&length(mark.body.len()).to_le_bytes());
    payload.push(mark.body.clone());
}

pub(super) fn get_mark(cursor: &mut Cursor<'_>) -> Option<Mark> {
    let (applied, applied_term) = (Index(cursor.u64()?), Term(cursor.u64()?));
    let len = cursor.u32()?;
    Some(Mark { applied, applied_term, body: cursor.bytes(len)? })
}
