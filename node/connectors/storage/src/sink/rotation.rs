//! Decides when the open files of a partition are committed.

use jiff::tz::TimeZone;

use super::buffer::Buffer;
use super::partitioner::local_millis;
use super::settings::{DAY_MS, Rotation};

impl Rotation {
    pub(super) fn is_full(&self, buffer: &Buffer) -> bool {
        buffer.records >= self.records || buffer.file_count() > self.files
    }

    /// Returns whether a record with this extracted time belongs to the next commit.
    pub(super) fn ends_before(&self, buffer: &Buffer, time: Option<i64>) -> bool {
        let elapsed = time.zip(buffer.first_time).map(|(time, first)| time.saturating_sub(first));
        elapsed.zip(self.interval_ms).is_some_and(|(elapsed, interval)| elapsed >= interval)
    }

    /// Returns whether the wall clock requires a commit. A clock that was set back counts like one that has advanced.
    pub(super) fn is_due(&self, buffer: &Buffer, now: i64, zone: &TimeZone) -> bool {
        let Some((_, opened)) = buffer.start else { return false };
        // The schedule restarts at local midnight.
        let slot = |time| {
            let (local, interval) = local_millis(time, zone).zip(self.schedule_ms)?;
            Some((local.div_euclid(interval.max(DAY_MS)), local.rem_euclid(DAY_MS) / interval))
        };
        (now - opened).abs() >= self.age_ms || slot(opened) != slot(now)
    }
}
