//! A disk in memory: what reads see, and what a power loss leaves. The only one of core's tests; they differ in when they carry out
//! what.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Deref, DerefMut, Range};

use bytes::Bytes;
use tidelog_broker::disk::{DiskCommand, DiskError, DiskOutput, DiskResult, DiskSpace, FileRange};
use tidelog_protocol::id::{FileId, FileKind};

pub(crate) const SECTOR: usize = 512;

/// A file. Stands for the bytes that reads see.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(crate) struct File {
    cached: Vec<u8>,
    /// What a power loss surely leaves.
    pub(crate) durable: Vec<u8>,
    /// Sectors in which both may differ.
    pub(crate) dirty: BTreeSet<usize>,
    /// The sectors that take no space.
    holes: BTreeSet<usize>,
}

impl From<Vec<u8>> for File {
    fn from(content: Vec<u8>) -> Self {
        Self { durable: content.clone(), cached: content, ..Self::default() }
    }
}

impl Deref for File {
    type Target = Vec<u8>;

    fn deref(&self) -> &Vec<u8> {
        &self.cached
    }
}

impl DerefMut for File {
    fn deref_mut(&mut self) -> &mut Vec<u8> {
        &mut self.cached
    }
}

fn sectors(at: usize, len: usize) -> Range<usize> {
    at / SECTOR..(at + len).div_ceil(SECTOR)
}

impl File {
    fn write(&mut self, mut at: usize, bytes: &[Bytes]) {
        for slice in bytes {
            assert!(at + slice.len() <= self.cached.len(), "written beyond what was allocated");
            self.cached[at..at + slice.len()].copy_from_slice(slice);
            self.dirty.extend(sectors(at, slice.len()));
            at += slice.len();
        }
    }

    fn discard(&mut self, range: Range<usize>) {
        self.holes.extend(range.start.div_ceil(SECTOR)..range.end / SECTOR);
        self.cached[range.clone()].fill(0);
        self.durable[range].fill(0);
    }

    /// The length without the holes.
    pub(crate) fn allocated(&self) -> usize {
        self.len() - self.holes.len() * SECTOR
    }

    fn resize(&mut self, len: usize) {
        self.cached.resize(len, 0);
        self.durable.resize(len, 0);
        self.dirty.retain(|sector| sector * SECTOR < len);
    }

    /// A sector becomes durable, or is what was durable before.
    pub(crate) fn settle(&mut self, sector: usize, keep: bool) {
        let range = sector * SECTOR..((sector + 1) * SECTOR).min(self.cached.len());
        if keep {
            self.durable[range.clone()].copy_from_slice(&self.cached[range]);
        } else {
            self.cached[range.clone()].copy_from_slice(&self.durable[range]);
        }
        self.dirty.remove(&sector);
    }

    /// A bit changes behind everybody's back.
    pub(crate) fn flip(&mut self, at: usize) {
        self.cached[at] ^= 1;
        self.durable[at] ^= 1;
    }
}

/// A write that was asked for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Written {
    pub(crate) file: FileId,
    pub(crate) at: u64,
    pub(crate) len: u64,
    pub(crate) durable: bool,
}

#[derive(Clone, Default, Debug)]
pub(crate) struct MemoryDisk {
    pub(crate) files: BTreeMap<FileId, File>,
    /// No file can grow.
    pub(crate) full: bool,
    /// So many times more files can grow: then it is full.
    pub(crate) grants: Option<u32>,
    /// All files together cannot become longer than this.
    pub(crate) size: Option<usize>,
    /// The host reports the free space after each command.
    pub(crate) reports_space: bool,
    /// Writes fail once the files have reached `size`.
    pub(crate) overwrites_need_space: bool,
    /// Writes fail.
    pub(crate) fails: bool,
    /// Sectors that cannot be read: file and first byte. A write heals them.
    pub(crate) unreadable: BTreeSet<(FileId, u64)>,
    pub(crate) writes: Vec<Written>,
}

impl MemoryDisk {
    pub(crate) fn listing(&self) -> Vec<(FileId, u64)> {
        self.files.iter().map(|(id, file)| (*id, file.len() as u64)).collect()
    }

    pub(crate) fn files_of(&self, kind: FileKind) -> Vec<FileId> {
        self.files.keys().copied().filter(|file| file.kind() == kind).collect()
    }

    /// The space that all files take.
    pub(crate) fn taken(&self) -> usize {
        self.files.values().map(File::allocated).sum()
    }

    /// The report that a host sends about this disk, if any.
    pub(crate) fn space(&self) -> Option<DiskSpace> {
        if !self.reports_space {
            return None;
        }
        let size = self.size?;
        Some(DiskSpace::new(size as u64, size.saturating_sub(self.taken()) as u64))
    }

    /// Carries a command out at once.
    pub(crate) fn run(&mut self, command: &DiskCommand) -> DiskResult {
        let is_full = || self.size.is_some_and(|size| size <= self.taken());
        if matches!(command, DiskCommand::Write { .. }) && self.overwrites_need_space && is_full() {
            return Err(DiskError::Full);
        }
        self.begin(command);
        self.finish(command)
    }

    /// A write reaches the page cache; [`MemoryDisk::finish`] makes it durable. Other commands do nothing yet.
    pub(crate) fn begin(&mut self, command: &DiskCommand) {
        let DiskCommand::Write { file, at, bytes, durable, cold: _ } = command else { return };
        if let (false, Some(content)) = (self.fails, self.files.get_mut(file)) {
            let len = bytes.iter().map(Bytes::len).sum::<usize>() as u64;
            content.write(*at as usize, bytes);
            self.unreadable.retain(|(bad, from)| bad != file || *from < *at || *from >= at + len);
            self.writes.push(Written { file: *file, at: *at, len, durable: *durable });
        }
    }

    pub(crate) fn finish(&mut self, command: &DiskCommand) -> DiskResult {
        match command {
            DiskCommand::List => return Ok(DiskOutput::Listed(self.listing())),
            DiskCommand::Read { file, at, len } => return self.read(*file, *at as usize, *len as usize),
            DiskCommand::Write { .. } if self.fails => return Err(DiskError::Io("no".into())),
            DiskCommand::Write { file, at, bytes, durable, cold: _ } => {
                let file = self.files.get_mut(file).ok_or(DiskError::Missing)?;
                if *durable {
                    sectors(*at as usize, bytes.iter().map(Bytes::len).sum())
                        .for_each(|sector| file.settle(sector, true));
                }
            }
            DiskCommand::Sync { files } => {
                for file in files {
                    let file = self.files.get_mut(file).ok_or(DiskError::Missing)?;
                    std::mem::take(&mut file.dirty).into_iter().for_each(|sector| file.settle(sector, true));
                }
            }
            DiskCommand::Allocate { file, len } => return self.allocate(*file, *len as usize),
            DiskCommand::Truncate { file, len } => {
                let file = self.files.get_mut(file).ok_or(DiskError::Missing)?;
                file.resize(file.len().min(*len as usize));
                file.holes.retain(|sector| (*sector as u64 + 1) * SECTOR as u64 <= *len);
            }
            DiskCommand::ReadRanges { ranges, .. } => return FileRange::read_all(ranges, |read| self.finish(&read)),
            DiskCommand::Discard { file, ranges } => {
                let file = self.files.get_mut(file).ok_or(DiskError::Missing)?;
                ranges.iter().for_each(|range| file.discard(range.start as usize..range.end as usize));
            }
            DiskCommand::Remove { file } => drop(self.files.remove(file)),
        }
        Ok(DiskOutput::Done)
    }

    fn read(&self, file: FileId, at: usize, len: usize) -> DiskResult {
        let bytes = &self.files.get(&file).ok_or(DiskError::Missing)?.cached;
        let at = at.min(bytes.len());
        let end = (at + len).min(bytes.len());
        let hit = |(bad, from): &(FileId, u64)| *bad == file && (*from as usize) < end && at < *from as usize + SECTOR;
        if self.unreadable.iter().any(hit) {
            return Err(DiskError::Io("unreadable".into()));
        }
        Ok(DiskOutput::Read(Bytes::copy_from_slice(&bytes[at..end])))
    }

    fn allocate(&mut self, file: FileId, len: usize) -> DiskResult {
        let len_now = self.files.get(&file).map_or(0, |file| file.len());
        if len_now < len {
            let size = self.taken() + len - len_now;
            if self.full || self.grants == Some(0) || self.size.is_some_and(|most| size > most) {
                return Err(DiskError::Full);
            }
            self.grants = self.grants.map(|grants| grants - 1);
        }
        self.files.entry(file).or_default().resize(len.max(len_now));
        Ok(DiskOutput::Done)
    }

    /// Power is lost: of the sectors that were not synced those stay that `keep` says.
    pub(crate) fn lose_power(&mut self, keep: &mut dyn FnMut() -> bool) {
        for file in self.files.values_mut() {
            std::mem::take(&mut file.dirty).into_iter().for_each(|sector| file.settle(sector, keep()));
        }
    }
}

pub(crate) fn writes_journal(command: &DiskCommand) -> bool {
    matches!(command, DiskCommand::Write { file, .. } if file.kind() == FileKind::Journal)
}
