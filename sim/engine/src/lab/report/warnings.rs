//! Warns of the losses that no expectation covers.

use super::Report;
use crate::world::lab::measurements::LOSSES;

impl Report<'_> {
    /// Returns a warning for each measure of loss that is above 0 in some run, and that `[expect]` does not bound.
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        for measure in LOSSES {
            let mut count = 0;
            let mut worst = None;
            for run in &self.runs {
                let Some(warning) = run.measurements.warning(measure) else { continue };
                count += 1;
                let value = run.measurements.get(measure);
                if worst.as_ref().is_none_or(|(highest, _, _)| value > *highest) {
                    worst = Some((value, warning, run));
                }
            }
            let Some((_, mut warning, run)) = worst else { continue };
            if self.runs.len() > 1 {
                let point = self.point_name(run.point);
                let at = if point.is_empty() { "" } else { " at " };
                let seed = run.outcome.seed;
                let total = self.runs.len();
                warning += &format!(" {count} of {total} runs have such records, most with seed {seed}{at}{point}.");
            }
            warnings.push(warning);
        }
        warnings
    }
}
