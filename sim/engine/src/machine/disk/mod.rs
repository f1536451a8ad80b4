//! A simulated disk with a page cache. For each sector that was written but not synced, it tracks the durable content.
//!
//! - A write is in flight from [`Disk::issue`] to [`Disk::finish`]. It is then in the page cache, and also on the
//!   medium if it was a durable write.
//! - A process **kill** preserves the page cache. Any subset of the sectors of a write in flight may have been written.
//! - A **power loss** preserves an arbitrary subset of the sectors that were unsynced or in flight.
//! - A sync covers the writes that completed before it was *issued*. If a sector is overwritten during the sync, only
//!   its older content becomes durable.
//! - A write or sync that **fails** may have been applied in part. An arbitrary subset of its sectors never becomes
//!   durable, although reads still return the data and the next sync succeeds (as on Linux).
//! - A **discard** of whole sectors is not durable: a power loss restores an arbitrary subset of its sectors.
//! - Misuse by the broker causes a panic: for example writing beyond the allocated length, truncating a file during a
//!   read, or reusing an operation id.
//!
//! The disk has no notion of time. The caller decides when each operation completes.

mod blocks;
mod corruption;
mod crashes;
mod holes;
mod space;
mod survival;

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use tidelog_broker::disk::{DiskCommand, DiskError, DiskOutput, DiskResult, FileRange};
use tidelog_protocol::id::{FileId, FileKind, OpId};

pub(crate) use blocks::Frame;
use holes::accessed;
pub(crate) use holes::overlaps;
pub(crate) use survival::destroyed_by;

/// The size in bytes of an atomic write to the medium.
pub(crate) const SECTOR: usize = 512;

type Sector = [u8; SECTOR];

/// A sector whose page-cache content is not known to be on the medium.
#[derive(Clone, Debug)]
struct Dirty {
    /// The content that is known to be on the medium.
    durable: Box<Sector>,
    /// The sequence number of the last write to the sector.
    written: u64,
    /// Older contents that a sync in flight may still make durable, each with the number of the last write that it
    /// includes.
    versions: Vec<(u64, Box<Sector>)>,
    /// Whether write-back failed. Reads still return the cached content, but syncs skip the sector until it is written
    /// again.
    dropped: bool,
}

#[derive(Clone, Debug, Default)]
struct File {
    cache: Vec<u8>,
    dirty: BTreeMap<u32, Dirty>,
    /// The tail removed by an unsynced truncation. A power loss may restore it.
    cut: Vec<u8>,
    syncs: u32,
    /// The discarded sectors. Only bulk files have any, and they are never written again.
    holes: BTreeSet<u32>,
}

#[derive(Debug)]
struct PendingOp {
    command: DiskCommand,
    /// The sequence number of the last write that had completed when the operation was issued.
    issued: u64,
}

/// The effect of a crash on a disk, for statistics and reports.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Damage {
    /// The number of sectors that were not durable.
    pub unsynced: u64,
    /// The number of those sectors whose new content was lost.
    pub lost: u64,
    /// The number of writes that were in flight.
    pub in_flight: u64,
}

/// The operation ids used by the current incarnation. Takes constant space while ids are consecutive.
#[derive(Debug, Default)]
struct UsedOpIds {
    below: u64,
    above: BTreeSet<u64>,
}

impl UsedOpIds {
    fn insert(&mut self, id: u64) -> bool {
        // Operation ids start at 1.
        if self.above.is_empty() && id == self.below.max(1) {
            self.below = id + 1;
            return true;
        }
        if id < self.below || !self.above.insert(id) {
            return false;
        }
        while self.above.remove(&self.below) {
            self.below += 1;
        }
        true
    }
}

/// The disk of one broker. See the [module documentation](self) for its crash semantics.
#[derive(Debug, Default)]
pub struct Disk {
    files: BTreeMap<FileId, File>,
    removed: BTreeSet<FileId>,
    pending: BTreeMap<OpId, PendingOp>,
    used_ops: UsedOpIds,
    writes: u64,
    /// Completed durable writes to journal files, oldest first.
    journal: VecDeque<Extent>,
    /// A position whose sector cannot be read until it is written again.
    bad_sector: Option<(FileId, u64)>,
}

/// The byte range of a write.
#[derive(Clone, Copy, Debug)]
struct Extent {
    file: FileId,
    from: u64,
    to: u64,
    is_damaged: bool,
}

/// The maximum length of [`Disk::journal`].
const JOURNAL_WRITES_KEPT: usize = 400;

impl File {
    fn sector(&self, number: u32) -> Box<Sector> {
        let mut sector = Box::new([0; SECTOR]);
        let at = number as usize * SECTOR;
        let end = self.cache.len().min(at + SECTOR);
        if at < end {
            sector[..end - at].copy_from_slice(&self.cache[at..end]);
        }
        sector
    }

    fn put_sector(&mut self, number: u32, content: &Sector) {
        let at = number as usize * SECTOR;
        let end = self.cache.len().min(at + SECTOR);
        if at < end {
            self.cache[at..end].copy_from_slice(&content[..end - at]);
        }
    }

    /// Writes to the page cache, and saves the durable content of each sector that becomes dirty.
    fn write(&mut self, at: u64, bytes: &[u8], write: u64) {
        if bytes.is_empty() {
            return;
        }
        let start = at as usize;
        let end = start + bytes.len();
        for number in (start / SECTOR) as u32..=((end - 1) / SECTOR) as u32 {
            let mut before = (self.syncs > 0 || !self.dirty.contains_key(&number)).then(|| self.sector(number));
            let dirty = self.dirty.entry(number).or_insert_with(|| Dirty {
                durable: before.take().expect("a clean sector's content was copied above"),
                written: 0,
                versions: Vec::new(),
                dropped: false,
            });
            dirty.versions.extend(before.map(|before| (write - 1, before)));
            dirty.written = write;
            dirty.dropped = false;
        }
        self.cache[start..end].copy_from_slice(bytes);
    }

    /// Writes directly to the medium. `slices` must hold at least one byte.
    fn write_through(&mut self, at: u64, slices: &[Bytes]) {
        let mut end = at as usize;
        for slice in slices {
            self.cache[end..end + slice.len()].copy_from_slice(slice);
            end += slice.len();
        }
        for number in at as usize / SECTOR..end.div_ceil(SECTOR) {
            self.dirty.remove(&(number as u32));
        }
    }

    /// Makes the writes with sequence numbers up to `upto` durable.
    fn make_durable(&mut self, upto: u64) {
        self.dirty.retain(|_, dirty| {
            if dirty.dropped {
                return true;
            }
            if dirty.written <= upto {
                return false;
            }
            if let Some(found) = dirty.versions.iter().position(|(includes, _)| *includes >= upto) {
                let mut older = dirty.versions.drain(..=found);
                if let Some((_, content)) = older.next_back() {
                    dirty.durable = content;
                }
            }
            true
        });
    }
}

fn joined(bytes: &[Bytes]) -> Vec<u8> {
    let mut all = Vec::with_capacity(bytes.iter().map(Bytes::len).sum());
    bytes.iter().for_each(|slice| all.extend_from_slice(slice));
    all
}

fn length(bytes: &[Bytes]) -> u64 {
    bytes.iter().map(|slice| slice.len() as u64).sum()
}

impl Disk {
    /// Creates a disk on which these files are durable.
    pub(crate) fn with_files(files: BTreeMap<FileId, Vec<u8>>) -> Self {
        let files = files.into_iter().map(|(id, cache)| (id, File { cache, ..File::default() }));
        Self { files: files.collect(), ..Self::default() }
    }

    /// Copies the files.
    pub(crate) fn copy(&self) -> Self {
        Self { files: self.files.clone(), ..Self::default() }
    }

    /// Starts an operation. Panics on misuse.
    pub fn issue(&mut self, op: OpId, command: DiskCommand) {
        assert!(self.used_ops.insert(op.0), "disk misuse: operation {op:?} was used before");
        self.check_discards(&command);
        match &command {
            DiskCommand::List
            | DiskCommand::Read { .. }
            | DiskCommand::ReadRanges { .. }
            | DiskCommand::Discard { .. } => {}
            DiskCommand::Write { file, at, bytes, .. } => {
                let len = length(bytes);
                let Some(existing) = self.files.get(file) else {
                    panic!("disk misuse: write to {file:?}, which does not exist");
                };
                assert!(
                    at.checked_add(len).is_some_and(|end| end <= existing.cache.len() as u64),
                    "disk misuse: write of {len} bytes at {at} of {file:?}, allocated {}",
                    existing.cache.len()
                );
                for other in self.pending.values() {
                    let (operation_kind, cut) = match other.command {
                        DiskCommand::Write { .. } => ("write", None),
                        DiskCommand::Truncate { file, len } => {
                            ("truncation", Some(FileRange::new(file, len, u64::MAX)))
                        }
                        _ => ("read", None),
                    };
                    let mut ranges = accessed(&other.command).chain(cut).filter(|range| range.file == *file);
                    assert!(
                        ranges.all(|range| at + len <= range.at || range.at.saturating_add(range.len) <= *at),
                        "disk misuse: write of {len} bytes at {at} of {file:?} overlaps a {operation_kind} in flight"
                    );
                }
            }
            DiskCommand::Sync { files } => {
                for file in files {
                    let Some(existing) = self.files.get_mut(file) else {
                        panic!("disk misuse: sync of {file:?}, which does not exist");
                    };
                    existing.syncs += 1;
                }
            }
            DiskCommand::Allocate { file, .. } => {
                assert!(!self.removed.contains(file), "disk misuse: {file:?} was removed and is used again");
            }
            DiskCommand::Truncate { file, len } => {
                let busy = self.accesses_in_flight(*file).any(|range| range.at.saturating_add(range.len) > *len);
                assert!(!busy, "disk misuse: {command:?} overlaps a read or write in flight");
            }
            DiskCommand::Remove { file } => {
                let busy = self.accesses_in_flight(*file).next().is_some();
                assert!(!busy, "disk misuse: {command:?} while {file:?} is read or written");
            }
        }
        let issued = self.writes;
        self.pending.insert(op, PendingOp { command, issued });
    }

    fn accesses_in_flight(&self, file: FileId) -> impl Iterator<Item = FileRange> + '_ {
        self.pending.values().flat_map(|other| accessed(&other.command)).filter(move |range| range.file == file)
    }

    /// Returns the length of every file, in bytes.
    pub fn lengths(&self) -> BTreeMap<FileId, u64> {
        self.files.iter().map(|(id, file)| (*id, file.cache.len() as u64)).collect()
    }

    /// Returns the ids of all files.
    pub fn files(&self) -> impl Iterator<Item = FileId> + '_ {
        self.files.keys().copied()
    }

    /// Returns the content of a file as a read would see it.
    pub fn content(&self, file: FileId) -> Option<Bytes> {
        self.files.get(&file).map(|existing| Bytes::copy_from_slice(&existing.cache))
    }

    /// Like [`Disk::content`], but copies each file only once. An audit asks for a bulk file once per batch in it.
    pub(crate) fn cached_content(&self) -> impl Fn(FileId) -> Option<Bytes> + '_ {
        let cache: BTreeMap<_, _> = self.files().map(|file| (file, OnceCell::new())).collect();
        move |file| cache.get(&file)?.get_or_init(|| self.content(file)).clone()
    }

    /// Returns a range of a file, or `None` unless all of it exists.
    pub(crate) fn bytes(&self, range: FileRange) -> Option<&[u8]> {
        self.files.get(&range.file)?.cache.get(range.at as usize..)?.get(..range.len as usize)
    }

    /// Returns the position of the first byte of a file that a power loss could change.
    pub(crate) fn first_unsynced(&self, file: FileId) -> Option<u64> {
        let file = self.files.get(&file)?;
        file.dirty.iter().find_map(|(sector, dirty)| {
            let start = *sector as usize * SECTOR;
            let differs =
                file.cache.get(start..)?.iter().zip(dirty.durable.iter()).position(|(new, old)| new != old)?;
            Some((start + differs) as u64)
        })
    }

    /// Returns the command of an operation in flight.
    pub fn in_flight(&self, op: OpId) -> Option<&DiskCommand> {
        self.pending.get(&op).map(|operation| &operation.command)
    }

    /// Completes an operation in flight and returns its result, or `None` if a crash discarded the operation.
    pub fn finish(&mut self, op: OpId) -> Option<DiskResult> {
        let PendingOp { command, issued } = self.pending.remove(&op)?;
        let is_bad = |file, at, len: u64| {
            self.bad_sector.is_some_and(|(bad, position)| bad == file && (at..at + len).contains(&position))
        };
        match &command {
            DiskCommand::Read { file, at, len } if is_bad(*file, *at, *len) && self.files.contains_key(file) => {
                return Some(Err(DiskError::Io("simulated bad sector".to_owned())));
            }
            DiskCommand::Write { file, at, bytes, .. } if is_bad(*file, *at, length(bytes)) => self.bad_sector = None,
            _ => {}
        }
        Some(self.execute(command, issued))
    }

    fn execute(&mut self, command: DiskCommand, issued: u64) -> DiskResult {
        match command {
            DiskCommand::List => {
                Ok(DiskOutput::Listed(self.files.iter().map(|(id, file)| (*id, file.cache.len() as u64)).collect()))
            }
            DiskCommand::Read { file, at, len } => match self.files.get(&file) {
                None => Err(DiskError::Missing),
                Some(existing) => {
                    let size = existing.cache.len() as u64;
                    let start = at.min(size);
                    let end = at.saturating_add(len).min(size);
                    Ok(DiskOutput::Read(Bytes::copy_from_slice(&existing.cache[start as usize..end as usize])))
                }
            },
            DiskCommand::Write { file, at, bytes, durable, cold: _ } => {
                self.writes += 1;
                let write = self.writes;
                let existing = self.files.get_mut(&file).expect("checked when issued, and removal waits for writes");
                if !durable {
                    existing.write(at, &joined(&bytes), write);
                } else if length(&bytes) > 0 {
                    existing.write_through(at, &bytes);
                    if file.kind() == FileKind::Journal {
                        self.journal_written(Extent { file, from: at, to: at + length(&bytes), is_damaged: false });
                    }
                }
                Ok(DiskOutput::Done)
            }
            DiskCommand::Sync { files } => {
                for file in files {
                    if let Some(existing) = self.files.get_mut(&file) {
                        existing.syncs = existing.syncs.saturating_sub(1);
                        existing.make_durable(issued);
                        existing.cut.clear();
                    }
                }
                Ok(DiskOutput::Done)
            }
            DiskCommand::Allocate { file, len } => {
                self.allocate(file, len);
                Ok(DiskOutput::Done)
            }
            DiskCommand::Truncate { file, len } => match self.truncate(file, len) {
                true => Ok(DiskOutput::Done),
                false => Err(DiskError::Missing),
            },
            DiskCommand::Remove { file } => {
                self.remove(file);
                Ok(DiskOutput::Done)
            }
            DiskCommand::ReadRanges { ranges, .. } => FileRange::read_all(&ranges, |read| self.execute(read, issued)),
            DiskCommand::Discard { file, ranges } => self.finish_discard(file, &ranges),
        }
    }

    fn journal_written(&mut self, extent: Extent) {
        self.journal.retain(|old| old.file != extent.file || old.to <= extent.from || extent.to <= old.from);
        self.journal.push_back(extent);
        if self.journal.len() > JOURNAL_WRITES_KEPT {
            self.journal.pop_front();
        }
    }

    fn is_blank(&self, Extent { file, from, to, .. }: Extent) -> bool {
        let bytes = self.files.get(&file).and_then(|file| file.cache.get(from as usize..to as usize));
        bytes.is_some_and(|bytes| bytes.iter().all(|byte| *byte == 0))
    }

    /// Fails an allocation in flight with [`DiskError::Full`]. Returns `None` and leaves the operation in flight if it
    /// is not an allocation or does not grow the file.
    pub fn fail_allocation(&mut self, op: OpId) -> Option<DiskResult> {
        let Some(DiskCommand::Allocate { file, len }) = self.in_flight(op) else {
            return None;
        };
        if self.files.get(file).is_some_and(|existing| existing.cache.len() as u64 >= *len) {
            return None;
        }
        self.pending.remove(&op);
        Some(Err(DiskError::Full))
    }

    fn allocate(&mut self, file: FileId, len: u64) {
        let existing = self.files.entry(file).or_default();
        if existing.cache.len() < len as usize {
            // Unlike `resize`, this is fast in a build with little optimization.
            existing.cache.extend_from_slice(&vec![0; len as usize - existing.cache.len()]);
        }
        existing.cut.clear();
    }

    fn truncate(&mut self, file: FileId, len: u64) -> bool {
        let Some(existing) = self.files.get_mut(&file) else {
            return false;
        };
        if (len as usize) < existing.cache.len() {
            let tail = existing.cache.split_off(len as usize);
            existing.cut.splice(0..0, tail);
            let kept = len.div_ceil(SECTOR as u64);
            existing.dirty.retain(|number, _| u64::from(*number) < kept);
        }
        true
    }

    fn remove(&mut self, file: FileId) {
        self.files.remove(&file);
        self.journal.retain(|extent| extent.file != file);
        self.removed.insert(file);
    }

    /// Returns the number of sectors, in all files, that are not durable.
    pub fn unsynced(&self) -> u64 {
        self.files.values().map(|file| file.dirty.len() as u64).sum()
    }
}

#[cfg(test)]
mod tests;
