//! Estimates means, chances and their paired differences, each with a 95% confidence interval.
//!
//! The code uses only the basic operations and the square root, which give the same result on every machine.

/// The 97.5th percentile of the normal distribution.
const Z: f64 = 1.959_963_984_540_054;
/// The chance that an interval misses on one side.
const TAIL: f64 = 0.025;
/// Equal values have no variance, so Student's method does not apply. This many of them pass the sign test.
pub(super) const EQUAL_VALUES_MIN: usize = 6;

/// The mean of some values.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct Estimate {
    pub(super) count: usize,
    pub(super) mean: f64,
    /// The ends of the interval, unless there are too few values.
    pub(super) interval: Option<[f64; 2]>,
}

impl Estimate {
    /// Estimates a mean with Student's t interval.
    pub(super) fn of_mean(values: &[f64]) -> Option<Self> {
        let first = *values.first()?;
        let count = values.len();
        if values.iter().all(|value| *value == first) {
            return Some(Self { count, mean: first, interval: (count >= EQUAL_VALUES_MIN).then_some([first; 2]) });
        }
        let mean = values.iter().sum::<f64>() / count as f64;
        let mut squares = 0.0;
        for value in values {
            squares += (value - mean) * (value - mean);
        }
        let margin = student_quantile(count - 1) * (squares / (count - 1) as f64 / count as f64).sqrt();
        Some(Self { count, mean, interval: Some([mean - margin, mean + margin]) })
    }

    /// Estimates a chance from values that are 0 or 1, with the exact interval of Clopper and Pearson.
    pub(super) fn of_chance(values: &[f64]) -> Option<Self> {
        let count = values.len();
        let ones = occurrences(values, 1.0);
        let interval = [lowest_chance(ones, count), 1.0 - lowest_chance(count - ones, count)];
        (count > 0).then_some(Self { count, mean: ones as f64 / count as f64, interval: Some(interval) })
    }

    /// Estimates the difference of two chances from paired differences that are -1, 0 or 1, with Tango's score interval
    /// and a continuity correction. It excludes 0 exactly if McNemar's test with that correction finds a difference.
    pub(super) fn of_chance_difference(differences: &[f64]) -> Option<Self> {
        let count = differences.len();
        let pairs = count as f64;
        let rises = occurrences(differences, 1.0) as f64;
        let falls = occurrences(differences, -1.0) as f64;
        let interval = [lowest_difference(rises, falls, pairs), -lowest_difference(falls, rises, pairs)];
        (count > 0).then_some(Self { count, mean: (rises - falls) / pairs, interval: Some(interval) })
    }
}

fn occurrences(values: &[f64], wanted: f64) -> usize {
    values.iter().filter(|value| **value == wanted).count()
}

/// Returns the 97.5th percentile of Student's t distribution with these degrees of freedom.
fn student_quantile(degrees: usize) -> f64 {
    const FIRST: [f64; 10] =
        [12.706_205, 4.302_653, 3.182_446, 2.776_445, 2.570_582, 2.446_912, 2.364_624, 2.306_004, 2.262_157, 2.228_139];
    if let Some(quantile) = FIRST.get(degrees - 1) {
        return *quantile;
    }
    // The Cornish-Fisher expansion around the normal distribution.
    let x = 1.0 / degrees as f64;
    Z + x * (2.372_271_2 + x * (2.822_498_6 + x * (2.555_849_7 + x * (1.589_534_1 + x * 0.732_898_2))))
}

/// Returns the chance with which `count` trials have at least `ones` successes in [`TAIL`] of all cases.
fn lowest_chance(ones: usize, count: usize) -> f64 {
    if ones == 0 {
        return 0.0;
    }
    bisect(0.0, ones as f64 / count as f64, &|chance| {
        // The probabilities are relative to that of exactly `ones` successes. Only `fewer` can overflow, and the
        // comparison is still right then.
        let odds = chance / (1.0 - chance);
        let mut at_least = 1.0;
        for successes in (ones..count).rev() {
            at_least = 1.0 + at_least * odds * (count - successes) as f64 / (successes + 1) as f64;
        }
        let mut fewer = 0.0;
        for successes in 0..ones {
            fewer = (1.0 + fewer) / odds * (successes + 1) as f64 / (count - successes) as f64;
        }
        at_least < TAIL * (at_least + fewer)
    })
}

/// Returns the lowest difference of two chances that the score test accepts.
fn lowest_difference(rises: f64, falls: f64, pairs: f64) -> f64 {
    bisect(-1.0, (rises - falls) / pairs, &|difference| {
        // The most likely chance of a fall, given this difference, solves a quadratic equation.
        let linear = (2.0 * pairs - rises + falls) * difference - rises - falls;
        let spread = difference * (1.0 - difference);
        let fall = ((linear * linear + 8.0 * pairs * falls * spread).max(0.0).sqrt() - linear) / (4.0 * pairs);
        rises - falls - pairs * difference - 1.0 > Z * (pairs * (2.0 * fall + spread)).max(0.0).sqrt()
    })
}

/// Returns the value between `low` and `high` at which `is_too_low` becomes false.
fn bisect(mut low: f64, mut high: f64, is_too_low: &dyn Fn(f64) -> bool) -> f64 {
    for _ in 0..40 {
        let middle = low.midpoint(high);
        if is_too_low(middle) {
            low = middle;
        } else {
            high = middle;
        }
    }
    low
}
