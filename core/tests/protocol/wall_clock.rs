//! A wall clock that jumps is not trusted for an hour.

use tidelog_protocol::time::{Duration, Instant, Now, Timestamp, WallClock};

const HOUR: i64 = 60 * 60 * 1_000;

/// Observes these times, in milliseconds, and returns the trusted and the steady time.
fn at(clock: &mut WallClock, mono_ms: u64, wall: i64) -> (Option<i64>, i64) {
    clock.observe(Now { mono: Instant(mono_ms * 1_000), wall: Timestamp(wall) });
    (clock.trusted().map(|wall| wall.0), clock.steady().0)
}

#[test]
fn jump_is_accepted_after_an_hour() {
    let clock = &mut WallClock::new(Duration::ZERO);
    assert_eq!(at(clock, 0, 1_000), (Some(1_000), 1_000));
    assert_eq!(at(clock, 500, 1_500), (Some(1_500), 1_500));
    assert_eq!(at(clock, 600, 1_600 + 2 * HOUR), (None, 1_600));
    assert_eq!(at(clock, 700, 1_700 + 2 * HOUR), (None, 1_700));
    let later = 1_700 + 3 * HOUR;
    assert_eq!(at(clock, 700 + HOUR as u64, later), (Some(later), later));
}

#[test]
fn brief_jump_does_not_affect_steady_time() {
    let clock = &mut WallClock::new(Duration::ZERO);
    at(clock, 0, 1_000);
    assert_eq!(at(clock, 10, 1_010 + 1_000 * HOUR), (None, 1_010));
    assert_eq!(at(clock, 20, 1_020), (None, 1_020), "the clock is back but not yet trusted");
    assert_eq!(at(clock, 20 + HOUR as u64, 1_020 + HOUR), (Some(1_020 + HOUR), 1_020 + HOUR));
}

/// A second jump can occur just before the first would be accepted.
#[test]
fn each_jump_restarts_the_hour() {
    let clock = &mut WallClock::new(Duration::ZERO);
    at(clock, 0, 1_000);
    at(clock, 10, 1_010 + 5 * HOUR);
    let nearly = HOUR as u64 - 10;
    assert_eq!(at(clock, nearly, 1_000 + nearly as i64 + 1_000 * HOUR), (None, 1_000 + nearly as i64));
    assert_eq!(at(clock, nearly + 20, 1_020 + nearly as i64 + 1_000 * HOUR), (None, 1_020 + nearly as i64));
}

#[test]
fn clock_is_not_trusted_at_startup() {
    let clock = &mut WallClock::new(Duration::from_secs(5));
    assert_eq!(at(clock, 7_000, 7), (None, 7));
    assert_eq!(at(clock, 11_999, 5_006), (None, 5_006));
    assert_eq!(at(clock, 12_000, 5_007), (Some(5_007), 5_007));
}
