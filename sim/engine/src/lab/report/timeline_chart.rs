//! The charts of latency and of lag over time, one for each point. The charts of one kind share both axes.

use maud::{Html, html};

use super::axis::{Axis, LEFT, RIGHT, TOP, round_step, short_count};
use super::fault_lanes::{FaultLanes, ROWS_MAX};
use super::{Report, Spread};
use crate::scenario::lab::values::show_duration;
use crate::world::lab::measurements::Interval;

const WIDTH: u64 = 400;
const HEIGHT: u64 = 220;
const BOTTOM: u64 = HEIGHT - 22;
/// Adjacent intervals are merged so that a chart has at most this many columns.
const COLUMNS_MAX: usize = 200;
/// The most points that get a chart.
const CHARTS_MAX: usize = 24;
/// Latencies get a logarithmic axis if the highest is this many times the lowest.
const LOGARITHMIC_RATIO: u64 = 50;

/// A value of each interval, drawn as the median and the range of the seeds.
struct Series {
    label: &'static str,
    class: &'static str,
    value: fn(&Interval) -> Option<u64>,
}

/// One kind of chart.
struct Kind {
    id: &'static str,
    title: &'static str,
    about: &'static str,
    series: &'static [Series],
    /// The intervals that get a mark above the plot, and what that means.
    is_marked: fn(&Interval) -> bool,
    mark: &'static str,
    is_duration: bool,
}

const LATENCY: Kind = Kind {
    id: "timeline",
    title: "Latency over time",
    about: "The slowest record of each moment, by the time at which it was due.",
    series: &[
        Series { label: "To the acknowledgement", class: "series-0", value: |it| it.latency_max },
        Series { label: "To the consumer", class: "dashed series-1", value: |it| it.delivery_max },
    ],
    is_marked: |it| it.acknowledged < it.sent,
    mark: "Records that were never acknowledged, in any seed",
    is_duration: true,
};

const LAG: Kind = Kind {
    id: "lag",
    title: "Lag over time",
    about: "The acknowledged records that the slowest consumer or group had yet to process.",
    series: &[Series { label: "Records", class: "series-2", value: |it| it.lag }],
    is_marked: |it| it.rebalances > 0,
    mark: "A rebalance, in any seed",
    is_duration: false,
};

/// The intervals of each seed at one time.
struct Column<'a> {
    left: u64,
    right: u64,
    seeds: Vec<&'a [Interval]>,
}

impl Column<'_> {
    fn spread(&self, series: &Series) -> Option<Spread> {
        Spread::of(self.seeds.iter().filter_map(|intervals| intervals.iter().filter_map(series.value).max()))
    }
}

pub(super) fn render(report: &Report<'_>) -> Html {
    html! { (section(report, &LATENCY)) (section(report, &LAG)) }
}

fn section(report: &Report<'_>, kind: &Kind) -> Html {
    let timelines = report.runs.iter().filter(|run| run.is_valid()).map(|run| &run.measurements.timeline);
    let length = timelines.clone().map(Vec::len).max().unwrap_or(0);
    let intervals = timelines.flatten();
    let values = intervals.clone().flat_map(|it| kind.series.iter().filter_map(move |series| (series.value)(it)));
    let points = report.experiment.points();
    let has_faults = points.iter().any(|point| !point.spec.faults.is_empty());
    let (min, max) = match values.clone().min().zip(values.max()) {
        Some((min, max)) if max > 0 => (min, max),
        // The faults need a chart even if no record has a latency.
        _ if kind.is_duration && has_faults && length > 0 => (0, 1_000),
        _ => return html! {},
    };
    // A logarithmic axis has no place for 0.
    let is_logarithmic = kind.is_duration && min > 0 && max / min >= LOGARITHMIC_RATIO;
    let axis = if is_logarithmic { Axis::logarithmic(min, max, BOTTOM) } else { Axis::linear(max, BOTTOM) };
    html! {
        section id=(kind.id) {
            h2 { (kind.title) }
            p.muted {
                (kind.about) " A line is the median of the seeds, and a band their range."
                @if axis.is_logarithmic { " The vertical axis is logarithmic." }
            }
            ul.legend {
                @for series in kind.series {
                    @if intervals.clone().any(|it| (series.value)(it).is_some()) {
                        li { i class=(format!("key {}", series.class)) {} (series.label) }
                    }
                }
                @if intervals.clone().any(kind.is_marked) { li { i.key.mark {} (kind.mark) } }
                @if has_faults {
                    li { i.key.shade {} "Faults, darker where they overlap" }
                    li { i.key.period {} "Each fault, with a row for each seed up to " (ROWS_MAX) }
                }
            }
            div.charts.wide {
                @for point in 0..points.len().min(CHARTS_MAX) {
                    figure {
                        figcaption { @for part in report.samples[point].name_parts() { div { (part) } } }
                        (chart(report, point, kind, &axis, length))
                    }
                }
            }
            @if points.len() > CHARTS_MAX { p.muted { "The other points are in timeline.csv." } }
        }
    }
}

/// Draws one point on a horizontal axis of `length` intervals.
fn chart(report: &Report<'_>, point: usize, kind: &Kind, axis: &Axis, length: usize) -> Html {
    let duration = length as u64 * Interval::LENGTH;
    let x = |micros: u64| LEFT + micros.min(duration) * (WIDTH - LEFT - RIGHT) / duration;
    let merged = length.div_ceil(COLUMNS_MAX);
    let column = |first: usize| {
        let runs = report.runs_of(point).iter().filter(|run| run.is_valid());
        Column {
            left: x(first as u64 * Interval::LENGTH),
            right: x((first + merged) as u64 * Interval::LENGTH),
            seeds: runs.filter_map(|run| run.measurements.timeline.get(first..)?.chunks(merged).next()).collect(),
        }
    };
    let columns: Vec<Column<'_>> = (0..length).step_by(merged).map(column).collect();
    let is_marked = |column: &Column<'_>| column.seeds.iter().copied().flatten().any(kind.is_marked);
    let width = |same: &[Column<'_>]| same[same.len() - 1].right - same[0].left;
    let runs = report.runs_of(point);
    let faults = FaultLanes::new(&report.experiment.points()[point].spec, runs, WIDTH - LEFT - RIGHT, duration);
    html! {
        svg viewBox=(format!("0 0 {WIDTH} {}", HEIGHT + faults.height())) role="img" aria-label=(kind.title) {
            (faults.shade(TOP, BOTTOM))
            (faults.render(HEIGHT))
            @if !runs.iter().any(|run| run.is_valid()) {
                text x=(WIDTH / 2) y=(TOP + 20) text-anchor="middle" { "No run happened as written." }
            }
            @for same in columns.split(|it| !is_marked(it)).filter(|it| !it.is_empty()) {
                rect.mark x=(same[0].left) width=(width(same)) y="1" height=(TOP - 4) {}
            }
            (axis.render(WIDTH, |tick| if kind.is_duration { show_duration(tick) } else { short_count(tick) }))
            @for time in (0..=duration).step_by(round_step(duration / 6) as usize) {
                text x=(x(time)) y=(HEIGHT - 6) text-anchor="middle" { (show_duration(time)) }
            }
            @for series in kind.series.iter().rev() {
                path class=(format!("band {}", series.class)) d=(band(&columns, axis, series)) {}
                path class=(format!("line {}", series.class)) d=(median_line(&columns, axis, series)) {}
            }
        }
    }
}

/// Returns the coordinates of each stretch of columns that have a value.
fn stretches(columns: &[Column<'_>], value: impl Fn(&Column<'_>) -> Option<u64>) -> Vec<Vec<String>> {
    let point = |it: &Column<'_>| Some(format!("{} {}", it.left.midpoint(it.right), value(it)?));
    let stretches = columns.split(|it| value(it).is_none()).filter(|it| !it.is_empty());
    stretches.map(|stretch| stretch.iter().filter_map(point).collect()).collect()
}

fn median_line(columns: &[Column<'_>], axis: &Axis, series: &Series) -> String {
    let medians = stretches(columns, |it| Some(axis.y(it.spread(series)?.median)));
    // The final segment of length 0 makes a stretch of one column visible as a dot.
    medians.iter().map(|it| format!("M{}h0", it.join("L"))).collect()
}

fn band(columns: &[Column<'_>], axis: &Axis, series: &Series) -> String {
    let upper = stretches(columns, |it| Some(axis.y(it.spread(series)?.max)));
    let lower = stretches(columns, |it| Some(axis.y(it.spread(series)?.min)));
    let outline = |(upper, lower): (Vec<String>, Vec<String>)| {
        format!("M{}Z", upper.into_iter().chain(lower.into_iter().rev()).collect::<Vec<_>>().join("L"))
    };
    upper.into_iter().zip(lower).map(outline).collect()
}
