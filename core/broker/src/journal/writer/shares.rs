//! Finds the *busy* Raft groups: those with a large share of what the journal writes at a high rate.
//!
//! The entries of a busy group lie close together in a bulk file, so they can be read back quickly even if each is
//! small.

use std::collections::{BTreeMap, BTreeSet};

use crate::collections::CollectTree;
use crate::id::RaftGroupId;

/// A group is busy if its entries are at least one in this many bytes. Six groups that share a load evenly stay busy
/// although their shares vary.
const SHARE_DIVISOR: u64 = 12;

/// The shares of the groups, counted in consecutive windows of bytes.
#[derive(Debug, Default)]
pub(super) struct Shares {
    /// The size of each group's eligible entries in the current window.
    eligible_bytes: BTreeMap<RaftGroupId, u64>,
    /// The size of all entries in the current window.
    all_bytes: u64,
    /// The groups that were busy in the last window.
    busy: BTreeSet<RaftGroupId>,
    /// Whether a window has ended in this sampling interval.
    is_rate_high: bool,
}

impl Shares {
    /// Counts an entry. Only eligible entries make their group busy.
    pub(super) fn count(&mut self, group: RaftGroupId, bytes: u64, is_eligible: bool, window_bytes: u64) {
        self.all_bytes += bytes;
        if is_eligible {
            *self.eligible_bytes.entry(group).or_default() += bytes;
        }
        if self.all_bytes >= window_bytes {
            let bytes_min = std::mem::take(&mut self.all_bytes) / SHARE_DIVISOR;
            let groups = std::mem::take(&mut self.eligible_bytes).into_iter();
            self.busy = groups.filter(|(_, bytes)| *bytes >= bytes_min).map(|(group, _)| group).collect_set();
            self.is_rate_high = true;
        }
    }

    pub(super) fn is_busy(&self, group: RaftGroupId) -> bool {
        self.busy.contains(&group)
    }

    /// Ends a sampling interval. Below one window per interval no group is busy: copying its entries then costs little,
    /// and recycled files sync faster than bulk files.
    pub(super) fn end_interval(&mut self) {
        if !std::mem::take(&mut self.is_rate_high) {
            *self = Self::default();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOW: u64 = 6_000;

    /// Writes one window to `groups` groups in turn, and returns how many of them are busy.
    fn busy_after_window(shares: &mut Shares, groups: u64, is_eligible: bool) -> usize {
        (0..WINDOW / 10).for_each(|nth| shares.count(RaftGroupId(nth % groups), 10, is_eligible, WINDOW));
        (0..groups).filter(|group| shares.is_busy(RaftGroupId(*group))).count()
    }

    #[test]
    fn only_a_few_groups_with_eligible_entries_are_busy() {
        let mut shares = Shares::default();
        assert_eq!([1, 6, 100, 6, 20].map(|groups| busy_after_window(&mut shares, groups, true)), [1, 6, 0, 6, 0]);
        assert_eq!(busy_after_window(&mut shares, 1, false), 0);
    }

    #[test]
    fn no_group_is_busy_at_a_low_rate() {
        let mut shares = Shares::default();
        busy_after_window(&mut shares, 1, true);
        shares.end_interval();
        assert!(shares.is_busy(RaftGroupId(0)));
        for _ in 0..4 {
            shares.count(RaftGroupId(0), WINDOW / 2, true, WINDOW);
            shares.end_interval();
            assert!(!shares.is_busy(RaftGroupId(0)));
        }
    }
}
