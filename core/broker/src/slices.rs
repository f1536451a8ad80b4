//! Long work runs in *slices*: it is split over several steps, so that other clients are served in between.
//!
//! Work is counted in units of roughly half a microsecond, because the broker cannot read a clock during a step.

use crate::time::Duration;

/// The time from the start of one slice to the start of the next. It is longer than a slice.
pub(crate) const SLICE_INTERVAL: Duration = Duration::from_millis(5);
/// The units of each kind of work in a slice.
pub(crate) const SLICE_UNITS: usize = 4_000;

/// A scan of this many items is cheap enough to follow every change.
pub(crate) const SMALL_SCAN_ITEMS: usize = 1_000;

/// Returns the least time between two scans of `items` items that changes have caused. It grows with their number, so
/// that a stream of changes costs the same share of the broker's time in a cluster of any size.
pub(crate) fn scan_pause(items: usize) -> Duration {
    Duration::from_millis(items.saturating_sub(SMALL_SCAN_ITEMS) as u64)
}

/// The units of work that may still be done in this step. The item that uses up the budget is completed.
#[derive(Debug)]
pub(crate) struct Budget(usize);

impl Budget {
    /// The budget of a request in the step in which it starts. It is small, because many requests can be queued.
    pub(crate) fn of_request(slice_units: usize) -> Self {
        Self::new(slice_units / 8)
    }

    /// A budget that lasts for at least one item.
    pub(crate) fn new(units: usize) -> Self {
        Self(units.max(1))
    }

    /// One of `count` equal shares.
    pub(crate) fn share(self, count: usize) -> Self {
        Self(self.0.div_ceil(count))
    }

    pub(crate) fn spend(&mut self, units: usize) {
        self.0 = self.0.saturating_sub(units);
    }

    pub(crate) fn is_spent(&self) -> bool {
        self.0 == 0
    }

    /// The units that are left, or `None` if the budget is spent.
    pub(crate) fn remaining(&self) -> Option<usize> {
        (self.0 > 0).then_some(self.0)
    }
}
