//! Tracks whether each kind of request to the store succeeds. A store may accept uploads and refuse listings.

use std::collections::BTreeMap;

use crate::object_store::{StoreHealth, StoreSettings};
use crate::time::Instant;

/// A kind of request is failing after so many failures in a row, if they span as many review intervals.
const FAILURES_MIN: u32 = 3;
/// The review intervals after which failures are forgotten, if no request of their kind has followed. This exceeds
/// every backoff.
const FORGET_AFTER: u64 = 120;

/// A kind of request. Those of the marker and the counter are apart, because their success proves little.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Operation {
    ReadMarker,
    Download,
    StoreCount,
    ListCounts,
    Upload,
    List,
    ReadSummary,
    /// The download of a whole chunk, before its local copies are dropped.
    Reread,
    Delete,
    /// A request whose failure does not matter.
    Other,
}

impl Operation {
    /// Returns the review intervals without any progress after which a request counts as hanging.
    pub(super) fn reviews_max(self) -> u64 {
        if matches!(self, Self::Upload | Self::Reread) { 30 } else { 10 }
    }

    /// Returns the state of a store in which this kind fails.
    pub(super) fn health(self) -> StoreHealth {
        if self == Self::ReadMarker { StoreHealth::Unreachable } else { StoreHealth::Failing }
    }

    /// Returns the kinds that need the same permission as this request for the marker or the counter.
    fn represents(self) -> &'static [Self] {
        match self {
            Self::ReadMarker => &[Self::Download, Self::ReadSummary, Self::Reread],
            Self::StoreCount => &[Self::Upload],
            Self::ListCounts => &[Self::List],
            _ => &[],
        }
    }

    /// Returns whether another broker should lead while this kind fails. A store that protects its objects refuses the
    /// deletions of all brokers.
    pub(super) fn moves_leaders(self) -> bool {
        self != Self::Delete
    }
}

/// The failures since the last success.
#[derive(Debug)]
struct Streak {
    count: u32,
    first: Instant,
    last: Instant,
    is_failing: bool,
}

#[derive(Default, Debug)]
pub(super) struct Operations {
    streaks: BTreeMap<Operation, Streak>,
    last_successes: BTreeMap<Operation, Instant>,
}

impl Operations {
    pub(super) fn succeeded(&mut self, operation: Operation, now: Instant) {
        // A broker that has given up its leaderships makes no other requests that could show the recovery.
        if self.streaks.remove(&operation).is_some_and(|streak| streak.is_failing) {
            self.streaks.retain(|kind, _| !operation.represents().contains(kind));
        }
        self.last_successes.insert(operation, now);
    }

    pub(super) fn failed(&mut self, operation: Operation, now: Instant, settings: &StoreSettings) {
        let streak = self.streak(operation, now);
        streak.count = streak.count.saturating_add(1);
        streak.is_failing |=
            streak.count >= FAILURES_MIN && now >= streak.first + settings.reviews(FAILURES_MIN.into());
    }

    /// Checks a request that has made no progress since `last`. Returns whether its kind has only now begun to fail.
    pub(super) fn check_pending(
        &mut self,
        operation: Operation,
        last: Instant,
        now: Instant,
        settings: &StoreSettings,
    ) -> bool {
        // Requests that share a slow link wait for each other.
        let since = self.last_successes.get(&operation).map_or(last, |success| last.max(*success));
        now >= since + settings.reviews(operation.reviews_max())
            && !std::mem::replace(&mut self.streak(operation, now).is_failing, true)
    }

    fn streak(&mut self, operation: Operation, now: Instant) -> &mut Streak {
        let streak = self.streaks.entry(operation);
        let streak = streak.or_insert(Streak { count: 0, first: now, last: now, is_failing: false });
        streak.last = now;
        streak
    }

    pub(super) fn forget_old_failures(&mut self, now: Instant, settings: &StoreSettings) {
        self.streaks.retain(|_, streak| now < streak.last + settings.reviews(FORGET_AFTER));
    }

    /// Returns the kinds that are failing, the most severe first.
    pub(super) fn failing(&self) -> impl Iterator<Item = Operation> {
        self.streaks.iter().filter(|(kind, streak)| streak.is_failing && **kind != Operation::Other).map(|it| *it.0)
    }
}
