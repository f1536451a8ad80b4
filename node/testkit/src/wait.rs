//! Polling with a deadline.

use std::fmt::Display;
use std::thread;
use std::time::{Duration, Instant};

/// The limit of each wait. It is long enough for a busy machine, because a passing test never reaches it.
pub const TIMEOUT: Duration = Duration::from_secs(120);
const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(50);

/// Repeats `attempt` until it succeeds. Returns its last error after `timeout`.
pub(crate) fn retry<T, E>(timeout: Duration, mut attempt: impl FnMut() -> Result<T, E>) -> Result<T, E> {
    let start = Instant::now();
    loop {
        match attempt() {
            // Short waits stay short, and long waits use little CPU.
            Err(_) if start.elapsed() < timeout => thread::sleep((start.elapsed() / 8).clamp(PAUSE_MIN, PAUSE_MAX)),
            result => return result,
        }
    }
}

/// Repeats `attempt` until it succeeds. Panics with its last error after [`TIMEOUT`].
#[track_caller]
pub fn eventually<T, E: Display>(attempt: impl FnMut() -> Result<T, E>) -> T {
    match retry(TIMEOUT, attempt) {
        Ok(value) => value,
        Err(error) => panic!("timed out after {TIMEOUT:?}: {error}"),
    }
}

/// Polls until `condition` holds. Panics after [`TIMEOUT`].
#[track_caller]
pub fn wait_until(mut condition: impl FnMut() -> bool) {
    eventually(|| condition().then_some(()).ok_or("the condition does not hold"));
}
