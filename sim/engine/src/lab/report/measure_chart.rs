//! The charts of each measure against the first swept key, with a series for each combination of the other keys.
//! Without a sweep they show each seed.

use maud::{Markup, html};
use tidelog_html::escape;

use super::axis::{Axis, LEFT, RIGHT};
use super::{Report, RunResult, Spread};
use crate::scenario::lab::measures::Measure;

const WIDTH: u64 = 300;
const HEIGHT: u64 = 170;
/// The number of colours in the stylesheet.
const COLOURS: usize = 6;
/// The approximate width of a character of a label, in pixels.
const CHARACTER_WIDTH: u64 = 7;
/// The most characters of a label on the horizontal axis.
const LABEL_MAX: usize = 16;

/// The arrangement that all charts share.
struct Layout {
    /// The name of the horizontal axis, and its labels.
    key: String,
    labels: Vec<String>,
    /// The name of each series. There is one without a name unless several keys are swept.
    series: Vec<String>,
}

impl Layout {
    fn new(report: &Report<'_>) -> Self {
        let points = report.experiment.points();
        let Some(key) = report.experiment.keys().first() else {
            let labels = report.runs.iter().map(|run| run.outcome.seed.to_string()).collect();
            return Self { key: "seed".to_owned(), labels, series: vec![String::new()] };
        };
        let count = points.len() / report.experiment.first_key_values();
        let labels = points.iter().step_by(count).map(|point| escape(&point.values[0]).to_string()).collect();
        Self { key: key.clone(), labels, series: (0..count).map(|point| report.name_from(point, 1)).collect() }
    }

    fn slot_width(&self) -> u64 {
        (WIDTH - LEFT - RIGHT) / self.labels.len() as u64
    }

    fn x(&self, slot: usize) -> u64 {
        LEFT + (2 * slot as u64 + 1) * (WIDTH - LEFT - RIGHT) / (2 * self.labels.len() as u64)
    }

    /// Moves the marks of different series apart, so that their ranges do not cover each other.
    fn mark_x(&self, slot: usize, series: usize) -> u64 {
        let count = self.series.len() as u64;
        let step = (self.slot_width() / (2 * count)).min(8);
        self.x(slot) + series as u64 * step - (count - 1) * step / 2
    }
}

pub(super) fn render(report: &Report<'_>) -> Markup {
    let varies = |measure: &&Measure| {
        let all = Spread::of(report.runs.iter().filter_map(|run| run.measurements.get(**measure)));
        all.is_some_and(|all| all.min < all.max)
    };
    let measures: Vec<&Measure> = Measure::ALL.iter().filter(varies).collect();
    if measures.is_empty() {
        return html! {};
    }
    let layout = Layout::new(report);
    html! {
        section #measures {
            h2 { "Measures by " (escape(&layout.key)) }
            p.muted {
                @if !report.experiment.keys().is_empty() { "A dot is the median of the seeds, and a bar their range. " }
                "A measure that is the same in all runs has no chart."
            }
            @if layout.series.len() > 1 {
                ul.legend {
                    @for (series, name) in layout.series.iter().enumerate() {
                        li { i class=(format!("key series-{}", series % COLOURS)) {} (name) }
                    }
                }
            }
            div.charts {
                @for &measure in measures {
                    figure {
                        figcaption { (measure.name()) span.muted { (measure.about()) } }
                        (chart(report, &layout, measure))
                    }
                }
            }
        }
    }
}

fn chart(report: &Report<'_>, layout: &Layout, measure: Measure) -> Markup {
    let is_swept = !report.experiment.keys().is_empty();
    let of_run = |run: &RunResult| Spread::of(run.measurements.get(measure));
    let spreads: Vec<Option<Spread>> = match is_swept {
        true => (0..report.experiment.points().len()).map(|point| report.spread(point, measure)).collect(),
        false => report.runs.iter().map(of_run).collect(),
    };
    let axis = Axis::linear(spreads.iter().flatten().map(|it| it.max).max().unwrap_or(0), HEIGHT - 22);
    let longest = layout.labels.iter().map(|label| label.chars().count()).max().unwrap_or(0).min(LABEL_MAX) as u64;
    let labelled = ((longest + 1) * CHARACTER_WIDTH * layout.labels.len() as u64).div_ceil(WIDTH - LEFT - RIGHT);
    html! {
        svg viewBox=(format!("0 0 {WIDTH} {HEIGHT}")) role="img" aria-label=(measure.about()) {
            (axis.render(WIDTH, |tick| if measure.is_duration() { measure.format(tick) } else { short_count(tick) }))
            @for (slot, label) in layout.labels.iter().enumerate().step_by(labelled as usize) {
                text x=(layout.x(slot)) y=(HEIGHT - 6) text-anchor="middle" {
                    (label.chars().take(LABEL_MAX).collect::<String>())
                }
            }
            @for (series, name) in layout.series.iter().enumerate() {
                @let own = spreads.iter().skip(series).step_by(layout.series.len()).enumerate();
                @let marks: Vec<_> =
                    own.filter_map(|(slot, it)| Some((slot, layout.mark_x(slot, series), (*it)?))).collect();
                @let medians: Vec<_> = marks.iter().map(|(_, x, it)| format!("{x},{}", axis.y(it.median))).collect();
                g class=(format!("series-{}", series % COLOURS)) {
                    @if is_swept { polyline.line points=(medians.join(" ")) {} }
                    @for (slot, x, spread) in marks {
                        line.range x1=(x) x2=(x) y1=(axis.y(spread.min)) y2=(axis.y(spread.max)) {}
                        circle cx=(x) cy=(axis.y(spread.median)) r="4" {
                            title {
                                (escape(&layout.key)) " = " (layout.labels[slot]) " " (name) ": "
                                (spread.format(measure))
                            }
                        }
                    }
                }
            }
        }
    }
}

/// Formats a round number with few digits.
fn short_count(count: u64) -> String {
    let units = [(1_000_000_000, "G"), (1_000_000, "M"), (1_000, "k")];
    match units.into_iter().find(|(scale, _)| count >= *scale) {
        Some((scale, unit)) if count.is_multiple_of(scale) => format!("{}{unit}", count / scale),
        Some((scale, unit)) => format!("{}.{}{unit}", count / scale, count % scale * 10 / scale),
        None => count.to_string(),
    }
}
