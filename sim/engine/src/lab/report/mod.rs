//! The results of an experiment, as CSV files and as a page with charts. The same runs always give the same files.

#![allow(clippy::float_arithmetic, reason = "no run depends on a report, and only exactly rounded operations are used")]

mod axis;
mod comparison;
mod csv;
mod estimate_tables;
mod fault_lanes;
mod folder;
mod measure_chart;
mod page;
mod samples;
mod spreadsheet;
mod statistics;
mod sweep_axis;
mod timeline_chart;
mod warnings;

use std::collections::BTreeSet;

use super::experiment::Experiment;
use crate::report::verdict::Outcome;
use crate::scenario::lab::measures::Measure;
use crate::world::lab::measurements::{Measurements, percentile};
use samples::{Quantity, Sample};
use statistics::Estimate;

pub use comparison::Comparison;
pub use csv::differences_csv;
pub use folder::{CompareError, Folder};
pub use page::comparison_page;

/// The most notes that are shown for a point.
const NOTES_MAX: usize = 4;

/// One finished run of an experiment.
#[derive(Clone, Debug)]
pub struct RunResult {
    /// The position of the run's point in [`Experiment::points`].
    pub point: usize,
    /// The outcome, which has the seed.
    pub outcome: Outcome,
    /// The results.
    pub measurements: Measurements,
    /// The command that replays the run.
    pub replay: String,
}

impl RunResult {
    /// Combines the parts of a result.
    pub fn new(point: usize, outcome: Outcome, measurements: Measurements, replay: String) -> Self {
        Self { point, outcome, measurements, replay }
    }

    /// Whether the experiment happened as written. A run that an oracle stopped, or whose fault never fired, did not.
    fn is_valid(&self) -> bool {
        self.outcome.code() == 0 || self.outcome.failed_expectation()
    }

    /// Returns a measure for the medians and the charts.
    fn value(&self, measure: Measure) -> Option<u64> {
        if self.is_valid() { self.measurements.get(measure) } else { None }
    }
}

/// The values of a measure over several seeds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Spread {
    /// The lowest value.
    pub min: u64,
    /// The median. Of an even number of values, it is the lower of the two in the middle.
    pub median: u64,
    /// The highest value.
    pub max: u64,
}

impl Spread {
    fn of(values: impl IntoIterator<Item = u64>) -> Option<Self> {
        let mut values: Vec<u64> = values.into_iter().collect();
        values.sort_unstable();
        Some(Self { min: *values.first()?, median: percentile(&values, 50)?, max: *values.last()? })
    }

    /// Formats the median and, if the values differ, their range.
    pub fn format(self, measure: Measure) -> String {
        let [min, median, max] = [self.min, self.median, self.max].map(|value| measure.format(value));
        if min == max { median } else { format!("{median} ({min} to {max})") }
    }
}

/// The runs of an experiment.
#[derive(Debug)]
pub struct Report<'a> {
    experiment: &'a Experiment,
    /// Sorted by point and seed.
    runs: Vec<RunResult>,
    /// One for each point.
    samples: Vec<Sample>,
    quantities: Vec<Quantity>,
    comparisons: Vec<Comparison>,
}

impl<'a> Report<'a> {
    /// Collects runs, in any order.
    pub fn new(experiment: &'a Experiment, mut runs: Vec<RunResult>) -> Self {
        runs.sort_by_key(|run| (run.point, run.outcome.seed));
        let mut samples = Vec::new();
        for point in experiment.points() {
            let settings = experiment.keys().iter().cloned().zip(point.values.iter().cloned()).collect();
            samples.push(Sample { settings, runs: Vec::new() });
        }
        for run in &runs {
            if let Some(sample) = samples.get_mut(run.point) {
                sample.runs.push((run.outcome.seed, Measure::ALL.iter().map(|measure| run.value(*measure)).collect()));
            }
        }
        let quantities = Quantity::all_of(&[&samples]);
        let comparisons = Comparison::of_sweep(&samples, &quantities);
        Self { experiment, runs, samples, quantities, comparisons }
    }

    /// Returns the runs, by point and seed.
    pub fn runs(&self) -> &[RunResult] {
        &self.runs
    }

    fn runs_of(&self, point: usize) -> &[RunResult] {
        let [start, end] = [point, point + 1].map(|point| self.runs.partition_point(|run| run.point < point));
        &self.runs[start..end]
    }

    /// Returns the values of a measure at a point, or `None` if no run has one. Only the runs that passed or failed an
    /// expectation count.
    pub fn spread(&self, point: usize, measure: Measure) -> Option<Spread> {
        Spread::of(self.runs_of(point).iter().filter_map(|run| run.value(measure)))
    }

    /// Formats the [spread](Report::spread) of a measure at a point, with its number of runs unless all have a value.
    pub fn describe(&self, point: usize, measure: Measure) -> Option<String> {
        let text = self.spread(point, measure)?.format(measure);
        let runs = self.runs_of(point);
        let count = runs.iter().filter_map(|run| run.value(measure)).count();
        Some(if count == runs.len() { text } else { format!("{text}, in {count} of {} runs", runs.len()) })
    }

    /// Returns the means of a measure and their intervals, as clauses that follow [`Report::describe`]. The text is
    /// empty if all runs of the point have the same value.
    pub fn describe_mean(&self, point: usize, measure: Measure) -> String {
        let mut text = String::new();
        let varies = self.spread(point, measure).is_some_and(|spread| spread.min < spread.max);
        for &quantity in &self.quantities {
            if varies
                && quantity.measure == measure
                && let Some(Estimate { mean, interval: Some([low, high]), .. }) = self.samples[point].mean(quantity)
            {
                let name = if quantity.is_chance() { "above 0 in" } else { "mean" };
                let [mean, low, high] = [mean, low, high].map(|value| quantity.format(value));
                text += &format!("; {name} {mean} (95% interval {low} to {high})");
            }
        }
        text
    }

    /// Returns the paired differences between the points.
    pub fn comparisons(&self) -> &[Comparison] {
        &self.comparisons
    }

    /// Returns a few of the [notes](Measurements::notes) of the runs at a point.
    pub fn notes(&self, point: usize) -> Vec<&str> {
        let notes = self.runs_of(point).iter().flat_map(|run| &run.measurements.notes);
        let mut known = BTreeSet::new();
        // The details of an error differ between seeds.
        notes.map(String::as_str).filter(|note| known.insert(note.split(':').next())).take(NOTES_MAX).collect()
    }

    /// Names a point by its swept values. The name is empty without a sweep.
    pub fn point_name(&self, point: usize) -> String {
        self.name_from(point, 0)
    }

    /// Names a point by the values of the swept keys from position `first` on.
    fn name_from(&self, point: usize, first: usize) -> String {
        self.samples[point].name_parts()[first..].join(", ")
    }
}
