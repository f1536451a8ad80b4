//! Finds the step after which a failure became likely.
//!
//! The run is replayed up to a step and then continued several times with other random choices. The share of those
//! continuations that fail in the same way estimates how likely the failure was at that step. The share need not rise
//! steadily, so the search samples the whole run before it narrows down the largest rise.

use std::fmt;

/// The number of evenly spaced steps that are sampled first.
const FIRST_SAMPLES: u64 = 6;

/// The result of continuing a run from one step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Sample {
    /// The number of steps that were replayed unchanged.
    pub step: u64,
    /// The virtual time after those steps, in microseconds.
    pub at: u64,
    /// The number of continuations that failed like the original run.
    pub failures: u64,
}

/// How the likelihood of a failure grew during its run. Its `Display` form states the conclusion.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Explanation {
    /// The number of continuations of each sample.
    pub runs: u64,
    /// The samples, in the order of their steps.
    pub samples: Vec<Sample>,
    /// The samples before and after the largest rise, or `None` if the failure is likely from the start.
    pub rise: Option<[Sample; 2]>,
}

impl Explanation {
    /// Samples a failing run of `steps` steps. `measure` continues the run `runs` times from a step, and returns the
    /// time of that step and the number of failures. If it returns `None`, so does the search.
    pub fn search(steps: u64, runs: u64, mut measure: impl FnMut(u64) -> Option<(u64, u64)>) -> Option<Self> {
        let mut sample = |step: u64| {
            let (at, failures) = measure(step)?;
            Some(Sample { step, at, failures })
        };
        let mut samples = vec![sample(0)?];
        if samples[0].failures == runs {
            return Some(Self { runs, samples, rise: None });
        }
        let mut points: Vec<u64> = (0..FIRST_SAMPLES).map(|nth| steps * nth / (FIRST_SAMPLES - 1)).collect();
        points.dedup();
        for step in points.into_iter().skip(1) {
            samples.push(sample(step)?);
        }
        let gain = |[before, after]: &[Sample; 2]| after.failures.saturating_sub(before.failures);
        // A rise of less than a fifth may be sampling noise.
        let is_clear = |pair: &[Sample; 2]| 5 * gain(pair) >= runs;
        let largest = samples.windows(2).map(|pair| [pair[0], pair[1]]).max_by_key(gain);
        let mut rise = largest.filter(|pair| is_clear(pair) || (gain(pair) > 0 && 2 * samples[0].failures < runs));
        while let Some([before, after]) = rise.filter(|[before, after]| after.step - before.step > 1) {
            let middle = sample(before.step.midpoint(after.step))?;
            samples.push(middle);
            let half = std::cmp::max_by_key([before, middle], [middle, after], gain);
            if !is_clear(&half) {
                break;
            }
            rise = Some(half);
        }
        samples.sort_by_key(|sample| sample.step);
        Some(Self { runs, samples, rise })
    }
}

impl fmt::Display for Explanation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (runs, at_start) = (self.runs, self.samples.first().map_or(0, |sample| sample.failures));
        let Some([before, after]) = self.rise else {
            return write!(
                f,
                "No single step makes the failure likely: from step 0, {at_start} of {runs} runs with other random \
                 choices fail in the same way."
            );
        };
        match after.step - before.step {
            1 => write!(f, "The failure became likely at step {}", after.step)?,
            _ => write!(f, "The failure became likely between steps {} and {}", before.step, after.step)?,
        }
        write!(
            f,
            ". With other random choices, {} of {runs} runs fail from step {}, and {} from step {}.",
            before.failures, before.step, after.failures, after.step
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rise(steps: u64, failures: impl Fn(u64) -> u64) -> Option<[u64; 2]> {
        Explanation::search(steps, 50, |step| Some((step, failures(step))))?
            .rise
            .map(|pair| pair.map(|sample| sample.step))
    }

    #[test]
    fn finds_the_largest_rise_although_the_share_falls_earlier() {
        let failures = |step| match step {
            200..500 => 28,
            829.. => 50,
            _ => 3,
        };
        assert_eq!(rise(1_000, failures), Some([828, 829]));
        assert_eq!(rise(3, |step| if step < 2 { 0 } else { 50 }), Some([1, 2]));
    }

    #[test]
    fn gradual_rise_is_reported_as_a_range() {
        let [from, to] = rise(1_100, |step| step.clamp(500, 600) / 2 - 250).expect("the share rises");
        assert!(500 <= from && from + 20 <= to && to <= 600, "{from} to {to}");
    }

    #[test]
    fn failure_that_is_likely_from_the_start_has_no_rise() {
        assert_eq!(rise(1_000, |_| 50), None);
        assert_eq!(rise(1_000, |step| 46 + step % 4), None);
    }
}
