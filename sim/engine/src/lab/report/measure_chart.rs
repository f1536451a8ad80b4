//! The charts of each measure against the first swept key, with a series for each combination of the other keys.
//! Without a sweep they show each seed.
//!
//! Lines join the medians only on a linear axis, where a straight relation is a straight line, and never cross a point
//! that has no value.

use maud::{Html, html};
use tidelog_html::escape;

use super::axis::{Axis, short_count};
use super::samples::{Kind, Quantity};
use super::sweep_axis::{Scale, SweepAxis, WIDTH};
use super::{Report, Spread};

const HEIGHT: u64 = 170;
/// The number of colours in the stylesheet. More series get charts of their own.
const COLOURS: usize = 6;
/// The value of a chance of 1% on the vertical axis.
const PERCENT: u64 = 1_000;

/// The arrangement that all charts share.
struct Layout<'a> {
    report: &'a Report<'a>,
    key: &'a str,
    horizontal: SweepAxis,
    /// The name of each series. There is one without a name unless several keys are swept.
    series: Vec<String>,
}

impl<'a> Layout<'a> {
    fn new(report: &'a Report<'a>) -> Self {
        let points = report.experiment.points();
        let Some(key) = report.experiment.keys().first() else {
            let seeds = report.runs.iter().map(|run| run.outcome.seed.to_string()).collect();
            return Self { report, key: "seed", horizontal: SweepAxis::of_seeds(seeds), series: vec![String::new()] };
        };
        let count = points.len() / report.experiment.first_key_values();
        let values = points.iter().step_by(count).map(|point| point.values[0].clone()).collect();
        let series = (0..count).map(|point| report.name_from(point, 1)).collect();
        Self { report, key, horizontal: SweepAxis::of_sweep(values), series }
    }

    fn is_swept(&self) -> bool {
        !self.report.experiment.keys().is_empty()
    }

    /// Returns the dot and the bar at one position of the horizontal axis, and their text.
    fn spread(&self, slot: usize, series: usize, quantity: Quantity) -> Option<(Spread, String)> {
        let measure = quantity.measure;
        if self.is_swept() {
            let point = slot * self.series.len() + series;
            if quantity.is_chance() {
                let estimate = self.report.samples[point].mean(quantity)?;
                let [low, high] = estimate.interval?;
                let [min, median, max] = [low, estimate.mean, high].map(|it| (it * (100 * PERCENT) as f64) as u64);
                return Some((Spread { min, median, max }, quantity.describe(estimate)));
            }
            return self.report.spread(point, measure).zip(self.report.describe(point, measure));
        }
        let spread = Spread::of(self.report.runs[slot].value(measure))?;
        Some((spread, spread.format(measure)))
    }

    /// Moves the marks of different series apart, so that their ranges do not cover each other.
    fn mark_x(&self, slot: usize, series: usize) -> u64 {
        let count = self.series.len().min(COLOURS) as u64;
        let room = match self.horizontal.scale {
            Scale::Categories => 120 / self.horizontal.values.len() as u64,
            Scale::Linear | Scale::Logarithmic => 8,
        };
        let step = (room / count).min(8);
        self.horizontal.positions[slot] + (series % COLOURS) as u64 * step - (count - 1) * step / 2
    }
}

pub(super) fn render(report: &Report<'_>) -> Html {
    let layout = Layout::new(report);
    let mut measures = Vec::new();
    for &quantity in &report.quantities {
        let values = report.runs.iter().filter_map(|run| run.value(quantity.measure));
        let Some(all) = Spread::of(values).filter(|all| all.min < all.max) else { continue };
        if layout.is_swept() && quantity.is_chance() {
            measures.push((quantity, Axis::linear(100 * PERCENT, HEIGHT - 22)));
        } else if quantity.kind != Kind::AboveZero {
            measures.push((Quantity { kind: Kind::Amount, ..quantity }, Axis::linear(all.max, HEIGHT - 22)));
        }
    }
    if measures.is_empty() {
        return html! {};
    }
    let all_series: Vec<usize> = (0..layout.series.len()).collect();
    html! {
        section #measures {
            h2 { "Measures by " (escape(layout.key)) }
            p.muted {
                @if layout.is_swept() { "A dot is the median of the seeds, and a bar their range. " }
                @if measures.iter().any(|(quantity, _)| quantity.is_chance()) {
                    "With “> 0”, a dot is the share of such runs, and a bar its 95% interval. "
                }
                @if layout.horizontal.scale == Scale::Logarithmic { "The horizontal axis is logarithmic. " }
                "A measure that is the same in all runs has no chart."
            }
            (layout.horizontal.legend())
            @for shown in all_series.chunks(COLOURS) {
                @if layout.series.len() > 1 {
                    ul.legend {
                        @for &series in shown {
                            li { i class=(format!("key series-{}", series % COLOURS)) {} (layout.series[series]) }
                        }
                    }
                }
                div.charts {
                    @for (quantity, axis) in &measures {
                        figure {
                            figcaption { (quantity.name()) span.muted { (quantity.measure.about()) } }
                            (chart(&layout, shown, *quantity, axis))
                        }
                    }
                }
            }
        }
    }
}

fn chart(layout: &Layout<'_>, shown: &[usize], quantity: Quantity, axis: &Axis) -> Html {
    let measure = quantity.measure;
    let label = |tick: u64| match tick {
        _ if quantity.is_chance() => format!("{}%", tick / PERCENT),
        _ if measure.is_duration() => measure.format(tick),
        _ => short_count(tick),
    };
    html! {
        svg viewBox=(format!("0 0 {WIDTH} {HEIGHT}")) role="img" aria-label=(measure.about()) {
            (axis.render(WIDTH, label))
            (layout.horizontal.render(axis.bottom))
            @for &series in shown { (marks(layout, series, quantity, axis)) }
        }
    }
}

fn marks(layout: &Layout<'_>, series: usize, quantity: Quantity, axis: &Axis) -> Html {
    let mark = |slot| Some((slot, layout.mark_x(slot, series), layout.spread(slot, series, quantity)?));
    let marks: Vec<_> = layout.horizontal.order().into_iter().map(mark).collect();
    html! {
        g class=(format!("series-{}", series % COLOURS)) {
            @if layout.horizontal.scale == Scale::Linear {
                @for stretch in marks.split(Option::is_none).filter(|stretch| stretch.len() > 1) {
                    @let medians = stretch.iter().flatten().map(|(_, x, (it, _))| format!("{x},{}", axis.y(it.median)));
                    polyline.line points=(medians.collect::<Vec<_>>().join(" ")) {}
                }
            }
            @for (slot, x, (spread, text)) in marks.iter().flatten() {
                line.range x1=(x) x2=(x) y1=(axis.y(spread.min)) y2=(axis.y(spread.max)) {}
                circle cx=(x) cy=(axis.y(spread.median)) r="4" {
                    title {
                        (escape(layout.key)) " = " (escape(&layout.horizontal.values[*slot])) " "
                        (layout.series[series]) ": " (text)
                    }
                }
            }
        }
    }
}
