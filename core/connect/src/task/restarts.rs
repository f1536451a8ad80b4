//! When a failed attempt is followed by another.

use tidelog_spi::contract::Class;

use crate::rng::Rng;
use crate::time::Duration;

/// The first pause; each next one is twice as long.
const PAUSE: Duration = Duration::from_secs(1);
/// An attempt that lived so long has worked: what fails then is news.
const QUIET: Duration = Duration::from_secs(600);
/// So many attempts in a row fail alike where somebody has to change something.
const CONFIG_TRIES: u32 = 5;
/// So many where it is a record, or the connector's code.
const SAME_TRIES: u32 = 3;

/// How often a task has failed in a row.
#[derive(Debug)]
pub(super) struct Restarts {
    failed: u32,
    /// How it failed last, and how often in a row without getting farther meanwhile.
    same: (Class, u32),
    /// Whether another has taken its name since it last worked for long.
    replaced: bool,
    pause_max: Duration,
    rng: Rng,
}

impl Restarts {
    pub(super) fn new(seed: u64, pause_max: Duration) -> Self {
        Self { failed: 0, same: (Class::Retriable, 0), replaced: false, pause_max, rng: Rng::stream(seed, &[]) }
    }

    /// How many attempts in a row failed by a record.
    pub(super) fn refused(&self) -> u32 {
        if self.same.0 == Class::Data { self.same.1 } else { 0 }
    }

    /// Another has taken the name of an attempt that lived so long. It comes back once: that may have been the last request of one that ended before it began.
    /// To come back again would be to take turns for ever.
    pub(super) fn replaced(&mut self, lived: Duration) -> Option<Duration> {
        let again = self.replaced && lived < QUIET;
        let pause = self.pause(Class::Retriable, false, lived);
        self.replaced = true;
        pause.filter(|_| !again)
    }

    /// An attempt that lived so long has failed, and had `moved` something for good. Gives how long to wait before the next one, if there is to be one.
    pub(super) fn pause(&mut self, class: Class, moved: bool, lived: Duration) -> Option<Duration> {
        if lived >= QUIET {
            (self.failed, self.same.1, self.replaced) = (0, 0, false);
        }
        if self.same.0 != class || moved {
            self.same = (class, 0);
        }
        self.same.1 += 1;
        self.failed += 1;
        let tries = match class {
            Class::Retriable => u32::MAX,
            Class::Config => CONFIG_TRIES,
            Class::Data | Class::Bug => SAME_TRIES,
        };
        let pause = Duration(PAUSE.0 << (self.failed - 1).min(16)).min(self.pause_max);
        // Many tasks that failed together do not come back together.
        let pause = Duration(self.rng.between(pause.0 * 3 / 4, pause.0));
        (self.same.1 < tries).then_some(pause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_whose_name_was_taken_comes_back_once_unless_it_has_worked_meanwhile() {
        let mut restarts = Restarts::new(1, Duration::from_secs(60));
        let lives = [Duration::ZERO, QUIET, Duration::from_secs(599)];
        assert_eq!(lives.map(|lived| restarts.replaced(lived).is_some()), [true, true, false]);
    }

    #[test]
    fn pauses_grow_to_a_bound_and_end_where_nothing_helps() {
        let mut restarts = Restarts::new(1, Duration::from_secs(60));
        let mut fail = |class, moved, lived| restarts.pause(class, moved, lived);
        let pauses: Vec<Duration> = (0..9).filter_map(|_| fail(Class::Retriable, false, Duration::ZERO)).collect();
        assert!(pauses.windows(2).take(5).all(|two| two[0] < two[1]), "{pauses:?}");
        assert!(pauses.len() == 9 && pauses.iter().all(|pause| *pause <= Duration::from_secs(60)), "{pauses:?}");
        assert_eq!([1, 2, 3].map(|_| fail(Class::Data, false, Duration::ZERO).is_some()), [true, true, false]);
        assert_eq!([1, 2].map(|_| fail(Class::Data, true, Duration::ZERO).is_some()), [true, true], "another record");
        assert!(fail(Class::Data, false, QUIET).is_some(), "it has worked meanwhile");
    }
}
