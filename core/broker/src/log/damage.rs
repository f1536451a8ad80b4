//! Finds damaged files of the log: files that do not hold what was written to them.
//!
//! A **scrub** scrubs the files: it reads segments and their indexes, as far as they were written when it began, one piece each
//! time the owner asks ([`Log::scrub_on`]). Promises that a damaged file is never taken for a part of a snapshot from another
//! replica. Does not repair: [`Log::install`] does, as it puts other files in their place.

use std::collections::{BTreeMap, VecDeque};

use super::op::{Op, bytes_of};
use super::plan::ReadError;
use super::segment::{Companion, Segment};
use super::{Condition, Log};
use crate::disk::{DiskCommand, DiskError, DiskResult};
use crate::id::FileId;
use crate::limits::SCRUB_BYTES;
use crate::mutants::Mutant;

/// A file that a scrub reads: its first `len` bytes, which have this CRC-32C.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Beat {
    file: FileId,
    len: u64,
    crc: u32,
}

/// The files that a scrub still has to read, and how much of the first it has read.
#[derive(Default, Debug)]
pub(super) struct Scrub {
    left: VecDeque<Beat>,
    at: u64,
    sum: u32,
    /// So much may be read before it is moved again.
    allowed: u64,
    /// A read is out.
    out: bool,
}

impl Log {
    /// The first file that is known to be damaged, and what is wrong with it.
    pub fn damage(&self) -> Option<(FileId, &str)> {
        self.damaged.first_key_value().map(|(file, what)| (*file, what.as_str()))
    }

    /// Compares what a listing of the disk says of the files of a restored log with what is named: what is missing or too short
    /// is damaged.
    pub fn compare(&mut self, listed: &BTreeMap<FileId, u64>) {
        assert!(self.is_usable(), "the files of a log that is not restored are not known");
        let companions = self.segments.iter().flat_map(Segment::companions);
        let companions = companions.map(|companion| (companion.file, companion.len));
        let segments = self.segments.iter().filter_map(|segment| Some((segment.file?, segment.written)));
        let missing = segments.chain(companions).filter_map(|(file, len)| match listed.get(&file) {
            None => Some((file, "it is missing".to_owned())),
            Some(there) if *there < len => Some((file, format!("it ends after {there} bytes of {len}"))),
            Some(_) => None,
        });
        self.damaged = missing.collect();
        for segment in &mut self.segments {
            // Room that was made and is gone is made again; what was made or given back since is not known to the checkpoint.
            let there = segment.file.and_then(|file| listed.get(&file)).copied().unwrap_or(0);
            segment.allocated = there.max(segment.written);
        }
        let forgets = self.mutants.planted(Mutant::StartKeepsRoom);
        self.loose = self.segments.iter().map(|segment| segment.base).filter(|_| !forgets).collect();
        let active = self.segments.back().filter(|last| !last.sealed).and_then(|last| last.file);
        if active.is_some_and(|file| self.damaged.contains_key(&file)) {
            // Nothing more is written to it.
            self.roll();
        }
        // From here on more is appended.
        self.begin_scrub();
    }

    /// What was read is not what was written, or could not be read at all.
    pub(super) fn suspect(&mut self, file: FileId, error: &ReadError) {
        let what = match error {
            ReadError::OutOfRange => return,
            ReadError::Damaged { file: _, what } => what.clone(),
            ReadError::Disk(DiskError::Missing) => "it is missing".to_owned(),
            ReadError::Disk(error) => format!("it can not be read: {error:?}"),
        };
        // Damage to a file that is no longer part of the log does not matter.
        if self.condition != Condition::Failed && self.files().any(|named| named == file) {
            self.damaged.insert(file, what);
        }
    }

    /// Begins to read every file that is written as far as it shall be, indexes included, unless that is being done. A segment
    /// that is still appended to is read as far as it was written. [`Log::scrub_on`] moves it.
    pub fn begin_scrub(&mut self) {
        if self.scrub.is_none() {
            self.scrub = Some(Scrub { left: self.beats(), ..Scrub::default() });
        }
    }

    /// Other files took the place of those it read: it begins anew.
    pub(super) fn scrub_anew(&mut self) {
        if self.scrub.take().is_some() {
            self.begin_scrub();
        }
    }

    fn beats(&self) -> VecDeque<Beat> {
        let written = self.segments.iter().filter(|segment| segment.written == segment.len);
        let files = written.flat_map(|segment| {
            let records = segment.file.map(|file| Beat { file, len: segment.len, crc: segment.crc });
            let beat = |companion: &Companion| Beat { file: companion.file, len: companion.len, crc: companion.crc };
            records.into_iter().chain(segment.companions().map(beat))
        });
        files.collect()
    }

    /// Has [`SCRUB_BYTES`] more read, or as much as comes before it is called again. False once there is nothing left to read.
    pub fn scrub_on(&mut self) -> bool {
        if let Some(scrub) = &mut self.scrub {
            scrub.allowed = SCRUB_BYTES;
        }
        self.scrub.is_some()
    }

    pub(super) fn want_scrub(&mut self, out: &mut Vec<(u64, DiskCommand)>) {
        let Some(mut scrub) = self.scrub.take_if(|scrub| scrub.allowed > 0 && !scrub.out) else { return };
        // A file that is no part of the log any more, or is known to be damaged, is not read.
        while let Some(Beat { file, .. }) = scrub.left.front()
            && (self.is_damaged(*file) || !self.files().any(|named| named == *file))
        {
            scrub.left.pop_front();
            (scrub.at, scrub.sum) = (0, 0);
        }
        let Some(Beat { file, len, .. }) = scrub.left.front().copied() else { return };
        let (at, len) = (scrub.at, scrub.allowed.min(len - scrub.at));
        // What is empty is read, too.
        scrub.allowed -= len.max(1);
        scrub.out = true;
        self.scrub = Some(scrub);
        self.reads.hold(file);
        self.issue(Op::Scrub { file, len }, DiskCommand::Read { file, at, len }, out);
    }

    pub(super) fn scrub_done(&mut self, file: FileId, len: u64, result: DiskResult) {
        self.reads.release(file);
        let Some(scrub) = &mut self.scrub else { return };
        scrub.out = false;
        // It may have begun anew, with other files.
        let Some(beat) = scrub.left.front().copied().filter(|beat| beat.file == file) else { return };
        let error = match result.map(bytes_of) {
            Ok(bytes) => {
                scrub.sum = crc32c::crc32c_append(scrub.sum, &bytes);
                scrub.at += bytes.len() as u64;
                if bytes.len() as u64 == len && scrub.at < beat.len {
                    return;
                }
                let same = bytes.len() as u64 == len && scrub.sum == beat.crc;
                let what = "its bytes are not those that were written".to_owned();
                (!same).then_some(ReadError::Damaged { file, what })
            }
            Err(error) => Some(ReadError::Disk(error)),
        };
        scrub.left.pop_front();
        (scrub.at, scrub.sum) = (0, 0);
        if let Some(error) = error {
            self.suspect(file, &error);
        }
    }

    /// Whether the file is known to be damaged.
    pub(super) fn is_damaged(&self, file: FileId) -> bool {
        self.damaged.contains_key(&file)
    }
}

impl Log {
    /// A scrub reads what it may, one piece at a time; `moved` is whether the owner goes on moving it.
    pub(crate) fn check_scrub(&self, moved: bool) {
        self.check_out(self.scrub.as_ref().is_some_and(|it| it.out), "a scrub", |op| matches!(op, Op::Scrub { .. }));
        let Some(scrub) = &self.scrub else { return };
        assert!(moved, "a scrub is not forgotten");
        assert!(scrub.out || scrub.allowed == 0, "a scrub reads what it may");
        assert!(scrub.allowed <= SCRUB_BYTES, "a scrub reads little at a time");
    }
}
