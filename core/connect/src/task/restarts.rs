//! The restart policy for failed attempts.

use tidelog_spi::contract::Class;

use crate::backoff::Backoff;
use crate::client::Failure;
use crate::kafka::ErrorCode;
use crate::rng::Rng;
use crate::time::Duration;

/// The backoff doubles with each consecutive failure.
const INITIAL_BACKOFF: Duration = Duration::from_secs(1);
/// An attempt that has run this long resets the failure counts.
const STABLE_UPTIME: Duration = Duration::from_secs(600);
/// The number of consecutive [`Class::Config`] failures after which the task stays failed.
const CONFIG_TRIES: u32 = 5;
/// The same limit for [`Class::Data`] and [`Class::Bug`].
const DATA_TRIES: u32 = 3;

/// The recent failures of a task.
#[derive(Debug)]
pub(super) struct Restarts {
    failed: u32,
    /// The class of the last failure, and how many times in a row it has occurred without a commit in between.
    streak: (Class, u32),
    /// Whether the task has been fenced since its last stable attempt.
    replaced: bool,
    pause_max: Duration,
    rng: Rng,
}

impl Restarts {
    pub(super) fn new(seed: u64, pause_max: Duration) -> Self {
        Self { failed: 0, streak: (Class::Retriable, 0), replaced: false, pause_max, rng: Rng::stream(seed, &[]) }
    }

    /// Records that an attempt was fenced, and returns the backoff if the task should restart.
    ///
    /// The task restarts once, because a late request from its predecessor may have caused the fencing. If it restarted
    /// every time, two live tasks would fence each other indefinitely.
    pub(super) fn replaced(&mut self, uptime: Duration) -> Option<Duration> {
        let again = self.replaced && uptime < STABLE_UPTIME;
        let pause = self.pause(Class::Retriable, false, uptime);
        self.replaced = true;
        pause.filter(|_| !again)
    }

    /// Returns the backoff after a distributed worker's attempt was fenced, which does not count as a failure.
    pub(super) fn fenced(&mut self) -> Duration {
        let pause = INITIAL_BACKOFF.min(self.pause_max);
        Duration(self.rng.between(pause.0 / 2, pause.0))
    }

    /// Records a failure and returns the backoff, or `None` if the task should stay failed. `committed` is whether the
    /// attempt committed any offsets.
    pub(super) fn pause(&mut self, class: Class, committed: bool, uptime: Duration) -> Option<Duration> {
        if uptime >= STABLE_UPTIME {
            (self.failed, self.streak.1, self.replaced) = (0, 0, false);
        }
        if self.streak.0 != class || committed {
            self.streak = (class, 0);
        }
        self.streak.1 += 1;
        self.failed += 1;
        let tries = match class {
            Class::Retriable => u32::MAX,
            Class::Config => CONFIG_TRIES,
            Class::Data | Class::Bug => DATA_TRIES,
        };
        let pause = Backoff::new(INITIAL_BACKOFF, self.pause_max).delay_after(self.failed);
        // Jitter keeps tasks that failed together from restarting together.
        let pause = Duration(self.rng.between(pause.0 * 3 / 4, pause.0));
        (self.streak.1 < tries).then_some(pause)
    }
}

/// Returns whether a broker has rejected a record for its size.
pub(super) fn is_size(error: ErrorCode) -> bool {
    matches!(error, ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge)
}

/// Classifies the failure of a client call for the restart policy.
pub(super) fn class(failure: &Failure) -> Class {
    let Failure::Definite { error, .. } = *failure else { return Class::Retriable };
    match error {
        ErrorCode::InvalidRecord => Class::Data,
        error if is_size(error) => Class::Data,
        // Usually caused by clock skew, which is expected to be corrected.
        ErrorCode::InvalidTimestamp => Class::Retriable,
        error if error.is_retriable() => Class::Retriable,
        _ => Class::Config,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fenced_task_restarts_once_per_stable_period() {
        let mut restarts = Restarts::new(1, Duration::from_secs(60));
        let uptimes = [Duration::ZERO, STABLE_UPTIME, Duration::from_secs(599)];
        assert_eq!(uptimes.map(|uptime| restarts.replaced(uptime).is_some()), [true, true, false]);
    }

    #[test]
    fn backoff_is_capped_and_repeated_data_failures_are_fatal() {
        let mut restarts = Restarts::new(1, Duration::from_secs(60));
        let mut fail = |class, committed, uptime| restarts.pause(class, committed, uptime);
        let pauses: Vec<Duration> = (0..9).filter_map(|_| fail(Class::Retriable, false, Duration::ZERO)).collect();
        assert!(pauses.windows(2).take(5).all(|two| two[0] < two[1]), "{pauses:?}");
        assert!(pauses.len() == 9 && pauses.iter().all(|pause| *pause <= Duration::from_secs(60)), "{pauses:?}");
        assert_eq!([1, 2, 3].map(|_| fail(Class::Data, false, Duration::ZERO).is_some()), [true, true, false]);
        assert_eq!(
            [1, 2].map(|_| fail(Class::Data, true, Duration::ZERO).is_some()),
            [true, true],
            "a commit resets the count"
        );
        assert!(fail(Class::Data, false, STABLE_UPTIME).is_some(), "a stable attempt resets the count");
    }
}
