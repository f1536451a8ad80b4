//! Reads the system's monotonic and wall clocks in the core's time units.

use std::time::{Duration, Instant, SystemTime};

use tidelog_protocol::time::{self, Now, Timestamp};

/// The system clocks. Monotonic time is measured from the creation of this value.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    start: Instant,
}

impl Clock {
    pub fn start() -> Self {
        Self { start: Instant::now() }
    }

    pub fn now(&self) -> Now {
        let mono = u64::try_from(self.start.elapsed().as_micros()).expect("uptime in microseconds fits in a u64");
        let wall = match SystemTime::now().duration_since(SystemTime::UNIX_EPOCH) {
            Ok(since) => i64::try_from(since.as_millis()).unwrap_or(i64::MAX),
            Err(before) => i64::try_from(before.duration().as_millis()).map_or(i64::MIN, |millis| -millis),
        };
        Now { mono: time::Instant(mono), wall: Timestamp(wall) }
    }

    /// Returns the time left until `deadline`, or zero if it has passed.
    pub fn until(&self, deadline: time::Instant) -> Duration {
        Duration::from_micros(deadline.since(self.now().mono).as_micros())
    }
}
