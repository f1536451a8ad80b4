//! The axes of the charts. All arithmetic is in integers, so that a page is the same on every machine.

use maud::{Html, html};

use crate::random::logarithm::log2;

/// The margins around a plot, in pixels.
pub(super) const LEFT: u64 = 52;
pub(super) const RIGHT: u64 = 12;
pub(super) const TOP: u64 = 10;

/// A vertical axis.
#[derive(Debug)]
pub(super) struct Axis {
    /// The values of the grid lines, ascending. The first is at the bottom, and the last at the top.
    ticks: Vec<u64>,
    pub(super) is_logarithmic: bool,
    /// The y coordinate of the plot's lower edge.
    pub(super) bottom: u64,
}

impl Axis {
    /// Creates an axis from 0 to at least `max`.
    pub(super) fn linear(max: u64, bottom: u64) -> Self {
        let step = round_step(max.div_ceil(4));
        Self { ticks: (0..=max.max(1).div_ceil(step)).map(|tick| tick * step).collect(), is_logarithmic: false, bottom }
    }

    /// Creates an axis of whole powers of ten that covers `min` to `max`.
    pub(super) fn logarithmic(min: u64, max: u64, bottom: u64) -> Self {
        let powers = min.max(1).ilog10()..=max.max(1).ilog10() + 1;
        Self { ticks: powers.map(|power| 10_u64.pow(power)).collect(), is_logarithmic: true, bottom }
    }

    /// Returns the y coordinate of a value.
    pub(super) fn y(&self, value: u64) -> u64 {
        let scale = |value: u64| if self.is_logarithmic { log2(value) } else { value };
        let [low, high] = [self.ticks[0], self.ticks[self.ticks.len() - 1]].map(scale);
        self.bottom - (scale(value).clamp(low, high) - low) * (self.bottom - TOP) / (high - low)
    }

    /// Draws the grid lines and their labels in a chart of this width.
    pub(super) fn render(&self, width: u64, label: impl Fn(u64) -> String) -> Html {
        html! {
            @for &tick in &self.ticks {
                line.grid x1=(LEFT) x2=(width - RIGHT) y1=(self.y(tick)) y2=(self.y(tick)) {}
                text x=(LEFT - 6) y=(self.y(tick) + 4) text-anchor="end" { (label(tick)) }
            }
        }
    }
}

/// Returns the least of 1, 2 and 5 times a power of ten that is at least `least`.
pub(super) fn round_step(least: u64) -> u64 {
    let power = 10_u64.pow(least.max(1).ilog10());
    [power, 2 * power, 5 * power].into_iter().find(|step| *step >= least).unwrap_or(10 * power)
}

/// Formats a round number with few digits.
pub(super) fn short_count(count: u64) -> String {
    let units = [(1_000_000_000, "G"), (1_000_000, "M"), (1_000, "k")];
    match units.into_iter().find(|(scale, _)| count >= *scale) {
        Some((scale, unit)) if count.is_multiple_of(scale) => format!("{}{unit}", count / scale),
        Some((scale, unit)) => format!("{}.{}{unit}", count / scale, count % scale * 10 / scale),
        None => count.to_string(),
    }
}
