//! Decides when a failed rebuild is tried again.
//!
//! A complete attempt reads and writes up to a whole segment, so the time between two of them doubles, up to about
//! 40 minutes. If a batch was missing, a *probe* asks for only that batch in between, at least every ten seconds. A
//! replica that returns is thus noticed soon.

use std::collections::BTreeMap;
use std::fmt;

use crate::id::{FileId, Offset};
use crate::limits::COPY_RETRY_TICKS;

/// The pause after a failure doubles from the first of these to the second.
const PAUSE_TICKS_MIN: u32 = COPY_RETRY_TICKS;
const PAUSE_TICKS_MAX: u32 = 20 * COPY_RETRY_TICKS;
/// The most pauses between two complete attempts.
const PAUSES_MAX: u32 = 256;
/// After a missing batch, there are only probes until this many pauses have passed.
const PROBES_MIN: u32 = 4;

/// The start of a batch in a segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Cursor {
    pub(super) position: u64,
    /// The batch's base offset. In a compacted segment this is a lower bound.
    pub(super) offset: Offset,
}

/// Why a segment could not be rebuilt.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Obstacle {
    Batch(Cursor),
    AbortedTransactions,
    Checksum,
    DiskFull,
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Batch(cursor) => write!(f, "no running replica has an intact batch at offset {}", cursor.offset),
            Self::AbortedTransactions => {
                f.write_str("no running replica has an intact list of its aborted transactions")
            }
            Self::Checksum => f.write_str("the batches that the replicas have do not match its checksum"),
            Self::DiskFull => f.write_str("the disk has no space for a copy of it"),
        }
    }
}

/// An attempt that is due.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Attempt {
    /// The number of complete attempts before this one.
    pub(super) number: u32,
    /// The batch that was missing. The attempt goes on only if it finds that one.
    pub(super) probe: Option<Cursor>,
}

#[derive(Debug)]
struct Failure {
    obstacle: Obstacle,
    /// Whether a replica did not respond.
    is_partial: bool,
    attempts: u32,
    pauses: u32,
    /// The ticks that are left of the current pause.
    ticks: u32,
}

impl Failure {
    fn pause(&mut self) {
        self.ticks = (PAUSE_TICKS_MIN << self.pauses.min(8)).min(PAUSE_TICKS_MAX);
        self.pauses = self.pauses.wrapping_add(1);
    }

    /// Returns the attempt that follows the current pause, if any does.
    fn next_attempt(&self) -> Option<Attempt> {
        let is_complete = self.pauses.is_power_of_two() || self.pauses.is_multiple_of(PAUSES_MAX);
        let probe = match self.obstacle {
            // The position may itself come from a damaged batch, so probes alone could fail forever.
            Obstacle::Batch(_) if is_complete && self.pauses >= PROBES_MIN => None,
            Obstacle::Batch(cursor) => Some(cursor),
            // The allocation comes first, so this costs little.
            Obstacle::DiskFull => None,
            Obstacle::AbortedTransactions | Obstacle::Checksum if is_complete => None,
            Obstacle::AbortedTransactions | Obstacle::Checksum => return None,
        };
        Some(Attempt { number: self.attempts, probe })
    }
}

/// The failures of a log's rebuilds, by segment file.
#[derive(Default, Debug)]
pub(super) struct Retries(BTreeMap<FileId, Failure>);

impl Retries {
    /// Advances the pauses, and forgets all segments but the `damaged` ones.
    pub(super) fn tick(&mut self, damaged: &[FileId]) {
        self.0.retain(|file, _| damaged.contains(file));
        for failure in self.0.values_mut() {
            failure.ticks = failure.ticks.saturating_sub(1);
            if failure.ticks == 0 && failure.next_attempt().is_none() {
                failure.pause();
            }
        }
    }

    pub(super) fn due(&self, file: FileId) -> Option<Attempt> {
        match self.0.get(&file) {
            None => Some(Attempt::default()),
            Some(failure) if failure.ticks == 0 => failure.next_attempt(),
            Some(_) => None,
        }
    }

    /// Records a failed attempt. Returns whether it met another obstacle than the one before.
    pub(super) fn fail(&mut self, file: FileId, attempt: Attempt, obstacle: Obstacle, is_partial: bool) -> bool {
        let before = self.0.get(&file);
        let is_new = before.is_none_or(|before| before.obstacle != obstacle);
        let pauses = before.map_or(0, |before| before.pauses);
        // The count selects the source that a complete attempt trusts first. A probe or a full disk must not skip one.
        let is_counted = attempt.probe.is_none() && obstacle != Obstacle::DiskFull;
        let attempts = attempt.number.wrapping_add(is_counted.into());
        let mut failure = Failure { obstacle, is_partial, attempts, pauses, ticks: 0 };
        failure.pause();
        self.0.insert(file, failure);
        is_new
    }

    pub(super) fn has_failed(&self, file: FileId) -> bool {
        self.0.contains_key(&file)
    }

    /// Returns whether all replicas were asked in vain, more than once. The first time, one may not have written the
    /// batch yet.
    pub(super) fn is_lost(&self, file: FileId) -> bool {
        self.0.get(&file).is_some_and(|it| !it.is_partial && it.pauses > 1 && it.obstacle != Obstacle::DiskFull)
    }
}
