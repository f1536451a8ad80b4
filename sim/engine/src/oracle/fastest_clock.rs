//! The time by which oracles judge whether a broker's timer can have expired.

use std::collections::BTreeMap;

use tidelog_protocol::id::NodeId;
use tidelog_protocol::time::Instant;

/// A clock that advances at least as much as any broker's monotonic clock, including its drift and its leaps.
#[derive(Default)]
pub(super) struct FastestClock {
    now: u64,
    /// The last reading of each running broker's clock, and of this one at the same time.
    readings: BTreeMap<NodeId, (Instant, u64)>,
}

impl FastestClock {
    /// Returns the time in microseconds.
    pub(super) fn now(&self) -> u64 {
        self.now
    }

    /// Forgets the clock of a broker whose process has ended.
    pub(super) fn forget(&mut self, node: NodeId) {
        self.readings.remove(&node);
    }

    pub(super) fn observe(&mut self, node: NodeId, mono: Instant) {
        let (theirs, ours) = self.readings.entry(node).or_insert((mono, self.now));
        self.now = self.now.max(*ours + mono.since(*theirs).0);
        (*theirs, *ours) = (mono, self.now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fastest_clock_follows_the_broker_that_advances_most() {
        let mut clock = FastestClock::default();
        let mut observe = |node, mono| {
            clock.observe(NodeId(node), Instant(mono));
            clock.now
        };
        assert_eq!([observe(1, 500), observe(2, 9_000)], [0, 0], "clocks start at arbitrary values");
        assert_eq!([observe(1, 510), observe(2, 9_010)], [10, 10], "time that passes on both counts once");
        assert_eq!([observe(2, 9_110), observe(1, 511)], [110, 110], "broker 2 leaps");
        assert_eq!(observe(1, 521), 120, "time passes on broker 1 after the leap");
    }
}
