//! Reads the live entries that recovery verified but did not keep in memory.
//!
//! The owner requests one chunk of a file at a time, and receives each group's entries in index order. Files are read
//! oldest first, which is index order too, unless entries were relocated. Entries that arrive early wait in memory.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeInclusive;

use super::Entry;
use super::classify::{FileEnd, Piece, classify};
use super::entries::detached;
use super::frame::{Body, Frame, Salt, Stamp};
use super::table::Table;
use crate::disk::{DiskCommand, DiskOutput, DiskResult};
use crate::id::{FileId, Index, RaftGroupId};
use crate::mutants::Mutants;

/// The tag of the read in flight. Recovery and the writer count their tags up from zero.
const TAG: u64 = 1 << 63;

/// The entries of some runs, by group and first index.
pub(super) type Runs = BTreeMap<(RaftGroupId, Index), Vec<Entry>>;

/// Consecutive valid blocks of one file.
#[derive(Debug)]
pub(super) struct Chunk {
    pub(super) file: FileId,
    pub(super) at: u64,
    pub(super) end: u64,
    /// The stamp of the first block.
    pub(super) first: Stamp,
    pub(super) last_block: u64,
}

/// The entries of each live run that the table locates in this frame. A run never spans frames.
pub(super) fn live_runs<'a>(frame: &'a Frame, table: &'a Table) -> impl Iterator<Item = &'a [Entry]> {
    let entries = match &frame.body {
        Body::Append { entries, .. } | Body::Rewrite(entries) => &entries[..],
        _ => &[],
    };
    let group = table.get(frame.group);
    entries.iter().enumerate().filter_map(move |(at, entry)| {
        let run = group?.run_of(entry.index).filter(|run| run.first == entry.index)?;
        let count = usize::try_from(run.last.0 - run.first.0).ok()?.checked_add(1)?;
        let found = entries[at..].get(..count)?;
        let is_contiguous = found.iter().zip(run.first.0..=run.last.0).all(|(entry, index)| entry.index.0 == index);
        // A truncated entry has the same index but another append number, and a relocated one has a copy in another
        // file.
        (run.append == frame.append && run.sequence == frame.stamp.sequence && is_contiguous).then_some(found)
    })
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Read {
    Idle,
    Requested,
    InFlight,
}

/// The reader of the deferred entries.
#[derive(Debug)]
pub(crate) struct Deferred {
    salt: Salt,
    /// The indexes that each group has yet to receive.
    missing: BTreeMap<RaftGroupId, RangeInclusive<Index>>,
    runs: Runs,
    /// The groups that have gained runs since the last [`Deferred::take_ready`].
    changed: BTreeSet<RaftGroupId>,
    chunks: VecDeque<Chunk>,
    /// The state of the read of the first chunk.
    read: Read,
}

impl Deferred {
    pub(super) fn new(salt: Salt) -> Self {
        let (missing, changed, chunks) = (BTreeMap::new(), BTreeSet::new(), VecDeque::new());
        Self { salt, missing, runs: Runs::new(), changed, chunks, read: Read::Idle }
    }

    /// Adds a group with the indexes of all its live entries, and those of its runs that are in memory.
    pub(super) fn add_group(
        &mut self,
        id: RaftGroupId,
        live: RangeInclusive<Index>,
        loaded: impl Iterator<Item = Vec<Entry>>,
    ) {
        self.missing.insert(id, live);
        self.runs.extend(loaded.map(|entries| ((id, entries[0].index), entries)));
        self.changed.insert(id);
    }

    pub(super) fn add_chunks(&mut self, chunks: impl Iterator<Item = Chunk>) {
        self.chunks.extend(chunks);
    }

    /// The index of a group's last entry, if the group has yet to receive it.
    pub(crate) fn last_index(&self, group: RaftGroupId) -> Option<Index> {
        self.missing.get(&group).map(|missing| *missing.end())
    }

    /// Whether every entry has been taken.
    pub(crate) fn is_finished(&self) -> bool {
        self.missing.is_empty()
    }

    /// The number of bytes that have yet to be read.
    pub(crate) fn unread_bytes(&self) -> u64 {
        self.chunks.iter().map(|chunk| chunk.end - chunk.at).sum()
    }

    /// Requests the next chunk, unless one is being read.
    pub(crate) fn request_chunk(&mut self) {
        if self.read == Read::Idle && !self.chunks.is_empty() {
            self.read = Read::Requested;
        }
    }

    /// Takes the entries that directly follow those that each group has received.
    pub(crate) fn take_ready(&mut self) -> Vec<(RaftGroupId, Vec<Entry>)> {
        let mut ready = Vec::new();
        for id in std::mem::take(&mut self.changed) {
            let Some((mut next, last)) = self.missing.remove(&id).map(RangeInclusive::into_inner) else { continue };
            let mut entries = Vec::new();
            while let Some(run) = self.runs.remove(&(id, next)) {
                next = Index(next.0 + run.len() as u64);
                entries.extend(run);
            }
            self.missing.extend((next <= last).then_some((id, next..=last)));
            ready.extend((!entries.is_empty()).then_some((id, entries)));
        }
        ready
    }

    pub(super) fn commands(&mut self, out: &mut Vec<(u64, DiskCommand)>) {
        if let (Read::Requested, Some(Chunk { file, at, end, .. })) = (self.read, self.chunks.front()) {
            out.push((TAG, DiskCommand::Read { file: *file, at: *at, len: end - at }));
            self.read = Read::InFlight;
        }
    }

    /// Whether `tag` belongs to this reader's command.
    pub(super) fn awaits(&self, tag: u64) -> bool {
        self.read == Read::InFlight && tag == TAG
    }

    /// Handles the result of the read in flight.
    ///
    /// # Errors
    ///
    /// Fails if the chunk is no longer as recovery found it. The next start then treats that as damage.
    pub(super) fn done(&mut self, result: DiskResult, table: &Table) -> Result<(), String> {
        self.read = Read::Idle;
        let Chunk { file, at, end, first, last_block } = self.chunks.pop_front().expect("a chunk is being read");
        let bytes = match result {
            Ok(DiskOutput::Read(bytes)) => bytes,
            Ok(DiskOutput::Listed(_) | DiskOutput::Done) => panic!("a read must return bytes"),
            Err(error) => return Err(format!("failed to read {file} at byte {at}: {error:?}")),
        };
        let (file_end, mut is_damaged) = (FileEnd::Closed { end: (end - at) as usize, last_block }, false);
        let found = classify(&bytes, &[], (0, first), self.salt, file_end, Mutants::default(), |piece| match piece {
            Piece::Block(.., frames) => frames.iter().for_each(|frame| self.keep(frame, table)),
            Piece::Damage(..) | Piece::Outlined(_) | Piece::Lost(_) => is_damaged = true,
        });
        if is_damaged || found.end as u64 != end - at {
            return Err(format!("{file} changed after byte {at} while the broker was starting; check the disk"));
        }
        Ok(())
    }

    fn keep(&mut self, frame: &Frame, table: &Table) {
        let Some(missing) = self.missing.get(&frame.group) else { return };
        // A run that the group has already received would never be taken, and would stay in memory.
        for entries in live_runs(frame, table).filter(|entries| missing.contains(&entries[0].index)) {
            self.runs.insert((frame.group, entries[0].index), detached(entries));
            self.changed.insert(frame.group);
        }
    }
}
