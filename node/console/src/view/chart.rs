//! Draws values over time as SVG.

use std::time::Duration;

use maud::{Html, html};

use super::format::{decimal, duration, or_dash};
use super::widgets::card;
use crate::history::Points;

fn span(points: &Points) -> Duration {
    points.first().zip(points.last()).map_or(Duration::ZERO, |(first, last)| last.0 - first.0)
}

/// Returns the top of the scale: a round number that is at least the largest value.
fn ceiling(points: &Points) -> f64 {
    let largest = points.iter().map(|point| point.1).fold(2.0, f64::max);
    let step = 10_f64.powf(largest.log10().floor());
    (largest / step).ceil() * step
}

/// Draws at least two points into a square that the stylesheet stretches.
fn plot(label: &str, points: &Points) -> Html {
    let (span, top, first) = (span(points), ceiling(points), points[0]);
    let line = points.iter().map(|(at, value)| {
        format!("{:.1},{:.1}", 100.0 * (*at - first.0).div_duration_f64(span), 100.0 - 100.0 * value / top)
    });
    let line = line.collect::<Vec<_>>().join(" ");
    let label = format!("{label}: from {} to {}", decimal(first.1), latest(points));
    html! {
        svg.plot viewBox="0 0 100 100" preserveAspectRatio="none" role="img" aria-label=(label) {
            path d="M0 0H100M0 50H100M0 100H100" {}
            polygon points={ "0,100 " (line) " 100,100" } {}
            polyline points=(line) {}
        }
    }
}

pub(crate) fn latest(points: &Points) -> String {
    or_dash(points.last().map(|point| decimal(point.1)))
}

/// A table cell with a small chart and the current value.
pub(crate) fn sparkline(label: &str, points: &Points, current: &str) -> Html {
    html! { td.number { div.sparkline { @if points.len() > 1 { (plot(label, points)) } span { (current) } } } }
}

/// Explains a list that is sorted by rate but has no rates yet.
pub(crate) fn awaiting_rates() -> Html {
    html! { p.notice.warn { "A rate needs two measurements. It appears when this page reloads in a few seconds." } }
}

pub(crate) fn chart(title: &str, points: &Points) -> Html {
    let content = html! {
        @if points.len() > 1 {
            div.chart {
                div.values { @for share in [1.0, 0.5, 0.0] { span { (decimal(share * ceiling(points))) } } }
                (plot(title, points))
                div.times {
                    @for (at, _) in [points[0], points[points.len() - 1]] {
                        @match at.elapsed().as_secs() {
                            0 => span { "now" },
                            seconds => span { (duration(seconds as i64 * 1_000)) " ago" },
                        }
                    }
                }
            }
        } @else {
            p.empty.collecting { "Collecting samples. The chart starts when you first open this page." }
        }
    };
    card(title, content)
}
