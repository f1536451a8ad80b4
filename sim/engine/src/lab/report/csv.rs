//! `runs.csv` and `timeline.csv` (RFC 4180). Durations are in milliseconds, and a missing value is an empty field.

use super::{Report, RunResult};
use crate::scenario::lab::measures::Measure;
use crate::world::lab::measurements::Interval;

/// The later measures follow the replay command, so that every column of a release keeps its position.
const MEASURES_BEFORE_TRACE: usize = Measure::PausedPerPartition as usize + 1;

impl Report<'_> {
    /// Returns a row for each point and seed, with its verdict, its measures and its replay command.
    pub fn runs_csv(&self) -> String {
        let column = |it: &Measure| format!("{}{}", it.name(), if it.is_duration() { "_ms" } else { "" });
        let columns: Vec<String> = Measure::ALL.iter().map(column).collect();
        let (before, after) = columns.split_at(MEASURES_BEFORE_TRACE);
        let mut csv = format!("{},verdict,{},trace,replay,{}\n", self.heading(), before.join(","), after.join(","));
        for run in &self.runs {
            let value = |measure: &Measure| match run.measurements.get(*measure) {
                Some(count) if !measure.is_duration() => count.to_string(),
                micros => millis(micros),
            };
            let values: Vec<String> = Measure::ALL.iter().map(value).collect();
            let RunResult { outcome, replay, .. } = run;
            let (before, after) = values.split_at(MEASURES_BEFORE_TRACE);
            let measured = format!("{},{},{}", self.identity(run), outcome.name(), before.join(","));
            csv += &format!("{measured},0x{:016x},{},{}\n", outcome.trace_hash, field(replay), after.join(","));
        }
        csv
    }

    /// Returns a row for each 100 ms of each run.
    pub fn timeline_csv(&self) -> String {
        let columns = "time_ms,sent,acknowledged,latency_p50_ms,latency_max_ms,delivery_max_ms,throughput,elections,\
                       faults,lag,rebalances";
        let mut csv = format!("{},{columns}\n", self.heading());
        for run in &self.runs {
            let identity = self.identity(run);
            for (index, interval) in (0..).zip(&run.measurements.timeline) {
                let Interval { sent, acknowledged, throughput, elections, faults, rebalances, .. } = interval;
                let times = [interval.latency_p50, interval.latency_max, interval.delivery_max].map(millis).join(",");
                let time = index * Interval::LENGTH / 1_000;
                csv += &format!("{identity},{time},{sent},{acknowledged},{times},{throughput},{elections},{faults}");
                csv += &format!(",{},{rebalances}\n", interval.lag.map(|lag| lag.to_string()).unwrap_or_default());
            }
        }
        csv
    }

    fn heading(&self) -> String {
        self.experiment.keys().iter().map(|key| field(key) + ",").collect::<String>() + "seed"
    }

    /// Returns the fields under [`Report::heading`].
    fn identity(&self, run: &RunResult) -> String {
        let values = self.experiment.points()[run.point].values.iter();
        values.map(|value| field(value) + ",").collect::<String>() + &run.outcome.seed.to_string()
    }
}

fn millis(micros: Option<u64>) -> String {
    micros.map(|micros| format!("{}.{:03}", micros / 1_000, micros % 1_000)).unwrap_or_default()
}

/// Quotes a user's text if necessary, and keeps spreadsheets from taking it for a formula.
fn field(text: &str) -> String {
    let is_formula = text.starts_with(['=', '+', '-', '@', '\t', '\r']) && text.parse::<i64>().is_err();
    let text = if is_formula { format!("'{text}") } else { text.to_owned() };
    if text.contains([',', '"', '\n', '\r']) { format!("\"{}\"", text.replace('"', "\"\"")) } else { text }
}
