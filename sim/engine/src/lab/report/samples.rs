//! The measures of each point and seed, which the means and the differences are computed from.

use super::statistics::Estimate;
use crate::lab::experiment::POINT_KEY;
use crate::scenario::lab::measures::Measure;
use crate::scenario::lab::values::show_rounded;

/// The runs of one point.
#[derive(Debug)]
pub(super) struct Sample {
    /// The swept keys and their values.
    pub(super) settings: Vec<(String, String)>,
    /// The seeds, ascending, each with its value of each measure in [`Measure::ALL`].
    pub(super) runs: Vec<(u64, Vec<Option<u64>>)>,
}

impl Sample {
    /// Returns a part of the point's name for each swept key.
    pub(super) fn name_parts(&self) -> Vec<String> {
        let mut parts = Vec::new();
        for (key, value) in &self.settings {
            let part = if key == POINT_KEY { value.clone() } else { format!("{key} = {value}") };
            parts.push(tidelog_text::escape(&part).into_owned());
        }
        parts
    }

    /// Finds the run with this seed, or else the position for it.
    pub(super) fn position(&self, seed: u64) -> Result<usize, usize> {
        self.runs.binary_search_by_key(&seed, |(seed, _)| *seed)
    }

    pub(super) fn mean(&self, quantity: Quantity) -> Option<Estimate> {
        let mut values = Vec::new();
        for (_, run) in &self.runs {
            values.extend(quantity.value(run));
        }
        if quantity.is_chance() { Estimate::of_chance(&values) } else { Estimate::of_mean(&values) }
    }
}

/// A number that each run may have, and whose mean is of interest.
#[derive(Clone, Copy, Debug)]
pub(super) struct Quantity {
    pub(super) measure: Measure,
    pub(super) kind: Kind,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    Amount,
    /// A count that is 0 or 1 in every run.
    ZeroOrOne,
    /// Whether a count is above 0.
    AboveZero,
}

impl Quantity {
    /// Returns the measures that any run has. A count that is 0 in some runs also has a chance of being above 0.
    pub(super) fn all_of(folders: &[&[Sample]]) -> Vec<Self> {
        let mut all = Vec::new();
        for &measure in Measure::ALL {
            let mut min = u64::MAX;
            let mut max = 0;
            for sample in folders.iter().copied().flatten() {
                for (_, run) in &sample.runs {
                    min = min.min(run[measure as usize].unwrap_or(min));
                    max = max.max(run[measure as usize].unwrap_or(max));
                }
            }
            let kinds: &[Kind] = match (min, max) {
                _ if min > max => &[],
                _ if measure.is_duration() => &[Kind::Amount],
                (_, 0 | 1) => &[Kind::ZeroOrOne],
                (0, _) => &[Kind::Amount, Kind::AboveZero],
                _ => &[Kind::Amount],
            };
            for &kind in kinds {
                all.push(Self { measure, kind });
            }
        }
        all
    }

    pub(super) fn is_chance(self) -> bool {
        self.kind != Kind::Amount
    }

    pub(super) fn value(self, run: &[Option<u64>]) -> Option<f64> {
        let value = run[self.measure as usize]?;
        Some(if self.is_chance() { value.min(1) } else { value } as f64)
    }

    pub(super) fn name(self) -> String {
        format!("{}{}", self.measure.name(), if self.is_chance() { " > 0" } else { "" })
    }

    /// Formats a mean or a difference for a reader, with three digits.
    pub(super) fn format(self, value: f64) -> String {
        let size = value.abs() * if self.is_chance() { 100.0 } else { 1.0 };
        let digits = match size {
            _ if self.measure.is_duration() && (size >= 100.0 || size == 0.0) => show_rounded(size.round() as u64),
            _ if self.measure.is_duration() => three_digits(size) + "us",
            _ if self.is_chance() => three_digits(size) + "%",
            _ => three_digits(size),
        };
        if value < 0.0 { format!("-{digits}") } else { digits }
    }

    /// Formats a mean and its interval.
    pub(super) fn describe(self, estimate: Estimate) -> String {
        let mean = self.format(estimate.mean);
        match estimate.interval {
            Some([low, high]) if low < high => format!("{mean} ({} to {})", self.format(low), self.format(high)),
            _ => mean,
        }
    }
}

/// Formats a number with all of its whole digits, and with decimals up to its third digit.
fn three_digits(number: f64) -> String {
    let decimals = [100.0, 10.0, 1.0, 0.1, 0.01, 0.001].iter().filter(|limit| number < **limit).count();
    let text = format!("{number:.decimals$}");
    if decimals == 0 { text } else { text.trim_end_matches('0').trim_end_matches('.').to_owned() }
}
