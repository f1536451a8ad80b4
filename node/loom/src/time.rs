//! A clock that advances only when a wait times out. Only the driver's thread uses it, so loom need not track it.

use real_std::cell::Cell;
use real_std::ops::Add;
pub(crate) use real_std::time::Duration;

pub(crate) const SOON: Instant = Instant(Duration::from_secs(1));
pub(crate) const LATER: Instant = Instant(Duration::from_secs(2));
/// The clock does not get this far.
pub(crate) const NEVER: Instant = Instant(Duration::from_secs(3));

thread_local! {
    static NOW: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

pub(crate) fn reset() {
    NOW.set(Duration::ZERO);
}

pub(crate) fn advance(by: Duration) {
    NOW.set(NOW.get() + by);
}

#[derive(Clone, Copy, PartialEq, PartialOrd, Debug)]
pub(crate) struct Instant(Duration);

impl Instant {
    pub(crate) fn now() -> Self {
        Self(NOW.get())
    }

    pub(crate) fn saturating_duration_since(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }

    pub(crate) fn elapsed(self) -> Duration {
        NOW.get() - self.0
    }
}

impl Add<Duration> for Instant {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        Self(self.0 + duration)
    }
}
