//! The charts of latency over time, one for each point. They share their vertical axis.

use maud::{Markup, html};

use super::axis::{Axis, LEFT, RIGHT, TOP, round_step};
use super::{Report, RunResult, Spread};
use crate::scenario::lab::values::show_duration;
use crate::world::lab::measurements::Interval;

const WIDTH: u64 = 400;
const HEIGHT: u64 = 220;
/// Adjacent intervals are merged so that a chart has at most this many columns.
const COLUMNS_MAX: usize = 200;
/// The most points that get a chart.
const CHARTS_MAX: usize = 24;

/// The intervals of all seeds at one time.
struct Column {
    left: u64,
    right: u64,
    latency: Option<Spread>,
    delivery: Option<Spread>,
    /// The opacity of the shade, in percent. It is 50 with one fault in every seed, and 100 with more.
    faults: u64,
}

pub(super) fn render(report: &Report<'_>) -> Markup {
    let intervals = report.runs.iter().flat_map(|run| &run.measurements.timeline);
    let times = intervals.flat_map(|it| [it.latency_max, it.delivery_max]).flatten();
    let Some((min, max)) = times.clone().min().zip(times.max()) else { return html! {} };
    let axis = Axis::logarithmic(min, max, HEIGHT - 22);
    let points = report.experiment.points();
    let mut labels: Vec<&str> = points.iter().flat_map(|it| &it.spec.faults).map(|fault| &*fault.label).collect();
    labels.sort_unstable();
    labels.dedup();
    html! {
        section #timeline {
            h2 { "Latency over time" }
            p.muted { "The slowest record of each moment, by the time at which it was due." }
            ul.legend {
                li { i.key.series-0 {} "To the acknowledgement: median and range of the seeds" }
                @if points.iter().any(|it| !it.spec.consumers.is_empty()) {
                    li { i.key.dashed.series-1 {} "To the consumer: median" }
                }
                @if !labels.is_empty() { li { i.key.shade {} "Faults: " (tidelog_html::escape(&labels.join(", "))) } }
            }
            div.charts.wide {
                @for point in 0..points.len().min(CHARTS_MAX) {
                    figure {
                        figcaption { (report.point_heading(point)) }
                        (chart(report.runs_of(point), &axis))
                    }
                }
            }
            @if points.len() > CHARTS_MAX { p.muted { "The other points are in timeline.csv." } }
        }
    }
}

fn chart(runs: &[RunResult], axis: &Axis) -> Markup {
    let length = runs.iter().map(|run| run.measurements.timeline.len()).max().unwrap_or(0).max(1);
    let duration = length as u64 * Interval::LENGTH;
    let x = |micros: u64| LEFT + micros.min(duration) * (WIDTH - LEFT - RIGHT) / duration;
    let merged = length.div_ceil(COLUMNS_MAX);
    let column = |first: usize| {
        let intervals = || runs.iter().map(|run| run.measurements.timeline.iter().skip(first).take(merged));
        let slowest =
            |time: fn(&Interval) -> Option<u64>| Spread::of(intervals().filter_map(|it| it.filter_map(time).max()));
        let faults: u64 = intervals().filter_map(|it| it.map(|interval| interval.faults.min(2)).max()).sum();
        Column {
            left: x(first as u64 * Interval::LENGTH),
            right: x((first + merged) as u64 * Interval::LENGTH),
            latency: slowest(|it| it.latency_max),
            delivery: slowest(|it| it.delivery_max),
            faults: (50 * faults).div_ceil(runs.len().max(1) as u64),
        }
    };
    let columns: Vec<Column> = (0..length).step_by(merged).map(column).collect();
    html! {
        svg viewBox=(format!("0 0 {WIDTH} {HEIGHT}")) role="img" aria-label="Latency over time" {
            @for same in columns.chunk_by(|one, next| one.faults == next.faults).filter(|it| it[0].faults > 0) {
                rect.shade x=(same[0].left) width=(same[same.len() - 1].right - same[0].left) y=(TOP)
                    height=(axis.bottom - TOP) opacity=(format!("{}%", same[0].faults)) {}
            }
            (axis.render(WIDTH, show_duration))
            @for time in (0..=duration).step_by(round_step(duration / 6) as usize) {
                text x=(x(time)) y=(HEIGHT - 6) text-anchor="middle" { (show_duration(time)) }
            }
            path.band.series-0 d=(band(&columns, axis)) {}
            path.line.dashed.series-1 d=(median_line(&columns, axis, |it| it.delivery)) {}
            path.line.series-0 d=(median_line(&columns, axis, |it| it.latency)) {}
        }
    }
}

/// Returns the coordinates of each stretch of columns that have a value.
fn stretches(columns: &[Column], value: impl Fn(&Column) -> Option<u64>) -> Vec<Vec<String>> {
    let point = |it: &Column| Some(format!("{} {}", it.left.midpoint(it.right), value(it)?));
    let stretches = columns.split(|it| value(it).is_none()).filter(|it| !it.is_empty());
    stretches.map(|stretch| stretch.iter().filter_map(point).collect()).collect()
}

fn median_line(columns: &[Column], axis: &Axis, spread: fn(&Column) -> Option<Spread>) -> String {
    // The final segment of length 0 makes a stretch of one column visible as a dot.
    stretches(columns, |it| Some(axis.y(spread(it)?.median))).iter().map(|it| format!("M{}h0", it.join("L"))).collect()
}

fn band(columns: &[Column], axis: &Axis) -> String {
    let upper = stretches(columns, |it| Some(axis.y(it.latency?.max)));
    let lower = stretches(columns, |it| Some(axis.y(it.latency?.min)));
    let outline = |(upper, lower): (Vec<String>, Vec<String>)| {
        format!("M{}Z", upper.into_iter().chain(lower.into_iter().rev()).collect::<Vec<_>>().join("L"))
    };
    upper.into_iter().zip(lower).map(outline).collect()
}
