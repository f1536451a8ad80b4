//! Decides whether operators see the disk as full.
//!
//! Allocations on a nearly full disk fail and succeed in turns. The alarm stays on through such a period, so that an
//! alert that waits for a minute fires.

use crate::disk::DiskSpace;
use crate::time::{Duration, Instant};

/// How long after the last failure the alarm ends if there is plenty of space. The host measures it within this time.
const HOLD_SHORT: Duration = Duration::from_secs(3);
/// How long after the last failure the alarm ends otherwise.
const HOLD_LONG: Duration = Duration::from_secs(20);
/// The size of the disk divided by this number is plenty of space.
const PLENTY_SHARE: u64 = 10;
/// A disk with less free space than the size of a journal file divided by this number is full, even if it is idle.
const EXHAUSTED_SHARE: u64 = 64;

#[derive(Debug, Default)]
pub(super) struct DiskAlarm {
    /// When the disk was last found full, while the alarm is on.
    found_full: Option<Instant>,
}

impl DiskAlarm {
    pub(super) fn is_on(&self) -> bool {
        self.found_full.is_some()
    }

    pub(super) fn raise(&mut self, now: Instant) {
        self.found_full = Some(now);
    }

    /// Raises or ends the alarm according to the latest measurement. Without one, it ends at once.
    pub(super) fn tick(&mut self, space: Option<DiskSpace>, journal_file_bytes: u64, now: Instant) {
        let hold = match space {
            None => Duration(0),
            Some(space) if space.usable_bytes < journal_file_bytes / EXHAUSTED_SHARE => return self.raise(now),
            Some(space) if space.usable_bytes >= space.total_bytes / PLENTY_SHARE => HOLD_SHORT,
            Some(_) => HOLD_LONG,
        };
        self.found_full.take_if(|at| now.since(*at) >= hold);
    }
}
