//! Statistics and formatting: percentiles, ratios and the load average.

use std::fmt;
use std::fs;
use std::time::Duration;

/// A collection of measured durations.
#[derive(Clone, Debug, Default)]
pub struct Spans(Vec<Duration>);

impl Spans {
    /// Adds a sample.
    pub fn add(&mut self, span: Duration) {
        self.0.push(span);
    }

    /// Adds all samples of `others`.
    pub fn extend(&mut self, others: Spans) {
        self.0.extend(others.0);
    }

    /// Returns the number of samples.
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Computes the summary. All values are zero if there are no samples.
    pub fn summary(mut self) -> Summary {
        self.0.sort_unstable();
        let count = self.0.len();
        let at = |numerator: usize, denominator: usize| {
            let rank = (count * numerator).div_ceil(denominator).max(1) - 1;
            self.0.get(rank).copied().unwrap_or_default()
        };
        let total: Duration = self.0.iter().sum();
        Summary {
            count,
            mean: total.checked_div(count as u32).unwrap_or_default(),
            p50: at(50, 100),
            p99: at(99, 100),
            p999: at(999, 1_000),
            max: self.0.last().copied().unwrap_or_default(),
        }
    }
}

/// Summary statistics of [`Spans`]. Percentiles use the nearest-rank method.
#[derive(Clone, Copy, Debug)]
pub struct Summary {
    /// The number of samples.
    pub count: usize,
    /// The mean.
    pub mean: Duration,
    /// The median.
    pub p50: Duration,
    /// The 99th percentile.
    pub p99: Duration,
    /// The 99.9th percentile.
    pub p999: Duration,
    /// The maximum.
    pub max: Duration,
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:>8} {:>9} {:>9} {:>9} {:>9} {:>9}",
            self.count,
            millis(self.mean),
            millis(self.p50),
            millis(self.p99),
            millis(self.p999),
            millis(self.max)
        )
    }
}

/// The header row for a table of [`Summary`] lines.
pub const SUMMARY_HEAD: &str = "   count      mean       p50       p99     p99.9       max";

/// Formats a duration as milliseconds with three decimals.
pub fn millis(span: Duration) -> String {
    format!("{:.3}", span.as_secs_f64() * 1e3)
}

/// Returns `a / b`, which is not finite if `b` is zero.
pub fn ratio(a: Duration, b: Duration) -> f64 {
    a.as_secs_f64() / b.as_secs_f64()
}

/// Returns the median, or `None` if there are no values.
pub fn median(values: &[f64]) -> Option<f64> {
    let mut sorted = values.to_vec();
    sorted.sort_unstable_by(f64::total_cmp);
    Some(sorted[values.len().checked_sub(1)? / 2].midpoint(sorted[values.len() / 2]))
}

/// Formats the median, with the minimum and maximum if there are several values.
pub fn spread(values: &[f64]) -> String {
    let short = |value: f64| if value < 10.0 { format!("{value:.2}") } else { format!("{value:.0}") };
    let extreme = |select: fn(f64, f64) -> f64| short(values.iter().copied().fold(f64::NAN, select));
    match median(values) {
        None => "-".to_owned(),
        Some(only) if values.len() == 1 => short(only),
        Some(median) => format!("{} ({}-{})", short(median), extreme(f64::min), extreme(f64::max)),
    }
}

/// Formats the 1, 5 and 15 minute load averages and the number of cores.
pub fn load() -> String {
    let load = fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let averages: Vec<&str> = load.split(' ').take(3).collect();
    let cores = std::thread::available_parallelism().map_or(0, usize::from);
    format!("load {} on {cores} cores", averages.join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spread_shows_the_median_and_the_extremes() {
        assert_eq!([spread(&[]), spread(&[1.5]), spread(&[40.0, 2.0, 10.0, 20.0])], ["-", "1.50", "15 (2.00-40)"]);
    }

    #[test]
    fn percentiles_use_the_nearest_rank() {
        let mut spans = Spans::default();
        (1..=200).rev().for_each(|nth| spans.add(Duration::from_millis(nth)));
        let summary = spans.summary();
        let found = [summary.p50, summary.p99, summary.p999, summary.max].map(|span| span.as_millis());
        assert_eq!(found, [100, 198, 200, 200]);
        assert_eq!((summary.count, millis(summary.mean)), (200, "100.500".to_owned()));
        assert_eq!(Spans::default().summary().max, Duration::ZERO);
    }
}
