//! Time as the core knows it: integers, supplied by the host, never read.

use std::ops::{Add, Sub};

/// A span of time in microseconds.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Duration(pub u64);

impl Duration {
    /// No time at all.
    pub const ZERO: Self = Self(0);

    /// A span of `micros` microseconds.
    pub const fn from_micros(micros: u64) -> Self {
        Self(micros)
    }

    /// A span of `millis` milliseconds.
    pub const fn from_millis(millis: u64) -> Self {
        Self(millis.saturating_mul(1_000))
    }

    /// A span of `secs` seconds.
    pub const fn from_secs(secs: u64) -> Self {
        Self(secs.saturating_mul(1_000_000))
    }

    /// The span in whole microseconds.
    pub const fn as_micros(self) -> u64 {
        self.0
    }

    /// The span in whole milliseconds, rounded down.
    pub const fn as_millis(self) -> u64 {
        self.0 / 1_000
    }
}

/// A point on the host's monotonic clock, in microseconds from an arbitrary start.
///
/// It never goes back within one incarnation of a broker, and means nothing outside it: it is never persisted.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Instant(pub u64);

impl Instant {
    /// How long after `earlier` this is; zero if it is not.
    pub const fn since(self, earlier: Instant) -> Duration {
        Duration(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for Instant {
    type Output = Instant;
    fn add(self, span: Duration) -> Instant {
        Instant(self.0.saturating_add(span.0))
    }
}

impl Sub<Instant> for Instant {
    type Output = Duration;
    fn sub(self, earlier: Instant) -> Duration {
        self.since(earlier)
    }
}

/// Wall-clock time in milliseconds since 1970 (Kafka's unit). It may do anything: no timeout is taken from it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Timestamp(pub i64);

/// The wall clock, as far as it can be believed: by one that leaps, everything would be old at once.
#[derive(Clone, Copy, Debug)]
pub struct WallClock {
    last: Option<Now>,
    /// What it said at the newest leap, had none ever been; none while it says about that.
    held: Option<Now>,
    /// After a start, too: the clock may be set only then.
    doubted_for: Duration,
    doubted_until: Instant,
}

/// A wall clock that goes so much otherwise than time is not believed, nor followed, for as long.
const LEAP: Duration = Duration::from_secs(60 * 60);

impl WallClock {
    /// A clock that is doubted for so long at first.
    pub const fn new(doubted_for: Duration) -> Self {
        Self { last: None, held: None, doubted_for, doubted_until: Instant(0) }
    }

    /// Takes note of both clocks. Gives by how many milliseconds the wall clock leaps now, if it does.
    pub fn observe(&mut self, now: Now) -> Option<i64> {
        let Some(last) = self.last.replace(now) else {
            self.doubted_until = now.mono + self.doubted_for;
            return None;
        };
        let steady = gone_on(self.held.unwrap_or(last), now.mono);
        let leapt = now.wall.0.saturating_sub(gone_on(last, now.mono).0);
        let leaps = leapt.unsigned_abs() > LEAP.as_millis();
        if leaps {
            self.held = Some(Now { mono: now.mono, wall: steady });
            self.doubted_until = self.doubted_until.max(now.mono + LEAP);
        }
        let is_back = now.wall.0.saturating_sub(steady.0).unsigned_abs() <= LEAP.as_millis();
        if is_back || self.held.is_some_and(|held| held.mono + LEAP <= now.mono) {
            self.held = None;
        }
        leaps.then_some(leapt)
    }

    /// The time by which something may be old; none for a while after a leap.
    pub fn believed(&self) -> Option<Timestamp> {
        self.last.filter(|now| self.doubted_until <= now.mono).map(|now| now.wall)
    }

    /// A time that does not follow a leap before it has lasted for a while.
    pub fn steady(&self) -> Timestamp {
        let now = self.last.unwrap_or_default();
        self.held.map_or(now.wall, |held| gone_on(held, now.mono))
    }
}

/// What the wall clock would say if it had gone on as time does.
fn gone_on(from: Now, to: Instant) -> Timestamp {
    let passed = i64::try_from(to.since(from.mono).as_millis()).unwrap_or(i64::MAX);
    Timestamp(from.wall.0.saturating_add(passed))
}

/// Both clocks at the moment of a step.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Now {
    /// Monotonic: for timeouts and deadlines.
    pub mono: Instant,
    /// Wall: for stamps that people and clients read.
    pub wall: Timestamp,
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 60 * 60 * 1_000;

    /// What is believed and what is steady, with the clocks at these milliseconds.
    fn at(clock: &mut WallClock, mono_ms: u64, wall: i64) -> (Option<i64>, i64) {
        clock.observe(Now { mono: Instant(mono_ms * 1_000), wall: Timestamp(wall) });
        (clock.believed().map(|wall| wall.0), clock.steady().0)
    }

    #[test]
    fn a_wall_clock_that_leaps_is_doubted_for_an_hour_and_followed_then() {
        let clock = &mut WallClock::new(Duration::ZERO);
        assert_eq!(at(clock, 0, 1_000), (Some(1_000), 1_000));
        assert_eq!(at(clock, 500, 1_500), (Some(1_500), 1_500));
        assert_eq!(at(clock, 600, 1_600 + 2 * HOUR), (None, 1_600));
        assert_eq!(at(clock, 700, 1_700 + 2 * HOUR), (None, 1_700));
        let later = 1_700 + 3 * HOUR;
        assert_eq!(at(clock, 700 + HOUR as u64, later), (Some(later), later));
    }

    #[test]
    fn a_moment_at_a_wrong_time_leaves_no_trace() {
        let clock = &mut WallClock::new(Duration::ZERO);
        at(clock, 0, 1_000);
        assert_eq!(at(clock, 10, 1_010 + 1_000 * HOUR), (None, 1_010));
        assert_eq!(at(clock, 20, 1_020), (None, 1_020), "it is steady, and doubted all the same");
        assert_eq!(at(clock, 20 + HOUR as u64, 1_020 + HOUR), (Some(1_020 + HOUR), 1_020 + HOUR));
    }

    /// A second leap may come just as the first is about to be followed.
    #[test]
    fn each_leap_is_doubted_for_an_hour_of_its_own() {
        let clock = &mut WallClock::new(Duration::ZERO);
        at(clock, 0, 1_000);
        at(clock, 10, 1_010 + 5 * HOUR);
        let nearly = HOUR as u64 - 10;
        assert_eq!(at(clock, nearly, 1_000 + nearly as i64 + 1_000 * HOUR), (None, 1_000 + nearly as i64));
        assert_eq!(at(clock, nearly + 20, 1_020 + nearly as i64 + 1_000 * HOUR), (None, 1_020 + nearly as i64));
    }

    #[test]
    fn a_clock_is_doubted_at_first() {
        let clock = &mut WallClock::new(Duration::from_secs(5));
        assert_eq!(at(clock, 7_000, 7), (None, 7));
        assert_eq!(at(clock, 11_999, 5_006), (None, 5_006));
        assert_eq!(at(clock, 12_000, 5_007), (Some(5_007), 5_007));
    }
}
