//! Decides whether a run makes another cut, and when it stops waiting for a partition or a segment.
//!
//! Something is given up only once the timeout has passed and it has failed in two cuts in a row, so an election or a
//! repair does not make a backup partial.

use std::collections::BTreeSet;

use super::Error;
use super::missing::{self, AllMissing, MissingKey};
use crate::time::Duration;

const PAUSE_MIN: Duration = Duration::from_millis(300);
/// How often the timeout starts again.
const RENEWALS: u32 = 20;
/// The attempts after the timeout that may find out which partitions fail for good.
const LATE_ATTEMPTS: u32 = 4;

/// The reason why an attempt has created no backup.
pub(super) enum Setback {
    Failed(Error),
    /// The partition with this name has no leader, so no cut was made.
    Leaderless(String),
    /// The cut or the copy lacks this, and some of it has not been given up.
    Lacking(AllMissing),
}

impl From<Error> for Setback {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

pub(super) struct Retries {
    timeout: Duration,
    time_left: Duration,
    renewals_left: u32,
    late_attempts_left: u32,
    /// Whether a cut, which holds writes, waits until every partition has a leader.
    pub(super) awaits_leaders: bool,
    /// What the latest [`Setback::Lacking`] has named.
    lacking: BTreeSet<MissingKey>,
    given_up: BTreeSet<MissingKey>,
    /// The time that the current attempt has spent on reading data, which the timeout does not limit.
    pub(super) reading: Duration,
}

impl Retries {
    pub(super) fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            time_left: timeout,
            renewals_left: RENEWALS,
            late_attempts_left: LATE_ATTEMPTS,
            awaits_leaders: true,
            lacking: BTreeSet::new(),
            given_up: BTreeSet::new(),
            reading: Duration::ZERO,
        }
    }

    /// Returns whether the run no longer waits for any of this.
    pub(super) fn has_given_up(&self, missing: &AllMissing) -> bool {
        missing.keys().all(|key| self.given_up.contains(key))
    }

    /// Returns the reason for the next attempt and the pause before it, or else the error that ends the run.
    pub(super) fn plan(&mut self, setback: Setback, elapsed: Duration) -> Result<(String, Duration), Error> {
        let mut reading = std::mem::take(&mut self.reading);
        let mut repeated = Vec::new();
        let (reason, pause) = match &setback {
            Setback::Failed(Error::Changed(reason, pause)) => (reason.clone(), PAUSE_MIN.max(*pause)),
            Setback::Failed(error) => return Err(error.clone()),
            Setback::Leaderless(name) => (format!("{name} has no leader"), PAUSE_MIN),
            Setback::Lacking(all) => {
                repeated.extend(all.keys().filter(|key| self.lacking.contains(key)));
                // A long copy outlasts many restarts, but a damaged file must not be copied forever.
                if repeated.len() == all.len() {
                    reading = Duration::ZERO;
                }
                self.lacking = all.keys().copied().collect();
                (format!("the backup would lack {}", missing::list(all)), PAUSE_MIN)
            }
        };
        if reading > self.timeout {
            self.renew();
        }
        let spent = elapsed.0.saturating_sub(reading.0) + pause.0;
        let is_late = spent > self.time_left.0;
        self.time_left = Duration(self.time_left.0.saturating_sub(spent));
        if is_late && !self.continues_late(&setback, &repeated) {
            return Err(Error::changed(reason));
        }
        Ok((reason, pause))
    }

    fn continues_late(&mut self, setback: &Setback, repeated: &[MissingKey]) -> bool {
        if let Setback::Leaderless(_) = setback {
            // Only a cut shows all partitions that are offline.
            self.awaits_leaders = false;
            return true;
        }
        if repeated.iter().any(|key| !self.given_up.contains(key)) {
            self.given_up.extend(repeated);
            // What fails next gets its own time to recover.
            self.renew();
            return true;
        }
        let is_about_partitions = match setback {
            // The brokers pause after a hold, which is no fault.
            Setback::Failed(Error::Changed(_, pause)) => {
                *pause > Duration::ZERO && (!self.awaits_leaders || !self.lacking.is_empty())
            }
            _ => true,
        };
        if !is_about_partitions || self.late_attempts_left == 0 {
            return false;
        }
        self.late_attempts_left -= 1;
        true
    }

    fn renew(&mut self) {
        if self.renewals_left > 0 {
            self.renewals_left -= 1;
            self.time_left = self.timeout;
            self.late_attempts_left = LATE_ATTEMPTS;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup::Missing;
    use crate::id::RaftGroupId;

    const SECOND: Duration = Duration::from_secs(1);

    fn lacking(group: u64) -> AllMissing {
        let group = RaftGroupId(group);
        let missing = Missing { group, topic: "orders".into(), partition: 0, offsets: None, reason: "offline".into() };
        [(missing.key(), missing)].into()
    }

    #[test]
    fn partition_is_given_up_after_the_timeout() {
        let mut retries = Retries::new(Duration::from_secs(3));
        for _ in 0..3 {
            assert!(!retries.has_given_up(&lacking(1)));
            assert!(retries.plan(Setback::Lacking(lacking(1)), SECOND).is_ok());
        }
        assert!(retries.has_given_up(&lacking(1)));
        assert!(!retries.has_given_up(&lacking(2)));
    }

    #[test]
    fn partitions_that_fail_in_turn_are_not_given_up() {
        let mut retries = Retries::new(SECOND);
        for attempt in 0..=u64::from(LATE_ATTEMPTS) {
            let next = retries.plan(Setback::Lacking(lacking(attempt % 2)), SECOND);
            assert_eq!(next.is_ok(), attempt < LATE_ATTEMPTS.into());
        }
        assert!(retries.given_up.is_empty());
    }
}
