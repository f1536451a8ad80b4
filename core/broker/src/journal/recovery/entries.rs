//! Finds the live entries in the journal's files, and keeps as many in memory as a limit allows.
//!
//! The entries of a file are either all *loaded* or all *deferred*, which means that they are read again after recovery.
//! The files with the fewest live entries stay loaded, because a start may have to relocate those. The controller's
//! entries are always loaded, because the others cannot be applied without the metadata.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::collections::SharedSort;
use crate::disk::FileRange;
use crate::id::{FileId, Index, RaftGroupId, Term};
use crate::journal::base::{Run, UsedFile};
use crate::journal::classify::{FileEnd, Piece, classify};
use crate::journal::deferred::{Chunk, Deferred, Runs, live_runs};
use crate::journal::entries::detached;
use crate::journal::frame::{Body, Frame, Salt, Stamp};
use crate::journal::outline::Outline;
use crate::journal::table::Table;
use crate::journal::writer::{Bulk, rewritten_bytes};
use crate::journal::{Damage, Entry};
use crate::mutants::Mutants;

/// A deferred file is read again in chunks of the memory limit divided by this number.
const CHUNKS_PER_LIMIT: u64 = 4;

/// A file that recovery has read.
#[derive(Debug, Default)]
struct ScannedFile {
    /// The size of its live entries, apart from the controller's.
    bytes: u64,
    is_deferred: bool,
    /// The parts of the file that hold those entries.
    chunks: Vec<Chunk>,
}

/// The live entries that recovery has found so far.
#[derive(Debug, Default)]
pub(super) struct LiveEntries {
    bytes_max: u64,
    /// By file sequence number.
    files: BTreeMap<u64, ScannedFile>,
    loaded: Runs,
    /// The runs that cannot be read again in a chunk: those in corrupt blocks, and the missing ones.
    salvaged: Runs,
    /// The group and first index of each run that was found, whether loaded or deferred.
    found: BTreeSet<(RaftGroupId, Index)>,
    /// The outlines of the frames in corrupt blocks, by group and append number.
    outlines: BTreeMap<(RaftGroupId, u64), Vec<Outline>>,
}

/// Records the locations of the large entries if `file` is a bulk file. Their data are slices of its `content`.
///
/// Every group counts as busy, because the shares are not stored and copying would delay the start.
fn locate_large(group: RaftGroupId, entries: &[Entry], file: FileId, content: &Bytes, bulk: &mut Bulk) {
    if !file.is_bulk() {
        return;
    }
    let Some(bytes_min) = bulk.large_bytes_min(true) else { return };
    for Entry { index, term, data, .. } in entries.iter().filter(|entry| entry.data.len() as u64 >= bytes_min) {
        assert!(content.as_ptr_range().contains(&data.as_ptr()), "decoding a frame does not copy its entries");
        let at = (data.as_ptr().addr() - content.as_ptr().addr()) as u64;
        bulk.locations.insert((group, *index), (*term, FileRange::new(file, at, data.len() as u64)));
    }
}

impl LiveEntries {
    pub(super) fn new(bytes_max: u64) -> Self {
        Self { bytes_max, ..Self::default() }
    }

    /// Finds the live entries in the contents of a file, and returns the damage in it.
    pub(super) fn load(
        &mut self,
        used: &UsedFile,
        bytes: &Bytes,
        table: &Table,
        bulk: &mut Bulk,
        salt: Salt,
        mutants: Mutants,
    ) -> Vec<Damage> {
        let first = Stamp { sequence: used.sequence, boot: used.boot, block: used.first_block };
        let file_end = FileEnd::Closed { end: used.end as usize, last_block: used.last_block };
        let (mut file, mut damages) = (ScannedFile::default(), Vec::new());
        // A chunk must not span damage.
        let mut follows_damage = false;
        classify(bytes, &[], (used.start as usize, first), salt, file_end, mutants, |piece| {
            let (stamp, range, frames) = match piece {
                Piece::Block(stamp, range, frames) => (stamp, range, frames),
                Piece::Damage(damage, frames) => {
                    frames.iter().for_each(|frame| self.salvage(frame, table));
                    follows_damage = true;
                    return damages.push(damage);
                }
                Piece::Outlined(frames) => return self.keep_outlines(frames),
                Piece::Lost(_) => return,
            };
            let bytes_before = file.bytes;
            for frame in &frames {
                for entries in live_runs(frame, table) {
                    // A run can be in a file twice: as it was appended, and as it was relocated.
                    if !self.found.insert((frame.group, entries[0].index)) {
                        continue;
                    }
                    locate_large(frame.group, entries, used.file, bytes, bulk);
                    let is_controller = frame.group == RaftGroupId::CONTROLLER;
                    file.bytes += if is_controller { 0 } else { rewritten_bytes(entries) };
                    if is_controller || file.bytes <= self.bytes_max {
                        self.loaded.insert((frame.group, entries[0].index), detached(entries));
                    }
                }
            }
            if file.bytes > bytes_before {
                let (at, end, last_block) = (range.start as u64, range.end as u64, stamp.block);
                let chunk_max = if std::mem::take(&mut follows_damage) { 0 } else { self.bytes_max / CHUNKS_PER_LIMIT };
                match file.chunks.last_mut().filter(|last| end - last.at <= chunk_max) {
                    Some(last) => (last.end, last.last_block) = (end, last_block),
                    None => file.chunks.push(Chunk { file: used.file, at, end, first: stamp, last_block }),
                }
            }
        });
        self.files.insert(used.sequence, file);
        self.defer_largest_files(table);
        damages
    }

    /// Keeps the live entries of a valid frame in a corrupt block.
    fn salvage(&mut self, frame: &Frame, table: &Table) {
        for entries in live_runs(frame, table) {
            let key = (frame.group, entries[0].index);
            if self.found.insert(key) {
                self.salvaged.insert(key, detached(entries));
            }
        }
    }

    fn keep_outlines(&mut self, frames: Vec<Frame>) {
        for Frame { group, append, body, .. } in frames {
            if let Body::Append { entries, .. } | Body::Rewrite(entries) = body {
                self.outlines.entry((group, append)).or_default().push(Outline(entries.into()));
            }
        }
    }

    /// Defers files until the loaded entries fit the limit.
    fn defer_largest_files(&mut self, table: &Table) {
        let mut loaded: Vec<(&u64, &mut ScannedFile)> = self.files.iter_mut().filter(|it| !it.1.is_deferred).collect();
        loaded.shared_sort_by_key(|(_, file)| file.bytes);
        let mut total = 0_u64;
        for (sequence, file) in loaded {
            total += file.bytes;
            if total > self.bytes_max {
                file.is_deferred = true;
                self.loaded.retain(|(group, first), _| {
                    let run = table.get(*group).and_then(|group| group.run_of(*first));
                    *group == RaftGroupId::CONTROLLER || run.is_some_and(|run| run.sequence != *sequence)
                });
            }
        }
    }

    /// Replaces the live entries that were not found by their outline, and suspends the groups that have none. Returns
    /// the groups with holes.
    pub(super) fn outline_missing(&mut self, table: &mut Table) -> BTreeSet<RaftGroupId> {
        let mut missing = Vec::new();
        for (id, group) in table.groups() {
            missing.extend(group.runs().filter(|run| !self.found.contains(&(id, run.first))).map(|run| (id, *run)));
        }
        let mut with_holes = BTreeSet::new();
        for (id, run) in missing {
            // The group's outline lacks the entries from below feature level 17. A frame that relocated them has one.
            let mut of_frames = self.outlines.get(&(id, run.append)).into_iter().flatten();
            let of_frame = of_frames.find(|outline| outline.spans(run.first, run.last));
            let outline = of_frame.unwrap_or(&table.get(id).expect("the run belongs to a group").outline);
            // Without its term, a replica cannot compare the entry with those of its peers.
            let is_unknown = outline.entry(run.first).is_none();
            let indexes = (run.first.0..=run.last.0).map(Index);
            let entries: Vec<Entry> =
                indexes.map(|index| outline.entry(index).unwrap_or_else(|| Entry::hole(index, Term(0)))).collect();
            // The outline has empty entries and configuration changes whole, so a run of only those needs no repair.
            if entries.iter().any(Entry::is_hole) {
                with_holes.insert(id);
            }
            self.salvaged.insert((id, run.first), entries);
            // The run still pins its file, so that the next start looks for the entries again.
            table.set_missing(id, run.first);
            if is_unknown {
                table.suspend(id);
            }
        }
        with_holes
    }

    /// The runs that are in memory and still live, each with its group and its entries.
    pub(super) fn loaded_runs<'a>(&'a self, table: &'a Table) -> impl Iterator<Item = (RaftGroupId, Run, &'a [Entry])> {
        self.loaded
            .iter()
            .filter_map(|((id, first), entries)| Some((*id, table.get(*id)?.run_of(*first)?, &entries[..])))
    }

    /// The size of the live entries in each file whose entries are all in memory.
    pub(super) fn loaded_files(&self, table: &Table) -> BTreeMap<u64, u64> {
        let mut bytes_in: BTreeMap<u64, u64> = BTreeMap::new();
        for (_, run, entries) in self.loaded_runs(table) {
            *bytes_in.entry(run.sequence).or_default() += rewritten_bytes(entries);
        }
        bytes_in.retain(|sequence, _| self.files.get(sequence).is_some_and(|file| !file.is_deferred));
        bytes_in
    }

    /// Returns the entries of the groups that have all of them in memory, and a reader for the other groups.
    pub(super) fn finish(&mut self, table: &Table, salt: Salt) -> (BTreeMap<RaftGroupId, Vec<Entry>>, Deferred) {
        let (mut complete, mut deferred) = (BTreeMap::new(), Deferred::new(salt));
        self.loaded.append(&mut self.salvaged);
        for (id, group) in table.groups() {
            let (Some(first), Some(last)) = (group.runs().next(), group.runs().next_back()) else { continue };
            let is_complete = group.runs().all(|run| self.loaded.contains_key(&(id, run.first)));
            let runs = group.runs().filter_map(|run| self.loaded.remove(&(id, run.first)));
            if is_complete {
                complete.insert(id, runs.flatten().collect());
            } else {
                deferred.add_group(id, first.first..=last.last, runs);
            }
        }
        let files = std::mem::take(&mut self.files).into_iter();
        let files = files.filter(|(sequence, file)| file.is_deferred && table.needs(*sequence));
        deferred.add_chunks(files.flat_map(|(_, file)| file.chunks));
        (complete, deferred)
    }
}
