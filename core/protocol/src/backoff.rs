//! Exponential backoff.

use crate::rng::Rng;
use crate::time::Duration;

/// A delay that doubles with each failure in a row, up to a maximum.
///
/// A backoff counts the failures with [`fail`](Self::fail). A caller that has a count of its own uses
/// [`delay_after`](Self::delay_after).
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    /// The delay after the first failure.
    pub first: Duration,
    /// The longest delay. It applies even if it is below `first`.
    pub max: Duration,
    failures: u32,
}

impl Backoff {
    /// Creates a backoff without failures.
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self { first, max, failures: 0 }
    }

    /// Returns whether later delays are longer than the first.
    pub fn grows(&self) -> bool {
        self.max > self.first
    }

    /// Returns the delay after this many failures in a row. Zero counts as one.
    pub fn delay_after(&self, failures: u32) -> Duration {
        let factor = 2_u64.saturating_pow(failures.saturating_sub(1));
        Duration(self.first.0.saturating_mul(factor)).min(self.max)
    }

    /// Like [`delay_after`](Self::delay_after), but a delay that grows varies by 20%, as in Kafka's clients (KIP-580).
    pub fn varied_delay_after(&self, failures: u32, rng: &mut Rng) -> Duration {
        let delay = self.delay_after(failures);
        if !self.grows() {
            return delay;
        }
        let spread = delay.0 / 5;
        Duration((delay.0 - spread).saturating_add(rng.below(2 * spread + 1))).min(self.max)
    }

    /// Returns the delay that the next failure will cause.
    pub fn next_delay(&self) -> Duration {
        self.delay_after(self.failures.saturating_add(1))
    }

    /// Counts a failure, and returns the delay before the next attempt.
    pub fn fail(&mut self) -> Duration {
        self.failures = self.failures.saturating_add(1);
        self.delay_after(self.failures)
    }

    /// Like [`fail`](Self::fail), but takes up to half off the delay, so that peers do not retry together.
    pub fn fail_with_jitter(&mut self, rng: &mut Rng) -> Duration {
        let longest = self.fail().0;
        Duration(rng.between(longest / 2, longest))
    }

    /// Forgets the failures.
    pub fn reset(&mut self) {
        self.failures = 0;
    }
}
