//! A latency histogram that threads update without a lock. The `Histogram` of `prometheus-client` takes a mutex for each
//! observation, which all connections would share.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The upper bounds of the buckets, in microseconds. One more bucket holds all longer durations.
pub const BOUNDS_MICROS: [u64; 17] = [
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 2_500_000,
    5_000_000, 10_000_000, 30_000_000,
];

/// A distribution of durations.
#[derive(Debug, Default)]
pub struct Histogram {
    buckets: [AtomicU64; BOUNDS_MICROS.len() + 1],
    sum_micros: AtomicU64,
}

/// The contents of a [`Histogram`] at one moment.
#[derive(Debug)]
pub struct Distribution {
    pub(super) sum_seconds: f64,
    pub count: u64,
    /// Each bucket's upper bound in seconds and its own count, which does not include the lower buckets.
    pub(super) buckets: Vec<(f64, u64)>,
}

impl Histogram {
    pub fn observe(&self, duration: Duration) {
        let micros = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        self.buckets[BOUNDS_MICROS.partition_point(|bound| *bound < micros)].fetch_add(1, Ordering::Relaxed);
        self.sum_micros.fetch_add(micros, Ordering::Relaxed);
    }

    /// The count is derived from the buckets, so the two agree even while other threads observe.
    pub fn read(&self) -> Distribution {
        let bounds = BOUNDS_MICROS.into_iter().map(seconds).chain([f64::INFINITY]);
        let buckets: Vec<_> = bounds.zip(self.buckets.iter().map(|count| count.load(Ordering::Relaxed))).collect();
        let count = buckets.iter().map(|(_, count)| count).sum();
        Distribution { sum_seconds: seconds(self.sum_micros.load(Ordering::Relaxed)), count, buckets }
    }
}

pub fn seconds(micros: u64) -> f64 {
    micros as f64 / 1e6
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn upper_bounds_are_inclusive_and_the_last_bucket_is_unbounded() {
        let histogram = Histogram::default();
        for micros in [0, 100, 101, 30_000_000, 30_000_001] {
            histogram.observe(Duration::from_micros(micros));
        }
        let Distribution { sum_seconds, count, mut buckets } = histogram.read();
        buckets.retain(|(_, count)| *count > 0);
        assert_eq!(buckets, [(0.0001, 2), (0.00025, 1), (30.0, 1), (f64::INFINITY, 1)]);
        assert_eq!((sum_seconds, count), (60.000_202, 5));
    }
}
