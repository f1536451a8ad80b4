//! Rate-limits the log lines about leader changes.
//!
//! A restart or a broker failure can move thousands of partitions at once. In each interval, only the first few changes
//! get a line of their own, and one summary line counts the rest. Changes of the metadata Raft group are always logged.

use tidelog_protocol::id::RaftGroupId;
use tidelog_protocol::time::{Duration, Instant};

/// The length of an interval. An interval starts with its first change.
const INTERVAL: Duration = Duration::from_secs(10);
/// The most partition leader changes that are logged individually in one interval.
const LINES_PER_INTERVAL: u32 = 10;

/// A change in this broker's leadership of a Raft group.
#[derive(Clone, Copy, Debug)]
pub(super) enum Change {
    Elected,
    SteppedDown,
}

/// The changes of one interval that were not logged individually.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Summary {
    pub(super) elected: u64,
    pub(super) stepped_down: u64,
}

/// Decides which leader changes are logged individually, and counts the others.
#[derive(Debug, Default)]
pub(super) struct LeaderChanges {
    interval_end: Option<Instant>,
    logged: u32,
    suppressed: Summary,
}

impl LeaderChanges {
    /// Returns whether this change gets its own line. If not, it is counted in the next summary.
    pub(super) fn admit(&mut self, now: Instant, group: RaftGroupId, change: Change) -> bool {
        if group == RaftGroupId::CONTROLLER {
            return true;
        }
        self.interval_end.get_or_insert(now + INTERVAL);
        if self.logged < LINES_PER_INTERVAL {
            self.logged += 1;
            return true;
        }
        match change {
            Change::Elected => self.suppressed.elected += 1,
            Change::SteppedDown => self.suppressed.stepped_down += 1,
        }
        false
    }

    /// Ends the interval if its time is up, and returns its summary if it suppressed any change.
    pub(super) fn poll(&mut self, now: Instant) -> Option<Summary> {
        if self.interval_end.is_some_and(|end| now >= end) { self.flush() } else { None }
    }

    /// Ends the interval now, and returns its summary if it suppressed any change.
    pub(super) fn flush(&mut self) -> Option<Summary> {
        let summary = std::mem::take(self).suppressed;
        (summary != Summary::default()).then_some(summary)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(secs: u64) -> Instant {
        Instant::default() + Duration::from_secs(secs)
    }

    /// Reports `count` partition leader changes, and returns how many are logged individually.
    fn burst(changes: &mut LeaderChanges, now: Instant, change: Change, count: u64) -> usize {
        (1..=count).filter(|group| changes.admit(now, RaftGroupId(*group), change)).count()
    }

    #[test]
    fn few_changes_are_all_logged_without_a_summary() {
        let mut changes = LeaderChanges::default();
        assert_eq!(burst(&mut changes, at(1), Change::Elected, 10), 10);
        assert_eq!(changes.poll(at(11)), None);
        assert_eq!(burst(&mut changes, at(11), Change::Elected, 10), 10);
    }

    #[test]
    fn burst_is_summarized_once_when_its_interval_ends() {
        let mut changes = LeaderChanges::default();
        assert_eq!(burst(&mut changes, at(1), Change::Elected, 5_000), 10);
        assert_eq!(burst(&mut changes, at(9), Change::SteppedDown, 300), 0);
        assert_eq!(changes.poll(at(10)), None);
        assert_eq!(changes.poll(at(11)), Some(Summary { elected: 4_990, stepped_down: 300 }));
        assert_eq!(changes.poll(at(30)), None);
        assert_eq!(burst(&mut changes, at(30), Change::SteppedDown, 11), 10);
    }

    #[test]
    fn metadata_group_is_logged_during_a_burst() {
        let mut changes = LeaderChanges::default();
        burst(&mut changes, at(1), Change::Elected, 11);
        assert!(changes.admit(at(1), RaftGroupId::CONTROLLER, Change::Elected));
        assert_eq!(changes.poll(at(11)), Some(Summary { elected: 1, stepped_down: 0 }));
    }

    #[test]
    fn flush_summarizes_an_unfinished_interval() {
        let mut changes = LeaderChanges::default();
        burst(&mut changes, at(1), Change::SteppedDown, 12);
        assert_eq!(changes.flush(), Some(Summary { elected: 0, stepped_down: 2 }));
        assert_eq!(changes.flush(), None);
    }
}
