//! The horizontal axis of the charts of measures. Numbers and durations lie to scale, and other values side by side.

use maud::{Html, html};
use tidelog_html::escape;

use super::axis::{LEFT, RIGHT};
use crate::random::logarithm::log2;
use crate::scenario::lab::values;

/// The width of a chart, and the part of it that the values span, in pixels.
pub(super) const WIDTH: u64 = 300;
const SPAN: u64 = WIDTH - LEFT - RIGHT - 2 * PADDING;
const PADDING: u64 = 14;
/// The approximate width of a character of a label, in pixels.
const CHARACTER_WIDTH: u64 = 6;
/// Marks that are closer than this many pixels cover each other.
const DISTANCE_MIN: u64 = 4;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Scale {
    Linear,
    Logarithmic,
    /// The values have no distance, such as names or seeds.
    Categories,
}

#[derive(Debug)]
pub(super) struct SweepAxis {
    pub(super) scale: Scale,
    pub(super) values: Vec<String>,
    /// The x coordinate of each value.
    pub(super) positions: Vec<u64>,
    /// Whether the values are too long for the axis, which then has their numbers.
    is_numbered: bool,
}

impl SweepAxis {
    pub(super) fn of_seeds(values: Vec<String>) -> Self {
        let count = values.len() as u64;
        let positions = (0..count).map(|slot| LEFT + (2 * slot + 1) * (WIDTH - LEFT - RIGHT) / (2 * count)).collect();
        Self { scale: Scale::Categories, values, positions, is_numbered: false }
    }

    pub(super) fn of_sweep(values: Vec<String>) -> Self {
        let numbers: Option<Vec<u64>> = values.iter().map(|it| values::scaled(it, 1_000)).collect();
        let durations = || values.iter().map(|it| values::duration(it, 0, u64::MAX).ok()).collect();
        let amounts = numbers.or_else(durations).unwrap_or_default();
        let Some(positions) = to_scale(&amounts) else {
            let slot = (WIDTH - LEFT - RIGHT) / values.len() as u64;
            let is_numbered = values.iter().any(|value| width_of(value) > slot);
            return Self { is_numbered, ..Self::of_seeds(values) };
        };
        let spans_decades =
            amounts.iter().all(|it| *it > 0 && amounts.iter().any(|other| other.max(it) / other.min(it) >= 10));
        let logarithms: Vec<u64> = amounts.iter().map(|amount| log2(*amount)).collect();
        match to_scale(&logarithms) {
            Some(spread) if spans_decades && least_distance(&positions) < DISTANCE_MIN.min(least_distance(&spread)) => {
                Self { scale: Scale::Logarithmic, values, positions: spread, is_numbered: false }
            }
            _ => Self { scale: Scale::Linear, values, positions, is_numbered: false },
        }
    }

    /// Returns the positions in the sweep of the values, from left to right.
    pub(super) fn order(&self) -> Vec<usize> {
        let mut slots: Vec<usize> = (0..self.values.len()).collect();
        slots.sort_by_key(|slot| self.positions[*slot]);
        slots
    }

    /// Draws a tick for each value, and the labels that have room, below a plot that ends at `bottom`.
    pub(super) fn render(&self, bottom: u64) -> Html {
        let mut labels = Vec::new();
        let mut free_until = u64::MAX;
        for slot in self.order().into_iter().rev() {
            let label = if self.is_numbered { format!("#{}", slot + 1) } else { self.values[slot].clone() };
            let half = width_of(&label) / 2;
            let x = self.positions[slot].min(WIDTH.saturating_sub(half));
            if x + half <= free_until {
                free_until = x.saturating_sub(half);
                labels.push((x, label));
            }
        }
        html! {
            @for x in &self.positions { line.tick x1=(x) x2=(x) y1=(bottom) y2=(bottom + 4) {} }
            @for (x, label) in labels.iter().rev() {
                text x=(x) y=(bottom + 16) text-anchor="middle" { (escape(label)) }
            }
        }
    }

    /// Lists the values that the axis only numbers.
    pub(super) fn legend(&self) -> Html {
        html! {
            @if self.is_numbered {
                ul.legend {
                    @for (number, value) in (1_usize..).zip(&self.values) {
                        li { b { "#" (number) } " " (escape(value)) }
                    }
                }
            }
        }
    }
}

fn width_of(label: &str) -> u64 {
    (label.chars().count() as u64 + 1) * CHARACTER_WIDTH
}

/// Returns the x coordinates of amounts on a linear axis, unless they are all the same.
fn to_scale(amounts: &[u64]) -> Option<Vec<u64>> {
    let low = *amounts.iter().min()?;
    let range = u128::from(amounts.iter().max()? - low);
    let offset = |amount: u64| (u128::from(amount - low) * u128::from(SPAN) + range / 2).checked_div(range);
    amounts.iter().map(|amount| Some(LEFT + PADDING + offset(*amount)? as u64)).collect()
}

fn least_distance(positions: &[u64]) -> u64 {
    let mut sorted = positions.to_vec();
    sorted.sort_unstable();
    sorted.windows(2).map(|pair| pair[1] - pair[0]).min().unwrap_or(0)
}
