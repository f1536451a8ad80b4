//! The whole run as a horizontal strip: its faults, its key events, and the plot of `tidelog-sim explain`.

use maud::{Html, html};
use tidelog_html::escape;

use super::time::duration;
use crate::recording::Recording;
use crate::recording::event::Kind;
use crate::report::explanation::{Explanation, Sample};

/// The height of the plot, in pixels.
const PLOT_HEIGHT: u64 = 36;
const MARGIN: u64 = 4;

pub(super) fn render(recording: &Recording, explanation: Option<&Explanation>) -> Html {
    let (events, end) = (&recording.recorded.events, recording.outcome.sim_micros.max(1));
    let x = |at: u64| {
        let hundredths = u128::from(at.min(end)) * 10_000 / u128::from(end);
        format!("{}.{:02}%", hundredths / 100, hundredths % 100)
    };
    let top = if explanation.is_some() { PLOT_HEIGHT + 2 * MARGIN } else { 0 };
    // Faults of single messages are too many to draw.
    let faults = events.iter().filter(|event| event.kind == Kind::Fault && event.peer.is_none());
    html! {
        div #strip {
            span { @if explanation.is_some() { "Share of" br; "runs that fail" br; br; } "Whole run" }
            svg height=(top + 14) role="img" aria-label="The faults and key events of the whole run" {
                rect.track y=(top) width="100%" height="14" rx="3" {}
                @for fault in faults {
                    g {
                        title { (duration(fault.at)) ": " (escape(&fault.description.text)) }
                        @let lasts = fault.until.map_or(0, |until| until.min(end).saturating_sub(fault.at));
                        rect.band x=(x(fault.at)) y=(top) width=(x(lasts)) height="14" {}
                        rect.tick x=(x(fault.at)) y=(top) width="2" height="14" {}
                    }
                }
                @for (number, key) in (1..).zip(&recording.key_events) {
                    g.violation[number == recording.key_events.len()] {
                        title { (number) ". " (escape(&key.text)) }
                        circle.symbol cx=(x(events[key.event].at)) cy=(top + 7) r="3" {}
                    }
                }
                @if let Some(explanation) = explanation { (plot(explanation, x)) }
            }
            span { (duration(end)) }
        }
        @if let Some(explanation) = explanation {
            p #explanation {
                (explanation)
                @if let Some(event) = recording.turning_point(explanation).first() {
                    " " b { (escape(&event.text)) "." }
                }
            }
        }
    }
}

fn plot(explanation: &Explanation, x: impl Fn(u64) -> String) -> Html {
    let y = |sample: &Sample| MARGIN + PLOT_HEIGHT - sample.failures * PLOT_HEIGHT / explanation.runs.max(1);
    html! {
        g #plot {
            @for y in [MARGIN, MARGIN + PLOT_HEIGHT] { line.grid x2="100%" y1=(y) y2=(y) {} }
            @for pair in explanation.samples.windows(2) {
                line.symbol x1=(x(pair[0].at)) y1=(y(&pair[0])) x2=(x(pair[1].at)) y2=(y(&pair[1])) {}
            }
            @for sample in &explanation.samples {
                circle.symbol.hollow cx=(x(sample.at)) cy=(y(sample)) r="2.5" {
                    title { "After step " (sample.step) ", " (sample.failures) " of " (explanation.runs) " runs fail" }
                }
            }
        }
    }
}
