//! The CSV files (RFC 4180). Durations are in milliseconds, and a missing value is an empty field.

use super::comparison::Comparison;
use super::samples::Quantity;
use super::statistics::Estimate;
use super::{Report, RunResult};
use crate::scenario::lab::measures::Measure;
use crate::world::lab::measurements::Interval;

/// The later measures follow the replay command, so that every column of a release keeps its position.
const MEASURES_BEFORE_TRACE: usize = Measure::PausedPerPartition as usize + 1;

/// A CSV file in memory. All rows must have the width of the header.
struct Table(csv::Writer<Vec<u8>>);

impl Table {
    fn new(header: &[String]) -> Self {
        let mut table = Self(csv::Writer::from_writer(Vec::new()));
        table.push(header);
        table
    }

    fn push(&mut self, row: &[String]) {
        self.0.write_record(row).expect("the row has a field for each column");
    }

    fn into_text(self) -> String {
        String::from_utf8(self.0.into_inner().expect("writing to memory cannot fail")).expect("all fields are text")
    }
}

impl Report<'_> {
    /// Returns a row for each point and seed, with its verdict, its measures and its replay command.
    pub fn runs_csv(&self) -> String {
        let (before, after) = Measure::ALL.split_at(MEASURES_BEFORE_TRACE);
        let mut header = self.keys_and("seed verdict");
        header.extend(before.iter().map(|measure| measure.column()));
        header.extend(columns("trace replay"));
        header.extend(after.iter().map(|measure| measure.column()));
        let mut table = Table::new(&header);
        for run in &self.runs {
            let value = |measure: &Measure| match run.measurements.get(*measure) {
                Some(count) if !measure.is_duration() => count.to_string(),
                micros => millis(micros),
            };
            let mut row = self.identity(run);
            row.push(run.outcome.name().to_owned());
            row.extend(before.iter().map(value));
            row.extend([format!("0x{:016x}", run.outcome.trace_hash), guarded(&run.replay)]);
            row.extend(after.iter().map(value));
            table.push(&row);
        }
        table.into_text()
    }

    /// Returns a row for each 100 ms of each run.
    pub fn timeline_csv(&self) -> String {
        let names = "seed time_ms sent acknowledged latency_p50_ms latency_max_ms delivery_max_ms throughput \
                     elections faults lag rebalances";
        let mut table = Table::new(&self.keys_and(names));
        for run in &self.runs {
            for (index, interval) in (0..).zip(&run.measurements.timeline) {
                let mut row = self.identity(run);
                row.extend([
                    (index * Interval::LENGTH / 1_000).to_string(),
                    interval.sent.to_string(),
                    interval.acknowledged.to_string(),
                    millis(interval.latency_p50),
                    millis(interval.latency_max),
                    millis(interval.delivery_max),
                    interval.throughput.to_string(),
                    interval.elections.to_string(),
                    interval.faults.to_string(),
                    interval.lag.map(|lag| lag.to_string()).unwrap_or_default(),
                    interval.rebalances.to_string(),
                ]);
                table.push(&row);
            }
        }
        table.into_text()
    }

    /// Returns a row for each point and measure, with the mean of the seeds and its 95% interval.
    pub fn means_csv(&self) -> String {
        let mut table = Table::new(&self.keys_and("measure seeds mean low high"));
        for sample in &self.samples {
            for &quantity in &self.quantities {
                let mut row: Vec<String> = sample.settings.iter().map(|(_, value)| guarded(value)).collect();
                row.extend(estimate_fields(quantity, sample.mean(quantity)));
                table.push(&row);
            }
        }
        table.into_text()
    }

    /// Returns a row for each compared pair of points and each measure, with the mean difference and its 95% interval.
    pub fn differences_csv(&self) -> String {
        differences_csv(&self.comparisons)
    }

    /// Returns the swept keys, followed by the [`columns`] in `names`.
    fn keys_and(&self, names: &str) -> Vec<String> {
        self.experiment.keys().iter().map(|key| guarded(key)).chain(columns(names)).collect()
    }

    /// Returns the swept values and the seed of a run.
    fn identity(&self, run: &RunResult) -> Vec<String> {
        let values = self.experiment.points()[run.point].values.iter();
        values.map(|value| guarded(value)).chain([run.outcome.seed.to_string()]).collect()
    }
}

/// Returns a row for each comparison and measure.
pub fn differences_csv(comparisons: &[Comparison]) -> String {
    let header = columns("baseline point measure seeds difference low high baseline_mean point_mean result");
    let mut table = Table::new(&header);
    for comparison in comparisons {
        for it in &comparison.differences {
            let mut row = vec![guarded(&comparison.baseline.join(", ")), guarded(&comparison.point.join(", "))];
            row.extend(estimate_fields(it.quantity, it.estimate));
            row.extend(it.means.map(|mean| decimal(it.quantity, it.estimate.and(Some(mean)))));
            row.push(it.finding.name().to_owned());
            table.push(&row);
        }
    }
    table.into_text()
}

/// Splits the names of columns at spaces.
fn columns(names: &str) -> Vec<String> {
    names.split(' ').map(str::to_owned).collect()
}

/// Returns the name of a quantity, its number of seeds, its mean, and the ends of its interval.
fn estimate_fields(quantity: Quantity, estimate: Option<Estimate>) -> [String; 5] {
    let suffix = if quantity.is_chance() { ">0" } else { "" };
    let interval = estimate.and_then(|it| it.interval);
    [
        format!("{}{suffix}", quantity.measure.column()),
        estimate.map_or(0, |it| it.count).to_string(),
        decimal(quantity, estimate.map(|it| it.mean)),
        decimal(quantity, interval.map(|it| it[0])),
        decimal(quantity, interval.map(|it| it[1])),
    ]
}

fn decimal(quantity: Quantity, number: Option<f64>) -> String {
    let Some(number) = number else { return String::new() };
    let text = format!("{:.6}", if quantity.measure.is_duration() { number / 1_000.0 } else { number });
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

fn millis(micros: Option<u64>) -> String {
    micros.map(|micros| format!("{}.{:03}", micros / 1_000, micros % 1_000)).unwrap_or_default()
}

/// Keeps spreadsheets from taking a user's text for a formula.
fn guarded(text: &str) -> String {
    let is_formula = text.starts_with(['=', '+', '-', '@', '\t', '\r']) && text.parse::<i64>().is_err();
    if is_formula { format!("'{text}") } else { text.to_owned() }
}
