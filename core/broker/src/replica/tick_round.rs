//! Spreads the tick of many busy replicas over several [slices](crate::slices).
//!
//! A *round* visits each replica that needed ticks when it began. A round of few replicas ends in the step of the
//! broker's tick. A replica is never ticked more often than the broker, so its timers can only run slow.

use std::collections::{BTreeSet, VecDeque};

use crate::id::RaftGroupId;
use crate::slices::SLICE_INTERVAL;
use crate::time::{Duration, Instant};

/// The work of ticking and settling one replica.
const REPLICA_UNITS: usize = 4;

/// The round that is in progress, if there is one.
#[derive(Debug, Default)]
pub(super) struct TickRound {
    /// The replicas that the round has yet to visit.
    remaining: VecDeque<RaftGroupId>,
    per_slice: usize,
    /// Whether the broker has ticked since the round began.
    is_due: bool,
    next_slice: Option<Instant>,
    /// Whether a round has begun since the end of the previous tick, and whether one had by the end of the latest.
    has_begun: bool,
    is_new: bool,
}

impl TickRound {
    /// Requests a round. If one is in progress, the next follows it.
    pub(super) fn request(&mut self) {
        self.is_due = true;
    }

    /// Ends the step of the broker's tick.
    pub(super) fn end_tick(&mut self) {
        self.is_new = std::mem::take(&mut self.has_begun);
    }

    /// Returns whether this is the first tick of a round. Other scans of all ticking replicas run only then. Otherwise a
    /// broker whose rounds take several ticks would spend its time on those scans, and fall further behind.
    pub(super) fn is_new(&self) -> bool {
        self.is_new
    }

    pub(super) fn next_slice(&self) -> Option<Instant> {
        self.next_slice
    }

    /// Returns the replicas to tick now. A slice exceeds `slice_units` if the round would otherwise take longer than
    /// the tick `interval`, because heartbeats must keep their pace.
    pub(super) fn take_slice(
        &mut self,
        now: Instant,
        ticking: &BTreeSet<RaftGroupId>,
        interval: Duration,
        slice_units: usize,
    ) -> Vec<RaftGroupId> {
        if self.next_slice.is_some_and(|at| now < at) {
            return Vec::new();
        }
        if self.remaining.is_empty() && std::mem::take(&mut self.is_due) {
            self.remaining.extend(ticking.iter().copied());
            self.has_begun = true;
            // One slice is left unused, because each starts a little late.
            let slices = (interval.0 / SLICE_INTERVAL.0).saturating_sub(1).max(1) as usize;
            self.per_slice = ticking.len().div_ceil(slices).max(slice_units / REPLICA_UNITS);
        }
        let count = self.per_slice.min(self.remaining.len());
        let groups = self.remaining.drain(..count).collect();
        self.next_slice = (self.is_due || !self.remaining.is_empty()).then(|| now + SLICE_INTERVAL);
        groups
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::slices::SLICE_UNITS;

    const INTERVAL: Duration = Duration::from_millis(50);

    /// Requests a round at the times in `ticks`. Returns the time and size of each slice, with all times in ms.
    fn slices(replicas: u64, ticks: &[u64]) -> Vec<(u64, usize)> {
        let ticking: BTreeSet<RaftGroupId> = (0..replicas).map(RaftGroupId).collect();
        let mut round = TickRound::default();
        let mut slices = Vec::new();
        let mut visited: Vec<RaftGroupId> = Vec::new();
        for ms in 0..200 {
            let now = Instant(ms * 1_000);
            if ticks.contains(&ms) {
                round.request();
            } else if round.next_slice() != Some(now) {
                continue;
            }
            let groups = round.take_slice(now, &ticking, INTERVAL, SLICE_UNITS);
            if !groups.is_empty() {
                slices.push((ms, groups.len()));
            }
            visited.extend(groups);
        }
        assert!(visited.chunks(ticking.len()).all(|round| round.iter().eq(&ticking)), "each round visits all replicas");
        assert_eq!(round.next_slice(), None);
        slices
    }

    #[test]
    fn few_replicas_are_ticked_in_one_step() {
        assert_eq!(slices(1_000, &[0, 50]), [(0, 1_000), (50, 1_000)]);
    }

    #[test]
    fn many_replicas_are_ticked_in_slices() {
        assert_eq!(slices(2_500, &[0]), [(0, 1_000), (5, 1_000), (10, 500)]);
    }

    #[test]
    fn round_of_any_size_ends_before_the_next_tick() {
        assert_eq!(slices(18_000, &[0]), (0..9).map(|slice| (5 * slice, 2_000)).collect::<Vec<_>>());
    }

    #[test]
    fn round_that_outlasts_ticks_is_new_only_once() {
        let ticking: BTreeSet<RaftGroupId> = (0..3_000).map(RaftGroupId).collect();
        let mut round = TickRound::default();
        let is_new = |tick: u64| {
            round.request();
            round.take_slice(Instant(tick * INTERVAL.0), &ticking, INTERVAL, SLICE_UNITS);
            round.end_tick();
            round.is_new()
        };
        assert_eq!((0..4).map(is_new).collect::<Vec<_>>(), [true, false, false, true]);
    }

    #[test]
    fn ticks_during_a_round_start_one_more_round_after_it() {
        assert_eq!(slices(1_500, &[0, 2, 4]), [(0, 1_000), (5, 500), (10, 1_000), (15, 500)]);
    }
}
