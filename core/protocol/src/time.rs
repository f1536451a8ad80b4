//! Integer time types. The host passes the time in, and the state machines never read a clock.

use std::ops::{Add, Sub};

/// A span of time in microseconds.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct Duration(pub u64);

impl Duration {
    /// A span of zero length.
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
/// It never decreases within one incarnation of a broker. It has no meaning outside that incarnation, and is never
/// persisted.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Instant(pub u64);

impl Instant {
    /// Returns the time elapsed since `earlier`, or zero if `earlier` is later.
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

/// Wall-clock time in milliseconds since the Unix epoch, as in Kafka. It can jump in either direction, so it is never
/// used for timeouts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Timestamp(pub i64);

/// Detects jumps of the wall clock, which would otherwise make all data expire at once.
#[derive(Clone, Copy, Debug)]
pub struct WallClock {
    last: Option<Now>,
    /// The time that the clock would have shown at the latest jump if it had never jumped. `None` once it is back near
    /// that time or the jump is accepted.
    held: Option<Now>,
    /// How long the clock is distrusted after startup, when it may not have been set yet.
    startup_distrust: Duration,
    started: Instant,
    distrusted_until: Instant,
}

/// The smallest deviation from the monotonic clock that counts as a jump, and also how long the clock is distrusted
/// after one.
const JUMP: Duration = Duration::from_secs(60 * 60);

impl WallClock {
    /// Creates a clock that is not trusted until `startup_distrust` after its first observation.
    pub const fn new(startup_distrust: Duration) -> Self {
        Self { last: None, held: None, startup_distrust, started: Instant(0), distrusted_until: Instant(0) }
    }

    /// Records the current time. If the wall clock has jumped, returns the size of the jump in milliseconds.
    pub fn observe(&mut self, now: Now) -> Option<i64> {
        let Some(last) = self.last.replace(now) else {
            self.started = now.mono;
            self.distrusted_until = now.mono + self.startup_distrust;
            return None;
        };
        let steady = extrapolate(self.held.unwrap_or(last), now.mono);
        let jump_ms = now.wall.0.saturating_sub(extrapolate(last, now.mono).0);
        let jumped = jump_ms.unsigned_abs() > JUMP.as_millis();
        if jumped {
            self.held = Some(Now { mono: now.mono, wall: steady });
            self.distrusted_until = self.distrusted_until.max(now.mono + JUMP);
        }
        let is_back = now.wall.0.saturating_sub(steady.0).unsigned_abs() <= JUMP.as_millis();
        if is_back || self.held.is_some_and(|held| held.mono + JUMP <= now.mono) {
            self.held = None;
        }
        jumped.then_some(jump_ms)
    }

    /// Returns the time to use for retention and expiry. Returns `None` just after startup and for an hour after a
    /// jump.
    pub fn trusted(&self) -> Option<Timestamp> {
        self.last.filter(|now| self.distrusted_until <= now.mono).map(|now| now.wall)
    }

    /// Returns whether the clock has run for `span` since startup, and has never jumped.
    pub fn has_run_for(&self, span: Duration) -> bool {
        let has_jumped = self.held.is_some() || self.distrusted_until > self.started + self.startup_distrust;
        !has_jumped && self.last.is_some_and(|now| self.started + span <= now.mono)
    }

    /// Returns a wall-clock time that ignores a jump until it has lasted for an hour.
    pub fn steady(&self) -> Timestamp {
        let now = self.last.unwrap_or_default();
        self.held.map_or(now.wall, |held| extrapolate(held, now.mono))
    }
}

/// Advances the wall-clock time of `from` by the monotonic time elapsed until `to`.
pub fn extrapolate(from: Now, to: Instant) -> Timestamp {
    let passed = i64::try_from(to.since(from.mono).as_millis()).unwrap_or(i64::MAX);
    Timestamp(from.wall.0.saturating_add(passed))
}

/// Both clocks at the moment of a step.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Now {
    /// The monotonic time, for timeouts and deadlines.
    pub mono: Instant,
    /// The wall-clock time, for timestamps that users and clients see.
    pub wall: Timestamp,
}
