//! Detects damaged log files, whose content differs from what was written.
//!
//! Damage is found by the length check at startup, by reads, and by the background scrub. The scrub verifies the
//! checksums of the segments and indexes that were written when it started, one chunk per call of
//! [`Log::continue_scrub`].
//!
//! The scrub can take hours, so damage that cannot be repaired gets a **marker**: an empty state file with the number
//! of the damaged file. After a restart, the scrub reads the marked files first and at full speed.
//!
//! A file known to be damaged is never reused when receiving a snapshot. A [rebuild](super::rebuild) replaces it,
//! or else [`Log::install`].

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::op::{Op, bytes_of};
use super::plan::ReadError;
use super::segment::{Companion, Segment};
use super::{Condition, Log};
use crate::collections::CollectTree;
use crate::coverage;
use crate::disk::{DiskCommand, DiskError, DiskResult};
use crate::id::{FileId, FileKind, Offset};
use crate::limits::SCRUB_BYTES;
use crate::mutants::Mutant;

/// A file to scrub, with the expected CRC-32C of its first `len` bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct ScrubTarget {
    file: FileId,
    len: u64,
    crc: u32,
    /// The end offset of the file's segment.
    end: Offset,
    /// The CRC-32C and the length of the batches that are not written yet. `crc` covers them too.
    unwritten: (u32, usize),
}

/// The files left to scrub, and the progress in the first of them.
#[derive(Default, Debug)]
pub(super) struct Scrub {
    remaining: VecDeque<ScrubTarget>,
    at: u64,
    running_crc: u32,
    /// The bytes that may be read before the next call of [`Log::continue_scrub`].
    budget: u64,
    /// Whether a read is in flight.
    out: bool,
    /// Whether that read belongs to an earlier scrub.
    is_outdated: bool,
    /// Whether this is an [`UrgentScrub`].
    is_urgent: bool,
}

/// A scrub whose result is awaited. It needs no budget, and includes the segments that are only partly written.
pub(crate) struct UrgentScrub;

impl UrgentScrub {
    /// Starts at the beginning of the log, in place of any running scrub.
    pub(crate) fn begin(log: &mut Log) {
        // The result of a read in flight must not count towards the new scrub.
        let out = log.scrub.as_ref().is_some_and(|scrub| scrub.out);
        let remaining = log.scrub_targets(true);
        log.scrub = Some(Scrub { remaining, out, is_outdated: out, is_urgent: true, ..Scrub::default() });
    }

    pub(crate) fn is_running(log: &Log) -> bool {
        log.scrub.as_ref().is_some_and(|scrub| scrub.is_urgent)
    }
}

/// The files that have a marker.
#[derive(Default, Debug)]
pub(super) struct Markers {
    marked: BTreeSet<FileId>,
    /// The marked files whose marker has yet to be created.
    pending: Vec<FileId>,
}

impl Markers {
    /// Returns the marker of a file. Files of different kinds never share a number.
    fn of(file: FileId) -> FileId {
        let state = FileId::new(FileKind::State, 0, 0).raw();
        FileId::from_raw(state | (file.raw() & (u64::MAX >> 8))).expect("the kind is valid")
    }

    pub(super) fn files(&self) -> impl Iterator<Item = FileId> {
        self.marked.iter().copied().map(Self::of)
    }

    /// Forgets a file that is being removed, and returns its marker if it has one.
    pub(super) fn remove(&mut self, file: FileId) -> Option<FileId> {
        self.pending.retain(|other| *other != file);
        self.marked.remove(&file).then(|| Self::of(file))
    }
}

impl Log {
    /// Returns the first file known to be damaged, and a description of the damage.
    pub fn damage(&self) -> Option<(FileId, &str)> {
        self.damaged.first_key_value().map(|(file, what)| (*file, what.as_str()))
    }

    /// Returns the end offset of the last live segment that has a damaged file.
    pub(crate) fn damaged_below(&self) -> Option<Offset> {
        self.damaged.first_key_value()?;
        let mut live = self.segments.iter().rev().take_while(|segment| segment.next > self.log_start);
        live.find(|segment| segment.files().any(|file| self.is_damaged(file))).map(|segment| segment.next)
    }

    /// Seals the active segment if it is damaged, so that later records do not share its fate.
    pub(super) fn roll_if_damaged(&mut self) {
        if self.active().and_then(|active| active.file).is_some_and(|file| self.is_damaged(file)) {
            self.roll();
        }
    }

    /// Prepares for damage that will not be repaired: it must be possible to delete it, and to find it after a restart.
    pub(crate) fn isolate_damage(&mut self) {
        self.roll_if_damaged();
        // A marker only directs the scrub, which does not read state blobs.
        for file in self.damaged.keys().filter(|file| file.kind() != FileKind::State) {
            if self.markers.marked.insert(*file) {
                self.markers.pending.push(*file);
            }
        }
    }

    pub(super) fn poll_markers(&mut self, out: &mut Vec<(u64, DiskCommand)>) {
        while let Some(file) = self.markers.pending.pop() {
            self.issue(Op::Mark, DiskCommand::Allocate { file: Markers::of(file), len: 0 }, out);
        }
    }

    /// Checks a restored log against the file lengths found on disk, and starts a scrub. Files that are missing or too
    /// short are reported as damaged.
    pub fn compare(&mut self, listed: &BTreeMap<FileId, u64>) {
        assert!(self.is_usable(), "cannot check the files of a log that is restoring or has failed");
        let companions = self.segments.iter().flat_map(Segment::companion_lengths);
        let segments = self.segments.iter().filter_map(|segment| Some((segment.file?, segment.file_written())));
        // A longer file is intact. It has allocated space, or batches that were written after the checkpoint.
        let missing = segments.chain(companions).filter_map(|(file, len)| match listed.get(&file) {
            None => Some((file, "the file is missing".to_owned())),
            Some(actual) if *actual < len => Some((file, format!("the file has {actual} bytes, expected {len}"))),
            Some(_) => None,
        });
        self.damaged = missing.collect_map();
        let files = self.segments.iter().flat_map(Segment::files);
        self.markers.marked = files.filter(|file| listed.contains_key(&Markers::of(*file))).collect_set();
        for segment in &mut self.segments {
            // The file may have been extended or truncated since the checkpoint, so use its actual length.
            let actual = segment.file.and_then(|file| listed.get(&file)).copied().unwrap_or(0);
            segment.allocated = actual.max(segment.file_written());
        }
        let skip_trim = self.mutants.planted(Mutant::StartKeepsRoom);
        self.oversized = self.segments.iter().map(|segment| segment.base).filter(|_| !skip_trim).collect();
        self.roll_if_damaged();
        // Start before the next append, because the scrub skips segments with unwritten data.
        self.begin_scrub();
    }

    /// Records `file` as damaged if `error` is a failed or corrupt read.
    pub(crate) fn record_damage(&mut self, file: FileId, error: &ReadError) {
        let what = match error {
            // Retention or tiering has overtaken the read, which says nothing about the file.
            ReadError::OutOfRange => {
                self.reached.insert(coverage::READ_OVERTAKEN);
                return;
            }
            ReadError::Damaged { file: _, what } => what.clone(),
            ReadError::Disk(DiskError::Missing) => "the file is missing".to_owned(),
            ReadError::Disk(error) => format!("read failed: {error:?}"),
        };
        self.reached.insert(coverage::READ_DAMAGED);
        // Damage to a file that is no longer part of the log does not matter.
        if self.condition != Condition::Failed && self.files().any(|own| own == file) {
            self.damaged.insert(file, what);
            // A checkpoint writes a new state blob.
            self.replaced |= file.kind() == FileKind::State;
        }
    }

    /// Starts a scrub of all fully written segments and indexes, unless one is running. The active segment is scrubbed
    /// up to its current length. [`Log::continue_scrub`] drives the scrub.
    pub fn begin_scrub(&mut self) {
        if self.scrub.is_none() {
            self.scrub = Some(Scrub { remaining: self.scrub_targets(false), ..Scrub::default() });
        }
    }

    /// Restarts a running scrub after the log's files were replaced.
    pub(super) fn restart_scrub(&mut self) {
        match self.scrub.take() {
            Some(scrub) if scrub.is_urgent => UrgentScrub::begin(self),
            Some(_) => self.begin_scrub(),
            None => {}
        }
    }

    fn scrub_targets(&self, is_urgent: bool) -> VecDeque<ScrubTarget> {
        let written = self.segments.iter().filter(|it| it.written == it.len || (is_urgent && it.written > 0));
        let files = written.flat_map(|segment| {
            let end = segment.next;
            let batches = self.tail.from(self.written).take_while(|batch| batch.base_offset < end);
            let unwritten_crc = batches.fold(0, |crc, batch| batch.append_to_crc(crc));
            let unwritten = (unwritten_crc, (segment.len - segment.written) as usize);
            let Segment { written: len, crc, .. } = *segment;
            let records = segment.file.map(|file| ScrubTarget { file, len, crc, end, unwritten });
            let target =
                move |it: &Companion| ScrubTarget { file: it.file, len: it.len, crc: it.crc, end, unwritten: (0, 0) };
            records.into_iter().chain(segment.companions().map(target))
        });
        let (mut marked, others): (VecDeque<_>, VecDeque<_>) =
            files.partition(|it| self.markers.marked.contains(&it.file));
        marked.extend(others);
        marked
    }

    /// Allows the scrub to read up to [`SCRUB_BYTES`] before the next call. Unused budget does not accumulate. Returns
    /// false once the scrub has finished.
    pub fn continue_scrub(&mut self) -> bool {
        self.continue_scrub_by(SCRUB_BYTES)
    }

    /// Like [`Log::continue_scrub`], with a budget of `bytes`.
    pub(crate) fn continue_scrub_by(&mut self, bytes: u64) -> bool {
        if let Some(scrub) = &mut self.scrub {
            scrub.budget = bytes;
        }
        self.scrub.is_some()
    }

    /// Returns the end offset of the first segment that the scrub has yet to finish, apart from marked files.
    pub(crate) fn scrub_position(&self) -> Option<Offset> {
        let mut remaining = self.scrub.as_ref()?.remaining.iter();
        remaining.find(|target| !self.markers.marked.contains(&target.file)).map(|target| target.end)
    }

    /// Makes the scrub skip the segments before an earlier [`Log::scrub_position`], apart from marked files.
    pub(crate) fn resume_scrub(&mut self, position: Offset) {
        // The caller of an urgent scrub takes its result for the whole log, so it may skip nothing.
        let Some(scrub) = self.scrub.as_mut().filter(|scrub| !scrub.is_urgent) else { return };
        // `at` and `running_crc` belong to the first file. Applied to another one, they would report false damage.
        let started = scrub.remaining.front().copied().filter(|_| scrub.out || scrub.at > 0);
        scrub
            .remaining
            .retain(|it| it.end >= position || self.markers.marked.contains(&it.file) || Some(*it) == started);
    }

    pub(super) fn poll_scrub(&mut self, out: &mut Vec<(u64, DiskCommand)>) {
        let is_unlimited = |scrub: &Scrub| {
            scrub.is_urgent || scrub.remaining.front().is_some_and(|it| self.markers.marked.contains(&it.file))
        };
        let Some(mut scrub) = self.scrub.take_if(|scrub| (scrub.budget > 0 || is_unlimited(scrub)) && !scrub.out)
        else {
            return;
        };
        // Skip files that have left the log or are known to be damaged.
        while let Some(ScrubTarget { file, .. }) = scrub.remaining.front()
            && (self.is_damaged(*file) || !self.files().any(|own| own == *file))
        {
            scrub.remaining.pop_front();
            (scrub.at, scrub.running_crc) = (0, 0);
        }
        let Some(ScrubTarget { file, len, .. }) = scrub.remaining.front().copied() else {
            // Otherwise every log would keep a map in memory, even without consumers.
            self.mapped_reads.cached.clear();
            return;
        };
        let budget = if is_unlimited(&scrub) { SCRUB_BYTES } else { scrub.budget.min(SCRUB_BYTES) };
        if budget == 0 {
            self.scrub = Some(scrub);
            return;
        }
        let (at, len) = (scrub.at, budget.min(len - scrub.at));
        // An empty file also uses budget.
        scrub.budget = scrub.budget.saturating_sub(len.max(1));
        scrub.out = true;
        self.scrub = Some(scrub);
        self.reads.hold(file);
        self.issue(Op::Scrub { file, len }, DiskCommand::Read { file, at, len }, out);
    }

    pub(super) fn scrub_done(&mut self, file: FileId, len: u64, result: DiskResult) {
        self.reads.release(file);
        let Some(scrub) = &mut self.scrub else { return };
        scrub.out = false;
        if std::mem::take(&mut scrub.is_outdated) {
            return;
        }
        // The scrub may have restarted with different files.
        let Some(target) = scrub.remaining.front().copied().filter(|target| target.file == file) else { return };
        let error = match result.map(bytes_of) {
            Ok(bytes) => {
                scrub.running_crc = crc32c::crc32c_append(scrub.running_crc, &bytes);
                scrub.at += bytes.len() as u64;
                // Only the whole file has a known CRC. A short read ends the file, or the scrub would stall.
                if bytes.len() as u64 == len && scrub.at < target.len {
                    return;
                }
                let crc = crc32c::crc32c_combine(scrub.running_crc, target.unwritten.0, target.unwritten.1);
                let same = bytes.len() as u64 == len && crc == target.crc;
                let what = "checksum or length mismatch".to_owned();
                (!same).then_some(ReadError::Damaged { file, what })
            }
            Err(error) => Some(ReadError::Disk(error)),
        };
        scrub.remaining.pop_front();
        (scrub.at, scrub.running_crc) = (0, 0);
        if let Some(error) = error {
            self.record_damage(file, &error);
        }
    }

    /// Whether the file is known to be damaged.
    pub(super) fn is_damaged(&self, file: FileId) -> bool {
        self.damaged.contains_key(&file)
    }
}

impl Log {
    /// Asserts that a scrub uses its budget, one read at a time. `scheduled` is whether the owner is still driving it.
    pub(crate) fn check_scrub(&self, scheduled: bool) {
        self.check_in_flight(self.scrub.as_ref().is_some_and(|it| it.out), "a scrub", |op| {
            matches!(op, Op::Scrub { .. })
        });
        let Some(scrub) = &self.scrub else { return };
        assert!(scheduled, "a running scrub is scheduled");
        assert!(scrub.out || scrub.budget == 0, "a scrub with budget has a read in flight");
    }
}
