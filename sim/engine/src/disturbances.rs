//! The ledger of the disturbances that can excuse a violation: faults, revoked rights and quotas.
//!
//! A check names the disturbances that would explain a case, and the time since which they matter. The ledger counts the
//! checked and the excused cases of each rule, so that a campaign shows a rule that hardly ever applies.

use std::cell::Cell;
use std::collections::BTreeMap;

use tidelog_protocol::id::NodeId;

/// A disturbance with its subject.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Disturbance {
    /// The broker is paused, or its disk is slow.
    Slow(NodeId),
    /// The broker takes its steps late, because it is paused or its machine is overloaded.
    Paused(NodeId),
    /// The broker's disk is full.
    FullDisk(NodeId),
    /// Some broker has no memory for more replicated state.
    FullState,
    /// The broker's process has ended, is shutting down, or is about to get an I/O error.
    Down(NodeId),
    /// The broker has not yet repaired its damaged files, or rebuilt its replicas on a new disk.
    Damaged(NodeId),
    /// Some broker's wall clock has jumped so far that it suspends retention and expiry.
    ClockJump,
    /// The cluster was restored from a backup, and its retention and expiry wait for the operator to resume it.
    RestorePause,
    /// Some link between brokers is cut, slow or lossy.
    Network,
    /// One of the broker's requests to the object store has failed, or its response is damaged.
    StoreFailure(NodeId),
    /// The broker has requested an object that was deleted, because its log start offset or its metadata lags.
    ObjectGone(NodeId),
    /// Some broker has an object store of its own.
    OwnStore,
    /// The store has returned to an earlier state.
    OutdatedStore,
    /// Some broker downloads records. With a cache of a few blocks, readers take turns batch by batch.
    Download,
    /// A broker that serves the user lacks one of its rights, or its password.
    Revoked(&'static str),
    /// For that reason, a broker has rejected a login or a producer's request of a user that has begun to write.
    /// Records in flight may then overtake a denied one.
    DeniedWriter(&'static str),
    /// A broker that serves the user has a quota for it.
    Quota(&'static str),
    /// A client of the user waits for its throttle time, even if the quota has been removed (KIP-219).
    Throttled(&'static str),
}

impl Disturbance {
    /// Returns the disturbances that keep a broker from doing its work in time, other than a full disk.
    pub(crate) fn of_broker(node: NodeId) -> [Self; 3] {
        [Self::Down(node), Self::Damaged(node), Self::Slow(node)]
    }
}

/// Defines [`Rule`] and the names of its counters.
macro_rules! rules {
    ($($rule:ident $name:literal,)*) => {
        /// A rule that a disturbance can excuse.
        #[derive(Clone, Copy, Debug)]
        pub(crate) enum Rule { $($rule,)* }

        /// The keys in `Tally::marks` of the checked and the excused cases of each rule.
        pub(crate) const COUNTERS: &[[&str; 2]] = &[$([concat!("checked:", $name), concat!("excused:", $name)],)*];
    };
}

rules! {
    AnsweredLate "answered-late",
    BackupBlocked "backup-blocked",
    BackupGarbageKept "backup-garbage-kept",
    BackupUnrestorable "backup-unrestorable",
    FullStart "full-start",
    LocalReadDelayed "local-read-delayed",
    LostCommit "lost-commit",
    MirrorExtra "mirror-extra",
    MirrorLost "mirror-lost",
    ReaderSkip "reader-skip",
    RefusedDespiteReplicas "refused-despite-replicas",
    RefusedDespiteSpace "refused-despite-space",
    RowSkipped "row-skipped",
    SpaceKept "space-kept",
    SqlFailed "sql-failed",
    SqlRowMissing "sql-row-missing",
    SqlRowOrder "sql-row-order",
    StaleAssignment "stale-assignment",
    StaleFollower "stale-follower",
    StaleIsr "stale-isr",
    StoreErrorUnexplained "store-error-unexplained",
    Stuck "stuck",
    TieringUnsettled "tiering-unsettled",
    TimerLost "timer-lost",
    WorkerFailed "worker-failed",
    WrongField "wrong-field",
    WrongStatus "wrong-status",
}

/// The ledger of a run. An entry starts when it is added, and every case ends at the current time, so only the latest
/// end of each disturbance is kept.
#[derive(Debug, Default)]
pub(crate) struct Disturbances {
    ends: BTreeMap<Disturbance, u64>,
    counts: [[Cell<u64>; 2]; COUNTERS.len()],
}

impl Disturbances {
    /// Adds a disturbance that lasts from now until `end`.
    pub(crate) fn add(&mut self, disturbance: Disturbance, end: u64) {
        let latest = self.ends.entry(disturbance).or_default();
        *latest = end.max(*latest);
    }

    /// Ends a disturbance earlier than was planned.
    pub(crate) fn end(&mut self, disturbance: Disturbance, now: u64) {
        self.ends.insert(disturbance, now);
    }

    /// Returns until when a disturbance lasts or has lasted, if it has ever begun.
    pub(crate) fn end_of(&self, disturbance: Disturbance) -> Option<u64> {
        self.ends.get(&disturbance).copied()
    }

    /// Counts a case of a rule. Returns whether one of `causes` has been active at any time from `since` on.
    pub(crate) fn excuse(&self, rule: Rule, causes: impl IntoIterator<Item = Disturbance>, since: u64) -> bool {
        self.count(rule, causes.into_iter().any(|cause| self.end_of(cause) >= Some(since)))
    }

    /// Counts a case that depends on more than the latest end of a disturbance, and returns `is_excused`.
    pub(crate) fn count(&self, rule: Rule, is_excused: bool) -> bool {
        self.counts[rule as usize][usize::from(is_excused)].update(|count| count + 1);
        is_excused
    }

    /// Returns each of the [`COUNTERS`] with its count since the last call.
    pub(crate) fn take_counts(&self) -> impl Iterator<Item = (&'static str, u64)> {
        COUNTERS.as_flattened().iter().copied().zip(self.counts.as_flattened().iter().map(Cell::take))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entry_excuses_only_its_subject_and_its_interval() {
        let mut ledger = Disturbances::default();
        ledger.add(Disturbance::Throttled("reader"), 20);
        ledger.add(Disturbance::Throttled("reader"), 10);
        assert!(ledger.excuse(Rule::Stuck, [Disturbance::Throttled("reader")], 20));
        assert!(!ledger.excuse(Rule::Stuck, [Disturbance::Throttled("reader")], 21));
        assert!(!ledger.excuse(Rule::Stuck, [Disturbance::Throttled("writer"), Disturbance::Quota("reader")], 0));
        let counts: Vec<_> = ledger.take_counts().filter(|(_, count)| *count > 0).collect();
        assert_eq!(counts, [("checked:stuck", 2), ("excused:stuck", 1)]);
    }
}
