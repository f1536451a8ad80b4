//! The results of an experiment, as CSV files and as a page with charts. The same runs always give the same files.

mod axis;
mod csv;
mod measure_chart;
mod page;
mod sweep_axis;
mod timeline_chart;

use std::collections::BTreeSet;

use maud::{Markup, html};

use super::experiment::Experiment;
use crate::report::verdict::Outcome;
use crate::scenario::lab::measures::Measure;
use crate::world::lab::measurements::{Measurements, percentile};

/// The most notes that are shown for a point.
const NOTES_MAX: usize = 4;

/// One finished run of an experiment.
#[derive(Clone, Debug)]
#[non_exhaustive]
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
#[non_exhaustive]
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
}

impl<'a> Report<'a> {
    /// Collects runs, in any order.
    pub fn new(experiment: &'a Experiment, mut runs: Vec<RunResult>) -> Self {
        runs.sort_by_key(|run| (run.point, run.outcome.seed));
        Self { experiment, runs }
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

    /// Names a point with a line for each swept key.
    fn point_heading(&self, point: usize) -> Markup {
        let pairs = self.experiment.keys().iter().zip(&self.experiment.points()[point].values);
        html! { @for (key, value) in pairs { div { (tidelog_text::escape(&format!("{key} = {value}"))) } } }
    }

    /// Names a point by the values of the swept keys from position `first` on.
    fn name_from(&self, point: usize, first: usize) -> String {
        let pairs = self.experiment.keys().iter().zip(&self.experiment.points()[point].values).skip(first);
        let name = pairs.map(|(key, value)| format!("{key} = {value}")).collect::<Vec<_>>().join(", ");
        tidelog_text::escape(&name).to_string()
    }
}
