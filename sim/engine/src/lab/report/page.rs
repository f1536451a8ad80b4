//! `report.html` and `comparison.html`: pages without scripts that make no request.

use std::collections::BTreeMap;

use maud::{Html, html};
use tidelog_html::{Asset, Page, STYLESHEET, escape};

use super::comparison::Comparison;
use super::{Report, estimate_tables, measure_chart, timeline_chart};
use crate::page::{source_hash, warnings};
use crate::scenario::lab::measures::Measure;

const STYLE: &str = include_str!("report.css");

/// The measures in the table of runs.
const RUN_COLUMNS: [Measure; 4] = [Measure::Unavailable, Measure::LatencyP99, Measure::Lost, Measure::Duplicated];
/// The most failed runs that are listed at the top.
const FAILURES_MAX: usize = 5;

/// Renders the page of `tidelog-sim compare`.
pub fn comparison_page(comparisons: &[Comparison], notes: &[String]) -> String {
    let body = html! {
        main {
            header { h1 { "Comparison" } @for note in notes { p.muted { (note) } } }
            (estimate_tables::differences(comparisons))
        }
    };
    render("tidelog-sim compare", body)
}

fn render(title: &str, body: Html) -> String {
    let policy = format!(
        "default-src 'none'; style-src {} {}; base-uri 'none'; form-action 'none'",
        source_hash(STYLESHEET),
        source_hash(STYLE)
    );
    let page = Page::new(title).content_security_policy(&policy);
    page.style(Asset::Inline(STYLESHEET)).style(Asset::Inline(STYLE)).render(body)
}

impl Report<'_> {
    /// Renders the page. `title` names the experiment, and `version` the simulator.
    pub fn to_html(&self, title: &str, version: &str) -> String {
        let body = html! {
            main {
                (self.header(title, version))
                (timeline_chart::render(self))
                (measure_chart::render(self))
                (estimate_tables::differences(&self.comparisons))
                (self.summary())
                (estimate_tables::means(&self.samples, &self.quantities))
                (self.run_table())
                (self.settings())
                p.muted {
                    "The simulator models networks and disks, but not CPU load, "
                    "so these figures say nothing about maximum throughput."
                }
            }
        };
        render(&format!("{title} - tidelog-sim lab"), body)
    }

    fn header(&self, title: &str, version: &str) -> Html {
        let failed: Vec<_> = self.runs.iter().filter(|run| run.outcome.code() != 0).collect();
        html! {
            header {
                h1 { (escape(title)) }
                p {
                    @if failed.is_empty() {
                        span.badge.ok { "all runs passed" }
                    } @else {
                        span.badge.error { (failed.len()) " of " (self.runs.len()) " runs failed" }
                    }
                    span.muted {
                        " Points: " (self.experiment.points().len()) " · seeds for each: " (self.runs_of(0).len())
                        " · tidelog-sim " (version)
                    }
                }
                (warnings(&self.warnings()))
                @for run in failed.iter().take(FAILURES_MAX) {
                    p.failure {
                        span.badge.error { (run.outcome.name()) } " "
                        (escape(run.outcome.findings.first().map_or("", |finding| &finding.sentence)))
                        @if run.outcome.failed_expectation() {
                            // The last fact names the witness, and follows its time.
                            @let last = run.outcome.findings[0].evidence.last().and_then(|it| it.split_once(' '));
                            @if let Some((_, witness)) = last { " " (escape(witness)) "." }
                        }
                        br; code { (escape(&run.replay)) }
                    }
                }
                @if self.runs.iter().any(|run| !run.is_valid()) {
                    p.muted { "The charts and medians have only the runs that passed or failed an expectation." }
                }
            }
        }
    }

    fn summary(&self) -> Html {
        let points = 0..self.experiment.points().len();
        let is_swept = !self.experiment.keys().is_empty();
        let is_measured = |measure: &&Measure| points.clone().any(|point| self.spread(point, **measure).is_some());
        html! {
            section #summary {
                h2 { "Median and range of each measure" }
                div.scrolls tabindex="0" {
                    table.results {
                        thead {
                            tr {
                                th { "Measure" }
                                @for sample in &self.samples { th.number { (estimate_tables::heading(sample)) } }
                            }
                        }
                        tbody {
                            @for &measure in Measure::ALL.iter().filter(is_measured) {
                                tr {
                                    th scope="row" title=(measure.about()) { (measure.name()) }
                                    @for point in points.clone() {
                                        td.number { (self.describe(point, measure).unwrap_or_default()) }
                                    }
                                }
                            }
                        }
                    }
                }
                @for point in points {
                    @for note in self.notes(point) {
                        p.muted { @if is_swept { (self.point_name(point)) ": " } (escape(note)) }
                    }
                }
            }
        }
    }

    fn run_table(&self) -> Html {
        html! {
            details #runs {
                summary { "Runs and their replay commands" }
                div.scrolls tabindex="0" {
                    table {
                        thead {
                            tr {
                                th { "verdict" }
                                @for measure in RUN_COLUMNS { th.number { (measure.name()) } }
                                th { "replay" }
                            }
                        }
                        tbody {
                            @for run in &self.runs {
                                tr {
                                    td { span.badge.error[run.outcome.code() != 0] { (run.outcome.name()) } }
                                    @for measure in RUN_COLUMNS {
                                        @let value = run.measurements.get(measure);
                                        td.number { @if let Some(it) = value { (measure.format(it)) } }
                                    }
                                    td { code { (escape(&run.replay)) } }
                                }
                            }
                        }
                    }
                }
            }
        }
    }

    /// Lists every effective setting, with all the values that it has in the sweep.
    fn settings(&self) -> Html {
        let mut keys = Vec::new();
        let mut values: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for (key, value) in self.experiment.points().iter().flat_map(|point| point.spec.settings()) {
            let known = values.entry(key).or_default();
            if known.is_empty() {
                keys.push(key.as_str());
            }
            if !known.contains(&value.as_str()) {
                known.push(value);
            }
        }
        html! {
            details #settings {
                summary { "Effective settings" }
                table {
                    @for key in keys {
                        tr { th scope="row" { code { (escape(key)) } } td { (escape(&values[key].join(" | "))) } }
                    }
                }
            }
        }
    }
}
