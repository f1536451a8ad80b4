//! Pairs the runs of two points by seed, and decides for each measure whether the seeds tell the points apart.

use std::fmt;

use super::samples::{Quantity, Sample};
use super::statistics::{EQUAL_VALUES_MIN, Estimate};

/// The conclusion about one measure.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Finding {
    Higher,
    Lower,
    /// The interval includes 0, or there is none.
    Unclear,
    /// Every seed has the same value at both points.
    Equal,
    /// No seed has a value at both points.
    Unpaired,
}

impl Finding {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Higher => "higher",
            Self::Lower => "lower",
            Self::Unclear => "unclear",
            Self::Equal => "equal",
            Self::Unpaired => "unpaired",
        }
    }
}

/// The difference of one measure, over the seeds that have it at both points.
#[derive(Debug)]
pub(super) struct Difference {
    pub(super) quantity: Quantity,
    /// The mean of the baseline, and that of the other point.
    pub(super) means: [f64; 2],
    pub(super) estimate: Option<Estimate>,
    pub(super) finding: Finding,
}

impl Difference {
    fn new(quantity: Quantity, baseline: &Sample, point: &Sample) -> Self {
        let mut differences = Vec::new();
        let mut sums = [0.0; 2];
        for (seed, run) in &baseline.runs {
            let Ok(position) = point.position(*seed) else { continue };
            if let (Some(from), Some(to)) = (quantity.value(run), quantity.value(&point.runs[position].1)) {
                differences.push(to - from);
                sums = [sums[0] + from, sums[1] + to];
            }
        }
        let estimate = if quantity.is_chance() {
            Estimate::of_chance_difference(&differences)
        } else {
            Estimate::of_mean(&differences)
        };
        let finding = match estimate.map(|estimate| estimate.interval) {
            None => Finding::Unpaired,
            _ if differences.iter().all(|difference| *difference == 0.0) => Finding::Equal,
            Some(Some([low, _])) if low > 0.0 => Finding::Higher,
            Some(Some([_, high])) if high < 0.0 => Finding::Lower,
            Some(_) => Finding::Unclear,
        };
        let count = differences.len() as f64;
        Self { quantity, means: [sums[0] / count, sums[1] / count], estimate, finding }
    }

    /// Formats the mean difference and its interval.
    pub(super) fn describe(&self) -> String {
        let Some(estimate) = self.estimate else { return String::new() };
        let sign = if estimate.mean > 0.0 { "+" } else { "" };
        let suffix = if self.is_constant() { " in each seed" } else { "" };
        format!("{sign}{}{suffix}", self.quantity.describe(estimate))
    }

    /// Whether several seeds all have the same difference.
    fn is_constant(&self) -> bool {
        self.estimate.is_some_and(|it| it.count > 1 && it.interval.is_none_or(|[low, high]| low == high))
    }

    pub(super) fn conclusion(&self) -> String {
        match self.finding {
            Finding::Unclear if self.is_constant() => format!("needs {EQUAL_VALUES_MIN} seeds to rule out chance"),
            Finding::Unclear => "the seeds cannot tell them apart".to_owned(),
            Finding::Unpaired => "no seed has it at both points".to_owned(),
            Finding::Higher | Finding::Lower | Finding::Equal => self.finding.name().to_owned(),
        }
    }
}

/// The differences of a point from its baseline.
#[derive(Debug)]
pub struct Comparison {
    /// The parts of the two names.
    pub(super) baseline: Vec<String>,
    pub(super) point: Vec<String>,
    /// The number of seeds that either point has.
    pub(super) seeds: usize,
    pub(super) differences: Vec<Difference>,
}

impl Comparison {
    pub(super) fn new(baseline: &Sample, point: &Sample, quantities: &[Quantity]) -> Self {
        let mut differences = Vec::new();
        for quantity in quantities {
            differences.push(Difference::new(*quantity, baseline, point));
        }
        let seeds = point.runs.len() + baseline.runs.iter().filter(|(seed, _)| point.position(*seed).is_err()).count();
        Self { baseline: baseline.name_parts(), point: point.name_parts(), seeds, differences }
    }

    /// Compares each point with those that differ from it in one key, and have that key's first value.
    pub(super) fn of_sweep(samples: &[Sample], quantities: &[Quantity]) -> Vec<Self> {
        let mut all = Vec::new();
        for key in (0..samples.first().map_or(0, |first| first.settings.len())).rev() {
            for point in samples {
                let mut settings = point.settings.clone();
                settings[key].clone_from(&samples[0].settings[key]);
                if settings != point.settings
                    && let Some(baseline) = samples.iter().find(|sample| sample.settings == settings)
                {
                    all.push(Self::new(baseline, point, quantities));
                }
            }
        }
        all
    }

    /// Names the baseline without the parts that it shares with the point.
    pub(super) fn short_baseline(&self) -> String {
        let mut parts = self.baseline.clone();
        parts.retain(|part| !self.point.contains(part));
        if parts.is_empty() { "itself".to_owned() } else { parts.join(", ") }
    }

    /// Returns a suffix with the number of pairs behind a difference, unless all seeds count.
    pub(super) fn shortfall(&self, difference: &Difference) -> String {
        match difference.estimate {
            Some(Estimate { count, .. }) if count < self.seeds => format!(" ({count} of {} seeds)", self.seeds),
            _ => String::new(),
        }
    }
}

/// Formats the comparison for a terminal.
impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} against {}: ", self.point.join(", "), self.short_baseline())?;
        if self.seeds == 1 {
            return writeln!(f, "one seed cannot tell them apart; run more with --seeds");
        }
        writeln!(f, "mean difference (95% interval) of {} seeds", self.seeds)?;
        let mut unclear = Vec::new();
        let mut unpaired = Vec::new();
        let mut equal = Vec::new();
        for difference in &self.differences {
            let Difference { quantity, means: [from, to], finding, .. } = *difference;
            let shortfall = self.shortfall(difference);
            match finding {
                Finding::Equal => equal.push(shortfall),
                Finding::Unpaired => unpaired.push(quantity.measure.name()),
                Finding::Unclear if !difference.is_constant() => unclear.push(quantity.name() + &shortfall),
                _ => {
                    write!(f, "  {:<13} {}, ", quantity.name(), difference.describe())?;
                    let conclusion = difference.conclusion();
                    writeln!(f, "from {} to {}: {conclusion}{shortfall}", quantity.format(from), quantity.format(to))?;
                }
            }
        }
        if !unclear.is_empty() {
            writeln!(f, "  The seeds cannot tell them apart in {}.", unclear.join(", "))?;
        }
        let is_all_equal = !equal.is_empty() && equal.len() + unpaired.len() == self.differences.len();
        unpaired.dedup();
        if !unpaired.is_empty() {
            writeln!(f, "  No seed has these at both points: {}.", unpaired.join(", "))?;
        }
        if is_all_equal {
            writeln!(f, "  The seeds cannot tell them apart: each paired measure is equal{}.", equal[0])?;
        }
        Ok(())
    }
}
