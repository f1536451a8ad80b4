//! The failure report: one self-contained HTML page about a recorded run.
//!
//! The first screen is static HTML and SVG. A script draws the list of all events below it. The page's Content Security
//! Policy allows only its own styles and script, so it makes no request.

mod data;
mod diagram;
mod strip;
mod time;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use maud::{Html, html};
use tidelog_html::{Asset, Page, STYLESHEET, escape};
use tidelog_properties::Subject;

use crate::recording::Recording;
use crate::recording::key_events::sentence;
use crate::recording::state::COLUMNS;
use crate::report::explanation::Explanation;

const STYLE: &str = include_str!("report.css");
const SCRIPT: &str = include_str!("report.js");

/// The origin of a run, as its page shows it.
#[derive(Clone, Debug, Default)]
pub struct Provenance {
    /// The seed or file that the run comes from, such as `seed 0x2a`.
    pub source: String,
    /// The version of the simulator.
    pub version: String,
    /// Whether the run has been shrunk.
    pub shrunk: bool,
    /// The command that replays the run.
    pub replay: String,
    /// The run in the saved-run format. The page offers it for download as [`Provenance::RUN_FILE`].
    pub saved_run: String,
}

impl Provenance {
    /// The name under which a browser saves the embedded run.
    pub const RUN_FILE: &str = "run.txt";
}

impl Recording {
    /// Renders the run as an HTML document. The same run always gives the same document.
    pub fn to_html(&self, provenance: &Provenance, explanation: Option<&Explanation>) -> String {
        let policy = format!(
            "default-src 'none'; style-src {} {}; script-src {}; base-uri 'none'; form-action 'none'",
            source_hash(STYLESHEET),
            source_hash(STYLE),
            source_hash(SCRIPT)
        );
        let rule = self.outcome.findings.first().map_or(self.outcome.verdict.name(), |finding| &finding.property);
        let title = format!("{rule}, {} - tidelog-sim", provenance.source);
        let data = data::EventData::new(self);
        let body = html! {
            main {
                div #summary {
                    div.top { (headline(self)) (replicas(self)) }
                    (logs(self))
                    (diagram::render(self, |id| data.position(id)))
                    (strip::render(self, explanation))
                    (origin(self, provenance))
                }
                (event_list(&data))
                (findings(self))
            }
        };
        Page::new(&title)
            .content_security_policy(&policy)
            .style(Asset::Inline(STYLESHEET))
            .style(Asset::Inline(STYLE))
            .script(Asset::Inline(SCRIPT))
            .render(body)
    }
}

/// Returns the expression that allows an inline style or script in a Content Security Policy.
pub(crate) fn source_hash(source: &str) -> String {
    format!("'sha256-{}'", BASE64.encode(ring::digest::digest(&ring::digest::SHA256, source.as_bytes())))
}

fn headline(recording: &Recording) -> Html {
    let (outcome, details) = (&recording.outcome, &recording.details);
    html! {
        header {
            @if let Some(finding) = outcome.findings.first() {
                h1 { span.badge.error { (finding.property) } " " (escape(&sentence(&finding.sentence))) "." }
                p.consequence { (recording.consequence().unwrap_or_default()) }
                dl {
                    dt { "Expected" } dd { (escape(&details.expected)) }
                    dt { "Observed" } dd.wrong { (escape(&details.observed)) }
                }
            } @else {
                h1 { span.badge.info { (outcome.verdict.name()) } " No check failed." }
                p.consequence { (outcome.tally.acked) " records acknowledged, " (outcome.tally.polled) " read" }
            }
            (warnings(&recording.warnings))
        }
    }
}

pub(crate) fn warnings(warnings: &[String]) -> Html {
    html! { @for warning in warnings { p.consequence { span.badge.warn { "warning" } " " (escape(warning)) } } }
}

/// Renders the ends of the logs of the user's programs.
fn logs(recording: &Recording) -> Html {
    html! {
        @if !recording.logs.is_empty() {
            div #logs {
                @for log in &recording.logs {
                    section.card {
                        h2 { (escape(&log.heading)) }
                        div tabindex="0" { pre { @for line in &log.lines { (escape(line)) "\n" } } }
                    }
                }
            }
        }
    }
}

/// Renders the state of each replica at the violation.
fn replicas(recording: &Recording) -> Html {
    let Some(violation) = recording.violation() else { return html! {} };
    let (group, details) = (recording.main_group(), &recording.details);
    let offender =
        details.subjects.iter().find_map(|it| if let Subject::Broker(node) = it { Some(node.0) } else { None });
    let replicas = recording.replicas(group, violation.at);
    html! {
        div.scrolls tabindex="0" {
            table #replicas .state {
                caption { "Replicas of " (escape(&recording.group_name(group))) " at step " (violation.step) }
                thead { tr { th { "broker" } th { "replica" } @for (name, _) in COLUMNS { th { (name) } } } }
                tbody {
                    @for (node, state) in &replicas {
                        tr {
                            th scope="row" { (node) }
                            td { (state.replica) }
                            @for ((_, field), cell) in COLUMNS.into_iter().zip(state.cells()) {
                                @if (offender, details.field) == (Some(*node), Some(field)) {
                                    td.wrong { (cell) }
                                } @else {
                                    td { (cell) }
                                }
                            }
                        }
                    }
                    @if replicas.is_empty() { tr { td colspan="10" { "No broker has a replica yet." } } }
                }
            }
        }
    }
}

fn origin(recording: &Recording, provenance: &Provenance) -> Html {
    let download = format!("data:text/plain;base64,{}", BASE64.encode(&provenance.saved_run));
    html! {
        p #origin {
            (escape(&provenance.source)) ", " (if provenance.shrunk { "shrunk" } else { "not shrunk" }) ", "
            (recording.outcome.steps) " steps · tidelog-sim " (provenance.version) " · "
            a href=(download) download=(Provenance::RUN_FILE) { "Save " (Provenance::RUN_FILE) } " · "
            code { (escape(&provenance.replay)) }
        }
    }
}

fn event_list(data: &data::EventData) -> Html {
    let keys = [("j", "next"), ("k", "previous"), ("c", "cause"), ("e", "effect"), ("f", "fault"), ("v", "violation")];
    html! {
        section #events data-events=(data.encoded) aria-label="Events" {
            div #filters {
                h2 { "Events" }
                input #search type="search" placeholder="Search (press /)" aria-label="Search";
                select #process aria-label="Process" { option value="" { "All processes" } }
                select #kind aria-label="Kind" { option value="" { "All kinds" } }
                label { input #unrelated type="checkbox"; " Unrelated events" }
                label { input #routine type="checkbox"; " Heartbeats and timers" }
                span #count .muted role="status" {}
            }
            noscript { p { "The list of events needs JavaScript." } }
            div.panes {
                div #list tabindex="0" role="listbox" aria-label="Events" { div #rows {} }
                div #selected tabindex="0" {}
            }
            p #keys {
                @for (key, action) in keys { button type="button" data-key=(key) { kbd { (key) } " " (action) } }
                @if data.left_out > 0 {
                    span.muted {
                        (data.left_out) " more events are left out, unrelated and routine ones first. "
                        code { "replay --trace" } " prints every step."
                    }
                }
            }
        }
    }
}

fn findings(recording: &Recording) -> Html {
    let findings = &recording.outcome.findings;
    html! {
        @if !findings.is_empty() {
            details #findings {
                summary { "All violations of this run (" (findings.len()) ")" }
                @for finding in findings {
                    p { span.badge.error { (finding.property) } " " (escape(&finding.sentence)) }
                    ul { @for line in &finding.evidence { li { (escape(line)) } } }
                }
            }
        }
    }
}
